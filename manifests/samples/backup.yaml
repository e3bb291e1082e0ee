# Nightly backups of the MailCluster in quickstart.yaml, and a restore of one mailbox. Needs an S3-compatible bucket and
# two Secrets that you create as follows. See docs/how-to/scheduled-backups.md.
#
#   kubectl -n mail create secret generic backup-credentials --from-literal=accessKeyId=... --from-literal=secretAccessKey=...
#   head -c 32 /dev/urandom > backup.key
#   kubectl -n mail create secret generic backup-key --from-file=key=backup.key
#
# Keep a copy of backup.key outside the cluster: the backups cannot be read without it.
apiVersion: quorumail.io/v1alpha1
kind: BackupPolicy
metadata: {name: nightly, namespace: mail}
spec:
  schedule: "0 3 * * *"
  timeZone: Europe/Berlin
  target:
    s3:
      endpoint: https://s3.example.org
      bucket: mail-backups
      prefix: mail
      credentialsSecretRef: {name: backup-credentials}
  encryptionKeySecretRef: {name: backup-key}
  retention: {last: 3, daily: 7, weekly: 5, monthly: 12, yearly: 5}
  # Continuous archiving: allows point-in-time recovery and limits mail loss in a disaster to one minute.
  continuous: {maxLag: 1m}
  # On the first of each month, test the newest backup by restoring it into a temporary MailCluster.
  rehearsal: {schedule: "0 5 1 * *"}
---
# Apply when needed: restores alice's mail into the folder Restored. Omit pointInTime to use the newest backup.
# apiVersion: quorumail.io/v1alpha1
# kind: MailRestore
# metadata: {name: alice-again, namespace: mail}
# spec:
#   source: {policyRef: {name: nightly}}
#   pointInTime: 2026-11-25T17:48:00Z
#   scope: {mailbox: alice@example.org}
#   target: {folderPrefix: Restored}
