//! The pod of an operator-run rspamd. Pure.
//!
//! There is one pod, which keeps its Bayes classifier in SQLite on a volume. Settings that the operator depends on are
//! in `override.d`; defaults are in `local.d`, where the files of the user's ConfigMap replace them.

use k8s_openapi::{
    api::core::v1::{
        ConfigMapProjection, Container, EnvVar, EnvVarSource, KeyToPath, PersistentVolumeClaim,
        PersistentVolumeClaimSpec, PersistentVolumeClaimVolumeSource, PodSpec, ProjectedVolumeSource, Secret,
        SecretKeySelector, Volume, VolumeProjection, VolumeResourceRequirements,
    },
    apimachinery::pkg::api::resource::Quantity,
};
use quorumail_crds::MailCluster;

use super::workload::{Workload, container, empty_dir, metadata, name, requests, with_probes};

pub(super) const APP: &str = "rspamd";
pub(super) const SCAN_PORT: u16 = 11333;
pub(super) const CONTROLLER_PORT: u16 = 11334;
pub(super) const PASSWORD_KEY: &str = "password";
/// The user of rspamd's official image.
const USER: i64 = 11_333;
const VOLUME_SIZE: &str = "1Gi";
const START: &str =
    "rspamadm lua --batch --script /etc/rspamd/override.d/create-classifier.lua; exec rspamd --no-fork";

const OVERRIDES: [(&str, &str); 6] = [
    ("create-classifier.lua", include_str!("create-classifier.lua")),
    ("options.inc", "pidfile = \"/tmp/rspamd.pid\";\n"),
    ("logging.inc", "type = \"console\";\n"),
    ("worker-normal.inc", "bind_socket = \"*:11333\";\n"),
    // rspamd expands the template from the variable RSPAMD_PASSWORD.
    ("worker-controller.inc", "bind_socket = \"*:11334\";\npassword = \"{= env.PASSWORD =}\";\n"),
    ("worker-proxy.inc", "enabled = false;\n"),
];
const DEFAULTS: [(&str, &str); 1] = [("classifier-bayes.conf", include_str!("classifier-bayes.conf"))];

pub(super) fn workload(cluster: &MailCluster) -> Option<Workload> {
    let spec = cluster.spec.filters.as_ref()?.rspamd.as_ref()?;
    let own = name(cluster, APP);
    let mounts = [
        ("override", "/etc/rspamd/override.d"),
        ("local", "/etc/rspamd/local.d"),
        ("data", "/var/lib/rspamd"),
        ("tmp", "/tmp"),
    ];
    let password = SecretKeySelector { name: own.clone(), key: PASSWORD_KEY.to_owned(), optional: None };
    let rspamd = Container {
        env: Some(vec![EnvVar {
            name: "RSPAMD_PASSWORD".to_owned(),
            value: None,
            value_from: Some(EnvVarSource { secret_key_ref: Some(password), ..EnvVarSource::default() }),
        }]),
        resources: Some(spec.resources.clone().unwrap_or_else(|| requests("100m", "512Mi"))),
        ..container(APP, spec.image.as_deref()?, &["/bin/sh", "-c", START], &mounts)
    };
    // Of two sources with the same file, the later one wins.
    let mut local = vec![files(&own, Some(&DEFAULTS))];
    local.extend(spec.config_map_name.as_deref().map(|name| files(name, None)));
    let data = Volume {
        name: "data".to_owned(),
        persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
            claim_name: own.clone(),
            read_only: None,
        }),
        ..Volume::default()
    };
    let overrides = projected("override", vec![files(&own, Some(&OVERRIDES))]);
    let config = OVERRIDES.iter().chain(&DEFAULTS);
    Some(Workload {
        app: APP,
        ports: &[("scan", SCAN_PORT), ("controller", CONTROLLER_PORT)],
        replicas: 1,
        strategy: "Recreate",
        user: USER,
        config: config.map(|(file, text)| ((*file).to_owned(), (*text).to_owned())).collect(),
        pod: PodSpec {
            containers: vec![with_probes(rspamd, SCAN_PORT)],
            volumes: Some(vec![overrides, projected("local", local), data, empty_dir("tmp")]),
            ..PodSpec::default()
        },
    })
}

/// Some files of a ConfigMap, or all.
fn files(config_map: &str, only: Option<&[(&str, &str)]>) -> VolumeProjection {
    let item = |(file, _): &(&str, &str)| KeyToPath {
        key: (*file).to_owned(),
        path: (*file).to_owned(),
        mode: None,
    };
    let items = only.map(|files| files.iter().map(item).collect());
    VolumeProjection {
        config_map: Some(ConfigMapProjection { name: config_map.to_owned(), items, optional: None }),
        ..VolumeProjection::default()
    }
}

fn projected(name: &str, sources: Vec<VolumeProjection>) -> Volume {
    Volume {
        name: name.to_owned(),
        projected: Some(ProjectedVolumeSource { sources: Some(sources), default_mode: None }),
        ..Volume::default()
    }
}

/// A Secret with a new password for the controller.
pub(super) fn password(cluster: &MailCluster) -> Secret {
    Secret {
        metadata: metadata(cluster, APP),
        string_data: Some([(PASSWORD_KEY.to_owned(), format!("{:032x}", rand::random::<u128>()))].into()),
        ..Secret::default()
    }
}

pub(super) fn claim(cluster: &MailCluster) -> PersistentVolumeClaim {
    let spec = PersistentVolumeClaimSpec {
        access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
        storage_class_name: cluster.spec.storage.storage_class_name.clone(),
        resources: Some(VolumeResourceRequirements {
            requests: Some([("storage".to_owned(), Quantity(VOLUME_SIZE.to_owned()))].into()),
            limits: None,
        }),
        ..PersistentVolumeClaimSpec::default()
    };
    PersistentVolumeClaim { metadata: metadata(cluster, APP), spec: Some(spec), status: None }
}
