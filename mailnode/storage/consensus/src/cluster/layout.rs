//! The number of partitions, and the state of its growth.
//!
//! The layout is replicated as [`GrowthMark`]s in the directory's log and kept in the directory's position, like the
//! format level. New partitions are founded in batches, each in three steps:
//!
//! 1. [`GrowthMark::Place`] fixes their voters. Each voter creates its replica, but grants no vote.
//! 2. [`GrowthMark::Start`] allows elections. From here on no replica of these groups is ever founded again, so a voter
//!    that has lost its disk rejoins like any other.
//! 3. [`GrowthMark::Activate`] counts them as partitions, once each has a leader and the cluster's format level.

use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::machine::{GroupId, NodeId};

/// A step of growth in the directory's log. A mark that is repeated or outdated has no effect; `first` names the batch
/// by its first partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GrowthMark {
    Request { initial: u32, target: u32 },
    Place { first: u32, voters: Vec<Vec<NodeId>> },
    Start { first: u32 },
    Activate { first: u32 },
}

/// The partitions of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Layout {
    /// The number that the cluster was created with.
    pub(crate) initial: u32,
    /// Partitions 1 to this one are in use.
    pub(crate) active: u32,
    /// The number that was requested.
    pub(crate) target: u32,
    /// The voters of the partitions after `active` that are being founded.
    pending: Vec<Vec<NodeId>>,
    /// Whether the pending partitions may elect leaders.
    pub(crate) started: bool,
}

impl Layout {
    /// The layout of a cluster that has never grown.
    pub(crate) fn new(partitions: u32) -> Layout {
        Layout {
            initial: partitions,
            active: partitions,
            target: partitions,
            pending: Vec::new(),
            started: false,
        }
    }

    /// The partitions that are being founded, with their voters.
    pub(crate) fn pending(&self) -> impl Iterator<Item = (GroupId, &[NodeId])> {
        (self.active + 1..).map(GroupId).zip(self.pending.iter().map(Vec::as_slice))
    }

    /// The highest partition that is in use or being founded.
    pub(crate) fn placed(&self) -> u32 {
        self.active.saturating_add(u32::try_from(self.pending.len()).unwrap_or(u32::MAX))
    }

    /// Whether the group may elect its first leader.
    pub(crate) fn has_started(&self, group: GroupId) -> bool {
        group.0 <= if self.started { self.placed() } else { self.active }
    }

    /// The layout after a mark. `before` is `None` until the first request.
    pub(crate) fn after(before: Option<&Layout>, mark: GrowthMark) -> Option<Layout> {
        let mut layout = match (before, &mark) {
            (Some(before), _) => before.clone(),
            (None, GrowthMark::Request { initial, .. }) => Layout::new(*initial),
            (None, _) => return None,
        };
        let next = layout.active + 1;
        match mark {
            GrowthMark::Request { target, .. } => layout.target = layout.target.max(target),
            GrowthMark::Place { first, voters } if first == next && layout.pending.is_empty() => {
                layout.pending = voters;
            }
            GrowthMark::Start { first } if first == next && !layout.pending.is_empty() => {
                layout.started = true
            }
            GrowthMark::Activate { first } if first == next && layout.started => {
                layout = Layout { active: layout.placed(), pending: Vec::new(), started: false, ..layout };
            }
            GrowthMark::Place { .. } | GrowthMark::Start { .. } | GrowthMark::Activate { .. } => {}
        }
        Some(layout)
    }
}

/// The error of decoding a slice.
pub(crate) type PostcardError =
    postcard::DeserializerError<postcard::UnexpectedEnd, std::convert::Infallible>;

/// Appends a value and then the layout, if there is one. The bytes of a cluster that has never grown are therefore
/// those that earlier versions write.
pub(crate) fn encode_with(mut bytes: Vec<u8>, value: &impl Serialize, layout: Option<&Layout>) -> Vec<u8> {
    postcard::to_extend(value, &mut bytes).expect("a position can always be encoded");
    if let Some(layout) = layout {
        postcard::to_extend(layout, &mut bytes).expect("a layout can always be encoded");
    }
    bytes
}

/// The inverse of [`encode_with`], for the bytes after the prefix.
pub(crate) fn decode_with<T: DeserializeOwned>(
    bytes: &[u8],
) -> Result<(T, Option<Arc<Layout>>), PostcardError> {
    let (value, rest) = postcard::take_from_bytes(bytes)?;
    let layout = if rest.is_empty() { None } else { Some(Arc::new(postcard::from_bytes(rest)?)) };
    Ok((value, layout))
}

#[cfg(test)]
mod tests {
    use super::GrowthMark::{Activate, Place, Request, Start};
    use super::*;

    fn after(marks: &[GrowthMark]) -> Layout {
        marks.iter().fold(None, |layout, mark| Layout::after(Option::as_ref(&layout), mark.clone())).unwrap()
    }

    fn place(first: u32, voter: NodeId) -> GrowthMark {
        Place { first, voters: vec![vec![voter]; 2] }
    }

    #[test]
    fn partitions_count_only_after_all_three_steps() {
        let marks =
            [Request { initial: 2, target: 6 }, place(3, 0), Start { first: 3 }, Activate { first: 3 }];
        let states: Vec<_> = (1..=4)
            .map(|count| after(&marks[..count]))
            .map(|layout| (layout.active, layout.placed(), layout.has_started(GroupId(4))))
            .collect();
        assert_eq!(states, [(2, 2, false), (2, 4, false), (2, 4, true), (4, 4, true)]);
        assert_eq!((after(&marks).initial, after(&marks).target), (2, 6));
    }

    #[test]
    fn repeated_early_and_outdated_marks_change_nothing() {
        let mut marks = vec![Request { initial: 2, target: 6 }, place(3, 0)];
        let placed = after(&marks);
        marks.extend([Request { initial: 5, target: 4 }, place(3, 1), place(5, 1), Activate { first: 3 }]);
        assert_eq!(after(&marks), placed);
        marks.extend([Start { first: 3 }, Activate { first: 3 }, place(5, 0)]);
        let second = after(&marks);
        marks.extend([place(3, 1), Start { first: 3 }, Activate { first: 3 }]);
        assert_eq!(after(&marks), second);
        assert!(!second.has_started(GroupId(5)));
    }

    #[test]
    fn the_encoding_without_a_layout_is_that_of_the_value() {
        assert_eq!(encode_with(vec![2], &7u32, None), [2, 7]);
        assert_eq!(decode_with::<u32>(&[7]).unwrap(), (7, None));
        let layout = after(&[Request { initial: 2, target: 6 }, place(3, 1)]);
        let bytes = encode_with(Vec::new(), &7u32, Some(&layout));
        assert_eq!(bytes, [7, 2, 2, 6, 2, 1, 1, 1, 1, 0]);
        assert_eq!(decode_with::<u32>(&bytes).unwrap(), (7, Some(Arc::new(layout))));
    }
}
