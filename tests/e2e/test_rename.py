"""A renamed user or domain keeps everything, and no refused or interrupted rename sends mail astray."""

import json
import smtplib
import subprocess
from types import SimpleNamespace

import pytest

import jmap
import mail
import portal
from console import PASSWORD, Console, documents, mailbox, manifest, passwords
from dev import BIN, Dev
from repository import Directory
from test_approvals import decide, link, states
from test_sieve import use
from test_sign_in import app_password, turn_on

BASE = [manifest("MailDomain", "example-org", {"domain": "example.org"}), passwords()]


def cluster(nodes=1):
    return manifest("MailCluster", "mail", {"nodes": nodes, "partitions": 2})


def renamed(old, new, **spec):
    resource = mailbox(old, previousAddresses=[old], **spec)
    resource["spec"]["address"] = new
    return resource


def wait_for_level(dev):
    mail.wait_for(lambda: dev.status()["formatLevel"] >= 4, within=60, what="format level 4")


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    with Dev(tmp_path_factory.mktemp("rename"), {"base.yaml": documents([cluster(), *BASE])}, nodes=1) as running:
        wait_for_level(running)
        yield running


def run(dev, *words, code=0):
    command = [BIN / "quorumail", "--dev", dev.directory / "data", *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stderr if code else done.stdout


def addresses(dev):
    return {one["address"] for one in json.loads(run(dev, "mailbox", "usage", "-o", "json"))}


def apply(dev, file, *resources):
    dev.write(file, documents(resources))
    wanted = {one["spec"]["address"] for one in resources if one["kind"] == "Mailbox"}
    mail.wait_for(lambda: wanted <= addresses(dev), what=f"the mailboxes {wanted}")


def refused(dev, file, resources, reason):
    dev.write(file, documents(resources))
    mail.wait_for(lambda: reason in (dev.directory / "dev.log").read_text(), what=reason)


def send(dev, to):
    message = mail.message("friend@remote.example", to, "hello")
    mail.send(dev.node(0)["smtp"], message)
    return message["X-Token"]


def imap(dev, address, password=PASSWORD):
    return mail.login(dev.node(0)["imaps"], address, password)


def inbox(dev, address, password=PASSWORD):
    with imap(dev, address, password) as client:
        return list(mail.tokens(client).elements())


def purge(dev, address, password=PASSWORD):
    with imap(dev, address, password) as client:
        client.select("INBOX")
        client.store("1:*", "+FLAGS", "\\Deleted")
        client.expunge()


def test_a_renamed_user_keeps_mail_ids_scripts_rights_and_credentials(dev):
    old, new, team = "ann@example.org", "anna@example.org", "team@example.org"
    apply(
        dev,
        "ann.yaml",
        manifest(
            "MailingList", "all", {"address": "all@example.org", "posting": "Anyone", "members": [{"address": old}]}
        ),
        mailbox(old, shares=[{"address": team, "role": "Reader"}]),
        mailbox(team, shares=[{"address": old, "role": "Reader"}], permissions={"sendAs": [old]}),
    )
    first, items = send(dev, old), "(UIDVALIDITY UIDNEXT MAILBOXID)"
    use(SimpleNamespace(dev=dev), "ann", 'fileinto "Archive";')
    client = jmap.connect(dev, old)
    client.call("Identity/set", update={client.call("Identity/get")["list"][0]["id"]: {"textSignature": "Ann"}})
    browser = portal.signed_in(dev, old)
    phone = app_password(browser)
    turn_on(browser)
    with (
        imap(dev, old, phone) as session,
        imap(dev, team) as colleague,
        smtplib.SMTP(*mail.split(dev.node(0)["submission"])) as smtp,
    ):
        smtp.starttls(context=mail.no_verification())
        smtp.login(old, phone)
        before = session.status("INBOX", items)
        colleague.subscribe(f"#users/{old}/INBOX")
        for _ in range(2):
            assert json.loads(run(dev, "mailbox", "rename", old, new, "-o", "json")) == {"from": old, "to": new}
        assert session.status("INBOX", items) == before
        smtp.send_message(mail.message(new, team, "my new address"))
        assert len(mail.tokens(session, f"#users/{team}/INBOX")) == 1
        assert f"#users/{new}/INBOX" in str(colleague.lsub())
        later = {send(dev, to) for to in [old, new, "all@example.org"]}
        mail.wait_for(lambda: set(mail.tokens(session, "Archive")) == later, what="the filed mail")
    assert inbox(dev, new, phone) == [first]
    assert not mail.opens(dev.node(0)["imaps"], new, PASSWORD), "the second factor is still required"
    mail.submit(dev.node(0)["submission"], team, PASSWORD, mail.message(new, team, "on her behalf"))
    identity = jmap.connect(dev, new, phone).call("Identity/get")["list"][0]
    assert (identity["email"], identity["textSignature"]) == (new, "Ann")


def test_no_edit_of_the_files_loses_an_account_or_gives_its_mail_to_another(dev, tmp_path):
    a, b, c = (f"{name}@example.org" for name in "abc")
    apply(dev, "ab.yaml", mailbox(a, deletionPolicy="Delete"), mailbox(b))
    of_a, of_b = send(dev, a), send(dev, b)
    repository = Directory(tmp_path)
    repository.backup(dev)
    assert "already in use" in run(dev, "mailbox", "rename", a, b, code=1)
    assert "not served" in run(dev, "mailbox", "rename", a, "a@nowhere.example", code=1)
    refused(dev, "ab.yaml", [renamed(a, b), renamed(b, a)], "neither merges nor swaps")
    refused(dev, "ab.yaml", [renamed(a, b), mailbox(b)], f"not renamed to {b}")
    apply(dev, "ab.yaml", renamed(a, c), mailbox(b))
    refused(dev, "ab.yaml", [mailbox(a), mailbox(b)], f"{a} was renamed to {c}")
    assert (inbox(dev, c), inbox(dev, b)) == ([of_a], [of_b])

    apply(dev, "ab.yaml", mailbox(c), mailbox(b), mailbox("marker@example.org"))
    apply(dev, "newcomer.yaml", mailbox(a))
    for name in [a, c]:
        purge(dev, c)
        assert repository.run("restore", "--mailbox", name, "--in-place", dev=dev)["problems"] == []
        assert (inbox(dev, c), inbox(dev, a)) == ([of_a], [])
    apply(dev, "newcomer.yaml", mailbox("d@example.org", aliases=["e@example.org"]))
    repository.backup(dev)
    assert "alias of d@example.org" in repository.run("restore", "--mailbox", "e@example.org", dev=dev, fails=True)


def test_a_refused_rename_still_applies_suspensions_and_passwords(dev):
    def opens(address, password=PASSWORD):
        return mail.opens(dev.node(0)["imaps"], address, password)

    p, q, r = (f"{name}@example.org" for name in "pqr")
    secret = passwords(password="another password") | {"metadata": {"name": "changed"}}
    changed = {"passwordSecretRef": {"name": "changed", "key": "password"}}
    apply(dev, "pq.yaml", mailbox(p), mailbox(q))
    of_p = send(dev, p)
    swap = [secret, renamed(p, q, **changed), renamed(q, p, suspended=True)]
    refused(dev, "pq.yaml", swap, f"{p} and {q} both exist")
    assert inbox(dev, p, "another password") == [of_p]
    assert not opens(q)

    apply(dev, "pq.yaml", renamed(p, r), mailbox(q))
    refused(dev, "pq.yaml", [secret, mailbox(p, **changed), mailbox(q)], f"{p} was renamed to {r}")
    later = send(dev, p)
    assert inbox(dev, r, "another password") == [of_p, later]
    dev.write("pq.yaml", documents([secret, mailbox(p, suspended=True, **changed), mailbox(q)]))
    mail.wait_for(lambda: not opens(r, "another password"), what="the suspension")


def test_a_renamed_domain_keeps_its_accounts_passwords_and_keys(dev, tmp_path):
    def state(file):
        return json.loads((dev.directory / "data" / file).read_text())

    old, new = "eve@old.example", "eve@new.example"
    apply(
        dev,
        "firm.yaml",
        manifest("MailDomain", "firm", {"domain": "old.example", "dkim": {"algorithms": ["Ed25519"]}}),
        manifest("Mailbox", "eve", {"address": old, "aliases": ["info@old.example"]}),
        manifest(
            "MailingList", "news", {"address": "news@old.example", "posting": "Anyone", "members": [{"address": old}]}
        ),
    )
    password, keys, first = state("credentials.json")[old], state("dkim.json")["old.example"], send(dev, old)
    repository = Directory(tmp_path)
    repository.backup(dev)
    assert "already in use" in run(dev, "domain", "rename", "old.example", "example.org", code=1)
    run(dev, "domain", "rename", "old.example", "new.example")
    sent = {send(dev, f"{name}@{domain}.example") for name in ["info", "news"] for domain in ["old", "new"]}
    mail.wait_for(lambda: set(inbox(dev, new, password)) == {first, *sent}, what="mail to both domains")
    purge(dev, old, password)
    run(dev, "mailbox", "rename", new, "eva@new.example")
    assert repository.run("restore", "--domain", "new.example", dev=dev)["problems"] == []
    assert inbox(dev, "eva@new.example", password) == [first]
    assert state("dkim.json")["new.example"] == keys


@pytest.mark.long
def test_a_rename_outlasts_a_crash_and_the_loss_of_the_cluster(tmp_path):
    old, new = "ann@example.org", "anna@example.org"
    before, after = Directory(tmp_path / "before"), Directory(tmp_path / "after")
    files = {"base.yaml": documents([cluster(3), *BASE]), "ann.yaml": documents([mailbox(old)])}
    with Dev(tmp_path / "lost", files, nodes=3) as lost:
        wait_for_level(lost)
        token = send(lost, old)
        before.backup(lost)
        lost.write("ann.yaml", documents([renamed(old, new)]))
        for node in range(3):
            lost.kill(node)
        mail.wait_for(lambda: inbox(lost, new) == [token], within=90, every=1, what="the rename")
        after.backup(lost)
    for name, repository, resources in [("git", before, [*BASE, renamed(old, new)]), ("empty", after, [])]:
        with Dev(tmp_path / name, {"all.yaml": documents([cluster(), *resources])}, nodes=1) as fresh:
            for source in [repository, before]:
                assert source.run("restore", "--all", dev=fresh)["problems"] == []
                assert (addresses(fresh), inbox(fresh, new)) == ({new}, [token])


@pytest.mark.long
def test_renamed_staff_keep_their_role_and_their_desk(tmp_path):
    with Console(tmp_path, nodes=1) as console:
        wait_for_level(console.dev)
        run(console.dev, "mailbox", "rename", "admin@example.org", "boss@example.org")
        run(console.dev, "domain", "rename", "example.org", "example.com")
        session = mail.wait_for(lambda: console.login("boss@example.com"), every=1, what="the login")
        assert "boss@example.com" in session.get("/mailboxes").visible
        send(console.dev, "support@example.org")
        mail.wait_for(lambda: "hello" in run(console.dev, "ticket", "list"), every=0.5, what="the ticket")


@pytest.mark.long
def test_a_rename_waits_for_the_approval_of_its_new_address(tmp_path):
    old, new = "alice@example.org", "alicia@example.org"
    with Console(tmp_path, desk={"approvers": {"permissions": ["admin@example.org"]}}, nodes=1) as console:
        wait_for_level(console.dev)
        mail.wait_for(lambda: old in addresses(console.dev), what="the mailbox")
        token = send(console.dev, old)
        console.apply(renamed(old, new))
        url = link(console, "admin@example.org", old)
        assert (inbox(console.dev, old), new in addresses(console.dev)) == ([token], False)
        assert decide(console, url).status == 200
        mail.wait_for(lambda: new in addresses(console.dev), what="the rename")
        assert inbox(console.dev, new) == [token]
        assert states(console, old) == ["applied"]
