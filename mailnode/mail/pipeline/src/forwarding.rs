//! Where mail goes that a mailbox forwards.
//!
//! All forwardings that a message meets within the cluster are followed when it comes to the first of them, so that each mailbox
//! gets it once, whatever circles they make. Each mailbox on the way is noted in the message (`Delivered-To`), and keeps what comes
//! to it again: from another system that sent it back, or as its own copy. Nothing is ever lost on the way: where nobody else would
//! have the message, the first mailbox keeps it.

use std::{
    collections::{HashSet, VecDeque},
    sync::Arc,
};

use quorumail_message::{Address, headers};
use quorumail_store::{Directory, Forwarding, MailboxRecord, Resolution, Timestamp};

/// Most mailboxes that send one message on; where there are more, the next ones keep it.
const MAX_FORWARDERS: usize = 20;

/// What becomes of a message that came to a mailbox which forwards.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Route {
    /// Whether this mailbox keeps it.
    pub keeps: bool,
    /// Who else gets it, each once.
    pub to: Vec<Address>,
    /// The mailboxes that it has been to then, this one first.
    pub through: Vec<Address>,
    /// Whether an address on the way is nobody's.
    pub misses: bool,
}

/// What a mailbox does with mail besides keeping it. Reports are not sent on (RFC 5321 4.5.5): one that tells of what the mailbox sent
/// on would go there again.
pub fn of(
    directory: &Directory,
    mailbox: &MailboxRecord,
    reverse_path: Option<&Address>,
) -> Option<Arc<Forwarding>> {
    reverse_path.and_then(|_| directory.forwarding(mailbox.id))
}

/// Who gets mail for an address, and where they forward it to; none: nobody does. A mailbox that the message has been to keeps it. For who
/// may be on their way back it waits in the queue.
pub fn taker(
    directory: &Directory,
    message: &[u8],
    address: &Address,
    now: Timestamp,
) -> Option<(Address, Option<Arc<Forwarding>>)> {
    match directory.resolve_at(address, now) {
        (_, true) | (Resolution::List(..) | Resolution::NotLocal, _) => Some((address.clone(), None)),
        _ if directory.legacy_route(address).is_some() => Some((address.clone(), None)),
        (Resolution::Mailbox(mailbox), _) if mailbox.permissions.receive => {
            let forwarding = directory.forwarding(mailbox.id);
            let forwarding = forwarding.filter(|_| !headers::was_delivered_to(message, &mailbox.address));
            Some((mailbox.address.clone(), forwarding))
        }
        (Resolution::Mailbox(_) | Resolution::NoSuchUser, _) => None,
    }
}

/// [`taker`] for mail that the mailbox `forwarder` sends on. Each namespace routes unverified domains by its own view, so
/// the route ends at a mailbox of another namespace that is in one or forwards to one; that mailbox continues it.
pub(crate) fn taker_from(
    directory: &Directory,
    forwarder: &Address,
    message: &[u8],
    address: &Address,
    now: Timestamp,
) -> Option<(Address, Option<Arc<Forwarding>>)> {
    if directory.is_hidden_from(address, forwarder) {
        return Some((address.clone(), None));
    }
    let (mailbox, forwarding) = taker(directory, message, address, now)?;
    let is_unverified = |address: &Address| directory.is_unverified(address.domain());
    let forwards_to_one =
        forwarding.as_ref().is_some_and(|forwarding| forwarding.to.iter().any(is_unverified));
    let ends = (is_unverified(&mailbox) || forwards_to_one)
        && !directory.share_namespace(mailbox.domain(), forwarder.domain());
    Some(if ends { (address.clone(), None) } else { (mailbox, forwarding) })
}

/// Follows the forwarding of a mailbox to its ends.
pub fn route(
    mailbox: &Address,
    forwarding: &Forwarding,
    taker: impl Fn(&Address) -> Option<(Address, Option<Arc<Forwarding>>)>,
) -> Route {
    let mut route = Route { keeps: forwarding.keep_copy, through: vec![mailbox.clone()], ..Route::default() };
    let mut known = HashSet::from([mailbox.clone()]);
    let mut open: VecDeque<Address> = forwarding.to.iter().cloned().collect();
    while let Some(address) = open.pop_front() {
        let Some((taker, forwarding)) = taker(&address) else {
            route.misses = true;
            continue;
        };
        if !known.insert(taker.clone()) {
            continue;
        }
        let ends = route.through.len() >= MAX_FORWARDERS;
        if forwarding.as_ref().is_none_or(|forwarding| forwarding.keep_copy || ends) {
            route.to.push(taker.clone());
        }
        if let Some(forwarding) = forwarding {
            route.through.push(taker);
            if !ends {
                open.extend(forwarding.to.iter().cloned());
            }
        }
    }
    route.keeps |= route.to.is_empty();
    route
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeSet, HashMap};

    use super::*;

    type Forwardings = HashMap<Address, Arc<Forwarding>>;

    fn address(text: &str) -> Address {
        format!("{text}@example.org").parse().unwrap()
    }

    fn forwarding(to: &[&str], keep_copy: bool) -> Arc<Forwarding> {
        Arc::new(Forwarding { to: to.iter().map(|to| address(to)).collect(), keep_copy })
    }

    /// Everybody is there but `gone`.
    fn routed(all: &Forwardings, first: &str) -> Route {
        let first = address(first);
        route(&first, &all[&first], |to| (*to != address("gone")).then(|| (to.clone(), all.get(to).cloned())))
    }

    fn forwardings(all: &[(&str, &[&str], bool)]) -> Forwardings {
        all.iter().map(|(from, to, keep)| (address(from), forwarding(to, *keep))).collect()
    }

    #[test]
    fn a_message_goes_on_and_stays_as_the_mailbox_asks() {
        for keep in [true, false] {
            let found = routed(&forwardings(&[("a", &["x", "gone", "y"], keep)]), "a");
            let to = vec![address("x"), address("y")];
            assert_eq!(found, Route { keeps: keep, to, through: vec![address("a")], misses: true });
        }
    }

    #[test]
    fn who_is_forwarded_to_twice_gets_one_copy() {
        let found = routed(
            &forwardings(&[("a", &["b", "c"], false), ("b", &["x", "c"], true), ("c", &["x"], false)]),
            "a",
        );
        assert_eq!(found.to, [address("b"), address("x")]);
        assert_eq!(found.through, [address("a"), address("b"), address("c")]);
    }

    #[test]
    fn a_mailbox_keeps_what_nobody_else_would_have() {
        let circle = forwardings(&[("a", &["b"], false), ("b", &["a"], false)]);
        let nowhere = forwardings(&[("a", &["gone"], false)]);
        for all in [circle, nowhere] {
            let found = routed(&all, "a");
            assert!(found.keeps && found.to.is_empty(), "{found:?}");
        }
    }

    #[test]
    fn a_chain_ends_after_so_many_mailboxes_and_the_next_one_keeps_the_message() {
        let name = |number: usize| format!("m{number}");
        let all: Forwardings = (0..3 * MAX_FORWARDERS)
            .map(|number| (address(&name(number)), forwarding(&[&name(number + 1)], false)))
            .collect();
        let found = routed(&all, &name(0));
        assert_eq!(found.to, [address(&name(MAX_FORWARDERS))]);
        // It is marked as one that the message has been to, and so does not send it on.
        assert_eq!(found.through.last(), found.to.first());
    }

    /// All ways in which three mailboxes can forward to each other, to somebody else, and to nobody.
    #[test]
    fn whatever_circles_they_make_a_message_is_never_lost_and_comes_to_nobody_twice() {
        let names = ["a", "b", "c"];
        let ways = |own: &str| -> Vec<Option<Arc<Forwarding>>> {
            let others: Vec<&str> =
                ["a", "b", "c", "x", "gone"].into_iter().filter(|name| *name != own).collect();
            let some = (1..1usize << others.len()).flat_map(|set| {
                let to: Vec<&str> = others
                    .iter()
                    .enumerate()
                    .filter(|(at, _)| (set >> at) & 1 == 1)
                    .map(|(_, to)| *to)
                    .collect();
                [true, false].map(|keep| Some(forwarding(&to, keep)))
            });
            some.chain([None]).collect()
        };
        let [of_a, of_b, of_c] = names.map(ways);
        let gone = address("gone");
        for a in of_a.iter().flatten() {
            for b in &of_b {
                for c in &of_c {
                    let of = [Some(a), b.as_ref(), c.as_ref()];
                    let all: Forwardings = names
                        .iter()
                        .zip(of)
                        .filter_map(|(name, of)| Some((address(name), Arc::clone(of?))))
                        .collect();
                    let found = routed(&all, "a");
                    let mut takers = found.to.clone();
                    takers.extend(found.keeps.then(|| address("a")));
                    assert!(!takers.is_empty(), "lost: {all:?}");
                    let once: BTreeSet<&Address> = takers.iter().collect();
                    assert_eq!(once.len(), takers.len(), "{all:?} {found:?}");
                    // Whoever can be reached and wants to keep it does, and nobody else but the first.
                    for taker in &found.to {
                        assert!(
                            all.get(taker).is_none_or(|forwarding| forwarding.keep_copy),
                            "{all:?} {found:?}"
                        );
                    }
                    for forwarder in &found.through {
                        let keeps = all[forwarder].keep_copy;
                        assert!(!keeps || once.contains(forwarder), "{all:?} {found:?}");
                        for to in all[forwarder].to.iter().filter(|to| **to != gone) {
                            assert!(once.contains(to) || found.through.contains(to), "{all:?} {found:?}");
                        }
                    }
                }
            }
        }
    }
}
