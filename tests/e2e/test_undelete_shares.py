"""A deleted mailbox comes back with its shares."""

import json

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
