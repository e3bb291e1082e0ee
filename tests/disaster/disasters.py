"""The table of disasters, those that strike the repository, and the chain that a seed selects."""

import shutil
from collections.abc import Callable
from random import Random

import takeovers
from deployment import Deployment
from sites import objects

# Seconds. An S3 server refuses a clock that is off by 15 minutes.
SKEW = 600


def prune(deployment: Deployment, random: Random) -> None:
    """Keeps one backup of the live cluster, or of every cluster."""
    deployment.back_up()
    uids = {backup["clusterUid"] for backup in deployment.run("backup", "list").json}
    for uid in sorted(uids) if random.random() < 0.5 else [deployment.uid]:
        deployment.insist("backup", "prune", "--keep-last", "1", "--of", uid)


def key_rotation(deployment: Deployment, random: Random) -> None:
    """The administrator may forget the standby's Secret."""
    old, new = deployment.insist("backup", "key", "list"), deployment.directory / f"key-{random.random()}"
    deployment.run("backup", "key", "new", str(new), uses_bucket=False)
    deployment.insist("backup", "key", "add", str(new))
    deployment.bucket.key = new
    deployment.update_secret(deployment.live)
    if random.random() < 0.5 and deployment.standby_site:
        deployment.update_secret(deployment.standby_site)
    deployment.protect()
    for key in old:
        deployment.insist("backup", "key", "remove", key)


def wrong_clock(deployment: Deployment, random: Random) -> None:
    """One of two backups is started from a machine whose clock is ahead, and so seems newer than later ones."""
    first, second = random.choice([(SKEW, 0), (0, SKEW)])
    deployment.back_up(clock=first)
    deployment.work(random)
    deployment.back_up(clock=second)


def await_copy_back(deployment: Deployment) -> None:
    """Until then, the bucket has the only copy of some mail."""
    if deployment.live.spec.keys() & {"standby", "recovery"}:
        deployment.live.wait_until("copied")


def lost_run(deployment: Deployment, random: Random) -> None:
    """A run of the archive vanishes, and later ones remain. The cluster may be lost before it ships the run again."""
    deployment.need_archive()
    deployment.save()
    earlier = objects(deployment.bucket, "archive/*/[0-9]*/*")
    deployment.work(random, large=1)
    deployment.save()
    run = max(objects(deployment.bucket, "archive/*/[0-9]*/*") - earlier, key=lambda path: path.stat().st_size)
    deployment.work(random)
    deployment.save()
    if random.random() < 0.5:
        deployment.lose([run])
        return
    deployment.run("backup", "archive", "stop", site=deployment.live, uses_bucket=False)
    deployment.lose([run])
    deployment.drill()
    takeovers.replace_lost_cluster(deployment, random)


def lost_pack(deployment: Deployment, random: Random) -> None:
    """One of the three newest packs vanishes."""
    await_copy_back(deployment)
    deployment.back_up()
    packs = sorted(objects(deployment.bucket, "packs/*/*"), key=lambda path: path.stat().st_mtime)
    deployment.lose([Random(random.random()).choice(packs[-3:])])


def expiry(deployment: Deployment, random: Random) -> None:
    """A lifecycle rule expires the oldest objects, which are the header and the keys."""
    await_copy_back(deployment)
    deployment.save()
    patterns = ["repository.json", "keys/*", "copies/repository.json", "copies/keys/*"]
    deployment.lose([path for pattern in patterns for path in sorted(objects(deployment.bucket, pattern))])
    deployment.back_up()
    deployment.work(random)
    deployment.save()


def emptied_prefix(deployment: Deployment, random: Random) -> None:
    """All objects are deleted permanently, and with them all that the product knew of earlier histories."""
    await_copy_back(deployment)
    deployment.log("  the prefix is emptied")
    shutil.rmtree(deployment.bucket.objects.rename(deployment.directory / "emptied"))
    deployment.vanished.clear()
    deployment.instants.clear()
    deployment.abandoned = deployment.at_snapshot = None
    deployment.back_up()
    deployment.work(random)
    deployment.save()


def no_deletion(deployment: Deployment, random: Random) -> None:
    """In a chain with this step, the bucket has Object Lock from the start, and only a pruner may delete."""
    deployment.back_up()
    deployment.work(random)
    prune(deployment, random)


Step = Callable[[Deployment, Random], None]
DISASTERS: dict[str, Step] = {
    "rollback": takeovers.rollback,
    "recovery": takeovers.recovery,
    "rebuild": takeovers.rebuild,
    "recovery-to-instant": takeovers.recovery_to_instant,
    "repeated-recovery": takeovers.repeated_recovery,
    "promotion": takeovers.promotion,
    "planned-promotion": takeovers.planned_promotion,
    "lost-successor": takeovers.lost_successor,
    "failback": takeovers.failback,
    "salvage": takeovers.salvage,
    "prune": prune,
    "key-rotation": key_rotation,
    "wrong-clock": wrong_clock,
    "lost-run": lost_run,
    "lost-pack": lost_pack,
    "expiry": expiry,
    "emptied-prefix": emptied_prefix,
    "no-deletion": no_deletion,
}
# A disaster that needs one of these takes it itself. Taken earlier, it also meets the disasters in between.
PRECAUTIONS: dict[str, Step] = {"snapshot": takeovers.snapshot, "standby": takeovers.standby}
STEPS = DISASTERS | PRECAUTIONS
NEEDED_BY = {"snapshot": {"rollback", "salvage"}, "standby": {"promotion", "planned-promotion", "lost-successor"}}


def plan(seed: int, names: list[str]) -> list[str]:
    """Three to five disasters out of `names`, and the precautions before them."""
    random = Random(seed)
    steps = random.choices(names, k=random.randint(3, 5))
    for precaution, disasters in NEEDED_BY.items():
        last = max((index for index, name in enumerate(steps) if name in disasters), default=0)
        if last and random.random() < 0.7:
            steps.insert(random.randrange(last), precaution)
    return steps
