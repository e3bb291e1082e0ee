//! The resources of `quorumail dev`: YAML files as `kubectl apply -f` takes them.
//!
//! One wrong object is reported by file and name and does not stop the others. A directory means its `.yaml`, `.yml`
//! and `.json` files, not those of directories inside.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt, fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use k8s_openapi::{
    api::core::v1::Secret,
    apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition,
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time},
    jiff::Timestamp,
};
use kube::{Resource, ResourceExt as _, core::object::HasSpec};
use quorumail_crds::{
    BackupPolicy, GROUP, MailBackup, MailCluster, MailDirectory, MailDomain, MailIncident, MailMigration,
    MailPolicy, MailRestore, Mailbox, MailingList, SupportDesk, VERSION,
    backuppolicy::BackupPolicySpec,
    extension::{Extended, Extensible, definition, merged},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

pub use crate::compat::Resources;
use crate::{check, normalize, overlay::Overlay, production, yaml};

/// Namespace of objects that name none.
pub const DEFAULT_NAMESPACE: &str = "default";
/// Largest file that is read.
pub const MAX_FILE: u64 = 64 << 20;
/// Most objects in all files.
pub const MAX_OBJECTS: usize = 200_000;

/// Where an object is written, for messages about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    pub(crate) file: PathBuf,
    kind: String,
    namespace: String,
    name: String,
}

impl Origin {
    fn of(object: &Value, file: &Path) -> Self {
        let text = |pointer| object.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned();
        let namespace = Some(text("/metadata/namespace")).filter(|namespace| !namespace.is_empty());
        let namespace = namespace.unwrap_or_else(|| DEFAULT_NAMESPACE.to_owned());
        Self { file: file.to_owned(), kind: text("/kind"), namespace, name: text("/metadata/name") }
    }

    fn uid(&self) -> String {
        format!("{}/{}/{}", self.kind, self.namespace, self.name)
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} ", self.file.display(), self.kind)?;
        if self.namespace != DEFAULT_NAMESPACE {
            write!(f, "{}/", self.namespace)?;
        }
        f.write_str(&self.name)
    }
}

/// Namespace and name.
pub type Key = (String, String);

/// A file that was read.
#[derive(Debug, Clone)]
pub(crate) struct SourceFile {
    pub(crate) text: Arc<str>,
    /// Number of objects in it.
    pub(crate) objects: usize,
}

/// An object as compact JSON, which takes a tenth of the memory of a [`Value`].
#[derive(Debug, Clone)]
pub(crate) struct Written(Box<str>);

impl Written {
    pub(crate) fn value(&self) -> Option<Value> {
        serde_json::from_str(&self.0).ok()
    }
}

/// The valid objects of one kind, by the hash of their JSON. The next reading of the files shares those that have not
/// changed, and does not check them again.
#[derive(Debug, Clone)]
struct Validated<K> {
    current: HashMap<blake3::Hash, Arc<K>>,
    /// Of the previous reading, until this one is complete.
    previous: HashMap<blake3::Hash, Arc<K>>,
}

impl<K> Default for Validated<K> {
    fn default() -> Self {
        Self { current: HashMap::new(), previous: HashMap::new() }
    }
}

impl<K: Resource + Clone> Validated<K> {
    /// `set_meta` adds what depends on the object's place in the files.
    fn take(
        &mut self,
        value: Value,
        check: impl FnOnce(Value) -> Result<K, Vec<String>>,
        set_meta: impl FnOnce(&mut ObjectMeta),
    ) -> Result<Arc<K>, Vec<String>> {
        let hash = blake3::hash(value.to_string().as_bytes());
        let mut object = self.previous.remove(&hash).map_or_else(|| check(value).map(Arc::new), Ok)?;
        let mut meta = object.meta().clone();
        set_meta(&mut meta);
        if meta != *object.meta() {
            *Arc::make_mut(&mut object).meta_mut() = meta;
        }
        self.current.insert(hash, Arc::clone(&object));
        Ok(object)
    }

    /// The state in which the next reading begins.
    fn next(&self) -> Self {
        Self { current: HashMap::with_capacity(self.current.len()), previous: self.current.clone() }
    }
}

/// What the files hold.
#[derive(Debug, Default, Clone)]
pub struct Manifests {
    /// In the order in which they are written.
    pub clusters: Vec<Extended<MailCluster>>,
    /// Each with a uid that says what and where it is.
    pub domains: Vec<Arc<Extended<MailDomain>>>,
    /// Likewise.
    pub mailboxes: Vec<Arc<Extended<Mailbox>>>,
    /// Likewise.
    pub lists: Vec<Arc<Extended<MailingList>>>,
    /// Likewise.
    pub desks: Vec<Arc<Extended<SupportDesk>>>,
    /// Likewise.
    pub incidents: Vec<MailIncident>,
    /// Likewise.
    pub mail_policies: Vec<Arc<MailPolicy>>,
    /// `stringData` merged into `data`, as the API server does.
    pub secrets: BTreeMap<Key, Secret>,
    /// By uid.
    pub origins: BTreeMap<String, Origin>,
    /// What could not be used, and why: for people.
    pub problems: Vec<String>,
    /// Notes on valid objects, for the user: what has no effect here, and warnings.
    pub ignored: Vec<String>,
    pub(crate) migrations: Vec<Arc<MailMigration>>,
    pub(crate) directories: Vec<Arc<MailDirectory>>,
    pub(crate) files: BTreeMap<PathBuf, SourceFile>,
    /// The changes that were laid over the files.
    pub(crate) overlay: Overlay,
    /// MailDomains, Mailboxes and MailingLists as the files have them, by uid.
    pub(crate) written: BTreeMap<String, Written>,
    /// Namespaces with a SupportDesk that has an error.
    pub(crate) invalid_desks: BTreeSet<String>,
    /// Only their targets are used.
    pub(crate) policies: BTreeMap<Key, BackupPolicySpec>,
    /// Whether a MailCluster has an error.
    pub(crate) has_invalid_cluster: bool,
    /// Whether a file could not be read or parsed, so that its objects are unknown.
    pub(crate) has_unreadable_file: bool,
    /// Names of the objects of other API groups.
    foreign: BTreeSet<String>,
    objects: usize,
    /// The files and directories that were read, as they were named.
    pub(crate) paths: Vec<PathBuf>,
    valid_mailboxes: Validated<Extended<Mailbox>>,
    valid_lists: Validated<Extended<MailingList>>,
}

impl Manifests {
    /// Reads files and directories.
    pub fn load(paths: &[PathBuf]) -> Self {
        Self::load_with(paths, Overlay::default(), Path::new(""))
    }

    /// The specs of the BackupPolicies.
    pub fn backup_policies(&self) -> &BTreeMap<Key, BackupPolicySpec> {
        &self.policies
    }

    /// Reads them with the changes of `overlay`, which is kept in `overlay_file`.
    pub(crate) fn load_with(paths: &[PathBuf], overlay: Overlay, overlay_file: &Path) -> Self {
        Self::default().reload(paths, overlay, overlay_file)
    }

    /// As [`Self::load_with`]. Checks only the Mailboxes and MailingLists that differ from these.
    pub(crate) fn reload(&self, paths: &[PathBuf], overlay: Overlay, overlay_file: &Path) -> Self {
        let (valid_mailboxes, valid_lists) = (self.valid_mailboxes.next(), self.valid_lists.next());
        let mut resources =
            Self { overlay, paths: paths.to_vec(), valid_mailboxes, valid_lists, ..Self::default() };
        for path in paths {
            match files(path) {
                Ok(files) => files.iter().for_each(|file| resources.load_file(file)),
                Err(error) => resources.unreadable(path, &format!("failed to read: {error}")),
            }
        }
        let created = resources.overlay.entries.values().filter(|entry| entry.base.is_none());
        let created: Vec<Value> = created.filter_map(|entry| entry.object.clone()).collect();
        for object in created {
            resources.objects += 1;
            let origin = Origin::of(&object, overlay_file);
            let problems = resources.take_ours(&origin, object).err().unwrap_or_default();
            resources.problems.extend(problems.into_iter().map(|problem| format!("{origin}: {problem}")));
        }
        resources.valid_mailboxes.previous = HashMap::new();
        resources.valid_lists.previous = HashMap::new();
        production::leave_out(&mut resources);
        resources
    }

    /// The problems of a file with this text, including those of its BackupPolicies' targets. `file` is not read.
    pub fn check_text(file: &Path, text: &str) -> Vec<String> {
        let mut resources = Self::default();
        resources.load_text(file, text);
        let crd = definition::<BackupPolicy>();
        for ((_, name), policy) in &resources.policies {
            // The rules of the other fields need CEL functions that `check` lacks.
            let found =
                check::problems(&crd, policy).into_iter().filter(|one| one.starts_with("spec.target"));
            resources
                .problems
                .extend(found.map(|one| format!("{}: BackupPolicy {name}: {one}", file.display())));
        }
        resources.problems
    }

    /// What is wrong with a Mailbox or MailingList.
    pub(crate) fn validate(object: Value) -> Vec<String> {
        let origin = Origin::of(&object, Path::new(""));
        if origin.name.is_empty() {
            return vec!["metadata.name is missing".to_owned()];
        }
        Self::default().take_ours(&origin, object).err().unwrap_or_default()
    }

    /// Whether the overlay deletes an object that a file defines.
    pub(crate) fn is_deleted(&self, origin: &Origin) -> bool {
        let uid = origin.uid();
        self.written.contains_key(&uid)
            && self.overlay.entries.get(&uid).is_some_and(|entry| entry.object.is_none())
    }

    /// Takes an object that the overlay may change.
    fn take_account(&mut self, origin: &Origin, value: Value) -> Result<(), Vec<String>> {
        let uid = origin.uid();
        if self.written.contains_key(&uid) {
            return Err(twice());
        }
        self.written.insert(uid.clone(), Written(value.to_string().into()));
        let is_legacy = value["spec"]["delivery"] == "Legacy";
        let Some(value) = self.overlay.apply(&uid, value) else { return Ok(()) };
        if is_legacy && value["spec"]["delivery"] == "Local" {
            self.ignored.push(format!(
                "{origin}: a cut-over has overridden `delivery: Legacy`; save the file with `delivery: Local`, and \
                 after that `Legacy` takes the way back"
            ));
        }
        self.take_ours(origin, value)
    }

    fn load_file(&mut self, file: &Path) {
        match read(file) {
            Ok(text) => self.load_text(file, &text),
            Err(error) => self.unreadable(file, &format!("failed to read: {error}")),
        }
    }

    fn unreadable(&mut self, file: &Path, reason: &str) {
        self.has_unreadable_file = true;
        self.problems.push(format!("{}: {reason}", file.display()));
    }

    fn load_text(&mut self, file: &Path, text: &str) {
        let before = self.objects;
        let mut number = 0;
        yaml::for_each_document(text, |document| {
            number += 1;
            match document {
                Ok(Value::Null) => {}
                Ok(value) => self.take(file, number, value),
                Err(error) => self.unreadable(file, &format!("document {number}: {error}")),
            }
        });
        self.files.insert(file.to_owned(), SourceFile { text: text.into(), objects: self.objects - before });
    }

    /// Whether every file still has the text that was loaded.
    pub(crate) fn files_are_unchanged(&self) -> bool {
        self.files.iter().all(|(path, file)| read(path).is_ok_and(|text| *text == *file.text))
    }

    /// Whether these resources have no error, and a new reading of the same `paths` with `overlay` would equal them.
    pub(crate) fn is_current(&self, paths: &[PathBuf], overlay: &Overlay) -> bool {
        let listed: io::Result<Vec<_>> = paths.iter().map(|path| files(path)).collect();
        self.problems.is_empty()
            && self.overlay == *overlay
            && listed.is_ok_and(|listed| BTreeSet::from_iter(listed.concat()).iter().eq(self.files.keys()))
            && self.files_are_unchanged()
    }

    /// Whether the files have this object, or one of the same name whose kind is unknown.
    pub(crate) fn may_define(&self, origin: &Origin) -> bool {
        self.origins.contains_key(&origin.uid()) || self.foreign.contains(&origin.name)
    }

    /// Takes the items of a `List`, or of a typed list such as `MailboxList`, whose items may omit their type.
    fn take_items(&mut self, file: &Path, number: usize, version: &str, kind: &str, items: Vec<Value>) {
        for mut item in items {
            if let Some(fields) = item.as_object_mut().filter(|_| !kind.is_empty()) {
                fields.entry("apiVersion").or_insert_with(|| version.into());
                fields.entry("kind").or_insert_with(|| kind.into());
            }
            self.take(file, number, item);
        }
    }

    fn take(&mut self, file: &Path, number: usize, mut value: Value) {
        let text =
            |pointer: &str| value.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned();
        let (version, kind, name) = (text("/apiVersion"), text("/kind"), text("/metadata/name"));
        let mut namespace = text("/metadata/namespace");
        if let Some(item_kind) = kind.strip_suffix("List")
            && let Some(Value::Array(items)) = value.get_mut("items")
        {
            return self.take_items(file, number, &version, item_kind, std::mem::take(items));
        }
        if kind == "List" {
            let is_head = |field: &String| ["apiVersion", "kind", "metadata"].contains(&field.as_str());
            if !value.as_object().is_some_and(|fields| fields.keys().all(is_head)) {
                let what = "a List needs its objects as a list under `items`";
                self.problems.push(format!("{}: document {number}: {what}", file.display()));
            }
            return;
        }
        if kind.is_empty() || name.is_empty() {
            let what = format!("{}: document {number} has no kind or no metadata.name", file.display());
            return self.problems.push(what);
        }
        if namespace.is_empty() {
            namespace = DEFAULT_NAMESPACE.to_owned();
        }
        self.objects += 1;
        if self.objects > MAX_OBJECTS {
            if self.objects == MAX_OBJECTS + 1 {
                self.problems.push(format!("{}: more than {MAX_OBJECTS} objects", file.display()));
            }
            return;
        }
        let origin = Origin { file: file.to_owned(), kind: kind.clone(), namespace, name };
        let taken = match (version.as_str(), kind.as_str()) {
            ("v1", "Secret") => self.take_secret(&origin, value),
            (version, "MailDomain" | "Mailbox" | "MailingList" | "MailDirectory" | "SupportDesk")
                if is_ours(version) =>
            {
                self.take_account(&origin, value)
            }
            (version, "MailCluster" | "MailIncident" | "MailMigration" | "MailPolicy")
                if is_ours(version) =>
            {
                self.take_ours(&origin, value)
            }
            (version, "BackupPolicy") if is_ours(version) => {
                self.ignore(&origin, &definition::<BackupPolicy>(), value)
            }
            (version, "MailBackup") if is_ours(version) => {
                self.ignore(&origin, &definition::<MailBackup>(), value)
            }
            (version, "MailRestore") if is_ours(version) => {
                self.ignore(&origin, &definition::<MailRestore>(), value)
            }
            (version, kind) => match mistyped(version, kind) {
                Some(problem) => Err(vec![problem]),
                // Namespaces, Services and other objects in the same file have no meaning without Kubernetes.
                None => {
                    self.foreign.insert(origin.name.clone());
                    Ok(())
                }
            },
        };
        if let Err(problems) = taken {
            self.has_invalid_cluster |= kind.eq_ignore_ascii_case("MailCluster");
            if kind.eq_ignore_ascii_case("SupportDesk") {
                self.invalid_desks.insert(origin.namespace.clone());
            }
            self.problems.extend(problems.into_iter().map(|problem| format!("{origin}: {problem}")));
        }
    }

    /// Schedules need something that outlives this program; the commands do the same at once.
    fn ignore(
        &mut self,
        origin: &Origin,
        crd: &CustomResourceDefinition,
        mut value: Value,
    ) -> Result<(), Vec<String>> {
        normalize::resource(crd, &mut value);
        let problems = check::schema(crd, &value);
        if !problems.is_empty() {
            return Err(problems);
        }
        let instead = match origin.kind.as_str() {
            "MailRestore" => "use `quorumail restore`",
            _ => "use `quorumail backup now`",
        };
        let mut exception = "";
        if origin.kind == "BackupPolicy" {
            exception = ", except as the repository of cold storage, a standby or a recovery";
            let key = (origin.namespace.clone(), origin.name.clone());
            self.policies
                .extend(parse::<BackupPolicySpec>(value["spec"].take()).ok().map(|spec| (key, spec)));
        }
        self.ignored.push(format!("{origin}: has no effect under quorumail dev{exception}; {instead}"));
        Ok(())
    }

    fn take_secret(&mut self, origin: &Origin, mut value: Value) -> Result<(), Vec<String>> {
        let problems = normalize::secret(&mut value);
        if !problems.is_empty() {
            return Err(problems);
        }
        let mut secret: Secret = parse(value)?;
        let data = secret.data.get_or_insert_default();
        for (key, text) in secret.string_data.take().unwrap_or_default() {
            data.insert(key, k8s_openapi::ByteString(text.into_bytes()));
        }
        let key = (origin.namespace.clone(), origin.name.clone());
        if self.secrets.insert(key, secret).is_some() {
            return Err(twice());
        }
        Ok(())
    }

    fn take_ours(&mut self, origin: &Origin, value: Value) -> Result<(), Vec<String>> {
        let uid = origin.uid();
        if self.origins.contains_key(&uid) {
            return Err(twice());
        }
        let warning = quorumail_core::warnings::of_spec(&value["spec"]);
        self.ignored.extend(warning.map(|warning| format!("{origin}: warning: {}", warning.message)));
        // Of two that claim one name the older has it: here, the one that is written first.
        let created = i64::try_from(self.objects).ok().and_then(|at| Timestamp::from_second(at).ok());
        let meta = |found: &mut ObjectMeta| {
            found.uid = Some(uid.clone());
            found.namespace = Some(origin.namespace.clone());
            found.creation_timestamp = created.map(Time);
            // `kubectl apply` ignores it too, in the output of `kubectl get` for example.
            found.deletion_timestamp = None;
        };
        match origin.kind.as_str() {
            "MailCluster" => {
                let mut cluster: Extended<MailCluster> =
                    checked_extended(&check::CLUSTER, value, |_| Vec::new())?;
                meta(cluster.meta_mut());
                self.clusters.push(cluster);
            }
            "MailDomain" => {
                let mut domain: Extended<MailDomain> =
                    checked_extended(&check::DOMAIN, value, |_| Vec::new())?;
                meta(domain.meta_mut());
                self.domains.push(Arc::new(domain));
            }
            "SupportDesk" => {
                let mut desk: Extended<SupportDesk> =
                    checked_extended(&check::DESK, value, |d: &SupportDesk| check::desk(&d.spec))?;
                meta(desk.meta_mut());
                self.desks.push(Arc::new(desk));
            }
            "MailIncident" => {
                let mut incident: MailIncident = checked(&check::INCIDENT, value, check::incident)?;
                meta(incident.meta_mut());
                self.incidents.push(incident);
            }
            "MailMigration" => {
                let mut migration = checked(&check::MIGRATION, value, |one: &MailMigration| {
                    check::problems(&check::MIGRATION, &one.spec)
                })?;
                meta(migration.meta_mut());
                self.migrations.push(Arc::new(migration));
            }
            "MailDirectory" => {
                let mut directory = checked(&check::DIRECTORY, value, |one: &MailDirectory| {
                    check::problems(&check::DIRECTORY, &one.spec)
                })?;
                meta(directory.meta_mut());
                self.directories.push(Arc::new(directory));
            }
            "MailPolicy" => {
                let mut policy = checked(&check::POLICY, value, |one: &MailPolicy| {
                    check::problems(&check::POLICY, &one.spec)
                })?;
                meta(policy.meta_mut());
                self.mail_policies.push(Arc::new(policy));
            }
            "MailingList" => {
                let check = |value| checked_extended(&check::LIST, value, |_| Vec::new());
                self.lists.push(self.valid_lists.take(value, check, meta)?);
            }
            _ => {
                let check = |value| {
                    checked_extended(&check::MAILBOX, value, |m: &Mailbox| check::mailbox_values(&m.spec))
                };
                self.mailboxes.push(self.valid_mailboxes.take(value, check, meta)?);
            }
        }
        self.origins.insert(uid, origin.clone());
        Ok(())
    }

    /// Where an object is written.
    pub fn origin<K: Resource>(&self, object: &K) -> String {
        let origin = object.meta().uid.as_ref().and_then(|uid| self.origins.get(uid));
        origin.map_or_else(|| object.name_any(), ToString::to_string)
    }
}

/// Whether this is the `apiVersion` of Quorumail's resources.
pub fn is_ours(version: &str) -> bool {
    version.strip_prefix(GROUP).and_then(|rest| rest.strip_prefix('/')) == Some(VERSION)
}

/// Why an object of an unknown type is a mistake, and not another program's object. Ignoring it would delete its account.
pub fn mistyped(version: &str, kind: &str) -> Option<String> {
    let ours = format!("{GROUP}/{VERSION}");
    // Other operators have kinds named like those for backups.
    let mut kinds =
        ["MailCluster", "MailDomain", "Mailbox", "MailingList", "MailPolicy", "SupportDesk", "Secret"]
            .into_iter();
    if let Some(known) = kinds.find(|known| known.eq_ignore_ascii_case(kind)) {
        let expected = if known == "Secret" { "v1" } else { &ours };
        // Cloud providers' operators have their own kinds named Secret.
        if known != "Secret" || version == ours || !version.contains('/') {
            return Some(format!(
                "unknown kind {kind} for apiVersion {version:?}; write apiVersion: {expected} and kind: {known}"
            ));
        }
    }
    if version.is_empty() {
        return Some("apiVersion is missing".to_owned());
    }
    let is_like_ours = version.to_lowercase().starts_with("quorum");
    is_like_ours.then(|| format!("unknown kind for apiVersion {version}"))
}

fn twice() -> Vec<String> {
    vec!["is defined twice; the first definition is used".to_owned()]
}

fn parse<T: DeserializeOwned>(value: Value) -> Result<T, Vec<String>> {
    serde_json::from_value(value).map_err(|error| vec![error.to_string()])
}

fn checked<T: DeserializeOwned>(
    crd: &CustomResourceDefinition,
    mut value: Value,
    rules: impl Fn(&T) -> Vec<String>,
) -> Result<T, Vec<String>> {
    normalize::resource(crd, &mut value);
    let problems = check::schema(crd, &value);
    if !problems.is_empty() {
        return Err(problems);
    }
    let object = parse(value)?;
    let problems = rules(&object);
    if problems.is_empty() { Ok(object) } else { Err(problems) }
}

/// Checks the rules of the definition on all fields, then `other_rules`.
fn checked_extended<K>(
    crd: &CustomResourceDefinition,
    value: Value,
    other_rules: impl Fn(&K) -> Vec<String>,
) -> Result<Extended<K>, Vec<String>>
where
    K: Extensible + DeserializeOwned + HasSpec<Spec: Serialize>,
{
    let rules = |object: &Extended<K>| {
        let spec = merged(object.resource.spec(), &object.spec_extension);
        [check::problems(crd, &spec), other_rules(&object.resource)].concat()
    };
    checked(crd, value, rules)
}

fn read(file: &Path) -> io::Result<String> {
    let len = fs::metadata(file)?.len();
    if len > MAX_FILE {
        return Err(io::Error::other(format!("it is larger than {MAX_FILE} bytes")));
    }
    yaml::decode(&fs::read(file)?).map_err(io::Error::other)
}

/// The files that a path means, in the order of their names.
fn files(path: &Path) -> io::Result<Vec<PathBuf>> {
    if !fs::metadata(path)?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(path)? {
        let file = entry?.path();
        // A dangling link is listed, so that reading it is an error.
        if is_resource_file(&file) && (file.is_file() || !file.exists()) {
            files.push(file);
        }
    }
    files.sort();
    Ok(files)
}

/// By its name; editors' hidden files are not.
pub fn is_resource_file(file: &Path) -> bool {
    let hidden = file.file_name().and_then(|name| name.to_str()).is_none_or(|name| name.starts_with('.'));
    !hidden
        && file
            .extension()
            .and_then(|extension| extension.to_str())
            .is_some_and(|extension| ["yaml", "yml", "json"].contains(&extension))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(files: &[(&str, &str)]) -> Manifests {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in files {
            fs::write(dir.path().join(name), text).unwrap();
        }
        Manifests::load(&[dir.path().to_owned()])
    }

    const CONTRACT: &str = r#"
{apiVersion: quorumail.io/v1alpha1, kind: MailDomain, metadata: {name: example-org}, spec: {domain: example.org}}
---
{apiVersion: quorumail.io/v1alpha1, kind: Mailbox, metadata: {name: alice}, spec: {address: alice@example.org,
  passwordSecretRef: {name: people, key: alice}}}
---
{apiVersion: v1, kind: Secret, metadata: {name: people}, stringData: {alice: "a password"}, data: {bob: aGk=}}
---
---
{apiVersion: v1, kind: Namespace, metadata: {name: mail}}
"#;

    #[test]
    fn the_least_that_must_work_is_read() {
        let resources =
            load(&[("all.yaml", CONTRACT), ("notes.txt", "not: [yaml"), (".hidden.yaml", "not: [yaml")]);
        assert_eq!(resources.problems, Vec::<String>::new());
        assert_eq!(resources.domains[0].spec.domain, "example.org");
        assert_eq!(resources.mailboxes[0].spec.address, "alice@example.org");
        let people = &resources.secrets[&(DEFAULT_NAMESPACE.to_owned(), "people".to_owned())];
        let data = people.data.as_ref().unwrap();
        assert_eq!(data["alice"].0, b"a password");
        assert_eq!(data["bob"].0, b"hi");
    }

    #[test]
    fn a_wrong_object_is_named_and_the_others_are_taken() {
        let wrong = r#"
{apiVersion: quorumail.io/v1alpha1, kind: Mailbox, metadata: {name: eve, namespace: mail}, spec: {address: Eve}}
---
{apiVersion: quorumail.io/v1alpha1, kind: Mailbox, metadata: {name: adam}, spec: {address: adam@example.org, quota: {storage: lots}}}
---
{apiVersion: quorumail.io/v1alpha1, kind: MailingLots, metadata: {name: all}, spec: {}}
---
{apiVersion: quorumail.io/v1alpha1, kind: MailDomain, metadata: {name: example-org}, spec: {domain: example.com}}
---
{kind: Mailbox}
"#;
        let resources = load(&[("a.yaml", CONTRACT), ("b.yaml", wrong), ("c.yaml", "{a: b\n---\nc: [")]);
        assert_eq!((resources.domains.len(), resources.mailboxes.len()), (1, 1));
        let has = |parts: &[&str]| {
            let found = resources.problems.iter().any(|p| parts.iter().all(|part| p.contains(part)));
            assert!(found, "{parts:?} is not in {:#?}", resources.problems);
        };
        has(&["b.yaml: Mailbox mail/eve: spec.address \"Eve\" must be"]);
        has(&["b.yaml: Mailbox adam: ", "lots"]);
        has(&["b.yaml: MailingLots all: ", "unknown kind"]);
        has(&["b.yaml: MailDomain example-org: is defined twice"]);
        has(&["b.yaml: document 5 has no kind"]);
        has(&["c.yaml: document 1: "]);
        assert_eq!(resources.problems.len(), 6, "{:#?}", resources.problems);
        assert!(resources.has_unreadable_file && !load(&[("b.yaml", wrong)]).has_unreadable_file);
    }

    #[test]
    fn what_has_no_effect_is_told_and_is_no_problem() {
        let policy = r#"{apiVersion: quorumail.io/v1alpha1, kind: BackupPolicy, metadata: {name: nightly}, spec: {schedule: "0 3 * * *",
  target: {s3: {endpoint: "https://s3.example.org", bucket: b, credentialsSecretRef: {name: s3}}},
  encryptionKeySecretRef: {name: k}, retention: {credentialsSecretRef: {name: pruner}}}}
---
{apiVersion: quorumail.io/v1alpha1, kind: MailRestore, metadata: {name: r}, spec: {source: {policyRef: {name: p}}, scop: {}}}"#;
        let resources = load(&[("a.yaml", policy)]);
        assert_eq!(resources.ignored.len(), 1, "{:#?}", resources.ignored);
        assert!(resources.ignored[0].contains("BackupPolicy nightly: has no effect under quorumail dev"));
        assert!(
            resources.problems.iter().any(|p| p.contains("spec.scop is not a field")),
            "{:#?}",
            resources.problems
        );
    }

    #[test]
    fn a_mistyped_or_missing_type_is_a_problem() {
        for head in [
            "apiVersion: quorummail.io/v1alpha1, kind: Mailbox",
            "apiVersion: quorummail.io/v1alpha1, kind: Mailbx",
            "apiVersion: quorumail.io/v1, kind: Mailbox",
            "apiVersion: quorumail.io/v1alpha1, kind: MailBox",
            "apiVersion: v1, kind: Mailbox",
            "apiversion: quorumail.io/v1alpha1, kind: Mailbox",
            "kind: Mailbx",
            "apiVersion: V1, kind: Secret",
            "apiVersion: v1, kind: List, item: [{}]",
        ] {
            let text = format!("{{{head}, metadata: {{name: bob}}, spec: {{address: bob@example.org}}}}");
            assert_eq!(load(&[("a.yaml", &text)]).problems.len(), 1, "{head}");
        }
        let foreign = "{apiVersion: storage.example/v1, kind: BackupPolicy, metadata: {name: b}}";
        assert_eq!(load(&[("a.yaml", foreign)]).problems, Vec::<String>::new());
    }

    #[test]
    fn yaml_is_read_as_kubectl_reads_it() {
        let text = "\u{feff}apiVersion: quorumail.io/v1alpha1
kind: MailboxList
items:
  - metadata: {name: alice, creationTimestamp: null, deletionTimestamp: '2026-01-01T00:00:00Z'}
    spec: &defaults
      address: alice@example.org
      aliases:
      suspended: yes
      quota: {messages: 5.0}
      permissions: {send: Off}
    status: {conditions: stale}
  - metadata: {name: bob}
    spec: {<<: *defaults, address: bob@example.org}
---
apiVersion: v1
kind: Secret
metadata: {name: people}
data:
  alice: |
    YSBwYXNz
    d29yZA==
";
        let resources = load(&[("a.yaml", text)]);
        assert_eq!(resources.problems, Vec::<String>::new());
        let bob = &resources.mailboxes[1].spec;
        assert_eq!(
            (bob.address.as_str(), bob.suspended, bob.permissions.send),
            ("bob@example.org", true, false)
        );
        assert_eq!(resources.mailboxes[0].metadata.deletion_timestamp, None);
        let people = resources.secrets.values().next().unwrap();
        assert_eq!(people.data.as_ref().unwrap()["alice"].0, b"a password");
    }

    #[test]
    fn an_invalid_secret_value_is_named_and_never_quoted() {
        let text =
            "{apiVersion: v1, kind: Secret, metadata: {name: s}, stringData: {a: 73519}, data: {b: hunter!}}";
        let problems = load(&[("a.yaml", text)]).problems.join("\n");
        assert!(
            problems.contains("stringData.a must be a string") && problems.contains("data.b must be base64")
        );
        assert!(!problems.contains("73519") && !problems.contains("hunter"), "{problems}");
    }

    #[test]
    fn an_international_domain_is_shown_in_the_form_to_write() {
        let text = CONTRACT.replace("example.org", "Bücher.example");
        let problems = load(&[("a.yaml", &text)]).problems;
        assert!(problems[0].ends_with("write xn--bcher-kva.example"), "{problems:?}");
        assert!(problems[1].ends_with("write alice@xn--bcher-kva.example"), "{problems:?}");
    }

    #[test]
    fn a_dangling_link_is_a_problem() {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("moved.txt", dir.path().join("all.yaml")).unwrap();
        assert!(Manifests::load(&[dir.path().to_owned()]).problems[0].contains("all.yaml: failed to read"));
    }

    #[test]
    fn a_path_that_is_not_there_is_a_problem() {
        let resources = Manifests::load(&[PathBuf::from("/nowhere/at/all.yaml")]);
        assert!(resources.problems[0].starts_with("/nowhere/at/all.yaml: failed to read"));
    }
}
