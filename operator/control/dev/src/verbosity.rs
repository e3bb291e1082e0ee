//! Whether this process prints for programs, or only a summary for a user who tries the sample on a terminal.

use std::{
    io::{self, IsTerminal as _},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

static IS_BRIEF: AtomicBool = AtomicBool::new(false);
static HAS_STARTED: AtomicBool = AtomicBool::new(false);

/// Becomes brief, unless a program may read the output.
pub(crate) fn be_brief_on_a_terminal() {
    IS_BRIEF.store(io::stdout().is_terminal() && io::stderr().is_terminal(), Relaxed);
}

/// Whether the lines for programs are left out.
pub(crate) fn is_brief() -> bool {
    IS_BRIEF.load(Relaxed)
}

pub(crate) fn end_start() {
    HAS_STARTED.store(true, Relaxed);
}

/// Reports progress, except during a start that ends with the summary.
pub(crate) fn progress(text: &str) {
    if !is_brief() || HAS_STARTED.load(Relaxed) {
        tell!("{text}");
    }
}
