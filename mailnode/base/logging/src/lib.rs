//! What a program says: one JSON object a line on standard error, and how many of them were warnings and errors, so that
//! somebody who does not read them knows that there is something to read.

mod errors;
mod output;
mod repeats;
mod warnings;

use std::{io, sync::LazyLock};

use prometheus::{IntCounterVec, Opts, Registry};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::{
    EnvFilter, Layer, Registry as Spans,
    layer::{Context, SubscriberExt as _},
    util::SubscriberInitExt as _,
};

pub use crate::{
    errors::{LoggedError, logged_errors},
    output::in_one_write,
    warnings::{LoggedWarning, logged_warnings},
};

/// Levels that are counted.
const COUNTED: [(Level, &str); 2] = [(Level::WARN, "warn"), (Level::ERROR, "error")];

/// Crates that were split after 0.1.0, and the crates that now hold their code. A log target is a crate name. A part
/// that was split again has its row further down.
const SPLIT_CRATES: &[(&str, &[&str])] = &[
    (
        "quorumail_operator",
        &[
            "quorumail_cli",
            "quorumail_client",
            "quorumail_controller",
            "quorumail_core",
            "quorumail_dev",
            "quorumail_report",
            "quorumail_restore",
            "quorumail_transfer",
        ],
    ),
    (
        "quorumail_server",
        &[
            "quorumail_access",
            "quorumail_admin",
            "quorumail_lists",
            "quorumail_maintenance",
            "quorumail_net",
            "quorumail_pages",
            "quorumail_pipeline",
            "quorumail_web",
        ],
    ),
    ("quorumail_controller", &["quorumail_backup_controller", "quorumail_mail_controller"]),
    ("quorumail_mail_controller::runtime", &["quorumail_runtime"]),
    ("quorumail_mail_controller", &["quorumail_runtime"]),
    ("quorumail_transfer::imap", &["quorumail_imap_client"]),
    ("quorumail_transfer", &["quorumail_imap_client"]),
    ("quorumail_web", &["quorumail_pages"]),
    ("quorumail_console", &["quorumail_pages"]),
    ("quorumail_cli::migrations", &["quorumail_migration"]),
    ("quorumail_cli", &["quorumail_migration"]),
    ("quorumail_desk", &["quorumail_platform"]),
];

/// Of this process, whoever asks.
static RECORDS: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let opts =
        Opts::new("quorumail_log_records_total", "Warnings and errors logged, by level (warn, error).");
    let records = IntCounterVec::new(opts, &["level"]).expect("the name is valid");
    for (_, name) in COUNTED {
        // Zero is a figure as well.
        records.with_label_values(&[name]);
    }
    records
});

/// Logs from now on. RUST_LOG says what; `otherwise`, where it is not set or is not understood, in the same notation. Called
/// once, by a program.
pub fn start(otherwise: &str) {
    let filter = std::env::var(EnvFilter::DEFAULT_ENV)
        .ok()
        .and_then(|directives| EnvFilter::try_new(expand_split_crates(&directives)).ok())
        .unwrap_or_else(|| EnvFilter::new(otherwise));
    let lines = tracing_subscriber::fmt::layer().json().with_writer(|| output::Output(io::stderr()));
    Spans::default().with(filter).with(repeats::Repeats::default()).with(lines).with(Count).init();
}

/// Repeats each directive that names one of [`SPLIT_CRATES`] for the parts of that crate. The copies come first, so an
/// explicit directive for a part overrides them.
fn expand_split_crates(directives: &str) -> String {
    SPLIT_CRATES.iter().fold(directives.to_owned(), |directives, (whole, parts)| {
        let mut copies = String::new();
        for rest in directives.split(',').filter_map(|directive| directive.trim().strip_prefix(whole)) {
            copies.extend(parts.iter().map(|part| format!("{part}{rest},")));
        }
        copies + &directives
    })
}

/// Shows how many warnings and errors there were since the start. What RUST_LOG leaves out is not counted.
///
/// # Errors
/// When it is registered there already.
pub fn register(registry: &Registry) -> Result<(), prometheus::Error> {
    registry.register(Box::new(RECORDS.clone()))
}

struct Count;

impl<S: Subscriber> Layer<S> for Count {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if let Some((_, name)) = COUNTED.iter().find(|(level, _)| level == event.metadata().level()) {
            RECORDS.with_label_values(&[name]).inc();
            warnings::remember(event);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directive_for_a_split_crate_covers_its_parts() {
        let directives = expand_split_crates("info,quorumail_operator=debug,quorumail_restore=warn");
        let log = Spans::default().with(EnvFilter::new(directives));
        tracing::subscriber::with_default(log, || {
            assert!(tracing::enabled!(target: "quorumail_controller::accounts", Level::DEBUG));
            assert!(!tracing::enabled!(target: "quorumail_restore::take", Level::INFO));
            assert!(!tracing::enabled!(target: "kube_client", Level::DEBUG));
        });
        assert_eq!(expand_split_crates("warn,kube=debug"), "warn,kube=debug");
    }

    #[test]
    fn the_narrowest_directive_wins_for_a_crate_that_was_split_twice() {
        let given = "quorumail_controller=warn,quorumail_operator=debug,quorumail_operator::runs=trace";
        let log = Spans::default().with(EnvFilter::new(expand_split_crates(given)));
        tracing::subscriber::with_default(log, || {
            assert!(tracing::enabled!(target: "quorumail_backup_controller::runs", Level::TRACE));
            assert!(tracing::enabled!(target: "quorumail_mail_controller::accounts", Level::WARN));
            assert!(!tracing::enabled!(target: "quorumail_mail_controller::accounts", Level::INFO));
            assert!(tracing::enabled!(target: "quorumail_runtime::lease", Level::WARN));
            assert!(!tracing::enabled!(target: "quorumail_runtime::lease", Level::INFO));
            assert!(tracing::enabled!(target: "quorumail_imap_client::account", Level::DEBUG));
        });
    }

    #[test]
    fn warnings_and_errors_are_counted_unless_they_are_left_out() {
        let registry = Registry::new();
        register(&registry).unwrap();
        let log = Spans::default().with(EnvFilter::new("info,quiet=error")).with(Count);
        tracing::subscriber::with_default(log, || {
            tracing::info!("all is well");
            tracing::warn!("something");
            tracing::warn!(target: "quiet", "of no interest");
            tracing::error!(target: "quiet", "of interest");
        });
        let of = |name: &str| RECORDS.with_label_values(&[name]).get();
        assert_eq!((of("warn"), of("error")), (1, 1));
        let errors: Vec<_> = logged_errors().into_iter().map(|error| (error.message, error.count)).collect();
        assert_eq!(errors, [("of interest".to_owned(), 1)]);
        assert_eq!(registry.gather()[0].get_metric().len(), COUNTED.len(), "both, though nothing happened");
    }
}
