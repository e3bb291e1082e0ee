//! Checks the passwords of Mailboxes whose Secret is in the files. No value is hashed or reported.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorumail_core::{ciphertext::Ciphertext, directory::Credential};
use quorumail_crds::{
    SecretKeyRef,
    condition::{Observed, kind, reason},
};
use quorumail_dev::check;

use crate::{
    Files,
    generators::NEEDS_HASH,
    report::{Action, Baseline, Change, Finding, Plan},
    resource::{Id, Resource, Resources, SECRET, Typed, text},
};

/// Why a Mailbox has no password.
pub(crate) type Unusable = HashMap<Id, Observed>;

/// A value of a Secret.
struct Entry {
    /// Only to be compared.
    value: Vec<u8>,
    /// Why it is no password.
    problem: Option<String>,
}

/// The Secrets of the files.
#[derive(Default)]
pub(crate) struct Secrets {
    keys: BTreeMap<Id, BTreeMap<String, Entry>>,
    /// Those that are applied under another name than the files give them.
    hashed: BTreeSet<Id>,
    /// Of the Secrets that the API server would refuse.
    findings: Vec<Finding>,
}

/// The Mailboxes that take their password from a Secret.
fn references(resources: &Resources) -> impl Iterator<Item = (&Resource, Id, &SecretKeyRef)> {
    resources.values().filter_map(|resource| {
        let Typed::Mailbox(mailbox) = &resource.typed else { return None };
        let reference = mailbox.spec.password_secret_ref.as_ref()?;
        Some((resource, Id::new(SECRET, &resource.id.namespace, &reference.name), reference))
    })
}

fn is_ciphertext(value: &[u8]) -> bool {
    Ciphertext::recognize(value).is_some()
}

impl Secrets {
    pub(crate) fn new(files: &Files) -> Self {
        let mut secrets = Self::default();
        for secret in files.context.iter().filter(|object| object.id.kind == SECRET) {
            let (mut value, mut keys) = (secret.value.clone(), BTreeMap::new());
            for field in ["data", "stringData"] {
                let Some(values) = value.get_mut(field).and_then(|values| values.as_object_mut()) else {
                    continue;
                };
                // The GitOps tool decrypts or replaces these.
                values.retain(|key, written| {
                    let written = text(written).as_bytes();
                    let compact: Vec<u8> =
                        written.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).collect();
                    let plain = if field == "data" {
                        STANDARD.decode(compact).unwrap_or_default()
                    } else {
                        written.to_vec()
                    };
                    let is_hidden = is_ciphertext(written) || is_ciphertext(&plain);
                    let problem = Credential::from_secret(&plain).err().filter(|_| !is_hidden);
                    let problem = problem.map(|problem| problem.to_string());
                    let value = if is_hidden { written.to_vec() } else { plain };
                    keys.insert(key.clone(), Entry { value, problem });
                    !is_hidden
                });
            }
            secrets.hashed.extend((value[NEEDS_HASH] == true).then(|| secret.id.clone()));
            let problems = check::secret(&mut value);
            if problems.is_empty() {
                secrets.keys.insert(secret.id.clone(), keys);
            }
            let finding = |problem| Finding::error(reason::SECRET_INVALID, problem).about(&secret.id);
            secrets
                .findings
                .extend(problems.into_iter().map(|problem| finding(problem).at(secret.place.as_ref(), "")));
        }
        secrets
    }

    pub(crate) fn unusable(&self, resources: &Resources) -> Unusable {
        let unusable = references(resources).filter_map(|(mailbox, secret, SecretKeyRef { name, key })| {
            let (reason, message) = match self.keys.get(&secret)?.get(key) {
                _ if self.hashed.contains(&secret) => (
                    reason::SECRET_NOT_FOUND,
                    format!(
                        "kustomize appends a hash to the name of Secret {name}, but not to this reference; set \
                         disableNameSuffixHash: true"
                    ),
                ),
                Some(Entry { problem, .. }) => {
                    (reason::SECRET_INVALID, format!("key `{key}` of Secret {name} {}", problem.as_ref()?))
                }
                None => (
                    reason::SECRET_NOT_FOUND,
                    format!("Secret {name} has no key `{key}`; add it, or remove passwordSecretRef"),
                ),
            };
            Some((mailbox.id.clone(), Observed::no(kind::READY, reason, message)))
        });
        unusable.collect()
    }

    /// Reports the keys whose values change, in the namespaces that have resources.
    pub(crate) fn report_changes(&self, base: Option<&Self>, desired: &Resources, plan: &mut Plan) {
        let Some(base) = base else {
            if plan.compared_with == Baseline::Cluster && !self.keys.is_empty() {
                plan.notes
                    .push("The cluster's Secrets are not read, so changed values need --base.".to_owned());
            }
            return;
        };
        let namespaces: BTreeSet<&String> = desired.keys().map(|id| &id.namespace).collect();
        for (id, new) in self.keys.iter().filter(|(id, _)| namespaces.contains(&id.namespace)) {
            let Some(old) = base.keys.get(id) else { continue };
            let differs =
                |key: &&String| old.get(*key).map(|one| &one.value) != new.get(*key).map(|one| &one.value);
            let keys: BTreeSet<&String> = old.keys().chain(new.keys()).filter(differs).collect();
            if !keys.is_empty() {
                let fields = keys.into_iter().cloned().collect();
                plan.changes.push(Change { fields, ..Change::new(Action::Update, SECRET, &id.path()) });
            }
        }
    }

    /// Reports invalid Secrets, and those that the Mailboxes need and the files lack. There is no `base` if a
    /// missing Secret may be in a file that cannot be read.
    pub(crate) fn report(&mut self, base: Option<&Self>, desired: &Resources, plan: &mut Plan) {
        let is_valid = self.findings.is_empty();
        plan.findings.append(&mut self.findings);
        let mut unseen = BTreeSet::new();
        for (mailbox, secret, _) in
            references(desired).filter(|(_, secret, _)| !self.keys.contains_key(secret))
        {
            if is_valid
                && base.is_some_and(|base| base.keys.contains_key(&secret))
                && !unseen.contains(&secret)
            {
                let message =
                    format!("its {secret} has left the files; make sure that something else creates it");
                let finding = Finding::warning(reason::SECRET_NOT_FOUND, message);
                plan.findings.push(mailbox.locate("spec.passwordSecretRef", finding));
                unseen.insert(secret);
            } else if mailbox.place.is_some() {
                unseen.insert(secret);
            }
        }
        if !unseen.is_empty() {
            plan.notes.push(format!(
                "Password Secrets that are not in the files, and not checked: {}.",
                unseen.len()
            ));
        }
    }
}
