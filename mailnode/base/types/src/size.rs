//! Sizes as text, in binary units: `1023 B`, `1.5 MiB`.

const UNITS: [&str; 6] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

/// Rounds to the nearest tenth of the unit. Takes a float, because the values of metrics are floats.
pub fn rounded(bytes: f64) -> String {
    let unit = unit_of(bytes as u64);
    with_unit(bytes / (1_u64 << (10 * unit)) as f64, unit)
}

/// Rounds down to a tenth of the unit.
pub fn rounded_down(bytes: u64) -> String {
    let unit = unit_of(bytes);
    let tenths = (u128::from(bytes) * 10) >> (10 * unit);
    with_unit(tenths as f64 / 10.0, unit)
}

/// The index of the largest unit that does not exceed the size.
fn unit_of(bytes: u64) -> usize {
    (bytes.max(1).ilog(1024) as usize).min(UNITS.len() - 1)
}

fn with_unit(value: f64, unit: usize) -> String {
    let decimals = usize::from(unit > 0);
    format!("{value:.decimals$} {}", UNITS[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_has_the_largest_unit_that_fits() {
        for (bytes, nearest, down) in [
            (0, "0 B", "0 B"),
            (1023, "1023 B", "1023 B"),
            (1024, "1.0 KiB", "1.0 KiB"),
            (2047, "2.0 KiB", "1.9 KiB"),
            (1_572_864, "1.5 MiB", "1.5 MiB"),
            (u64::MAX, "16384.0 PiB", "16383.9 PiB"),
        ] {
            assert_eq!(rounded(bytes as f64), nearest);
            assert_eq!(rounded_down(bytes), down);
        }
    }
}
