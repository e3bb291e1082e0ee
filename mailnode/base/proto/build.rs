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
    "GetSecondStepRequest",
    "AddPasskeyRequest",
    "AddPasskeyResponse",
];

/// The files of version 0.3.0, whose messages callers build with struct literals. This list is final: the messages of
/// all other files are `#[non_exhaustive]`, so that they can gain fields.
const EXHAUSTIVE: &[&str] = &[
    "access.proto",
    "accounts.proto",
    "admin.proto",
    "changes.proto",
    "collections.proto",
    "desk.proto",
    "inspect.proto",
    "mailbox_data.proto",
    "migration.proto",
    "moves.proto",
    "partitions.proto",
    "peer.proto",
    "quarantine.proto",
    "references.proto",
    "remote.proto",
    "renames.proto",
    "reports.proto",
    "retained.proto",
    "sharing.proto",
    "sso.proto",
    "standby.proto",
    "takeover.proto",
    "trace.proto",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut paths = Vec::new();
    for entry in std::fs::read_dir("proto")? {
        paths.push(entry?.path());
    }
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "proto"));
    paths.sort();
    let files = protox::compile(paths, ["proto"])?;
    let mut builder = tonic_prost_build::configure()
        .bytes(".quorumail.peer.v1")
        // This message is `Eq` and `Hash` in version 0.4.0, but prost derives neither for a message with a map.
        .btree_map(".quorumail.admin.v1.SweepMailRequest.others")
        .message_attribute(".quorumail.admin.v1.SweepMailRequest", "#[derive(Eq, Hash)]")
        .skip_debug(SECRET.iter().map(|name| format!(".quorumail.admin.v1.{name}")));
    for file in files.file.iter().filter(|file| !EXHAUSTIVE.contains(&file.name())) {
        let messages = file.message_type.iter().map(|message| message.name());
        // A path also matches the types that are nested in it.
        for name in messages.chain(file.enum_type.iter().map(|values| values.name())) {
            builder = builder.type_attribute(format!(".{}.{name}", file.package()), "#[non_exhaustive]");
        }
    }
    builder.compile_fds(files)?;
    println!("cargo::rerun-if-changed=proto");
    Ok(())
}
