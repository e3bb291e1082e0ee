"""The table of operations. A feature adds a row here, its state to reference.py and its observations to audit.py.

An operation creates its own preconditions and updates the model. It raises `Unknown` if it could not reach a result,
and must then leave the model true and every account able to log in."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from random import Random

import account_operations as accounts
import bucket_operations as bucket
import calendar_operations as calendars
import keep_operations as keep
import list_operations as lists
import mail_operations as mail
import onboarding_operations as onboarding
import queue_operations as queue
import recall_operations as recall
import sign_in_operations as sign_in
from team import Team

Action = Callable[[Team, Random], object]

# Any of these can run at the same time.
EDITS: dict[str, Action] = {
    "append": mail.append,
    "imap-flag": mail.imap_flag,
    "imap-copy": mail.imap_copy,
    "imap-move": mail.imap_move,
    "imap-expunge": mail.imap_expunge,
    "jmap-update": mail.jmap_update,
    "jmap-destroy": mail.jmap_destroy,
    "pop3-delete": mail.pop3_delete,
}
TRAFFIC: dict[str, Action] = EDITS | {"deliver": mail.deliver, "submit": mail.submit, "item": calendars.change_item}


@dataclass(frozen=True)
class Operation:
    run: Action
    # The actions of other clients on the same accounts meanwhile.
    traffic: tuple[str, ...] = tuple(TRAFFIC)
    # Whether these clients may be refused.
    revokes: bool = False
    # Whether mail may be held in the queue. It is released before the audit.
    holds: bool = False


OPERATIONS = {
    "race-folders": Operation(mail.race_folders),
    "race-state": Operation(mail.race_state, traffic=()),
    "snooze": Operation(mail.snooze),
    "share": Operation(accounts.share, revokes=True),
    "acl": Operation(accounts.acl),
    "share-calendar": Operation(calendars.share_calendar),
    "meetings": Operation(calendars.meetings),
    "revoke": Operation(accounts.revoke, revokes=True),
    "forward": Operation(accounts.forward),
    "legacy": Operation(accounts.legacy, traffic=tuple(EDITS)),
    "group": Operation(lists.group, revokes=True, holds=True),
    "list": Operation(lists.mailing_list, revokes=True, holds=True),
    "stolen-owner": Operation(lists.stolen_owner, revokes=True, holds=True),
    "sieve": Operation(accounts.sieve),
    "access": Operation(accounts.access),
    "password": Operation(accounts.password, revokes=True),
    "second-factor": Operation(sign_in.second_factor, revokes=True),
    "secure": Operation(accounts.secure, revokes=True, holds=True),
    "suspend": Operation(accounts.suspend, revokes=True, holds=True),
    "rename": Operation(accounts.rename, revokes=True),
    "rename-domain": Operation(accounts.rename_domain, revokes=True),
    "undelete": Operation(accounts.undelete, traffic=tuple(EDITS), revokes=True),
    "legal-hold": Operation(accounts.legal_hold, traffic=tuple(EDITS), revokes=True),
    "keep": Operation(keep.keep, traffic=tuple(EDITS), revokes=True),
    "recall": Operation(recall.recall, revokes=True),
    "reuse": Operation(partial(accounts.reuse, after_purge=False), traffic=()),
    "purge": Operation(partial(accounts.reuse, after_purge=True), traffic=()),
    "move": Operation(accounts.move),
    "migrate": Operation(onboarding.migrate),
    "directory": Operation(onboarding.directory, revokes=True, holds=True),
    "cold": Operation(bucket.cold),
    "bucket-outage": Operation(bucket.outage, traffic=("deliver", "submit", "append")),
    "retry-all": Operation(queue.retry_all),
    "suspend-sender": Operation(queue.suspend_sender, revokes=True, holds=True),
    "delete-sent-mail": Operation(queue.delete_sent_mail, traffic=tuple(EDITS), holds=True),
}
