//! libFuzzer's entry point. The variable FUZZ_TARGET names the target; `make fuzz` sets it.

#![no_main]

use std::sync::LazyLock;

use quorumail_fuzz::{TARGETS, Target};

static TARGET: LazyLock<Target> = LazyLock::new(|| {
    let wanted = std::env::var("FUZZ_TARGET").unwrap_or_default();
    let found = TARGETS.iter().find(|(name, _)| *name == wanted);
    found.expect("FUZZ_TARGET must be smtp, imap, mime, address, milter, report or sieve").1
});

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    TARGET(input);
});
