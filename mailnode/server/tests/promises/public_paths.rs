//! Every public item of version 0.1.0 is still reachable at its path. The test is that this module compiles.

#![allow(unused_imports)]

use quorumail_server::admin::{
    AdminService as _,
    backup::{Backups as _, Totals as _},
};
use quorumail_server::auth::{Authenticator as _, Failure as _, Purpose as _};
use quorumail_server::channels::{
    Accepted as _, BadAddress as _, PeerConnector as _, channel as _, incoming as _, server as _,
};
use quorumail_server::compactor::{Compaction as _, Totals as _};
use quorumail_server::config::{
    Authentication as _, Compaction as _, Config as _, ConfigError as _, DeletedMail as _, DiskMarks as _,
    InternalTls as _, Limits as _, Listen as _, Peer as _, Port as _, PublicTls as _, Relay as _,
    RelayTls as _, Retry as _, Scrub as _, Smtp as _, Snapshots as _, Tls as _, parse_duration as _,
};
use quorumail_server::data_dir::{DATA_FORMAT as _, DataDir as _, DataDirError as _};
use quorumail_server::delivery_queue::DeliveryQueue as _;
use quorumail_server::disk::{Disk as _, Marks as _, Room as _};
use quorumail_server::exposition::{Exposition as _, Family as _};
use quorumail_server::forwarding::{Route as _, of as _, route as _, taker as _};
use quorumail_server::groups::{
    CHUNK_BYTES as _, CommandFailure as _, DIRECTORY as _, Groups as _, INBOX as _, QueryFailure as _,
    Waits as _, now as _, random_command as _, random_queue_id as _,
};
use quorumail_server::hosts::Hosts as _;
use quorumail_server::http::{Readiness as _, serve as _};
use quorumail_server::identity::{
    NODE_NAME as _, OPERATOR_NAME as _, Role as _, is_issued_for as _, not_after as _, role as _,
    subject_and_serial as _,
};
use quorumail_server::imap_backend::{ImapBackend as _, ImapDigests as _};
use quorumail_server::janitor::run as _;
use quorumail_server::listeners::Listeners as _;
use quorumail_server::lists::{
    Author as _, Decision as _, Incoming as _, LOOP as _, ListFailure as _, Lists as _,
    link::{Links as _, fields as _, is_public as _},
    policy::{
        BOUNCES_ADD_UP_MILLIS as _, Judgement as _, Standing as _, about as _, bounces as _, judge as _,
        leaving as _, listed as _, recipients as _, standing as _,
    },
    token::{
        Asked as _, Origin as _, bounced as _, bounces as _, confirmation as _, confirmed as _, copy_id as _,
        held_id as _, is_copy as _, is_of_leaving as _, is_sent_to as _, of_asker as _, of_leaving as _,
        of_post as _, passes as _,
    },
    worker::{HELD_DAYS as _, run as _},
};
use quorumail_server::mail_load::MailLoad as _;
use quorumail_server::metrics::{Metrics as _, Outgoing as _, PostOutcome as _, sampled::Sources as _};
use quorumail_server::node::{Node as _, stop_on_end_of_stdin as _, stop_on_signal as _};
use quorumail_server::public::Public as _;
use quorumail_server::refusals::Refusals as _;
use quorumail_server::repairer::{RepairWorker as _, Repairer as _};
use quorumail_server::scrubber::{Scrubbing as _, Totals as _};
use quorumail_server::signer::Signer as _;
use quorumail_server::smtp_backend::{Checks as _, SmtpBackend as _};
use quorumail_server::throttle::{Attempt as _, Throttle as _};
use quorumail_server::tls::{InternalTls as _, PublicTls as _, TlsError as _, watch as _};
use quorumail_server::topology::{
    at_start as _, from_admin as _, keep as _, of_config as _, to_admin as _, watch_file as _,
};
use quorumail_server::transport::{Outgoing as _, delivery_config as _};
use quorumail_server::verify::{DUMMY_HASH as _, MAX_PASSWORD as _, matches as _};
use quorumail_server::watch::{Watcher as _, Watchers as _};
use quorumail_server::web::serve as _;
