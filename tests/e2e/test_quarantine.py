"""The quarantine, filled by a real rspamd: commands, digests, release links, restores and killed nodes."""

import email
import email.policy
import http.client
import json
import re
import subprocess
import urllib.parse
import urllib.request
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

import mail
import repository
from dev import BIN, Dev, people
from filters import Rspamd, points

PASSWORD = "a password"


def resources(rspamd, names, nodes=3, partitions=2, **quarantine):
    filters = {
        "rspamd": rspamd.spec(onFailure="Defer"),
        "quarantine": quarantine,
        "blockedAttachments": {"extensions": ["bin"], "action": "Quarantine"},
    }
    cluster = {
        "apiVersion": "quorumail.io/v1alpha1",
        "kind": "MailCluster",
        "metadata": {"name": "dev"},
        "spec": {"nodes": nodes, "partitions": partitions, "filters": filters},
    }
    return {"cluster.yaml": json.dumps(cluster), "people.yaml": people(names)}


@pytest.fixture(scope="module")
def rspamd(tmp_path_factory):
    with Rspamd(tmp_path_factory.mktemp("rspamd")) as daemon:
        yield daemon


@pytest.fixture(scope="module")
def three(tmp_path_factory, rspamd):
    # If `enabled` had no effect, digests would arrive every second and upset the counts below.
    files = resources(rspamd, ["alice", "bob", "carol", "dave", "erin"], digest={"enabled": False, "interval": "1s"})
    with Dev(tmp_path_factory.mktemp("three"), files, nodes=3) as dev:
        yield available(dev)


def available(dev):
    mail.wait_for(lambda: run(dev, "list").returncode == 0, within=60, what="a cluster that supports the quarantine")
    return dev


def run(dev, *words):
    command = [str(BIN / "quorumail"), "--dev", str(dev.directory / "data"), "quarantine", *map(str, words)]
    return subprocess.run(command, capture_output=True, timeout=120, text=True)


def ask(dev, *words):
    done = run(dev, *words, "-o", "json")
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout)


def held(dev, name):
    return ask(dev, "list", "--mailbox", f"{name}@example.org")


def spam(dev, name, subject, node=0, **more):
    """Sends a message that scores above the quarantine threshold, and returns its token."""
    message = mail.message("offers@elsewhere.example", f"{name}@example.org", subject, **more)
    message["X-Test"] = points(11)
    mail.send(dev.node(node)["smtp"], message)
    return message["X-Token"]


def folders(dev, name, node=1):
    """The messages of each folder that has some."""
    found = mail.contents(mail.login(dev.node(node)["imaps"], f"{name}@example.org", PASSWORD))
    return {folder: [body for _, _, body in messages.values()] for folder, (_, messages) in found.items() if messages}


def inbox(dev, name, node=1):
    return [
        email.message_from_bytes(body, policy=email.policy.default)
        for body in folders(dev, name, node).get("INBOX", [])
    ]


def released(dev, name, node=1):
    return Counter(message["X-Token"] for message in inbox(dev, name, node) if message["X-Token"])


def digests(dev, name, node=1):
    return [message for message in inbox(dev, name, node) if "in your quarantine" in message["Subject"]]


def part(digest, kind):
    return digest.get_body([kind]).get_content()


def links(digest):
    return re.findall(r"Release: +(\S+)", part(digest, "plain"))


def visit(method, link, address=None):
    """Status, header and text of the page; from the node in the link unless another is given."""
    url = urllib.parse.urlsplit(link)
    connection = http.client.HTTPSConnection(address or url.netloc, context=mail.no_verification(), timeout=30)
    try:
        connection.request(method, url.path)
        response = connection.getresponse()
        return response.status, response.headers, response.read().decode()
    finally:
        connection.close()


def metric(dev, name):
    pages = [urllib.request.urlopen(f"http://{http}/metrics", timeout=10).read().decode() for http in dev.all("http")]
    return sum(
        float(line.split()[-1])
        for page in pages
        for line in page.splitlines()
        if line.startswith(f"quorumail_quarantine_{name} ")
    )


def logs(dev):
    return "".join(path.read_text(errors="replace") for path in (dev.directory / "data").glob("node-*/mailnode.log"))


def actions(dev, queue_id):
    """What the mail log says was done with a quarantined message."""
    events = [json.loads(line)["fields"] for line in logs(dev).splitlines() if queue_id in line]
    return [event["event"] for event in events if event.get("place") == "quarantine"]


def restart(dev, node):
    """Kills a node, and waits until its successor is ready."""
    pid = dev.node(node)["pid"]
    dev.kill(node)
    mail.wait_for(
        lambda: (
            dev.node(node)["pid"] != pid
            and urllib.request.urlopen(f"http://{dev.node(node)['http']}/readyz", timeout=5)
        ),
        within=90,
        what="the restarted node",
    )


def test_an_administrator_lists_shows_releases_and_deletes(three, tmp_path):
    wanted = spam(three, "alice", "wanted", size=1_500_000)
    spam(three, "alice", "=?utf-8?q?wipe=1B[2J=E2=80=AEexe?=", node=1)
    spam(three, "bob", "other", node=2)
    first, second = mail.wait_for(lambda: len(found := held(three, "alice")) == 2 and found, what="two held messages")
    assert (first["subject"], first["from"], first["reason"], first["score"]) == (
        "wanted",
        "offers@elsewhere.example",
        "spam",
        11,
    )
    assert second["subject"] == "wipe [2Jexe"
    assert folders(three, "alice") == {}
    for words in [["list"], ["list", "-o", "yaml"], ["show", second["id"]]]:
        shown = run(three, *words).stdout
        assert "wipe [2Jexe" in shown and "\x1b" not in shown and "\u202e" not in shown, shown

    everything, paged = ask(three, "list"), ask(three, "list", "--limit", 1)
    assert f"--after {paged[0]['id']}" in run(three, "list", "--limit", 1).stderr
    while page := ask(three, "list", "--limit", 1, "--after", paged[-1]["id"]):
        paged += page
    assert paged == everything and {"alice@example.org", "bob@example.org"} <= {one["mailbox"] for one in paged}
    mail.wait_for(lambda: metric(three, "messages") == len(everything), what="the gauge")

    saved = tmp_path / "saved.eml"
    assert f"X-Token: {wanted}" in ask(three, "show", first["id"], "--save", saved)["header"]
    assert run(three, "show", second["id"], "--save", saved).returncode == 1, "a file is not overwritten"
    assert ask(three, "release", first["id"]) == [{"id": first["id"], "result": "released"}]
    assert folders(three, "alice") == {"INBOX": [saved.read_bytes()]}
    again = run(three, "release", first["id"])
    assert again.returncode == 1 and "not in the quarantine" in again.stdout

    assert ask(three, "delete", "--all", "--mailbox", "alice@example.org") == [
        {"id": second["id"], "result": "deleted"}
    ]
    assert (held(three, "alice"), len(held(three, "bob")), released(three, "alice")) == ([], 1, {wanted: 1})
    mail.wait_for(
        lambda: (actions(three, first["queueId"]), actions(three, second["queueId"])) == (["released"], ["deleted"])
    )
    assert (
        run(three, "show", "nonsense").returncode,
        run(three, "list", "--mailbox", "nobody@example.org").returncode,
    ) == (2, 1)


def test_only_the_button_of_a_genuine_link_releases_and_only_once(three):
    token = spam(three, "carol", "<script>alert(1)</script> https://phish.example")
    spam(three, "carol", "stays")
    mail.wait_for(lambda: len(held(three, "carol")) == 2, what="two held messages")
    assert [ask(three, "digest", "--mailbox", "carol@example.org")["sent"] for _ in range(2)] == [1, 0]
    [digest] = digests(three, "carol")
    link, other = links(digest)
    assert re.findall(r'href="([^"]+)"', part(digest, "html")) == [link, other]
    assert "<script" not in part(digest, "html") and "https://phish" not in part(digest, "plain")

    for address in three.all("https"):
        status, header, page = visit("GET", link, address)
        assert status == 200 and "<button" in page and "alert(1)" in page and "<script" not in page, page
        assert "default-src 'none'" in header["Content-Security-Policy"]
    name, expiry, mac = link.rsplit(".", 2)
    forged = [
        f"{name}.{expiry}.{mac[::-1]}",
        f"{name}.{int(expiry) + 1}.{mac}",
        f"{other.rsplit('.', 1)[0]}.{mac}",
        link[:-1],
        f"{link}%ff",
        f"{link.rsplit('/', 1)[0]}/999-1.{expiry}.{mac}",
    ]
    for method, bad in [(method, bad) for method in ["GET", "POST"] for bad in forged]:
        status, _, page = visit(method, bad)
        assert status == 404 and "not valid" in page and "alert" not in page, (method, bad)
    assert (len(held(three, "carol")), released(three, "carol")) == (2, {})

    with ThreadPoolExecutor() as pool:
        answers = list(pool.map(lambda address: visit("POST", link, address), three.all("https")))
    assert sorted(status for status, _, _ in answers) == [200, 410, 410]
    assert "no longer in the quarantine" in visit("GET", link)[2]
    assert ([one["subject"] for one in held(three, "carol")], released(three, "carol")) == (["stays"], {token: 1})
    assert metric(three, 'released_total{by="user"}') == 1
    assert mac not in logs(three)


def test_a_blocked_attachment_needs_an_administrator_who_insists(three):
    token = spam(three, "dave", "invoice", attachment=b"MZ")
    [message] = mail.wait_for(lambda: ask(three, "list", "--reason", "blocked-attachment"), what="the held message")
    assert "data.bin" in message["detail"]
    assert ask(three, "digest")["sent"] >= 1
    [digest] = digests(three, "dave")
    assert (
        links(digest) == [] and "href" not in part(digest, "html") and "Only an administrator" in part(digest, "html")
    )

    refused = run(three, "release", message["id"])
    assert refused.returncode == 1 and "--force" in refused.stdout and released(three, "dave") == {}
    ask(three, "release", message["id"], "--force")
    assert released(three, "dave") == {token: 1}


def test_the_quarantine_comes_back_with_a_restore_once(three, rspamd, tmp_path):
    token = spam(three, "erin", "keep me", size=1_500_000)
    mail.wait_for(lambda: held(three, "erin"), what="the held message")
    before = ask(three, "list")
    place = repository.Directory(tmp_path / "backups")
    place.backup(three)
    assert place.run("restore", "--all", dev=three)["quarantined"] == 0

    def facts(messages):
        return sorted(json.dumps({**message, "id": None}) for message in messages)

    with Dev(tmp_path / "fresh", {}, nodes=1) as fresh:
        restored = place.run("restore", "--all", dev=fresh)
        assert (restored["quarantined"], restored["problems"]) == (len(before), [])
        assert facts(ask(fresh, "list")) == facts(before)
        ask(fresh, "release", "--all", "--mailbox", "erin@example.org")
        assert place.run("restore", "--all", dev=fresh)["quarantined"] == 0
        assert (held(fresh, "erin"), released(fresh, "erin", 0)) == ([], {token: 1})


def test_a_message_and_its_link_expire(rspamd, tmp_path):
    files = resources(
        rspamd, ["alice"], nodes=1, keep="10s", digest={"interval": "1s", "url": "https://mail.example.org:444/"}
    )
    with Dev(tmp_path, files, nodes=1) as dev:
        spam(available(dev), "alice", "short-lived")
        [digest] = mail.wait_for(lambda: digests(dev, "alice", 0), what="the scheduled digest")
        [link] = links(digest)
        assert link.startswith("https://mail.example.org:444/quarantine/")
        mail.wait_for(lambda: metric(dev, 'deleted_total{reason="expired"}') == 1, within=60, what="the expiry")
        address = dev.node(0)["https"]
        mail.wait_for(lambda: "has expired" in visit("POST", link, address)[2], what="an expired link")
        assert (held(dev, "alice"), released(dev, "alice", 0)) == ([], {})


@pytest.mark.long
def test_killed_nodes_neither_lose_nor_repeat_a_digest_or_a_release(rspamd, tmp_path):
    with Dev(tmp_path, resources(rspamd, ["frank", "grace"], partitions=1, digest={"interval": "1s"}), nodes=3) as dev:

        def leader():
            [partition] = [group for group in dev.status()["groups"] if group["group"] == 1]
            assert partition["leader"] is not None
            return [partition["leader"]]

        def announced(name):
            return [link for digest in digests(dev, name) for link in links(digest)]

        available(dev)
        tokens = {name: [spam(dev, name, f"number {n}") for n in range(20)] for name in ["frank", "grace"]}
        restart(dev, *mail.wait_for(leader))
        tokens["frank"].append(spam(dev, "frank", "after the failover"))
        found = mail.wait_for(
            lambda: len(set(found := announced("frank"))) == 21 and found, within=60, what="all digests"
        )
        assert len(found) == 21

        def press(link, first):
            """As a user does: again, at any node, until a page says how it went."""
            nodes = iter(range(first, 1000))
            return mail.wait_for(
                lambda: visit("POST", link, dev.node(next(nodes) % 3)["https"])[0] in (200, 410), within=60
            )

        [victim] = mail.wait_for(leader)
        with ThreadPoolExecutor(4) as pool:
            tasks = [pool.submit(press, link, victim) for link in found[:8]]
            tasks += [pool.submit(restart, dev, victim)]
            tasks += [pool.submit(press, link, victim) for link in found[8:]]
            for task in tasks:
                task.result()

        # The command talks to node 0, and repeats at another node the release that was under way.
        ids = [message["id"] for message in held(dev, "grace")]
        counter = 'released_total{by="administrator"}'
        with ThreadPoolExecutor(1) as pool:
            command = pool.submit(ask, dev, "release", *ids)
            mail.wait_for(lambda: metric(dev, counter) > 0, every=0.001, what="the first release")
            restart(dev, 0)
            assert [outcome["result"] for outcome in command.result()] == ["released"] * 20

        assert ask(dev, "list") == []
        for name, node in [("frank", victim), ("grace", 0)]:
            assert released(dev, name, node) == Counter(tokens[name])
        assert len(announced("frank")) == 21
