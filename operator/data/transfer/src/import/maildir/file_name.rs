//! The name of a message file in a Maildir: `unique[,attributes][:2,flags]`.

/// The colon, and what sync tools, archivers and file servers replace it with where file names cannot contain one.
const SEPARATORS: [&str; 8] = [":", ";", "!", "_", "%3A", "\u{f022}", "\u{f03a}", "\u{ff1a}"];

#[derive(Debug, PartialEq, Eq)]
pub(super) struct FileName<'a> {
    /// Identifies the message, whatever its flags.
    pub(super) unique: &'a str,
    /// One letter for each flag.
    pub(super) letters: &'a str,
}

impl<'a> FileName<'a> {
    pub(super) fn parse(name: &'a str) -> Self {
        let split = |separator: &&str| {
            let (base, info) = name.split_once(&format!("{separator}2,"))?;
            let letters = info.split([',', '.', ' ']).next()?;
            // A host name may end in `_2` and be followed by `,S=123`.
            (!letters.contains(['=', ':'])).then_some((base, letters))
        };
        let (base, letters) = SEPARATORS.iter().find_map(split).unwrap_or((name, ""));
        Self { unique: former_unique(base), letters }
    }

    /// The delivery time that begins the name, in Unix milliseconds.
    pub(super) fn time(&self) -> Option<i64> {
        let digits = self.unique.split(|c: char| !c.is_ascii_digit()).next()?;
        let seconds: i64 = digits.parse().ok().filter(|_| matches!(digits.len(), 9 | 10))?;
        Some(seconds * 1000)
    }
}

/// The part of a name that identified a message in earlier versions, which knew only `:` and `;` as separators.
pub(super) fn former_unique(name: &str) -> &str {
    name.split([':', ';', ',']).next().unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_follow_any_separator() {
        for separator in SEPARATORS {
            for attributes in ["", ",S=5,W=6"] {
                let name = format!("1.host{attributes}{separator}2,FS");
                assert_eq!(FileName::parse(&name), FileName { unique: "1.host", letters: "FS" }, "{name}");
            }
        }
        assert_eq!(FileName::parse("1.mx_2,S=5"), FileName { unique: "1.mx_2", letters: "" });
        assert_eq!(FileName::parse("1.mx_2,S=5:2,R"), FileName { unique: "1.mx_2", letters: "R" });
        assert_eq!(FileName::parse("1.host:1,S"), FileName { unique: "1.host", letters: "" });
        assert_eq!(FileName::parse("1.host:2,S.eml").letters, "S");
    }
}
