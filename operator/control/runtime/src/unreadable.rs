//! Objects that exist but cannot be decoded, for example because they were stored under another version of their CRD.
//! They are skipped, logged once and counted, so that all others are still reconciled. Their names are kept, so that
//! they are not mistaken for deleted objects.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use kube::{
    Resource,
    core::DeserializeGuard,
    runtime::{
        reflector::{ObjectRef, Store},
        watcher::Event,
    },
};
use parking_lot::RwLock;
use prometheus::IntGaugeVec;
use quorumail_core::names::{Key, key};

/// The most characters of a decoding error that are kept.
const MAX_REASON: usize = 300;

/// The decoding error of each object.
type Reasons = BTreeMap<Key, String>;

/// The unreadable objects of all kinds.
pub struct Unreadable {
    kinds: RwLock<HashMap<String, Reasons>>,
    gauge: IntGaugeVec,
}

impl Unreadable {
    /// An empty set. `gauge` has the label `kind`.
    pub fn new(gauge: IntGaugeVec) -> Self {
        Self { kinds: RwLock::default(), gauge }
    }

    /// The names of the unreadable objects of a kind in a namespace.
    pub fn of<K: Resource<DynamicType = ()>>(&self, namespace: &str) -> Vec<String> {
        self.within::<K>(|found| found == namespace).into_iter().map(|(_, name)| name).collect()
    }

    /// The unreadable objects of a kind in the matching namespaces.
    pub fn within<K: Resource<DynamicType = ()>>(&self, namespaces: impl Fn(&str) -> bool) -> Vec<Key> {
        let kinds = self.kinds.read();
        let reasons = kinds.get(&*K::kind(&())).into_iter().flatten();
        reasons.map(|(key, _)| key).filter(|(found, _)| namespaces(found)).cloned().collect()
    }

    fn change(&self, kind: &str, change: impl FnOnce(&mut Reasons)) {
        let mut kinds = self.kinds.write();
        let reasons = kinds.entry(kind.to_owned()).or_default();
        change(reasons);
        self.gauge.with_label_values(&[kind]).set(i64::try_from(reasons.len()).unwrap_or(i64::MAX));
    }
}

/// Separates the readable objects of one watch from the unreadable ones.
pub struct DecodeFilter {
    all: Arc<Unreadable>,
    /// The unreadable objects of the list in progress.
    listed: Reasons,
}

impl DecodeFilter {
    /// A filter for a new watch.
    pub fn new(all: Arc<Unreadable>) -> Self {
        Self { all, listed: Reasons::new() }
    }

    /// Reduces an event to readable objects. An object of `known` that has become unreadable is returned as deleted.
    pub fn sift<K>(&mut self, event: Event<DeserializeGuard<K>>, known: &Store<K>) -> Option<Event<K>>
    where
        K: Resource<DynamicType = ()> + Clone + 'static,
    {
        let kind = K::kind(&());
        let before = |name: &Key| known.get(&ObjectRef::new(&name.1).within(&name.0));
        match event {
            Event::Init => {
                self.listed.clear();
                Some(Event::Init)
            }
            Event::InitApply(DeserializeGuard(Ok(object))) => Some(Event::InitApply(object)),
            Event::InitApply(guard) => {
                let name = key(&guard);
                let reason = self.reason(&kind, &name, guard);
                self.listed.insert(name, reason);
                None
            }
            Event::InitDone => {
                let listed = std::mem::take(&mut self.listed);
                self.all.change(&kind, |reasons| *reasons = listed);
                Some(Event::InitDone)
            }
            Event::Apply(DeserializeGuard(Ok(object))) => {
                self.all.change(&kind, |reasons| drop(reasons.remove(&key(&object))));
                Some(Event::Apply(object))
            }
            Event::Apply(guard) => {
                let name = key(&guard);
                let reason = self.reason(&kind, &name, guard);
                let before = before(&name);
                self.all.change(&kind, |reasons| drop(reasons.insert(name, reason)));
                before.map(|object| Event::Delete((*object).clone()))
            }
            Event::Delete(guard) => {
                let name = key(&guard);
                let before = before(&name);
                self.all.change(&kind, |reasons| drop(reasons.remove(&name)));
                guard.0.ok().or_else(|| before.map(|object| (*object).clone())).map(Event::Delete)
            }
        }
    }

    /// The decoding error of an object, which is logged if it is new.
    fn reason<K>(&self, kind: &str, name: &Key, guard: DeserializeGuard<K>) -> String {
        let error = guard.0.err().map(|invalid| invalid.error).unwrap_or_default();
        let error: String = error.chars().take(MAX_REASON).collect();
        if self.all.kinds.read().get(kind).and_then(|reasons| reasons.get(name)) != Some(&error) {
            tracing::warn!(
                error,
                kind,
                namespace = name.0,
                name = name.1,
                "skipping an object that cannot be decoded; correct it, or update the operator and its CRDs"
            );
        }
        error
    }
}

#[cfg(test)]
mod tests {
    use kube::runtime::reflector::store::Writer;
    use prometheus::Opts;
    use quorumail_crds::{MailCluster, Mailbox};

    use super::*;

    struct Watch {
        all: Arc<Unreadable>,
        filter: DecodeFilter,
        writer: Writer<Mailbox>,
        gauge: IntGaugeVec,
    }

    impl Watch {
        fn new() -> Self {
            let gauge = IntGaugeVec::new(Opts::new("unreadable", "help"), &["kind"]).unwrap();
            let all = Arc::new(Unreadable::new(gauge.clone()));
            Self { filter: DecodeFilter::new(all.clone()), all, writer: Writer::default(), gauge }
        }

        /// The names of the readable and of the unreadable objects after these events.
        fn after(&mut self, events: Vec<Event<DeserializeGuard<Mailbox>>>) -> (Vec<String>, Vec<String>) {
            let reader = self.writer.as_reader();
            for event in events {
                if let Some(event) = self.filter.sift(event, &reader) {
                    self.writer.apply_watcher_event(&event);
                }
            }
            let mut names: Vec<_> = reader.state().iter().map(|mailbox| key(&**mailbox).1).collect();
            names.sort();
            let unreadable = self.all.of::<Mailbox>("mail");
            assert_eq!(self.gauge.with_label_values(&["Mailbox"]).get(), unreadable.len() as i64);
            (names, unreadable)
        }
    }

    /// A Mailbox as the API server returns it. Without an address it is unreadable.
    fn mailbox(name: &str, is_valid: bool) -> DeserializeGuard<Mailbox> {
        let spec =
            if is_valid { serde_json::json!({"address": "a@example.org"}) } else { serde_json::json!({}) };
        serde_json::from_value(serde_json::json!({
            "apiVersion": "quorumail.io/v1alpha1", "kind": "Mailbox",
            "metadata": {"name": name, "namespace": "mail"}, "spec": spec,
        }))
        .unwrap()
    }

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn one_that_cannot_be_read_hides_no_other() {
        let mut watch = Watch::new();
        let list = vec![
            Event::Init,
            Event::InitApply(mailbox("alice", true)),
            Event::InitApply(mailbox("bob", false)),
            Event::InitApply(mailbox("carol", true)),
            Event::InitDone,
        ];
        assert_eq!(watch.after(list), (names(&["alice", "carol"]), names(&["bob"])));
        assert!(
            watch.all.of::<Mailbox>("elsewhere").is_empty() && watch.all.of::<MailCluster>("mail").is_empty()
        );
        // One is corrected, and another becomes unreadable.
        let changes = vec![Event::Apply(mailbox("bob", true)), Event::Apply(mailbox("carol", false))];
        assert_eq!(watch.after(changes), (names(&["alice", "bob"]), names(&["carol"])));
        let changes = vec![Event::Apply(mailbox("new", false)), Event::Delete(mailbox("carol", false))];
        assert_eq!(watch.after(changes), (names(&["alice", "bob"]), names(&["new"])));
    }

    #[test]
    fn a_list_replaces_what_was_known() {
        let mut watch = Watch::new();
        watch.after(vec![Event::Apply(mailbox("alice", false)), Event::Apply(mailbox("bob", true))]);
        let half = vec![Event::Init, Event::InitApply(mailbox("bob", false))];
        assert_eq!(watch.after(half), (names(&["bob"]), names(&["alice"])));
        assert_eq!(watch.after(vec![Event::InitDone]), (names(&[]), names(&["bob"])));
    }

    #[test]
    fn one_that_is_deleted_while_it_cannot_be_read_is_gone() {
        let mut watch = Watch::new();
        watch.after(vec![Event::Apply(mailbox("alice", true))]);
        assert_eq!(watch.after(vec![Event::Delete(mailbox("alice", false))]), (names(&[]), names(&[])));
    }
}
