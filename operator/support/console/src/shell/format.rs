//! Times, sizes and numbers as pages show them.

use jiff::Timestamp;

/// A timestamp, behind as many references as a template adds.
pub trait Moment {
    /// The timestamp.
    fn timestamp(&self) -> Timestamp;
}

impl Moment for Timestamp {
    fn timestamp(&self) -> Timestamp {
        *self
    }
}

impl<T: Moment> Moment for &T {
    fn timestamp(&self) -> Timestamp {
        T::timestamp(self)
    }
}

/// An integer, behind as many references as a template adds.
pub trait Integer {
    /// The value.
    fn value(&self) -> i128;
}

macro_rules! integers {
    ($($type:ty),*) => {$(
        impl Integer for $type {
            fn value(&self) -> i128 {
                *self as i128
            }
        }
    )*};
}
integers!(u16, u32, u64, usize, i32, i64);

impl<T: Integer> Integer for &T {
    fn value(&self) -> i128 {
        T::value(self)
    }
}

const UNITS: [(u128, &str); 4] = [(86_400, "d"), (3600, "h"), (60, "min"), (1, "s")];

/// The largest unit that fits, and the next one if it is not zero.
pub(super) fn duration(seconds: u128) -> String {
    let first = UNITS.iter().position(|(size, _)| seconds >= *size).unwrap_or(UNITS.len() - 1);
    let (size, unit) = UNITS[first];
    match UNITS.get(first + 1).map(|(next, unit)| (seconds % size / next, unit)) {
        Some((rest @ 1.., smaller)) => format!("{} {unit} {rest} {smaller}", seconds / size),
        _ => format!("{} {unit}", seconds / size),
    }
}

pub(super) fn relative(at: Timestamp, now: Timestamp) -> String {
    let ahead = at.as_second() - now.as_second();
    let span = match ahead.unsigned_abs() {
        0..60 if ahead > 0 => return "in under a minute".to_owned(),
        0..60 => return "just now".to_owned(),
        seconds @ 60..3600 => format!("{} min", seconds / 60),
        seconds @ 3600..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    };
    if ahead > 0 { format!("in {span}") } else { format!("{span} ago") }
}

pub(super) fn count(number: i128) -> String {
    let digits = number.unsigned_abs().to_string();
    let mut text = String::from(if number < 0 { "-" } else { "" });
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

pub(super) fn escape_html(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
        .replace('\'', "&#39;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_at_most_two_units() {
        for (seconds, text) in [
            (0, "0 s"),
            (61, "1 min 1 s"),
            (3600, "1 h"),
            (7559, "2 h 5 min"),
            (86_460, "1 d"),
            (90_000, "1 d 1 h"),
        ] {
            assert_eq!(duration(seconds), text);
        }
    }

    #[test]
    fn digits_are_grouped_in_threes() {
        assert_eq!([0, 999, 1000, -1_234_567].map(count), ["0", "999", "1,000", "-1,234,567"]);
    }
}
