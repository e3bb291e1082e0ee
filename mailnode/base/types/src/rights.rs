//! Rights on a folder (RFC 4314).

use std::{
    fmt::{self, Write as _},
    ops::{BitAnd, BitOr, Sub},
    str::FromStr,
};

use serde::{Deserialize, Serialize};

use crate::{Flag, Flags};

/// The letter of each bit of [`Rights`], from the lowest. The bits are stored.
const LETTERS: &str = "lrswipkxtea";

/// A set of rights on a folder (RFC 4314 2.1). It is written and parsed as their letters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rights(pub u32);

impl Rights {
    /// No right.
    pub const NONE: Self = Self(0);
    /// `l`: see that the folder exists. No other right has an effect without it.
    pub const LOOKUP: Self = Self(1);
    /// `r`: read its messages.
    pub const READ: Self = Self(1 << 1);
    /// `s`: change `\Seen`.
    pub const SEEN: Self = Self(1 << 2);
    /// `w`: change flags other than `\Seen` and `\Deleted`.
    pub const WRITE: Self = Self(1 << 3);
    /// `i`: add messages.
    pub const INSERT: Self = Self(1 << 4);
    /// `p`: send mail to it. Stored for clients; delivery does not consult it.
    pub const POST: Self = Self(1 << 5);
    /// `k`: create folders below it.
    pub const CREATE: Self = Self(1 << 6);
    /// `x`: delete or rename it.
    pub const DELETE_FOLDER: Self = Self(1 << 7);
    /// `t`: change `\Deleted`.
    pub const DELETE_MESSAGES: Self = Self(1 << 8);
    /// `e`: expunge.
    pub const EXPUNGE: Self = Self(1 << 9);
    /// `a`: read and change its ACL.
    pub const ADMINISTER: Self = Self(1 << 10);
    /// The rights of an owner.
    pub const ALL: Self = Self((1 << 11) - 1);
    /// The rights to change every flag.
    pub const FLAGS: Self = Self(Self::SEEN.0 | Self::WRITE.0 | Self::DELETE_MESSAGES.0);

    /// Whether it has all of `other`.
    pub fn contains(self, other: Self) -> bool {
        self & other == other
    }

    /// Whether it has no right.
    pub fn is_empty(self) -> bool {
        self == Self::NONE
    }

    /// Whether it allows changing this flag.
    pub fn may_change(self, Flag(flag): &Flag) -> bool {
        self.contains(match flag {
            _ if flag.eq_ignore_ascii_case("\\Seen") => Self::SEEN,
            _ if flag.eq_ignore_ascii_case("\\Deleted") => Self::DELETE_MESSAGES,
            _ => Self::WRITE,
        })
    }

    /// Those of `flags` that it allows changing.
    pub fn permitted(self, mut flags: Flags) -> Flags {
        flags.retain(|flag| self.may_change(flag));
        flags
    }
}

impl BitOr for Rights {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for Rights {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl Sub for Rights {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

impl fmt::Display for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut held = LETTERS.char_indices().filter(|(bit, _)| self.0 & (1 << bit) != 0);
        held.try_for_each(|(_, letter)| f.write_char(letter))
    }
}

/// A character that is not the letter of a right.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a right; use the letters {LETTERS}")]
pub struct UnknownRight(pub char);

impl FromStr for Rights {
    type Err = UnknownRight;

    fn from_str(letters: &str) -> Result<Self, UnknownRight> {
        letters.chars().try_fold(Self::NONE, |rights, letter| {
            LETTERS.find(letter).map(|bit| rights | Self(1 << bit)).ok_or(UnknownRight(letter))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rights_are_written_as_they_are_parsed() {
        assert_eq!(Rights::ALL.to_string(), "lrswipkxtea");
        assert_eq!("arll".parse(), Ok(Rights::LOOKUP | Rights::READ | Rights::ADMINISTER));
        assert_eq!("tws".parse(), Ok(Rights::FLAGS));
        assert_eq!("lR".parse::<Rights>(), Err(UnknownRight('R')));
    }
}
