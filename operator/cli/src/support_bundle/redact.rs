//! What may go into a support bundle. Pure.
//!
//! Numbers, booleans and the names of fields are kept. A text is kept only if a list here names its field, so a field
//! that is added elsewhere is omitted until it is listed.

use std::{collections::HashSet, sync::LazyLock};

use jiff::Timestamp;
use serde_json::Value;

const OMITTED: &str = "(omitted)";

/// Fields of Kubernetes objects and of our resources. `parent.name` applies only below that parent.
const OBJECT_FIELDS: &str = "
    apiVersion kind name generateName namespace uid resourceVersion finalizers type status reason message phase
    accessModes addressType addresses claimName clusterIP clusterIPs containerID currentRevision effect
    externalTrafficPolicy fieldPath hostIP hostname image imageID imagePullPolicy ip ipFamilies ipFamilyPolicy key
    loadBalancerClass loadBalancerSourceRanges maxUnavailable minAvailable mountPath nodeName operator podIP
    podManagementPolicy policyTypes port priorityClassName protocol qosClass reportingComponent restartPolicy
    schedulerName secretName serviceAccountName serviceName storageClassName targetPort tolerations.value topologyKey
    updateRevision matchExpressions.values volumeMode volumeName whenDeleted whenScaled whenUnsatisfiable zone

    action active address after algorithms aliases allowedNamespaces archive archiveAfter archiveLag backup bucket
    bytesPerSecond catchAll cluster clusterUid components controllerAddress copy deadline delay delayWarning
    deletionPolicy delivery dmarc dnsRecords.found dnsRecords.value domain domains duration endpoint error
    exemptNetworks fork forwarding.to fullSchedule giveUpAfter gracePeriod host hosts id include indexCacheSize initial
    interval issuer junk keep keepRollback leftOut mailbox max maxLag maxMessageSize maxSize mode mtaStsPolicy node
    externalIPs loadBalancerIP minSize verification.progress
    onFailure onMalware overlap period pointInTime policy ports posting prefix previousAddresses previousDomains
    problems progressDeadline provider region relayBounceSender replyTo reports.from result role rotation rua schedule
    security sendAs size spread state storage subscription timeZone timeout tls trash trustedGateways trustedNetworks
    unverifiedDomains url version enrolmentPeriod passwords relay.networks relay.senders rewriteFrom

    quorumail.io/awaits-restore quorumail.io/cluster-uid quorumail.io/config-hash quorumail.io/initial-partitions
    quorumail.io/nodes quorumail.io/partitions quorumail.io/paused quorumail.io/start-afresh";
/// Maps whose values are all kept.
const OPEN_MAPS: [&str; 8] =
    ["labels", "matchLabels", "selector", "nodeSelector", "limits", "requests", "capacity", "endpoints"];
/// No text below these is kept, whatever its field is called.
const CLOSED: [&str; 8] = [
    "autoReply",
    "folder",
    "httpHeaders",
    "identity",
    "options",
    "organisation",
    "volumeAttributes",
    "welcome",
];

/// Fields of the lines that our programs log.
const LOG_FIELDS: &str = "
    account address after authentication backup by cause checked_as claim client cluster desk dir domain error event
    filter from group helo host id identity incident issuer job kind lease list listen mailbox mailcluster message name
    namespace node object outcome owner parent partition peer phase place pod policy post problem protocol queue_id
    reason remote repository result run section segment selector source status tls to user verdict version via volume
    what why";

static OBJECT_KEYS: LazyLock<HashSet<&str>> = LazyLock::new(|| OBJECT_FIELDS.split_whitespace().collect());
static LOG_KEYS: LazyLock<HashSet<&str>> = LazyLock::new(|| LOG_FIELDS.split_whitespace().collect());

/// A Kubernetes object or one of our resources.
pub(super) fn object(object: &Value) -> Value {
    field("", "", object)
}

fn field(parent: &str, key: &str, value: &Value) -> Value {
    match value {
        Value::Object(_) | Value::Array(_) if CLOSED.contains(&key) => OMITTED.into(),
        Value::Object(fields) => Value::Object(
            fields.iter().map(|(name, value)| (name.clone(), field(key, name, value))).collect(),
        ),
        Value::Array(items) => items.iter().map(|item| field(parent, key, item)).collect(),
        Value::String(value) => string(parent, key, value).into(),
        other => other.clone(),
    }
}

fn string(parent: &str, key: &str, value: &str) -> String {
    let is_listed = match parent {
        // Users choose these keys, which may equal the name of a field.
        "annotations" => key.starts_with("quorumail.io/") && OBJECT_KEYS.contains(key),
        _ => {
            OPEN_MAPS.contains(&parent)
                || OBJECT_KEYS.contains(key)
                || OBJECT_KEYS.contains(format!("{parent}.{key}").as_str())
        }
    };
    if (parent, key) == ("terminated", "message") {
        // It may be the end of the container's log.
        value.lines().map(log_line).collect::<Vec<_>>().join("\n")
    } else if is_listed || value.is_empty() || value.parse::<Timestamp>().is_ok() {
        text(value)
    } else {
        OMITTED.to_owned()
    }
}

/// One line of a log, without its end.
pub(super) fn log_line(line: &str) -> String {
    let Ok(Value::Object(mut record)) = serde_json::from_str::<Value>(line) else {
        // The place of a panic. Its message, on the next lines, may quote any input.
        let is_panic = line.starts_with("thread '") && line.contains(" panicked at ") && line.ends_with(':');
        return if is_panic { line } else { OMITTED }.to_owned();
    };
    record.retain(|key, _| matches!(key.as_str(), "timestamp" | "level" | "target" | "fields"));
    let target = record.get("target").and_then(Value::as_str).unwrap_or_default();
    let level = record.get("level").and_then(Value::as_str).unwrap_or_default();
    let is_mail_log = target == "maillog";
    // Libraries log the bodies of responses, and so may debug output.
    let is_ours =
        is_mail_log || ["quorumail", "mailnode", "operator"].iter().any(|own| target.starts_with(own));
    let is_open = is_ours && matches!(level, "INFO" | "WARN" | "ERROR");
    if let Some(Value::Object(fields)) = record.get_mut("fields") {
        let is_remote = fields.get("via").and_then(Value::as_str).is_some_and(|via| via != "local");
        for (key, value) in fields.iter_mut() {
            let Value::String(value) = value else { continue };
            *value = match key.as_str() {
                _ if !is_open => OMITTED.to_owned(),
                "reply" if is_remote => text(value),
                // Our own replies and reasons can quote a Sieve script or the name of an attachment.
                "reply" => codes(value),
                "reason" if is_mail_log => OMITTED.to_owned(),
                key if LOG_KEYS.contains(key) => text(value),
                _ => OMITTED.to_owned(),
            };
        }
    }
    Value::Object(record).to_string()
}

/// The reply code and the enhanced status code at the start of an SMTP reply.
fn codes(reply: &str) -> String {
    let is_code = |word: &&str| word.bytes().all(|octet| octet.is_ascii_digit() || octet == b'.');
    reply.split(' ').take(2).take_while(is_code).collect::<Vec<_>>().join(" ")
}

/// Applies [`text`] to every text of a value whose fields are all wanted.
pub(super) fn texts(value: &mut Value) {
    match value {
        Value::Object(fields) => fields.values_mut().for_each(texts),
        Value::Array(items) => items.iter_mut().for_each(texts),
        Value::String(value) => *value = text(value),
        _ => {}
    }
}

/// Reduces each URL to its scheme and host, because credentials can be in any other part; that of a webhook is its path.
/// Ends at an error about a Sieve script, which quotes the script.
pub(super) fn text(text: &str) -> String {
    const SIEVE: &str = "spec.sieve ";
    if let Some((before, _)) = text.split_once(SIEVE) {
        return format!("{}{SIEVE}{OMITTED}", without_credentials(before));
    }
    without_credentials(text)
}

fn without_credentials(mut rest: &str) -> String {
    let mut kept = String::with_capacity(rest.len());
    while let Some((before, after)) = rest.split_once("://") {
        let (url, next) =
            after.split_at(after.find(|c: char| c.is_whitespace() || c == '"').unwrap_or(after.len()));
        let (authority, path) = url.split_at(url.find(['/', '?', '#']).unwrap_or(url.len()));
        // A password may contain a slash.
        let host = if path.contains('@') { "" } else { authority.rsplit('@').next().unwrap_or_default() };
        kept.extend([before, "://", host, if path.len() > 1 { "/..." } else { path }]);
        rest = next;
    }
    kept + rest
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Everything that must be omitted contains `SECRET`, and everything that must be kept `KEPT`.
    fn assert_only_secrets_are_gone(before: &str, after: &str) {
        assert!(!after.contains("SECRET"), "{after}");
        assert_eq!(after.matches("KEPT").count(), before.matches("KEPT").count(), "{after}");
    }

    #[test]
    fn objects_keep_their_state_and_lose_secrets_and_personal_texts() {
        let log = json!({"level": "INFO", "target": "maillog", "fields": {"id": "KEPT", "detail": "SECRET"}});
        let objects = json!([
            {"kind": "Mailbox",
             "metadata": {"name": "KEPT", "labels": {"team": "KEPT"}, "annotations": {
                 "kubectl.kubernetes.io/last-applied-configuration": "SECRET", "key": "SECRET",
                 "quorumail.io/unapproved": "SECRET", "quorumail.io/paused": "KEPT"}},
             "spec": {"address": "KEPT@example.org", "passwordHash": "SECRET", "sieve": "SECRET",
                 "displayName": "SECRET", "autoReply": {"subject": "SECRET", "text": "SECRET"},
                 "identity": {"phone": "SECRET"}, "passwordSecretRef": {"name": "KEPT"}, "futureField": "SECRET"},
             "status": {"conditions": [{"reason": "KEPT", "message": "spec.sieve is not applied: line 1: SECRET"}]}},
            {"kind": "MailRestore", "spec": {"scope": {"folder": {"name": "SECRET"}},
                 "source": {"s3": {"endpoint": "https://user:SECRET@KEPT.example?sig=SECRET"}}}},
            {"kind": "MailIncident", "spec": {"title": "SECRET"}, "status": {"notices": [{"deliveries": [
                 {"webhook": "SECRET", "error": "no answer from (https://KEPT.example/T0/SECRET), KEPT"}]}]}},
            {"kind": "Pod",
             "spec": {"tolerations": [{"value": "KEPT"}], "containers": [{"image": "KEPT", "args": ["--key=SECRET"],
                 "env": [{"name": "KEPT", "value": "SECRET"}], "resources": {"limits": {"memory": "KEPT"}}}]},
             "status": {"containerStatuses": [{"lastState": {"terminated": {"message": format!("{log}\nSECRET")}}}]}},
        ]);
        assert_only_secrets_are_gone(&objects.to_string(), &object(&objects).to_string());
    }

    #[test]
    fn logs_keep_their_events_and_lose_what_may_quote_mail() {
        let line = |level: &str, target: &str, fields: Value| {
            json!({"level": level, "target": target, "fields": fields, "span": {"uri": "SECRET"}}).to_string()
        };
        for line in [
            line("INFO", "maillog", json!({"from": "KEPT", "subject": "SECRET", "message_id": "SECRET"})),
            line("INFO", "maillog", json!({"folder": "SECRET", "detail": "SECRET", "reason": "SECRET"})),
            line("INFO", "maillog", json!({"via": "local", "reply": "550 5.7.1 SECRET"})),
            line("INFO", "maillog", json!({"via": "mx.example", "reply": "550 5.7.1 KEPT"})),
            line(
                "WARN",
                "quorumail_desk",
                json!({"message": "KEPT", "error": "https://a:SECRET/x@h.example KEPT"}),
            ),
            line("WARN", "kube_client::client", json!({"message": "SECRET"})),
            line("DEBUG", "quorumail_imap", json!({"message": "SECRET"})),
            "thread 'main' panicked at KEPT.rs:1:2:".to_owned(),
            "byte index 1 is not a char boundary of `SECRET`".to_owned(),
        ] {
            assert_only_secrets_are_gone(&line, &log_line(&line));
        }
        assert_eq!(codes("550 5.7.1 12345 is my PIN"), "550 5.7.1");
    }
}
