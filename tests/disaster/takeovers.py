"""The disasters that end a history: rollbacks, recoveries and promotions, and the salvage after them."""

import math
import shutil
import time
from datetime import UTC, datetime
from random import Random

import mail
from checks import Violation
from deployment import Abandoned, Deployment, Reply
from expectations import Json, Required, claimed_by_salvage
from refusals import MAX_REFUSALS, Ways, exhausted, take_way
from sites import TIMEOUT, Site, seconds

OTHER_TARGET = r"`(pointInTime|backup): ([^\s`]+)`"


class Redirected(Exception):
    """The product advises another recovery, with these fields."""


def redirect(field: str, value: str) -> None:
    raise Redirected({field: value})


def point_in_time(instant: float) -> Json:
    return {"pointInTime": datetime.fromtimestamp(instant, UTC).isoformat(timespec="milliseconds")}


def await_opening(deployment: Deployment, site: Site) -> None:
    def poll() -> tuple[bool, str | None]:
        return (True, None) if site.is_ready.is_set() else (False, deployment.takeover_status(site)[1])

    ways = {OTHER_TARGET: redirect, **deployment.key_ways(site)}
    try:
        deployment.await_state(f"the opening of {site.directory.name}", poll, ways)
    except Redirected:
        site.stop()
        raise


def recover(deployment: Deployment, history: Required, fields: Json) -> None:
    """Replaces the live cluster, which has stopped, with a recovery of the last one that was backed up."""
    deployment.drop_standby()
    for _ in range(MAX_REFUSALS):
        deployment.log(f"  recovery of {deployment.uid} with {fields}")
        site = deployment.start_site(recovery={"source": deployment.source()} | fields)
        try:
            if site.nodes:
                await_opening(deployment, site)
                instant = seconds(fields.get("pointInTime"))
                promised = instant if fields else deployment.promised
                # A millisecond is the precision of an instant.
                deployment.take_over(site, history, promised - 0.001, instant + 0.001 if instant else math.inf)
                return
            deployment.log(f"  refused: {site.stderr().strip()}")
            ways = {OTHER_TARGET: redirect, r"OutsideWindow.*\d\d:\d\d": redirect_to_end if fields else None}
            take_way("a recovery", site.stderr(), {**ways, **deployment.ways()})
        except Redirected as advice:
            [fields] = advice.args
    raise exhausted("a recovery", site.stderr())


def redirect_to_end() -> None:
    raise Redirected({})


def replace_lost_cluster(deployment: Deployment, random: Random) -> None:
    """Kills the live cluster, and recovers it or promotes a standby that starts only now."""
    deployment.live.destroy()
    deployment.drop_standby()
    if random.random() < 0.5:
        recover(deployment, deployment.required, {})
    else:
        start_standby(deployment, {})
        promote(deployment)
    deployment.protect()


def recovery(deployment: Deployment, random: Random) -> None:
    """Half of the losses are sudden, with changes that the repository may lack."""
    if random.random() < 0.5:
        deployment.save()
    deployment.live.destroy()
    recover(deployment, deployment.required, {})
    deployment.protect()


def rebuild(deployment: Deployment, random: Random) -> None:
    """The same resources are applied to a new Kubernetes, so the product chooses the cluster to recover."""
    deployment.save()
    deployment.live.destroy()
    reply = deployment.run("backup", "predecessor")
    if reply.is_success:
        if reply.json["clusterUid"] != deployment.uid and "doubt" not in reply.json:
            raise Violation(f"{deployment.uid} was lost, but a rebuild would recover {reply.json['clusterUid']}")
    elif deployment.uid not in reply.text.partition("several clusters could be the predecessor")[2]:
        raise Violation(f"{deployment.uid} was lost, but a rebuild would not offer it: {reply.text}")
    recover(deployment, deployment.required, {})
    deployment.work(random)
    deployment.protect()


def earlier_instant(deployment: Deployment, random: Random) -> Json:
    """Destroys the live cluster, and returns one of its instants. The repository may no longer have it."""
    deployment.need_archive()
    for _ in range(2):
        deployment.save()
        deployment.work(random)
    deployment.save()
    deployment.live.destroy()
    return point_in_time(Random(random.random()).choice(deployment.instants[:-1] or deployment.instants))


def recovery_to_instant(deployment: Deployment, random: Random) -> None:
    fields = earlier_instant(deployment, random)
    recover(deployment, deployment.required, fields)
    deployment.protect()


def repeated_recovery(deployment: Deployment, random: Random) -> None:
    """The first recovery serves users for a while, and is then given up for one to the same or another instant."""
    first = earlier_instant(deployment, random)
    history, second = deployment.required, random.choice([first, {}])
    recover(deployment, history, first)
    deployment.work(random)
    deployment.audit()
    deployment.live.destroy()
    recover(deployment, deployment.required | history, second)
    deployment.work(random)
    deployment.protect()


def start_standby(deployment: Deployment, ways: Ways) -> Site:
    for _ in range(MAX_REFUSALS):
        site = deployment.start_site(standby={"source": deployment.source()})
        if site.nodes:
            deployment.standby_site = site
            return site
        take_way("a standby", site.stderr(), {**ways, **deployment.ways()})
    raise exhausted("a standby", site.stderr())


def standby(deployment: Deployment, _: Random) -> None:
    """Starts a standby unless there is one, and waits until it has everything."""
    deployment.need_archive()
    deployment.save()
    ways = {"take (?:one|a backup)": deployment.back_up}
    site, now = deployment.standby_site or start_standby(deployment, ways), time.time()

    def poll() -> tuple[bool, str | None]:
        status, problem = deployment.takeover_status(site)
        return seconds(status.get("completeUntil")) > now, problem

    deployment.await_state("the standby", poll, ways | deployment.key_ways(site))


def promote(deployment: Deployment) -> None:
    """Replaces the live cluster, which has stopped, with its standby."""
    site, old, history = deployment.standby_site, deployment.live, deployment.required
    deployment.standby_site = None
    deployment.log(f"  promotion of {site.directory.name}")
    try:
        await_opening(deployment, site.promote())
    except Redirected as advice:
        recover(deployment, history, *advice.args)
        return
    deployment.take_over(site, history, deployment.promised)
    deployment.abandoned = Abandoned(history, old)


def switch(deployment: Deployment, random: Random) -> None:
    standby(deployment, random)
    deployment.work(random)
    deployment.promised = time.time()
    demotion = deployment.run("standby", "demote", site=deployment.live, uses_bucket=False)
    if not demotion.is_success:
        raise Violation(f"a demotion fails although its archive and its standby are current: {demotion.text}")
    deployment.live.stop()
    promote(deployment)


def planned_promotion(deployment: Deployment, random: Random) -> None:
    switch(deployment, random)
    deployment.protect()


def promotion(deployment: Deployment, random: Random) -> None:
    """The primary loses the bucket, serves users for a while, and is then killed. An earlier standby may be stalled."""
    if not deployment.standby_site:
        standby(deployment, random)
    deployment.run("backup", "archive", "stop", site=deployment.live, uses_bucket=False)
    deployment.work(random)
    deployment.audit()
    deployment.live.destroy()
    promote(deployment)
    deployment.protect()


def lost_successor(deployment: Deployment, random: Random) -> None:
    """A promoted standby is lost before its first backup, and its source is recovered."""
    switch(deployment, random)
    deployment.work(random)
    deployment.audit()
    deployment.live.destroy()
    recover(deployment, deployment.required, {})
    deployment.work(random)
    deployment.protect()


def failback(deployment: Deployment, random: Random) -> None:
    """After a failover and a salvage, the first site takes over again, with new volumes."""
    if not (deployment.abandoned and deployment.abandoned.site):
        promotion(deployment, random)
    if deployment.abandoned:
        salvage(deployment, random)
    planned_promotion(deployment, random)


def snapshot(deployment: Deployment, _: Random) -> None:
    for earlier in deployment.live.data.glob("node-*/snapshot"):
        shutil.rmtree(earlier)
    deployment.live, deployment.at_snapshot = deployment.snapshot(deployment.live), dict(deployment.required)
    if deployment.archives:
        deployment.start_archive(deployment.live)


def rollback(deployment: Deployment, random: Random) -> None:
    """The repository has all of the old history, so the product can know of the fork. The new may get further."""
    if deployment.at_snapshot is None:
        snapshot(deployment, random)
    deployment.work(random, large=random.randint(1, 3))
    deployment.audit()
    random.choice([deployment.save, deployment.back_up])()
    history = deployment.required
    deployment.log("  the volumes return to their snapshot")
    deployment.live, deployment.required = deployment.roll_back(deployment.live), dict(deployment.at_snapshot)
    deployment.work(random, large=random.randint(1, 3))
    if random.random() < 0.5 and deployment.archives:
        # This may find the fork before the backup does, and report it by failing.
        deployment.run("backup", "archive", "start", "--max-lag", "2", site=deployment.live)
    if "fork" in deployment.back_up():
        deployment.abandoned = Abandoned(history, None)
    else:
        deployment.required |= history
    if deployment.archives:
        deployment.start_archive(deployment.live)


def salvage(deployment: Deployment, random: Random) -> None:
    if not deployment.abandoned:
        random.choice([promotion, rollback])(deployment, random)
        deployment.audit()
    if not deployment.abandoned:
        return
    facts, old = deployment.abandoned
    if old:
        deployment.log(f"  {old.directory.name} returns")
        old = deployment.restart(old)
        start = ["backup", "archive", "start", "--max-lag", "2"]
        mail.wait_for(lambda: old.nodes and deployment.run(*start, site=old).json, TIMEOUT, 1, "the old primary")
        mail.wait_for(old.is_closed, TIMEOUT, 0.5, "the fence")
    report = salvage_report(deployment, waits=bool(old))
    claimed = claimed_by_salvage(facts.keys() - deployment.required.keys(), report)
    deployment.required |= dict.fromkeys(claimed, time.time())
    deployment.audit()
    # A repetition must add nothing twice.
    deployment.run("standby", "salvage", site=deployment.live)
    deployment.abandoned = None
    if old:
        old.stop()


def salvage_report(deployment: Deployment, waits: bool) -> Json:
    """With `waits`, repeats the salvage until the old primary has archived everything."""
    reply = Reply(False, None, "")

    def poll() -> tuple[bool, str | None]:
        nonlocal reply
        reply = deployment.run("standby", "salvage", site=deployment.live)
        if not reply.json:
            return False, reply.text
        return not waits or reply.json.get("stopped", reply.json["complete"]) or bool(reply.json["problems"]), None

    deployment.await_state("a salvage", poll, {})
    return reply.json
