"""The rules of the resource definitions, and for each of them what it refuses and what it takes."""

import copy

import yaml

import kubernetes

DEFINITIONS = sorted((kubernetes.ROOT / "charts" / "quorumail" / "files" / "crds").glob("*.yaml"))
KEY = {"name": "key"}
S3 = {"endpoint": "https://s3.example.org", "bucket": "mail", "credentialsSecretRef": {"name": "s3"}}
SOURCE = {"s3": S3, "encryptionKeySecretRef": KEY}
AZURE = {"account": "acme", "container": "mail", "credentialsSecretRef": {"name": "azure"}}
GCS = {"bucket": "mail", "workloadIdentity": True}
GONE = object()
LONG = ".".join(["a" * 63] * 3 + ["b" * 61])
assert len(LONG) == 253

# The least that each kind needs.
LEAST = {
    "MailCluster": {},
    "MailDomain": {"domain": "example.org"},
    "Mailbox": {"address": "alice@example.org"},
    "MailingList": {"address": "all@example.org"},
    "BackupPolicy": {"schedule": "@daily", "target": {"s3": S3}, "encryptionKeySecretRef": KEY},
    "MailBackup": {"policyRef": {"name": "nightly"}},
    "MailRestore": {"source": {"policyRef": {"name": "nightly"}}, "scope": {"cluster": {}}},
    "SupportDesk": {"address": "support@example.org"},
    "MailIncident": {"title": "Mail is delayed"},
    "MailMigration": {"server": {"host": "old.test"}, "google": {"keySecretRef": {"name": "absent"}}},
    "MailDirectory": {"scim": {"tokenSecretRef": {"name": "absent"}}},
    "MailPolicy": {},
}

SIZE, SPAN = "must be a size such as 500M or 10Gi", "must be a duration such as 90s, 1h30m or 5d"
HOST, ADDRESS = "must be a host name in lower case", "in lower case"
CRON = 'schedule must have five fields, as in "0 3 * * *"'
PEM = "-----BEGIN CERTIFICATE-----\nYWJjZA==\n-----END CERTIFICATE-----\n"
CLUSTER = {"clusterRef": {"name": "other"}}
POD_TEMPLATES = ["podTemplate", *(f"auxiliaryPods.{pod}" for pod in ["rspamd", "clamav", "backupVolume", "migration", "rehearsal"])]
POD_TEMPLATE = {
    "metadata": {"labels": {"azure.workload.identity/use": "true"}, "annotations": {"example.org/team": "mail"}},
    "priorityClassName": "high", "nodeSelector": {"disk": "ssd"}, "tolerations": [{"key": "mail", "operator": "Exists"}],
    "affinity": {"nodeAffinity": {}}, "resources": {"limits": {"cpu": 1}}, "sidecarResources": {"limits": {"cpu": "100m"}},
    "env": [{"name": "TOKEN", "valueFrom": {"secretKeyRef": {"name": "proxy", "key": "token"}}}],
    "volumes": [{"name": "ca", "configMap": {"name": "ca"}}], "volumeMounts": [{"name": "ca", "mountPath": "/etc/quorumail-ca"}],
}
# The field of a bucket in a target or a source, and words of the refusal.
BUCKETS = [
    ({"s3": {**S3, "kmsKeyId": "arn:aws:kms:eu-west-1:111122223333:alias/mail", "storageClass": "GLACIER_IR"}}, None),
    ({"s3": {**S3, "kmsKeyId": "my key"}}, "s3.kmsKeyId must be"),
    ({"s3": {**S3, "storageClass": "GLACIER"}}, "s3.storageClass must be a class that can be read immediately"),
    ({"azure": {**AZURE, "account": "Acme"}}, "azure.account must be"),
    ({"azure": {**AZURE, "container": "mail--2"}}, "azure.container must be"),
    ({"gcs": {**GCS, "bucket": "gs://mail"}}, "gcs.bucket must be"),
    *(({field: bucket | change}, refusal) for field, bucket in [("azure", AZURE), ("gcs", GCS)] for change, refusal in [
        ({"endpoint": "https://storage.example.org/acme", "prefix": "mail/main"}, None),
        ({"endpoint": "https://storage.example.org/?sig=x"}, "endpoint must be a URL"),
        ({"prefix": "../mail"}, "prefix must be a path"),
        ({"credentialsSecretRef": KEY, "workloadIdentity": True}, "set exactly one of credentialsSecretRef and")]),
]

# Kind, what is different from the least, and words of the refusal; None where it is accepted.
MADE = [
    *(("MailPolicy", {f"{field}Selector.matchExpressions": [{"key": "a", "operator": operator}]}, refusal)
      for field in ["domain", "mailbox"] for operator, refusal in [("In", "In and NotIn require"), ("Exists", None)]),
    *(("MailPolicy", *case) for case in [
        ({"signIn.enrolmentPeriod": "soon"}, SPAN), ({"signIn.enrolmentPeriod": "0s"}, None),
        ({"keep.years": 0}, "keep.years must be"), ({"keep.years": 100}, None),
        ({"impersonation.subjectTag": "External"}, "subjectTag must be"), ({"impersonation.subjectTag": "[External]"}, None)]),
    *(("MailPolicy", {"relay": [{"networks": [network], "senders": ["printer@example.org"]}]}, refusal)
      for network, refusal in [("10.1.0.0/24", None), ("0.0.0.0/0", "the whole internet"), ("::/0", "the whole internet")]),
    *(("MailPolicy", {"rules": [{"name": "a", "direction": "Incoming", **rule}]}, refusal) for rule, refusal in [
        ({}, "a rule needs either"), ({"sieve": "keep;"}, None), ({"then": {"relay": "bulk"}}, "needs direction Outgoing"),
        *(({field: {"largerThan": size}, "then": {"quarantine": True}}, refusal)
          for field in ["when", "unless"] for size, refusal in [("big", SIZE), ("10Mi", None)])]),
    ("MailMigration", {"server.host": "imaps://old.test"}, "server.host must be a host name or an IP address"),
    ("MailMigration", {"administrator": {"user": "a", "passwordSecretRef": {"name": "a"}}}, "set exactly one of"),
    ("MailMigration", {"mailboxSelector.matchExpressions": [{"key": "a", "operator": "In"}]}, "In and NotIn require"),
    ("MailMigration", {"mailboxSelector.matchExpressions": [{"key": "a", "operator": "Exists"}]}, None),
    ("MailDirectory", {"scim": GONE}, "set exactly one of ldap and scim"),
    *(("MailDirectory", {"scim": GONE, "ldap": {"server": {"host": host}, "bindDn": "cn=a", "baseDn": "dc=a",
                                                "passwordSecretRef": {"name": "absent"}}}, refusal)
      for host, refusal in [("a.test", None), ("a.test:389", "server.host must be")]),
    *((kind, *case) for kind in ["MailMigration", "MailDirectory"] for case in [
        ({"interval": "often"}, SPAN), ({"interval": "1h"}, None), ({"metadata.name": "m" * 64}, "at most 63")]),
    ("SupportDesk", {"address": "Support"}, "address must be local-part@domain in lower case"),
    ("SupportDesk", {"url": "https://support.example.org/desk"}, "url must be https://"),
    ("SupportDesk", {"url": "https://support.example.org:8443", "displayName": "Büro & Co"}, None),
    ("SupportDesk", {"displayName": "two\nlines"}, "displayName in body should match"),
    ("SupportDesk", {"staff": [{"address": "a@example.org"}, {"address": "a@example.org"}]}, "Duplicate value"),
    ("SupportDesk", {"businessHours.timeZone": "Central European Time"}, "timeZone must be an IANA time zone name"),
    ("SupportDesk", {"businessHours.start": "19:00"}, "businessHours.start must be before businessHours.end"),
    ("SupportDesk", {"businessHours.start": "0:00"}, "start in body should match"),
    ("SupportDesk", {"businessHours": {"timeZone": "Europe/Berlin", "end": "24:00", "holidays": ["2026-12-25"]}}, None),
    *(("SupportDesk", {"tiers": [{"name": "Gold", **tier}]}, refusal)
      for span, refusal in [("soon", SPAN), ("0h", "must be greater than zero"), ("2h", None)]
      for tier in [{"resolution": span}, {"firstResponse": {"businessHours": span}}, {"firstResponse": {"otherwise": span}}]),
    ("SupportDesk", {"tiers": [{"name": "Gold", "requesters": ["example.org"]}]}, "in body should match"),
    ("SupportDesk", {"tiers": [{"name": "Gold", "requesters": ["@example.org", "a@example.net"]}]}, None),
    *(("MailIncident", {"maintenance": {"start": "2027-01-01T10:00:00Z", "end": end}}, refusal)
      for end, refusal in [("2027-01-01T09:00:00Z", "maintenance.end must be after"), ("2027-01-01T11:00:00Z", None)]),
    *(("MailCluster", {f"{field}.source": source}, refusal) for field in ["standby", "recovery"] for source, refusal in [
        ({}, "source needs exactly one of s3 and policyRef"),
        ({"s3": S3}, "set both or neither"),
        ({**SOURCE, "s3": {**S3, "bucket": "/mail"}}, "s3.bucket must be"),
        ({**SOURCE, "s3": {**S3, "endpoint": "ftp://s3.example.org"}}, "s3.endpoint must be"),
        ({**SOURCE, "s3": {**S3, "prefix": "/mail"}}, "s3.prefix must be"),
        ({**SOURCE, "s3": {**S3, "webIdentity": True}}, "s3 needs exactly one source of credentials"),
        ({**SOURCE, "s3": {**S3, "prefix": "mail"}}, None)]),
    ("MailCluster", {"standby.source": SOURCE, "recovery.source": SOURCE}, "set either standby or recovery"),
    ("MailCluster", {"recovery": {"source": SOURCE, "backup": "b", "pointInTime": "latest"}}, "set either backup or pointInTime"),
    ("MailCluster", {"recovery": {"source": SOURCE, "pointInTime": "yesterday"}}, "must be a timestamp"),
    ("MailCluster", {"recovery": {"source": SOURCE, "pointInTime": "latest"}}, None),
    *(("MailCluster", {"coldStorage.after": after}, refusal)
      for after, refusal in [("1 year", SPAN), ("0s", "must be greater than zero"), ("90d", None)]),
    *(("MailCluster", {place: template}, refusal) for place in POD_TEMPLATES for template, refusal in [
        ({"metadata": {"labels": {"quorumail.io/cluster": "other"}}}, "labels must not include"),
        ({"metadata": {"annotations": {"quorumail.io/config-hash": "0"}}}, "annotations must not include"),
        ({"env": [{"name": "POD_NAME", "value": "mail-7"}]}, "name must not be POD_NAME"),
        ({"volumes": [{"name": "data", "emptyDir": {}}]}, "name must not be that of the operator's volumes"),
        ({"volumeMounts": [{"name": "ca", "mountPath": "/var/lib/quorumail/ca"}]}, "mountPath must be"),
        (POD_TEMPLATE, None)]),
    ("MailCluster", {"podTemplate.metadata.labels": {"app.kubernetes.io/name": "mail"}}, "labels must not include"),
    ("MailCluster", {"podTemplate.env": [{"name": "QUORUMAIL_TRUSTED_GATEWAYS"}]}, "start with QUORUMAIL_"),
    ("MailCluster", {"podTemplate.volumes": [{"name": "ca"}]}, "should have at least 2 properties"),
    *(("MailCluster", {"podTemplate.volumeMounts": [{"name": "ca", "mountPath": path}]}, "mountPath must be")
      for path in ["/", "/etc", "/etc/quorumail/config", "/var/lib/", "ca"]),
    *(("MailCluster", {"serviceAccountTemplate.metadata": metadata}, refusal) for metadata, refusal in [
        ({"labels": {"quorumail.io/cluster": "other"}}, "labels must not include"),
        ({"annotations": {"quorumail.io/paused": "true"}}, "annotations must not include"),
        (POD_TEMPLATE["metadata"], None)]),
    ("MailCluster", {"nodes": 2}, "nodes must be 1, 3, 5, 7 or 9"),
    ("MailCluster", {"nodes": 0}, "nodes must be"),
    ("MailCluster", {"nodes": 9, "partitions": 256}, None),
    ("MailCluster", {"nodes": 12}, None),
    ("MailCluster", {"nodes": 32}, None),
    ("MailCluster", {"nodes": 33}, "or 10 to 32"),
    ("MailCluster", {"partitions": 0}, "partitions must be between 1 and 256"),
    ("MailCluster", {"partitions": 257}, "partitions must be between 1 and 256"),
    ("MailCluster", {"reports.from": "Reports <a@example.org>"}, "reports.from must be an address"),
    ("MailCluster", {"reports.from": "reports@example.org", "reports.tls": False}, None),
    ("MailCluster", {"hostname": "Mail.example.org"}, "hostname must be a host name in lower case"),
    ("MailCluster", {"hostname": "mail.example.org."}, "hostname must be a host name"),
    ("MailCluster", {"hostname": LONG}, None),
    ("MailCluster", {"hostname": LONG + "b"}, "253"),
    ("MailCluster", {"allowedNamespaces": ["No Name"]}, "must be namespace names"),
    ("MailCluster", {"allowedNamespaces": ["*", "a"]}, "must be the only entry"),
    ("MailCluster", {"allowedNamespaces": ["a", "b-c"]}, None),
    ("MailCluster", {"allowedNamespaces": ["*"]}, None),
    ("MailCluster", {"imagePullSecrets": [{"name": "registry"}]}, None),
    *(("MailCluster", {field: value}, refusal) for value, refusal in [("soon", SPAN), ("1h", None)]
      for field in ["filters.greylisting.delay", "filters.greylisting.remember", "filters.quarantine.keep", "smtp.delayWarning",
                    "filters.quarantine.digest.interval", "filters.rateLimits.period", "trace.keep"]),
    ("MailCluster", {"trace.maxSize": "1 GB"}, SIZE),
    ("MailCluster", {"trace.maxSize": "1Gi"}, None),
    *(("MailCluster", {f"tuning.{field}": value}, refusal)
      for field, lowest in [("indexCacheSize", "16Mi"), ("bytesPerSecond.refill", "1Mi"), ("bytesPerSecond.compaction", "1Mi")]
      for value, refusal in [("fast", SIZE), ("1M", f"tuning.{field} must be at least {lowest}"), (lowest, None)]),
    ("MailCluster", {"tuning.bytesPerSecond.scrub": "fast"}, SIZE),
    ("MailCluster", {"tuning.bytesPerSecond.scrub": "0"}, None),
    ("MailCluster", {"tuning.maxConnections.imap": 0}, "should be greater than or equal to 1"),
    ("MailCluster", {"tuning.maxConnections.imap": 50000, "tuning.maxConnectionsPerAddress.https": 5000}, None),
    *(("MailCluster", {"sso": {"issuer": issuer, "clientId": "mail"}}, refusal) for issuer, refusal in [
        ("https://login.example.org:8443/realms/staff", None),
        ("http://localhost:8080", None),
        ("http://login.example.org", "must be an https:// URL"),
        ("https://login.example.org/?realm=staff", "must be an https:// URL"),
    ]),
    *(("MailCluster", {f"filters.{name}": [{"name": "m", **spec}] if name == "milters" else spec}, refusal)
      for name in ["rspamd", "clamav", "spamassassin", "milters"]
      for spec, refusal in [({"address": "f"}, "must be HOST:PORT"), ({"address": "f:1", "timeout": "soon"}, SPAN),
                            ({"address": "f:1", "timeout": "61s"}, "must be 1s to 60s"), ({"address": "f:1", "timeout": "5s"}, None)]),
    ("MailCluster", {"filters.rspamd": {"address": "r:11333", "controllerAddress": "r"}}, "must be HOST:PORT"),
    ("MailCluster", {"filters.rspamd": {}}, "filters.rspamd needs an address"),
    ("MailCluster", {"filters.rspamd": {"image": "r", "configMapName": "rules"}}, None),
    ("MailCluster", {"filters.rspamd": {"image": "r", "controllerAddress": "r:11334"}}, "cannot be used with image"),
    ("MailCluster", {"filters.clamav": {"image": "c", "address": "c:3310"}}, "or an image, but not both"),
    ("MailCluster", {"filters.clamav": {}}, "filters.clamav needs an address"),
    ("MailCluster", {"filters.rspamd": {"address": "r:11333", "passwordSecretRef": KEY}}, "needs controllerAddress"),
    ("MailCluster", {"filters.rspamd": {"address": "r:11333", "controllerAddress": "r:11334", "passwordSecretRef": KEY}}, None),
    ("MailCluster", {"filters.clamav": {"address": "clamd"}}, "a filter's address must be HOST:PORT"),
    ("MailCluster", {"filters.clamav": {"address": "[2001:db8::1]:3310", "timeout": "60s", "onFailure": "Accept"}}, None),
    ("MailCluster", {"filters.spamassassin": {"address": "spamd:783", "timeout": "2m"}}, "a filter's timeout must be 1s to 60s"),
    ("MailCluster", {"filters.milters": [{"name": "dkim", "address": "dkim:65536"}]}, "a filter's address must be HOST:PORT"),
    ("MailCluster", {"filters.milters": [{"name": "dkim", "address": "dkim:8891", "mail": "Submission"}]}, None),
    ("MailCluster", {"deletedMail.keep": "14 days"}, SPAN),
    ("MailCluster", {"deletedMail.keep": "0s"}, None),
    ("MailCluster", {"monitoring.echoProbe": {"address": "echo", "domain": "example.org"}}, "echoProbe.address must"),
    ("MailCluster", {"monitoring.echoProbe": {"address": "e@example.net", "domain": "a_b"}}, "echoProbe.domain must"),
    ("MailCluster", {"monitoring.echoProbe": {"address": "e@example.net", "domain": "a.org", "interval": "1h"}}, None),
    ("MailCluster", {"monitoring.echoProbe": {"address": "e@example.net", "domain": "a.org", "interval": "often"}}, SPAN),
    ("MailCluster", {"removals.deferFor": "a day"}, SPAN),
    ("MailCluster", {"removals.deferFor": "1d"}, None),
    ("MailCluster", {"organisation": {"logo": "iVBORw0KGgo\nAAAA=\n", "language": "pt-BR"}}, None),
    ("MailCluster", {"organisation.logo": "logo.png"}, "logo must be a PNG"),
    ("MailCluster", {"organisation.logo": "iVBORw0KGgoA" * 6000}, "at most 45 KiB"),
    ("MailCluster", {"organisation.language": "German"}, "language must be a language tag"),
    ("MailCluster", {"organisation.links": [{"label": "Legal", "url": "https://example.org/legal"}]}, None),
    ("MailCluster", {"organisation.links": [{"label": "Legal", "url": "javascript:go()"}]}, "url must start with"),
    ("MailCluster", {"monitoring.blockLists": {"lists": ["zen"], "addresses": ["mail.example.org"]}}, "every address must be an IP address"),
    ("MailCluster", {"monitoring.blockLists": {"lists": ["zen.example_org"]}}, "every list must be a host name"),
    ("MailCluster", {"monitoring.blockLists": {"lists": ["zen.example.org"], "addresses": ["192.0.2.25", "2001:db8::25"]}}, None),
    ("MailCluster", {"service": {"externalTrafficPolicy": "Local"}}, "needs service.type NodePort or LoadBalancer"),
    ("MailCluster", {"service": {"type": "LoadBalancer", "externalTrafficPolicy": "Local"}}, None),
    ("MailCluster", {"service.loadBalancerIP": "192.0.2.25"}, "loadBalancerIP needs service.type LoadBalancer"),
    ("MailCluster", {"service": {"type": "LoadBalancer", "loadBalancerIP": "mail"}}, "loadBalancerIP must be an IP address"),
    ("MailCluster", {"service": {"type": "LoadBalancer", "loadBalancerIP": "192.0.2.25", "labels": {"pool": "mail"}}}, None),
    ("MailCluster", {"service.labels": {"quorumail.io/cluster": "other"}}, "labels must not include"),
    ("MailCluster", {"service.externalIPs": ["192.0.2.0/24"]}, "every external IP must be an IP address"),
    ("MailCluster", {"service.externalIPs": ["192.0.2.25", "2001:db8::25"]}, None),
    ("MailCluster", {"service": {"type": "NodePort", "loadBalancerClass": "example.org/balancer"}}, "loadBalancerClass needs service.type LoadBalancer"),
    ("MailCluster", {"service": {"loadBalancerSourceRanges": ["192.0.2.0/24"]}}, "loadBalancerSourceRanges needs service.type LoadBalancer"),
    ("MailCluster", {"service": {"type": "LoadBalancer", "loadBalancerSourceRanges": ["192.0.2.1"]}}, "every source range must be in CIDR notation"),
    ("MailCluster", {"service": {"type": "LoadBalancer", "loadBalancerClass": "example.org/balancer",
                                 "loadBalancerSourceRanges": ["192.0.2.0/24", "2001:db8::/32"]}}, None),
    ("MailCluster", {"service": {"ipFamilies": ["IPv4", "IPv6"]}}, "needs service.ipFamilyPolicy PreferDualStack or RequireDualStack"),
    ("MailCluster", {"service": {"ipFamilies": ["IPv4", "IPv4"], "ipFamilyPolicy": "PreferDualStack"}}, "ipFamilies must not contain duplicates"),
    ("MailCluster", {"service": {"ipFamilies": ["IPv6", "IPv4"], "ipFamilyPolicy": "PreferDualStack"}}, None),
    ("MailCluster", {"service": {"proxyProtocol": {"trustedNetworks": ["10.0.0.5"]}}}, "every trusted network must be in CIDR notation"),
    ("MailCluster", {"service": {"proxyProtocol": {"trustedNetworks": ["10.0.0.5/32", "2001:db8::/64"]}, "ports": ["smtp", "imaps"]}}, None),
    ("MailCluster", {"smtp.maxMessageSize": "10 MB"}, SIZE),
    ("MailCluster", {"smtp.maxMessageSize": "65Mi"}, "smtp.maxMessageSize must be between 64Ki and 64Mi"),
    ("MailCluster", {"smtp.maxMessageSize": "1k"}, "smtp.maxMessageSize must be between 64Ki and 64Mi"),
    ("MailCluster", {"smtp.maxMessageSize": "64Mi"}, None),
    ("MailCluster", {"smtp.trustedGateways": ["0.0.0.0/0"]}, "every trusted gateway must be in CIDR notation"),
    ("MailCluster", {"smtp.trustedGateways": ["192.0.2.5/32", "2001:db8::/32"]}, None),
    ("MailCluster", {"smtp.relayBounceSender": "bounces"}, "smtp.relayBounceSender must be an address"),
    ("MailCluster", {"smtp.relayBounceSender": "bounces@example.org"}, None),
    ("MailCluster", {"smtp.relay": {"host": "relay.example", "tls": "None", "secretRef": KEY}}, "a password is never sent in the clear"),
    ("MailCluster", {"smtp.relay": {"host": "relay.example", "tls": "Required", "secretRef": KEY}}, None),
    ("MailCluster", {"smtp.relay": {"host": "relay.example", "tls": "None", "implicitTls": True}}, "smtp.relay.implicitTls needs tls"),
    ("MailCluster", {"smtp.relay": {"host": "relay.example", "port": 2465, "implicitTls": True}}, None),
    ("MailCluster", {"smtp.relay": {"host": "relay.example:587"}}, "smtp.relay.host must be a host name or an IP address"),
    ("MailCluster", {"smtp.relay": {"host": "smtp://relay.example"}}, "smtp.relay.host must be a host name or an IP address"),
    ("MailCluster", {"smtp.relay": {"host": "192.0.2.256"}}, "smtp.relay.host must be a host name or an IP address"),
    *(("MailCluster", {"smtp.relays": [{"domains": ["x.example", "*.x.example"], "host": "relay", **fields}]}, message) for fields, message in [
        ({"port": 465, "secretRef": KEY}, None),
        ({"tls": "None", "secretRef": KEY}, "secretRef of a relay needs tls"),
        ({"tls": "None", "implicitTls": True}, "implicitTls of a relay needs tls"),
        ({"host": "relay.example:587"}, "the host of a relay must be a host name or an IP address"),
    ]),
    *(("MailCluster", {"smtp.relay": {"host": host}}, None) for host in ["relay", "SMTP.relay.example", "192.0.2.25", "2001:db8::25"]),
    *(("MailCluster", {"smtp.outboundLimits": [limit]}, message) for limit, message in [
        ({"domains": ["x.example", "*.x.example"], "messages": 100, "period": "1h"}, None),
        ({"provider": "Google", "connections": 2}, None),
        ({"messages": 100}, "needs exactly one of domains, provider and relay"),
        ({"domains": ["x.example"], "provider": "Google", "messages": 100}, "needs exactly one of domains, provider"),
        ({"provider": "Google"}, "needs messages, connections or both"),
        ({"provider": "Google", "messages": 100, "period": "soon"}, SPAN),
        ({"provider": "Google", "messages": 100, "period": "0s"}, "must be greater than zero"),
    ]),
    ("MailCluster", {"smtp.retry.initial": "soon"}, SPAN),
    ("MailCluster", {"smtp.retry.max": "4hours"}, SPAN),
    ("MailCluster", {"smtp.retry.giveUpAfter": "5D"}, SPAN),
    ("MailCluster", {"smtp.retry": {"initial": "1m", "max": "4h", "giveUpAfter": "5d"}}, None),
    ("MailCluster", {"update.progressDeadline": "soon"}, SPAN),
    ("MailCluster", {"update.progressDeadline": "15m"}, None),
    *(("MailCluster", {f"update.{field}": "soon"}, SPAN) for field in ["keepRollback", "minReady", "shutdownDelay"]),
    ("MailCluster", {"update": {"keepRollback": "3d", "minReady": "3m", "shutdownDelay": "2m"}}, None),
    ("MailCluster", {"storage.size": "ten"}, SIZE),
    ("MailCluster", {"storage.size": "0Gi"}, "storage.size must be greater than zero"),
    ("MailCluster", {"storage": {"size": "1Ti", "storageClassName": "fast"}}, None),
    ("MailCluster", {"tls": {"secretName": "a", "selfSigned": {}}}, "tls needs exactly one of secretName, selfSigned and issuerRef"),
    ("MailCluster", {"tls": {"secretName": "a", "issuerRef": {"name": "a"}}}, "tls needs exactly one of secretName, selfSigned and issuerRef"),
    ("MailCluster", {"tls": {"selfSigned": {}, "issuerRef": {"name": "a"}}}, "tls needs exactly one of secretName, selfSigned and issuerRef"),
    ("MailCluster", {"tls": {}}, "tls needs exactly one of secretName, selfSigned and issuerRef"),
    ("MailCluster", {"tls": {"secretName": "a"}}, None),
    ("MailCluster", {"tls": {"issuerRef": {"name": "a"}}}, None),
    ("MailCluster", {"tls": {"issuerRef": {"name": "a", "kind": "ClusterIssuer"}}}, None),
    ("MailCluster", {"tls": {"issuerRef": {"name": "a", "kind": "Private", "group": "issuers.example.org"}}}, None),
    ("MailCluster", {"tls": {"issuerRef": {"name": "a", "kind": "Private"}}}, "issuerRef.kind must be Issuer or ClusterIssuer"),
    ("MailCluster", {"metadata.name": "m" * 41}, "at most 40 lower-case letters"),
    ("MailCluster", {"metadata.name": "1mail"}, "starting with a letter"),
    ("MailCluster", {"metadata.name": "m" * 40}, None),

    ("MailDomain", {"domain": "Example.org"}, HOST),
    ("MailDomain", {"domain": "bücher.example"}, "xn--bcher-kva.example"),
    ("MailDomain", {"domain": "-a.example"}, HOST),
    ("MailDomain", {"domain": "a..example"}, HOST),
    ("MailDomain", {"domain": "a" * 64 + ".example"}, HOST),
    ("MailDomain", {"domain": "192.0.2.1"}, HOST),
    ("MailDomain", {"domain": LONG + "b"}, "253"),
    ("MailDomain", {"domain": LONG}, None),
    ("MailDomain", {"domain": "xn--bcher-kva.example", "aliases": ["xn--bcher-kva.test"]}, None),
    ("MailDomain", {"previousDomains": ["example.org"]}, "the current domain cannot be a previous one"),
    ("MailDomain", {"previousDomains": ["bücher.example"]}, "every previous domain must be a host name"),
    ("MailDomain", {"previousDomains": ["old.example"]}, None),
    ("MailDomain", {"aliases": ["example.org"]}, "a domain cannot be its own alias: remove it"),
    ("MailDomain", {"aliases": ["bücher.example"]}, "every alias must be a host name in lower case"),
    ("MailDomain", {"legacyRoute": {"host": "old.example.org:25"}}, "legacyRoute.host must be a host name"),
    ("MailDomain", {"legacyRoute": {"host": "old.test", "requireTls": True, "certificates": PEM + PEM}}, None),
    ("MailDomain", {"legacyRoute": {"host": "old.test", "certificates": PEM}}, "certificates needs requireTls"),
    ("MailDomain", {"legacyRoute": {"host": "old.test", "requireTls": True, "certificates": "a key"}}, "must hold only certificates in PEM"),
    ("MailDomain", {"legacyRoute": {"host": "192.0.2.1"}, "catchAll": "alice@example.org"}, None),
    ("MailDomain", {"legacyRoute": {"host": "old.test", "unknownRecipients": True}, "catchAll": "alice@example.org"}, "remove one of them"),
    ("MailDomain", {"catchAll": "alice"}, "catchAll must be an address in lower case"),
    ("MailDomain", {"catchAll": "alice@example.org"}, None),
    ("MailDomain", {"dkim.algorithms": ["Ed25519", "Ed25519"]}, "dkim.algorithms must not contain duplicates"),
    ("MailDomain", {"dkim": {"algorithms": ["Ed25519"], "rotation": "90d", "overlap": "1d"}}, None),
    ("MailDomain", {"dkim.rotation": "half a year"}, SPAN),
    ("MailDomain", {"dkim.overlap": "-1d"}, SPAN),
    ("MailDomain", {"defaultQuota.storage": "lots"}, SIZE),
    ("MailDomain", {"defaultQuota.storage": "0"}, "omit it for no limit"),
    ("MailDomain", {"defaultQuota": {"storage": "1Gi", "messages": 1}}, None),
    ("MailDomain", {"dmarc.rua": "mailto:a@example.org, b"}, "dmarc.rua must be an address"),
    ("MailDomain", {"dmarc.rua": "reports@example.org"}, None),
    ("MailDomain", {"spf.include": ["include:relay.example"]}, "spf.include must be domain names"),
    ("MailDomain", {"spf.include": ["_spf.example.com", "spf_s1.example.com"]}, None),
    ("MailDomain", {"spf.addresses": ["192.0.2.0/33"]}, "spf.addresses must be IP addresses or networks"),
    ("MailDomain", {"spf.addresses": ["relay.example"]}, "spf.addresses must be IP addresses or networks"),
    ("MailDomain", {"spf.addresses": ["192.0.2.25", "2001:db8::/64"]}, None),
    ("MailDomain", {"tlsRpt.rua": "https://example.org"}, "tlsRpt.rua must be an address"),
    ("MailDomain", {"tlsRpt.rua": "reports@example.org"}, None),
    ("MailDomain", {"metadata.name": "d" * 249}, "at most 248 characters"),
    ("MailDomain", {"metadata.name": "d" * 248}, None),

    ("Mailbox", {"address": "alice"}, "address must be local-part@domain"),
    ("Mailbox", {"address": "Alice@example.org"}, "in lower case"),
    ("Mailbox", {"address": "jürgen@example.org"}, "ASCII"),
    ("Mailbox", {"address": "alice@bücher.example"}, "xn--bcher-kva.example"),
    ("Mailbox", {"address": "a..b@example.org"}, "address must be"),
    ("Mailbox", {"address": "a@b@example.org"}, "address must be"),
    ("Mailbox", {"address": "a" * 65 + "@example.org"}, "address must be"),
    ("Mailbox", {"address": "a@" + LONG + "b"}, "address must be"),
    ("Mailbox", {"address": "alice@192.0.2.1"}, "address must be"),
    ("Mailbox", {"address": "a" * 64 + "@" + LONG}, None),
    ("Mailbox", {"address": "o'brien+x@xn--bcher-kva.example"}, None),
    ("Mailbox", {"previousAddresses": ["alice@example.org"]}, "the current address cannot be a previous one"),
    ("Mailbox", {"previousAddresses": ["sales"]}, "every previous address must be local-part@domain"),
    ("Mailbox", {"previousAddresses": ["old@example.org"]}, None),
    ("Mailbox", {"aliases": ["alice@example.org"]}, "an address cannot be its own alias: remove it"),
    ("Mailbox", {"aliases": ["sales"]}, "every alias must be local-part@domain"),
    ("Mailbox", {"aliases": ["sales@example.org"]}, None),
    ("Mailbox", {"forwarding.to": ["alice@example.org"]}, "a mailbox cannot forward to itself"),
    ("Mailbox", {"forwarding.to": ["carol"]}, "every address of forwarding.to must be local-part@domain"),
    ("Mailbox", {"forwarding.to": ["carol@example.net", "carol@example.net"]}, "forwarding.to must not contain duplicates"),
    ("Mailbox", {"forwarding.to": []}, "forwarding.to"),
    ("Mailbox", {"forwarding.to": [f"m{number}@example.net" for number in range(21)]}, "forwarding.to"),
    ("Mailbox", {"forwarding": {"to": ["carol@example.net", "bob@example.org"], "keepCopy": False}}, None),
    ("Mailbox", {"filters": {"thresholds": {"junk": 4.5}, "allow": ["a@example.net"], "deny": ["example.net"]}}, None),
    ("Mailbox", {"filters": {"deny": ["*@example.net"]}}, "should match"),
    ("Mailbox", {"permissions.sendAs": ["@example.org"]}, "every address of permissions.sendAs must be local-part@domain"),
    ("Mailbox", {"permissions.sendAs": ["sales@example.org", "*@example.com"]}, None),
    ("Mailbox", {"autoReply": {"text": "Away.", "start": "2027-07-02T00:00:00Z", "end": "2027-07-01T00:00:00Z"}},
     "autoReply.end must be later than autoReply.start"),
    ("Mailbox", {"autoReply": {"text": "Away.", "start": "2027-07-01T00:00:00+02:00", "end": "2027-07-15T00:00:00Z"}}, None),
    ("Mailbox", {"shares": [{"role": "Reader"}]}, "a share needs either address or selector"),
    ("Mailbox", {"shares": [{"selector": {}, "role": "Reader", "rights": "lr"}]}, "a share cannot have both role and rights"),
    ("Mailbox", {"shares": [{"address": "bob@example.org"}]}, "a share must grant something"),
    ("Mailbox", {"shares": [{"address": "bob@example.org", "rights": "rs"}]}, "should match"),
    ("Mailbox", {"shares": [{"address": "bob@example.org", "folder": "Projects/2025", "rights": "lrs"}]}, None),
    ("Mailbox", {"shares": [{"selector": {"matchLabels": {"role": "sales"}}, "role": "Editor", "sendAs": True}]}, None),
    *(("Mailbox", {"shares": [{"selector": {"matchExpressions": [{"key": "role", "operator": operator}]}, "role": "Reader"}]}, words)
      for operator, words in [("In", "In and NotIn require values"), ("Exists", None)]),
    ("Mailbox", {"sendingLimits": {"recipientsPerHour": 0}}, "sendingLimits.recipientsPerHour"),
    ("Mailbox", {"sendingLimits": {}}, None),
    *(("MailCluster", {"filters": {"blockLists": [{"zone": "bl.example", "weight": -2.5, **fields}]}}, refusal) for fields, refusal in [
        ({"zone": "BL.example"}, "the zone of a block list must be a host name"),
        ({"name": "my list"}, "the name of a block list must have the form of a host name"),
        ({"returnCodes": ["10.0.0.2"]}, "every return code must be an address or a network within 127.0.0.0/8"),
        ({"name": "mine", "returnCodes": ["127.0.0.2", "127.0.0.4/30"]}, None),
    ]),
    *(("MailCluster", {"filters": {field: {"exemptNetworks": [network]}}}, refusal) for field in ["greylisting", "rateLimits"]
      for network, refusal in [("192.0.2.1", f"every network of {field}.exemptNetworks must be in CIDR notation"), ("2001:db8::/32", None)]),
    ("MailCluster", {"filters": {"rateLimits": {"period": "0s"}}}, "rateLimits.period must be greater than zero"),
    ("Mailbox", {"gracePeriod": "1 month"}, SPAN),
    ("Mailbox", {"gracePeriod": ""}, "gracePeriod"),
    ("Mailbox", {"gracePeriod": "30d"}, None),
    ("Mailbox", {"gracePeriod": "1y2w", "quota.storage": "2.5Gi"}, None),
    ("Mailbox", {"quota.storage": "2.5"}, SIZE),
    ("Mailbox", {"quota.storage": "lots"}, SIZE),
    ("Mailbox", {"quota.storage": "0"}, "omit it for no limit"),
    *((kind, {quota: {"messages": number}}, f"{quota}.messages") for number in [0, 1 << 32]
      for kind, quota in [("Mailbox", "quota"), ("MailDomain", "defaultQuota")]),
    ("Mailbox", {"quota": {"storage": "1Gi", "messages": 1}}, None),
    *((kind, {f"{retention}.{folder}": span}, words)
      for kind, retention in [("Mailbox", "retention"), ("MailDomain", "defaultRetention")]
      for folder in ["trash", "junk", "archiveAfter"]
      for span, words in [("1 month", SPAN), ("0d", "omit it to keep the mail"), ("30d", None)]),
    ("Mailbox", {"metadata.name": "m" * 241}, "at most 240 characters"),
    ("Mailbox", {"metadata.name": "m" * 240}, None),

    ("MailingList", {"address": "all"}, "address must be local-part@domain"),
    ("MailingList", {"address": "a" * 33 + "@example.org"}, "at most 32 characters, since its other addresses are longer: shorten it"),
    ("MailingList", {"address": "a" * 32 + "@example.org"}, None),
    # By the pattern of the schema, which says where it is wrong.
    ("MailingList", {"members": [{"address": "bob@example.org"}, {"address": "nobody"}]}, "spec.members[1].address"),
    ("MailingList", {"members": [{"address": "bob@192.0.2.1"}]}, "spec.members[0].address"),
    ("MailingList", {"members": [{"address": "o'brien+x@xn--bcher-kva.example", "role": "Moderator"}]}, None),
    *((kind, {field: {"matchExpressions": expressions}}, words)
      for kind, field in [("MailingList", "memberSelector"), ("MailCluster", "networkPolicy.adminFrom"), ("MailCluster", "networkPolicy.metricsFrom")]
      for expressions, words in [([{"key": "team", "operator": "In"}], "In and NotIn require values"),
                                 ([{"key": "team", "operator": "Exists", "values": ["a"]}], "DoesNotExist must have none"),
                                 ([{"key": "team", "operator": "NotIn", "values": ["a"]}, {"key": "site", "operator": "Exists"}], None)]),
    ("MailingList", {"maxMessageSize": "big"}, SIZE),
    ("MailingList", {"maxMessageSize": "0"}, "omit it for no limit"),
    ("MailingList", {"subjectPrefix": "[müll]"}, "subjectPrefix must be printable ASCII"),
    ("MailingList", {"subjectPrefix": "[all]", "maxMessageSize": "1M"}, None),
    ("MailingList", {"archive": "Members"}, None),
    ("MailingList", {"aliases": ["staff@example.org"], "delivery": "Legacy", "posting": "Organisation"}, None),
    ("MailingList", {"aliases": ["Staff@example.org"]}, ADDRESS),
    ("MailingList", {"type": "Group", "archive": "Members", "replyTo": "Sender", "subscription": "Closed"}, None),
    ("MailingList", {"type": "Group", "subjectPrefix": "[all]"}, "subjectPrefix does not apply to a Group"),
    ("MailingList", {"type": "Group", "footer": "Regards"}, "footer does not apply to a Group"),
    ("MailingList", {"type": "Group", "rewriteFrom": "Always"}, "rewriteFrom does not apply to a Group"),
    ("MailingList", {"type": "Group", "replyTo": "List"}, "replyTo can only be Sender for a Group"),
    ("MailingList", {"type": "Group", "subscription": "Open"}, "subscription can only be Closed for a Group"),
    ("MailingList", {"rewriteFrom": "WhereDmarcRequires", "footer": "Grüße\n\tdas Team\n"}, None),
    ("MailingList", {"footer": "a\rb"}, "must be plain text"),
    *(("MailingList", {field: senders}, words)
      for field in ["allowedSenders", "bannedSenders"]
      for senders, words in [(["o'brien@example.net", "@example.net"], None), (["example.net"], "address or @domain")]),
    ("MailingList", {"metadata.name": "l" * 253}, None),

    ("BackupPolicy", {"schedule": "at night"}, CRON),
    ("BackupPolicy", {"schedule": "0 3 * * 1-5"}, None),
    ("BackupPolicy", {"timeZone": "Europe/"}, "timeZone must be an IANA time zone name"),
    ("BackupPolicy", {"timeZone": "Europe/Berlin"}, None),
    ("BackupPolicy", {"bytesPerSecond": "fast"}, SIZE),
    ("BackupPolicy", {"bytesPerSecond": "0"}, "bytesPerSecond must be greater than zero"),
    ("BackupPolicy", {"continuous.keep": "a month"}, SPAN),
    ("BackupPolicy", {"continuous.keep": "0d"}, "continuous.keep must be greater than zero"),
    ("BackupPolicy", {"continuous.keep": "90d"}, None),
    ("BackupPolicy", {"continuous.maxLag": "1 minute"}, SPAN),
    *(("BackupPolicy", {"continuous.maxLag": lag}, "continuous.maxLag must be between 2s and 24h")
      for lag in ["0s", "1s", "2d", "24h1s", "9999999h"]),
    *(("BackupPolicy", {"continuous.maxLag": lag}, None) for lag in ["2s", "1m30s", "24h", "1d"]),
    ("BackupPolicy", {"deadline": "never"}, SPAN),
    ("BackupPolicy", {"deadline": "0h"}, "deadline must be greater than zero"),
    ("BackupPolicy", {"rehearsal": {"schedule": "@daily", "deadline": "an hour"}}, SPAN),
    ("BackupPolicy", {"rehearsal": {"schedule": "@daily", "deadline": "0s"}}, "rehearsal.deadline must be greater than zero"),
    ("BackupPolicy", {"rehearsal": {"schedule": "sometimes"}}, CRON),
    ("BackupPolicy", {"bytesPerSecond": "20Mi", "continuous.maxLag": "1m", "deadline": "1h",
                      "rehearsal": {"schedule": "@weekly", "deadline": "1h"}}, None),
    ("BackupPolicy", {"retention": dict.fromkeys(["last", "daily", "weekly", "monthly", "yearly"], 0)}, "retention must keep at least one backup"),
    ("BackupPolicy", {"retention": {"last": 1}}, None),
    ("BackupPolicy", {"retention.credentialsSecretRef.name": "pruner"}, None),
    ("BackupPolicy", {"retention.credentialsSecretRef.name": "pruner", "target": {"volume": {"size": "1Gi"}}},
     "retention.credentialsSecretRef applies only to target.s3"),
    ("BackupPolicy", {"verification.schedule": "at night"}, CRON),
    ("BackupPolicy", {"verification.fullSchedule": "sometimes"}, CRON),
    ("BackupPolicy", {"verification": {"schedule": "0 4 * * *", "fullSchedule": "@weekly"}}, None),
    *(("BackupPolicy", {"target": bucket}, refusal) for bucket, refusal in BUCKETS),
    *((kind, {path: {**bucket, "encryptionKeySecretRef": KEY}}, refusal) for bucket, refusal in BUCKETS for kind, path in [
        ("MailCluster", "standby.source"), ("MailCluster", "recovery.source"), ("MailRestore", "source")]),
    ("BackupPolicy", {"target.gcs": GCS}, "target needs exactly one of s3 and volume"),
    ("BackupPolicy", {"target": {"azure": AZURE}, "retention.credentialsSecretRef.name": "pruner"}, None),
    ("MailRestore", {"source": {"azure": AZURE}}, "set both or neither"),
    ("MailRestore", {"source": {"gcs": GCS, "encryptionKeySecretRef": KEY, "id": "x"}}, None),
    ("BackupPolicy", {"target": {}}, "target needs exactly one of s3 and volume"),
    ("BackupPolicy", {"target.volume.size": "1Gi"}, "target needs exactly one of s3 and volume"),
    ("BackupPolicy", {"target.s3.bucket": "s3://mail"}, "s3.bucket must be the name of a bucket"),
    ("BackupPolicy", {"target.s3.endpoint": "s3.example.org"}, "s3.endpoint must be a URL"),
    ("BackupPolicy", {"target.s3.prefix": "../mail"}, "s3.prefix must be a path such as mail/backups"),
    ("BackupPolicy", {"target.s3.prefix": "mail/backups"}, None),
    ("BackupPolicy", {"target.s3.credentialsSecretRef": GONE}, "s3 needs exactly one source of credentials"),
    ("BackupPolicy", {"target.s3.webIdentity": True}, "s3 needs exactly one source of credentials"),
    ("BackupPolicy", {"target.s3.credentialsSecretRef": GONE, "target.s3.webIdentity": True}, None),
    ("BackupPolicy", {"target": {"volume": {}}}, "volume needs exactly one of size and claimName"),
    ("BackupPolicy", {"target": {"volume": {"claimName": "a", "storageClassName": "fast"}}}, "omit it when volume.claimName is set"),
    ("BackupPolicy", {"target": {"volume": {"size": "big"}}}, SIZE),
    ("BackupPolicy", {"target": {"volume": {"size": "0Gi"}}}, "volume.size must be greater than zero"),
    ("BackupPolicy", {"target": {"volume": {"size": "50Gi", "storageClassName": "fast"}}}, None),
    ("BackupPolicy", {"metadata.name": "b" * 64}, "is used as a label value"),
    ("BackupPolicy", {"metadata.name": "b" * 63}, None),

    ("MailBackup", {}, None),

    ("MailRestore", {"pointInTime": "2026-11-25T17:48:00Z", "source": {"backupRef": {"name": "x"}}}, "pointInTime selects the backup automatically"),
    *(("MailRestore", {"pointInTime": at}, "must be a timestamp such as 2026-11-25T17:48:00Z, or latest")
      for at in ["yesterday", "2026-11-25", "2026-02-30T17:48:00Z"]),
    *(("MailRestore", {"pointInTime": at}, None) for at in ["2026-11-25T17:48:00Z", "2026-11-25T17:48:00.250+01:00", "latest"]),
    ("MailRestore", {"target.mailbox": "bob@example.org"}, "target.mailbox needs scope.mailbox or scope.folder"),
    ("MailRestore", {"scope": {"mailbox": "alice@example.org"}, "target.mailbox": "Bob"}, "target.mailbox must be an address"),
    ("MailRestore", {"scope": {"mailbox": "alice@example.org"}, "target": {"mailbox": "bob@example.org", "folderPrefix": "Restored"}}, None),
    ("MailRestore", {"scope": {"cluster": {}, "domain": "example.org"}}, "scope needs exactly one of"),
    ("MailRestore", {"scope": {}}, "scope needs exactly one of"),
    ("MailRestore", {"scope": {"domain": "Example"}}, "scope.domain must be a host name"),
    ("MailRestore", {"scope": {"domain": "example.org"}}, None),
    ("MailRestore", {"scope": {"mailbox": "alice"}}, "scope.mailbox must be an address"),
    ("MailRestore", {"scope": {"folder": {"mailbox": "alice", "name": "INBOX"}}}, "scope.folder.mailbox must be an address"),
    ("MailRestore", {"scope": {"folder": {"mailbox": "alice@example.org", "name": "INBOX"}}}, None),
    ("MailRestore", {"source": {}}, "source needs exactly one of"),
    ("MailRestore", {"source": {"s3": S3}}, "set both or neither"),
    ("MailRestore", {"source": {"s3": {**S3, "webIdentity": True}, "encryptionKeySecretRef": KEY}}, "s3 needs exactly one source"),
    ("MailRestore", {"source.id": "x"}, "source.id applies only to source.s3"),
    ("MailRestore", {"source": {"backupRef": {"name": "x"}, "cluster": "lost"}}, "source.cluster selects among backups"),
    ("MailRestore", {"source": {"s3": {**S3, "bucket": "/mail"}, "encryptionKeySecretRef": KEY}}, "s3.bucket must be"),
    ("MailRestore", {"source": {"s3": {**S3, "endpoint": "ftp://s3.example.org"}, "encryptionKeySecretRef": KEY}}, "s3.endpoint must be"),
    ("MailRestore", {"source": {"s3": {**S3, "prefix": "/mail"}, "encryptionKeySecretRef": KEY}}, "s3.prefix must be"),
    ("MailRestore", {"source": {"s3": {**S3, "prefix": "mail"}, "encryptionKeySecretRef": KEY, "id": "x"}}, None),
    ("MailRestore", {"target.folderPrefix": "/Restored"}, "target.folderPrefix must be a folder name"),
]

VOLUME = {"target": {"volume": {"size": "1Gi", "storageClassName": "slow"}}}
BOUND = {"status": {"storage": {"inUse": True, "minSize": "10Gi"}}}

# Kind, what is different from the least at first, what is changed then, and words of the refusal; None where it is accepted.
CHANGED = [
    ("MailPolicy", {}, CLUSTER, "clusterRef cannot be changed: create another MailPolicy"),
    ("MailPolicy", CLUSTER, {"keep.years": 7}, None),
    ("SupportDesk", {}, {"address": "help@example.org"}, "address cannot be changed: delete the SupportDesk"),
    ("MailMigration", {}, CLUSTER, "clusterRef cannot be changed: create another MailMigration"),
    ("MailDirectory", {}, CLUSTER, "clusterRef cannot be changed: create another MailDirectory"),
    *((kind, CLUSTER, {"interval": "1h"}, None) for kind in ["MailMigration", "MailDirectory"]),
    ("SupportDesk", {}, CLUSTER, "clusterRef cannot be changed: delete the SupportDesk"),
    ("SupportDesk", CLUSTER, {"managedByGit": True}, None),
    ("MailCluster", {}, {"nodes": 5}, None),
    *(case for field in ["standby", "recovery"] for case in [
        ("MailCluster", {}, {f"{field}.source": SOURCE}, "cannot be added to an existing MailCluster"),
        ("MailCluster", {f"{field}.source": SOURCE}, {field: GONE}, f"before you remove {field}")]),
    ("MailCluster", {"standby.source": SOURCE}, {"standby.promote": True}, None),
    ("MailCluster", {"standby": {"source": SOURCE, "promote": True}}, {"standby.promote": False}, "cannot be undone"),
    ("MailCluster", {"recovery": {"source": SOURCE, "reconcileAccounts": True}}, {"recovery": GONE}, None),
    ("MailCluster", {}, {"partitions": 32}, None),
    ("MailCluster", {}, {"partitions": 8}, "partitions cannot shrink"),
    ("MailCluster", {}, {"storage.size": "1Gi"}, "storage.size cannot shrink, since Kubernetes does not shrink volumes"),
    ("MailCluster", {}, {"storage.size": "20000Mi"}, None),
    ("MailCluster", {}, {"storage.storageClassName": "fast"}, "storageClassName cannot be changed"),
    ("MailCluster", {"storage.storageClassName": "slow"}, {"storage.storageClassName": "fast"}, "storageClassName cannot be changed"),
    ("MailCluster", {"storage.storageClassName": "slow"}, {"storage.deletionPolicy": "Delete"}, None),
    ("MailCluster", BOUND | {"nodes": 1}, {"storage.storageClassName": "fast"}, "bound to a single node"),
    ("MailCluster", BOUND | {"nodes": 3}, {"storage.storageClassName": "fast"}, None),
    ("MailDomain", {}, {"domain": "other.example"}, "domain cannot be changed: create a MailDomain for the other domain"),
    ("MailDomain", {}, {"domain": "other.example", "previousDomains": ["example.org"]}, None),
    ("MailDomain", {}, CLUSTER, "clusterRef cannot be changed: delete the MailDomain"),
    ("MailDomain", CLUSTER, {"aliases": ["example.com"]}, None),
    ("Mailbox", {}, {"address": "bob@example.org"}, "address cannot be changed: create a new Mailbox, or add an alias"),
    ("Mailbox", {}, {"address": "bob@example.org", "previousAddresses": ["alice@example.org"]}, None),
    ("Mailbox", CLUSTER, {"clusterRef": GONE}, "clusterRef cannot be changed: delete the Mailbox"),
    ("Mailbox", {}, {"holder": "second"}, "holder cannot be changed: delete the Mailbox"),
    ("Mailbox", CLUSTER, {"suspended": True}, None),
    ("MailingList", {}, {"address": "some@example.org"}, "address cannot be changed: create a new MailingList"),
    ("MailingList", CLUSTER, {"clusterRef.name": "third"}, "clusterRef cannot be changed: delete the MailingList"),
    ("MailingList", CLUSTER, {"posting": "Anyone"}, None),
    ("BackupPolicy", CLUSTER, {"clusterRef.name": "third"}, "clusterRef cannot be changed: create another BackupPolicy"),
    ("BackupPolicy", {}, {"target": {"volume": {"size": "1Gi"}}}, "target cannot be changed from s3 to volume or back"),
    ("BackupPolicy", VOLUME, {"target.volume.storageClassName": "fast"}, "volume.storageClassName cannot be changed"),
    ("BackupPolicy", {**CLUSTER, **VOLUME}, {"target.volume.size": "2Gi"}, None),
    ("MailBackup", {}, {"policyRef.name": "hourly"}, "spec cannot be changed: create another MailBackup"),
    ("MailBackup", {}, {}, None),
    ("MailRestore", {}, {"scope": {"domain": "example.org"}}, "spec cannot be changed: create another MailRestore"),
    ("MailRestore", {}, {}, None),
]


def spec_of(kind, *changes):
    """The least spec with values set, or taken out, at paths such as `quota.storage`, one change after the other."""
    spec = copy.deepcopy(LEAST[kind])
    for path, value in (item for change in changes for item in change.items()):
        if path.startswith("metadata.") or path == "status":
            continue
        *parents, last = path.split(".")
        place = spec
        for parent in parents:
            place = place.setdefault(parent, {})
        if value is GONE:
            place.pop(last)
        else:
            place[last] = copy.deepcopy(value)
    return spec


def rules():
    """Every rule of the definitions: kind, path of the field, message, and whether it compares with what was."""
    def walk(kind, path, schema):
        for rule in schema.get("x-kubernetes-validations", []):
            yield kind, path, rule["message"], "oldSelf" in rule["rule"]
        for name, field in schema.get("properties", {}).items():
            yield from walk(kind, [*path, name], field)
        if isinstance(schema.get("items"), dict):
            yield from walk(kind, [*path, "[]"], schema["items"])

    for path in DEFINITIONS:
        definition = yaml.safe_load(path.read_text())["spec"]
        schema = definition["versions"][0]["schema"]["openAPIV3Schema"]
        yield from walk(definition["names"]["kind"], [], schema)


def has(value, path):
    """Whether a field is set."""
    for at, name in enumerate(path):
        if name == "[]":
            return any(has(item, path[at + 1:]) for item in value)
        if name not in value:
            return False
        value = value[name]
    return True
