//! Converts the additional fields of a spec to the additional settings of the admin API, and back.
//!
//! These conversions are the only code that names such a setting on its way to the mailnodes. Plans, revisions,
//! requests and restores carry it encoded, at the end of [`Owner::extension`].

use quorumail_client::ownership::Owner;
use quorumail_crds::{
    extension::{Extensible, merged, spec_extension},
    mailbox::MailboxSpecExtension,
    maildomain::MailDomainSpecExtension,
    mailinglist::MailingListSpecExtension,
};
use quorumail_proto::admin::{DomainExtension, ListExtension, MailboxExtension};
use serde_json::Value;

pub(crate) fn encode_domain(_spec: MailDomainSpecExtension) -> Vec<u8> {
    DomainExtension::default().to_extension()
}

pub(crate) fn encode_list(_spec: MailingListSpecExtension) -> Vec<u8> {
    ListExtension::default().to_extension()
}

pub(crate) fn encode_mailbox(_spec: MailboxSpecExtension) -> Vec<u8> {
    MailboxExtension::default().to_extension()
}

/// The inverse of [`encode_mailbox`]. Only a Mailbox is ever rebuilt from the directory.
fn mailbox_spec(_settings: MailboxExtension) -> MailboxSpecExtension {
    MailboxSpecExtension::default()
}

/// Appends the additional settings of a resource to the extension of its desired state.
pub(crate) fn append<K: Extensible>(
    owner: &mut Owner,
    resource: &K,
    encode: fn(K::SpecExtension) -> Vec<u8>,
) {
    let extension = [owner.extension(), encode(spec_extension(resource)).as_slice()].concat();
    *owner = std::mem::take(owner).with_extension(extension);
}

/// Adds the encoded additional settings of a deleted mailbox to the manifest that recreates it.
pub fn add_to_manifest(mailbox: &mut Value, extension: &[u8]) {
    mailbox["spec"] = merged(&mailbox["spec"], &mailbox_spec(MailboxExtension::from_extension(extension)));
}

#[cfg(test)]
mod tests {
    use quorumail_crds::{BackupPolicy, extension::Extended};
    use serde_json::json;

    use super::*;

    #[test]
    fn every_additional_field_of_a_mailbox_comes_back_from_its_settings() {
        // Set each field of `MailboxSpecExtension` here.
        let fields = json!({});
        let mut manifest = json!({"spec": {}});
        add_to_manifest(&mut manifest, &encode_mailbox(serde_json::from_value(fields.clone()).unwrap()));
        assert_eq!(manifest["spec"], fields);
    }

    #[test]
    fn the_additional_fields_of_a_resource_follow_its_released_settings() {
        let text = "{apiVersion: quorumail.io/v1alpha1, kind: BackupPolicy, metadata: {name: p}, spec: {
            schedule: '@daily', target: {}, encryptionKeySecretRef: {name: key},
            retention: {credentialsSecretRef: {name: additional}}}}";
        let policy = serde_yaml::from_str::<Extended<BackupPolicy>>(text).unwrap().into_resource();
        let mut owner = Owner::new(Some("team".to_owned())).with_extension(b"released ".to_vec());
        append(&mut owner, &policy, |spec| spec.retention.credentials_secret_ref.unwrap().name.into_bytes());
        assert_eq!(owner.extension(), b"released additional");
        assert!(owner.is_tenant());
    }
}
