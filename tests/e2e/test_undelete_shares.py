"""A deleted mailbox comes back with its shares."""

import json

import yaml

import mail
from dev import Dev, people
from test_deleted import cluster, deleted, quorumail, session


def test_an_undeleted_mailbox_is_shared_as_before(tmp_path):
    spec = {"address": "team@example.org", "shares": [{"address": "bob@example.org", "role": "Reader"}]}
    team = {"apiVersion": "quorumail.io/v1alpha1", "kind": "Mailbox", "metadata": {"name": "team"}, "spec": spec}
    resources = {"cluster.yaml": cluster(1), "people.yaml": people(["bob"]), "team.yaml": json.dumps(team)}
    with Dev(tmp_path, resources) as dev:

        def is_shared():
            with session(dev, "bob@example.org") as client:
                return any(b"#users/team@example.org/" in line for line in client.list()[1])

        mail.wait_for(is_shared, what="the share")
        (dev.files / "team.yaml").unlink()
        mail.wait_for(lambda: deleted(dev) and not is_shared(), what="the deletion")
        printed = quorumail(dev, "mailbox", "undelete", "team@example.org")
        assert printed.returncode == 0, printed.stderr
        dev.write("team.yaml", printed.stdout)
        mail.wait_for(is_shared, within=20, what="the restored share")


def test_an_undeleted_mailbox_is_not_shared_with_the_next_holder_of_an_address(tmp_path):
    def mailbox(name, **spec):
        return json.dumps({"apiVersion": "quorumail.io/v1alpha1", "kind": "Mailbox", "metadata": {"name": name},
                           "spec": {"address": f"{name}@example.org", **spec}})

    shares = [{"address": f"{name}@example.org", "role": "Reader"} for name in ["bob", "away", "gone", "reused"]]
    leavers = [mailbox(name, deletionPolicy="Delete") for name in ["gone", "reused"]]
    resources = {
        "cluster.yaml": cluster(1, partitions=1),
        "people.yaml": "\n---\n".join([*leavers, people(["bob"])]),
        "away.yaml": mailbox("away", suspended=True),
        "team.yaml": mailbox("team", shares=shares),
    }
    with Dev(tmp_path, resources, nodes=1) as dev:

        def exists(name):
            return f"{name}@example.org" in quorumail(dev, "mailbox", "usage").stdout

        assert exists("gone") and exists("reused") and exists("away")
        dev.write("people.yaml", people(["bob"]))
        mail.wait_for(lambda: not (exists("gone") or exists("reused") or deleted(dev)), within=60, what="the purge")
        dev.write("newcomer.yaml", mailbox("reused"))
        (dev.files / "team.yaml").unlink()
        mail.wait_for(lambda: exists("reused") and deleted(dev), what="the newcomer and the deletion")
        printed = yaml.safe_load(quorumail(dev, "mailbox", "undelete", "team@example.org").stdout)
        assert {share["address"] for share in printed["spec"]["shares"]} == {"bob@example.org", "away@example.org"}
