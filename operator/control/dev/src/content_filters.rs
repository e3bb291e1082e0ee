//! The external content filters of a MailCluster: their configuration, and the password of rspamd's controller.

use kube::ResourceExt as _;
use quorumail_core::{
    content_filters_config::rspamd_password, filters_config::FiltersConfig, secret_keys::text,
};
use quorumail_crds::{MailCluster, extension::Extended, mailcluster::Filters};

use crate::{
    DevError,
    resources::Manifests,
    state::{self, State},
};

/// Says which filters are left out because only Kubernetes can run an image.
fn warn_of_images(spec: &Filters) {
    let rspamd = spec.rspamd.as_ref().and_then(|rspamd| rspamd.image.as_ref()).map(|_| "rspamd");
    let clamav = spec.clamav.as_ref().and_then(|clamav| clamav.image.as_ref()).map(|_| "clamav");
    for name in rspamd.into_iter().chain(clamav) {
        tell!(
            "mail is not scanned by {name}: `quorumail dev` cannot run spec.filters.{name}.image; start the filter \
             yourself and set its address instead"
        );
    }
}

/// The `filters` section of the nodes' configuration. Writes the password of rspamd's controller to the state directory.
pub(crate) fn config(
    state: &State,
    cluster: Option<&Extended<MailCluster>>,
    resources: &Manifests,
) -> Result<Option<FiltersConfig>, DevError> {
    let Some(cluster) = cluster else { return Ok(None) };
    cluster.spec.filters.iter().for_each(warn_of_images);
    let mut config = FiltersConfig::of(cluster);
    let rspamd = config.as_mut().and_then(|config| config.rspamd.as_mut());
    if let Some((rspamd, reference)) = rspamd.zip(rspamd_password(cluster)) {
        let secret =
            resources.secrets.get(&(cluster.namespace().unwrap_or_default(), reference.name.clone()));
        let Some(password) = secret.and_then(|secret| text(secret, &reference.key)) else {
            return Err(DevError::Usage(format!(
                "spec.filters.rspamd.passwordSecretRef needs a Secret {} with the key `{}` in the files",
                reference.name, reference.key
            )));
        };
        let path = state.path().join("rspamd-password");
        state::write(&path, password.as_bytes())?;
        rspamd.password_file = Some(path.display().to_string());
    }
    Ok(config)
}
