//! Orders the events of one message.

use std::collections::HashMap;

use quorumail_proto::trace::Event;

use crate::keys;

/// Sorts by time, but never puts an event before the origin of its id, nor that before the origin of its parent. The
/// clocks of nodes differ, and a copy may be delivered before the node that queued it has recorded that.
pub(crate) fn sort(events: &mut [Event], max_depth: usize) {
    let mut origins: HashMap<String, (i64, String)> = HashMap::new();
    for event in events.iter().filter(|event| keys::is_origin(event)) {
        let origin = origins.entry(event.id.clone()).or_insert_with(|| (event.at, event.parent.clone()));
        origin.0 = origin.0.min(event.at);
    }
    events.sort_by_cached_key(|event| {
        let ancestry = std::iter::successors(origins.get(&event.id), |(_, parent)| origins.get(parent));
        let (at, depth) =
            ancestry.take(max_depth).fold((event.at, 0), |(at, depth), origin| (at.max(origin.0), depth + 1));
        (at, depth, !keys::is_origin(event), event.at)
    });
}
