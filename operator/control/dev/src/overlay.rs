//! Changes that the console and the CLI make to resources. The user's files are never rewritten: the
//! changes are kept in the state directory and laid over the files whenever those are read.
//!
//! As with `kubectl apply`, a field that is later edited in a file takes the file's value, and other changes stay. The
//! functions here block, and are safe to call from several processes.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use quorumail_desk::DeskError;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

pub use crate::compat::resources;
use crate::{
    resources::{DEFAULT_NAMESPACE, Manifests, Written},
    state::{self, StateError},
};

/// The overlay, in the state directory.
pub const FILE: &str = "overlay.json";
/// The files and directories of the last run, for other processes.
const SOURCES: &str = "sources.json";
const LOCK: &str = "overlay.lock";
/// Most objects in the overlay.
const MAX_ENTRIES: usize = 10_000;

/// All changes.
#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Overlay {
    /// Grows with every change.
    pub(crate) version: u64,
    /// By `kind/namespace/name`.
    pub(crate) entries: BTreeMap<String, Entry>,
}

/// The change of one object.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// The object in the user's file when it was last seen there; `None` if no file has defined it.
    pub(crate) base: Option<Value>,
    /// The changed object; `None` if it was deleted.
    pub(crate) object: Option<Value>,
}

impl Overlay {
    pub(crate) fn read(dir: &Path) -> Result<Self, StateError> {
        Ok(state::read_json(&dir.join(FILE))?.unwrap_or_default())
    }

    fn in_force(&self, uid: &str, base: &Option<Value>) -> Option<Value> {
        self.entries.get(uid).filter(|entry| entry.base == *base).map_or(base, |entry| &entry.object).clone()
    }

    fn save(&self, dir: &Path) -> Result<(), StateError> {
        let text = serde_json::to_string_pretty(self).expect("JSON values are serializable");
        state::write(&dir.join(FILE), text.as_bytes())
    }

    /// Returns the object that is in force for one that a file defines, and brings its entry up to date.
    pub(crate) fn apply(&mut self, uid: &str, written: Value) -> Option<Value> {
        let object = match self.entries.remove(uid) {
            Some(Entry { base: Some(base), object: Some(object) }) => {
                merge(Some(&base), Some(&object), Some(&written))
            }
            Some(Entry { base: Some(base), object: None }) if base == written => None,
            _ => return Some(written),
        };
        if object.as_ref() != Some(&written) {
            self.entries.insert(uid.to_owned(), Entry { base: Some(written), object: object.clone() });
        }
        object
    }
}

/// A three-way merge in which the file wins.
pub fn merge(base: Option<&Value>, ours: Option<&Value>, file: Option<&Value>) -> Option<Value> {
    match (ours, file) {
        _ if file == base => ours.cloned(),
        (Some(Value::Object(ours)), Some(Value::Object(file))) => {
            let field = |key: &String| {
                Some((key.clone(), merge(base.and_then(|base| base.get(key)), ours.get(key), file.get(key))?))
            };
            Some(Value::Object(ours.keys().chain(file.keys()).filter_map(field).collect()))
        }
        _ => file.cloned(),
    }
}

/// RFC 7386.
fn merge_patch(target: &mut Value, patch: &Value) {
    let Value::Object(changes) = patch else { return target.clone_from(patch) };
    if !target.is_object() {
        *target = Value::Object(Map::new());
    }
    let Value::Object(fields) = target else { return };
    for (key, change) in changes {
        match change {
            Value::Null => drop(fields.remove(key)),
            change => merge_patch(fields.entry(key).or_insert(Value::Null), change),
        }
    }
}

/// Records the files of this run.
pub(crate) fn save_sources(dir: &Path, files: &[PathBuf]) -> Result<(), StateError> {
    let absolute = |file: &PathBuf| std::path::absolute(file).unwrap_or_else(|_| file.clone());
    let files: Vec<String> = files.iter().map(|file| absolute(file).to_string_lossy().into_owned()).collect();
    state::write(&dir.join(SOURCES), Value::from(files).to_string().as_bytes())
}

/// The files that [`save_sources`] has recorded.
pub(crate) fn sources(dir: &Path) -> Result<Option<Vec<PathBuf>>, StateError> {
    state::read_json(&dir.join(SOURCES))
}

/// Reads `files` with the overlay of the state directory `dir`. Returns `last`, an earlier reading of the same files,
/// if nothing has changed.
pub(crate) fn load(files: &[PathBuf], dir: &Path, last: Arc<Manifests>) -> Arc<Manifests> {
    let stored = match Overlay::read(dir) {
        Ok(stored) => stored,
        Err(error) => {
            // The problem also keeps the overlay's accounts from being deleted.
            let mut resources = Manifests::load(files);
            resources.problems.push(error.to_string());
            return Arc::new(resources);
        }
    };
    if last.is_current(files, &stored) {
        return last;
    }
    let mut resources = last.reload(files, stored.clone(), &dir.join(FILE));
    // An edit that has won must stay so when it is undone. A file that is half written has not won anything.
    if resources.overlay != stored && resources.problems.is_empty() && resources.files_are_unchanged() {
        let saved = state::lock(&dir.join(LOCK)).and_then(|_lock| {
            if Overlay::read(dir)? == stored { resources.overlay.save(dir) } else { Ok(()) }
        });
        resources.ignored.extend(saved.err().map(|error| error.to_string()));
    }
    Arc::new(resources)
}

/// The resources of the `quorumail dev` whose state directory is `dir`, without status.
pub fn manifests(dir: &Path) -> Result<Manifests, DeskError> {
    Ok(Manifests::load_with(&known_sources(dir)?, Overlay::read(dir)?, &dir.join(FILE)))
}

fn known_sources(dir: &Path) -> Result<Vec<PathBuf>, DeskError> {
    sources(dir)?.ok_or_else(|| {
        DeskError::Failed(format!("{} does not name its files; restart quorumail dev", dir.display()))
    })
}

/// An object of a running `quorumail dev`.
#[derive(Debug)]
#[non_exhaustive]
pub struct StoredObject {
    /// With the changes of the console and the CLI.
    pub in_force: Value,
    /// As its file has it; `None` if no file does.
    pub written: Option<Value>,
}

/// The valid objects of the `quorumail dev` whose state directory is `dir`, and the number of errors in its files.
pub fn objects(dir: &Path) -> Result<(Vec<StoredObject>, usize), DeskError> {
    let Manifests { clusters, mail_policies, written, overlay, origins, problems, .. } = manifests(dir)?;
    let fixed = clusters.iter().map(|one| json!(one)).chain(mail_policies.iter().map(|one| json!(one)));
    let mut all: Vec<_> =
        fixed.map(|one| StoredObject { in_force: one.clone(), written: Some(one) }).collect();
    for uid in origins.keys() {
        let written = written.get(uid).and_then(Written::value);
        all.extend(overlay.in_force(uid, &written).map(|in_force| StoredObject { in_force, written }));
    }
    Ok((all, problems.len()))
}

/// Adds an object. Returns the overlay's new version, like the functions below.
pub fn create(dir: &Path, manifest: Value) -> Result<u64, DeskError> {
    let text = |pointer| manifest.pointer(pointer).and_then(Value::as_str).map(str::to_owned);
    let (kind, name) = (text("/kind").unwrap_or_default(), text("/metadata/name").unwrap_or_default());
    let namespace = text("/metadata/namespace").unwrap_or_else(|| DEFAULT_NAMESPACE.to_owned());
    change(dir, &kind, &namespace, &name, |current| match current {
        Some(_) => Err(DeskError::Conflict(format!("{kind} {name} already exists"))),
        None => Ok(Some(manifest)),
    })
}

/// An object as it is in force, with a `resourceVersion` for a conditional [`patch`]. The files are parsed only if they
/// have changed since the `last` reading.
pub(crate) fn get(
    dir: &Path,
    last: Arc<Manifests>,
    kind: &str,
    namespace: &str,
    name: &str,
) -> Result<Value, DeskError> {
    let files = if last.paths.is_empty() { known_sources(dir)? } else { last.paths.clone() };
    let stored = Overlay::read(dir)?;
    let resources = match last.is_current(&files, &stored) {
        true => last,
        false => Arc::new(last.reload(&files, stored, &dir.join(FILE))),
    };
    let uid = format!("{kind}/{namespace}/{name}");
    let mut object = resources
        .overlay
        .in_force(&uid, &resources.written.get(&uid).and_then(Written::value))
        .ok_or_else(|| not_found(kind, name))?;
    object["metadata"]["resourceVersion"] = version(&object).into();
    Ok(object)
}

fn version(object: &Value) -> String {
    blake3::hash(object.to_string().as_bytes()).to_string()
}

/// Applies a JSON merge patch to an object.
pub fn patch(dir: &Path, kind: &str, namespace: &str, name: &str, patch: &Value) -> Result<u64, DeskError> {
    change(dir, kind, namespace, name, |current| {
        let before = current.ok_or_else(|| not_found(kind, name))?;
        let (mut object, mut patch) = (before.clone(), patch.clone());
        let expected = patch
            .get_mut("metadata")
            .and_then(|metadata| metadata.as_object_mut()?.remove("resourceVersion"));
        if expected.is_some_and(|expected| expected != version(&before)) {
            return Err(DeskError::Conflict(format!("{kind} {name} was changed concurrently")));
        }
        merge_patch(&mut object, &patch);
        let is_rename = object["spec"]["previousAddresses"]
            .as_array()
            .is_some_and(|all| all.contains(&before["spec"]["address"]));
        for fixed in ["/kind", "/metadata/name", "/metadata/namespace", "/spec/address", "/spec/clusterRef"] {
            if object.pointer(fixed) != before.pointer(fixed) && !(is_rename && fixed == "/spec/address") {
                return Err(DeskError::Invalid(format!(
                    "{} cannot be changed",
                    fixed[1..].replace('/', ".")
                )));
            }
        }
        Ok(Some(object))
    })
}

/// Applies the JSON merge patch that renames a Mailbox or a MailDomain.
pub fn rename(dir: &Path, kind: &str, namespace: &str, name: &str, patch: &Value) -> Result<u64, DeskError> {
    edit_entry(dir, format!("{kind}/{namespace}/{name}"), |current| {
        let mut object = current.ok_or_else(|| not_found(kind, name))?;
        merge_patch(&mut object, patch);
        Ok(Some(object))
    })
}

/// Deletes an object.
pub fn delete(dir: &Path, kind: &str, namespace: &str, name: &str) -> Result<u64, DeskError> {
    change(dir, kind, namespace, name, |current| current.map(|_| None).ok_or_else(|| not_found(kind, name)))
}

fn not_found(kind: &str, name: &str) -> DeskError {
    DeskError::NotFound(format!("there is no {kind} {name}"))
}

fn change(
    dir: &Path,
    kind: &str,
    namespace: &str,
    name: &str,
    edit: impl FnOnce(Option<Value>) -> Result<Option<Value>, DeskError>,
) -> Result<u64, DeskError> {
    match kind {
        "Mailbox" | "MailingList" | "MailDomain" | "SupportDesk" => {}
        "MailRestore" => {
            let text = "a MailRestore has no effect under quorumail dev; use `quorumail restore`";
            return Err(DeskError::Invalid(text.to_owned()));
        }
        _ => return Err(DeskError::Forbidden(format!("a {kind} can only be changed in its file"))),
    }
    edit_entry(dir, format!("{kind}/{namespace}/{name}"), edit)
}

fn edit_entry(
    dir: &Path,
    uid: String,
    edit: impl FnOnce(Option<Value>) -> Result<Option<Value>, DeskError>,
) -> Result<u64, DeskError> {
    let _lock = state::lock(&dir.join(LOCK))?;
    let mut resources = manifests(dir)?;
    edit_loaded(&mut resources, uid, edit)?;
    resources.overlay.save(dir)?;
    Ok(resources.overlay.version)
}

/// Creates and patches many objects with one write. Each edit has `kind/namespace/name`, whether the object is new, and
/// its manifest or JSON merge patch. Returns the result of each.
pub fn write_all(
    dir: &Path,
    edits: Vec<(String, bool, Value)>,
) -> Result<Vec<Result<(), DeskError>>, DeskError> {
    let _lock = state::lock(&dir.join(LOCK))?;
    let mut resources = manifests(dir)?;
    let write = |(uid, is_new, body): (String, bool, Value)| {
        edit_loaded(&mut resources, uid.clone(), |current| {
            if is_new != current.is_none() {
                return Err(DeskError::Conflict(format!(
                    "{uid} {}",
                    if is_new { "already exists" } else { "does not exist" }
                )));
            }
            let mut object = current.unwrap_or_default();
            merge_patch(&mut object, &body);
            Ok(Some(object))
        })
    };
    let results = edits.into_iter().map(write).collect();
    resources.overlay.save(dir)?;
    Ok(results)
}

fn edit_loaded(
    Manifests { overlay, written, .. }: &mut Manifests,
    uid: String,
    edit: impl FnOnce(Option<Value>) -> Result<Option<Value>, DeskError>,
) -> Result<(), DeskError> {
    let base = written.get(&uid).and_then(Written::value);
    let object = edit(overlay.in_force(&uid, &base))?;
    let problems = object.clone().map(Manifests::validate).unwrap_or_default();
    if !problems.is_empty() {
        return Err(DeskError::Invalid(problems.join("; ")));
    }
    if object == base {
        overlay.entries.remove(&uid);
    } else if overlay.entries.len() < MAX_ENTRIES || overlay.entries.contains_key(&uid) {
        overlay.entries.insert(uid, Entry { base, object });
    } else {
        let text = format!("{FILE} holds {MAX_ENTRIES} objects; move some of them to your files");
        return Err(DeskError::Failed(text));
    }
    overlay.version += 1;
    Ok(())
}

impl From<StateError> for DeskError {
    fn from(error: StateError) -> Self {
        Self::Failed(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use quorumail_crds::MailboxSpec;
    use serde_json::json;

    use super::*;

    struct Setup(tempfile::TempDir);

    impl Setup {
        fn new() -> Self {
            let setup = Self(tempfile::tempdir().unwrap());
            save_sources(setup.dir(), &[setup.dir().join("all.yaml")]).unwrap();
            setup.write("alice", json!({}));
            setup
        }

        fn dir(&self) -> &Path {
            self.0.path()
        }

        fn write(&self, name: &str, spec: Value) {
            fs::write(self.dir().join("all.yaml"), mailbox(name, spec).to_string()).unwrap();
        }

        fn load(&self, last: Arc<Manifests>) -> Arc<Manifests> {
            load(&[self.dir().join("all.yaml")], self.dir(), last)
        }

        fn spec(&self, name: &str) -> Option<MailboxSpec> {
            let resources = self.load(Arc::default());
            assert_eq!(resources.problems, Vec::<String>::new());
            let found = resources.mailboxes.iter().find(|found| found.metadata.name.as_deref() == Some(name));
            found.map(|found| found.spec.clone())
        }

        fn patch(&self, name: &str, spec: Value) -> Result<u64, DeskError> {
            patch(self.dir(), "Mailbox", "default", name, &json!({"spec": spec}))
        }
    }

    fn mailbox(name: &str, mut spec: Value) -> Value {
        spec["address"] = format!("{name}@example.org").into();
        json!({"apiVersion": "quorumail.io/v1alpha1", "kind": "Mailbox", "metadata": {"name": name}, "spec": spec})
    }

    #[test]
    fn files_are_parsed_again_only_after_a_change() {
        let setup = Setup::new();
        let first = setup.load(Arc::default());
        assert!(Arc::ptr_eq(&first, &setup.load(first.clone())));

        setup.patch("alice", json!({"suspended": true})).unwrap();
        let patched = setup.load(first);
        assert!(patched.mailboxes[0].spec.suspended);
        setup.write("bob", json!({}));
        assert_eq!(setup.load(patched).mailboxes[0].spec.address, "bob@example.org");

        let dir = tempfile::tempdir().unwrap();
        let reload = |last| load(&[dir.path().to_owned()], dir.path().join("state").as_path(), last);
        let empty = reload(Arc::default());
        fs::write(dir.path().join("new.yaml"), mailbox("carol", json!({})).to_string()).unwrap();
        let added = reload(empty);
        assert_eq!(added.mailboxes.len(), 1);
        fs::remove_file(dir.path().join("new.yaml")).unwrap();
        assert_eq!(reload(added).mailboxes.len(), 0);
    }

    #[test]
    fn an_object_is_current_however_old_the_last_reading_is() {
        let setup = Setup::new();
        let first = setup.load(Arc::default());
        let spec = |last| get(setup.dir(), last, "Mailbox", "default", "alice").unwrap()["spec"].clone();
        assert_eq!(spec(first.clone()), spec(Arc::default()));

        setup.patch("alice", json!({"suspended": true})).unwrap();
        assert_eq!(spec(first)["suspended"], true);
        let patched = setup.load(Arc::default());
        setup.write("alice", json!({"displayName": "Alice"}));
        assert_eq!(spec(patched)["displayName"], "Alice");
    }

    #[test]
    fn a_reading_shares_the_unchanged_mailboxes_of_the_last_one_and_keeps_their_order() {
        let setup = Setup::new();
        let read = |names: &[&str], last| {
            let text: String = names.iter().map(|name| mailbox(name, json!({})).to_string()).collect();
            fs::write(setup.dir().join("all.yaml"), text).unwrap();
            setup.load(last)
        };
        let first = read(&["alice"], Arc::default());
        let appended = read(&["alice", "bob"], first.clone());
        assert!(Arc::ptr_eq(&first.mailboxes[0], &appended.mailboxes[0]));

        let swapped = read(&["bob", "alice"], appended);
        assert_eq!(json!(swapped.mailboxes), json!(read(&["bob", "alice"], Arc::default()).mailboxes));
    }

    #[test]
    fn a_patch_holds_until_the_file_changes_the_same_field() {
        let setup = Setup::new();
        setup.patch("alice", json!({"suspended": true})).unwrap();
        setup.write("alice", json!({"displayName": "Alice"}));
        let alice = setup.spec("alice").unwrap();
        assert!(alice.suspended && alice.display_name.is_some());
        setup.write("alice", json!({"displayName": "Alice", "suspended": false}));
        assert!(!setup.spec("alice").unwrap().suspended);
        setup.write("alice", json!({}));
        assert!(!setup.spec("alice").unwrap().suspended, "undoing the edit does not bring the patch back");
    }

    #[test]
    fn a_cutover_that_overrides_the_file_names_the_way_back() {
        let setup = Setup::new();
        let notes = || setup.load(Arc::default()).ignored.clone();
        setup.write("alice", json!({"delivery": "Legacy"}));
        setup.patch("alice", json!({"delivery": "Local"})).unwrap();
        assert!(notes().concat().contains("the way back"));
        for delivery in ["Local", "Legacy"] {
            setup.write("alice", json!({"delivery": delivery}));
            assert!(notes().is_empty());
        }
        assert_eq!(json!(setup.spec("alice").unwrap().delivery), "Legacy");
    }

    #[test]
    fn a_created_object_exists_until_a_file_takes_it_over() {
        let setup = Setup::new();
        create(setup.dir(), mailbox("bob", json!({"suspended": true}))).unwrap();
        assert!(setup.spec("bob").unwrap().suspended);
        assert!(matches!(create(setup.dir(), mailbox("bob", json!({}))), Err(DeskError::Conflict(_))));
        setup.write("bob", json!({}));
        assert!(!setup.spec("bob").unwrap().suspended);
        setup.write("alice", json!({}));
        assert_eq!(setup.spec("bob"), None);
    }

    #[test]
    fn a_deleted_object_returns_when_it_is_created_or_edited() {
        let setup = Setup::new();
        delete(setup.dir(), "Mailbox", "default", "alice").unwrap();
        assert_eq!(setup.spec("alice"), None);
        assert!(matches!(setup.patch("alice", json!({})), Err(DeskError::NotFound(_))));
        create(setup.dir(), mailbox("alice", json!({"suspended": true}))).unwrap();
        assert!(setup.spec("alice").unwrap().suspended);
        delete(setup.dir(), "Mailbox", "default", "alice").unwrap();
        setup.write("alice", json!({"displayName": "Alice"}));
        assert!(setup.spec("alice").is_some());
    }

    #[test]
    fn an_invalid_change_is_refused_and_a_damaged_overlay_is_a_problem() {
        let setup = Setup::new();
        for spec in
            [json!({"address": "eve@example.org"}), json!({"suspnded": true}), json!({"aliases": ["x"]})]
        {
            assert!(matches!(setup.patch("alice", spec), Err(DeskError::Invalid(_))));
        }
        fs::write(setup.dir().join(FILE), "{").unwrap();
        assert_eq!(load(&[], setup.dir(), Arc::default()).problems.len(), 1);
    }

    #[test]
    fn concurrent_changes_are_all_kept() {
        let setup = Setup::new();
        let names = ["a", "b", "c", "d"];
        std::thread::scope(|scope| {
            for name in names {
                let dir = setup.dir();
                scope.spawn(move || create(dir, mailbox(name, json!({}))).unwrap());
            }
        });
        assert!(names.iter().all(|name| setup.spec(name).is_some()));
    }
}
