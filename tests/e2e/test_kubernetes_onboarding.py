"""MailDirectory and MailMigration on Kubernetes, with the rights that the chart grants."""

import json
import socket

import pytest

import mail
from console import ALICE, documents, eventually, passwords
from directories import USERS_PASSWORD, Slapd, group, person
from old_system import OldImap, put
from test_kubernetes_console import NAMESPACE, SYSTEM, operators, quorumail, visitor
from test_kubernetes_console import helpdesk as helpdesk
from test_scim import TOKEN, Client, scim_directory

ANN = "ann@example.org"


def host_for_pods(cluster, namespace):
    """This machine's address in the network of the local Kubernetes."""
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.connect(mail.split(cluster.address("pod/mail-0", 9, namespace)))
        return probe.getsockname()[0]


def confirm(cluster, name, users):
    """Applies the first plan, and returns the selector of its resources."""

    def plan():
        status = cluster.get("-n", NAMESPACE, "maildirectory", name)["status"]
        return status.get("users") == users and status.get("planId")

    quorumail(cluster, "directory", "confirm", eventually(plan))
    cluster.wait("Ready", f"maildirectory/{name}", namespace=NAMESPACE, within=900)
    return f"quorumail.io/mail-directory={name}"


def test_a_user_comes_from_ldap_and_a_job_brings_the_mail(helpdesk, tmp_path):
    if not helpdesk.direct:
        pytest.skip("its pods cannot reach servers on this machine")
    host = host_for_pods(helpdesk, NAMESPACE)

    def objects(kinds):
        return helpdesk.get("-n", NAMESPACE, kinds, "-l", "quorumail.io/migration=old")["items"]

    with (
        Slapd(tmp_path, [person("ann"), group("help", ["ann"], "mail: team@example.org")], host) as ldap,
        OldImap(tmp_path / "old", ["ann"], host) as old,
    ):
        helpdesk.apply(documents(ldap.resources(NAMESPACE, groups=[{"group": "help", "staffRole": "Agent"}])))
        helpdesk.wait("Ready", "mailboxes,mailinglists", "-l", confirm(helpdesk, "ldap", 1), namespace=NAMESPACE)
        assert visitor(helpdesk).log_in(ANN, USERS_PASSWORD).status == 303
        put(old.login(ANN), "INBOX", "early")
        helpdesk.apply(documents([old.migration(namespace=NAMESPACE, interval="1h")]))
        eventually(lambda: helpdesk.get("-n", NAMESPACE, "mailmigration", "old")["status"].get("synced"), within=120)
        assert ALICE in str(helpdesk.get("-n", NAMESPACE, "mailmigration", "old")["status"]["problems"])
        helpdesk.kubectl("-n", NAMESPACE, "delete", "job", objects("jobs")[0]["metadata"]["name"])
        eventually(lambda: objects("jobs"))
        put(old.login(ANN), "INBOX", "late")
        assert json.loads(quorumail(helpdesk, "migration", "cutover", ANN))[0]["phase"] == "Done"
        with mail.login(helpdesk.address("service/mail", 993, NAMESPACE), ANN, USERS_PASSWORD) as imap:
            assert mail.tokens(imap) == {"early": 1, "late": 1}
        helpdesk.kubectl("-n", NAMESPACE, "delete", "mailmigration/old", "maildirectory/ldap")
        eventually(lambda: not objects("jobs,pods,secrets"))


def test_every_replica_serves_scim(helpdesk):
    helpdesk.apply(documents([passwords(NAMESPACE, token=TOKEN), scim_directory(NAMESPACE)]))
    helpdesk.wait("Ready", "maildirectory/scim", namespace=NAMESPACE)
    for number, pod in enumerate(operators(helpdesk)):
        Client(helpdesk.address(f"pod/{pod}", 8090, SYSTEM)).create("Users", userName=f"user{number}@example.org")
    helpdesk.wait("Ready", "mailboxes", "-l", confirm(helpdesk, "scim", 2), namespace=NAMESPACE)
