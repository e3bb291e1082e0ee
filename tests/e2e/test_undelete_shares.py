"""A deleted mailbox comes back with its shares."""

import json

import yaml

import mail
from dev import people
from test_deleted import deleted, quorumail, session


def deleted_in(dev, domain):
    return [one for one in deleted(dev) if one["address"].endswith(f"@{domain}")]


def test_an_undeleted_mailbox_is_shared_as_before(shared_cluster):
    domain = "undelete.example"
    spec = {"address": f"team@{domain}", "shares": [{"address": f"bob@{domain}", "role": "Reader"}]}
    team = {"apiVersion": "quorumail.io/v1alpha1", "kind": "Mailbox", "metadata": {"name": "team"}, "spec": spec}
    resources = {"people.yaml": people(["bob"], domain), "team.yaml": json.dumps(team)}
    with shared_cluster.join(domain, resources) as dev:

        def is_shared():
            with session(dev, f"bob@{domain}") as client:
                return any(f"#users/team@{domain}/".encode() in line for line in client.list()[1])

        mail.wait_for(is_shared, what="the share")
        dev.remove("team.yaml")
        mail.wait_for(lambda: deleted_in(dev, domain) and not is_shared(), what="the deletion")
        printed = quorumail(dev, "mailbox", "undelete", f"team@{domain}")
        assert printed.returncode == 0, printed.stderr
        dev.write("team.yaml", printed.stdout)
        mail.wait_for(is_shared, within=20, what="the restored share")


def test_an_undeleted_mailbox_is_not_shared_with_the_next_holder_of_an_address(shared_cluster):
    domain = "holders.example"

    def mailbox(name, **spec):
        return json.dumps({"apiVersion": "quorumail.io/v1alpha1", "kind": "Mailbox", "metadata": {"name": name},
                           "spec": {"address": f"{name}@{domain}", **spec}})

    shares = [{"address": f"{name}@{domain}", "role": "Reader"} for name in ["bob", "away", "gone", "reused"]]
    leavers = [mailbox(name, deletionPolicy="Delete") for name in ["gone", "reused"]]
    resources = {
        "people.yaml": "\n---\n".join([*leavers, people(["bob"], domain)]),
        "away.yaml": mailbox("away", suspended=True),
        "team.yaml": mailbox("team", shares=shares),
    }
    with shared_cluster.join(domain, resources) as dev:

        def exists(name):
            return f"{name}@{domain}" in quorumail(dev, "mailbox", "usage").stdout

        assert exists("gone") and exists("reused") and exists("away")
        dev.write("people.yaml", people(["bob"], domain))
        mail.wait_for(
            lambda: not (exists("gone") or exists("reused") or deleted_in(dev, domain)), within=60, what="the purge"
        )
        dev.write("newcomer.yaml", mailbox("reused"))
        dev.remove("team.yaml")
        mail.wait_for(lambda: exists("reused") and deleted_in(dev, domain), what="the newcomer and the deletion")
        printed = yaml.safe_load(quorumail(dev, "mailbox", "undelete", f"team@{domain}").stdout)
        assert {share["address"] for share in printed["spec"]["shares"]} == {f"bob@{domain}", f"away@{domain}"}
