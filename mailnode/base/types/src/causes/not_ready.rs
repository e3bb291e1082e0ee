//! Why a mailnode is not ready: the codec of the reason in its status and at `/readyz`.

use std::fmt;

/// The cause, with the details for administrators. `Display` writes the text that is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum NotReady<'a> {
    /// Groups have no leader, because the volumes of a majority were lost.
    VolumesLost(&'a str),
    /// The cluster had mail, or is to be loaded from a repository, and its volumes are empty.
    EmptyVolumes(&'a str),
    /// An administrator has sealed the cluster for a handover.
    Demoted(&'a str),
    /// Another cluster has taken over.
    Fenced(&'a str),
    /// A reason on which no program acts, or one of a later version.
    Other(&'a str),
}

impl<'a> NotReady<'a> {
    /// Reads any text.
    pub fn decode(text: &'a str) -> Self {
        let Some((summary, details)) = text.split_once(": ") else { return Self::Other(text) };
        let all = [Self::VolumesLost, Self::EmptyVolumes, Self::Demoted, Self::Fenced];
        all.into_iter()
            .map(|cause| cause(details))
            .find(|cause| cause.summary() == summary)
            .unwrap_or(Self::Other(text))
    }

    /// The cause without its details.
    pub fn summary(self) -> &'a str {
        match self {
            Self::VolumesLost(_) => "volumes were lost",
            Self::EmptyVolumes(_) => "empty volumes",
            Self::Demoted(_) => "demoted",
            Self::Fenced(_) => "fenced",
            Self::Other(text) => text,
        }
    }

    /// Whether it is [`NotReady::VolumesLost`].
    pub fn is_loss(self) -> bool {
        matches!(self, Self::VolumesLost(_))
    }
}

impl fmt::Display for NotReady<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::VolumesLost(details)
            | Self::EmptyVolumes(details)
            | Self::Demoted(details)
            | Self::Fenced(details) => write!(f, "{}: {details}", self.summary()),
            Self::Other(text) => f.write_str(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{NotReady::*, *};

    #[test]
    fn every_cause_has_its_released_text() {
        for (cause, text) in [
            (VolumesLost("too few: 1 of 3"), "volumes were lost: too few: 1 of 3"),
            (EmptyVolumes("it had mail"), "empty volumes: it had mail"),
            (Demoted("for b"), "demoted: for b"),
            (Fenced("b has taken over"), "fenced: b has taken over"),
            (Other("starting"), "starting"),
            (Other("fenced"), "fenced"),
            (Other("node 1: volumes were lost: two"), "node 1: volumes were lost: two"),
        ] {
            assert_eq!((NotReady::decode(text), cause.to_string().as_str()), (cause, text));
        }
    }
}
