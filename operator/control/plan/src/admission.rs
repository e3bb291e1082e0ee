//! The resources before the change, and those that the API server has once the files are applied and pruned.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use jiff::{SignedDuration, Timestamp};
use quorumail_client::ownership::domain_of;
use quorumail_core::{verification, warnings};
use quorumail_crds::{
    GROUP, VERSION,
    condition::{kind, reason},
    mailbox::Usage,
};
use quorumail_dev::{check, overlay::merge, resources::DEFAULT_NAMESPACE};
use serde_json::{Value, json};

use crate::{
    Files, Live,
    files::Object,
    metadata::{self, Problems},
    nearest::nearest,
    report::{Baseline, Finding, Plan, Severity, cause},
    resource::{CLUSTER, DOMAIN, Id, LIST, MAILBOX, NAMESPACE, Resource, Resources, Typed, text},
    scalars,
    scope::Scope,
    simulation::Conditions,
};

/// Names in one note.
const MAX_NAMED: usize = 5;

/// Moves what the readers found into the plan, and gives every object a namespace.
pub(crate) fn report_reading(
    files: &mut Files,
    mut base: Option<&mut Files>,
    live: Option<&Live>,
    plan: &mut Plan,
) {
    (plan.resources, plan.skipped) = (files.objects.len(), std::mem::take(&mut files.skipped));
    plan.findings.append(&mut files.findings);
    plan.notes.append(&mut files.notes);
    if files.is_incomplete {
        plan.partial
            .push("Some input cannot be read, so removals and missing names are not reported.".to_owned());
    } else if files.objects.is_empty() && base.as_ref().is_none_or(|base| base.objects.is_empty()) {
        plan.findings
            .push(Finding::error(cause::UNREADABLE, "the input has no Quorumail resource; check the path"));
    }
    if !files.other_files.is_empty() {
        plan.notes.push(format!(
            "Not read, because they are not .yaml, .yml or .json: {}.",
            listed(&files.other_files)
        ));
    }
    if let Some(base) = base.as_mut().filter(|base| base.is_incomplete) {
        plan.partial.push("Some of the base cannot be read, so removals may be missing.".to_owned());
        // The change may be the one that repairs the base.
        let severity = if base.count == 0 { Severity::Error } else { Severity::Warning };
        let errors = base.findings.drain(..).filter(|finding| finding.severity == Severity::Error);
        plan.findings.extend(errors.map(|one| Finding {
            severity,
            message: format!("base: {}", one.message),
            ..one
        }));
    }
    plan.compared_with = match (live, &base) {
        (Some(_), _) => Baseline::Cluster,
        (None, Some(_)) => Baseline::Base,
        (None, None) => Baseline::Nothing,
    };
    let namespace = live.map_or_else(|| implied_namespace(files), |live| live.namespace.clone());
    for Files { objects, context, .. } in [Some(&mut *files), base].into_iter().flatten() {
        let unplaced = objects.iter_mut().chain(context).filter(|object| object.id.namespace.is_empty());
        unplaced.for_each(|object| object.id.namespace.clone_from(&namespace));
    }
    plan.findings.extend(scalars::findings(files));
}

/// The namespace of the MailCluster or, without one, the only one that is named. The tool that applies the files sets it.
fn implied_namespace(files: &Files) -> String {
    let named = || files.objects.iter().map(|object| &object.id).filter(|id| !id.namespace.is_empty());
    let only = |all: BTreeSet<&String>| all.first().filter(|_| all.len() == 1).map(|one| (*one).clone());
    let has_cluster = files.objects.iter().any(|object| object.id.kind == CLUSTER);
    let candidates =
        named().filter(|id| id.kind == CLUSTER || !has_cluster).map(|id| &id.namespace).collect();
    only(candidates).unwrap_or_else(|| DEFAULT_NAMESPACE.to_owned())
}

fn listed(names: &[String]) -> String {
    let named = names[..names.len().min(MAX_NAMED)].join(", ");
    if names.len() > MAX_NAMED { format!("{named} and {} more", names.len() - MAX_NAMED) } else { named }
}

/// Objects count as created in the order in which they are written.
fn nth_second(start: Timestamp, index: usize) -> Timestamp {
    start + SignedDuration::from_secs(index as i64)
}

/// The state before the change.
#[derive(Default)]
pub(crate) struct Existing {
    pub(crate) resources: Resources,
    pub(crate) pruned: BTreeSet<Id>,
    /// Stand-ins for the deleted MailDomains whose domains stay in service for their accounts.
    pub(crate) outlived: Vec<Resource>,
    pub(crate) is_live: bool,
    pub(crate) is_dev: bool,
    /// Whether a MailCluster that is not among the resources is taken to exist.
    pub(crate) assumes_clusters: bool,
    /// Whether the files have neither a MailCluster nor a MailDomain, so that the domains of their accounts are assumed.
    pub(crate) assumes_domains: bool,
    /// By address.
    pub(crate) usage: HashMap<String, Usage>,
    /// See [`crate::live::LiveObject::applied`].
    applied: HashMap<Id, Value>,
    /// The resources of the base that the files repeat, and that need no second validation.
    unchanged: HashSet<Id>,
}

impl Existing {
    pub(crate) fn new(files: &Files, base: Option<Files>, live: Option<Live>, plan: &mut Plan) -> Self {
        let ids = |files: &Files| {
            files.objects.iter().chain(&files.context).map(|object| object.id.clone()).collect()
        };
        let mut scope = Scope { files: ids(files), base: base.as_ref().map(ids), generated: HashSet::new() };
        let Files { objects, context, .. } = base.unwrap_or_default();
        let mut existing = Self::default();
        for object in context.into_iter().filter(|object| object.id.kind == NAMESPACE) {
            existing.insert(object, Timestamp::UNIX_EPOCH);
        }
        let mut domains = Vec::new();
        if let Some(live) = live {
            existing.add_live(live, &mut scope, plan);
            existing.outlived = outlived_domains(&existing.resources);
        } else {
            let all = || files.objects.iter().chain(&objects);
            existing.assumes_clusters = !all().any(|object| object.id.kind == CLUSTER);
            existing.assumes_domains =
                existing.assumes_clusters && !all().any(|object| object.id.kind == DOMAIN);
            if existing.assumes_domains {
                domains = assumed_domains(all().map(|object| (&object.id, &object.value)));
            }
            existing.add_base(objects, files, plan);
        }
        // A Namespace without Quorumail resources does not concern mail.
        let used = existing.resources.keys().filter(|id| id.kind != NAMESPACE).map(|id| id.namespace.clone());
        let used: HashSet<String> = used.collect();
        existing.resources.retain(|id, _| used.contains(&id.namespace));
        if !files.is_incomplete {
            existing.pruned = scope.pruned(&existing.resources, plan);
        }
        if !domains.is_empty() {
            let names: Vec<String> = domains.iter().map(|domain| domain.id.name.clone()).collect();
            let names = listed(&names);
            plan.partial.push(format!("The files have no MailDomain, so these count as served: {names}."));
        } else if existing.assumes_clusters && !existing.is_live && !files.objects.is_empty() {
            plan.partial
                .push("The files have no MailCluster, so its settings and limits are unknown.".to_owned());
        }
        for domain in domains {
            existing.insert(domain, Timestamp::UNIX_EPOCH);
        }
        existing
    }

    /// Returns whether it can be parsed.
    fn insert(&mut self, object: Object, created: Timestamp) -> bool {
        let resource = Resource::new(Object { place: None, ..object }, created);
        resource.map(|resource| self.resources.insert(resource.id.clone(), resource)).is_ok()
    }

    fn add_base(&mut self, objects: Vec<Object>, files: &Files, plan: &mut Plan) {
        let written: HashMap<&Id, &Value> =
            files.objects.iter().rev().map(|one| (&one.id, &one.value)).collect();
        let mut invalid = Vec::new();
        for (index, mut object) in objects.into_iter().enumerate() {
            let (id, is_unchanged) = (object.id.clone(), written.get(&object.id) == Some(&&object.value));
            if self.resources.contains_key(&id) {
                continue;
            }
            let is_valid = validate(&mut object, None).is_empty();
            if is_valid && id.kind == CLUSTER {
                // The rules for a change of storage read the status. A cluster of the base counts as in use.
                let size = &object.value["spec"]["storage"]["size"];
                object.value["status"] = json!({"storage": {"inUse": true, "minSize": size}});
            }
            if !is_valid || !self.insert(object, nth_second(Timestamp::UNIX_EPOCH, index)) {
                invalid.push(id.to_string());
            } else if is_unchanged {
                self.unchanged.insert(id);
            }
        }
        if !invalid.is_empty() {
            plan.partial
                .push(format!("These are invalid in the base, and count as absent: {}.", listed(&invalid)));
        }
    }

    fn add_live(&mut self, mut live: Live, scope: &mut Scope, plan: &mut Plan) {
        (self.is_live, self.is_dev, self.assumes_clusters) = (true, live.is_dev, live.lacks_clusters);
        self.usage = live.usage;
        plan.partial.append(&mut live.gaps);
        let mut unreadable = Vec::new();
        for object in live.objects {
            let (mut id, mut value) = (Id::of(&object.value), object.value);
            if id.namespace.is_empty() {
                id.namespace.clone_from(&live.namespace);
            }
            if live.is_dev {
                // Only for the defaults: `quorumail dev` has accepted it.
                check::admit(&mut value, None);
            }
            scope.generated.extend(object.is_generated.then(|| id.clone()));
            self.applied.extend(object.applied.map(|applied| (id.clone(), applied)));
            let created = text(&value["metadata"]["creationTimestamp"]).parse().unwrap_or_default();
            if !self.insert(Object { id: id.clone(), value, place: None }, created) {
                unreadable.push(id.to_string());
            }
        }
        if !unreadable.is_empty() {
            plan.partial.push(format!("This version of quorumail cannot read {}.", listed(&unreadable)));
        }
    }
}

fn outlived_domains(resources: &Resources) -> Vec<Resource> {
    let declared = resources
        .values()
        .filter_map(|one| if let Typed::Domain(domain) = &one.typed { Some(domain) } else { None });
    let declared: HashSet<String> = declared.flat_map(|domain| verification::names(domain)).collect();
    let ready = resources
        .values()
        .filter(|one| one.condition(kind::READY).is_some_and(|ready| ready["status"] == "True"));
    let served = assumed_domains(ready.map(|one| (&one.id, &*one.value))).into_iter();
    let outlived = served.filter(|domain| !declared.contains(&domain.id.name));
    outlived.filter_map(|domain| Resource::new(domain, Timestamp::UNIX_EPOCH).ok()).collect()
}

/// A MailDomain for each domain in which the objects have an address.
fn assumed_domains<'a>(objects: impl Iterator<Item = (&'a Id, &'a Value)>) -> Vec<Object> {
    let mut domains = BTreeMap::new();
    for (id, value) in objects.filter(|(id, _)| [MAILBOX, LIST].contains(&id.kind.as_str())) {
        let spec = &value["spec"];
        let others =
            ["aliases", "previousAddresses"].into_iter().filter_map(|field| spec[field].as_array()).flatten();
        for address in others.chain([&spec["address"]]).map(text).filter(|address| address.contains('@')) {
            let domain = domain_of(address).to_lowercase();
            domains.entry(Id::new(DOMAIN, &id.namespace, &domain)).or_insert_with(|| {
                let spec = json!({"domain": domain, "clusterRef": spec["clusterRef"]});
                json!({"apiVersion": format!("{GROUP}/{VERSION}"), "kind": DOMAIN, "metadata": {"name": domain}, "spec": spec})
            });
        }
    }
    domains.into_iter().map(|(id, value)| Object { id, value, place: None }).collect()
}

/// Applies the files to the existing resources. Also returns the objects that the API server would refuse.
pub(crate) fn apply(
    files: Files,
    existing: &Existing,
    old: &Conditions,
    plan: &mut Plan,
) -> (Resources, Vec<Object>) {
    let mut desired = existing.resources.clone();
    desired.retain(|id, _| !existing.pruned.contains(id));
    let (mut seen, mut refused, now) = (HashMap::new(), Vec::new(), Timestamp::now());
    for (index, mut object) in files.objects.into_iter().enumerate() {
        let (id, place) = (object.id.clone(), object.place.clone());
        let mut fail =
            |field: &str, finding: Finding| plan.findings.push(finding.about(&id).at(place.as_ref(), field));
        if let Some(first) = seen.insert(id.clone(), place.as_ref().map(|place| place.file.name.clone())) {
            let message = format!("is also defined in {}; rename or remove one", first.unwrap_or_default());
            fail("metadata.name", Finding::error(reason::CONFLICT, message));
            continue;
        }
        if existing.pruned.contains(&Id::new(NAMESPACE, "", &id.namespace)) {
            fail(
                "",
                Finding::error(
                    cause::IRREVERSIBLE,
                    "its Namespace is pruned, which deletes it; restore the Namespace",
                ),
            );
            continue;
        }
        let stored = existing.resources.get(&id);
        let admitted = match stored.filter(|_| existing.unchanged.contains(&id)) {
            Some(stored) => Ok(Resource { place: place.clone(), ..stored.clone() }),
            None => {
                if let Some((applied, stored)) = existing.applied.get(&id).zip(stored) {
                    object.value =
                        merge(Some(applied), Some(&stored.value), Some(&object.value)).unwrap_or_default();
                }
                let is_unserved =
                    old.get(&id).is_some_and(|all| all.iter().any(|one| one.kind == kind::UNSERVED));
                admit(&mut object, stored, is_unserved, nth_second(now, index))
            }
        };
        match admitted {
            Ok(resource) => {
                if let Some(warning) = warnings::of_spec(&resource.value["spec"]) {
                    fail(
                        &suspicious_field(&resource.value["spec"]),
                        Finding::warning(warning.reason, warning.message),
                    );
                }
                plan.findings.extend(metadata::ignored_annotations(&resource));
                desired.insert(id, resource);
            }
            Err(problems) => {
                problems.into_iter().for_each(|(field, finding)| fail(&field, finding));
                refused.push(object);
            }
        }
    }
    (desired, refused)
}

/// `is_unserved` stands in for the status that an object of the base branch lacks.
fn admit(
    object: &mut Object,
    stored: Option<&Resource>,
    is_unserved: bool,
    now: Timestamp,
) -> Result<Resource, Problems> {
    let marked = stored.filter(|stored| is_unserved && stored.value.get("status").is_none()).map(|stored| {
        let condition = json!({"type": kind::UNSERVED, "status": "True", "reason": reason::NOT_STORED, "message": "",
            "lastTransitionTime": Timestamp::UNIX_EPOCH.to_string()});
        let mut value = Value::clone(&stored.value);
        value["status"] = json!({"conditions": [condition]});
        value
    });
    let problems = validate(object, marked.as_ref().or(stored.map(|stored| &*stored.value)));
    if !problems.is_empty() {
        return Err(problems);
    }
    let invalid = |message: String| ("spec".to_owned(), Finding::error(reason::INVALID_SPEC, message));
    let resource = Resource::new(object.clone(), stored.map_or(now, |stored| stored.created));
    let resource = resource.map_err(|error| vec![invalid(error.to_string())])?;
    let problems = if let Typed::Mailbox(mailbox) = &resource.typed {
        check::mailbox_values(&mailbox.spec)
    } else {
        Vec::new()
    };
    if problems.is_empty() { Ok(resource) } else { Err(problems.into_iter().map(invalid).collect()) }
}

fn validate(Object { id, value, .. }: &mut Object, old: Option<&Value>) -> Problems {
    let invalid =
        |field: &str, message: String| (field.to_owned(), Finding::error(reason::INVALID_SPEC, message));
    let mut problems = metadata::problems(id, &value["metadata"]);
    for violation in check::admit(value, old) {
        let suggestion =
            nearest(violation.field.rsplit('.').next().unwrap_or_default(), &violation.known_fields);
        let (field, finding) = invalid(&violation.field, violation.message);
        problems.push((field, finding.suggesting(suggestion)));
    }
    let has_placeholder = |text: String| text.contains("{{") || text.contains("${");
    if let Some((_, first)) = problems.first_mut().filter(|_| has_placeholder(value.to_string())) {
        first.message.push_str("; if this is a template, render it first, with helm template or flux build");
    }
    problems
}

/// The first field of a spec that has a suspicious value on its own.
fn suspicious_field(spec: &Value) -> String {
    let mut fields = spec.as_object().into_iter().flatten();
    let found = fields.find(|(name, value)| warnings::of_spec(&json!({name.as_str(): value})).is_some());
    found.map_or_else(|| "spec".to_owned(), |(name, _)| format!("spec.{name}"))
}
