//! The operations behind JMAP, sign-in and self-service, which exist only from level 3 on, keep their bytes.

use bytes::Bytes;
use quorumail_store::{tagged::Message, *};

use crate::world::{MAILBOX, address};

const HASH: SecretHash = SecretHash([0x68; 32]);

/// `pinned` is hexadecimal, with names for the hash and the TOTP secret.
fn assert_pinned(value: &impl Message, pinned: &str) {
    let found: Vec<String> = value.to_tagged().iter().map(|byte| format!("{byte:02x}")).collect();
    let pinned = pinned.replace("HASH", &"68".repeat(32)).replace("SECRET", &"73".repeat(20));
    assert_eq!(found.concat(), pinned.replace(' ', ""));
}

fn assert_round_trip(op: Op) {
    let command = Command { id: CommandId(1), at: Timestamp(2), op, body: Bytes::new() };
    assert_eq!(Command::decode(&command.encode_at(TAGGED_LEVEL)).unwrap(), command);
}

#[test]
fn every_operation_keeps_its_bytes() {
    let (id, due, until) = (QueueId(9), Timestamp(5), Timestamp(6));
    let settings = MailSettings {
        version: 3,
        forwarding: Some(Forwarding { to: vec![address("a@x.org")], keep_copy: true }),
        allow: vec!["a".to_owned()],
        deny: vec!["d".to_owned()],
    };
    let commit = RecordCommit {
        space: "s".to_owned(),
        conditions: vec![RecordCondition { key: "k".to_owned(), version: 1 }],
        writes: vec![RecordWrite { key: "k".to_owned(), value: Some(Bytes::from_static(b"v")), version: 2 }],
    };
    let ops = [
        (Op::TrackEmails { mailbox: MAILBOX, secret: 9 }, "c20c140807121000000000000000000000000000000009"),
        (
            Op::ChangeSecurity { mailbox: MAILBOX, by: Some(HASH), change: SecurityChange::FailCode },
            "920d2808071220 HASH 1a022a00",
        ),
        (
            Op::SetMailSettings { mailbox: MAILBOX, settings, restore: true },
            "e20d1b080712150803120b0a076140782e6f726710011a01612201641801",
        ),
        (Op::KeepUpload { upload: UploadId(9), until }, "b20e140a1000000000000000000000000000000009100c"),
        (Op::PostponeQueued { id, due, until }, "da0e160a1000000000000000000000000000000009100a180c"),
        (
            Op::CancelQueued { id, due, commit },
            "e20e2a0a1000000000000000000000000000000009100a1a140a017312050a016b10011a080a016b1201761802",
        ),
    ];
    for (op, pinned) in ops {
        assert_pinned(&op, pinned);
        assert_round_trip(op);
    }
}

#[test]
fn every_security_change_keeps_its_bytes() {
    let totp = Totp {
        secret: [0x73; 20],
        enabled_at: Timestamp(1),
        last_step: 2,
        recovery_codes: vec![HASH],
        failures: 3,
        failed_at: Timestamp(4),
    };
    let password = AppPassword { hash: HASH, name: "n".to_owned(), created: Timestamp(5) };
    let session = BrowserSession {
        hash: HASH,
        created: Timestamp(1),
        last_used: Timestamp(2),
        persistent: true,
        single_sign_on: false,
        client: "c".to_owned(),
        browser: "b".to_owned(),
    };
    let changes = [
        (SecurityChange::EnableTotp(totp.clone()), "0a420a400a14 SECRET 100218022220 HASH 28033008"),
        (SecurityChange::DisableTotp, "1200"),
        (SecurityChange::SetRecoveryCodes(vec![HASH]), "1a220a20 HASH"),
        (SecurityChange::UseCode(9), "22020809"),
        (SecurityChange::FailCode, "2a00"),
        (SecurityChange::UseRecoveryCode(HASH), "32220a20 HASH"),
        (SecurityChange::AddAppPassword(password.clone()), "3a290a270a20 HASH 12016e180a"),
        (SecurityChange::RevokeAppPassword(HASH), "42220a20 HASH"),
        (
            SecurityChange::StartSession { session, password_hash: Some("p".to_owned()) },
            "4a330a2e0a20 HASH 1002180420013201633a0162120170",
        ),
        (SecurityChange::TouchSession(HASH), "52220a20 HASH"),
        (SecurityChange::EndSessions(vec![HASH]), "5a220a20 HASH"),
        (
            SecurityChange::Restore(AccountSecurity {
                totp: Some(totp),
                app_passwords: vec![password],
                restored_over: Some("r".to_owned()),
            }),
            "62700a6e0a400a14 SECRET 100218022220 HASH 2803300812270a20 HASH 12016e180a1a0172",
        ),
    ];
    for (change, pinned) in changes {
        assert_pinned(&change, pinned);
        assert_round_trip(Op::ChangeSecurity { mailbox: MAILBOX, by: None, change });
    }
}
