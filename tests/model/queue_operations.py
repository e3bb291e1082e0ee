"""Operations on mail that waits in the queue."""

import math
import time
from random import Random
from typing import NamedTuple

import checks
from account_operations import set_script, suspended
from mail_operations import connect, deliver, import_email
from protocols import Unknown, persist
from reference import Account, Copy, Forward, Placement
from team import Team

# Seconds; longer than any team lives.
TOMORROW = 23 * 3600


class Scheduled(NamedTuple):
    token: str
    id: str
    recipient: str
    # On the monotonic clock.
    not_before: float
    once_sent: Placement


def schedule(team: Team, account: Account, random: Random, delay: int) -> Scheduled:
    """Submits a message over JMAP that waits for `delay` seconds. The model expects it not to leave."""
    client, recipient = connect(team, account, random), team.outside_address()
    token, email = import_email(team, client, account, ("Sent",))
    sender = {"email": team.address(account), "parameters": {"HOLDFOR": str(delay)}}
    submission = {
        "identityId": client.call("Identity/get")["list"][0]["id"],
        "emailId": email,
        "envelope": {"mailFrom": sender, "rcptTo": [{"email": recipient}]},
    }
    (waiting,) = team.model.messages[token]
    once_sent, not_before = waiting | {Copy(recipient)}, time.monotonic() + delay
    team.model.expect(token, waiting, once_sent)
    with team.step("EmailSubmission/set", f"{token} from {account.id} to {recipient} in {delay} s"):
        created = client.change("EmailSubmission/set", create={"new": submission})["created"]["new"]
    team.model.expect(token, waiting)
    return Scheduled(token, created["id"], recipient, not_before, once_sent)


def check_queue(team: Team, mail: Scheduled, *classes: str) -> None:
    team.drain()
    found = [recipient["class"] for recipient in team.queued() if recipient["address"] == mail.recipient]
    checks.equal(f"queues of the scheduled message {mail.token}", found, list(classes))


def retry_all(team: Team, random: Random) -> None:
    """Scheduled mail keeps waiting, and can still be cancelled."""
    account = random.choice(team.accounts)
    mail = schedule(team, account, random, TOMORROW)
    team.command("queue", "retry", "--all", "--class", "remote")
    check_queue(team, mail, "remote")
    with team.step("cancel", mail.token):
        connect(team, account, random).change("EmailSubmission/set", update={mail.id: {"undoStatus": "canceled"}})
    check_queue(team, mail)


def suspend_sender(team: Team, random: Random) -> None:
    """Scheduled mail that becomes due during a suspension is held, and leaves when it is released."""
    account = random.choice(team.accounts)
    mail = schedule(team, account, random, min(1 + math.ceil(2 * team.apply_time), 60))
    team.model.expect(mail.token, mail.once_sent)
    with suspended(team, account):
        if time.monotonic() > mail.not_before:
            raise Unknown("the message was due before the suspension was confirmed")
        check_queue(team, mail, "held")


def delete_sent_mail(team: Team, random: Random) -> None:
    """`queue delete --sender` spares incoming mail that an account redirects beyond its sending limit."""
    account, target = random.choice(team.accounts[:-1]), team.outside_address()
    account.forwarding = None
    account.spec["sendingLimits"] = {"recipientsPerHour": 2}
    team.apply(f"{account.id} has a sending limit and no forwarding")
    set_script(team, account, random, Forward(target, target, keeps_copy=False))
    for _ in range(5):
        token = persist("a delivery", lambda: deliver(team, random, account))
        team.model.expect(token, frozenset({Copy(target)}), frozenset({Copy(account.id, "INBOX")}))
    team.drain()
    team.command("queue", "delete", "--sender", team.address(account))
    del account.spec["sendingLimits"]
    team.apply(f"{account.id} has no sending limit")
