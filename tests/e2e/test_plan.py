"""`quorumail plan`, offline and against `quorumail dev`."""

import copy
import imaplib
import itertools
import json
import os
import random
import re
import smtplib
import subprocess
import textwrap
from datetime import UTC, datetime, timedelta

import pytest

import mail
from dev import BIN, ROOT, Dev
from planning import changes, errors, plan, resource, run_plan, stream

PASSWORD = "a password"
SECRET = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "people"}, "stringData": {"all": PASSWORD}}
LOGIN = {"passwordSecretRef": {"name": "people", "key": "all"}}
DOMAIN = resource("MailDomain", "example", {"domain": "example.org"})


def mailbox(name, address=None):
    return resource("Mailbox", name, {"address": address or f"{name}@example.org", **LOGIN})


def cli(dev, *arguments):
    command = [BIN / "quorumail", "--dev", dev.directory / "data", *arguments, "-o", "json"]
    return subprocess.run(command, capture_output=True, timeout=60, check=True).stdout


def test_a_duplicate_address_and_a_mistyped_domain_are_named_without_a_cluster():
    objects = [DOMAIN, mailbox("ann"), mailbox("anne", "ann@example.org"), mailbox("bob", "bob@exmaple.org")]
    done = run_plan("-f", "-", stdin=stream(objects))
    assert done.returncode == 1
    assert "standard input:6: Mailbox default/anne: address ann@example.org belongs to Mailbox ann" in done.stdout
    assert "standard input:8: Mailbox default/bob: domain exmaple.org is not served" in done.stdout
    assert "Did you mean example.org?" in done.stdout


def test_the_exit_status_tells_ci_what_to_do(tmp_path):
    (tmp_path / "base.yaml").write_text(stream([DOMAIN, mailbox("ann"), mailbox("bob")]))
    base, fewer = ["--base", tmp_path / "base.yaml"], stream([DOMAIN, mailbox("ann")])
    for status, arguments, stdin in [
        (0, ["-f", ROOT / "manifests/samples/kustomize"], ""),
        (0, ["-f", "-", *base, "--markdown"], fewer),
        (1, ["-f", "-", *base, "--fail-on-removal"], fewer),
        (1, ["-f", "-", *base], ""),
        (1, ["-f", tmp_path / "missing.yaml"], ""),
        (2, [], fewer),
        (2, ["-f", "-", "--base", "-"], fewer),
        (2, ["-f", "-", "--fail-on-removal"], fewer),
    ]:
        done = run_plan(*arguments, stdin=stdin)
        assert done.returncode == status, (arguments, done.stdout, done.stderr)


@pytest.mark.parametrize(("before", "after", "status", "output"), [
    (None, ["ann", "bob"], 0, "0 errors"),
    ("mail", ["ann"], 1, "1 to remove"),
    ("post", ["ann", "bob"], 0, "no changes"),
    ("post", ["ann"], 1, "1 to remove"),
])
def test_the_workflow_of_the_guide_handles_a_new_and_a_renamed_folder(tmp_path, before, after, status, output):
    guide = (ROOT / "docs/how-to/gitops.md").read_text()
    script = textwrap.dedent(re.search(r"name: Plan\n.*?run: \|\n(.*?)\n +- name:", guide, re.DOTALL)[1])
    (tmp_path / "quorumail").symlink_to(BIN / "quorumail")
    repository = tmp_path / "repository"
    repository.mkdir()

    def shell(commands):
        env = os.environ | {"FOLDER": "mail", "STRICT": "--fail-on-removal", "RUNNER_TEMP": str(tmp_path)}
        return subprocess.run(["bash", "-ec", commands], cwd=repository, env=env, capture_output=True, check=False)

    for folder, names in [(before, ["ann", "bob"]), ("mail", after)]:
        assert shell("git init -q; rm -rf mail post").returncode == 0
        if folder:
            (repository / folder).mkdir()
            (repository / folder / "kustomization.yaml").write_text("resources: [all.yaml]\n")
            (repository / folder / "all.yaml").write_text(stream([DOMAIN, *map(mailbox, names)]))
        commit = "git add -A; git -c user.name=t -c user.email=t@example.org commit -q --allow-empty -m change"
        assert shell(commit).returncode == 0

    # Without Kubernetes there is no kubectl, and this kustomization only lists one file.
    done = shell('kubectl() { cat "$2/all.yaml"; }\n' + script)

    assert done.returncode == status, done.stderr
    assert output in (repository / "plan.md").read_text()


class Organisation:
    """Resources that change at random. A change may be a mistake, which the plan must then refuse."""

    def __init__(self, seed):
        self.random, self.numbers = random.Random(seed), itertools.count()
        self.cluster = {"removals": {"deferFor": "24h"}} if seed % 2 else {}
        self.domain = {"domain": "example.org"}
        self.mailboxes, self.lists = {}, {}
        self.names = {"example.org"}
        for _ in range(5):
            self.create()

    def objects(self, step):
        # The last mailbox gives every step a change. After it comes the Secret, so that no file looks cut short.
        marker = resource("Mailbox", "zz", {"address": "zz@example.org", "displayName": f"Step {step}", **LOGIN})
        return [
            resource("MailCluster", "mail", self.cluster),
            resource("MailDomain", "example", self.domain),
            *(resource("Mailbox", name, spec | LOGIN) for name, spec in self.mailboxes.items()),
            *(resource("MailingList", name, spec) for name, spec in self.lists.items()),
            marker,
            SECRET,
        ]

    def new_address(self):
        self.names.add(address := f"n{next(self.numbers)}@example.org")
        return address

    def one(self):
        return self.random.choice(list(self.mailboxes.values()))

    def create(self):
        address, policy = self.new_address(), self.random.choice(["Retain", "Delete"])
        self.mailboxes[address.split("@")[0]] = {"address": address, "deletionPolicy": policy}

    def remove(self):
        if len(self.mailboxes) > 2:
            del self.mailboxes[self.random.choice(list(self.mailboxes))]

    def rename(self):
        spec = self.one()
        spec.update(previousAddresses=[spec["address"]], address=self.new_address())

    def rename_resource(self):
        self.mailboxes[f"r{next(self.numbers)}"] = self.mailboxes.pop(self.random.choice(list(self.mailboxes)))

    def suspend_or_resume(self):
        spec = self.one()
        spec["suspended"] = not spec.get("suspended")

    def replace_alias(self):
        self.one()["aliases"] = [self.new_address()]

    def move_aliases(self):
        aliases = self.one().pop("aliases", [])
        self.one()["aliases"] = aliases

    def stop_or_start_receiving(self):
        spec = self.one()
        spec["permissions"] = {} if spec.get("permissions") else {"receive": False}

    def share(self):
        self.one()["shares"] = [{"address": self.one()["address"], "role": "Reader"}][: self.random.randint(0, 2)]

    def add_or_remove_list(self):
        if not self.lists.pop("all", None):
            self.lists["all"] = {"address": self.new_address(), "memberSelector": {}, "posting": "Anyone"}

    def switch_domain_alias(self):
        self.names.add("example.net")
        self.domain["aliases"] = [] if self.domain.get("aliases") else ["example.net"]

    def switch_catch_all(self):
        if not self.domain.pop("catchAll", None):
            self.domain["catchAll"] = "zz@example.org"

    def change(self):
        edits = [self.create, self.remove, self.remove, self.rename, self.rename_resource, self.suspend_or_resume,
                 self.replace_alias, self.move_aliases, self.stop_or_start_receiving, self.share, self.share,
                 self.add_or_remove_list, self.switch_domain_alias, self.switch_catch_all]
        for edit in self.random.sample(edits, 4):
            edit()

    def addresses(self):
        """Every address that was ever used, and an unknown one, in each domain."""
        local = {name.split("@")[0] for name in self.names if "@" in name} | {"zz", "unknown"}
        return [f"{name}@{domain}" for name in sorted(local) for domain in self.names if "@" not in domain]


def replies(dev, addresses):
    """The first digit of the reply to RCPT for each address."""
    found = {}
    # A session ends after a few refusals.
    for start in range(0, len(addresses), 3):
        with smtplib.SMTP(*mail.split(dev.node(0)["smtp"]), local_hostname="client.test.example", timeout=30) as client:
            client.ehlo()
            client.mail("x@elsewhere.example")
            found |= {address: client.rcpt(address)[0] // 100 for address in addresses[start : start + 3]}
    return found


class Observation:
    """What senders, users and the mailnodes' own listings show."""

    def __init__(self, dev, addresses):
        self.replies = replies(dev, addresses)
        self.messages = {row["address"]: row["messages"] for row in json.loads(cli(dev, "mailbox", "usage"))}
        # A purged one is listed until the next sweep.
        tomorrow = (datetime.now(UTC) + timedelta(days=1)).isoformat()
        deleted = [row for row in json.loads(cli(dev, "mailbox", "deleted")) if row["kind"] == "Mailbox"]
        self.kept = {row["address"] for row in deleted if (row["purgeAt"] or "9999") > tomorrow}


def shared_with(dev, user):
    """The owners of the mailboxes that a user can open; None if the login is refused."""
    try:
        client = mail.login(dev.node(0)["imaps"], user, PASSWORD)
    except imaplib.IMAP4.error:
        return None
    with client:
        return {name.split("/")[1] for name in mail.folders(client)[0] if name.startswith("#users/")}


def apply(dev, text):
    log = dev.directory / "dev.log"
    before = log.read_text().count("applied ")
    dev.write("all.yaml", text)
    mail.wait_for(lambda: log.read_text().count("applied ") > before, every=0.02, what="the change")


def check_accounts(result, before, after):
    expected, kept = dict(before.messages), set(before.kept)
    for change in (one for one in result["changes"] if one["kind"] == "Mailbox"):
        if change["action"] in ("remove", "purge"):
            assert expected.pop(change["name"]) == change["messages"]
            kept |= {change["name"]} if change["action"] == "remove" or change["needsConfirmation"] else set()
        elif change["action"] == "rename":
            expected[change["name"]] = expected.pop(change["previousName"])
        elif change["action"] == "create":
            assert expected.setdefault(change["name"], 0) == 0 and change["name"] not in before.messages
    assert (after.messages, after.kept) == (expected, kept)


def check_addresses(result, before, after):
    stopped = {one["address"]: one["outcome"] for one in result["stoppedAddresses"]}
    reply = {"refused": 5, "deferred": 4, "deferredUntilConfirmed": 4, "catchAll": 2}
    for address, outcome in stopped.items():
        address = address.replace("*", "unknown")
        assert after.replies[address] == reply[outcome], address
    for address in (address for address, code in before.replies.items() if code == 2 and after.replies[address] != 2):
        assert {address, f"*@{address.split('@')[1]}"} & stopped.keys(), address


def check_logins(dev, result, logins):
    """Returns the mailboxes that are shared with each user."""
    renamed = {one["previousName"]: one["name"] for one in result["changes"] if one["action"] == "rename"}
    before = {
        renamed.get(user, user): owners and {renamed.get(one, one) for one in owners} for user, owners in logins.items()
    }
    after = {user: shared_with(dev, user) for user in mailboxes(dev)}
    for user, owners in after.items():
        if user in before:
            assert (("suspend", user) in changes(result)) == (owners is None and before[user] is not None), user
            assert (("resume", user) in changes(result)) == (owners is not None and before[user] is None), user
        if owners is not None and before.get(user, set()) is not None:
            gained = {one["whose"] for one in result["access"] if (one["who"], one["by"]) == (user, "share")}
            assert owners - before.get(user, set()) == gained, user
    return after


def mailboxes(dev):
    return [row["address"] for row in json.loads(cli(dev, "mailbox", "usage"))]


def confirm_removals(dev, result):
    """Afterwards they no longer count towards a mass removal, which a plan judges by one change."""
    removed = json.loads(cli(dev, "removal", "list"))["names"]
    waiting = {one["name"] for one in removed if one["needsConfirmation"] and one["kind"] in ("Mailbox", "MailingList")}
    assert waiting == {one["name"] for one in result["changes"] if one["needsConfirmation"]}
    if removed:
        cli(dev, "removal", "confirm", *(one["name"] for one in removed))


def follow_plans(directory, seed, steps):
    """Applies random changes to real mailnodes, and compares what SMTP, IMAP and the store show with each plan."""
    organisation, applied, has_recent_removal = Organisation(seed), 0, False
    with Dev(directory, {"all.yaml": stream(organisation.objects(0))}) as dev:
        for count, address in enumerate(mailboxes(dev)):
            with mail.login(dev.node(0)["imaps"], address, PASSWORD) as client:
                for _ in range(count):
                    client.append("INBOX", None, None, mail.message(address, address, "kept").as_bytes())
        logins = {address: set() for address in mailboxes(dev)}
        for step in range(1, 10 * steps):
            valid = copy.deepcopy((organisation.domain, organisation.mailboxes, organisation.lists))
            organisation.change()
            text = stream(organisation.objects(step))
            result = plan("--dev", dev.directory / "data", "-f", "-", stdin=text)
            removed = [one for one in result["changes"] if one["action"] in ("remove", "purge")]
            if errors(result) or (removed and has_recent_removal):
                organisation.domain, organisation.mailboxes, organisation.lists = valid
                continue
            # Without deferFor a single removal cannot be confirmed. It would make the next one a mass removal, which a
            # plan cannot see.
            has_recent_removal |= not organisation.cluster and any(not one["needsConfirmation"] for one in removed)
            before = Observation(dev, organisation.addresses())
            apply(dev, text)
            try:
                after = Observation(dev, organisation.addresses())
                check_accounts(result, before, after)
                check_addresses(result, before, after)
                logins = check_logins(dev, result, logins)
                confirm_removals(dev, result)
            except AssertionError as error:
                raise AssertionError(f"seed {seed}, step {step}:\n{text}{json.dumps(result, indent=1)}") from error
            if (applied := applied + 1) == steps:
                return
    pytest.fail(f"seed {seed}: the plan refused most changes")


def test_applying_a_change_does_what_its_plan_said(tmp_path):
    follow_plans(tmp_path, seed=1, steps=2)


@pytest.mark.long
@pytest.mark.parametrize("seed", [int(os.environ["SEED"])] if os.environ.get("SEED") else range(2, 6))
def test_applying_many_changes_does_what_their_plans_said(tmp_path, seed):
    follow_plans(tmp_path, seed, steps=10)


def test_a_plan_changes_nothing_and_keeps_what_the_cli_has_changed(tmp_path):
    objects = [DOMAIN, mailbox("ann"), mailbox("bob"), SECRET]
    with Dev(tmp_path, {"all.yaml": stream(objects)}) as dev:
        cli(dev, "mailbox", "rename", "ann@example.org", "anne@example.org")
        state = {path: path.read_bytes() for path in (tmp_path / "data").glob("*.json") if "desk" not in path.name}
        new = [DOMAIN, mailbox("ann"), resource("Mailbox", "cy", {"address": "cy@example.org"}), SECRET]

        result = plan("--dev", tmp_path / "data", "-f", "-", stdin=stream(new))

        assert changes(result) == [("remove", "bob@example.org"), ("create", "cy@example.org")]
        assert mailboxes(dev) == ["anne@example.org", "bob@example.org"]
        assert {path: path.read_bytes() for path in state} == state
        assert PASSWORD not in json.dumps(result)
