//! Decides which existing objects the files are responsible for, and so which of them a merge prunes. Pure.
//!
//! The base branch says exactly what the files had before. Without it, the files count as the whole content of each
//! Flux Kustomization, Argo CD Application or Helm release that one of their objects belongs to now.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use serde_json::Value;

use crate::{
    report::{Action, Change, Finding, Plan, cause},
    resource::{Id, NAMESPACE, Resources, text},
};

pub(crate) const FLUX_NAME: &str = "kustomize.toolkit.fluxcd.io/name";
const FLUX_NAMESPACE: &str = "kustomize.toolkit.fluxcd.io/namespace";

/// A program that prunes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tool {
    Flux,
    ArgoCd,
    Helm,
    Kubectl,
}

impl Tool {
    const ALL: [Self; 4] = [Self::Flux, Self::ArgoCd, Self::Helm, Self::Kubectl];

    fn name(self) -> &'static str {
        match self {
            Self::Flux => "Flux",
            Self::ArgoCd => "Argo CD",
            Self::Helm => "Helm",
            Self::Kubectl => "kubectl apply --prune",
        }
    }

    /// Whether the object disables pruning by this tool. Each tool ignores the annotations of the others.
    fn keeps(self, object: &Value) -> bool {
        let (labels, annotations) = (&object["metadata"]["labels"], &object["metadata"]["annotations"]);
        let flux = ["kustomize.toolkit.fluxcd.io/prune", "kustomize.toolkit.fluxcd.io/reconcile"];
        let mut options = text(&annotations["argocd.argoproj.io/sync-options"]).split(',');
        match self {
            Self::Flux => flux.iter().any(|key| labels[key] == "disabled" || annotations[key] == "disabled"),
            Self::ArgoCd => options.any(|option| option.trim() == "Prune=false"),
            Self::Helm => annotations["helm.sh/resource-policy"] == "keep",
            Self::Kubectl => false,
        }
    }
}

/// What applies and prunes an object.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Applier {
    /// With a description. The label `app.kubernetes.io/instance` names a set, but not its tool.
    Tool(String, Option<Tool>),
    /// Nothing marks it. All such objects of a namespace count as one set.
    Unknown { namespace: String },
}

impl Applier {
    fn of(object: &Value, id: &Id) -> Self {
        let label = |key: &str| object["metadata"]["labels"][key].as_str();
        let annotation = |key: &str| object["metadata"]["annotations"][key].as_str();
        let flux = || Some(format!("Flux Kustomization {}/{}", label(FLUX_NAMESPACE)?, label(FLUX_NAME)?));
        let helm = || {
            let namespace = annotation("meta.helm.sh/release-namespace")?;
            Some(format!("Helm release {namespace}/{}", annotation("meta.helm.sh/release-name")?))
        };
        let argo = || {
            let tracked = annotation("argocd.argoproj.io/tracking-id").and_then(|id| id.split(':').next());
            Some(format!("application {}", tracked.or(label("argocd.argoproj.io/instance"))?))
        };
        let instance = || Some(format!("application {}", label("app.kubernetes.io/instance")?));
        let apply_set = || Some(format!("ApplySet {}", label("applyset.kubernetes.io/part-of")?));
        let by = |name: Option<String>, tool| Some(Self::Tool(name?, tool));
        by(flux(), Some(Tool::Flux))
            .or_else(|| by(helm(), Some(Tool::Helm)))
            .or_else(|| by(argo(), Some(Tool::ArgoCd)))
            .or_else(|| by(apply_set(), Some(Tool::Kubectl)))
            .or_else(|| by(instance(), None))
            .unwrap_or_else(|| Self::Unknown { namespace: id.namespace.clone() })
    }

    fn describe(&self) -> String {
        match self {
            Self::Tool(name, _) => name.clone(),
            Self::Unknown { namespace } => format!("the unlabelled resources of namespace {namespace}"),
        }
    }
}

/// What happens to an object that has left the files.
enum Fate {
    Pruned,
    Kept,
    /// It depends on the tool, which is unknown.
    Orphaned,
}

/// Warns if pruning is disabled for a tool that is not known to manage the object.
fn fate(id: &Id, object: &Value, applier: &Applier, plan: &mut Plan) -> Fate {
    let names = |keeps: bool| {
        Vec::from_iter(Tool::ALL.into_iter().filter(|tool| tool.keeps(object) == keeps).map(Tool::name))
    };
    let keepers = names(true).join(" and ");
    let (fate, message) = match applier {
        _ if keepers.is_empty() => return Fate::Pruned,
        Applier::Tool(_, Some(tool)) if tool.keeps(object) => return Fate::Kept,
        Applier::Tool(_, Some(tool)) => {
            (Fate::Pruned, format!("is pruned by {}: its annotations apply only to {keepers}", tool.name()))
        }
        _ => {
            let loss = if id.kind == NAMESPACE { " with all its volumes and their mail" } else { "" };
            let message = format!(
                "has left the files. Only {keepers} would keep it, which this plan assumes; any other tool ({}) would \
                 delete it{loss}",
                names(false).join(", ")
            );
            (Fate::Orphaned, message)
        }
    };
    plan.findings.push(Finding::warning(cause::UNPROTECTED, message).about(id));
    fate
}

/// The ids that the files and the base branch define.
pub(crate) struct Scope {
    pub(crate) files: HashSet<Id>,
    pub(crate) base: Option<HashSet<Id>>,
    /// The existing objects that no file ever had.
    pub(crate) generated: HashSet<Id>,
}

impl Scope {
    /// The objects of `before` that are deleted, with those in a deleted Namespace.
    pub(crate) fn pruned(&self, before: &Resources, plan: &mut Plan) -> BTreeSet<Id> {
        let applier = |id: &Id| Applier::of(&before[id].value, id);
        let is_written = |id: &&Id| !self.generated.contains(*id);
        // A Namespace often belongs to a Kustomization for the platform, so it says nothing about the files.
        let matched =
            before.keys().filter(is_written).filter(|id| self.files.contains(*id) && id.kind != NAMESPACE);
        let own: BTreeSet<String> = matched.map(|id| applier(id).describe()).collect();
        let (mut pruned, mut others, mut protected) = (BTreeSet::new(), BTreeMap::<_, usize>::new(), 0);
        for id in before.keys().filter(is_written).filter(|id| !self.files.contains(*id)) {
            let applier = applier(id);
            let is_own = match &self.base {
                Some(base) => base.contains(id),
                None => {
                    own.contains(&applier.describe())
                        && (id.kind != NAMESPACE || matches!(applier, Applier::Tool(..)))
                }
            };
            if is_own {
                match fate(id, &before[id].value, &applier, plan) {
                    Fate::Pruned => drop(pruned.insert(id.clone())),
                    Fate::Kept => protected += 1,
                    Fate::Orphaned => plan.changes.push(Change::new(Action::Orphan, &id.kind, &id.path())),
                }
            } else if id.kind != NAMESPACE {
                *others.entry(applier).or_default() += 1;
            }
        }
        if self.base.is_none() && !pruned.is_empty() {
            plan.notes.push(format!(
                "The files count as all of {}. If they are only a part, add --base with their previous version.",
                Vec::from_iter(own).join(" and ")
            ));
        }
        if protected > 0 {
            plan.notes.push(format!(
                "Objects that left the files but stay, because pruning is disabled: {protected}."
            ));
        }
        if !others.is_empty() {
            let named: Vec<String> =
                others.iter().map(|(by, count)| format!("{} ({count})", by.describe())).collect();
            plan.partial.push(format!(
                "The files do not cover these, which count as unchanged: {}.",
                named.join(", ")
            ));
        }
        let namespaces: HashSet<String> =
            pruned.iter().filter(|id| id.kind == NAMESPACE).map(|id| id.name.clone()).collect();
        pruned.extend(before.keys().filter(|id| namespaces.contains(&id.namespace)).cloned());
        match self.generated.iter().filter(|id| !pruned.contains(*id) && !self.files.contains(*id)).count() {
            0 => {}
            kept => plan
                .notes
                .push(format!("Resources of a MailDirectory, the console or the operator stay: {kept}.")),
        }
        pruned
    }
}
