//! Decides which DKIM keys a domain has, which of them sign, and when they rotate. Pure, except for key generation.
//!
//! A new key's record is published first, and the key signs once that record appears in DNS. The first key of an
//! algorithm signs immediately, because unsigned mail is no better than mail whose record is not published yet. A
//! retired key's record stays for a while, because mail that it signed may still be in transit.

use std::{collections::BTreeSet, fmt, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use jiff::Timestamp;
use quorumail_authentication::{Algorithm, SigningKey};
use quorumail_crds::maildomain::{Dkim, DkimAlgorithm, DnsState};
use quorumail_proto::admin;
use rsa::pkcs8::EncodePrivateKey as _;
use serde::{Deserialize, Serialize};

use crate::directory::DkimKey;

/// RFC 8301 3.2.
const RSA_BITS: usize = 2048;
/// The most keys of a domain. If keys rotate faster than retired ones expire, the next one waits for a free place.
const MAX_KEYS: usize = 16;
/// The most keys that a Secret may hold. The operator never writes more.
const MAX_READ: usize = 4 * MAX_KEYS;

/// A key with its history.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredKey {
    /// Names its record under the domain.
    pub selector: String,
    /// The signing algorithm.
    pub algorithm: DkimAlgorithm,
    /// PKCS #8, base64. Secret.
    private_key: String,
    /// When it was generated.
    pub created: Timestamp,
    /// When it started to sign; `None` while it waits for its DNS record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active: Option<Timestamp>,
    /// When it stopped signing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retired: Option<Timestamp>,
}

impl fmt::Debug for StoredKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoredKey")
            .field("selector", &self.selector)
            .field("algorithm", &self.algorithm)
            .field("active", &self.active)
            .field("retired", &self.retired)
            .finish_non_exhaustive()
    }
}

/// Why keys cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeysError {
    /// The stored keys are invalid, for example after a manual edit.
    #[error("is not in the format that the operator wrote: {0}")]
    Unreadable(String),
    /// Key generation failed.
    #[error("failed to generate a key")]
    NotMade,
}

impl StoredKey {
    /// A new key, which does not sign yet. Takes up to seconds for RSA: call it off the async threads.
    pub fn make(algorithm: DkimAlgorithm, now: Timestamp) -> Result<Self, KeysError> {
        let (letter, private) = match algorithm {
            DkimAlgorithm::Rsa2048 => {
                let key = rsa::PrivateKey::new(&mut rand::rng(), RSA_BITS).map_err(|_| KeysError::NotMade)?;
                let der = key.to_pkcs8_der().map_err(|_| KeysError::NotMade)?;
                ('r', STANDARD.encode(der.as_bytes()))
            }
            DkimAlgorithm::Ed25519 => {
                let random = ring::rand::SystemRandom::new();
                let der = ring::signature::Ed25519KeyPair::generate_pkcs8(&random)
                    .map_err(|_| KeysError::NotMade)?;
                ('e', STANDARD.encode(der.as_ref()))
            }
        };
        // The date is for readability. The random part distinguishes keys of the same day, or of two clusters.
        let selector = format!("{letter}{}-{:06x}", now.strftime("%Y%m%d"), rand::random::<u32>() >> 8);
        let key =
            Self { selector, algorithm, private_key: private, created: now, active: None, retired: None };
        key.signing_key().map(|_| key)
    }

    /// A key that was signing at the time of a backup. Its age is unknown, and counts from `now`.
    pub fn restored(key: &DkimKey, now: Timestamp) -> Self {
        Self {
            selector: key.selector.clone(),
            algorithm: match key.algorithm {
                Algorithm::Rsa => DkimAlgorithm::Rsa2048,
                Algorithm::Ed25519 => DkimAlgorithm::Ed25519,
            },
            private_key: STANDARD.encode(&key.private),
            created: now,
            active: Some(now),
            retired: None,
        }
    }

    /// A key that the mailnodes sign with; `None` if its algorithm is unknown.
    pub fn from_proto(key: admin::DkimKey, now: Timestamp) -> Option<Self> {
        let algorithm = match key.algorithm() {
            admin::dkim_key::Algorithm::Rsa => Algorithm::Rsa,
            admin::dkim_key::Algorithm::Ed25519 => Algorithm::Ed25519,
            admin::dkim_key::Algorithm::Unspecified => return None,
        };
        Some(Self::restored(&DkimKey { selector: key.selector, algorithm, private: key.private_key }, now))
    }

    fn signs(&self) -> bool {
        self.active.is_some() && self.retired.is_none()
    }

    fn waits(&self) -> bool {
        self.active.is_none() && self.retired.is_none()
    }

    fn der(&self) -> Result<Vec<u8>, KeysError> {
        let wrong =
            || KeysError::Unreadable(format!("the key of selector {:?} is not valid base64", self.selector));
        STANDARD.decode(&self.private_key).map_err(|_| wrong())
    }

    fn signing_key(&self) -> Result<SigningKey, KeysError> {
        SigningKey::from_pkcs8(&self.selector, algorithm(self.algorithm), &self.der()?)
            .map_err(|error| KeysError::Unreadable(error.to_string()))
    }

    /// The text of its TXT record.
    pub fn record(&self) -> Result<String, KeysError> {
        Ok(self.signing_key()?.record())
    }
}

fn algorithm(algorithm: DkimAlgorithm) -> Algorithm {
    match algorithm {
        DkimAlgorithm::Rsa2048 => Algorithm::Rsa,
        DkimAlgorithm::Ed25519 => Algorithm::Ed25519,
    }
}

/// Reads keys from the value of a Secret, or a file.
pub fn read(text: &[u8]) -> Result<Vec<StoredKey>, KeysError> {
    // The parser's error could quote a private key.
    let unreadable = |why: &str| KeysError::Unreadable(why.to_owned());
    let keys: Vec<StoredKey> =
        serde_json::from_slice(text).map_err(|_| unreadable("it is not a list of keys"))?;
    if keys.len() > MAX_READ {
        return Err(unreadable("it has too many keys"));
    }
    let selectors: BTreeSet<&str> = keys.iter().map(|key| key.selector.as_str()).collect();
    if selectors.len() != keys.len() {
        return Err(unreadable("it has a duplicate selector"));
    }
    keys.iter().try_for_each(|key| key.signing_key().map(drop))?;
    Ok(keys)
}

/// The text that [`read`] reads.
pub fn write(keys: &[StoredKey]) -> String {
    serde_json::to_string_pretty(keys).expect("keys are what JSON can say")
}

/// The keys that sign now, for the mailnodes.
pub fn signing(keys: &[StoredKey]) -> Vec<DkimKey> {
    let ready = |key: &StoredKey| {
        Some(DkimKey {
            selector: key.selector.clone(),
            algorithm: algorithm(key.algorithm),
            private: key.der().ok()?,
        })
    };
    keys.iter().filter(|key| key.signs()).filter_map(ready).collect()
}

/// The desired state of a domain's keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// The keys to keep, with their updated times.
    pub keys: Vec<StoredKey>,
    /// The keys to generate, each with whether it signs immediately.
    pub make: Vec<(DkimAlgorithm, bool)>,
}

/// Decides which keys to activate, retire, delete and generate. `seen` returns whether a selector's record is in DNS.
pub fn plan(keys: &[StoredKey], spec: &Dkim, seen: impl Fn(&str) -> bool, now: Timestamp) -> Plan {
    let age = |since: Timestamp| Duration::try_from(now.duration_since(since)).unwrap_or_default();
    let overlap = spec.overlap.duration();
    let is_over =
        |key: &StoredKey| key.retired.is_some_and(|retired| key.active.is_none() || age(retired) >= overlap);
    let mut plan = Plan { keys: keys.to_vec(), make: Vec::new() };
    for algorithm in [DkimAlgorithm::Rsa2048, DkimAlgorithm::Ed25519] {
        let wanted = spec.algorithms.contains(&algorithm);
        let mut own: Vec<&mut StoredKey> =
            plan.keys.iter_mut().filter(|key| key.algorithm == algorithm).collect();
        if !wanted {
            // A key that never signed is deleted below, together with the expired ones.
            own.iter_mut().filter(|key| key.retired.is_none()).for_each(|key| key.retired = Some(now));
            continue;
        }
        // The newest waiting key takes over once its record is in DNS, or if no key signs.
        own.sort_by_key(|key| key.created);
        let nothing_signs = !own.iter().any(|key| key.signs());
        let next = own.iter().rposition(|key| key.waits() && (nothing_signs || seen(&key.selector)));
        if let Some(next) = next {
            own[next].active = Some(now);
            for (place, key) in own.iter_mut().enumerate() {
                if place != next && key.retired.is_none() && (key.signs() || place < next) {
                    key.retired = Some(now);
                }
            }
        }
        let due = |key: &&mut StoredKey| {
            let rotation = spec.rotation.duration();
            key.signs() && !rotation.is_zero() && age(key.created) >= rotation
        };
        let is_waiting = own.iter().any(|key| key.waits());
        let has_room = own.iter().filter(|key| !is_over(key)).count() < MAX_KEYS / 2;
        match own.iter().any(|key| key.signs()) {
            false => plan.make.push((algorithm, true)),
            true if own.iter().any(due) && !is_waiting && has_room => plan.make.push((algorithm, false)),
            true => {}
        }
    }
    plan.keys.retain(|key| !is_over(key));
    // Toggling an algorithm can leave too many keys, so the oldest retired ones are deleted early.
    let mut excess = (plan.keys.len() + plan.make.len()).saturating_sub(MAX_KEYS);
    plan.keys.retain(|key| {
        let goes = excess > 0 && key.retired.is_some();
        excess -= usize::from(goes);
        !goes
    });
    plan
}

/// Reactivates keys from a backup if DNS has their records, and certainly none of the current keys of that algorithm.
/// Signed mail thus stays verifiable. Returns `None` if nothing changes.
pub fn adopt(
    keys: &[StoredKey],
    from: &[StoredKey],
    dns: impl Fn(&StoredKey) -> DnsState,
) -> Option<Vec<StoredKey>> {
    let mut adopted = keys.to_vec();
    for key in from.iter().filter(|key| dns(key) == DnsState::Present) {
        let is_alike = |own: &StoredKey| own.algorithm == key.algorithm;
        let stays = |own: &StoredKey| own.selector == key.selector || dns(own) != DnsState::Missing;
        if !adopted.iter().any(|own| is_alike(own) && stays(own)) {
            adopted.retain(|own| !is_alike(own));
            adopted.push(key.clone());
        }
    }
    (adopted != keys).then_some(adopted)
}

/// Generates the keys that a plan calls for. Call it off the async threads.
pub fn carry_out(plan: Plan, now: Timestamp) -> Result<Vec<StoredKey>, KeysError> {
    let mut keys = plan.keys;
    for (algorithm, at_once) in plan.make {
        let key = StoredKey::make(algorithm, now)?;
        keys.push(StoredKey { active: at_once.then_some(now), ..key });
    }
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400;

    fn at(day: i64) -> Timestamp {
        Timestamp::from_second(1_700_000_000 + day * DAY).unwrap()
    }

    fn ed25519() -> Dkim {
        Dkim { algorithms: vec![DkimAlgorithm::Ed25519], ..Dkim::default() }
    }

    fn selectors(keys: &[DkimKey]) -> Vec<&str> {
        keys.iter().map(|key| key.selector.as_str()).collect()
    }

    #[test]
    fn the_first_keys_sign_at_once_one_of_each_algorithm() {
        let keys = carry_out(plan(&[], &Dkim::default(), |_| false, at(0)), at(0)).unwrap();
        let made: Vec<_> = keys.iter().map(|key| (key.algorithm, key.signs())).collect();
        assert_eq!(made, [(DkimAlgorithm::Rsa2048, true), (DkimAlgorithm::Ed25519, true)]);
        assert_eq!(signing(&keys).len(), 2);
        assert!(keys[0].record().unwrap().starts_with("v=DKIM1; k=rsa; p=MII"));
        assert!(keys[0].selector.starts_with("r20231114-"), "{}", keys[0].selector);
        assert_eq!(read(write(&keys).as_bytes()).unwrap(), keys);
        // The next plan changes nothing.
        assert_eq!(plan(&keys, &Dkim::default(), |_| false, at(1)), Plan { keys, make: vec![] });
    }

    #[test]
    fn a_key_is_replaced_once_the_new_ones_record_is_seen_and_its_own_stays_for_the_overlap() {
        let first = carry_out(plan(&[], &ed25519(), |_| false, at(0)), at(0)).unwrap();
        let before = plan(&first, &ed25519(), |_| true, at(179));
        assert!(before.make.is_empty() && before.keys == first);
        // The new key is published, and does not sign until its record appears, however long that takes.
        let both = carry_out(plan(&first, &ed25519(), |_| true, at(180)), at(180)).unwrap();
        assert_eq!(selectors(&signing(&both)), [first[0].selector.as_str()]);
        let waiting = plan(&both, &ed25519(), |selector| selector == first[0].selector, at(400));
        assert_eq!(waiting, Plan { keys: both.clone(), make: vec![] });
        let taken = plan(&both, &ed25519(), |_| true, at(401));
        assert_eq!(selectors(&signing(&taken.keys)), [both[1].selector.as_str()]);
        assert_eq!(taken.keys.len(), 2);
        assert_eq!(plan(&taken.keys, &ed25519(), |_| true, at(407)).keys.len(), 2);
        assert_eq!(plan(&taken.keys, &ed25519(), |_| true, at(408)).keys.len(), 1);
    }

    #[test]
    fn keys_that_are_replaced_every_day_stay_as_few_as_can_be_read() {
        let spec = Dkim { rotation: "1d".parse().unwrap(), ..ed25519() };
        let (mut keys, mut made) = (Vec::new(), 0);
        for day in 0..40 {
            let plan = plan(&keys, &spec, |_| true, at(day));
            made += plan.make.len();
            keys = carry_out(plan, at(day)).unwrap();
            assert!(keys.len() <= MAX_KEYS / 2, "{} keys on day {day}", keys.len());
            assert_eq!(signing(&keys).len(), 1);
        }
        assert!(made > 20, "{made} keys were made");
        // In addition, one algorithm is toggled every hour.
        for hour in 0..40 {
            let algorithms = if hour % 2 == 0 { Dkim::default().algorithms } else { spec.algorithms.clone() };
            let spec = Dkim { algorithms, ..spec.clone() };
            let now = at(40) + jiff::SignedDuration::from_hours(hour);
            let mut plan = plan(&keys, &spec, |_| true, now);
            // RSA keys are slow to generate, so Ed25519 keys stand in for them.
            let wanted = std::mem::take(&mut plan.make);
            keys = plan.keys;
            for (algorithm, at_once) in wanted {
                let key = StoredKey::make(DkimAlgorithm::Ed25519, now).unwrap();
                keys.push(StoredKey { algorithm, active: at_once.then_some(now), ..key });
            }
            assert!(keys.len() <= MAX_KEYS, "{} keys in hour {hour}", keys.len());
        }
    }

    #[test]
    fn an_algorithm_that_is_not_wanted_any_more_signs_no_more() {
        let keys = carry_out(plan(&[], &Dkim::default(), |_| false, at(0)), at(0)).unwrap();
        let left = plan(&keys, &ed25519(), |_| true, at(1));
        assert_eq!(left.keys.len(), 2);
        assert_eq!(selectors(&signing(&left.keys)), [keys[1].selector.as_str()]);
        let none = Dkim { algorithms: vec![], ..Dkim::default() };
        assert!(signing(&plan(&keys, &none, |_| true, at(1)).keys).is_empty());
        // Once the algorithm is enabled again, it gets a new key immediately.
        let again = plan(&left.keys, &Dkim::default(), |_| true, at(2));
        assert_eq!(again.make, [(DkimAlgorithm::Rsa2048, true)]);
    }

    #[test]
    fn keys_of_a_backup_sign_again_only_where_dns_has_them_and_not_those_made_since() {
        let make = |day| carry_out(plan(&[], &Dkim::default(), |_| false, at(day)), at(day)).unwrap();
        let (before, since) = (make(0), make(5));
        let from: Vec<_> = signing(&before).iter().map(|key| StoredKey::restored(key, at(6))).collect();
        let dns = |old: DnsState, new: DnsState| {
            let is_old = |key: &StoredKey| before.iter().any(|known| known.selector == key.selector);
            move |key: &StoredKey| if is_old(key) { old } else { new }
        };
        use DnsState::{Mismatch, Missing, Present, Unknown};
        let adopted = adopt(&since, &from, dns(Present, Missing)).unwrap();
        let records = |keys: &[StoredKey]| keys.iter().map(|key| key.record().unwrap()).collect::<Vec<_>>();
        assert_eq!(records(&adopted), records(&before));
        assert_eq!(selectors(&signing(&adopted)), selectors(&signing(&before)));
        assert_eq!(read(write(&adopted).as_bytes()).unwrap(), adopted);
        assert_eq!(plan(&adopted, &Dkim::default(), |_| false, at(7)).make, []);
        assert_eq!(adopt(&adopted, &from, dns(Present, Missing)), None, "again");
        for (old, new) in [
            (Present, Present),
            (Present, Unknown),
            (Present, Mismatch),
            (Missing, Missing),
            (Unknown, Missing),
        ] {
            assert_eq!(adopt(&since, &from, dns(old, new)), None, "{old:?} {new:?}");
        }
    }

    #[test]
    fn keys_are_never_printed() {
        let keys = carry_out(plan(&[], &ed25519(), |_| false, at(0)), at(0)).unwrap();
        let text = format!("{keys:?} {:?}", signing(&keys));
        assert!(!text.contains(&keys[0].private_key), "{text}");
        let broken = write(&keys).replace(&keys[0].private_key[..8], "AAAAAAAA");
        let error = read(broken.as_bytes()).unwrap_err().to_string();
        assert!(!error.contains(&keys[0].private_key[8..]), "{error}");
        assert!(read(b"[{}]").is_err());
    }
}
