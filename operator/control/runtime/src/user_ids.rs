//! Platforms that assign user and group ids to pods, as OpenShift does.

use k8s_openapi::api::core::v1::PodTemplateSpec;

/// Removes the fixed ids, which such a platform rejects. Its admission fills in all three.
pub fn leave_to_platform(template: &mut PodTemplateSpec) {
    if let Some(context) = template.spec.as_mut().and_then(|pod| pod.security_context.as_mut()) {
        (context.run_as_user, context.run_as_group, context.fs_group) = (None, None, None);
    }
}
