//! The codec of an update's message about one pod. A `Step` is released with a text alone, and a rollback stores it.

const MARK: &str = "pod ";

/// `trouble` continues the sentence, as in "is terminating".
pub(super) fn message(pod: &str, trouble: &str) -> String {
    format!("{MARK}{pod} {trouble}")
}

/// The pod that such a message is about.
pub(super) fn pod_of(message: &str) -> Option<&str> {
    Some(message.strip_prefix(MARK)?.split_once(' ')?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pod_is_read_back() {
        assert_eq!(pod_of(&message("mc-1", "is unhealthy: pod mc-2 is gone")), Some("mc-1"));
        assert_eq!(pod_of("waiting for pod mc-1 to start"), None);
    }
}
