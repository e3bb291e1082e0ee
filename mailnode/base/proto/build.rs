//! Compiles the contracts without `protoc`.

/// Messages with credentials: what they print is written by hand (`src/secret.rs`).
const SECRET: &[&str] = &[
    "BackupRepository",
    "S3Location",
    "DkimKey",
    "VerifyLoginRequest",
    "ResetPasswordRequest",
    "RestoredAccount",
    "StartSignOnResponse",
    "FinishSignOnRequest",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = protox::compile(
        [
            "proto/access.proto",
            "proto/accounts.proto",
            "proto/admin.proto",
            "proto/changes.proto",
            "proto/collections.proto",
            "proto/desk.proto",
            "proto/inspect.proto",
            "proto/mailbox_data.proto",
            "proto/migration.proto",
            "proto/moves.proto",
            "proto/partitions.proto",
            "proto/peer.proto",
            "proto/quarantine.proto",
            "proto/references.proto",
            "proto/remote.proto",
            "proto/renames.proto",
            "proto/reports.proto",
            "proto/retained.proto",
            "proto/sharing.proto",
            "proto/sso.proto",
            "proto/standby.proto",
            "proto/takeover.proto",
            "proto/trace.proto",
            "proto/verification.proto",
        ],
        ["proto"],
    )?;
    tonic_prost_build::configure()
        .bytes(".quorumail.peer.v1")
        .skip_debug(SECRET.iter().map(|name| format!(".quorumail.admin.v1.{name}")))
        .compile_fds(files)?;
    println!("cargo::rerun-if-changed=proto");
    Ok(())
}
