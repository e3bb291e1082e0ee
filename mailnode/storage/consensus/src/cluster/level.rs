//! Format levels: one cluster-wide number that versions everything nodes write to disk and send to each other.
//!
//! A program supports a range of levels, which it passes in [`Config::levels`](crate::Config::levels). Consensus does
//! not know what a level contains. The `level_upgrade` module raises the level of a running cluster.

/// The level of a log before its first level mark.
pub const FIRST_LEVEL: u32 = 1;
/// The level from which mailboxes may forward their mail. The value of 0.1.0, kept for compatibility.
pub const FORWARDING_LEVEL: u32 = 2;
/// The level from which a restore may import many messages in one command, restore the identity of non-empty folders
/// and restore queued mail exactly once. The value of 0.1.0, kept for compatibility.
pub const RESTORING_LEVEL: u32 = 2;
/// The level from which deleted mailing lists are retained for a time. The value of 0.1.0, kept for compatibility.
pub const RETIRING_LEVEL: u32 = 2;
/// The level from which partitions can be added: the directory's log and position may then hold the layout.
pub const GROWTH_LEVEL: u32 = 3;
/// The levels that 0.1.0 reads and writes, kept for compatibility. Consensus uses them only as the default of
/// [`Config::levels`](crate::Config::levels). See `docs/reference/formats.md` for the contents of each level.
pub const LEVELS: Levels = Levels { min: FIRST_LEVEL, max: FORWARDING_LEVEL };

/// The levels that a program reads and writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Levels {
    /// The lowest supported level.
    pub min: u32,
    /// The highest supported level.
    pub max: u32,
}

/// A level that this program does not support.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LevelError {
    /// A later version has raised the level.
    #[error(
        "the cluster is at format level {level}, and this version of Quorumail knows levels {} to {}: run the version that \
         ran before or a later one; once a level is raised there is no way back", known.min, known.max
    )]
    Newer {
        /// The cluster's level.
        level: u32,
        /// The levels of this program.
        known: Levels,
    },
    /// This version has dropped support for the level.
    #[error(
        "the cluster is at format level {level}, and this version of Quorumail knows levels {} to {}: first run a version \
         that knows both on all nodes, until `quorumail status` shows level {}", known.min, known.max, known.min
    )]
    Older {
        /// The cluster's level.
        level: u32,
        /// The levels of this program.
        known: Levels,
    },
}

impl Levels {
    /// Checks that `level` is within this range.
    ///
    /// # Errors
    /// When it is not. The message names both, and says what to do.
    pub fn check(self, level: u32) -> Result<(), LevelError> {
        if level > self.max {
            return Err(LevelError::Newer { level, known: self });
        }
        if level < self.min {
            return Err(LevelError::Older { level, known: self });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_that_is_not_known_is_refused_with_both_and_what_to_do() {
        let known = Levels { min: 2, max: 3 };
        assert_eq!((known.check(2), known.check(3)), (Ok(()), Ok(())));
        for (level, hints) in
            [(4, ["level 4", "levels 2 to 3", "no way back"]), (1, ["level 1", "levels 2 to 3", "level 2"])]
        {
            let error = known.check(level).unwrap_err().to_string();
            for hint in hints {
                assert!(error.contains(hint), "{hint:?} is missing in: {error}");
            }
        }
    }
}
