//! Durations, instants and sizes as text.

use jiff::Timestamp;

/// How long ago, or how long until, in the largest unit that fits.
pub fn span(seconds: i64) -> String {
    let seconds = seconds.unsigned_abs();
    match seconds {
        0..120 => format!("{seconds}s"),
        120..7_200 => format!("{}m", seconds / 60),
        7_200..172_800 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", seconds / 86_400),
    }
}

/// A point in time for programs; `None` for zero, which means never.
pub fn instant(millis: i64) -> Option<Timestamp> {
    (millis != 0).then(|| Timestamp::from_millisecond(millis).ok()).flatten()
}

/// Bytes for people.
pub fn bytes(bytes: u64) -> String {
    quorumail_types::size::rounded_down(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_written_for_people() {
        for (number, text) in [
            (0, "0 B"),
            (1023, "1023 B"),
            (1024, "1.0 KiB"),
            (1_572_864, "1.5 MiB"),
            (u64::MAX, "16383.9 PiB"),
        ] {
            assert_eq!(bytes(number), text);
        }
        for (seconds, text) in [(5, "5s"), (-90, "90s"), (3_600, "60m"), (7_200, "2h"), (864_000, "10d")] {
            assert_eq!(span(seconds), text);
        }
    }
}
