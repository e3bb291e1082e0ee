//! Checks `Mailbox.spec.shares` as the API server does.

use kube::core::Selector;
use quorumail_crds::sharing::{Share, ShareRole};

use crate::check::{ADDRESS, advice, is_address};

const MAX_SHARES: usize = 64;
const MAX_FOLDER_CHARS: usize = 512;

/// The problems of a Mailbox's shares.
pub(crate) fn shares(shares: &[Share]) -> Vec<String> {
    let too_many = (shares.len() > MAX_SHARES)
        .then(|| format!("spec.shares may have at most {MAX_SHARES} entries; use a selector"));
    let each = shares.iter().enumerate().filter_map(|(index, share)| {
        problem(share).map(|problem| format!("spec.shares[{index}]: {problem}"))
    });
    too_many.into_iter().chain(each).collect()
}

fn problem(share: &Share) -> Option<String> {
    if let Some(address) = share.address.as_ref().filter(|address| !is_address(address)) {
        return Some(format!("address {address:?} {}", advice(address, ADDRESS)));
    }
    if let Some(Err(error)) = share.selector.clone().map(Selector::try_from) {
        return Some(format!("selector: {error}"));
    }
    let all = ShareRole::Manager.rights();
    let is_rights = |rights: &String| {
        rights.len() <= all.len()
            && rights.matches('l').count() == 1
            && rights.chars().all(|c| all.contains(c))
    };
    let is_folder = |name: &String| {
        name.chars().count() <= MAX_FOLDER_CHARS
            && !name.split('/').any(str::is_empty)
            && !name.contains(|c: char| c.is_ascii_control())
    };
    let rules = [
        (
            share.address.is_some() != share.selector.is_some(),
            "a share needs either address or selector: set one of them",
        ),
        (
            share.role.is_none() || share.rights.is_none(),
            "a share cannot have both role and rights: remove one of them",
        ),
        (
            share.role.is_some() || share.rights.is_some() || share.send_as,
            "a share must grant something: set role, rights or sendAs",
        ),
        (share.rights.iter().all(is_rights), "rights must be letters out of lrswipkxtea, and include l"),
        (share.folder.iter().all(is_folder), "folder must be the name of a folder, as in Projects/2025"),
    ];
    rules.into_iter().find(|(holds, _)| !holds).map(|(_, message)| message.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_names_its_grantees_and_grants_something() {
        let problem = |yaml: &str| problem(&serde_yaml::from_str(yaml).unwrap());
        for yaml in ["{address: b@x.org, role: Reader, folder: A/b}", "{selector: {}, sendAs: true}"] {
            assert_eq!(problem(yaml), None, "{yaml}");
        }
        for (yaml, expected) in [
            ("{role: Reader}", "either address or selector"),
            ("{address: b@x.org, selector: {}, role: Reader}", "either address or selector"),
            ("{address: b@x.org}", "must grant something"),
            ("{address: b@x.org, role: Reader, rights: lr}", "both role and rights"),
            ("{address: b@x.org, rights: rs}", "include l"),
            ("{address: b@x.org, role: Reader, folder: A/}", "name of a folder"),
            ("{address: Bob, role: Reader}", "local-part@domain"),
        ] {
            assert!(problem(yaml).is_some_and(|problem| problem.contains(expected)), "{yaml}");
        }
    }
}
