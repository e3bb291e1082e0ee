//! The text of the two files and of the next steps. The settings of each platform follow docs/how-to/platforms.md.

use quorumail_backup::Provider;
use quorumail_core::{public_addresses::FIXED_ADDRESS_ANNOTATION, secret_keys::CA};
use quorumail_desk::manifest;
use serde_json::{Map, Value, json};

use super::{
    PLACEHOLDER, RESOURCES_FILE, SECRETS_FILE,
    plan::{Address, BLOCK_LISTS, Bucket, Plan, Platform},
};

const KEY_SECRET: &str = "backup-key";
const CREDENTIALS_SECRET: &str = "backup-credentials";
const CA_SECRET: &str = "backup-ca";
const RELAY_SECRET: &str = "relay";
const POLICY: &str = "nightly";
/// The prefix of the annotations for the load balancers of AWS and Azure.
const ANNOTATION: &str = "service.beta.kubernetes.io";

/// The text as a YAML string, in quotes if it could be read as something else.
fn scalar(text: &str) -> String {
    manifest::documents(&[Value::from(text)]).trim_end().to_owned()
}

/// Each line of the text, indented and with a line break.
fn indented(spaces: usize, text: &str) -> String {
    let margin = " ".repeat(spaces);
    text.lines().map(|line| format!("{margin}{line}\n")).collect()
}

/// The start of a document, up to its fields.
fn head(plan: &Plan, version: &str, kind: &str, name: &str) -> String {
    let (name, namespace) = (scalar(name), scalar(&plan.namespace));
    format!("apiVersion: {version}\nkind: {kind}\nmetadata: {{name: {name}, namespace: {namespace}}}\n")
}

fn resource(plan: &Plan, kind: &str, name: &str, spec: &str) -> String {
    format!("{}spec:\n{}", head(plan, "quorumail.io/v1alpha1", kind, name), indented(2, spec))
}

fn secret(plan: &Plan, comment: &str, name: &str, values: &[(&str, String)]) -> String {
    // The user's own value may need the quotes.
    let quoted = |value: &str| if value == PLACEHOLDER { format!("'{value}'") } else { scalar(value) };
    let values: String = values.iter().map(|(key, value)| format!("  {key}: {}\n", quoted(value))).collect();
    format!("# {comment}\n{}stringData:\n{values}", head(plan, "v1", "Secret", name))
}

/// The file for Git.
pub(super) fn resources(plan: &Plan) -> String {
    let Plan { domain, .. } = plan;
    let [postmaster, abuse] = ["postmaster", "abuse"].map(|local| scalar(&format!("{local}@{domain}")));
    let senders = match plan.relay {
        Some(_) => "# spf: {include: [_spf.relay.example]}  # the SPF record of your relay",
        None => {
            "# spf: {addresses: [192.0.2.25]}  # the addresses that your mail leaves from: nodes or a NAT gateway"
        }
    };
    let domain_spec = format!(
        "\
domain: {name}
# If other systems send as this domain too, start with policy None, and read `quorumail domain reports`.
dmarc: {{policy: Reject, rua: {postmaster}}}
{senders}",
        name = scalar(domain),
    );
    let mailbox =
        resource(plan, "Mailbox", "postmaster", &format!("address: {postmaster}\naliases: [{abuse}]"));
    let mut documents = vec![
        namespace(plan),
        resource(plan, "MailCluster", &plan.cluster, &cluster_spec(plan)),
        resource(plan, "MailDomain", &domain.replace('.', "-"), &domain_spec),
        format!(
            "# Add a Mailbox for each user. Its generated password is in the Secret NAME-credentials.\n{mailbox}"
        ),
        resource(plan, "BackupPolicy", POLICY, &policy_spec(&plan.bucket)),
    ];
    let ca = plan.bucket.ca.clone();
    documents.extend(
        ca.map(|pem| secret(plan, "The object store's CA, which is public.", CA_SECRET, &[(CA, pem)])),
    );
    format!(
        "# The mail service of {domain}. Keep this file in Git; its Secrets are in {SECRETS_FILE}.\n{}",
        documents.join("---\n")
    )
}

fn namespace(plan: &Plan) -> String {
    let gates = match plan.platform {
        Platform::Aws => {
            "    elbv2.k8s.aws/pod-readiness-gate-inject: enabled  # updates wait for the load balancer\n"
        }
        Platform::AwsAuto => {
            "    eks.amazonaws.com/pod-readiness-gate-inject: enabled  # updates wait for the load balancer\n"
        }
        _ => "",
    };
    format!(
        "\
apiVersion: v1
kind: Namespace
metadata:
  name: {name}
  labels:
    pod-security.kubernetes.io/enforce: restricted
{gates}  # Deleting the namespace deletes its volumes and all mail, so neither Flux nor Argo CD may do it.
  annotations:
    kustomize.toolkit.fluxcd.io/prune: disabled
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
",
        name = scalar(&plan.namespace),
    )
}

fn cluster_spec(plan: &Plan) -> String {
    let (class, delay) = match plan.platform {
        Platform::Aws => (
            "  storageClassName: gp3  # create it, with the provisioner ebs.csi.aws.com\n",
            ", shutdownDelay: 2m",
        ),
        Platform::AwsAuto => (
            "  storageClassName: gp3  # create it, with the provisioner ebs.csi.eks.amazonaws.com\n",
            ", shutdownDelay: 2m",
        ),
        _ => ("", ""),
    };
    let txt_format = match (plan.platform, &plan.address) {
        (Platform::Aws | Platform::AwsAuto | Platform::Gcp, Address::ExternalDns) => {
            "externalDns: {txtFormat: Quoted}  # for Route 53 and Cloud DNS; most other providers need Plain\n"
        }
        _ => "",
    };
    format!(
        "\
nodes: 3
hostname: {hostname}
# Without data, the cluster recovers from this policy's bucket. If the bucket has no backup, it starts empty.
recoverFrom: {{backupPolicy: {POLICY}}}
storage:
  size: 20Gi  # each of the three nodes stores all mail
{class}update: {{keepRollback: 3d{delay}}}
removals: {{deferFor: 24h}}  # senders retry a removed address for a day, so a revert loses no mail
service:
{service}{txt_format}tls:
  issuerRef: {{kind: {kind}, name: {issuer}}}  # without cert-manager, use secretName instead
smtp:
  dmarc: Enforce  # rejects forged mail
{limit}{relay}{monitoring}filters:
  rspamd: {{image: \"rspamd/rspamd:4\"}}
  clamav: {{image: \"clamav/clamav-debian:1.4\"}}  # two pods with 2Gi of memory each",
        hostname = scalar(&plan.hostname),
        service = indented(2, &service(plan).join("\n")),
        kind = scalar(&plan.issuer.0),
        issuer = scalar(&plan.issuer.1),
        limit = indented(2, &plan.sending_limit.map(sending_limit).unwrap_or_default()),
        relay = indented(2, &relay(plan)),
        monitoring = indented(0, &monitoring(plan)),
    )
}

fn sending_limit(limit: u32) -> String {
    format!(
        "sendingLimits: {{recipientsPerHour: {limit}}}  # per account; more is held, as after a stolen password"
    )
}

/// The line of `spec.monitoring`; a comment if it would be useful and no list was chosen.
fn monitoring(plan: &Plan) -> String {
    let line = |lists: &str| format!("monitoring: {{blockLists: {{lists: [{}]}}}}", lists.replace(',', ", "));
    match plan.block_lists.as_slice() {
        [] if plan.relay.is_some() => String::new(),
        [] => format!("# {}  # alerts if you are listed", line(BLOCK_LISTS)),
        lists => {
            format!("{}  # add `addresses` unless mail leaves from the hostname's", line(&lists.join(",")))
        }
    }
}

/// The lines of `spec.service`.
fn service(plan: &Plan) -> Vec<String> {
    let (mut fields, mut annotations) = (Vec::new(), Vec::new());
    let mut field = |line: &str| fields.push(line.to_owned());
    let mut annotate = |prefix: &str, name: &str, value: &str| {
        annotations.push(format!("  {prefix}/{name}: {}", scalar(value)))
    };
    field("type: LoadBalancer");
    field(
        "externalTrafficPolicy: Local  # keeps client addresses; a proxying load balancer needs proxyProtocol",
    );
    match plan.platform {
        Platform::Aws | Platform::AwsAuto => {
            field(match plan.platform {
                Platform::Aws => "loadBalancerClass: service.k8s.aws/nlb",
                _ => "loadBalancerClass: eks.amazonaws.com/nlb",
            });
            // Otherwise a zone's address is dead while the mailnode of that zone is down.
            annotate(ANNOTATION, "aws-load-balancer-attributes", "load_balancing.cross_zone.enabled=true");
            annotate(ANNOTATION, "aws-load-balancer-scheme", "internet-facing");
            annotate(ANNOTATION, "aws-load-balancer-nlb-target-type", "ip");
            annotate(
                ANNOTATION,
                "aws-load-balancer-target-group-attributes",
                "preserve_client_ip.enabled=true",
            );
        }
        Platform::Azure => annotate(ANNOTATION, "azure-load-balancer-tcp-idle-timeout", "30"),
        Platform::K3s => {
            field("# Traefik has ports 80 and 443. For webmail, route them to the Service NAME-internal.");
            field("ports: [smtp, submission, submissions, imap, imaps]");
        }
        Platform::Gcp | Platform::Openshift | Platform::Other => {}
    }
    match &plan.address {
        // Which of the two it reads depends on its version.
        Address::ExternalDns => {
            annotate("external-dns.kubernetes.io", "hostname", &plan.hostname);
            annotate("external-dns.alpha.kubernetes.io", "hostname", &plan.hostname);
        }
        // ServiceLB listens on the nodes' own addresses, so there is none to request.
        Address::Ip(ip) if plan.platform == Platform::K3s => {
            annotations.push(format!("  {FIXED_ADDRESS_ANNOTATION}: \"{ip}\""));
        }
        Address::Ip(ip) => {
            field(&format!("loadBalancerIP: \"{ip}\""));
            if ip.is_ipv6() {
                field("ipFamilies: [IPv6]");
            }
        }
        Address::ElasticIps(ids) => annotate(ANNOTATION, "aws-load-balancer-eip-allocations", ids),
        Address::AzureIp { group, name } => {
            annotate(ANNOTATION, "azure-load-balancer-resource-group", group);
            annotate(ANNOTATION, "azure-pip-name", name);
        }
    }
    if !annotations.is_empty() {
        fields.push("annotations:".to_owned());
    }
    [fields, annotations].concat()
}

/// The lines of `spec.smtp` for the relay.
fn relay(plan: &Plan) -> String {
    let Some((host, port)) = &plan.relay else { return String::new() };
    let relay =
        format!("relay: {{host: {}, port: {port}, secretRef: {{name: {RELAY_SECRET}}}}}", scalar(host));
    // Azure Communication Services accepts only registered senders.
    match host.as_str() {
        "smtp.azurecomm.net" => {
            format!("{relay}\nrelayBounceSender: {}", scalar(&format!("postmaster@{}", plan.domain)))
        }
        _ => relay,
    }
}

fn policy_spec(bucket: &Bucket) -> String {
    let (provider, name_field) = match bucket.provider {
        Provider::Azure => ("azure", "container"),
        Provider::Gcs => ("gcs", "bucket"),
        _ => ("s3", "bucket"),
    };
    let fields = [
        ("endpoint", json!(bucket.endpoint)),
        ("region", json!(bucket.region)),
        ("account", json!(bucket.account)),
        (name_field, json!(bucket.name)),
        ("prefix", json!(Some(&bucket.prefix).filter(|prefix| !prefix.is_empty()))),
        ("credentialsSecretRef", json!({"name": CREDENTIALS_SECRET})),
        ("caSecretRef", json!(bucket.ca.as_ref().map(|_| json!({"name": CA_SECRET})))),
    ];
    let given = fields.into_iter().filter(|(_, value)| !value.is_null());
    let fields: Map<String, Value> = given.map(|(name, value)| (name.to_owned(), value)).collect();
    format!(
        "\
schedule: \"0 3 * * *\"  # UTC
continuous: {{maxLag: 1m}}  # the archive between backups: a disaster loses at most this much mail
rehearsal: {{schedule: \"0 5 1 * *\"}}  # restores the newest backup into a temporary cluster every month
includeSecrets: true  # so that a recovery can show the generated passwords again
encryptionKeySecretRef: {{name: {KEY_SECRET}}}
target:
  {provider}:
{}",
        indented(4, &manifest::documents(&[Value::Object(fields)]))
    )
}

/// The file that stays out of Git.
pub(super) fn secrets(plan: &Plan, key: &str, credentials: &[(&str, String)]) -> String {
    let mut documents = vec![
        secret(plan, "Without this key, the backups cannot be read.", KEY_SECRET, &[("key", key.to_owned())]),
        secret(
            plan,
            "They must allow listing, reading, writing and deleting in the bucket.",
            CREDENTIALS_SECRET,
            credentials,
        ),
    ];
    if plan.relay.is_some() {
        let login = ["username", "password"].map(|key| (key, PLACEHOLDER.to_owned()));
        documents.push(secret(plan, "The login at the relay.", RELAY_SECRET, &login));
    }
    format!("# Keep this file out of Git, and keep a copy outside Kubernetes.\n{}", documents.join("---\n"))
}

/// The next steps, given the text of the two files. Their commands are those of docs/how-to/install.md.
pub(super) fn steps(plan: &Plan, resources: &str, secrets: &str) -> Vec<String> {
    let Plan { hostname, namespace, cluster, .. } = plan;
    let files = [(RESOURCES_FILE, resources), (SECRETS_FILE, secrets)];
    let incomplete: Vec<&str> =
        files.iter().filter(|(_, text)| text.contains(PLACEHOLDER)).map(|(file, _)| *file).collect();
    let complete =
        format!("Put your own values in place of each `{PLACEHOLDER}` in {}.", incomplete.join(" and "));
    let dns = match plan.address {
        Address::ExternalDns => {
            "external-dns publishes the DNS records. List those that are still missing:".to_owned()
        }
        Address::ElasticIps(_) => {
            format!("Point {hostname} at the Elastic IPs, and publish these DNS records:")
        }
        _ => "Publish these DNS records:".to_owned(),
    };
    let senders = match plan.relay {
        Some(_) => "the SPF record of your relay",
        None => "the addresses that your mail leaves from.\nAsk your provider to set their reverse DNS",
    };
    let (kind, issuer) = (&plan.issuer.0, scalar(&plan.issuer.1));
    let solver = match plan.platform {
        Platform::K3s => "Traefik has port 80, so it may use an HTTP-01 or a DNS-01 solver.",
        _ => "With Let's Encrypt it needs a DNS-01 solver: the mail Service answers no HTTP-01 challenge.",
    };
    let steps = [
        format!("In {RESOURCES_FILE}, set spf of the MailDomain to {senders}."),
        format!(
            "Keep a copy of {SECRETS_FILE} outside Kubernetes and out of Git.\n\
             It holds the backup key, which cannot be regenerated; without it, the backups are lost."
        ),
        format!(
            "Install the operator. It needs cert-manager and, for the monitoring, the Prometheus Operator.\n\
             Replace OWNER/NAME with the GitHub repository from which you downloaded this release, in lower case.\n\
             If you built it from source, there is no published chart. Push the image to your registry\n\
             (docs/how-to/install-from-source.md), and replace the oci:// address and --version with\n\
             `charts/quorumail --set image.repository=REGISTRY/quorumail,image.tag={}`.\n\n{}",
            env!("CARGO_PKG_VERSION"),
            indented(4, &helm_command(plan)).trim_end()
        ),
        format!(
            "Start the service. Its certificate comes from cert-manager's {kind} {issuer}.\n{solver}\n\n    kubectl apply --server-side -f {RESOURCES_FILE} -f {SECRETS_FILE}\n    \
             kubectl -n {namespace} wait --for=condition=Ready mailcluster/{cluster} mailbox/postmaster --timeout=10m"
        ),
        format!("{dns}\n\n    quorumail -n {namespace} domain dns --wrong --zone"),
        format!(
            "Send one message to the postmaster from outside, and answer it. Then check that it can carry real mail:\n\n    \
             quorumail -n {namespace} status --production --prometheus URL"
        ),
    ];
    (!incomplete.is_empty()).then_some(complete).into_iter().chain(steps).collect()
}

fn helm_command(plan: &Plan) -> String {
    let Plan { namespace, .. } = plan;
    let (preparation, values) = match plan.platform {
        // The chart puts monitors and rules into that namespace.
        Platform::Openshift => (
            format!("kubectl create namespace {namespace}\n"),
            format!("--set assignedUserIds=true --set 'monitoring.namespaces={{{namespace}}}'"),
        ),
        _ => (String::new(), "--set monitoring.labels.release=kube-prometheus-stack".to_owned()),
    };
    format!(
        "\
{preparation}helm upgrade --install quorumail oci://ghcr.io/OWNER/NAME/charts/quorumail --version {version} \\
  --namespace quorumail-system --create-namespace --wait \\
  --set monitoring.serviceMonitors=true,monitoring.prometheusRule=true,monitoring.dashboards=true \\
  {values}",
        version = env!("CARGO_PKG_VERSION"),
    )
}

pub(super) fn summary(steps: &[String]) -> String {
    let mut text = format!(
        "Wrote {RESOURCES_FILE}, for Git, and {SECRETS_FILE}. To try the service on this machine:\n\n    \
         quorumail dev -f {RESOURCES_FILE} --welcome\n\nNext steps:\n"
    );
    for (index, step) in steps.iter().enumerate() {
        let lines: Vec<String> = indented(3, step).lines().map(|line| line.trim_end().to_owned()).collect();
        text.push_str(&format!("\n{}. {}\n", index + 1, lines.join("\n").trim_start()));
    }
    text
}
