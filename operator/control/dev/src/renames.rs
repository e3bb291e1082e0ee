//! Carries out the renames that the files ask for. Generated passwords and DKIM keys are kept by name, so they move too.

use std::{borrow::Cow, collections::BTreeMap, path::Path};

use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_core::accounts::{
    Members,
    renames::{Rename, Renames},
};

use crate::{
    apply::ApplyError,
    resources::Resources,
    state::{self, StateError},
    tenants,
};

/// The resources under the names that the directory has for them.
pub(crate) async fn resolve<'a>(
    client: &AdminClient,
    resources: &'a Resources,
) -> Result<(Cow<'a, Resources>, Renames), AdminError> {
    let history = client.renames().await?.entries;
    if history.is_empty() && !Renames::are_declared(&resources.domains, &resources.mailboxes) {
        return Ok((Cow::Borrowed(resources), Renames::default()));
    }
    let listing = client.list_directory_with_deleted().await?;
    let mut copy = resources.clone();
    let tenancy = tenants::tenancy(resources);
    let mut members =
        Members { tenancy, domains: copy.domains, mailboxes: copy.mailboxes, lists: copy.lists };
    let renames = Renames::resolve(&mut members, &listing, &history, resources.problems.is_empty());
    (copy.domains, copy.mailboxes, copy.lists) = (members.domains, members.mailboxes, members.lists);
    Ok((Cow::Owned(copy), renames))
}

/// Makes the calls that are due, and returns how many succeeded.
pub(crate) async fn carry_out(
    client: &AdminClient,
    dir: &Path,
    renames: &mut Renames,
) -> Result<usize, ApplyError> {
    let mut done = 0;
    for rename in renames.take_due() {
        // Copied first, so that the secrets are found under either name after a crash.
        move_secrets(dir, &rename, false)?;
        match client.rename(&rename.from, &rename.to).await? {
            Ok(()) => {
                move_secrets(dir, &rename, true)?;
                done += 1;
            }
            Err(why) => renames.refused(&rename, why),
        }
    }
    Ok(done)
}

fn move_secrets(dir: &Path, rename: &Rename, remove: bool) -> Result<(), StateError> {
    if !rename.changes_name {
        return Ok(());
    }
    if let Some(passwords) = moved(&state::credentials(dir)?, rename, remove) {
        state::save_credentials(dir, &passwords)?;
    }
    moved(&state::dkim_keys(dir)?, rename, remove).map_or(Ok(()), |keys| state::save_dkim_keys(dir, &keys))
}

/// The map with the renamed entries under their new names; `None` if nothing changes.
fn moved<T: Clone + PartialEq>(
    before: &BTreeMap<String, T>,
    rename: &Rename,
    remove: bool,
) -> Option<BTreeMap<String, T>> {
    let mut after = before.clone();
    for (name, value) in before {
        let start = name.strip_suffix(&rename.from).filter(|start| start.is_empty() || start.ends_with('@'));
        let Some(start) = start else { continue };
        after.insert(format!("{start}{}", rename.to), value.clone());
        if remove {
            after.remove(name);
        }
    }
    (after != *before).then_some(after)
}
