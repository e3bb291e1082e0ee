"""What was there under the chart released last goes on after `helm upgrade`. The fixture `cluster` has made the upgrade."""

import json
import time

import pytest
import yaml

import kubernetes
import mail
from release import CURRENT_LEVEL, LAST_WITH_LOWER_LEVEL
from sites import seconds
from upgrade import BEFORE, CAROL, DECLARED, image_of, released_image, sending

HELD = "keep-rollback"
RELEASE = LAST_WITH_LOWER_LEVEL


@pytest.fixture(scope="module")
def upgraded(cluster):
    if cluster.upgraded is None:
        pytest.skip("this cluster had the chart before the tests began, or the sources have no history")
    yield cluster
    cluster.kubectl("delete", "namespace", BEFORE, "--wait=true", timeout=300)


def test_the_resource_types_are_those_of_the_new_chart(upgraded):
    for file in sorted((kubernetes.ROOT / "charts" / "quorumail" / "files" / "crds").glob("*.yaml")):
        wanted = yaml.safe_load(file.read_text())
        found = upgraded.get("crd", wanted["metadata"]["name"])
        assert [version["schema"] for version in found["spec"]["versions"]] == \
            [version["schema"] for version in wanted["spec"]["versions"]], file.name


def test_values_that_were_set_stay_and_new_ones_are_as_the_chart_has_them(upgraded):
    values = json.loads(upgraded.helm("get", "values", "quorumail", "--namespace", "quorumail-system", "--all", "-o", "json"))
    ours = yaml.safe_load((kubernetes.ROOT / "charts" / "quorumail" / "values.yaml").read_text())["operator"]
    assert values["operator"] == {**ours, "podAnnotations": {"team": "mail"}}


def test_what_was_declared_before_is_ready_and_was_not_changed(upgraded):
    upgraded.wait("Ready", "mailcluster/old", "maildomain/upgrade", "mailbox/carol", namespace=BEFORE)
    # It fails when anything differs, and says what.
    assert upgraded.kubectl("diff", "-f", "-", input=DECLARED) == ""


def test_mail_of_before_and_of_the_time_in_between_is_there(upgraded):
    ledger, password = upgraded.upgraded, upgraded.secret("carol-credentials", "password", BEFORE)

    def open_mailbox(who):
        return mail.login(upgraded.address("service/old", 993, BEFORE), who, password)

    lost, twice, phantoms = mail.account_for(ledger, open_mailbox, [CAROL])
    print(f"acknowledged {len(ledger.acknowledged)}, unknown {len(ledger.unknown)}, refused {len(ledger.refused)}, "
          f"longest pause {ledger.longest_pause():.1f} s")
    assert (lost, twice, phantoms) == ([], [], [])


@pytest.fixture
def released(cluster, tmp_path):
    """A MailCluster with `keepRollback` that runs the mailnode of the release. Yields that image."""
    image = released_image(cluster, RELEASE, tmp_path)
    if image is None:
        pytest.skip("the nodes of this cluster cannot load an image of the release")
    objects = list(yaml.safe_load_all(DECLARED.replace(BEFORE, HELD)))
    objects[1]["spec"] |= {"image": image, "update": {"keepRollback": "1h", "minReady": "2s", "shutdownDelay": "1s"}}
    cluster.apply(yaml.safe_dump_all(objects))
    cluster.wait("Ready", "mailcluster/old", "maildomain/upgrade", "mailbox/carol", namespace=HELD)
    yield image
    cluster.kubectl("delete", "namespace", HELD, "--wait=true", timeout=300)


def test_an_upgrade_can_be_rolled_back_until_it_is_confirmed(cluster, released):
    def rollback():
        return cluster.get("-n", HELD, "mailcluster", "old")["status"].get("rollback", {})

    def condition(kind):
        return cluster.condition("mailcluster", "old", kind, HELD)

    def change(spec):
        cluster.kubectl("-n", HELD, "patch", "mailcluster", "old", "--type=merge", "-p", json.dumps({"spec": spec}))

    def run(image):
        change({"image": image})
        mail.wait_for(lambda: image_of(cluster, HELD) == image and condition("Progressing").get("reason") == "Settled",
                      within=180, every=0.5, what=f"a mailnode of {image}")

    def send():
        with sending(cluster.address("service/old", 25, HELD)) as ledger:
            mail.wait_for(lambda: len(ledger.acknowledged) > 20, within=60, what="mail flowing")
        acknowledged.update(ledger.acknowledged)

    acknowledged = set()
    run(released)
    send()
    run(kubernetes.IMAGE)
    held = mail.wait_for(lambda: "until" in rollback() and rollback(), within=60, every=0.5, what="the end of the hold")
    assert (held["possible"], held["formatLevel"], held["pendingFormatLevel"]) == (True, RELEASE.level, CURRENT_LEVEL)
    assert 3400 < seconds(held["until"]) - time.time() <= 3600 and held["waitingFeatures"], held
    assert cluster.get("-n", HELD, "pod", "old-0")["spec"]["terminationGracePeriodSeconds"] == 58
    # The rollback of a chart removes the field while the operator still runs.
    change({"update": {"keepRollback": None}})
    send()
    assert rollback() == held
    change({"update": {"keepRollback": "1h"}})

    run(released)
    send()
    run(kubernetes.IMAGE)
    cluster.kubectl("-n", HELD, "annotate", "mailcluster", "old", f"quorumail.io/confirm-upgrade={CURRENT_LEVEL}")
    mail.wait_for(lambda: rollback()["formatLevel"] == CURRENT_LEVEL, within=180, every=1, what="the new format level")
    assert not rollback()["possible"]

    # Long before the progress deadline of ten minutes.
    change({"image": released})
    mail.wait_for(lambda: condition("Degraded").get("reason") == "UpdateFailed", within=120, every=0.5, what="a refusal")
    assert f"the cluster is at format level {CURRENT_LEVEL}" in condition("Degraded")["message"]
    mail.wait_for(lambda: image_of(cluster, HELD) == kubernetes.IMAGE, within=180, every=0.5, what="the previous image")
    password = cluster.secret("carol-credentials", "password", HELD)

    def has_all_mail():
        with mail.login(cluster.address("service/old", 993, HELD), CAROL, password) as client:
            return acknowledged <= set(mail.tokens(client))

    mail.wait_for(has_all_mail, within=60, every=1, what="all acknowledged mail")
