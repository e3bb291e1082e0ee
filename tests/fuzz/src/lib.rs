//! Fuzz targets for the parsers that read what other systems send (`make fuzz`).
//!
//! Each target panics if an invariant is broken, and returns whether the input was valid. `seeds/` holds valid inputs
//! for each, from which the fuzzer starts.

mod imap;
mod mime;
mod sieve;
mod smtp;

use quorumail_feedback::limits::MAX_REPORTS;
use quorumail_filter::milter::reply;
use quorumail_message::Address;

/// Checks one input, and returns whether it was valid.
pub type Target = fn(&[u8]) -> bool;

/// The targets by name.
pub const TARGETS: [(&str, Target); 7] = [
    ("smtp", smtp::session),
    ("imap", imap::commands),
    ("mime", mime::message),
    ("address", address),
    ("milter", milter),
    ("report", report),
    ("sieve", sieve::script),
];

/// An address is stored and sent as its text, so that text must parse to the same address and stay on one line.
fn address(input: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(input) else { return false };
    let parsed = [text.parse::<Address>(), Address::parse_foreign(text)];
    for address in parsed.iter().flatten() {
        let written = address.to_string();
        assert!(!written.contains(['\r', '\n', '\0']), "{written:?}");
        assert_eq!(Address::parse_foreign(&written).as_ref(), Ok(address));
    }
    parsed.iter().any(Result::is_ok)
}

/// Every packet consumes input, and a truncated packet is incomplete rather than different.
fn milter(mut input: &[u8]) -> bool {
    while let Ok(Some((_, length))) = reply::parse(input) {
        assert!(matches!(reply::parse(&input[..length - 1]), Ok(None)));
        input = &input[length..];
    }
    input.is_empty()
}

/// The input as an attached file, and as a whole message.
fn report(input: &[u8]) -> bool {
    quorumail_feedback::looks_like_report(input);
    let results = [quorumail_feedback::parse_file(input), quorumail_feedback::parse(input)];
    let counts: Vec<usize> = results.iter().flatten().map(Vec::len).collect();
    assert!(counts.iter().all(|count| *count <= MAX_REPORTS));
    counts.iter().any(|count| *count > 0)
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use super::TARGETS;

    #[test]
    fn every_target_accepts_its_seeds_and_refuses_garbage() {
        for (name, target) in TARGETS {
            // Relative to the package, because checkouts can share one build.
            let directory = Path::new("seeds").join(name);
            let seeds: Vec<_> = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
            assert!(!seeds.is_empty(), "{name}");
            for seed in seeds {
                assert!(target(&fs::read(&seed).unwrap()), "{}", seed.display());
            }
            assert!(!target(b"\xff\xff\xff\xff garbage\r\n"), "{name}");
        }
    }
}
