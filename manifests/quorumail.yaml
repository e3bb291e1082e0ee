# Rendered from charts/quorumail by `make manifests`; not to be edited.
apiVersion: v1
kind: Namespace
metadata: {name: quorumail-system, labels: {pod-security.kubernetes.io/enforce: restricted}}
---
# Source: quorumail/templates/disruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorumail-operator
  namespace: quorumail-system
  labels:
    app.kubernetes.io/name: quorumail
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
spec:
  # Unlike minAvailable, this allows a drain even if the Deployment is scaled to one replica.
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: quorumail
      app.kubernetes.io/component: operator
      app.kubernetes.io/instance: quorumail
---
# Source: quorumail/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: quorumail-operator
  namespace: quorumail-system
  labels:
    app.kubernetes.io/name: quorumail
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
---
# Source: quorumail/templates/test.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: quorumail-test
  namespace: quorumail-system
  labels:
    app.kubernetes.io/component: test
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/name: quorumail
---
# Source: quorumail/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
    quorumail.io/definition-hash: b8c5a6dcdabcf0ad
  name: backuppolicies.quorumail.io
spec:
  group: quorumail.io
  names:
    categories:
    - quorumail
    kind: BackupPolicy
    plural: backuppolicies
    shortNames:
    - bp
    singular: backuppolicy
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.schedule
      name: Schedule
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.conditions[?(@.type=='LastBackupSucceeded')].status
      name: Last-Backup-Succeeded
      type: string
    - jsonPath: .status.lastSuccessfulTime
      name: Last-Success
      type: date
    - jsonPath: .status.nextScheduleTime
      name: Next
      type: string
    - jsonPath: .status.backups
      name: Backups
      type: integer
    - jsonPath: .status.storedBytes
      name: Stored-Bytes
      type: integer
    - jsonPath: .status.conditions[?(@.type=='ArchivingHealthy')].status
      name: Archiving
      type: string
    - jsonPath: .status.archiveLag
      name: Archive-Lag
      priority: 1
      type: string
    - jsonPath: .status.conditions[?(@.type=='RehearsalSucceeded')].status
      name: Rehearsed
      type: string
    - jsonPath: .status.conditions[?(@.type=='CopiesVerified')].status
      name: Verified
      priority: 1
      type: string
    - jsonPath: .status.lastRehearsedTime
      name: Last-Rehearsed
      priority: 1
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='LastBackupSucceeded')].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Scheduled, encrypted backups of a MailCluster to a bucket or
          a volume, with a retention policy.
        properties:
          spec:
            description: Scheduled, encrypted backups of a MailCluster to a bucket
              or a volume, with a retention policy.
            properties:
              bytesPerSecond:
                description: |-
                  Upload rate limit for the backup of each partition, in bytes per second, to protect mail traffic. A mailnode
                  backs up at most two partitions at a time. Unlimited by default. Regardless of this limit, under heavy mail load
                  backups are throttled to 1 % of a CPU on each mailnode; that share doubles after three hours of throttling, and
                  again every half hour.
                maxLength: 32
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: must be a size such as 500M or 10Gi
                  rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)|[0-9]{1,3}([.][0-9]{1,3})?(Pi|P))$')
                - message: bytesPerSecond must be greater than zero, as in 20Mi
                  rule: self.matches('[1-9]')
              clusterRef:
                description: |-
                  The MailCluster. Optional if the namespace has exactly one; the object then stays with it if others are added.
                  Cannot be changed.
                nullable: true
                properties:
                  name:
                    description: Name of the MailCluster.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              continuous:
                description: |-
                  Continuously archives committed changes to the target between backups, for point-in-time recovery
                  (MailRestore.spec.pointInTime) within the `keep` period. Archiving continues while spec.suspend is true. If
                  unset, only backups can be restored.
                nullable: true
                properties:
                  keep:
                    default: 30d
                    description: |-
                      Length of the point-in-time recovery window; before it, only backups can be restored. Retention also keeps up to
                      ten backups that the window depends on, and the archive in the target may reach back up to a quarter longer.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    - message: continuous.keep must be greater than zero, as in 30d
                      rule: self.matches('[1-9]')
                  maxLag:
                    default: 1m
                    description: |-
                      Maximum delay until a committed change is in the target: the recovery point objective (RPO) if the whole cluster
                      is lost. From 2s to 24h.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    - message: continuous.maxLag must be between 2s and 24h, as in
                        1m
                      rule: self == '1d' || (self.matches('^([0-9]{1,5}h)?([0-9]{1,5}m)?([0-9]{1,5}s)?$')
                        && duration(self) >= duration('2s') && duration(self) <= duration('24h'))
                type: object
              deadline:
                default: 6h
                description: Time limit for a backup. A backup that exceeds it is
                  cancelled, so that it does not block the next one.
                maxLength: 32
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: must be a duration such as 90s, 1h30m or 5d
                  rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                - message: deadline must be greater than zero, as in 6h
                  rule: self.matches('[1-9]')
              encryptionKeySecretRef:
                description: 'The backup encryption key. Backups cannot be read without
                  it: keep a copy outside this cluster.'
                properties:
                  key:
                    default: key
                    description: |-
                      Key within the Secret. Its value is 32 random bytes (raw, base64 or hex) or a passphrase of at least 20
                      characters.
                    maxLength: 253
                    minLength: 1
                    type: string
                  name:
                    description: Name of the Secret.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              includeSecrets:
                default: false
                description: |-
                  Also back up referenced Secrets. Every backup contains the MailCluster and its resources from all namespaces, so
                  that they can be applied again. If true, it also contains the Secrets that they reference, limited to the keys
                  that Quorumail reads: passwords, certificates, and bucket, relay and registry credentials. From other
                  namespaces, only Secrets that the operator created are included. Backup encryption keys are never included.
                  Anyone with the bucket and the key can read these Secrets, and so can anyone allowed to create a BackupPolicy
                  with their own bucket and key.
                type: boolean
              rehearsal:
                description: Scheduled restore tests of the newest backup. Disabled
                  if unset.
                nullable: true
                properties:
                  deadline:
                    default: 6h
                    description: |-
                      Time limit for a rehearsal. A rehearsal that exceeds it is cancelled and fails, so success proves that a restore
                      fits within this time.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    - message: rehearsal.deadline must be greater than zero, as in
                        6h
                      rule: self.matches('[1-9]')
                  schedule:
                    description: |-
                      Rehearsal schedule as a cron expression, in the same format and time zone as the backup schedule. The first
                      rehearsal starts as soon as a backup exists. A failed rehearsal is retried after one hour, then with exponential
                      backoff up to sixteen hours.
                    maxLength: 128
                    minLength: 6
                    type: string
                    x-kubernetes-validations:
                    - message: schedule must have five fields, as in "0 3 * * *",
                        or be @hourly, @daily, @weekly, @monthly or @yearly
                      rule: self.matches('^(@(hourly|daily|weekly|monthly|yearly)|[^
                        @]+( [^ ]+){4})$')
                required:
                - schedule
                type: object
              retention:
                default:
                  daily: 7
                  last: 3
                  monthly: 12
                  weekly: 5
                  yearly: 0
                description: |-
                  Which backups of this BackupPolicy to keep, including manual MailBackups. A backup is kept if any field selects
                  it. The others are deleted after each successful backup, once a day, and when this field changes. While
                  spec.suspend is true, backups are deleted only after a manual backup. Each omitted field keeps its default
                  (last: 3, daily: 7, weekly: 5, monthly: 12, yearly: 0), so set a field to 0 to turn it off.
                properties:
                  credentialsSecretRef:
                    description: |-
                      Secret with separate credentials for retention, so that those of the target need no right to delete. It has the
                      same keys as the target's credentialsSecretRef, and must allow listing, reading, writing and deleting. Only the
                      operator uses it: it is neither sent to mailnodes nor included in backups. Defaults to the target's credentials.
                    nullable: true
                    properties:
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  daily:
                    default: 7
                    description: 'Number of daily backups to keep: the last backup
                      of each day that has one. Defaults to 7.'
                    format: uint32
                    maximum: 1000
                    minimum: 0
                    type: integer
                  last:
                    default: 3
                    description: Number of most recent backups to keep. Defaults to
                      3.
                    format: uint32
                    maximum: 1000
                    minimum: 0
                    type: integer
                  monthly:
                    default: 12
                    description: Number of monthly backups to keep. Defaults to 12.
                    format: uint32
                    maximum: 1000
                    minimum: 0
                    type: integer
                  weekly:
                    default: 5
                    description: Number of weekly backups to keep. Weeks start on
                      Monday. Defaults to 5.
                    format: uint32
                    maximum: 1000
                    minimum: 0
                    type: integer
                  yearly:
                    default: 0
                    description: Number of yearly backups to keep. Defaults to 0.
                    format: uint32
                    maximum: 1000
                    minimum: 0
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: 'retention must keep at least one backup: set one of its
                    fields above 0'
                  rule: self.last + self.daily + self.weekly + self.monthly + self.yearly
                    > 0
              schedule:
                description: |-
                  Backup schedule as a cron expression (minute, hour, day of month, month, day of week), such as `0 3 * * *`, or
                  one of `@hourly`, `@daily`, `@weekly`, `@monthly`, `@yearly`. The first backup starts immediately. A missed
                  backup runs once, as soon as possible. A run that is due while another is in progress waits for it.
                maxLength: 128
                minLength: 6
                type: string
                x-kubernetes-validations:
                - message: schedule must have five fields, as in "0 3 * * *", or be
                    @hourly, @daily, @weekly, @monthly or @yearly
                  rule: self.matches('^(@(hourly|daily|weekly|monthly|yearly)|[^ @]+(
                    [^ ]+){4})$')
              suspend:
                default: false
                description: Suspends scheduled backups, rehearsals and verifications.
                  Existing backups are kept.
                type: boolean
              target:
                description: Where backups are stored.
                properties:
                  azure:
                    description: A container in Azure Blob Storage. Its credentials
                      Secret has the key `accountKey`.
                    nullable: true
                    properties:
                      account:
                        description: Name of the storage account, which must not have
                          a hierarchical namespace.
                        maxLength: 24
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: 'azure.account must be the name of a storage account:
                            lower-case letters and digits'
                          rule: self.matches('^[a-z0-9]+$')
                      caSecretRef:
                        description: |-
                          Secret whose key `ca.crt` holds the PEM CA bundle for the service's certificate. Defaults to the CAs that the
                          image trusts.
                        nullable: true
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      container:
                        description: Name of an existing container.
                        maxLength: 63
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: 'azure.container must be the name of a container:
                            lower-case letters, digits, hyphens'
                          rule: self.matches('^[a-z0-9]+(-[a-z0-9]+)*$')
                      credentialsSecretRef:
                        description: Secret with the credentials. Required unless
                          `workloadIdentity` is set.
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: URL of the service, for a sovereign cloud, a
                          private endpoint or an emulator. Defaults to the public
                          cloud.
                        maxLength: 1024
                        minLength: 8
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: endpoint must be a URL that starts with https://
                            or http://, without a query
                          rule: self.matches('^https?://[A-Za-z0-9._:\\[\\]-]+(/[A-Za-z0-9._/-]*)?$')
                      prefix:
                        description: Prefix for all object names, so that several
                          repositories can share a bucket. Use one prefix per MailCluster.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: prefix must be a path such as mail/backups
                          rule: self == '' || self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*/?$')
                            && !self.matches('(^|/)[.][.]?(/|$)')
                      workloadIdentity:
                        description: Use the workload identities of the operator's
                          and the mailnodes' ServiceAccounts instead of a key.
                        type: boolean
                    required:
                    - account
                    - container
                    type: object
                    x-kubernetes-validations:
                    - message: 'set exactly one of credentialsSecretRef and workloadIdentity:
                        true'
                      rule: has(self.credentialsSecretRef) != (has(self.workloadIdentity)
                        && self.workloadIdentity)
                  gcs:
                    description: |-
                      A bucket in Google Cloud Storage. Its credentials Secret has the key `serviceAccountKey`, with the JSON key file
                      of a service account.
                    nullable: true
                    properties:
                      bucket:
                        description: Name of an existing bucket.
                        maxLength: 222
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: 'gcs.bucket must be the name of a bucket: lower-case
                            letters, digits, dots, hyphens'
                          rule: self.matches('^[a-z0-9][a-z0-9._-]*$')
                      caSecretRef:
                        description: |-
                          Secret whose key `ca.crt` holds the PEM CA bundle for the service's certificate. Defaults to the CAs that the
                          image trusts.
                        nullable: true
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      credentialsSecretRef:
                        description: Secret with the credentials. Required unless
                          `workloadIdentity` is set.
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: URL of the service, for a sovereign cloud, a
                          private endpoint or an emulator. Defaults to the public
                          cloud.
                        maxLength: 1024
                        minLength: 8
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: endpoint must be a URL that starts with https://
                            or http://, without a query
                          rule: self.matches('^https?://[A-Za-z0-9._:\\[\\]-]+(/[A-Za-z0-9._/-]*)?$')
                      prefix:
                        description: Prefix for all object names, so that several
                          repositories can share a bucket. Use one prefix per MailCluster.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: prefix must be a path such as mail/backups
                          rule: self == '' || self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*/?$')
                            && !self.matches('(^|/)[.][.]?(/|$)')
                      workloadIdentity:
                        description: Use the workload identities of the operator's
                          and the mailnodes' ServiceAccounts instead of a key.
                        type: boolean
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: 'set exactly one of credentialsSecretRef and workloadIdentity:
                        true'
                      rule: has(self.credentialsSecretRef) != (has(self.workloadIdentity)
                        && self.workloadIdentity)
                  s3:
                    description: A bucket on any S3-compatible service.
                    nullable: true
                    properties:
                      bucket:
                        description: Name of an existing bucket.
                        maxLength: 255
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: 's3.bucket must be the name of a bucket: letters,
                            digits, dots, hyphens'
                          rule: self.matches('^[A-Za-z0-9][A-Za-z0-9._-]*$')
                      caSecretRef:
                        description: |-
                          Secret whose key `ca.crt` holds the PEM CA bundle for the service's certificate. Defaults to the CAs that the
                          image trusts.
                        nullable: true
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      credentialsSecretRef:
                        description: |-
                          Secret with the keys `accessKeyId` and `secretAccessKey`, and `sessionToken` if they are temporary. Required
                          unless `webIdentity` is set.
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: |-
                          URL of the service, such as `https://s3.example.org`. It must be reachable from the operator and the mailnodes.
                          Over plain HTTP, mail is still encrypted but object names are not.
                        maxLength: 1024
                        minLength: 8
                        type: string
                        x-kubernetes-validations:
                        - message: s3.endpoint must be a URL that starts with https://
                            or http://, as in https://s3.example.org
                          rule: self.matches('^https?://[A-Za-z0-9._:\\[\\]-]+(/.*)?$')
                      forcePathStyle:
                        default: true
                        description: |-
                          Use path-style URLs (`https://s3.example.org/bucket`), as most self-hosted services require, instead of
                          virtual-hosted-style URLs (`https://bucket.s3.example.org`).
                        type: boolean
                      kmsKeyId:
                        description: |-
                          ID, alias or ARN of the KMS key with which the service encrypts new objects (SSE-KMS), in addition to
                          Quorumail's own encryption. Defaults to the bucket's setting.
                        maxLength: 2048
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: s3.kmsKeyId must be the ID, alias or ARN of a key,
                            as in alias/mail
                          rule: self.matches('^[A-Za-z0-9:/._-]+$')
                      prefix:
                        description: Prefix for all object names, so that several
                          repositories can share a bucket. Use one prefix per MailCluster.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: s3.prefix must be a path such as mail/backups
                          rule: self == '' || self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*/?$')
                            && !self.matches('(^|/)[.][.]?(/|$)')
                      region:
                        default: us-east-1
                        description: Region. Many services accept any value.
                        maxLength: 63
                        minLength: 1
                        type: string
                      storageClass:
                        description: |-
                          Storage class of new packs of at least 128 KiB, which hold nearly all data: STANDARD, STANDARD_IA, ONEZONE_IA,
                          INTELLIGENT_TIERING or GLACIER_IR. Other objects stay in the default class.
                        maxLength: 63
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: 's3.storageClass must be a class that can be read
                            immediately: STANDARD, STANDARD_IA, ONEZONE_IA, INTELLIGENT_TIERING
                            or GLACIER_IR'
                          rule: self.matches('^(STANDARD|STANDARD_IA|ONEZONE_IA|INTELLIGENT_TIERING|GLACIER_IR)$')
                      webIdentity:
                        description: |-
                          Use the IAM roles of the operator's and the mailnodes' ServiceAccounts (IRSA) instead of keys. Their pods need
                          `AWS_ROLE_ARN` and `AWS_WEB_IDENTITY_TOKEN_FILE`, which EKS sets for an annotated ServiceAccount.
                        type: boolean
                    required:
                    - bucket
                    - endpoint
                    type: object
                    x-kubernetes-validations:
                    - message: 's3 needs exactly one source of credentials: set credentialsSecretRef,
                        or webIdentity: true'
                      rule: has(self.credentialsSecretRef) != (has(self.webIdentity)
                        && self.webIdentity)
                  volume:
                    description: |-
                      A volume in this Kubernetes cluster, served by a small S3 service that the operator runs. It is lost if the
                      cluster is lost, so prefer an external bucket.
                    nullable: true
                    properties:
                      claimName:
                        description: |-
                          An existing PersistentVolumeClaim in the same namespace that one pod can mount read-write and that nothing else
                          uses. Backups are stored in its `backups` directory; backups already there can be restored.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      size:
                        description: |-
                          Size of the claim `<name>-backup-volume` that the operator creates, or adopts if it exists. Can be increased if
                          the storage class allows volume expansion.
                        maxLength: 32
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be a size such as 500M or 10Gi
                          rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)|[0-9]{1,3}([.][0-9]{1,3})?(Pi|P))$')
                        - message: volume.size must be greater than zero, as in 50Gi
                          rule: self.matches('[1-9]')
                      storageClassName:
                        description: StorageClass of the created claim. Defaults to
                          the cluster's default class. Cannot be changed.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: volume needs exactly one of size and claimName
                      rule: has(self.size) != has(self.claimName)
                    - message: 'volume.storageClassName applies only with volume.size,
                        since an existing claim already has a class: omit it when
                        volume.claimName is set'
                      rule: '!has(self.storageClassName) || has(self.size)'
                    - message: 'volume.storageClassName cannot be changed, since Kubernetes
                        does not move volumes between classes: create another BackupPolicy'
                      rule: '!has(self.size) || !has(oldSelf.size) || (has(self.storageClassName)
                        == has(oldSelf.storageClassName) && (!has(self.storageClassName)
                        || self.storageClassName == oldSelf.storageClassName))'
                type: object
                x-kubernetes-validations:
                - message: target needs exactly one of s3 and volume; azure or gcs
                    can replace s3
                  rule: '(has(self.s3) ? 1 : 0) + (has(self.azure) ? 1 : 0) + (has(self.gcs)
                    ? 1 : 0) + (has(self.volume) ? 1 : 0) == 1'
                - message: 'target cannot be changed from s3 to volume or back: create
                    another BackupPolicy, and delete this one once the new one has
                    enough backups'
                  rule: has(self.volume) == has(oldSelf.volume)
              timeZone:
                default: UTC
                description: |-
                  Time zone for both schedules and for retention, such as `Europe/Berlin`. A time skipped by a daylight saving
                  change runs right after the change; a repeated time runs once.
                maxLength: 64
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: timeZone must be an IANA time zone name, as in Europe/Berlin
                  rule: self.matches('^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$')
              verification:
                description: |-
                  When the operator compares the replicas, the newest backup, the archive and standbys by content, as
                  `quorumail verify` does. If unset, the default schedules apply.
                nullable: true
                properties:
                  fullSchedule:
                    default: '@monthly'
                    description: Schedule of full verifications, which read every
                      message on every replica, and download the whole backup.
                    maxLength: 128
                    minLength: 6
                    type: string
                    x-kubernetes-validations:
                    - message: schedule must have five fields, as in "0 3 * * *",
                        or be @hourly, @daily, @weekly, @monthly or @yearly
                      rule: self.matches('^(@(hourly|daily|weekly|monthly|yearly)|[^
                        @]+( [^ ]+){4})$')
                  schedule:
                    default: '@daily'
                    description: |-
                      Schedule of routine verifications, which read all records, but only the mail that is new in the bucket. One that
                      does not prove every copy is retried after one hour, then with exponential backoff up to sixteen hours.
                    maxLength: 128
                    minLength: 6
                    type: string
                    x-kubernetes-validations:
                    - message: schedule must have five fields, as in "0 3 * * *",
                        or be @hourly, @daily, @weekly, @monthly or @yearly
                      rule: self.matches('^(@(hourly|daily|weekly|monthly|yearly)|[^
                        @]+( [^ ]+){4})$')
                type: object
            required:
            - encryptionKeySecretRef
            - schedule
            - target
            type: object
            x-kubernetes-validations:
            - message: 'clusterRef cannot be changed: create another BackupPolicy,
                with its own prefix, for the other MailCluster'
              rule: has(self.clusterRef) == has(oldSelf.clusterRef) && (!has(self.clusterRef)
                || self.clusterRef.name == oldSelf.clusterRef.name)
            - message: 'retention.credentialsSecretRef applies only to target.s3,
                azure and gcs: omit it for a volume'
              rule: '!has(self.retention) || !has(self.retention.credentialsSecretRef)
                || !has(self.target.volume)'
          status:
            default:
              observedGeneration: -1
            description: Observed state of a BackupPolicy.
            nullable: true
            properties:
              active:
                description: The MailBackup in progress.
                nullable: true
                type: string
              archiveBytes:
                description: |-
                  Size of the continuous archive in the bucket, in bytes, refreshed at least every five minutes. Only with
                  spec.continuous.
                format: uint64
                minimum: 0
                nullable: true
                type: integer
              archiveLag:
                description: |-
                  Age of the newest data confirmed to be in the bucket, such as `12s`: the mail that would be lost if the
                  MailCluster were lost now (RPO). Only with spec.continuous.
                nullable: true
                type: string
              backups:
                description: Number of backups of this BackupPolicy found in the bucket
                  after retention was last applied.
                format: uint32
                minimum: 0
                nullable: true
                type: integer
              clusterUid:
                description: The cluster UID in the last successful backup. LastBackupSucceeded
                  is Unknown while the MailCluster has another.
                nullable: true
                type: string
              conditions:
                description: |-
                  Ready: backups are created and pruned as specified. LastBackupSucceeded: result of the last run; Unknown until
                  the first one ends. ArchivingHealthy (only with spec.continuous): continuous archiving is running and within
                  maxLag. RehearsalSucceeded (only with spec.rehearsal): the last rehearsal succeeded and none is overdue. Paused:
                  reconciliation is paused by annotation.
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable cause and remedy.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition reflects.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Condition type. On every kind, Stalled is present
                        while the object does not match its spec and needs manual
                        intervention, and Warning while a value is valid but probably
                        a mistake.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              lastRehearsedDuration:
                description: 'Time to service in the last successful rehearsal, such
                  as `1m30s`: the proven recovery time (RTO).'
                nullable: true
                type: string
              lastRehearsedTime:
                description: When the last successful rehearsal finished.
                format: date-time
                type: string
              lastScheduleTime:
                description: The most recent scheduled time for which a backup was
                  started.
                format: date-time
                type: string
              lastSuccessfulTime:
                description: When the last successful backup finished uploading and
                  was verified.
                format: date-time
                type: string
              nextRehearsalTime:
                description: When the next rehearsal is due; absent while spec.suspend
                  is true.
                format: date-time
                type: string
              nextScheduleTime:
                description: When the next backup is due; absent while spec.suspend
                  is true.
                format: date-time
                type: string
              observedGeneration:
                description: The metadata.generation that this status reflects.
                format: int64
                nullable: true
                type: integer
              orphanedBackups:
                description: |-
                  The backups of this cluster that a deleted BackupPolicy took and this one has not adopted, with the reason. They
                  are neither counted nor pruned; delete them with `quorumail backup delete`.
                items:
                  type: string
                type: array
              recoveryWindow:
                description: |-
                  Time range covered by the backups in the bucket. With spec.continuous, the most recent unbroken point-in-time
                  recovery window, refreshed at least every five minutes.
                nullable: true
                properties:
                  earliest:
                    description: 'Start of the window: the start time of the oldest
                      backup, or the earliest point in time that can be restored.'
                    format: date-time
                    type: string
                  latest:
                    description: |-
                      End of the window: the start time of the newest backup, or the time up to which everything is archived. Later
                      mail cannot be restored yet.
                    format: date-time
                    type: string
                required:
                - earliest
                - latest
                type: object
              rehearsal:
                description: The current or most recent rehearsal.
                nullable: true
                properties:
                  attempts:
                    default: 0
                    description: Number of attempts. The rehearsal restarts if the
                      operator is replaced.
                    format: uint32
                    minimum: 0
                    type: integer
                  backup:
                    description: ID of the restored backup in the bucket.
                    nullable: true
                    type: string
                  bytes:
                    default: 0
                    description: Total size of the messages, in bytes.
                    format: uint64
                    minimum: 0
                    type: integer
                  compared:
                    default: 0
                    description: Number of messages read back whose content, flags
                      and date match the backup.
                    format: uint64
                    minimum: 0
                    type: integer
                  deliveryMillis:
                    description: |-
                      Milliseconds until a test message could be read: the slower of one sent by submission and, if the MailCluster
                      accepts it, one sent to port 25.
                    format: uint64
                    minimum: 0
                    nullable: true
                    type: integer
                  duration:
                    description: Measured recovery time (RTO), from an empty cluster
                      to serving mail, such as `1m30s`.
                    nullable: true
                    type: string
                  error:
                    description: Cause of the failure and its remedy.
                    nullable: true
                    type: string
                  failures:
                    default: 0
                    description: Number of consecutive failed rehearsals, including
                      this one.
                    format: uint32
                    minimum: 0
                    type: integer
                  finished:
                    description: End time.
                    format: date-time
                    type: string
                  mailboxes:
                    default: 0
                    description: Number of mailboxes restored.
                    format: uint64
                    minimum: 0
                    type: integer
                  messages:
                    default: 0
                    description: Number of messages restored.
                    format: uint64
                    minimum: 0
                    type: integer
                  queued:
                    default: 0
                    description: Number of queued messages and pending mailing list
                      posts that were also restored. They are not delivered.
                    format: uint64
                    minimum: 0
                    type: integer
                  result:
                    description: Running, Succeeded or Failed.
                    enum:
                    - Pending
                    - Running
                    - Succeeded
                    - Failed
                    type: string
                  started:
                    description: Start time.
                    format: date-time
                    type: string
                required:
                - result
                type: object
              retention:
                description: Result of the last retention run, and any failure since.
                nullable: true
                properties:
                  applied:
                    description: When retention was last applied.
                    format: date-time
                    type: string
                  deleted:
                    default: 0
                    description: Number of backups deleted by that run.
                    format: uint32
                    minimum: 0
                    type: integer
                  error:
                    description: Cause of the failure and its remedy.
                    nullable: true
                    type: string
                  failures:
                    default: 0
                    description: Number of failed attempts since the last successful
                      run.
                    format: uint32
                    minimum: 0
                    type: integer
                  freedBytes:
                    default: 0
                    description: Bytes freed by that run.
                    format: uint64
                    minimum: 0
                    type: integer
                  kept:
                    default: 0
                    description: Number of backups kept by that run.
                    format: uint32
                    minimum: 0
                    type: integer
                  next:
                    description: |-
                      When retention runs next, unless a backup or a change to the BackupPolicy triggers it sooner. In the past while
                      the run is waiting.
                    format: date-time
                    type: string
                  observedGeneration:
                    description: The metadata.generation of the BackupPolicy at the
                      last retention run or attempt.
                    format: int64
                    nullable: true
                    type: integer
                  reason:
                    description: Machine-readable reason for the status.
                    nullable: true
                    type: string
                type: object
              retentionRules:
                description: 'The backups that retention keeps: spec.retention with
                  the defaults of its omitted fields.'
                nullable: true
                type: string
              storedBytes:
                description: Bytes in the bucket that those backups referenced at
                  that time, excluding the continuous archive.
                format: uint64
                minimum: 0
                nullable: true
                type: integer
              verification:
                description: The results of the last verification. The condition CopiesVerified
                  sums them up.
                nullable: true
                properties:
                  copies:
                    description: One entry for each copy that exists.
                    items:
                      description: The result for one copy.
                      properties:
                        copy:
                          description: '`replicas`, `backup`, `archive` or `standby`.'
                          type: string
                        fullyReadAt:
                          description: When all its messages were last read and found
                            right.
                          format: date-time
                          type: string
                        message:
                          description: What differs or could not be compared.
                          nullable: true
                          type: string
                        provenUntil:
                          description: The copy is proven to hold everything up to
                            this instant.
                          format: date-time
                          type: string
                        result:
                          description: '`equal`, `differs`, or `unknown` if a part
                            could not be compared or the next verification is overdue.'
                          type: string
                      required:
                      - copy
                      - result
                      type: object
                    type: array
                  fork:
                    description: Describes the fork of the cluster's history, if its
                      volumes were rolled back.
                    nullable: true
                    type: string
                  next:
                    description: When the next verification is due. In the past while
                      it waits or runs.
                    format: date-time
                    type: string
                  progress:
                    description: How far a long verification has come, for each copy
                      that it reads. The next one continues there.
                    items:
                      type: string
                    type: array
                type: object
            type: object
        required:
        - spec
        title: BackupPolicy
        type: object
        x-kubernetes-validations:
        - message: 'the name of a BackupPolicy is used as a label value: at most 63
            lower-case letters, digits and hyphens'
          rule: self.metadata.name.size() <= 63 && self.metadata.name.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: quorumail/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
    quorumail.io/definition-hash: a9b03c8868da4a34
  name: mailbackups.quorumail.io
spec:
  group: quorumail.io
  names:
    categories:
    - quorumail
    kind: MailBackup
    plural: mailbackups
    shortNames:
    - mbk
    singular: mailbackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.policyRef.name
      name: Policy
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.messages
      name: Messages
      type: integer
    - jsonPath: .status.bytes
      name: Bytes
      type: integer
    - jsonPath: .status.uploadedBytes
      name: Uploaded
      type: integer
    - jsonPath: .status.finished
      name: Finished
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.id
      name: ID
      priority: 1
      type: string
    - jsonPath: .status.error
      name: Error
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A single backup. A BackupPolicy creates one at each scheduled
          time; one created manually runs immediately. Deleting a MailBackup cancels
          it if it is running, and deletes nothing from the bucket.
        properties:
          spec:
            description: A single backup. A BackupPolicy creates one at each scheduled
              time; one created manually runs immediately.
            properties:
              policyRef:
                description: The BackupPolicy that defines the MailCluster, the target
                  and the encryption key. Cannot be changed.
                properties:
                  name:
                    description: Name of the BackupPolicy.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - name
                type: object
            required:
            - policyRef
            type: object
            x-kubernetes-validations:
            - message: 'spec cannot be changed: create another MailBackup'
              rule: self == oldSelf
          status:
            default:
              observedGeneration: -1
            description: Observed state of a MailBackup.
            nullable: true
            properties:
              attempts:
                default: 0
                description: Number of attempts. The run restarts if the operator
                  is replaced.
                format: uint32
                minimum: 0
                type: integer
              bytes:
                description: Total size of the messages, in bytes.
                format: uint64
                minimum: 0
                nullable: true
                type: integer
              conditions:
                description: 'Ready: the backup is in the bucket and can be restored.
                  Paused: reconciliation is paused by annotation.'
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable cause and remedy.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition reflects.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Condition type. On every kind, Stalled is present
                        while the object does not match its spec and needs manual
                        intervention, and Warning while a value is valid but probably
                        a mistake.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              error:
                description: Cause of the failure and its remedy.
                nullable: true
                type: string
              finished:
                description: End time.
                format: date-time
                type: string
              id:
                description: ID of the backup in the bucket.
                nullable: true
                type: string
              messages:
                description: Number of messages in the backup.
                format: uint64
                minimum: 0
                nullable: true
                type: integer
              observedGeneration:
                description: The metadata.generation that this status reflects.
                format: int64
                nullable: true
                type: integer
              partitions:
                description: Number of partitions in the backup; while it is running,
                  the number completed.
                format: uint32
                minimum: 0
                nullable: true
                type: integer
              phase:
                default: Pending
                description: Phase of the run.
                enum:
                - Pending
                - Running
                - Succeeded
                - Failed
                type: string
              resources:
                description: The Kubernetes resources in the backup. `quorumail backup
                  show ID --resources` prints them.
                nullable: true
                properties:
                  leftOut:
                    description: Resources that could not be included, and why.
                    nullable: true
                    type: string
                  objects:
                    default: 0
                    description: 'Number of objects: the MailCluster and its resources
                      in all namespaces.'
                    format: uint32
                    minimum: 0
                    type: integer
                  secrets:
                    default: 0
                    description: Number of referenced Secrets; zero unless the BackupPolicy
                      sets spec.includeSecrets.
                    format: uint32
                    minimum: 0
                    type: integer
                type: object
              started:
                description: Start time.
                format: date-time
                type: string
              uploadedBytes:
                description: Bytes uploaded. Data that earlier backups contain is
                  not uploaded again.
                format: uint64
                minimum: 0
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: MailBackup
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: quorumail/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
    quorumail.io/definition-hash: a4c232a021072084
  name: mailboxes.quorumail.io
spec:
  group: quorumail.io
  names:
    categories:
    - quorumail
    kind: Mailbox
    plural: mailboxes
    shortNames:
    - mbx
    singular: mailbox
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.address
      name: Address
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.usage.messages
      name: Messages
      type: integer
    - jsonPath: .status.usage.bytes
      name: Bytes
      type: integer
    - jsonPath: .status.conditions[?(@.type=='NearQuota')].status
      name: Near-Quota
      priority: 1
      type: string
    - jsonPath: .status.partition
      name: Partition
      priority: 1
      type: integer
    - jsonPath: .status.conditions[?(@.type=='Degraded')].status
      name: Degraded
      priority: 1
      type: string
    - jsonPath: .metadata.generation
      name: Generation
      priority: 1
      type: integer
    - jsonPath: .status.observedGeneration
      name: Observed
      priority: 1
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A mail account: an address that receives mail and that a user
          or program logs in with.'
        properties:
          spec:
            description: 'A mail account: an address that receives mail and that a
              user or program logs in with.'
            properties:
              address:
                description: |-
                  The address in lower case, which is also the login name. Its domain must be a MailDomain of the same cluster.
                  To change it, list the old one in `previousAddresses`; that is not needed with the condition Unserved.
                maxLength: 318
                minLength: 3
                type: string
                x-kubernetes-validations:
                - message: address must be local-part@domain in lower case and ASCII,
                    as in alice@example.org, with an international domain as xn--bcher-kva.example
                  rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                    && self.indexOf('@') <= 64 && self.size() - self.indexOf('@')
                    <= 254
              aliases:
                description: Additional lower-case addresses, in domains of the same
                  cluster, that deliver to this mailbox.
                items:
                  maxLength: 318
                  minLength: 3
                  type: string
                maxItems: 64
                type: array
                x-kubernetes-validations:
                - message: every alias must be local-part@domain in lower case and
                    ASCII, as in sales@example.org, with an international domain as
                    xn--bcher-kva.example
                  rule: self.all(a, a.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                    && a.indexOf('@') <= 64 && a.size() - a.indexOf('@') <= 254)
              allowUserForwarding:
                description: |-
                  Whether the user may forward mail. `false` also stops the user's existing forwarding and the `redirect` of the
                  user's Sieve scripts; `forwarding` and `sieve` of this resource still apply. Defaults to the MailDomain's
                  `allowUserForwarding`. If neither is set, the account page offers forwarding unless a SupportDesk has
                  `permissions` approvers.
                nullable: true
                type: boolean
              autoReply:
                description: |-
                  Out-of-office reply. Each sender gets it at most once in 7 days. A `vacation` action of the Sieve script takes
                  precedence.
                nullable: true
                properties:
                  end:
                    description: Mail that arrives at this time or later gets no reply.
                    format: date-time
                    type: string
                  start:
                    description: Mail that arrives earlier gets no reply. A time with
                      its zone, as in `2027-07-01T00:00:00+02:00`.
                    format: date-time
                    type: string
                  subject:
                    description: 'Subject of the reply. Defaults to `Auto: ` and the
                      subject of the incoming message.'
                    maxLength: 256
                    nullable: true
                    type: string
                  text:
                    description: Plain text of the reply.
                    maxLength: 8192
                    minLength: 1
                    type: string
                required:
                - text
                type: object
                x-kubernetes-validations:
                - message: autoReply.end must be later than autoReply.start
                  rule: '!has(self.start) || !has(self.end) || self.start < self.end'
              clusterRef:
                description: |-
                  The MailCluster. Optional if the namespace has exactly one; the object then stays with it if others are added.
                  Can be changed only while the object has the condition Unserved.
                nullable: true
                properties:
                  name:
                    description: Name of the MailCluster.
                    maxLength: 63
                    minLength: 1
                    type: string
                  namespace:
                    description: Namespace of the MailCluster, if different. Its spec.allowedNamespaces
                      must include this object's namespace.
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - name
                type: object
              deletionPolicy:
                default: Retain
                description: |-
                  What happens to the mail when this Mailbox is deleted. Retain: it is kept for gracePeriod, and a Mailbox created
                  with the same address and holder in that time recovers it. Delete: it is purged immediately.
                enum:
                - Retain
                - Delete
                type: string
              delivery:
                description: Which system gets the new mail of a mailbox or a mailing
                  list.
                enum:
                - Local
                - Legacy
                nullable: true
                type: string
              displayName:
                description: Display name of the user.
                maxLength: 256
                nullable: true
                type: string
              filters:
                description: Spam thresholds and sender lists of the mailbox. They
                  take precedence over those of its MailDomain.
                nullable: true
                properties:
                  allow:
                    description: |-
                      Senders whose mail is delivered whatever its spam score: lower-case addresses, or domains with their
                      subdomains. Matches the From address, and only if SPF or DKIM proves its domain. Never overrides malware or
                      blocked attachments.
                    items:
                      maxLength: 318
                      minLength: 1
                      pattern: ^([a-z0-9!#$%&'+/=?^_`{|}~-]+(\.[a-z0-9!#$%&'+/=?^_`{|}~-]+)*@)?([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$
                      type: string
                    maxItems: 1000
                    type: array
                  deny:
                    description: |-
                      Senders whose mail is rejected: lower-case addresses, or domains with their subdomains. Matches the From address
                      and the envelope sender.
                    items:
                      maxLength: 318
                      minLength: 1
                      pattern: ^([a-z0-9!#$%&'+/=?^_`{|}~-]+(\.[a-z0-9!#$%&'+/=?^_`{|}~-]+)*@)?([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$
                      type: string
                    maxItems: 1000
                    type: array
                  thresholds:
                    description: Overrides the inherited thresholds.
                    nullable: true
                    properties:
                      junk:
                        description: Score from which mail goes to the Junk folder.
                          The cluster's default is 5.
                        maximum: 100000
                        minimum: 0.1
                        nullable: true
                        type: number
                      quarantine:
                        description: Score from which mail is quarantined. The cluster's
                          default is 10.
                        maximum: 100000
                        minimum: 0.1
                        nullable: true
                        type: number
                      reject:
                        description: Score from which mail is rejected. The cluster's
                          default is 15.
                        maximum: 100000
                        minimum: 0.1
                        nullable: true
                        type: number
                    type: object
                type: object
              forwarding:
                description: |-
                  Forwards incoming mail to other addresses. Bounces (DSNs), spam and possibly forged mail never leave the
                  cluster: without `keepCopy`, local targets get them, and other targets get a notice that they wait here.
                nullable: true
                properties:
                  keepCopy:
                    default: true
                    description: Whether to keep a copy of forwarded mail in this
                      mailbox.
                    type: boolean
                  to:
                    description: Local or remote addresses, in lower case, without
                      duplicates.
                    items:
                      maxLength: 318
                      minLength: 3
                      type: string
                    maxItems: 20
                    minItems: 1
                    type: array
                    x-kubernetes-validations:
                    - message: every address of forwarding.to must be local-part@domain
                        in lower case and ASCII, as in carol@example.net, with an
                        international domain as xn--bcher-kva.example
                      rule: self.all(a, a.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                        && a.indexOf('@') <= 64 && a.size() - a.indexOf('@') <= 254)
                    - message: forwarding.to must not contain duplicates
                      rule: self.all(a, self.exists_one(b, a == b))
                required:
                - to
                type: object
              gracePeriod:
                default: 720h
                description: How long the mail of a deleted Mailbox is kept with deletionPolicy
                  Retain.
                maxLength: 32
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: must be a duration such as 90s, 1h30m or 5d
                  rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
              holder:
                description: |-
                  Set this to a new value, such as an employee number, when you give the address of a deleted Mailbox to another
                  person. The mailbox then starts empty and inherits nothing. Can be changed only with the condition Unserved.
                maxLength: 64
                minLength: 1
                nullable: true
                pattern: ^[ -~]+$
                type: string
              identity:
                description: Facts that the support desk checks a caller against before
                  it resets the password.
                nullable: true
                properties:
                  memberNumber:
                    description: Member or employee number, in quotes.
                    maxLength: 64
                    nullable: true
                    type: string
                  phone:
                    description: Phone number, in quotes. The desk may call back on
                      it.
                    maxLength: 64
                    nullable: true
                    type: string
                  postalAddress:
                    description: Postal address. Case, spacing and punctuation are
                      ignored when it is compared.
                    maxLength: 256
                    nullable: true
                    type: string
                type: object
              legalHold:
                description: |-
                  Keeps every message that is sent, forwarded, discarded or deleted, and every event and contact that is changed
                  or deleted, without a time or size limit. If this Mailbox is deleted, its mail is not purged, whatever
                  `deletionPolicy` says. The user is not notified.
                type: boolean
              passwordSecretRef:
                description: |-
                  Secret with the password, in plain text or as a hash from Dovecot or /etc/shadow; prefix a password that looks like
                  a hash with `{PLAIN}`. Changes take effect within seconds. If unset, the operator creates Secret
                  `<name>-credentials` with keys `address` and `password`, and keeps it as long as the mail. A password that the
                  user or the support desk sets holds until the value in the Secret changes.
                nullable: true
                properties:
                  key:
                    default: password
                    description: Key within the Secret.
                    maxLength: 253
                    minLength: 1
                    type: string
                  name:
                    description: Name of the Secret.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              permissions:
                default:
                  login: true
                  receive: true
                  send: true
                description: Permissions of the mailbox.
                properties:
                  login:
                    default: true
                    description: Allow logging in to read mail, and to the console.
                      Submission depends only on `send`.
                    type: boolean
                  receive:
                    default: true
                    description: Allow receiving mail.
                    type: boolean
                  send:
                    default: true
                    description: Allow submitting mail.
                    type: boolean
                  sendAs:
                    description: |-
                      Lower-case addresses that the mailbox may use in From and as the envelope sender, besides its address and
                      aliases. `*@example.org` allows a whole domain. Domains of other namespaces are never allowed, and domains that
                      the cluster does not serve only in the MailCluster's own namespace.
                    items:
                      maxLength: 318
                      minLength: 3
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-validations:
                    - message: every address of permissions.sendAs must be local-part@domain
                        in lower case and ASCII, as in sales@example.org, or *@example.org
                        for a whole domain
                      rule: self.all(a, a.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                        && a.indexOf('@') <= 64 && a.size() - a.indexOf('@') <= 254)
                type: object
              previousAddresses:
                description: |-
                  Earlier addresses of this account, oldest first. If the account still has one of them, it is renamed to
                  `address` and keeps its mail, settings and rights. They are aliases for as long as they are listed.
                items:
                  maxLength: 318
                  minLength: 3
                  type: string
                maxItems: 16
                type: array
                x-kubernetes-validations:
                - message: every previous address must be local-part@domain in lower
                    case and ASCII, as in alice@example.org
                  rule: self.all(a, a.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                    && a.indexOf('@') <= 64 && a.size() - a.indexOf('@') <= 254)
              quota:
                description: Quota of the mailbox. Defaults to the MailDomain's `defaultQuota`;
                  `{}` means unlimited.
                nullable: true
                properties:
                  messages:
                    description: Maximum number of messages.
                    format: uint32
                    maximum: 4294967295
                    minimum: 1
                    nullable: true
                    type: integer
                  storage:
                    description: Maximum total size of all messages.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a size such as 500M or 10Gi
                      rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)|[0-9]{1,3}([.][0-9]{1,3})?(Pi|P))$')
                    - message: quota.storage must be greater than zero, as in 1Gi;
                        omit it for no limit
                      rule: self.matches('[1-9]')
                type: object
              retention:
                description: |-
                  Empties Trash and Junk after a time, and moves old mail to Archive. Defaults to the MailDomain's
                  `defaultRetention`; `{}` turns that off.
                nullable: true
                properties:
                  archiveAfter:
                    description: Move messages that have been in INBOX for this long
                      to Archive. Flagged messages stay.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    - message: retention must be greater than zero, as in 30d; omit
                        it to keep the mail
                      rule: self.matches('[1-9]')
                  junk:
                    description: Delete messages that have been in Junk for this long.
                      They can be recovered like any deleted mail.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    - message: retention must be greater than zero, as in 30d; omit
                        it to keep the mail
                      rule: self.matches('[1-9]')
                  trash:
                    description: Delete messages that have been in Trash for this
                      long. They can be recovered like any deleted mail.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    - message: retention must be greater than zero, as in 30d; omit
                        it to keep the mail
                      rule: self.matches('[1-9]')
                type: object
              room:
                description: |-
                  Makes this a room or another resource that can be booked. It accepts the invitations of its tenant while its
                  calendars are free, and declines the others.
                type: boolean
              sendingLimits:
                description: Overrides the MailCluster's `smtp.sendingLimits`; `{}`
                  means unlimited. A tenant can only lower the limit.
                nullable: true
                properties:
                  recipientsPerHour:
                    description: Recipients in any hour, counted over all nodes. Unlimited
                      if unset.
                    format: uint32
                    maximum: 1000000000
                    minimum: 1
                    nullable: true
                    type: integer
                type: object
              shares:
                description: |-
                  Gives other users rights on this mailbox or its folders, and lets them send as it. They find the folders under
                  `#users/<address>/`. Rights that users grant in their mail client are added to these, and cannot remove them.
                items:
                  description: Rights on the mailbox, or on one of its folders, for
                    one user or for the Mailboxes that a selector matches.
                  properties:
                    address:
                      description: |-
                        Lower-case address of a mailbox in the same namespace; not an alias. The share stays with that mailbox: if it is
                        purged, a later one with the same address gets nothing until the address is removed from all shares of this
                        Mailbox and added again.
                      maxLength: 318
                      minLength: 3
                      nullable: true
                      pattern: ^[a-z0-9!#$%&'*+/=?^_`{|}~-]+(\.[a-z0-9!#$%&'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$
                      type: string
                    folder:
                      description: Name of the folder that is shared with all folders
                        below it, as in `Projects/2025`. Defaults to the whole mailbox.
                      maxLength: 512
                      minLength: 1
                      nullable: true
                      pattern: ^[^/\x00-\x1f\x7f]+(/[^/\x00-\x1f\x7f]+)*$
                      type: string
                    rights:
                      description: 'Instead of a role: letters of RFC 4314 out of
                        `lrswipkxtea`. They must include `l`.'
                      maxLength: 11
                      nullable: true
                      pattern: ^[rswipkxtea]*l[rswipkxtea]*$
                      type: string
                    role:
                      description: A named set of rights.
                      enum:
                      - Reader
                      - Contributor
                      - Editor
                      - Manager
                      nullable: true
                      type: string
                    selector:
                      description: Label selector among the Mailboxes in the same
                        namespace and MailCluster; `{}` selects all.
                      properties:
                        matchExpressions:
                          description: Additional requirements; an object must meet
                            all of them.
                          items:
                            properties:
                              key:
                                description: Name of the label.
                                type: string
                              operator:
                                description: How its value is compared.
                                enum:
                                - In
                                - NotIn
                                - Exists
                                - DoesNotExist
                                type: string
                              values:
                                description: Values for In and NotIn.
                                items:
                                  type: string
                                maxItems: 256
                                type: array
                            required:
                            - key
                            - operator
                            type: object
                            x-kubernetes-validations:
                            - message: In and NotIn require values; Exists and DoesNotExist
                                must have none
                              rule: (self.operator in ['In', 'NotIn']) == (has(self.values)
                                && size(self.values) > 0)
                          maxItems: 32
                          type: array
                        matchLabels:
                          additionalProperties:
                            type: string
                          description: Labels that an object must have, with these
                            values.
                          type: object
                      type: object
                    sendAs:
                      default: false
                      description: Allow sending with this mailbox's address and aliases,
                        unless it is suspended or may not send.
                      type: boolean
                  type: object
                  x-kubernetes-validations:
                  - message: 'a share needs either address or selector: set one of
                      them'
                    rule: has(self.address) != has(self.selector)
                  - message: 'a share cannot have both role and rights: remove one
                      of them'
                    rule: '!has(self.role) || !has(self.rights)'
                  - message: 'a share must grant something: set role, rights or sendAs'
                    rule: has(self.role) || has(self.rights) || (has(self.sendAs)
                      && self.sendAs)
                maxItems: 64
                type: array
              sieve:
                description: |-
                  A Sieve script (RFC 5228) for incoming mail. The user's own active script runs first; this one gets the mail that
                  it leaves undecided. If it does not compile, it is left out and condition Ready has reason InvalidSieve.
                maxLength: 32768
                nullable: true
                type: string
              suspended:
                default: false
                description: A suspended mailbox still receives mail, but cannot log
                  in or send.
                type: boolean
            required:
            - address
            type: object
            x-kubernetes-validations:
            - message: 'the current address cannot be a previous one: remove it from
                previousAddresses'
              rule: '!has(self.previousAddresses) || !(self.address in self.previousAddresses)'
            - message: 'an address cannot be its own alias: remove it from aliases'
              rule: '!has(self.aliases) || !(self.address in self.aliases)'
            - message: 'a mailbox cannot forward to itself: remove its address from
                forwarding.to, and set forwarding.keepCopy to keep its mail'
              rule: '!has(self.forwarding) || !(self.address in self.forwarding.to)'
          status:
            default:
              observedGeneration: -1
            description: Observed state of a Mailbox.
            nullable: true
            properties:
              conditions:
                description: |-
                  Ready: the mailnodes have applied the spec; False with reason AwaitingApproval or ApprovalRefused while a new
                  mailbox or a change of its rights lacks the approval that a SupportDesk requires.
                  NearQuota: more than 90 % of the quota is used. Degraded: present
                  while `forwarding` names a local address that does not exist. Paused: reconciliation is paused by annotation.
                  ServedAs: its message is the address in force; present while a rename makes that differ from
                  the spec.
                  Unserved: present while it cannot be applied and nothing is stored for it, so that its address can be corrected.
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable cause and remedy.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition reflects.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Condition type. On every kind, Stalled is present
                        while the object does not match its spec and needs manual
                        intervention, and Warning while a value is valid but probably
                        a mistake.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              credentialsSecret:
                description: Secret with the password that the operator generated;
                  absent once passwordSecretRef replaces it.
                nullable: true
                type: string
              observedGeneration:
                description: The metadata.generation that this status reflects.
                format: int64
                nullable: true
                type: integer
              partition:
                description: Partition that stores the mailbox.
                format: uint32
                minimum: 0
                nullable: true
                type: integer
              usage:
                description: Usage of the mailbox, as last reported by the mailnodes.
                nullable: true
                properties:
                  bytes:
                    description: Total size of all messages, in bytes.
                    format: uint64
                    minimum: 0
                    type: integer
                  messages:
                    description: Number of messages.
                    format: uint64
                    minimum: 0
                    type: integer
                required:
                - bytes
                - messages
                type: object
            type: object
        required:
        - spec
        title: Mailbox
        type: object
        x-kubernetes-validations:
        - message: 'the name of a Mailbox may have at most 240 characters: the Secret
            <name>-credentials is named after it'
          rule: self.metadata.name.size() <= 240
        - fieldPath: .spec.clusterRef
          message: 'clusterRef cannot be changed: delete the Mailbox and recreate
            it for the other MailCluster'
          rule: (has(self.spec.clusterRef) == has(oldSelf.spec.clusterRef) && (!has(self.spec.clusterRef)
            || self.spec.clusterRef == oldSelf.spec.clusterRef)) || (has(oldSelf.status)
            && has(oldSelf.status.conditions) && oldSelf.status.conditions.exists(c,
            c.type == 'Unserved'))
        - fieldPath: .spec.address
          message: 'address cannot be changed: create a new Mailbox, or add an alias;
            to rename it, list the old address in previousAddresses'
          rule: (self.spec.address == oldSelf.spec.address || (has(self.spec.previousAddresses)
            && oldSelf.spec.address in self.spec.previousAddresses) || (has(oldSelf.spec.previousAddresses)
            && self.spec.address in oldSelf.spec.previousAddresses)) || (has(oldSelf.status)
            && has(oldSelf.status.conditions) && oldSelf.status.conditions.exists(c,
            c.type == 'Unserved'))
        - fieldPath: .spec.holder
          message: 'holder cannot be changed: delete the Mailbox and create one for
            the new person'
          rule: (has(self.spec.holder) == has(oldSelf.spec.holder) && (!has(self.spec.holder)
            || self.spec.holder == oldSelf.spec.holder)) || (has(oldSelf.status) &&
            has(oldSelf.status.conditions) && oldSelf.status.conditions.exists(c,
            c.type == 'Unserved'))
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: quorumail/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
    quorumail.io/definition-hash: e335b55c8beeebed
  name: mailclusters.quorumail.io
spec:
  group: quorumail.io
  names:
    categories:
    - quorumail
    kind: MailCluster
    plural: mailclusters
    shortNames:
    - mc
    singular: mailcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .spec.nodes
      name: Nodes
      type: integer
    - jsonPath: .status.readyNodes
      name: Nodes-Ready
      type: integer
    - jsonPath: .status.updatedNodes
      name: Updated
      type: integer
    - jsonPath: .status.partitions.total
      name: Partitions
      type: integer
    - jsonPath: .status.partitions.available
      name: Available
      type: integer
    - jsonPath: .status.partitions.underReplicated
      name: Under-Replicated
      type: integer
    - jsonPath: .status.version
      name: Version
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A cluster of mailnodes that store and replicate the mail of its
          domains.
        properties:
          spec:
            description: A cluster of mailnodes that store and replicate the mail
              of its domains.
            properties:
              allowedDomains:
                description: |-
                  The domains that each tenant may claim, as `domain` or in `aliases`. A namespace with an entry may claim only
                  its listed domains, which need no proof in DNS. A namespace without one may claim any domain that is not listed,
                  and gets mail from other namespaces for it only once DNS proves its ownership.
                items:
                  description: The domains that one namespace may claim.
                  properties:
                    domains:
                      default: []
                      description: Domains in lower case. `*.example.org` matches
                        every name below example.org, but not example.org itself.
                      items:
                        maxLength: 253
                        minLength: 1
                        pattern: ^(\*\.)?([a-z0-9]([a-z0-9-]*[a-z0-9])?\.)*[a-z]([a-z0-9-]*[a-z0-9])?$
                        type: string
                      maxItems: 1024
                      type: array
                    namespace:
                      description: The namespace. It must also be in `allowedNamespaces`.
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([a-z0-9-]*[a-z0-9])?$
                      type: string
                  required:
                  - namespace
                  type: object
                maxItems: 1024
                type: array
                x-kubernetes-list-map-keys:
                - namespace
                x-kubernetes-list-type: map
              allowedHosts:
                description: The servers that each tenant may name in a `legacyRoute`.
                  A namespace without an entry may name none.
                items:
                  description: The servers that the resources of one namespace may
                    name.
                  properties:
                    hosts:
                      description: Hosts with their ports, as in `old.example.org:25`.
                      items:
                        maxLength: 259
                        minLength: 3
                        pattern: ^[a-z0-9.:-]+:[0-9]+$
                        type: string
                      maxItems: 64
                      type: array
                    namespace:
                      description: The namespace. It must also be in `allowedNamespaces`.
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([a-z0-9-]*[a-z0-9])?$
                      type: string
                  required:
                  - hosts
                  - namespace
                  type: object
                maxItems: 1024
                type: array
                x-kubernetes-list-map-keys:
                - namespace
                x-kubernetes-list-type: map
              allowedNamespaces:
                description: |-
                  Other namespaces whose MailDomains, Mailboxes and MailingLists may use this MailCluster; a single `"*"` allows
                  all. When a namespace is removed from the list, its existing domains, mailboxes and lists stay unchanged, and
                  only its deletions are reconciled.
                items:
                  maxLength: 63
                  minLength: 1
                  type: string
                maxItems: 1024
                type: array
                x-kubernetes-list-type: set
                x-kubernetes-validations:
                - message: allowedNamespaces must be namespace names, or "*" for every
                    namespace
                  rule: self.all(n, n == '*' || n.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?$'))
                - message: 'allowedNamespaces: "*" means every namespace and must
                    be the only entry'
                  rule: '!(''*'' in self) || self.size() == 1'
              auxiliaryPods:
                description: The same for the other pods that the operator starts
                  for this MailCluster.
                nullable: true
                properties:
                  backupVolume:
                    description: The pod that serves the target.volume of a BackupPolicy.
                    nullable: true
                    properties:
                      affinity:
                        description: As in a Pod. The operator's preference for separate
                          nodes and zones stays.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      env:
                        description: Additional environment variables of each container.
                        items:
                          properties:
                            name:
                              description: Name of the variable.
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: name must not be POD_NAME or start with QUORUMAIL_,
                                  which the operator sets
                                rule: self != 'POD_NAME' && !self.startsWith('QUORUMAIL_')
                            value:
                              description: Its value.
                              type: string
                            valueFrom:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                          required:
                          - name
                          type: object
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      metadata:
                        description: Additional labels and annotations.
                        nullable: true
                        properties:
                          annotations:
                            additionalProperties:
                              type: string
                            description: Additional annotations.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'annotations must not include the operator''s
                                own: quorumail.io/*'
                              rule: self.all(key, !key.startsWith('quorumail.io/'))
                          labels:
                            additionalProperties:
                              type: string
                            description: Additional labels.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'labels must not include the operator''s own:
                                quorumail.io/*, and app.kubernetes.io/name, part-of
                                and managed-by'
                              rule: self.all(key, !key.startsWith('quorumail.io/')
                                && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/part-of',
                                'app.kubernetes.io/managed-by']))
                        type: object
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Replaces scheduling.nodeSelector for this pod.
                        nullable: true
                        type: object
                      priorityClassName:
                        description: Name of a PriorityClass.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      resources:
                        description: For the main container. Naming a resource, such
                          as cpu, replaces both its request and its limit.
                        properties:
                          limits:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: Resource limits of each pod.
                            type: object
                          requests:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: 'Resource requests of each pod, such as `cpu:
                              500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      serviceAccountName:
                        description: An existing ServiceAccount to run as.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      sidecarResources:
                        description: Like resources, for each init container and sidecar.
                          Only ClamAV has them.
                        properties:
                          limits:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: Resource limits of each pod.
                            type: object
                          requests:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: 'Resource requests of each pod, such as `cpu:
                              500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      tolerations:
                        description: Replaces scheduling.tolerations for this pod.
                        items:
                          properties:
                            effect:
                              description: Taint effect; empty means all.
                              enum:
                              - NoSchedule
                              - PreferNoSchedule
                              - NoExecute
                              type: string
                            key:
                              description: Taint key; empty with operator Exists means
                                all.
                              type: string
                            operator:
                              description: How value is compared.
                              enum:
                              - Exists
                              - Equal
                              type: string
                            tolerationSeconds:
                              description: How long NoExecute is tolerated.
                              format: int64
                              type: integer
                            value:
                              description: Taint value.
                              type: string
                          type: object
                        maxItems: 32
                        type: array
                      volumeMounts:
                        description: Where each container mounts these volumes.
                        items:
                          properties:
                            mountPath:
                              description: Absolute path in the container.
                              maxLength: 256
                              type: string
                              x-kubernetes-validations:
                              - message: mountPath must be an absolute path that neither
                                  contains nor is inside /var/lib/quorumail or /etc/quorumail
                                rule: self.startsWith('/') && !self.matches('^/(etc|var|var/lib|(etc|var/lib)/quorumail(/.*)?)?/?$')
                            name:
                              description: Name of one of this template's volumes.
                              type: string
                            readOnly:
                              description: Whether writing is refused.
                              type: boolean
                            subPath:
                              description: The part of the volume to mount.
                              type: string
                          required:
                          - mountPath
                          - name
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-map-keys:
                        - mountPath
                        x-kubernetes-list-type: map
                      volumes:
                        description: Additional volumes, each with a name and one
                          source.
                        items:
                          maxProperties: 2
                          minProperties: 2
                          properties:
                            configMap:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            csi:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            emptyDir:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            name:
                              description: Name of the volume.
                              maxLength: 63
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: 'name must not be that of the operator''s
                                  volumes: data, config, internal-tls or public-tls'
                                rule: '!(self in [''data'', ''config'', ''internal-tls'',
                                  ''public-tls''])'
                            persistentVolumeClaim:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            projected:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            secret:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                          required:
                          - name
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                    type: object
                  clamav:
                    description: The pods of filters.clamav.image.
                    nullable: true
                    properties:
                      affinity:
                        description: As in a Pod. The operator's preference for separate
                          nodes and zones stays.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      env:
                        description: Additional environment variables of each container.
                        items:
                          properties:
                            name:
                              description: Name of the variable.
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: name must not be POD_NAME or start with QUORUMAIL_,
                                  which the operator sets
                                rule: self != 'POD_NAME' && !self.startsWith('QUORUMAIL_')
                            value:
                              description: Its value.
                              type: string
                            valueFrom:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                          required:
                          - name
                          type: object
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      metadata:
                        description: Additional labels and annotations.
                        nullable: true
                        properties:
                          annotations:
                            additionalProperties:
                              type: string
                            description: Additional annotations.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'annotations must not include the operator''s
                                own: quorumail.io/*'
                              rule: self.all(key, !key.startsWith('quorumail.io/'))
                          labels:
                            additionalProperties:
                              type: string
                            description: Additional labels.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'labels must not include the operator''s own:
                                quorumail.io/*, and app.kubernetes.io/name, part-of
                                and managed-by'
                              rule: self.all(key, !key.startsWith('quorumail.io/')
                                && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/part-of',
                                'app.kubernetes.io/managed-by']))
                        type: object
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Replaces scheduling.nodeSelector for this pod.
                        nullable: true
                        type: object
                      priorityClassName:
                        description: Name of a PriorityClass.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      resources:
                        description: For the main container. Naming a resource, such
                          as cpu, replaces both its request and its limit.
                        properties:
                          limits:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: Resource limits of each pod.
                            type: object
                          requests:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: 'Resource requests of each pod, such as `cpu:
                              500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      serviceAccountName:
                        description: An existing ServiceAccount to run as.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      sidecarResources:
                        description: Like resources, for each init container and sidecar.
                          Only ClamAV has them.
                        properties:
                          limits:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: Resource limits of each pod.
                            type: object
                          requests:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: 'Resource requests of each pod, such as `cpu:
                              500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      tolerations:
                        description: Replaces scheduling.tolerations for this pod.
                        items:
                          properties:
                            effect:
                              description: Taint effect; empty means all.
                              enum:
                              - NoSchedule
                              - PreferNoSchedule
                              - NoExecute
                              type: string
                            key:
                              description: Taint key; empty with operator Exists means
                                all.
                              type: string
                            operator:
                              description: How value is compared.
                              enum:
                              - Exists
                              - Equal
                              type: string
                            tolerationSeconds:
                              description: How long NoExecute is tolerated.
                              format: int64
                              type: integer
                            value:
                              description: Taint value.
                              type: string
                          type: object
                        maxItems: 32
                        type: array
                      volumeMounts:
                        description: Where each container mounts these volumes.
                        items:
                          properties:
                            mountPath:
                              description: Absolute path in the container.
                              maxLength: 256
                              type: string
                              x-kubernetes-validations:
                              - message: mountPath must be an absolute path that neither
                                  contains nor is inside /var/lib/quorumail or /etc/quorumail
                                rule: self.startsWith('/') && !self.matches('^/(etc|var|var/lib|(etc|var/lib)/quorumail(/.*)?)?/?$')
                            name:
                              description: Name of one of this template's volumes.
                              type: string
                            readOnly:
                              description: Whether writing is refused.
                              type: boolean
                            subPath:
                              description: The part of the volume to mount.
                              type: string
                          required:
                          - mountPath
                          - name
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-map-keys:
                        - mountPath
                        x-kubernetes-list-type: map
                      volumes:
                        description: Additional volumes, each with a name and one
                          source.
                        items:
                          maxProperties: 2
                          minProperties: 2
                          properties:
                            configMap:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            csi:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            emptyDir:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            name:
                              description: Name of the volume.
                              maxLength: 63
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: 'name must not be that of the operator''s
                                  volumes: data, config, internal-tls or public-tls'
                                rule: '!(self in [''data'', ''config'', ''internal-tls'',
                                  ''public-tls''])'
                            persistentVolumeClaim:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            projected:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            secret:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                          required:
                          - name
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                    type: object
                  migration:
                    description: The pod of a MailMigration's Job, also a tenant's.
                    nullable: true
                    properties:
                      affinity:
                        description: As in a Pod. The operator's preference for separate
                          nodes and zones stays.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      env:
                        description: Additional environment variables of each container.
                        items:
                          properties:
                            name:
                              description: Name of the variable.
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: name must not be POD_NAME or start with QUORUMAIL_,
                                  which the operator sets
                                rule: self != 'POD_NAME' && !self.startsWith('QUORUMAIL_')
                            value:
                              description: Its value.
                              type: string
                            valueFrom:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                          required:
                          - name
                          type: object
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      metadata:
                        description: Additional labels and annotations.
                        nullable: true
                        properties:
                          annotations:
                            additionalProperties:
                              type: string
                            description: Additional annotations.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'annotations must not include the operator''s
                                own: quorumail.io/*'
                              rule: self.all(key, !key.startsWith('quorumail.io/'))
                          labels:
                            additionalProperties:
                              type: string
                            description: Additional labels.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'labels must not include the operator''s own:
                                quorumail.io/*, and app.kubernetes.io/name, part-of
                                and managed-by'
                              rule: self.all(key, !key.startsWith('quorumail.io/')
                                && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/part-of',
                                'app.kubernetes.io/managed-by']))
                        type: object
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Replaces scheduling.nodeSelector for this pod.
                        nullable: true
                        type: object
                      priorityClassName:
                        description: Name of a PriorityClass.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      resources:
                        description: For the main container. Naming a resource, such
                          as cpu, replaces both its request and its limit.
                        properties:
                          limits:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: Resource limits of each pod.
                            type: object
                          requests:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: 'Resource requests of each pod, such as `cpu:
                              500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      serviceAccountName:
                        description: An existing ServiceAccount to run as.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      sidecarResources:
                        description: Like resources, for each init container and sidecar.
                          Only ClamAV has them.
                        properties:
                          limits:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: Resource limits of each pod.
                            type: object
                          requests:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: 'Resource requests of each pod, such as `cpu:
                              500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      tolerations:
                        description: Replaces scheduling.tolerations for this pod.
                        items:
                          properties:
                            effect:
                              description: Taint effect; empty means all.
                              enum:
                              - NoSchedule
                              - PreferNoSchedule
                              - NoExecute
                              type: string
                            key:
                              description: Taint key; empty with operator Exists means
                                all.
                              type: string
                            operator:
                              description: How value is compared.
                              enum:
                              - Exists
                              - Equal
                              type: string
                            tolerationSeconds:
                              description: How long NoExecute is tolerated.
                              format: int64
                              type: integer
                            value:
                              description: Taint value.
                              type: string
                          type: object
                        maxItems: 32
                        type: array
                      volumeMounts:
                        description: Where each container mounts these volumes.
                        items:
                          properties:
                            mountPath:
                              description: Absolute path in the container.
                              maxLength: 256
                              type: string
                              x-kubernetes-validations:
                              - message: mountPath must be an absolute path that neither
                                  contains nor is inside /var/lib/quorumail or /etc/quorumail
                                rule: self.startsWith('/') && !self.matches('^/(etc|var|var/lib|(etc|var/lib)/quorumail(/.*)?)?/?$')
                            name:
                              description: Name of one of this template's volumes.
                              type: string
                            readOnly:
                              description: Whether writing is refused.
                              type: boolean
                            subPath:
                              description: The part of the volume to mount.
                              type: string
                          required:
                          - mountPath
                          - name
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-map-keys:
                        - mountPath
                        x-kubernetes-list-type: map
                      volumes:
                        description: Additional volumes, each with a name and one
                          source.
                        items:
                          maxProperties: 2
                          minProperties: 2
                          properties:
                            configMap:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            csi:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            emptyDir:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            name:
                              description: Name of the volume.
                              maxLength: 63
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: 'name must not be that of the operator''s
                                  volumes: data, config, internal-tls or public-tls'
                                rule: '!(self in [''data'', ''config'', ''internal-tls'',
                                  ''public-tls''])'
                            persistentVolumeClaim:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            projected:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            secret:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                          required:
                          - name
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                    type: object
                  rehearsal:
                    description: The mailnode of a restore rehearsal. Defaults to
                      podTemplate.
                    nullable: true
                    properties:
                      affinity:
                        description: As in a Pod. The operator's preference for separate
                          nodes and zones stays.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      env:
                        description: Additional environment variables of each container.
                        items:
                          properties:
                            name:
                              description: Name of the variable.
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: name must not be POD_NAME or start with QUORUMAIL_,
                                  which the operator sets
                                rule: self != 'POD_NAME' && !self.startsWith('QUORUMAIL_')
                            value:
                              description: Its value.
                              type: string
                            valueFrom:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                          required:
                          - name
                          type: object
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      metadata:
                        description: Additional labels and annotations.
                        nullable: true
                        properties:
                          annotations:
                            additionalProperties:
                              type: string
                            description: Additional annotations.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'annotations must not include the operator''s
                                own: quorumail.io/*'
                              rule: self.all(key, !key.startsWith('quorumail.io/'))
                          labels:
                            additionalProperties:
                              type: string
                            description: Additional labels.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'labels must not include the operator''s own:
                                quorumail.io/*, and app.kubernetes.io/name, part-of
                                and managed-by'
                              rule: self.all(key, !key.startsWith('quorumail.io/')
                                && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/part-of',
                                'app.kubernetes.io/managed-by']))
                        type: object
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Replaces scheduling.nodeSelector for this pod.
                        nullable: true
                        type: object
                      priorityClassName:
                        description: Name of a PriorityClass.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      resources:
                        description: For the main container. Naming a resource, such
                          as cpu, replaces both its request and its limit.
                        properties:
                          limits:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: Resource limits of each pod.
                            type: object
                          requests:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: 'Resource requests of each pod, such as `cpu:
                              500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      serviceAccountName:
                        description: An existing ServiceAccount to run as.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      sidecarResources:
                        description: Like resources, for each init container and sidecar.
                          Only ClamAV has them.
                        properties:
                          limits:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: Resource limits of each pod.
                            type: object
                          requests:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: 'Resource requests of each pod, such as `cpu:
                              500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      tolerations:
                        description: Replaces scheduling.tolerations for this pod.
                        items:
                          properties:
                            effect:
                              description: Taint effect; empty means all.
                              enum:
                              - NoSchedule
                              - PreferNoSchedule
                              - NoExecute
                              type: string
                            key:
                              description: Taint key; empty with operator Exists means
                                all.
                              type: string
                            operator:
                              description: How value is compared.
                              enum:
                              - Exists
                              - Equal
                              type: string
                            tolerationSeconds:
                              description: How long NoExecute is tolerated.
                              format: int64
                              type: integer
                            value:
                              description: Taint value.
                              type: string
                          type: object
                        maxItems: 32
                        type: array
                      volumeMounts:
                        description: Where each container mounts these volumes.
                        items:
                          properties:
                            mountPath:
                              description: Absolute path in the container.
                              maxLength: 256
                              type: string
                              x-kubernetes-validations:
                              - message: mountPath must be an absolute path that neither
                                  contains nor is inside /var/lib/quorumail or /etc/quorumail
                                rule: self.startsWith('/') && !self.matches('^/(etc|var|var/lib|(etc|var/lib)/quorumail(/.*)?)?/?$')
                            name:
                              description: Name of one of this template's volumes.
                              type: string
                            readOnly:
                              description: Whether writing is refused.
                              type: boolean
                            subPath:
                              description: The part of the volume to mount.
                              type: string
                          required:
                          - mountPath
                          - name
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-map-keys:
                        - mountPath
                        x-kubernetes-list-type: map
                      volumes:
                        description: Additional volumes, each with a name and one
                          source.
                        items:
                          maxProperties: 2
                          minProperties: 2
                          properties:
                            configMap:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            csi:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            emptyDir:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            name:
                              description: Name of the volume.
                              maxLength: 63
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: 'name must not be that of the operator''s
                                  volumes: data, config, internal-tls or public-tls'
                                rule: '!(self in [''data'', ''config'', ''internal-tls'',
                                  ''public-tls''])'
                            persistentVolumeClaim:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            projected:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            secret:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                          required:
                          - name
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                    type: object
                  rspamd:
                    description: The pod of filters.rspamd.image.
                    nullable: true
                    properties:
                      affinity:
                        description: As in a Pod. The operator's preference for separate
                          nodes and zones stays.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      env:
                        description: Additional environment variables of each container.
                        items:
                          properties:
                            name:
                              description: Name of the variable.
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: name must not be POD_NAME or start with QUORUMAIL_,
                                  which the operator sets
                                rule: self != 'POD_NAME' && !self.startsWith('QUORUMAIL_')
                            value:
                              description: Its value.
                              type: string
                            valueFrom:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                          required:
                          - name
                          type: object
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      metadata:
                        description: Additional labels and annotations.
                        nullable: true
                        properties:
                          annotations:
                            additionalProperties:
                              type: string
                            description: Additional annotations.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'annotations must not include the operator''s
                                own: quorumail.io/*'
                              rule: self.all(key, !key.startsWith('quorumail.io/'))
                          labels:
                            additionalProperties:
                              type: string
                            description: Additional labels.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'labels must not include the operator''s own:
                                quorumail.io/*, and app.kubernetes.io/name, part-of
                                and managed-by'
                              rule: self.all(key, !key.startsWith('quorumail.io/')
                                && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/part-of',
                                'app.kubernetes.io/managed-by']))
                        type: object
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Replaces scheduling.nodeSelector for this pod.
                        nullable: true
                        type: object
                      priorityClassName:
                        description: Name of a PriorityClass.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      resources:
                        description: For the main container. Naming a resource, such
                          as cpu, replaces both its request and its limit.
                        properties:
                          limits:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: Resource limits of each pod.
                            type: object
                          requests:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: 'Resource requests of each pod, such as `cpu:
                              500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      serviceAccountName:
                        description: An existing ServiceAccount to run as.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      sidecarResources:
                        description: Like resources, for each init container and sidecar.
                          Only ClamAV has them.
                        properties:
                          limits:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: Resource limits of each pod.
                            type: object
                          requests:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: 'Resource requests of each pod, such as `cpu:
                              500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      tolerations:
                        description: Replaces scheduling.tolerations for this pod.
                        items:
                          properties:
                            effect:
                              description: Taint effect; empty means all.
                              enum:
                              - NoSchedule
                              - PreferNoSchedule
                              - NoExecute
                              type: string
                            key:
                              description: Taint key; empty with operator Exists means
                                all.
                              type: string
                            operator:
                              description: How value is compared.
                              enum:
                              - Exists
                              - Equal
                              type: string
                            tolerationSeconds:
                              description: How long NoExecute is tolerated.
                              format: int64
                              type: integer
                            value:
                              description: Taint value.
                              type: string
                          type: object
                        maxItems: 32
                        type: array
                      volumeMounts:
                        description: Where each container mounts these volumes.
                        items:
                          properties:
                            mountPath:
                              description: Absolute path in the container.
                              maxLength: 256
                              type: string
                              x-kubernetes-validations:
                              - message: mountPath must be an absolute path that neither
                                  contains nor is inside /var/lib/quorumail or /etc/quorumail
                                rule: self.startsWith('/') && !self.matches('^/(etc|var|var/lib|(etc|var/lib)/quorumail(/.*)?)?/?$')
                            name:
                              description: Name of one of this template's volumes.
                              type: string
                            readOnly:
                              description: Whether writing is refused.
                              type: boolean
                            subPath:
                              description: The part of the volume to mount.
                              type: string
                          required:
                          - mountPath
                          - name
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-map-keys:
                        - mountPath
                        x-kubernetes-list-type: map
                      volumes:
                        description: Additional volumes, each with a name and one
                          source.
                        items:
                          maxProperties: 2
                          minProperties: 2
                          properties:
                            configMap:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            csi:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            emptyDir:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            name:
                              description: Name of the volume.
                              maxLength: 63
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: 'name must not be that of the operator''s
                                  volumes: data, config, internal-tls or public-tls'
                                rule: '!(self in [''data'', ''config'', ''internal-tls'',
                                  ''public-tls''])'
                            persistentVolumeClaim:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            projected:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            secret:
                              description: As in a Pod.
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                          required:
                          - name
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                    type: object
                type: object
              coldStorage:
                description: |-
                  Drop the bodies of old messages from the volumes. The backup repository then holds their only copy. Removing
                  this field copies them back. Setting it for the first time triggers a rolling restart.
                nullable: true
                properties:
                  after:
                    description: How long after its first backup a message body leaves
                      the volumes, such as 90d.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    - message: coldStorage.after must be greater than zero, as in
                        90d
                      rule: self.matches('[1-9]')
                  policyRef:
                    description: The BackupPolicy whose target holds the mail. Needed
                      if the cluster's BackupPolicies have different targets.
                    nullable: true
                    properties:
                      name:
                        description: Name of the BackupPolicy.
                        maxLength: 63
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                required:
                - after
                type: object
              deletedMail:
                description: How long deleted mail can be recovered with `quorumail
                  mailbox undelete`. Defaults to 14 days.
                nullable: true
                properties:
                  keep:
                    description: |-
                      How long messages are kept after they are expunged or their folder is deleted, such as 14d. Limited to 100,000
                      messages and 16Gi per mailbox, which do not count towards the quota. With 0s, deleted mail is purged within
                      seconds. A change triggers a rolling restart.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                required:
                - keep
                type: object
              externalDns:
                description: Settings of the DNSEndpoints from which external-dns
                  publishes the domains' records.
                nullable: true
                properties:
                  txtFormat:
                    default: Plain
                    description: |-
                      The form of TXT values. Plain: one unquoted string. Quoted: quoted strings of at most 255 characters, as Amazon
                      Route 53 and Google Cloud DNS require.
                    enum:
                    - Plain
                    - Quoted
                    type: string
                type: object
              filters:
                description: Spam and malware filtering.
                nullable: true
                properties:
                  blockLists:
                    description: |-
                      DNS block lists and allow lists. The weight of each one that lists the client is added to the spam score of
                      inbound mail. A change triggers a rolling restart.
                    items:
                      description: A DNS block list or allow list in which the addresses
                        of clients are looked up.
                      properties:
                        name:
                          description: Name of the list in headers, metrics and logs.
                            Defaults to the zone without its access key.
                          maxLength: 63
                          minLength: 1
                          nullable: true
                          type: string
                          x-kubernetes-validations:
                          - message: the name of a block list must have the form of
                              a host name in lower case, as in spamhaus-pbl
                            rule: self.matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                        returnCodes:
                          description: Answers that count as a listing, such as `127.0.0.2`
                            or `127.0.0.4/30`. Defaults to all except error codes.
                          items:
                            maxLength: 18
                            minLength: 1
                            type: string
                          maxItems: 64
                          type: array
                          x-kubernetes-validations:
                          - message: every return code must be an address or a network
                              within 127.0.0.0/8, as in 127.0.0.2 or 127.0.0.4/30
                            rule: self.all(c, c.startsWith('127.') && (isIP(c) ||
                              isCIDR(c)))
                        weight:
                          description: Added to the spam score of mail from a listed
                            client. Negative for an allow list.
                          format: double
                          maximum: 100
                          minimum: -100
                          type: number
                        zone:
                          description: DNS zone of the list, such as `zen.spamhaus.org`.
                            It may begin with an access key.
                          maxLength: 189
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: the zone of a block list must be a host name
                              in lower case, as in zen.spamhaus.org
                            rule: self.matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                      required:
                      - weight
                      - zone
                      type: object
                    maxItems: 16
                    type: array
                  blockedAttachments:
                    description: Attachment types that are not delivered. Needs no
                      outside filter. A change triggers a rolling restart.
                    nullable: true
                    properties:
                      action:
                        default: Reject
                        description: 'What happens to mail from other systems with
                          such an attachment: Reject or Quarantine.'
                        enum:
                        - Reject
                        - Quarantine
                        type: string
                      contentTypes:
                        description: Content types in lower case, as in `application/x-msdownload`
                          or `video/*`.
                        items:
                          maxLength: 255
                          pattern: ^[a-z0-9.+_-]+/([a-z0-9.+_-]+|\*)$
                          type: string
                        maxItems: 256
                        type: array
                      extensions:
                        description: File name extensions in lower case and without
                          the leading dot, as in `exe`.
                        items:
                          maxLength: 32
                          pattern: ^[a-z0-9_-]+(\.[a-z0-9_-]+)*$
                          type: string
                        maxItems: 256
                        type: array
                    type: object
                  clamav:
                    description: Scans inbound and submitted mail for malware with
                      clamd. A change triggers a rolling restart.
                    nullable: true
                    properties:
                      address:
                        description: HOST:PORT of clamd, usually port 3310.
                        maxLength: 260
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: a filter's address must be HOST:PORT, as in rspamd.mail.svc:11333
                            or [2001:db8::1]:3310
                          rule: self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|\\[[0-9A-Fa-f:.]+\\]):([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])$')
                      image:
                        description: |-
                          Container image of ClamAV, which the operator then runs; an alternative to `address`. The FiltersReady condition
                          reports whether it is running.
                        maxLength: 512
                        minLength: 1
                        nullable: true
                        type: string
                      onFailure:
                        description: What happens to a message when a filter cannot
                          be reached, times out or returns an error.
                        enum:
                        - Accept
                        - Defer
                        nullable: true
                        type: string
                      resources:
                        description: CPU and memory of each clamd. Requests default
                          to 100m CPU and 2Gi memory. Used with `image`.
                        properties:
                          limits:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: Resource limits of each pod.
                            type: object
                          requests:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: 'Resource requests of each pod, such as `cpu:
                              500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      signatureMirror:
                        description: URL of a private mirror of the virus signatures,
                          instead of ClamAV's own servers. Used with `image`.
                        maxLength: 512
                        nullable: true
                        pattern: ^https?://[!-~]+$
                        type: string
                      timeout:
                        description: Time limit for one message, 1s to 60s. Defaults
                          to 20s.
                        maxLength: 32
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration such as 90s, 1h30m or 5d
                          rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                        - message: a filter's timeout must be 1s to 60s
                          rule: self.matches('^(([1-9]|[1-5][0-9]|60)s|1m)$')
                    type: object
                    x-kubernetes-validations:
                    - message: filters.clamav needs an address or an image, but not
                        both
                      rule: has(self.address) != has(self.image)
                  greylisting:
                    description: Defers mail from unknown clients until they retry;
                      `{}` turns it on. A change triggers a rolling restart.
                    nullable: true
                    properties:
                      delay:
                        default: 1m
                        description: Minimum time between the first attempt and a
                          retry that is accepted.
                        maxLength: 32
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration such as 90s, 1h30m or 5d
                          rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                      exemptNetworks:
                        description: Networks that are never greylisted, in CIDR notation.
                        items:
                          maxLength: 49
                          minLength: 1
                          type: string
                        maxItems: 256
                        type: array
                        x-kubernetes-validations:
                        - message: every network of greylisting.exemptNetworks must
                            be in CIDR notation, as in 192.0.2.0/24
                          rule: self.all(n, isCIDR(n))
                      remember:
                        default: 35d
                        description: How long a client that has passed is remembered
                          after its last message.
                        maxLength: 32
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration such as 90s, 1h30m or 5d
                          rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    type: object
                  impersonationScore:
                    description: Points added to the spam score of mail that `markImpersonation`
                      marks. A change triggers a rolling restart.
                    maximum: 100000
                    minimum: 0.1
                    nullable: true
                    type: number
                  markImpersonation:
                    description: |-
                      Marks outside mail that uses the `displayName` of a Mailbox in the recipient's namespace, with the header field
                      `X-Quorumail-Impersonation` and the IMAP keyword `Impersonation`. Off by default. A change triggers a rolling
                      restart.
                    nullable: true
                    type: boolean
                  milters:
                    description: |-
                      Milters, which run in this order after the scanners and may change the message. A change triggers a rolling
                      restart.
                    items:
                      description: A filter that speaks the milter protocol, such
                        as OpenDKIM.
                      properties:
                        address:
                          description: HOST:PORT of the milter.
                          maxLength: 260
                          type: string
                          x-kubernetes-validations:
                          - message: a filter's address must be HOST:PORT, as in rspamd.mail.svc:11333
                              or [2001:db8::1]:3310
                            rule: self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|\\[[0-9A-Fa-f:.]+\\]):([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])$')
                        mail:
                          description: The mail that a milter sees.
                          enum:
                          - All
                          - Inbound
                          - Submission
                          nullable: true
                          type: string
                        name:
                          description: Identifies the milter in logs and metrics,
                            as `milter/NAME`. Lower-case letters, digits and hyphens.
                          maxLength: 40
                          minLength: 1
                          pattern: ^[a-z0-9-]+$
                          type: string
                        onFailure:
                          description: What happens to a message when a filter cannot
                            be reached, times out or returns an error.
                          enum:
                          - Accept
                          - Defer
                          nullable: true
                          type: string
                        timeout:
                          description: Time limit for one message, 1s to 60s. Defaults
                            to 20s.
                          maxLength: 32
                          minLength: 1
                          nullable: true
                          type: string
                          x-kubernetes-validations:
                          - message: must be a duration such as 90s, 1h30m or 5d
                            rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                          - message: a filter's timeout must be 1s to 60s
                            rule: self.matches('^(([1-9]|[1-5][0-9]|60)s|1m)$')
                      required:
                      - address
                      - name
                      type: object
                    maxItems: 8
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  onMalware:
                    description: What happens to dangerous mail from other systems.
                      Submitted mail is always rejected.
                    enum:
                    - Reject
                    - Quarantine
                    nullable: true
                    type: string
                  quarantine:
                    description: Retention of quarantined mail, and the digest that
                      users get. A change triggers a rolling restart.
                    nullable: true
                    properties:
                      digest:
                        description: The message that tells each user what is new
                          in their quarantine, with links to release it.
                        nullable: true
                        properties:
                          enabled:
                            description: Whether digests are sent on schedule. Defaults
                              to true.
                            nullable: true
                            type: boolean
                          hour:
                            description: The hour of the day, in UTC, at which the
                              digest is sent and from which shorter intervals count.
                              Defaults to 6.
                            format: uint8
                            maximum: 23
                            minimum: 0
                            nullable: true
                            type: integer
                          interval:
                            description: Time between two digests. Defaults to 1d.
                              A user gets one only if something is new.
                            maxLength: 32
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: must be a duration such as 90s, 1h30m or 5d
                              rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                          url:
                            description: |-
                              Where users reach the mailnodes' HTTPS port, as `https://HOST` or `https://HOST:PORT`. Release links start with
                              it. Defaults to port 443 of spec.hostname.
                            maxLength: 270
                            nullable: true
                            pattern: ^https://[A-Za-z0-9.:\[\]-]+/?$
                            type: string
                        type: object
                      keep:
                        description: |-
                          How long a message is kept after it arrived. Defaults to 30d. Limited to 5,000 messages and 1Gi per mailbox,
                          which do not count towards the quota.
                        maxLength: 32
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration such as 90s, 1h30m or 5d
                          rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    type: object
                  rateLimits:
                    description: Limits for each client network on port 25. A change
                      triggers a rolling restart.
                    nullable: true
                    properties:
                      exemptNetworks:
                        description: Networks that are never limited, in CIDR notation.
                        items:
                          maxLength: 49
                          minLength: 1
                          type: string
                        maxItems: 256
                        type: array
                        x-kubernetes-validations:
                        - message: every network of rateLimits.exemptNetworks must
                            be in CIDR notation, as in 192.0.2.0/24
                          rule: self.all(n, isCIDR(n))
                      messages:
                        description: Messages per period. Unlimited if unset.
                        format: uint32
                        maximum: 1000000000
                        minimum: 1
                        nullable: true
                        type: integer
                      period:
                        default: 1m
                        description: The period of both limits.
                        maxLength: 32
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration such as 90s, 1h30m or 5d
                          rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                        - message: rateLimits.period must be greater than zero, as
                            in 1m
                          rule: self.matches('[1-9]')
                      recipients:
                        description: Recipients per period, including those that are
                          refused. Unlimited if unset.
                        format: uint32
                        maximum: 1000000000
                        minimum: 1
                        nullable: true
                        type: integer
                    type: object
                  rspamd:
                    description: Scans inbound and submitted mail with rspamd. A change
                      triggers a rolling restart.
                    nullable: true
                    properties:
                      address:
                        description: HOST:PORT of rspamd's normal worker, usually
                          port 11333.
                        maxLength: 260
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: a filter's address must be HOST:PORT, as in rspamd.mail.svc:11333
                            or [2001:db8::1]:3310
                          rule: self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|\\[[0-9A-Fa-f:.]+\\]):([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])$')
                      configMapName:
                        description: A ConfigMap in the same namespace whose files
                          become rspamd's `local.d`. Used with `image`.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      controllerAddress:
                        description: |-
                          HOST:PORT of rspamd's controller, usually port 11334. If set, mail that users move into or out of Junk trains
                          rspamd.
                        maxLength: 260
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: a filter's address must be HOST:PORT, as in rspamd.mail.svc:11333
                            or [2001:db8::1]:3310
                          rule: self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|\\[[0-9A-Fa-f:.]+\\]):([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])$')
                      image:
                        description: |-
                          Container image of rspamd, which the operator then runs; an alternative to `address`. The FiltersReady condition
                          reports whether it is running.
                        maxLength: 512
                        minLength: 1
                        nullable: true
                        type: string
                      onFailure:
                        description: What happens to a message when a filter cannot
                          be reached, times out or returns an error.
                        enum:
                        - Accept
                        - Defer
                        nullable: true
                        type: string
                      passwordSecretRef:
                        description: The controller's `enable_password`. Not needed
                          if its `secure_ip` includes the mailnodes.
                        nullable: true
                        properties:
                          key:
                            default: password
                            description: Key within the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      resources:
                        description: CPU and memory of rspamd. Requests default to
                          100m CPU and 512Mi memory. Used with `image`.
                        properties:
                          limits:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: Resource limits of each pod.
                            type: object
                          requests:
                            additionalProperties:
                              pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-int-or-string: true
                            description: 'Resource requests of each pod, such as `cpu:
                              500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      timeout:
                        description: Time limit for one message, 1s to 60s. Defaults
                          to 20s.
                        maxLength: 32
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration such as 90s, 1h30m or 5d
                          rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                        - message: a filter's timeout must be 1s to 60s
                          rule: self.matches('^(([1-9]|[1-5][0-9]|60)s|1m)$')
                    type: object
                    x-kubernetes-validations:
                    - message: filters.rspamd needs an address or an image, but not
                        both
                      rule: has(self.address) != has(self.image)
                    - message: filters.rspamd.controllerAddress cannot be used with
                        image; remove it
                      rule: '!has(self.controllerAddress) || !has(self.image)'
                    - message: filters.rspamd.passwordSecretRef needs controllerAddress
                      rule: '!has(self.passwordSecretRef) || has(self.controllerAddress)'
                  spamassassin:
                    description: Scans inbound and submitted mail with SpamAssassin's
                      spamd. A change triggers a rolling restart.
                    nullable: true
                    properties:
                      address:
                        description: HOST:PORT of spamd, usually port 783.
                        maxLength: 260
                        type: string
                        x-kubernetes-validations:
                        - message: a filter's address must be HOST:PORT, as in rspamd.mail.svc:11333
                            or [2001:db8::1]:3310
                          rule: self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|\\[[0-9A-Fa-f:.]+\\]):([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])$')
                      learn:
                        description: Whether mail that users move into or out of Junk
                          trains SpamAssassin. Requires `spamd --allow-tell`.
                        type: boolean
                      onFailure:
                        description: What happens to a message when a filter cannot
                          be reached, times out or returns an error.
                        enum:
                        - Accept
                        - Defer
                        nullable: true
                        type: string
                      timeout:
                        description: Time limit for one message, 1s to 60s. Defaults
                          to 20s.
                        maxLength: 32
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration such as 90s, 1h30m or 5d
                          rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                        - message: a filter's timeout must be 1s to 60s
                          rule: self.matches('^(([1-9]|[1-5][0-9]|60)s|1m)$')
                    required:
                    - address
                    type: object
                  thresholds:
                    description: |-
                      Spam scores from which mail goes to Junk, is quarantined or is rejected. A MailDomain or Mailbox can override
                      them. A change triggers a rolling restart.
                    nullable: true
                    properties:
                      junk:
                        description: Score from which mail goes to the Junk folder.
                          The cluster's default is 5.
                        maximum: 100000
                        minimum: 0.1
                        nullable: true
                        type: number
                      quarantine:
                        description: Score from which mail is quarantined. The cluster's
                          default is 10.
                        maximum: 100000
                        minimum: 0.1
                        nullable: true
                        type: number
                      reject:
                        description: Score from which mail is rejected. The cluster's
                          default is 15.
                        maximum: 100000
                        minimum: 0.1
                        nullable: true
                        type: number
                    type: object
                type: object
              hibernate:
                description: |-
                  Stop all pods of the cluster, once running backups, restores and updates have finished. The volumes, Secrets and
                  Services are kept. No mail is received, sent or read until this is false again.
                type: boolean
              hostname:
                description: |-
                  Public host name that the mailnodes announce and that clients connect to, such as `mail.example.org`. Defaults
                  to `<name>.<namespace>.svc`, which does not resolve outside Kubernetes; DNS records that point to a host are
                  then omitted.
                maxLength: 253
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: hostname must be a host name in lower case, as in mail.example.org
                  rule: self.matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
              image:
                description: Container image of the mailnodes. Defaults to the operator's
                  own version.
                maxLength: 512
                minLength: 1
                nullable: true
                type: string
              imagePullSecrets:
                description: |-
                  Secrets of type kubernetes.io/dockerconfigjson in the same namespace, for pulling images from a private
                  registry. Used by the mailnodes and by the pods that serve their backup volumes.
                items:
                  description: A Secret in the same namespace.
                  properties:
                    name:
                      description: Name of the Secret.
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 16
                type: array
              monitoring:
                description: Additional checks that the operator runs.
                nullable: true
                properties:
                  blockLists:
                    description: |-
                      DNS block lists (DNSBL, RFC 5782) to check hourly for the outbound IP addresses. Results appear in the
                      BlockListed condition, a metric and an alert. Disabled if unset.
                    nullable: true
                    properties:
                      addresses:
                        description: Outbound IP addresses. Defaults to the addresses
                          of `hostname`.
                        items:
                          maxLength: 45
                          minLength: 2
                          type: string
                        maxItems: 16
                        type: array
                        x-kubernetes-validations:
                        - message: every address must be an IP address, as in 192.0.2.25
                            or 2001:db8::25
                          rule: self.all(a, isIP(a))
                      lists:
                        description: |-
                          DNS zones of the lists, such as `zen.spamhaus.org`. Check their terms of use; many refuse queries from large
                          public resolvers.
                        items:
                          maxLength: 190
                          minLength: 1
                          type: string
                        maxItems: 16
                        minItems: 1
                        type: array
                        x-kubernetes-validations:
                        - message: every list must be a host name in lower case, as
                            in zen.spamhaus.org
                          rule: self.all(l, l.matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$'))
                    required:
                    - lists
                    type: object
                  echoProbe:
                    description: |-
                      Send a message to an outside address that returns it, to test the real route out and back in. Results appear in
                      the EchoProbed condition, metrics and an alert. Disabled if unset.
                    nullable: true
                    properties:
                      address:
                        description: An echo service, or a mailbox elsewhere that
                          forwards to the return address in the EchoProbed condition.
                        maxLength: 318
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: echoProbe.address must be a mail address in lower
                            case, as in echo@example.net
                          rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                            && self.indexOf('@') <= 64 && self.size() - self.indexOf('@')
                            <= 254
                      domain:
                        description: The domain of this MailCluster from which the
                          message is sent, and to which it returns.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: echoProbe.domain must be a host name in lower case,
                            as in example.org
                          rule: self.matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                      interval:
                        default: 30m
                        description: Time between two probes. Less than 5m counts
                          as 5m.
                        maxLength: 32
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration such as 90s, 1h30m or 5d
                          rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    required:
                    - address
                    - domain
                    type: object
                type: object
              networkPolicy:
                description: Restricts network access to the mailnodes.
                nullable: true
                properties:
                  adminFrom:
                    description: |-
                      Labels of namespaces whose pods may also reach the admin port. A client certificate is still required. Not
                      needed when `quorumail` connects through the API server.
                    properties:
                      matchExpressions:
                        description: Additional requirements; an object must meet
                          all of them.
                        items:
                          properties:
                            key:
                              description: Name of the label.
                              type: string
                            operator:
                              description: How its value is compared.
                              enum:
                              - In
                              - NotIn
                              - Exists
                              - DoesNotExist
                              type: string
                            values:
                              description: Values for In and NotIn.
                              items:
                                type: string
                              maxItems: 256
                              type: array
                          required:
                          - key
                          - operator
                          type: object
                          x-kubernetes-validations:
                          - message: In and NotIn require values; Exists and DoesNotExist
                              must have none
                            rule: (self.operator in ['In', 'NotIn']) == (has(self.values)
                              && size(self.values) > 0)
                        maxItems: 32
                        type: array
                      matchLabels:
                        additionalProperties:
                          type: string
                        description: Labels that an object must have, with these values.
                        type: object
                    type: object
                  enabled:
                    default: false
                    description: |-
                      Create a NetworkPolicy that opens the mail and HTTPS ports to everyone, the peer ports to the cluster's own
                      pods, and the admin port to the operator. Requires a network plugin that enforces NetworkPolicies.
                    type: boolean
                  metricsFrom:
                    description: |-
                      Labels of namespaces whose pods may also reach the metrics port, such as
                      `kubernetes.io/metadata.name: monitoring`; `{}` selects all.
                    properties:
                      matchExpressions:
                        description: Additional requirements; an object must meet
                          all of them.
                        items:
                          properties:
                            key:
                              description: Name of the label.
                              type: string
                            operator:
                              description: How its value is compared.
                              enum:
                              - In
                              - NotIn
                              - Exists
                              - DoesNotExist
                              type: string
                            values:
                              description: Values for In and NotIn.
                              items:
                                type: string
                              maxItems: 256
                              type: array
                          required:
                          - key
                          - operator
                          type: object
                          x-kubernetes-validations:
                          - message: In and NotIn require values; Exists and DoesNotExist
                              must have none
                            rule: (self.operator in ['In', 'NotIn']) == (has(self.values)
                              && size(self.values) > 0)
                        maxItems: 32
                        type: array
                      matchLabels:
                        additionalProperties:
                          type: string
                        description: Labels that an object must have, with these values.
                        type: object
                    type: object
                type: object
              nodes:
                default: 3
                description: |-
                  Number of mailnodes: 1, 3, 5, 7 or any number from 9 to 32. Every message is stored on a majority of its
                  partition's three replicas before it is acknowledged. Can be changed at any time: replicas move without
                  downtime, and surplus nodes are removed once they are empty. Their volumes are kept or deleted according to
                  storage.deletionPolicy.
                format: uint32
                minimum: 0
                type: integer
                x-kubernetes-validations:
                - message: 'nodes must be 1, 3, 5, 7 or 9, or 10 to 32: in a small
                    cluster, an even number tolerates no more failures than the odd
                    number below it'
                  rule: self in [1, 3, 5, 7] || (self >= 9 && self <= 32)
              organisation:
                description: |-
                  The name, logo and links on users' pages, and the default language of the service's mail. A change triggers a
                  rolling update.
                nullable: true
                properties:
                  language:
                    description: |-
                      The language and region of the service's mail to recipients whose own are not known, such as `de` or `pt-BR`.
                      The texts are English if it is unset, or if they are not available in that language.
                    maxLength: 35
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: language must be a language tag such as de or pt-BR
                      rule: self.matches('^[A-Za-z]{2,3}(-[A-Za-z0-9]{2,8})*$')
                  links:
                    description: Links at the foot of the same pages, such as the
                      legal notice and the privacy policy.
                    items:
                      description: A link on users' pages.
                      properties:
                        label:
                          description: Its text, which is not translated.
                          maxLength: 60
                          minLength: 1
                          pattern: ^[^\x00-\x1f\x7f]+$
                          type: string
                        url:
                          description: Where it leads.
                          maxLength: 500
                          type: string
                          x-kubernetes-validations:
                          - message: url must start with https://, http:// or mailto:,
                              and have no spaces
                            rule: self.matches('^(https?://|mailto:)[^[:space:][:cntrl:]]+$')
                      required:
                      - label
                      - url
                      type: object
                    maxItems: 5
                    type: array
                  logo:
                    description: |-
                      A PNG, JPEG, WebP or SVG file of at most 45 KiB, in base64 or as a `data:` URL. It is shown 30 pixels high,
                      on white.
                    maxLength: 400000
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: logo must be a file of at most 45 KiB; scale it down
                      rule: size(self) <= 65536
                    - message: logo must be a PNG, JPEG, WebP or SVG file in base64,
                        as `base64 < logo.png` prints it, not a path or a link
                      rule: self.matches('^(data:image/[a-z+]+;base64,)?(iVBORw0KGgo|/9j/|UklGR|PHN2Z|PD94b|PCE|77u/|Cj[wx]|DQo8)[A-Za-z0-9+/[:space:]]*=?[[:space:]]*=?[[:space:]]*$')
                  name:
                    description: Shown in webmail, on the account pages, the status
                      page and the help form, and as the sender of notices.
                    maxLength: 100
                    minLength: 1
                    nullable: true
                    pattern: ^[^\x00-\x1f\x7f]+$
                    type: string
                type: object
              partitions:
                default: 16
                description: |-
                  Number of partitions that mailboxes and queues are spread over, 1 to 256. Can be increased at any time, without
                  a restart, but not decreased. New partitions get the new mailboxes; existing ones stay until they are moved.
                format: uint32
                minimum: 0
                type: integer
                x-kubernetes-validations:
                - message: partitions must be between 1 and 256
                  rule: self >= 1 && self <= 256
                - message: 'partitions cannot shrink, since they hold mailboxes and
                    queues: create a new MailCluster with the smaller number and restore
                    a backup into it'
                  rule: self >= oldSelf
              podTemplate:
                description: |-
                  Labels, annotations, placement, environment and volumes of the mailnodes' pods. A change triggers a rolling
                  update.
                nullable: true
                properties:
                  affinity:
                    description: As in a Pod. The operator's preference for separate
                      nodes and zones stays.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  env:
                    description: Additional environment variables of each container.
                    items:
                      properties:
                        name:
                          description: Name of the variable.
                          maxLength: 253
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: name must not be POD_NAME or start with QUORUMAIL_,
                              which the operator sets
                            rule: self != 'POD_NAME' && !self.startsWith('QUORUMAIL_')
                        value:
                          description: Its value.
                          type: string
                        valueFrom:
                          description: As in a Pod.
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                      required:
                      - name
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  metadata:
                    description: Additional labels and annotations.
                    nullable: true
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Additional annotations.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: 'annotations must not include the operator''s own:
                            quorumail.io/*'
                          rule: self.all(key, !key.startsWith('quorumail.io/'))
                      labels:
                        additionalProperties:
                          type: string
                        description: Additional labels.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: 'labels must not include the operator''s own: quorumail.io/*,
                            and app.kubernetes.io/name, part-of and managed-by'
                          rule: self.all(key, !key.startsWith('quorumail.io/') &&
                            !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/part-of',
                            'app.kubernetes.io/managed-by']))
                    type: object
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Replaces scheduling.nodeSelector for this pod.
                    nullable: true
                    type: object
                  priorityClassName:
                    description: Name of a PriorityClass.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  resources:
                    description: For the main container. Naming a resource, such as
                      cpu, replaces both its request and its limit.
                    properties:
                      limits:
                        additionalProperties:
                          pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                          x-kubernetes-int-or-string: true
                        description: Resource limits of each pod.
                        type: object
                      requests:
                        additionalProperties:
                          pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                          x-kubernetes-int-or-string: true
                        description: 'Resource requests of each pod, such as `cpu:
                          500m`, `memory: 512Mi`.'
                        type: object
                    type: object
                  serviceAccountName:
                    description: An existing ServiceAccount to run as.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  sidecarResources:
                    description: Like resources, for each init container and sidecar.
                      Only ClamAV has them.
                    properties:
                      limits:
                        additionalProperties:
                          pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                          x-kubernetes-int-or-string: true
                        description: Resource limits of each pod.
                        type: object
                      requests:
                        additionalProperties:
                          pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                          x-kubernetes-int-or-string: true
                        description: 'Resource requests of each pod, such as `cpu:
                          500m`, `memory: 512Mi`.'
                        type: object
                    type: object
                  tolerations:
                    description: Replaces scheduling.tolerations for this pod.
                    items:
                      properties:
                        effect:
                          description: Taint effect; empty means all.
                          enum:
                          - NoSchedule
                          - PreferNoSchedule
                          - NoExecute
                          type: string
                        key:
                          description: Taint key; empty with operator Exists means
                            all.
                          type: string
                        operator:
                          description: How value is compared.
                          enum:
                          - Exists
                          - Equal
                          type: string
                        tolerationSeconds:
                          description: How long NoExecute is tolerated.
                          format: int64
                          type: integer
                        value:
                          description: Taint value.
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                  volumeMounts:
                    description: Where each container mounts these volumes.
                    items:
                      properties:
                        mountPath:
                          description: Absolute path in the container.
                          maxLength: 256
                          type: string
                          x-kubernetes-validations:
                          - message: mountPath must be an absolute path that neither
                              contains nor is inside /var/lib/quorumail or /etc/quorumail
                            rule: self.startsWith('/') && !self.matches('^/(etc|var|var/lib|(etc|var/lib)/quorumail(/.*)?)?/?$')
                        name:
                          description: Name of one of this template's volumes.
                          type: string
                        readOnly:
                          description: Whether writing is refused.
                          type: boolean
                        subPath:
                          description: The part of the volume to mount.
                          type: string
                      required:
                      - mountPath
                      - name
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-map-keys:
                    - mountPath
                    x-kubernetes-list-type: map
                  volumes:
                    description: Additional volumes, each with a name and one source.
                    items:
                      maxProperties: 2
                      minProperties: 2
                      properties:
                        configMap:
                          description: As in a Pod.
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        csi:
                          description: As in a Pod.
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        emptyDir:
                          description: As in a Pod.
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        name:
                          description: Name of the volume.
                          maxLength: 63
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: 'name must not be that of the operator''s volumes:
                              data, config, internal-tls or public-tls'
                            rule: '!(self in [''data'', ''config'', ''internal-tls'',
                              ''public-tls''])'
                        persistentVolumeClaim:
                          description: As in a Pod.
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        projected:
                          description: As in a Pod.
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        secret:
                          description: As in a Pod.
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                      required:
                      - name
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                type: object
              recoverFrom:
                description: |-
                  Before a cluster without data opens, recover its predecessor from a BackupPolicy's repository, or start empty if
                  there is none. It has no effect on a cluster that has data, or with `standby` or `recovery`, so keep it in Git.
                nullable: true
                properties:
                  backupPolicy:
                    description: The BackupPolicy, in this namespace, whose repository
                      is searched.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - backupPolicy
                type: object
              recovery:
                description: |-
                  Start from another cluster's backup, and copy message bodies back while serving mail. The source is not fenced.
                  Only for a new MailCluster with at least as many partitions.
                nullable: true
                properties:
                  backup:
                    description: ID of a backup to recover as it is, without the archive.
                    maxLength: 64
                    minLength: 1
                    nullable: true
                    type: string
                  pointInTime:
                    description: |-
                      Recover the state at this time (RFC 3339). Defaults to `latest`: the end of the archive, or the newest backup if
                      no archive continues from it.
                    maxLength: 35
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a timestamp such as 2026-11-25T17:48:00Z, or
                        latest
                      rule: self == 'latest' || self.matches('^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]{1,9})?(Z|[+-][0-9]{2}:[0-5][0-9])$')
                        && timestamp(self) < timestamp('9999-01-01T00:00:00Z')
                  reconcileAccounts:
                    default: false
                    description: |-
                      Apply MailDomains, Mailboxes and MailingLists after the recovery. Set it once they and their Secrets are up to
                      date: those in a backup are older than the archive. Until then, accounts stay as they were recovered.
                    type: boolean
                  source:
                    description: The backups and continuous archive of the lost cluster.
                    properties:
                      azure:
                        description: A container in Azure Blob Storage. Its credentials
                          Secret has the key `accountKey`.
                        nullable: true
                        properties:
                          account:
                            description: Name of the storage account, which must not
                              have a hierarchical namespace.
                            maxLength: 24
                            minLength: 3
                            type: string
                            x-kubernetes-validations:
                            - message: 'azure.account must be the name of a storage
                                account: lower-case letters and digits'
                              rule: self.matches('^[a-z0-9]+$')
                          caSecretRef:
                            description: |-
                              Secret whose key `ca.crt` holds the PEM CA bundle for the service's certificate. Defaults to the CAs that the
                              image trusts.
                            nullable: true
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          container:
                            description: Name of an existing container.
                            maxLength: 63
                            minLength: 3
                            type: string
                            x-kubernetes-validations:
                            - message: 'azure.container must be the name of a container:
                                lower-case letters, digits, hyphens'
                              rule: self.matches('^[a-z0-9]+(-[a-z0-9]+)*$')
                          credentialsSecretRef:
                            description: Secret with the credentials. Required unless
                              `workloadIdentity` is set.
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          endpoint:
                            description: URL of the service, for a sovereign cloud,
                              a private endpoint or an emulator. Defaults to the public
                              cloud.
                            maxLength: 1024
                            minLength: 8
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: endpoint must be a URL that starts with https://
                                or http://, without a query
                              rule: self.matches('^https?://[A-Za-z0-9._:\\[\\]-]+(/[A-Za-z0-9._/-]*)?$')
                          prefix:
                            description: Prefix for all object names, so that several
                              repositories can share a bucket. Use one prefix per
                              MailCluster.
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - message: prefix must be a path such as mail/backups
                              rule: self == '' || self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*/?$')
                                && !self.matches('(^|/)[.][.]?(/|$)')
                          workloadIdentity:
                            description: Use the workload identities of the operator's
                              and the mailnodes' ServiceAccounts instead of a key.
                            type: boolean
                        required:
                        - account
                        - container
                        type: object
                        x-kubernetes-validations:
                        - message: 'set exactly one of credentialsSecretRef and workloadIdentity:
                            true'
                          rule: has(self.credentialsSecretRef) != (has(self.workloadIdentity)
                            && self.workloadIdentity)
                      cluster:
                        description: |-
                          The source cluster, by the name or uid shown by `quorumail backup list -o json`. Needed if the repository has
                          backups of several clusters, as it does after a promotion or a recovery.
                        maxLength: 317
                        minLength: 1
                        nullable: true
                        type: string
                      encryptionKeySecretRef:
                        description: The encryption key of the backups in source.s3,
                          source.azure or source.gcs.
                        nullable: true
                        properties:
                          key:
                            default: key
                            description: |-
                              Key within the Secret. Its value is 32 random bytes (raw, base64 or hex) or a passphrase of at least 20
                              characters.
                            maxLength: 253
                            minLength: 1
                            type: string
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      gcs:
                        description: |-
                          A bucket in Google Cloud Storage. Its credentials Secret has the key `serviceAccountKey`, with the JSON key file
                          of a service account.
                        nullable: true
                        properties:
                          bucket:
                            description: Name of an existing bucket.
                            maxLength: 222
                            minLength: 3
                            type: string
                            x-kubernetes-validations:
                            - message: 'gcs.bucket must be the name of a bucket: lower-case
                                letters, digits, dots, hyphens'
                              rule: self.matches('^[a-z0-9][a-z0-9._-]*$')
                          caSecretRef:
                            description: |-
                              Secret whose key `ca.crt` holds the PEM CA bundle for the service's certificate. Defaults to the CAs that the
                              image trusts.
                            nullable: true
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          credentialsSecretRef:
                            description: Secret with the credentials. Required unless
                              `workloadIdentity` is set.
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          endpoint:
                            description: URL of the service, for a sovereign cloud,
                              a private endpoint or an emulator. Defaults to the public
                              cloud.
                            maxLength: 1024
                            minLength: 8
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: endpoint must be a URL that starts with https://
                                or http://, without a query
                              rule: self.matches('^https?://[A-Za-z0-9._:\\[\\]-]+(/[A-Za-z0-9._/-]*)?$')
                          prefix:
                            description: Prefix for all object names, so that several
                              repositories can share a bucket. Use one prefix per
                              MailCluster.
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - message: prefix must be a path such as mail/backups
                              rule: self == '' || self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*/?$')
                                && !self.matches('(^|/)[.][.]?(/|$)')
                          workloadIdentity:
                            description: Use the workload identities of the operator's
                              and the mailnodes' ServiceAccounts instead of a key.
                            type: boolean
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: 'set exactly one of credentialsSecretRef and workloadIdentity:
                            true'
                          rule: has(self.credentialsSecretRef) != (has(self.workloadIdentity)
                            && self.workloadIdentity)
                      policyRef:
                        description: Use the target and the key of this BackupPolicy.
                        nullable: true
                        properties:
                          name:
                            description: Name of the BackupPolicy.
                            maxLength: 63
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      s3:
                        description: A bucket on any S3-compatible service.
                        nullable: true
                        properties:
                          bucket:
                            description: Name of an existing bucket.
                            maxLength: 255
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: 's3.bucket must be the name of a bucket: letters,
                                digits, dots, hyphens'
                              rule: self.matches('^[A-Za-z0-9][A-Za-z0-9._-]*$')
                          caSecretRef:
                            description: |-
                              Secret whose key `ca.crt` holds the PEM CA bundle for the service's certificate. Defaults to the CAs that the
                              image trusts.
                            nullable: true
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          credentialsSecretRef:
                            description: |-
                              Secret with the keys `accessKeyId` and `secretAccessKey`, and `sessionToken` if they are temporary. Required
                              unless `webIdentity` is set.
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          endpoint:
                            description: |-
                              URL of the service, such as `https://s3.example.org`. It must be reachable from the operator and the mailnodes.
                              Over plain HTTP, mail is still encrypted but object names are not.
                            maxLength: 1024
                            minLength: 8
                            type: string
                            x-kubernetes-validations:
                            - message: s3.endpoint must be a URL that starts with
                                https:// or http://, as in https://s3.example.org
                              rule: self.matches('^https?://[A-Za-z0-9._:\\[\\]-]+(/.*)?$')
                          forcePathStyle:
                            default: true
                            description: |-
                              Use path-style URLs (`https://s3.example.org/bucket`), as most self-hosted services require, instead of
                              virtual-hosted-style URLs (`https://bucket.s3.example.org`).
                            type: boolean
                          kmsKeyId:
                            description: |-
                              ID, alias or ARN of the KMS key with which the service encrypts new objects (SSE-KMS), in addition to
                              Quorumail's own encryption. Defaults to the bucket's setting.
                            maxLength: 2048
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: s3.kmsKeyId must be the ID, alias or ARN of
                                a key, as in alias/mail
                              rule: self.matches('^[A-Za-z0-9:/._-]+$')
                          prefix:
                            description: Prefix for all object names, so that several
                              repositories can share a bucket. Use one prefix per
                              MailCluster.
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - message: s3.prefix must be a path such as mail/backups
                              rule: self == '' || self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*/?$')
                                && !self.matches('(^|/)[.][.]?(/|$)')
                          region:
                            default: us-east-1
                            description: Region. Many services accept any value.
                            maxLength: 63
                            minLength: 1
                            type: string
                          storageClass:
                            description: |-
                              Storage class of new packs of at least 128 KiB, which hold nearly all data: STANDARD, STANDARD_IA, ONEZONE_IA,
                              INTELLIGENT_TIERING or GLACIER_IR. Other objects stay in the default class.
                            maxLength: 63
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: 's3.storageClass must be a class that can be
                                read immediately: STANDARD, STANDARD_IA, ONEZONE_IA,
                                INTELLIGENT_TIERING or GLACIER_IR'
                              rule: self.matches('^(STANDARD|STANDARD_IA|ONEZONE_IA|INTELLIGENT_TIERING|GLACIER_IR)$')
                          webIdentity:
                            description: |-
                              Use the IAM roles of the operator's and the mailnodes' ServiceAccounts (IRSA) instead of keys. Their pods need
                              `AWS_ROLE_ARN` and `AWS_WEB_IDENTITY_TOKEN_FILE`, which EKS sets for an annotated ServiceAccount.
                            type: boolean
                        required:
                        - bucket
                        - endpoint
                        type: object
                        x-kubernetes-validations:
                        - message: 's3 needs exactly one source of credentials: set
                            credentialsSecretRef, or webIdentity: true'
                          rule: has(self.credentialsSecretRef) != (has(self.webIdentity)
                            && self.webIdentity)
                    type: object
                    x-kubernetes-validations:
                    - message: source needs exactly one of s3 and policyRef; azure
                        or gcs can replace s3
                      rule: '(has(self.s3) ? 1 : 0) + (has(self.azure) ? 1 : 0) +
                        (has(self.gcs) ? 1 : 0) + (has(self.policyRef) ? 1 : 0) ==
                        1'
                    - message: 'source.encryptionKeySecretRef and source.s3 go together:
                        set both or neither; azure or gcs can replace s3'
                      rule: (has(self.s3) || has(self.azure) || has(self.gcs)) ==
                        has(self.encryptionKeySecretRef)
                required:
                - source
                type: object
                x-kubernetes-validations:
                - message: set either backup or pointInTime
                  rule: '!has(self.backup) || !has(self.pointInTime)'
              removals:
                description: What becomes of the mail for a removed address.
                nullable: true
                properties:
                  deferFor:
                    description: |-
                      For this long after a Mailbox, alias, MailingList or MailDomain is removed, other servers are asked to try again
                      later, so that reverting a mistake loses no mail. 24h is recommended. If unset, only a mass removal is deferred.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                type: object
              reports:
                description: Send daily DMARC and TLS reports to the domains that
                  ask for them. None are sent if unset.
                nullable: true
                properties:
                  dmarc:
                    default: true
                    description: Send DMARC aggregate reports (RFC 7489) on inbound
                      mail.
                    type: boolean
                  from:
                    description: |-
                      Sender of the reports, which also gets their bounces. Use the address of a Mailbox of this cluster: its domain
                      signs the reports and names the reporting organization.
                    maxLength: 318
                    minLength: 3
                    type: string
                    x-kubernetes-validations:
                    - message: reports.from must be an address in lower case, as in
                        reports@example.org
                      rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                        && self.indexOf('@') <= 64 && self.size() - self.indexOf('@')
                        <= 254
                  tls:
                    default: true
                    description: Send TLS reports (RFC 8460) on outbound connections.
                    type: boolean
                required:
                - from
                type: object
              resources:
                description: CPU and memory of each mailnode. Requests default to
                  100m CPU and 256Mi memory.
                properties:
                  limits:
                    additionalProperties:
                      pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                      x-kubernetes-int-or-string: true
                    description: Resource limits of each pod.
                    type: object
                  requests:
                    additionalProperties:
                      pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                      x-kubernetes-int-or-string: true
                    description: 'Resource requests of each pod, such as `cpu: 500m`,
                      `memory: 512Mi`.'
                    type: object
                type: object
              scheduling:
                default: {}
                description: Scheduling constraints for the mailnodes.
                properties:
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a Kubernetes node must have.
                    type: object
                  spread:
                    description: |-
                      Node label (topology key), such as `kubernetes.io/hostname`, across whose values mailnodes must be spread
                      evenly; a pod that cannot be placed stays pending. By default, they are spread across hosts and zones on a
                      best-effort basis.
                    maxLength: 317
                    minLength: 1
                    nullable: true
                    type: string
                  tolerations:
                    description: Taints of Kubernetes nodes that mailnodes tolerate.
                    items:
                      properties:
                        effect:
                          description: Taint effect; empty means all.
                          enum:
                          - NoSchedule
                          - PreferNoSchedule
                          - NoExecute
                          type: string
                        key:
                          description: Taint key; empty with operator Exists means
                            all.
                          type: string
                        operator:
                          description: How value is compared.
                          enum:
                          - Exists
                          - Equal
                          type: string
                        tolerationSeconds:
                          description: How long NoExecute is tolerated.
                          format: int64
                          type: integer
                        value:
                          description: Taint value.
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                type: object
              service:
                default:
                  type: ClusterIP
                description: The Service that clients and other mail servers connect
                  to.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations of the Service, for load balancers and
                      DNS controllers.
                    type: object
                  externalIPs:
                    description: |-
                      Addresses that your network routes to Kubernetes nodes, for use without a load balancer. With type ClusterIP,
                      the traffic policy is always Local, so only nodes that run a mailnode accept connections to them.
                    items:
                      maxLength: 45
                      minLength: 2
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - message: every external IP must be an IP address, as in 192.0.2.25
                        or 2001:db8::25
                      rule: self.all(a, isIP(a))
                  externalTrafficPolicy:
                    description: How external traffic is routed.
                    enum:
                    - Cluster
                    - Local
                    nullable: true
                    type: string
                  ipFamilies:
                    description: |-
                      IPv4, IPv6, or both with the primary family first. Defaults to the Kubernetes cluster's order. Kubernetes cannot
                      change the primary family: after such a change, delete the Service, and the operator recreates it.
                    items:
                      description: An IP family.
                      enum:
                      - IPv4
                      - IPv6
                      type: string
                    maxItems: 2
                    type: array
                    x-kubernetes-list-type: atomic
                    x-kubernetes-validations:
                    - message: service.ipFamilies must not contain duplicates
                      rule: self.size() < 2 || self[0] != self[1]
                  ipFamilyPolicy:
                    description: Whether a Service has addresses of one IP family
                      or of both.
                    enum:
                    - SingleStack
                    - PreferDualStack
                    - RequireDualStack
                    nullable: true
                    type: string
                  labels:
                    additionalProperties:
                      type: string
                    description: Additional labels of the Service, for example to
                      select an address pool.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: 'labels must not include the operator''s own: quorumail.io/*,
                        and app.kubernetes.io/name, part-of and managed-by'
                      rule: self.all(key, !key.startsWith('quorumail.io/') && !(key
                        in ['app.kubernetes.io/name', 'app.kubernetes.io/part-of',
                        'app.kubernetes.io/managed-by']))
                  loadBalancerClass:
                    description: |-
                      The load balancer implementation, such as `service.k8s.aws/nlb`. Kubernetes cannot change it on an existing
                      load balancer: after a change, delete the Service, and the operator recreates it.
                    maxLength: 317
                    minLength: 1
                    nullable: true
                    type: string
                  loadBalancerIP:
                    description: The address to request from the load balancer. Some
                      load balancers ignore it, and take an annotation instead.
                    maxLength: 45
                    minLength: 2
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: service.loadBalancerIP must be an IP address, as in
                        192.0.2.25
                      rule: isIP(self)
                  loadBalancerSourceRanges:
                    description: |-
                      Networks that may connect through the load balancer, in CIDR notation. Applies to all ports, including 25.
                      Defaults to everyone.
                    items:
                      maxLength: 49
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                    x-kubernetes-validations:
                    - message: every source range must be in CIDR notation, as in
                        192.0.2.0/24 or 2001:db8::/32
                      rule: self.all(n, isCIDR(n))
                  manageSieve:
                    description: |-
                      Enable the port managesieve (4190), on which mail clients and webmail edit filters and out-of-office replies. A
                      change triggers a rolling restart.
                    type: boolean
                  pop3:
                    description: 'Enable the port pop3s (995): POP3 over TLS. A change
                      triggers a rolling restart.'
                    type: boolean
                  ports:
                    description: |-
                      Ports to expose: smtp (25), submission (587), submissions (465), imap (143), imaps (993), web (80), https (443),
                      managesieve (4190) and pop3s (995). Defaults to all that are enabled; listing one of the last two enables it. If
                      an enabled port is left out, the ClusterIP Service `<name>-internal` offers all of them inside Kubernetes.
                    items:
                      description: A port of the Service.
                      enum:
                      - smtp
                      - submission
                      - submissions
                      - imap
                      - imaps
                      - web
                      - https
                      - managesieve
                      - pop3s
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                  proxyProtocol:
                    description: |-
                      Accept the PROXY protocol, versions 1 and 2, on all ports of the Service, so that the mailnodes see the real
                      address of clients behind a proxying load balancer. A change triggers a rolling restart.
                    nullable: true
                    properties:
                      trustedNetworks:
                        description: |-
                          Networks that the load balancer connects from, in CIDR notation. Every host in them can claim any client
                          address, so keep them narrow. A client in these networks that sends no header is served under its own address;
                          its SMTP or IMAP greeting is delayed by 3 seconds.
                        items:
                          maxLength: 49
                          minLength: 1
                          type: string
                        maxItems: 64
                        minItems: 1
                        type: array
                        x-kubernetes-validations:
                        - message: every trusted network must be in CIDR notation,
                            as in 10.0.0.0/24 or 10.0.0.5/32
                          rule: self.all(n, isCIDR(n))
                    required:
                    - trustedNetworks
                    type: object
                  type:
                    default: ClusterIP
                    description: ClusterIP, NodePort or LoadBalancer.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - message: service.externalTrafficPolicy needs service.type NodePort
                    or LoadBalancer
                  rule: '!has(self.externalTrafficPolicy) || self.type != ''ClusterIP'''
                - message: service.loadBalancerClass needs service.type LoadBalancer
                  rule: '!has(self.loadBalancerClass) || self.type == ''LoadBalancer'''
                - message: service.loadBalancerSourceRanges needs service.type LoadBalancer
                  rule: '!has(self.loadBalancerSourceRanges) || self.loadBalancerSourceRanges.size()
                    == 0 || self.type == ''LoadBalancer'''
                - message: service.ipFamilies with two families needs service.ipFamilyPolicy
                    PreferDualStack or RequireDualStack
                  rule: '!has(self.ipFamilies) || self.ipFamilies.size() < 2 || (has(self.ipFamilyPolicy)
                    && self.ipFamilyPolicy != ''SingleStack'')'
                - message: service.loadBalancerIP needs service.type LoadBalancer
                  rule: '!has(self.loadBalancerIP) || self.type == ''LoadBalancer'''
              serviceAccountTemplate:
                description: |-
                  Labels and annotations of the mailnodes' ServiceAccount, as workload identity needs them. A change of the
                  annotations triggers a rolling update.
                nullable: true
                properties:
                  metadata:
                    description: Additional labels and annotations.
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Additional annotations.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: 'annotations must not include the operator''s own:
                            quorumail.io/*'
                          rule: self.all(key, !key.startsWith('quorumail.io/'))
                      labels:
                        additionalProperties:
                          type: string
                        description: Additional labels.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: 'labels must not include the operator''s own: quorumail.io/*,
                            and app.kubernetes.io/name, part-of and managed-by'
                          rule: self.all(key, !key.startsWith('quorumail.io/') &&
                            !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/part-of',
                            'app.kubernetes.io/managed-by']))
                    type: object
                required:
                - metadata
                type: object
              smtp:
                default:
                  dmarc: Monitor
                  maxMessageSize: 25Mi
                description: SMTP settings for inbound and outbound mail.
                properties:
                  dane:
                    description: |-
                      Honour the TLSA records (DANE, RFC 7672) of MX hosts while the DNS resolver validates DNSSEC. Defaults to true.
                      A change triggers a rolling restart.
                    nullable: true
                    type: boolean
                  delayWarning:
                    description: |-
                      The sender of a message that is still undelivered after this time gets one warning. Defaults to 4h; 0s turns the
                      warning off. A change triggers a rolling restart.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                  dmarc:
                    default: Monitor
                    description: |-
                      Whether inbound mail is checked with SPF, DKIM and DMARC, and what happens to mail that fails DMARC when the
                      author's domain publishes `p=reject`. Results are recorded in Authentication-Results. Mail that appears forged is
                      not forwarded. Requires working DNS; mail is accepted while the policy cannot be looked up. A change triggers a
                      rolling restart.
                    enum:
                    - None
                    - Monitor
                    - Enforce
                    type: string
                  maxConnectionsPerDestination:
                    description: |-
                      Simultaneous outbound connections of each node to one recipient domain, or to the relay. Defaults to 10. A
                      change triggers a rolling restart.
                    format: uint16
                    maximum: 100
                    minimum: 1
                    nullable: true
                    type: integer
                  maxMessageSize:
                    default: 25Mi
                    description: Larger messages are rejected. At most 64Mi, because
                      a message is buffered in memory while it is received.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a size such as 500M or 10Gi
                      rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)|[0-9]{1,3}([.][0-9]{1,3})?(Pi|P))$')
                    - message: smtp.maxMessageSize must be between 64Ki and 64Mi
                      rule: '!isQuantity(self) || (quantity(self).compareTo(quantity(''64Ki''))
                        >= 0 && quantity(self).compareTo(quantity(''64Mi'')) <= 0)'
                  mtaSts:
                    description: |-
                      Honour the MTA-STS policies (RFC 8461) of recipient domains. Defaults to true. Policies are fetched over HTTPS.
                      A change triggers a rolling restart.
                    nullable: true
                    type: boolean
                  outboundLimits:
                    description: |-
                      Rate and connection limits for recipient domains, providers or relays, for all nodes together. Mail beyond them
                      waits in the queue. A change triggers a rolling restart.
                    items:
                      description: A limit that all nodes share.
                      properties:
                        connections:
                          description: Simultaneous connections. Unlimited if unset.
                            `maxConnectionsPerDestination` still applies to each node.
                          format: uint32
                          maximum: 10000
                          minimum: 1
                          nullable: true
                          type: integer
                        domains:
                          description: |-
                            Recipient domains in lower case, which share the limit. `*.example.org` stands for all subdomains of
                            example.org. The most specific match wins, also over a provider. Mail through a relay is not counted.
                          items:
                            maxLength: 253
                            minLength: 1
                            pattern: ^(\*\.)?([a-z0-9]([a-z0-9-]*[a-z0-9])?\.)*[a-z]([a-z0-9-]*[a-z0-9])?$
                            type: string
                          maxItems: 16
                          minItems: 1
                          type: array
                        messages:
                          description: Messages per period, spread evenly over it.
                            Unlimited if unset.
                          format: uint32
                          maximum: 1000000000
                          minimum: 1
                          nullable: true
                          type: integer
                        period:
                          default: 1m
                          description: The period of `messages`.
                          maxLength: 32
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: must be a duration such as 90s, 1h30m or 5d
                            rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                          - message: the period of smtp.outboundLimits must be greater
                              than zero, as in 1m
                            rule: self.matches('[1-9]')
                        provider:
                          description: A mailbox provider that the mailnodes recognise
                            by the names of its MX hosts.
                          enum:
                          - Google
                          - Microsoft
                          - Yahoo
                          - Apple
                          - Proton
                          - GMX
                          - T-Online
                          nullable: true
                          type: string
                        relay:
                          description: The `host` of `smtp.relay`, or of entries of
                            `smtp.relays`.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          type: string
                      type: object
                      x-kubernetes-validations:
                      - message: each of smtp.outboundLimits needs exactly one of
                          domains, provider and relay
                        rule: 'has(self.domains) ? !has(self.provider) && !has(self.relay)
                          : has(self.provider) != has(self.relay)'
                      - message: each of smtp.outboundLimits needs messages, connections
                          or both
                        rule: has(self.messages) || has(self.connections)
                    maxItems: 16
                    type: array
                  relay:
                    description: Relay (smart host) for all outbound mail. By default,
                      mail is delivered to the recipients' MX hosts.
                    nullable: true
                    properties:
                      host:
                        description: |-
                          Host name or IP address. A name inside the cluster, such as `postfix.mail.svc`, is resolved with the pod's DNS
                          search list.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: smtp.relay.host must be a host name or an IP address,
                            as in relay.example.org; set the port in smtp.relay.port
                          rule: isIP(self) || self.lowerAscii().matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                      implicitTls:
                        description: |-
                          Start each connection with a TLS handshake (RFC 8314) instead of using STARTTLS. Defaults to true on port 465,
                          unless tls is `None`.
                        nullable: true
                        type: boolean
                      port:
                        default: 25
                        description: Port.
                        format: uint16
                        maximum: 65535
                        minimum: 1
                        type: integer
                      provider:
                        description: A relay service with rules of its own.
                        enum:
                        - AmazonSES
                        - AzureCommunicationServices
                        nullable: true
                        type: string
                      secretRef:
                        description: |-
                          Secret with keys `username` and `password` to log in to the relay with, by AUTH PLAIN or LOGIN. For OAuth,
                          `tokenUrl`, `clientId` and `clientSecret` replace `password`; `refreshToken` and `scope` are optional.
                        nullable: true
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      tls:
                        default: Opportunistic
                        description: |-
                          Whether TLS is used. `Required` also validates the relay's certificate. With secretRef, `Opportunistic` acts as
                          `Required`.
                        enum:
                        - Opportunistic
                        - Required
                        - None
                        type: string
                    required:
                    - host
                    type: object
                    x-kubernetes-validations:
                    - message: 'smtp.relay.secretRef needs tls Opportunistic or Required:
                        a password is never sent in the clear'
                      rule: '!has(self.secretRef) || self.tls != ''None'''
                    - message: smtp.relay.implicitTls needs tls Opportunistic or Required;
                        remove implicitTls for a relay without TLS
                      rule: '!has(self.implicitTls) || !self.implicitTls || self.tls
                        != ''None'''
                  relayBounceSender:
                    description: |-
                      Envelope sender of bounces and automatic replies that go through a relay, for relays that refuse the empty
                      sender (`MAIL FROM:<>`). Use a mailbox that neither forwards nor replies. A change triggers a rolling restart.
                    maxLength: 254
                    minLength: 3
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: smtp.relayBounceSender must be an address in lower
                        case, as in bounces@example.org
                      rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                        && self.indexOf('@') <= 64 && self.size() - self.indexOf('@')
                        <= 254
                  relays:
                    description: |-
                      Relays for particular recipient domains. They take precedence over `relay` and over MX records, but not over
                      the cluster's own domains. A change triggers a rolling restart.
                    items:
                      description: A relay for the mail to some recipient domains.
                      properties:
                        domains:
                          description: |-
                            Recipient domains in lower case. `*.example.org` stands for all subdomains of example.org, but not for
                            example.org itself. The most specific match wins; among equal ones, the first.
                          items:
                            maxLength: 253
                            minLength: 1
                            pattern: ^(\*\.)?([a-z0-9]([a-z0-9-]*[a-z0-9])?\.)*[a-z]([a-z0-9-]*[a-z0-9])?$
                            type: string
                          maxItems: 256
                          minItems: 1
                          type: array
                        host:
                          description: |-
                            Host name or IP address. A name inside the cluster, such as `postfix.mail.svc`, is resolved with the pod's DNS
                            search list.
                          maxLength: 253
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: the host of a relay must be a host name or an
                              IP address, as in relay.example.org; set the port in
                              its field port
                            rule: isIP(self) || self.lowerAscii().matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                        implicitTls:
                          description: |-
                            Start each connection with a TLS handshake (RFC 8314) instead of using STARTTLS. Defaults to true on port 465,
                            unless tls is `None`.
                          nullable: true
                          type: boolean
                        port:
                          default: 25
                          description: Port.
                          format: uint16
                          maximum: 65535
                          minimum: 1
                          type: integer
                        secretRef:
                          description: |-
                            Secret with keys `username` and `password` to log in to the relay with, by AUTH PLAIN or LOGIN. For OAuth,
                            `tokenUrl`, `clientId` and `clientSecret` replace `password`; `refreshToken` and `scope` are optional.
                          nullable: true
                          properties:
                            name:
                              description: Name of the Secret.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        tls:
                          default: Opportunistic
                          description: |-
                            Whether TLS is used. `Required` also validates the relay's certificate. With secretRef, `Opportunistic` acts as
                            `Required`.
                          enum:
                          - Opportunistic
                          - Required
                          - None
                          type: string
                      required:
                      - domains
                      - host
                      type: object
                      x-kubernetes-validations:
                      - message: 'secretRef of a relay needs tls Opportunistic or
                          Required: a password is never sent in the clear'
                        rule: '!has(self.secretRef) || self.tls != ''None'''
                      - message: implicitTls of a relay needs tls Opportunistic or
                          Required; remove it for a relay without TLS
                        rule: '!has(self.implicitTls) || !self.implicitTls || self.tls
                          != ''None'''
                    maxItems: 32
                    type: array
                  retry:
                    description: Retry schedule for outbound delivery.
                    nullable: true
                    properties:
                      giveUpAfter:
                        description: A message that is still undelivered after this
                          time is bounced to its sender. Defaults to 5d.
                        maxLength: 32
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration such as 90s, 1h30m or 5d
                          rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                      initial:
                        description: Delay before the second attempt; each later delay
                          doubles. Defaults to 1m.
                        maxLength: 32
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration such as 90s, 1h30m or 5d
                          rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                      max:
                        description: Maximum delay between attempts. Defaults to 1h.
                        maxLength: 32
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration such as 90s, 1h30m or 5d
                          rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    type: object
                  sendingLimits:
                    description: |-
                      Limits on the mail that each account submits; a Mailbox can override them. Mail beyond them is held. A change
                      triggers a rolling restart.
                    nullable: true
                    properties:
                      recipientsPerHour:
                        description: Recipients in any hour, counted over all nodes.
                          Unlimited if unset.
                        format: uint32
                        maximum: 1000000000
                        minimum: 1
                        nullable: true
                        type: integer
                    type: object
                  trustedGateways:
                    description: |-
                      Networks of the servers that receive mail ahead of this cluster, in CIDR notation. SPF, block lists and filters
                      judge the client that their Received fields name. They cannot relay. A change triggers a rolling restart.
                    items:
                      maxLength: 49
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                    x-kubernetes-validations:
                    - message: every trusted gateway must be in CIDR notation, as
                        in 192.0.2.0/24 or 192.0.2.5/32, and cannot be the whole internet
                      rule: self.all(n, isCIDR(n) && !n.endsWith('/0'))
                type: object
              sso:
                description: |-
                  Single sign-on with an OpenID Connect provider, for the web pages, the console, IMAP, SMTP and JMAP. Passwords
                  keep working.
                nullable: true
                properties:
                  addressClaim:
                    description: The claim that holds the address of the user's mailbox.
                      Defaults to `email`.
                    maxLength: 256
                    minLength: 1
                    nullable: true
                    type: string
                  audiences:
                    description: The audiences (`aud`) accepted in tokens that IMAP,
                      SMTP and JMAP clients present. Defaults to clientId.
                    items:
                      maxLength: 512
                      minLength: 1
                      type: string
                    maxItems: 16
                    type: array
                  caSecretRef:
                    description: |-
                      Secret whose key `ca.crt` holds the PEM CA bundle for the provider's certificate. Defaults to the CAs that the
                      image trusts.
                    nullable: true
                    properties:
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  clientId:
                    description: The ID of the client that is registered with the
                      provider.
                    maxLength: 512
                    minLength: 1
                    type: string
                  clientSecretRef:
                    description: The client's secret. Omit it for a public client.
                      A changed value is used without a restart.
                    nullable: true
                    properties:
                      key:
                        default: password
                        description: Key within the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  displayName:
                    description: The provider's name on the login pages, after "Sign
                      in with". Defaults to "single sign-on".
                    maxLength: 64
                    minLength: 1
                    nullable: true
                    type: string
                  issuer:
                    description: |-
                      The provider's issuer URL, exactly as in its tokens, such as `https://login.example.org/realms/staff`. It is
                      trusted to name the users of every domain of this cluster.
                    maxLength: 512
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: sso.issuer must be an https:// URL without a query,
                        as in https://login.example.org/realms/staff
                      rule: self.matches(r'^(https://[A-Za-z0-9.:\[\]-]+|http://(localhost|127\.0\.0\.1|\[::1\])(:[0-9]+)?)(/[A-Za-z0-9._~%:/-]*)?$')
                  subjectClaim:
                    description: |-
                      The claim with the id that a user has in all tokens. The first sign-in binds a mailbox to it. Defaults to `sub`,
                      or its equivalent in the tokens of Entra ID and Okta.
                    maxLength: 256
                    minLength: 1
                    nullable: true
                    pattern: ^[A-Za-z0-9_.:/-]+$
                    type: string
                  tokenAddressClaim:
                    description: The same for the tokens of IMAP, SMTP and JMAP clients,
                      such as `sub` for Okta. Defaults to addressClaim.
                    maxLength: 256
                    minLength: 1
                    nullable: true
                    pattern: ^[A-Za-z0-9_.:/-]+$
                    type: string
                  trustUnverifiedAddresses:
                    description: 'Accept tokens with `email_verified: false`. Set
                      it only if users cannot edit their address at the provider.'
                    type: boolean
                required:
                - clientId
                - issuer
                type: object
              standby:
                description: |-
                  Follow another cluster's backups and archive, and serve no mail until promoted. Only for a new MailCluster with
                  at least as many partitions.
                nullable: true
                properties:
                  newUidValidity:
                    default: false
                    description: Give every folder a new UIDVALIDITY at the promotion,
                      so that IMAP clients download all mail again.
                    type: boolean
                  promote:
                    default: false
                    description: Fence the primary and start serving mail. Cannot
                      be undone.
                    type: boolean
                    x-kubernetes-validations:
                    - message: 'a promotion cannot be undone: create a new standby
                        to switch back'
                      rule: self || !oldSelf
                  reconcileAccounts:
                    default: false
                    description: |-
                      Apply MailDomains, Mailboxes and MailingLists after the promotion. Set it once they and their Secrets are up to
                      date: older ones would undo the primary's account changes. Until then, accounts stay as the primary had them.
                    type: boolean
                  source:
                    description: The primary's backups and continuous archive.
                    properties:
                      azure:
                        description: A container in Azure Blob Storage. Its credentials
                          Secret has the key `accountKey`.
                        nullable: true
                        properties:
                          account:
                            description: Name of the storage account, which must not
                              have a hierarchical namespace.
                            maxLength: 24
                            minLength: 3
                            type: string
                            x-kubernetes-validations:
                            - message: 'azure.account must be the name of a storage
                                account: lower-case letters and digits'
                              rule: self.matches('^[a-z0-9]+$')
                          caSecretRef:
                            description: |-
                              Secret whose key `ca.crt` holds the PEM CA bundle for the service's certificate. Defaults to the CAs that the
                              image trusts.
                            nullable: true
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          container:
                            description: Name of an existing container.
                            maxLength: 63
                            minLength: 3
                            type: string
                            x-kubernetes-validations:
                            - message: 'azure.container must be the name of a container:
                                lower-case letters, digits, hyphens'
                              rule: self.matches('^[a-z0-9]+(-[a-z0-9]+)*$')
                          credentialsSecretRef:
                            description: Secret with the credentials. Required unless
                              `workloadIdentity` is set.
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          endpoint:
                            description: URL of the service, for a sovereign cloud,
                              a private endpoint or an emulator. Defaults to the public
                              cloud.
                            maxLength: 1024
                            minLength: 8
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: endpoint must be a URL that starts with https://
                                or http://, without a query
                              rule: self.matches('^https?://[A-Za-z0-9._:\\[\\]-]+(/[A-Za-z0-9._/-]*)?$')
                          prefix:
                            description: Prefix for all object names, so that several
                              repositories can share a bucket. Use one prefix per
                              MailCluster.
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - message: prefix must be a path such as mail/backups
                              rule: self == '' || self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*/?$')
                                && !self.matches('(^|/)[.][.]?(/|$)')
                          workloadIdentity:
                            description: Use the workload identities of the operator's
                              and the mailnodes' ServiceAccounts instead of a key.
                            type: boolean
                        required:
                        - account
                        - container
                        type: object
                        x-kubernetes-validations:
                        - message: 'set exactly one of credentialsSecretRef and workloadIdentity:
                            true'
                          rule: has(self.credentialsSecretRef) != (has(self.workloadIdentity)
                            && self.workloadIdentity)
                      cluster:
                        description: |-
                          The source cluster, by the name or uid shown by `quorumail backup list -o json`. Needed if the repository has
                          backups of several clusters, as it does after a promotion or a recovery.
                        maxLength: 317
                        minLength: 1
                        nullable: true
                        type: string
                      encryptionKeySecretRef:
                        description: The encryption key of the backups in source.s3,
                          source.azure or source.gcs.
                        nullable: true
                        properties:
                          key:
                            default: key
                            description: |-
                              Key within the Secret. Its value is 32 random bytes (raw, base64 or hex) or a passphrase of at least 20
                              characters.
                            maxLength: 253
                            minLength: 1
                            type: string
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      gcs:
                        description: |-
                          A bucket in Google Cloud Storage. Its credentials Secret has the key `serviceAccountKey`, with the JSON key file
                          of a service account.
                        nullable: true
                        properties:
                          bucket:
                            description: Name of an existing bucket.
                            maxLength: 222
                            minLength: 3
                            type: string
                            x-kubernetes-validations:
                            - message: 'gcs.bucket must be the name of a bucket: lower-case
                                letters, digits, dots, hyphens'
                              rule: self.matches('^[a-z0-9][a-z0-9._-]*$')
                          caSecretRef:
                            description: |-
                              Secret whose key `ca.crt` holds the PEM CA bundle for the service's certificate. Defaults to the CAs that the
                              image trusts.
                            nullable: true
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          credentialsSecretRef:
                            description: Secret with the credentials. Required unless
                              `workloadIdentity` is set.
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          endpoint:
                            description: URL of the service, for a sovereign cloud,
                              a private endpoint or an emulator. Defaults to the public
                              cloud.
                            maxLength: 1024
                            minLength: 8
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: endpoint must be a URL that starts with https://
                                or http://, without a query
                              rule: self.matches('^https?://[A-Za-z0-9._:\\[\\]-]+(/[A-Za-z0-9._/-]*)?$')
                          prefix:
                            description: Prefix for all object names, so that several
                              repositories can share a bucket. Use one prefix per
                              MailCluster.
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - message: prefix must be a path such as mail/backups
                              rule: self == '' || self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*/?$')
                                && !self.matches('(^|/)[.][.]?(/|$)')
                          workloadIdentity:
                            description: Use the workload identities of the operator's
                              and the mailnodes' ServiceAccounts instead of a key.
                            type: boolean
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: 'set exactly one of credentialsSecretRef and workloadIdentity:
                            true'
                          rule: has(self.credentialsSecretRef) != (has(self.workloadIdentity)
                            && self.workloadIdentity)
                      policyRef:
                        description: Use the target and the key of this BackupPolicy.
                        nullable: true
                        properties:
                          name:
                            description: Name of the BackupPolicy.
                            maxLength: 63
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      s3:
                        description: A bucket on any S3-compatible service.
                        nullable: true
                        properties:
                          bucket:
                            description: Name of an existing bucket.
                            maxLength: 255
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: 's3.bucket must be the name of a bucket: letters,
                                digits, dots, hyphens'
                              rule: self.matches('^[A-Za-z0-9][A-Za-z0-9._-]*$')
                          caSecretRef:
                            description: |-
                              Secret whose key `ca.crt` holds the PEM CA bundle for the service's certificate. Defaults to the CAs that the
                              image trusts.
                            nullable: true
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          credentialsSecretRef:
                            description: |-
                              Secret with the keys `accessKeyId` and `secretAccessKey`, and `sessionToken` if they are temporary. Required
                              unless `webIdentity` is set.
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          endpoint:
                            description: |-
                              URL of the service, such as `https://s3.example.org`. It must be reachable from the operator and the mailnodes.
                              Over plain HTTP, mail is still encrypted but object names are not.
                            maxLength: 1024
                            minLength: 8
                            type: string
                            x-kubernetes-validations:
                            - message: s3.endpoint must be a URL that starts with
                                https:// or http://, as in https://s3.example.org
                              rule: self.matches('^https?://[A-Za-z0-9._:\\[\\]-]+(/.*)?$')
                          forcePathStyle:
                            default: true
                            description: |-
                              Use path-style URLs (`https://s3.example.org/bucket`), as most self-hosted services require, instead of
                              virtual-hosted-style URLs (`https://bucket.s3.example.org`).
                            type: boolean
                          kmsKeyId:
                            description: |-
                              ID, alias or ARN of the KMS key with which the service encrypts new objects (SSE-KMS), in addition to
                              Quorumail's own encryption. Defaults to the bucket's setting.
                            maxLength: 2048
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: s3.kmsKeyId must be the ID, alias or ARN of
                                a key, as in alias/mail
                              rule: self.matches('^[A-Za-z0-9:/._-]+$')
                          prefix:
                            description: Prefix for all object names, so that several
                              repositories can share a bucket. Use one prefix per
                              MailCluster.
                            maxLength: 512
                            type: string
                            x-kubernetes-validations:
                            - message: s3.prefix must be a path such as mail/backups
                              rule: self == '' || self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*/?$')
                                && !self.matches('(^|/)[.][.]?(/|$)')
                          region:
                            default: us-east-1
                            description: Region. Many services accept any value.
                            maxLength: 63
                            minLength: 1
                            type: string
                          storageClass:
                            description: |-
                              Storage class of new packs of at least 128 KiB, which hold nearly all data: STANDARD, STANDARD_IA, ONEZONE_IA,
                              INTELLIGENT_TIERING or GLACIER_IR. Other objects stay in the default class.
                            maxLength: 63
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: 's3.storageClass must be a class that can be
                                read immediately: STANDARD, STANDARD_IA, ONEZONE_IA,
                                INTELLIGENT_TIERING or GLACIER_IR'
                              rule: self.matches('^(STANDARD|STANDARD_IA|ONEZONE_IA|INTELLIGENT_TIERING|GLACIER_IR)$')
                          webIdentity:
                            description: |-
                              Use the IAM roles of the operator's and the mailnodes' ServiceAccounts (IRSA) instead of keys. Their pods need
                              `AWS_ROLE_ARN` and `AWS_WEB_IDENTITY_TOKEN_FILE`, which EKS sets for an annotated ServiceAccount.
                            type: boolean
                        required:
                        - bucket
                        - endpoint
                        type: object
                        x-kubernetes-validations:
                        - message: 's3 needs exactly one source of credentials: set
                            credentialsSecretRef, or webIdentity: true'
                          rule: has(self.credentialsSecretRef) != (has(self.webIdentity)
                            && self.webIdentity)
                    type: object
                    x-kubernetes-validations:
                    - message: source needs exactly one of s3 and policyRef; azure
                        or gcs can replace s3
                      rule: '(has(self.s3) ? 1 : 0) + (has(self.azure) ? 1 : 0) +
                        (has(self.gcs) ? 1 : 0) + (has(self.policyRef) ? 1 : 0) ==
                        1'
                    - message: 'source.encryptionKeySecretRef and source.s3 go together:
                        set both or neither; azure or gcs can replace s3'
                      rule: (has(self.s3) || has(self.azure) || has(self.gcs)) ==
                        has(self.encryptionKeySecretRef)
                required:
                - source
                type: object
              storage:
                default:
                  deletionPolicy: Retain
                  size: 10Gi
                description: Volumes of the mailnodes.
                properties:
                  deletionPolicy:
                    default: Retain
                    description: Whether the volumes are kept when the MailCluster
                      is deleted (Retain), or deleted with all their mail (Delete).
                    enum:
                    - Retain
                    - Delete
                    type: string
                  size:
                    default: 10Gi
                    description: |-
                      Size of each node's volume. Can be increased, in place if the StorageClass allows volume expansion. Can be
                      decreased only to status.storage.minSize, as after a failed expansion.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a size such as 500M or 10Gi
                      rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)|[0-9]{1,3}([.][0-9]{1,3})?(Pi|P))$')
                    - message: storage.size must be greater than zero, as in 10Gi
                      rule: self.matches('[1-9]')
                  storageClassName:
                    description: |-
                      StorageClass of the volumes. Defaults to the cluster's default class. With three or more nodes, a new class
                      replaces the volumes one at a time, once the annotation quorumail.io/confirm-storage-class names it.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                type: object
              tls:
                description: The TLS certificate for SMTP and IMAP. Defaults to `selfSigned`.
                properties:
                  issuerRef:
                    description: |-
                      The cert-manager issuer that issues and renews the certificate. The operator creates Certificate `<name>-tls`,
                      stored in the Secret of the same name. It covers `hostname`, or the Service's names if that is unset. A renewed
                      certificate is reloaded without a restart.
                    nullable: true
                    properties:
                      group:
                        default: cert-manager.io
                        description: API group of the issuer. Change it for an external
                          issuer.
                        maxLength: 253
                        minLength: 1
                        type: string
                      kind:
                        default: Issuer
                        description: Issuer (in the same namespace), ClusterIssuer,
                          or the kind of an external issuer.
                        maxLength: 63
                        minLength: 1
                        type: string
                      name:
                        description: Name of the issuer.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                    x-kubernetes-validations:
                    - message: issuerRef.kind must be Issuer or ClusterIssuer; an
                        external issuer needs its group as well
                      rule: self.group != 'cert-manager.io' || self.kind in ['Issuer',
                        'ClusterIssuer']
                  secretName:
                    description: A Secret of type kubernetes.io/tls in the same namespace.
                      A renewed certificate is reloaded without a restart.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  selfSigned:
                    description: The operator creates and renews a self-signed certificate
                      for the hostname in Secret `<name>-tls`.
                    nullable: true
                    type: object
                type: object
                x-kubernetes-validations:
                - message: tls needs exactly one of secretName, selfSigned and issuerRef;
                    set the previous one to null
                  rule: '[has(self.secretName), has(self.selfSigned), has(self.issuerRef)].filter(given,
                    given).size() == 1'
              trace:
                description: Retention of the events that `quorumail trace` searches.
                  Defaults to 30 days.
                nullable: true
                properties:
                  keep:
                    description: How long events are kept. Defaults to 30d. 0s turns
                      the trace off and deletes it.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                  maxSize:
                    description: |-
                      Disk space on each mailnode; beyond it the oldest events are deleted. Defaults to 5 % of the volume, up to 1Gi.
                      A mailnode raises it to 1Mi, and lowers it to a quarter of its volume.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a size such as 500M or 10Gi
                      rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)|[0-9]{1,3}([.][0-9]{1,3})?(Pi|P))$')
                type: object
              tuning:
                description: |-
                  Cache size, connection limits and background rates of each mailnode. By default they follow its memory limit and
                  the size of its volume. A change triggers a rolling restart.
                nullable: true
                properties:
                  bytesPerSecond:
                    description: Rate limits for the background work of each mailnode.
                    nullable: true
                    properties:
                      compaction:
                        description: |-
                          Copying mail to reclaim the space of deleted mail; at least 1Mi. Defaults to one volume a day, within 16Mi to
                          128Mi.
                        maxLength: 32
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be a size such as 500M or 10Gi
                          rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)|[0-9]{1,3}([.][0-9]{1,3})?(Pi|P))$')
                        - message: tuning.bytesPerSecond.compaction must be at least
                            1Mi; omit it to follow the size of the volume
                          rule: '!isQuantity(self) || quantity(self).compareTo(quantity(''1Mi''))
                            >= 0'
                      refill:
                        description: |-
                          Sending replicas to a new or emptied mailnode; at least 1Mi. Defaults to one volume in 8 hours, within 64Mi to
                          256Mi. The receiver may get this much from each of the other mailnodes.
                        maxLength: 32
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be a size such as 500M or 10Gi
                          rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)|[0-9]{1,3}([.][0-9]{1,3})?(Pi|P))$')
                        - message: tuning.bytesPerSecond.refill must be at least 1Mi;
                            omit it to follow the size of the volume
                          rule: '!isQuantity(self) || quantity(self).compareTo(quantity(''1Mi''))
                            >= 0'
                      scrub:
                        description: Reading stored mail to find corruption; "0" turns
                          that off. Defaults to one volume a week, within 1Mi to 64Mi.
                        maxLength: 32
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be a size such as 500M or 10Gi
                          rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)|[0-9]{1,3}([.][0-9]{1,3})?(Pi|P))$')
                    type: object
                  indexCacheSize:
                    description: |-
                      Memory for cached blocks of the index; at least 16Mi. Defaults to 32Mi plus a quarter of the memory limit beyond
                      2Gi, up to 8Gi. A mailnode lowers a value that does not fit its memory limit.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a size such as 500M or 10Gi
                      rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)|[0-9]{1,3}([.][0-9]{1,3})?(Pi|P))$')
                    - message: tuning.indexCacheSize must be at least 16Mi; omit it
                        to follow the memory limit
                      rule: '!isQuantity(self) || quantity(self).compareTo(quantity(''16Mi''))
                        >= 0'
                  maxConnections:
                    description: |-
                      Simultaneous connections to each port of a mailnode. Defaults to 1,000 for SMTP and 10,000 for IMAP and HTTPS.
                      The defaults grow in proportion to a memory limit between 2Gi and 16Gi.
                    nullable: true
                    properties:
                      https:
                        description: For JMAP, webmail and the account pages.
                        format: uint32
                        maximum: 1000000
                        minimum: 1
                        nullable: true
                        type: integer
                      imap:
                        description: For each port of IMAP, POP3 and ManageSieve.
                        format: uint32
                        maximum: 1000000
                        minimum: 1
                        nullable: true
                        type: integer
                      smtp:
                        description: For port 25 and for each submission port.
                        format: uint32
                        maximum: 1000000
                        minimum: 1
                        nullable: true
                        type: integer
                    type: object
                  maxConnectionsPerAddress:
                    description: The same for one IPv4 address or IPv6 /64. Defaults
                      to 200 for SMTP, 500 for IMAP and 2,000 for HTTPS.
                    nullable: true
                    properties:
                      https:
                        description: For JMAP, webmail and the account pages.
                        format: uint32
                        maximum: 1000000
                        minimum: 1
                        nullable: true
                        type: integer
                      imap:
                        description: For each port of IMAP, POP3 and ManageSieve.
                        format: uint32
                        maximum: 1000000
                        minimum: 1
                        nullable: true
                        type: integer
                      smtp:
                        description: For port 25 and for each submission port.
                        format: uint32
                        maximum: 1000000
                        minimum: 1
                        nullable: true
                        type: integer
                    type: object
                type: object
              update:
                description: Rolling update settings, used when the image, resources
                  or configuration of the mailnodes change.
                nullable: true
                properties:
                  keepRollback:
                    description: |-
                      How long a new version keeps the previous format level after all mailnodes run it, so that the upgrade can be
                      rolled back. Features of the new level wait meanwhile. The annotation quorumail.io/confirm-upgrade ends the wait
                      early; removing this field does not. If unset, the level is raised as soon as all mailnodes are updated.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                  minReady:
                    description: |-
                      How long a new pod must be ready before the next one is replaced. Raise it for a load balancer that is slow to
                      register pods and has no readiness gates. Defaults to 10s.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                  progressDeadline:
                    description: |-
                      If a new pod is not ready within this time, the update is rolled back. Allow for pulling the image and replaying
                      the journal. At least 10s; defaults to 10m.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                  shutdownDelay:
                    description: |-
                      How long a terminating pod keeps serving, so that load balancers stop sending it connections first. At least 1s
                      and at most 1h; defaults to 3s. Changing it replaces the pods.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                type: object
              welcome:
                description: Sends each new mailbox a welcome message after its first
                  login; `{}` sends the standard one. Off by default.
                nullable: true
                properties:
                  text:
                    description: Your own words, as plain text. They stand before
                      the links.
                    maxLength: 4000
                    nullable: true
                    type: string
                type: object
            type: object
            x-kubernetes-validations:
            - message: set either standby or recovery
              rule: '!has(self.standby) || !has(self.recovery)'
            - message: 'standby and recovery cannot be added to an existing MailCluster:
                create a new one, with new volumes'
              rule: (!has(self.standby) || has(oldSelf.standby)) && (!has(self.recovery)
                || has(oldSelf.recovery))
            - message: set standby.promote and standby.reconcileAccounts before you
                remove standby
              rule: has(self.standby) || !has(oldSelf.standby) || (oldSelf.standby.promote
                && oldSelf.standby.reconcileAccounts)
            - message: set recovery.reconcileAccounts before you remove recovery
              rule: has(self.recovery) || !has(oldSelf.recovery) || oldSelf.recovery.reconcileAccounts
          status:
            default:
              observedGeneration: -1
            description: Observed state of a MailCluster.
            nullable: true
            properties:
              clusterUid:
                description: |-
                  The cluster UID under which its mail is backed up, as the mailnodes last reported it. While it is set, mailnodes
                  that find all volumes empty stay closed.
                nullable: true
                type: string
              conditions:
                description: |-
                  Ready: a majority of mailnodes respond, every partition has a leader, and the Service routes to them; False with
                  reason Hibernating or Hibernated while spec.hibernate stops the pods. Progressing: pods are being created or
                  replaced, or partitions added; reasons UpdatePaused and WaitingForFormatLevel show what a change is waiting for.
                  Degraded: redundancy is reduced, a disk is full (DiskFull), an update failed (UpdateFailed), or a change cannot
                  be applied, for example because a referenced Secret is missing.
                  ReplicasApart: no partition has a majority of its replicas on one Kubernetes node, or in one of several zones.
                  CertificateReady (with tls.issuerRef, or tls.secretName and hostname): the certificate is issued, has not
                  expired, and covers hostname. RelayReady (with a relay): its host is in DNS, and no queued mail has failed to
                  connect or log in to it. HostnameVerified (with a public address): hostname resolves to that address.
                  EchoProbed (with monitoring.echoProbe): mail to the outside address comes back.
                  Paused: reconciliation is paused by annotation.
                  Standby: the progress or lag of a standby or a recovery; False once it has taken over.
                  AccountsPaused: accounts are not reconciled yet. RemoteBodies: some mail is read from the backup repository.
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable cause and remedy.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition reflects.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Condition type. On every kind, Stalled is present
                        while the object does not match its spec and needs manual
                        intervention, and Warning while a value is valid but probably
                        a mistake.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              endpoints:
                description: Client endpoints.
                nullable: true
                properties:
                  external:
                    description: Addresses that a load balancer assigned to the Service,
                      and its `externalIPs`.
                    items:
                      type: string
                    type: array
                  imaps:
                    description: IMAP over implicit TLS.
                    type: string
                  smtp:
                    description: SMTP for other mail servers.
                    type: string
                  submissions:
                    description: Submission over implicit TLS.
                    type: string
                required:
                - imaps
                - smtp
                - submissions
                type: object
              nodes:
                description: Status of each mailnode.
                items:
                  description: One mailnode.
                  properties:
                    leaving:
                      default: false
                      description: Whether its replicas are moving to other nodes
                        so that it can be removed.
                      type: boolean
                    name:
                      description: Name of its pod.
                      type: string
                    node:
                      description: Kubernetes node that it runs on.
                      nullable: true
                      type: string
                    ready:
                      description: Whether the mailnode reports ready.
                      type: boolean
                    replicas:
                      default: 0
                      description: Number of partitions that it holds a replica of.
                      format: uint32
                      minimum: 0
                      type: integer
                    targetReplicas:
                      default: 0
                      description: Number of partitions that it should hold a replica
                        of.
                      format: uint32
                      minimum: 0
                      type: integer
                    version:
                      description: Version of the mailnode.
                      nullable: true
                      type: string
                    zone:
                      description: Zone of that Kubernetes node; replicas are spread
                        over zones.
                      nullable: true
                      type: string
                  required:
                  - name
                  - ready
                  type: object
                type: array
              observedGeneration:
                description: The metadata.generation that this status reflects.
                format: int64
                nullable: true
                type: integer
              partitions:
                description: Partition counts, as reported by the mailnodes.
                nullable: true
                properties:
                  available:
                    description: Partitions with a leader; their mail can be read
                      and written.
                    format: uint32
                    minimum: 0
                    type: integer
                  leaderless:
                    description: Partitions without a leader; their mail is temporarily
                      unavailable.
                    format: uint32
                    minimum: 0
                    type: integer
                  moving:
                    default: 0
                    description: Raft groups with a membership change in progress
                      or pending because the number of nodes changed.
                    format: uint32
                    minimum: 0
                    type: integer
                  total:
                    description: Partitions in use. Less than spec.partitions while
                      the cluster grows.
                    format: uint32
                    minimum: 0
                    type: integer
                  underReplicated:
                    description: Partitions with too few in-sync replicas.
                    format: uint32
                    minimum: 0
                    type: integer
                required:
                - available
                - leaderless
                - total
                - underReplicated
                type: object
              predecessor:
                description: The earlier cluster whose backups were in the repository
                  when this one was new.
                nullable: true
                properties:
                  backup:
                    description: The backup that the recovery starts from.
                    nullable: true
                    type: string
                  state:
                    description: |-
                      Found: its backups exist, and nothing was recovered. Running: it was seen to archive, so it is recovered only
                      after a confirmation. Recovered: this cluster loads or has loaded its state.
                    enum:
                    - Found
                    - Running
                    - Recovered
                    type: string
                  uid:
                    description: Its cluster UID.
                    type: string
                required:
                - state
                - uid
                type: object
              readyNodes:
                default: 0
                description: Number of mailnodes that report ready.
                format: uint32
                minimum: 0
                type: integer
              restoredTime:
                description: |-
                  When the first full restore from a backup completed. Later restores do not overwrite passwords generated since
                  then.
                format: date-time
                type: string
              rollback:
                description: Whether the mailnodes can return to an earlier version,
                  and until when.
                nullable: true
                properties:
                  formatLevel:
                    description: The format level in use. Only versions that support
                      it can run.
                    format: uint32
                    minimum: 0
                    type: integer
                  message:
                    description: The same in words, with the next step.
                    type: string
                  pendingFormatLevel:
                    description: The higher format level that updated mailnodes support.
                    format: uint32
                    minimum: 0
                    nullable: true
                    type: integer
                  possible:
                    description: Whether the cluster is still at the format level
                      of an earlier version, and is not about to leave it.
                    type: boolean
                  until:
                    description: When the format level will be raised. Unset until
                      the update has finished.
                    format: date-time
                    type: string
                  waitingFeatures:
                    description: The features that wait for the pending format level.
                    items:
                      type: string
                    type: array
                required:
                - formatLevel
                - message
                - possible
                type: object
              storage:
                description: How far `spec.storage` can still be corrected.
                nullable: true
                properties:
                  inUse:
                    description: Whether a volume is bound, or the cluster has had
                      data. Until then, storageClassName can be changed freely.
                    type: boolean
                  minSize:
                    description: 'The smallest size that can be set: the last one
                      that all volumes have reached, or 0 until one is in use.'
                    maxLength: 32
                    type: string
                  outdatedVolumes:
                    description: The number of volumes that do not have the class
                      of storageClassName, if there are any.
                    format: uint32
                    minimum: 0
                    nullable: true
                    type: integer
                required:
                - inUse
                - minSize
                type: object
              updatedNodes:
                default: 0
                description: Number of pods that match the spec or, after a rollback,
                  the previous revision.
                format: uint32
                minimum: 0
                type: integer
              version:
                description: Version of the mailnodes; the lowest if they differ.
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: MailCluster
        type: object
        x-kubernetes-validations:
        - message: 'the name of a MailCluster is used in Service names: at most 40
            lower-case letters, digits and hyphens, starting with a letter'
          rule: self.metadata.name.size() <= 40 && self.metadata.name.matches('^[a-z]([a-z0-9-]*[a-z0-9])?$')
        - fieldPath: .spec.storage.storageClassName
          message: 'storageClassName cannot be changed before the operator has set
            status.storage: try again'
          rule: (has(self.spec.storage.storageClassName) == has(oldSelf.spec.storage.storageClassName)
            && (!has(self.spec.storage.storageClassName) || self.spec.storage.storageClassName
            == oldSelf.spec.storage.storageClassName)) || (has(oldSelf.status) &&
            has(oldSelf.status.storage))
        - fieldPath: .spec.storage.storageClassName
          message: 'storageClassName cannot be changed once a volume is bound to a
            single node, which has no replica to refill it from: set nodes to 3 with
            the new class, and back to 1 once the volumes are replaced'
          rule: (has(self.spec.storage.storageClassName) == has(oldSelf.spec.storage.storageClassName)
            && (!has(self.spec.storage.storageClassName) || self.spec.storage.storageClassName
            == oldSelf.spec.storage.storageClassName)) || !(has(oldSelf.status) &&
            has(oldSelf.status.storage)) || !oldSelf.status.storage.inUse || self.spec.nodes
            > 1 || has(oldSelf.status.storage.outdatedVolumes)
        - fieldPath: .spec.storage.size
          message: 'storage.size cannot shrink, since Kubernetes does not shrink volumes:
            set at least status.storage.minSize, or create a new MailCluster with
            the smaller size and restore a backup into it'
          rule: '!isQuantity(self.spec.storage.size) || (isQuantity(oldSelf.spec.storage.size)
            && quantity(self.spec.storage.size).compareTo(quantity(oldSelf.spec.storage.size))
            >= 0) || (has(oldSelf.status) && has(oldSelf.status.storage) && (isQuantity(oldSelf.status.storage.minSize)
            && quantity(self.spec.storage.size).compareTo(quantity(oldSelf.status.storage.minSize))
            >= 0))'
    served: true
    storage: true
    subresources:
      scale:
        specReplicasPath: .spec.nodes
        statusReplicasPath: .status.readyNodes
      status: {}
---
# Source: quorumail/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
    quorumail.io/definition-hash: c0842e7003b6fb0f
  name: maildirectories.quorumail.io
spec:
  group: quorumail.io
  names:
    categories:
    - quorumail
    kind: MailDirectory
    plural: maildirectories
    shortNames:
    - mdir
    singular: maildirectory
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.users
      name: Users
      type: integer
    - jsonPath: .status.planId
      name: Plan
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Keeps Mailboxes, aliases and list members equal to a directory
          of users. It never deletes a Mailbox or a MailingList, and changes only
          those that have its label.
        properties:
          spec:
            description: Keeps Mailboxes, aliases and list members equal to a directory
              of users.
            properties:
              clusterRef:
                description: |-
                  The MailCluster. Optional if the namespace has exactly one; the object then stays with it if others are added.
                  Cannot be changed.
                nullable: true
                properties:
                  name:
                    description: Name of the MailCluster.
                    maxLength: 63
                    minLength: 1
                    type: string
                  namespace:
                    description: Namespace of the MailCluster, if different. Its spec.allowedNamespaces
                      must include this object's namespace.
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - name
                type: object
              delivery:
                description: Which system gets the new mail of a mailbox or a mailing
                  list.
                enum:
                - Local
                - Legacy
                nullable: true
                type: string
              groups:
                description: What groups give their members. An LDAP group with an
                  address becomes a list without an entry here.
                items:
                  description: What a group gives its members, including those of
                    groups within it.
                  properties:
                    group:
                      description: The group's name, its DN, or its SCIM `externalId`.
                      maxLength: 1024
                      minLength: 1
                      type: string
                    label:
                      description: 'Their Mailboxes get the label `group.quorumail.io/LABEL:
                        "true"`, which a share can select.'
                      maxLength: 63
                      minLength: 1
                      nullable: true
                      pattern: ^[a-z0-9]([a-z0-9-]*[a-z0-9])?$
                      type: string
                    list:
                      description: The address of a MailingList with these members.
                      maxLength: 286
                      minLength: 3
                      nullable: true
                      pattern: ^[a-z0-9!#$%&'*+/=?^_`{|}~-]+(\.[a-z0-9!#$%&'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$
                      type: string
                    staffRole:
                      description: What a member of the staff may do. Each role includes
                        the ones before it.
                      enum:
                      - Viewer
                      - Agent
                      - Admin
                      nullable: true
                      type: string
                  required:
                  - group
                  type: object
                maxItems: 256
                type: array
              interval:
                default: 5m
                description: Pause between two comparisons. Changes that come by SCIM
                  apply within seconds.
                maxLength: 32
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: must be a duration such as 90s, 1h30m or 5d
                  rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
              ldap:
                description: Read users and groups from LDAP or Active Directory.
                nullable: true
                properties:
                  baseDn:
                    description: The subtree with the users and groups.
                    maxLength: 1024
                    minLength: 1
                    type: string
                  bindDn:
                    description: An account that may read all users and groups.
                    maxLength: 1024
                    minLength: 1
                    type: string
                  delegates:
                    default: false
                    description: |-
                      Turn the full access, send-as and send-on-behalf rights that Active Directory holds into `shares` and
                      `permissions.sendAs`. Turning it off revokes them.
                    type: boolean
                  groupFilter:
                    default: (|(objectClass=group)(objectClass=groupOfNames)(objectClass=groupOfUniqueNames)(objectClass=posixGroup))
                    description: The entries that are groups.
                    maxLength: 4096
                    minLength: 1
                    type: string
                  passwordLogin:
                    default: false
                    description: Users log in with their directory password, unless
                      their Mailbox has a `passwordSecretRef`.
                    type: boolean
                  passwordSecretRef:
                    description: Its password.
                    properties:
                      key:
                        default: password
                        description: Key within the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  server:
                    description: The server.
                    properties:
                      caSecretRef:
                        description: Secret with the certificates to trust under `ca.crt`.
                          Defaults to the public authorities.
                        nullable: true
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      host:
                        description: Host name or IP address.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: server.host must be a host name or an IP address,
                            without a scheme or a port
                          rule: isIP(self) || self.lowerAscii().matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                      port:
                        description: Defaults to the protocol's usual port for `security`.
                        format: uint16
                        maximum: 65535
                        minimum: 1
                        nullable: true
                        type: integer
                      security:
                        default: Tls
                        description: 'Tls: from the start. StartTls: after the greeting.
                          None: passwords travel in plain text.'
                        enum:
                        - Tls
                        - StartTls
                        - None
                        type: string
                    required:
                    - host
                    type: object
                  userFilter:
                    default: (&(objectClass=person)(mail=*))
                    description: The entries that are users (RFC 4515).
                    maxLength: 4096
                    minLength: 1
                    type: string
                required:
                - baseDn
                - bindDn
                - passwordSecretRef
                - server
                type: object
              posting:
                default: Anyone
                description: The `posting` of a new MailingList whose group does not
                  say who may post.
                enum:
                - Members
                - Moderated
                - Anyone
                - Owners
                type: string
              scim:
                description: Take users and groups by SCIM 2.0, under `/scim/v2/`
                  on the console's port.
                nullable: true
                properties:
                  tokenSecretRef:
                    description: 'Its bearer token: at least 32 random characters.'
                    properties:
                      key:
                        default: password
                        description: Key within the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                required:
                - tokenSecretRef
                type: object
            type: object
            x-kubernetes-validations:
            - message: set exactly one of ldap and scim
              rule: has(self.ldap) != has(self.scim)
            - message: 'clusterRef cannot be changed: create another MailDirectory'
              rule: has(self.clusterRef) == has(oldSelf.clusterRef) && (!has(self.clusterRef)
                || self.clusterRef == oldSelf.clusterRef)
          status:
            default:
              observedGeneration: -1
            description: Observed state of a MailDirectory.
            nullable: true
            properties:
              conditions:
                description: 'Ready: the last comparison was applied. False with reason
                  NotConfirmed while a plan waits.'
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable cause and remedy.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition reflects.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Condition type. On every kind, Stalled is present
                        while the object does not match its spec and needs manual
                        intervention, and Warning while a value is valid but probably
                        a mistake.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              observedGeneration:
                description: The metadata.generation that this status reflects.
                format: int64
                nullable: true
                type: integer
              plan:
                description: Its changes, suspensions and removals first. If they
                  exceed 256 KiB, the last line counts the rest.
                items:
                  type: string
                type: array
              planId:
                description: The plan that waits. To apply it, set the annotation
                  `quorumail.io/confirm` to this value.
                nullable: true
                type: string
              problems:
                description: |-
                  The entries, addresses and rights that are left out, and why. If they exceed 256 KiB, the last line counts the
                  rest.
                items:
                  type: string
                type: array
              users:
                default: 0
                description: Users in the directory.
                format: uint32
                minimum: 0
                type: integer
            type: object
        required:
        - spec
        title: MailDirectory
        type: object
        x-kubernetes-validations:
        - message: 'the name of a MailDirectory may have at most 63 characters: it
            is the value of a label'
          rule: self.metadata.name.size() <= 63
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: quorumail/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
    quorumail.io/definition-hash: 511f1f1a43cfea33
  name: maildomains.quorumail.io
spec:
  group: quorumail.io
  names:
    categories:
    - quorumail
    kind: MailDomain
    plural: maildomains
    shortNames:
    - md
    singular: maildomain
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.domain
      name: Domain
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.conditions[?(@.type=='DnsVerified')].status
      name: DNS
      type: string
    - jsonPath: .status.mailboxes
      name: Mailboxes
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A domain that a MailCluster receives mail for.
        properties:
          spec:
            description: A domain that a MailCluster receives mail for.
            properties:
              aliases:
                description: |-
                  Alias domains that share this domain's mailboxes: with alias `example.com`, mail for `alice@example.com` is
                  delivered to `alice@example.org`.
                items:
                  maxLength: 253
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
                x-kubernetes-validations:
                - message: every alias must be a host name in lower case, as in example.com,
                    or xn--bcher-kva.example for bücher.example
                  rule: self.all(a, a.matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$'))
              allowUserForwarding:
                description: Whether users may forward their mail, for mailboxes in
                  the domain that set no `allowUserForwarding` of their own.
                nullable: true
                type: boolean
              autodiscover:
                description: |-
                  The SRV records by which Outlook (`_autodiscover._tcp`), JMAP clients (`_jmap._tcp`) and calendar and contact
                  apps (`_caldavs._tcp`, `_carddavs._tcp`) find the mailnodes. No records if unset; leave it so while Exchange or
                  Microsoft 365 serves some of the domain's users.
                nullable: true
                properties:
                  host:
                    default: false
                    description: |-
                      Also list a CNAME record at `autodiscover.<domain>`, for versions of Outlook that do not look up SRV records.
                      The MailCluster's certificate must cover that name; one from `tls.issuerRef` does once the record is published,
                      except for a tenant's domain.
                    type: boolean
                type: object
              catchAll:
                description: |-
                  Address of the mailbox that receives mail for unknown addresses in the domain. If unset, or while that mailbox
                  does not exist, such mail is rejected.
                maxLength: 318
                minLength: 3
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: catchAll must be an address in lower case, as in alice@example.org
                  rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                    && self.indexOf('@') <= 64 && self.size() - self.indexOf('@')
                    <= 254
              clusterRef:
                description: |-
                  The MailCluster. Optional if the namespace has exactly one; the object then stays with it if others are added.
                  Can be changed only while the object has the condition Unserved.
                nullable: true
                properties:
                  name:
                    description: Name of the MailCluster.
                    maxLength: 63
                    minLength: 1
                    type: string
                  namespace:
                    description: Namespace of the MailCluster, if different. Its spec.allowedNamespaces
                      must include this object's namespace.
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - name
                type: object
              defaultQuota:
                description: Quota for mailboxes in the domain that set no `quota`
                  of their own. Unlimited by default.
                nullable: true
                properties:
                  messages:
                    description: Maximum number of messages.
                    format: uint32
                    maximum: 4294967295
                    minimum: 1
                    nullable: true
                    type: integer
                  storage:
                    description: Maximum total size of all messages.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a size such as 500M or 10Gi
                      rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)|[0-9]{1,3}([.][0-9]{1,3})?(Pi|P))$')
                    - message: quota.storage must be greater than zero, as in 1Gi;
                        omit it for no limit
                      rule: self.matches('[1-9]')
                type: object
              defaultRetention:
                description: Retention for mailboxes in the domain that set no `retention`
                  of their own. Off by default.
                nullable: true
                properties:
                  archiveAfter:
                    description: Move messages that have been in INBOX for this long
                      to Archive. Flagged messages stay.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    - message: retention must be greater than zero, as in 30d; omit
                        it to keep the mail
                      rule: self.matches('[1-9]')
                  junk:
                    description: Delete messages that have been in Junk for this long.
                      They can be recovered like any deleted mail.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    - message: retention must be greater than zero, as in 30d; omit
                        it to keep the mail
                      rule: self.matches('[1-9]')
                  trash:
                    description: Delete messages that have been in Trash for this
                      long. They can be recovered like any deleted mail.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    - message: retention must be greater than zero, as in 30d; omit
                        it to keep the mail
                      rule: self.matches('[1-9]')
                type: object
              deletionPolicy:
                default: Retain
                description: |-
                  What happens when this MailDomain is deleted while mailboxes use the domain. Retain: it is served until its last
                  mailbox is gone. Delete: its mailboxes are removed with it, each under its own deletionPolicy.
                enum:
                - Retain
                - Delete
                type: string
              dkim:
                default:
                  algorithms:
                  - Rsa2048
                  - Ed25519
                  overlap: 7d
                  rotation: 180d
                description: |-
                  DKIM signing settings. The operator generates the keys, stores them in Secret `<name>-dkim`, and distributes
                  them to the mailnodes.
                properties:
                  algorithms:
                    default:
                    - Rsa2048
                    - Ed25519
                    description: Every message is signed with one key per algorithm.
                      An empty list disables signing.
                    items:
                      description: DKIM signing algorithm.
                      enum:
                      - Rsa2048
                      - Ed25519
                      type: string
                    maxItems: 2
                    type: array
                    x-kubernetes-validations:
                    - message: dkim.algorithms must not contain duplicates
                      rule: self.all(a, self.exists_one(b, a == b))
                  overlap:
                    default: 7d
                    description: |-
                      How long the DNS record of a retired key is kept, for mail in transit. Rotation pauses while an algorithm has
                      seven retired keys.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                  rotation:
                    default: 180d
                    description: |-
                      Age at which a key is rotated, such as 180d; 0s disables rotation. The new key is used once its DNS record is
                      published for the domain and all its aliases.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                type: object
              dmarc:
                default:
                  policy: None
                description: The DMARC record, which tells receivers how to handle
                  mail that fails authentication.
                properties:
                  policy:
                    default: None
                    description: Policy that receivers should apply to mail that fails
                      DMARC.
                    enum:
                    - None
                    - Quarantine
                    - Reject
                    type: string
                  rua:
                    description: Address that receives the reports.
                    maxLength: 318
                    minLength: 3
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: dmarc.rua must be an address in lower case, as in reports@example.org
                      rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                        && self.indexOf('@') <= 64 && self.size() - self.indexOf('@')
                        <= 254
                type: object
              domain:
                description: |-
                  The domain, in lower case. To change it, list the old one in `previousDomains`; that is not needed with the
                  condition Unserved.
                maxLength: 253
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: domain must be a host name in lower case, as in example.org,
                    or xn--bcher-kva.example for bücher.example
                  rule: self.matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
              filters:
                description: Spam thresholds and sender lists for the domain's mailboxes
                  and mailing lists.
                nullable: true
                properties:
                  allow:
                    description: |-
                      Senders whose mail is delivered whatever its spam score: lower-case addresses, or domains with their
                      subdomains. Matches the From address, and only if SPF or DKIM proves its domain. Never overrides malware or
                      blocked attachments.
                    items:
                      maxLength: 318
                      minLength: 1
                      pattern: ^([a-z0-9!#$%&'+/=?^_`{|}~-]+(\.[a-z0-9!#$%&'+/=?^_`{|}~-]+)*@)?([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$
                      type: string
                    maxItems: 1000
                    type: array
                  deny:
                    description: |-
                      Senders whose mail is rejected: lower-case addresses, or domains with their subdomains. Matches the From address
                      and the envelope sender.
                    items:
                      maxLength: 318
                      minLength: 1
                      pattern: ^([a-z0-9!#$%&'+/=?^_`{|}~-]+(\.[a-z0-9!#$%&'+/=?^_`{|}~-]+)*@)?([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$
                      type: string
                    maxItems: 1000
                    type: array
                  thresholds:
                    description: Overrides the inherited thresholds.
                    nullable: true
                    properties:
                      junk:
                        description: Score from which mail goes to the Junk folder.
                          The cluster's default is 5.
                        maximum: 100000
                        minimum: 0.1
                        nullable: true
                        type: number
                      quarantine:
                        description: Score from which mail is quarantined. The cluster's
                          default is 10.
                        maximum: 100000
                        minimum: 0.1
                        nullable: true
                        type: number
                      reject:
                        description: Score from which mail is rejected. The cluster's
                          default is 15.
                        maximum: 100000
                        minimum: 0.1
                        nullable: true
                        type: number
                    type: object
                type: object
              legacyRoute:
                description: |-
                  The mail system that this domain is moving from. It gets the mail of Mailboxes and MailingLists with
                  `delivery: Legacy`. A tenant needs its host in the MailCluster's `allowedHosts`, and a verified domain.
                nullable: true
                properties:
                  certificates:
                    description: |-
                      Certificates in PEM to trust instead of the public authorities: the server's own, which may be self-signed, or
                      that of the authority that issued it. Needs `requireTls`.
                    maxLength: 16384
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: legacyRoute.certificates must hold only certificates
                        in PEM, without a key or other text
                      rule: self.matches('^([[:space:]]*-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=[:space:]]+-----END
                        CERTIFICATE-----)+[[:space:]]*$')
                  host:
                    description: Host name or IP address. Its MX records are not used.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: legacyRoute.host must be a host name or an IP address,
                        as in old.example.org; set the port in its field port
                      rule: isIP(self) || self.lowerAscii().matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                  port:
                    default: 25
                    description: Port.
                    format: uint16
                    maximum: 65535
                    minimum: 1
                    type: integer
                  requireTls:
                    default: false
                    description: Send only with STARTTLS and a valid certificate.
                      By default, TLS is used if it is offered.
                    type: boolean
                  unknownRecipients:
                    default: false
                    description: Also route the addresses that no Mailbox or MailingList
                      has.
                    type: boolean
                required:
                - host
                type: object
                x-kubernetes-validations:
                - message: 'certificates needs requireTls: true'
                  rule: '!has(self.certificates) || (has(self.requireTls) && self.requireTls)'
              mtaSts:
                description: |-
                  The MTA-STS record (RFC 8461), which requires senders to use TLS with a verified certificate. No record if
                  unset.
                nullable: true
                properties:
                  mode:
                    default: Testing
                    description: |-
                      How senders handle TLS failures. The mailnodes serve the policy (`status.mtaStsPolicy`) at
                      `https://mta-sts.<domain>/.well-known/mta-sts.txt`.
                    enum:
                    - Testing
                    - Enforce
                    type: string
                type: object
              previousDomains:
                description: |-
                  Earlier names of this domain. If it still has one of them, it is renamed to `domain` with all its mailboxes and
                  lists, whose resources may use either name. They are alias domains for as long as they are listed or used.
                items:
                  maxLength: 253
                  minLength: 1
                  type: string
                maxItems: 16
                type: array
                x-kubernetes-validations:
                - message: every previous domain must be a host name in lower case,
                    as in example.com
                  rule: self.all(a, a.matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$'))
              spf:
                default:
                  others: SoftFail
                description: The SPF record, which lists the hosts allowed to send
                  mail for the domain. The MX hosts are always included.
                properties:
                  addresses:
                    description: |-
                      Outbound IP addresses and networks other than those of the MX: Kubernetes nodes, a NAT gateway, or a relay
                      without an SPF record. For example 192.0.2.25 or 2001:db8::/64.
                    items:
                      maxLength: 49
                      minLength: 2
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - message: spf.addresses must be IP addresses or networks, as
                        in 192.0.2.25 or 2001:db8::/64
                      rule: self.all(a, isIP(a) || isCIDR(a))
                  include:
                    description: Domains whose SPF records list additional sending
                      hosts, such as a relay's.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 8
                    type: array
                    x-kubernetes-validations:
                    - message: spf.include must be domain names in lower case, as
                        in _spf.example.com
                      rule: self.all(a, a.matches('^([a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$'))
                  others:
                    default: SoftFail
                    description: SPF result for all other hosts.
                    enum:
                    - SoftFail
                    - Fail
                    - Neutral
                    type: string
                type: object
              tlsRpt:
                description: The TLS-RPT record (RFC 8460), which tells senders where
                  to report TLS failures. No record if unset.
                nullable: true
                properties:
                  rua:
                    description: Address that receives the reports.
                    maxLength: 318
                    minLength: 3
                    type: string
                    x-kubernetes-validations:
                    - message: tlsRpt.rua must be an address in lower case, as in
                        reports@example.org
                      rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                        && self.indexOf('@') <= 64 && self.size() - self.indexOf('@')
                        <= 254
                required:
                - rua
                type: object
            required:
            - domain
            type: object
            x-kubernetes-validations:
            - message: 'the current domain cannot be a previous one: remove it from
                previousDomains'
              rule: '!has(self.previousDomains) || !(self.domain in self.previousDomains)'
            - message: 'a domain cannot be its own alias: remove it from aliases'
              rule: '!has(self.aliases) || !(self.domain in self.aliases)'
            - message: 'catchAll and legacyRoute.unknownRecipients both take the mail
                for unknown addresses: remove one of them'
              rule: '!has(self.catchAll) || !has(self.legacyRoute) || !self.legacyRoute.unknownRecipients'
          status:
            default:
              observedGeneration: -1
            description: Observed state of a MailDomain.
            nullable: true
            properties:
              conditions:
                description: |-
                  Ready: the mailnodes serve the domain. DkimReady: mail is signed and the records of the signing keys are
                  published. DnsVerified: all records are published correctly and resolve to an address. Probed: the probe
                  messages that the operator sends every minute are delivered. Degraded: present while the domain is served but
                  `catchAll` is not a mailbox. Paused: reconciliation is paused by annotation. Contested: present while another
                  namespace also claims the domain or one of its aliases; this MailDomain keeps it. OwnershipVerified: present for
                  tenants; the domain and its aliases are in the MailCluster's `allowedDomains` or verified in DNS.
                  ServedAs: its message is the domain in force; present for tenants, and while a rename makes that differ from
                  the spec.
                  MtaStsReady (with mtaSts): its records are published, and its host returns no wrong policy or certificate.
                  Unserved: present while it cannot be applied and nothing is stored for it, so that its domain can be corrected.
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable cause and remedy.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition reflects.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Condition type. On every kind, Stalled is present
                        while the object does not match its spec and needs manual
                        intervention, and Warning while a value is valid but probably
                        a mistake.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              dnsRecords:
                description: The DNS records that the domain and its aliases require,
                  with the lookup result for each.
                items:
                  description: A DNS record that the domain requires, and its lookup
                    result.
                  properties:
                    checkedAt:
                      description: |-
                        When this result was first observed. Records are checked every 5 minutes, and every minute while any is
                        missing.
                      format: date-time
                      type: string
                    found:
                      description: |-
                        The value found instead, or the reason why the lookup failed. For an MX record that is present, all MX records
                        if another host takes priority. For an SPF record, the cause of the mismatch follows in parentheses.
                      nullable: true
                      type: string
                    name:
                      description: Fully qualified name, without the trailing dot.
                      type: string
                    state:
                      default: Unknown
                      description: Lookup result.
                      enum:
                      - Present
                      - Missing
                      - Mismatch
                      - Unknown
                      type: string
                    type:
                      description: MX, TXT, SRV or CNAME.
                      type: string
                    value:
                      description: Value in zone file syntax; for TXT records, a single
                        unquoted string.
                      type: string
                  required:
                  - name
                  - type
                  - value
                  type: object
                type: array
              mailboxes:
                default: 0
                description: Number of mailboxes in the domain, as reported by the
                  mailnodes.
                format: uint32
                minimum: 0
                type: integer
              mtaStsPolicy:
                description: The MTA-STS policy to serve if `spec.mtaSts` is set (RFC
                  8461 3.2).
                nullable: true
                type: string
              observedGeneration:
                description: The metadata.generation that this status reflects.
                format: int64
                nullable: true
                type: integer
              unverifiedDomains:
                description: |-
                  The names among a tenant's domain and aliases whose ownership is not verified. Mail from other namespaces to
                  them is routed as remote, and their records are not given to external-dns.
                items:
                  type: string
                type: array
            type: object
        required:
        - spec
        title: MailDomain
        type: object
        x-kubernetes-validations:
        - message: 'the name of a MailDomain may have at most 248 characters: the
            Secret <name>-dkim is named after it'
          rule: self.metadata.name.size() <= 248
        - fieldPath: .spec.clusterRef
          message: 'clusterRef cannot be changed: delete the MailDomain and recreate
            it for the other MailCluster'
          rule: (has(self.spec.clusterRef) == has(oldSelf.spec.clusterRef) && (!has(self.spec.clusterRef)
            || self.spec.clusterRef == oldSelf.spec.clusterRef)) || (has(oldSelf.status)
            && has(oldSelf.status.conditions) && oldSelf.status.conditions.exists(c,
            c.type == 'Unserved'))
        - fieldPath: .spec.domain
          message: 'domain cannot be changed: create a MailDomain for the other domain;
            to rename it, list the old domain in previousDomains'
          rule: (self.spec.domain == oldSelf.spec.domain || (has(self.spec.previousDomains)
            && oldSelf.spec.domain in self.spec.previousDomains) || (has(oldSelf.spec.previousDomains)
            && self.spec.domain in oldSelf.spec.previousDomains)) || (has(oldSelf.status)
            && has(oldSelf.status.conditions) && oldSelf.status.conditions.exists(c,
            c.type == 'Unserved'))
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: quorumail/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
    quorumail.io/definition-hash: 55aabec96b50ab77
  name: mailincidents.quorumail.io
spec:
  group: quorumail.io
  names:
    categories:
    - quorumail
    kind: MailIncident
    plural: mailincidents
    shortNames:
    - minc
    singular: mailincident
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.title
      name: Title
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .spec.source
      name: Source
      type: string
    - jsonPath: .status.started
      name: Started
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.resolved
      name: Resolved
      priority: 1
      type: string
    - jsonPath: .status.desk
      name: Desk
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: An outage, or planned maintenance if spec.maintenance is set.
          The SupportDesk of the namespace sends its notices and shows it on the status
          page. Staff record their work in the status, through the console or `quorumail
          incident`.
        properties:
          spec:
            description: An outage or planned maintenance.
            properties:
              components:
                description: The affected components. Empty means all.
                items:
                  description: A part of the service, as users see it.
                  enum:
                  - Receiving
                  - Sending
                  - Reading
                  - Web
                  type: string
                maxItems: 4
                type: array
              description:
                description: Details. Public for planned maintenance; otherwise only
                  staff see them.
                maxLength: 4000
                type: string
              deskRef:
                description: The SupportDesk, in the same namespace, that handles
                  the incident. Needed only if the namespace has several.
                nullable: true
                properties:
                  name:
                    description: Name of the SupportDesk.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              maintenance:
                description: |-
                  Makes this planned maintenance. During the window, failures of the components open no incident and do not
                  count against uptime.
                nullable: true
                properties:
                  end:
                    description: End.
                    format: date-time
                    type: string
                  start:
                    description: Start, such as 2027-01-09T22:00:00Z.
                    format: date-time
                    type: string
                required:
                - end
                - start
                type: object
                x-kubernetes-validations:
                - message: maintenance.end must be after maintenance.start
                  rule: self.end > self.start
              openedBy:
                description: Who opened the incident. Set by the desk; leave it out
                  in a manifest.
                maxLength: 320
                nullable: true
                type: string
              source:
                default: Manual
                description: What opened the incident.
                enum:
                - Manual
                - Probes
                - Alertmanager
                type: string
              started:
                description: When the outage began. Defaults to the time at which
                  the desk first sees the incident.
                format: date-time
                type: string
              title:
                description: One line that names the problem or the work. Public for
                  planned maintenance; otherwise only staff see it.
                maxLength: 200
                minLength: 1
                type: string
            required:
            - title
            type: object
          status:
            default:
              observedGeneration: -1
            description: Progress of a MailIncident.
            nullable: true
            properties:
              alerts:
                description: Alerts from Alertmanager. Not public.
                items:
                  description: An alert from Alertmanager.
                  properties:
                    fingerprint:
                      description: Digest of the alert's labels.
                      maxLength: 32
                      type: string
                    firing:
                      description: Whether it still fires.
                      type: boolean
                    group:
                      description: Digest of Alertmanager's group key.
                      maxLength: 32
                      type: string
                    started:
                      description: When it began to fire.
                      format: date-time
                      type: string
                    summary:
                      description: Name and summary of the alert.
                      maxLength: 200
                      type: string
                  required:
                  - fingerprint
                  - firing
                  - group
                  - started
                  - summary
                  type: object
                maxItems: 50
                type: array
              assessment:
                description: Result of the step Assess.
                nullable: true
                properties:
                  components:
                    description: The affected components.
                    items:
                      description: A part of the service, as users see it.
                      enum:
                      - Receiving
                      - Sending
                      - Reading
                      - Web
                      type: string
                    maxItems: 4
                    type: array
                  everybody:
                    description: Whether all users are affected, or only some.
                    type: boolean
                  findings:
                    description: The findings.
                    maxLength: 4000
                    type: string
                required:
                - components
                - everybody
                - findings
                type: object
              conditions:
                description: 'Ready: a SupportDesk handles the incident. It says nothing
                  about the health of the mail service.'
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable cause and remedy.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition reflects.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Condition type. On every kind, Stalled is present
                        while the object does not match its spec and needs manual
                        intervention, and Warning while a value is valid but probably
                        a mistake.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              confirmations:
                description: The people who verified the fix.
                items:
                  description: One person's confirmation that mail works again.
                  properties:
                    by:
                      description: Who.
                      maxLength: 320
                      type: string
                    time:
                      description: When.
                      format: date-time
                      type: string
                  required:
                  - by
                  - time
                  type: object
                maxItems: 2
                type: array
              desk:
                description: Name of the SupportDesk that handles the incident.
                nullable: true
                type: string
              fixed:
                description: When staff declared the fix complete.
                format: date-time
                type: string
              log:
                description: Everything that happened, oldest first. Not public.
                items:
                  description: An entry in the log of an incident.
                  properties:
                    by:
                      description: Who; absent for entries that the desk wrote.
                      maxLength: 320
                      nullable: true
                      type: string
                    text:
                      description: What happened.
                      maxLength: 4000
                      type: string
                    time:
                      description: When.
                      format: date-time
                      type: string
                  required:
                  - text
                  - time
                  type: object
                maxItems: 300
                type: array
              notices:
                description: Notices and their delivery, oldest first.
                items:
                  description: A message about an incident.
                  properties:
                    deliveries:
                      description: Delivery by mail and to each webhook.
                      items:
                        description: Delivery of a notice to one target.
                        properties:
                          attempts:
                            default: 0
                            description: Number of attempts to call the webhook.
                            format: uint32
                            minimum: 0
                            type: integer
                          error:
                            description: Why the last attempt failed.
                            maxLength: 200
                            nullable: true
                            type: string
                          state:
                            description: State of the delivery.
                            enum:
                            - Pending
                            - Sent
                            - Failed
                            type: string
                          time:
                            description: Time of the last attempt.
                            format: date-time
                            type: string
                          webhook:
                            description: The Secret that holds the webhook's URL,
                              as NAME/KEY; absent for delivery by mail.
                            maxLength: 507
                            nullable: true
                            type: string
                        required:
                        - state
                        type: object
                      maxItems: 33
                      type: array
                    estimate:
                      description: When service is expected to be back.
                      format: date-time
                      type: string
                    headline:
                      description: One line.
                      maxLength: 200
                      type: string
                    kind:
                      description: What the notice announces. All kinds but Opened
                        appear on the status page.
                      enum:
                      - Opened
                      - Update
                      - Summary
                      - Maintenance
                      type: string
                    text:
                      description: The message.
                      maxLength: 4000
                      type: string
                    time:
                      description: When it was written.
                      format: date-time
                      type: string
                  required:
                  - headline
                  - kind
                  - text
                  - time
                  type: object
                maxItems: 40
                type: array
              observedGeneration:
                description: The metadata.generation that this status reflects.
                format: int64
                nullable: true
                type: integer
              phase:
                default: Pending
                description: The step that is due, or the state of planned maintenance.
                enum:
                - Pending
                - Assess
                - Notify
                - Troubleshoot
                - Fix
                - Verify
                - Summarize
                - Review
                - Closed
                - Dismissed
                - Scheduled
                - InProgress
                - Completed
                - Cancelled
                type: string
              recovered:
                description: When the probes passed again.
                format: date-time
                type: string
              resolved:
                description: When the fix was verified, the incident dismissed, or
                  the maintenance ended.
                format: date-time
                type: string
              responded:
                description: When staff first worked on the incident.
                format: date-time
                type: string
              review:
                description: Result of the step Review.
                nullable: true
                properties:
                  cause:
                    description: The root cause.
                    maxLength: 4000
                    type: string
                  prevention:
                    description: What will prevent a recurrence.
                    maxLength: 4000
                    type: string
                  response:
                    description: How quick and effective the response was.
                    maxLength: 4000
                    type: string
                required:
                - cause
                - prevention
                - response
                type: object
              started:
                description: When the outage or the maintenance window began.
                format: date-time
                type: string
              troubleshooting:
                description: Result of the step Troubleshoot.
                nullable: true
                properties:
                  changes:
                    description: Recent changes.
                    maxLength: 4000
                    type: string
                  network:
                    description: State of the network and DNS.
                    maxLength: 4000
                    type: string
                  server:
                    description: State of the servers.
                    maxLength: 4000
                    type: string
                required:
                - changes
                - network
                - server
                type: object
            type: object
        required:
        - spec
        title: MailIncident
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: quorumail/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
    quorumail.io/definition-hash: 8b26a1e559bb2bf7
  name: mailinglists.quorumail.io
spec:
  group: quorumail.io
  names:
    categories:
    - quorumail
    kind: MailingList
    plural: mailinglists
    shortNames:
    - ml
    singular: mailinglist
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.address
      name: Address
      type: string
    - jsonPath: .spec.type
      name: Type
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.members
      name: Members
      type: integer
    - jsonPath: .status.held
      name: Held
      type: integer
    - jsonPath: .spec.posting
      name: Posting
      priority: 1
      type: string
    - jsonPath: .status.conditions[?(@.type=='Degraded')].status
      name: Degraded
      priority: 1
      type: string
    - jsonPath: .metadata.generation
      name: Generation
      priority: 1
      type: integer
    - jsonPath: .status.observedGeneration
      name: Observed
      priority: 1
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A mailing list: an address whose mail is distributed to its
          members.'
        properties:
          spec:
            description: 'A mailing list: an address whose mail is distributed to
              its members.'
            properties:
              address:
                description: |-
                  Posting address of the list, in lower case. Its domain must be a MailDomain of the same cluster. The list also
                  owns the addresses with `-owner`, `-join`, `-leave`, `-bounces`, `-confirm` and `-moderate` appended to the
                  local part. Can be changed only while the object has the condition Unserved.
                maxLength: 286
                minLength: 3
                type: string
                x-kubernetes-validations:
                - message: address must be local-part@domain in lower case and ASCII,
                    as in announce@example.org, with an international domain as xn--bcher-kva.example
                  rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                    && self.indexOf('@') <= 64 && self.size() - self.indexOf('@')
                    <= 254
                - message: 'the local part of a list''s address may have at most 32
                    characters, since its other addresses are longer: shorten it'
                  rule: self.indexOf('@') <= 32
              aliases:
                description: Additional lower-case posting addresses, in domains of
                  the same namespace.
                items:
                  maxLength: 318
                  minLength: 3
                  type: string
                maxItems: 64
                type: array
                x-kubernetes-validations:
                - message: every alias must be local-part@domain in lower case and
                    ASCII, as in sales@example.org, with an international domain as
                    xn--bcher-kva.example
                  rule: self.all(a, a.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                    && a.indexOf('@') <= 64 && a.size() - a.indexOf('@') <= 254)
              allowedSenders:
                description: |-
                  Authors who may post without being members, in lower case. An address may post whatever `posting` says. With `@`
                  and a domain, its authors post as members do.
                items:
                  maxLength: 318
                  minLength: 2
                  type: string
                maxItems: 1000
                type: array
                x-kubernetes-validations:
                - message: every allowed sender must be an address or @domain in lower
                    case and ASCII, as in bob@example.net or @example.net
                  rule: self.all(a, a.matches('^([a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*)?@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$'))
              archive:
                default: None
                description: |-
                  Who can read the list archive, in webmail and in the IMAP folder `#lists/` followed by the list's address. None:
                  no archive is kept. Members: members, moderators and owners. The archive is kept until the list is deleted.
                enum:
                - None
                - Members
                type: string
              bannedSenders:
                description: Authors who can neither post nor subscribe. Each is an
                  address or `@` and a domain, in lower case.
                items:
                  maxLength: 318
                  minLength: 2
                  type: string
                maxItems: 1000
                type: array
                x-kubernetes-validations:
                - message: every banned sender must be an address or @domain in lower
                    case and ASCII, as in bob@example.net or @example.net
                  rule: self.all(a, a.matches('^([a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*)?@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$'))
              clusterRef:
                description: |-
                  The MailCluster. Optional if the namespace has exactly one; the object then stays with it if others are added.
                  Can be changed only while the object has the condition Unserved.
                nullable: true
                properties:
                  name:
                    description: Name of the MailCluster.
                    maxLength: 63
                    minLength: 1
                    type: string
                  namespace:
                    description: Namespace of the MailCluster, if different. Its spec.allowedNamespaces
                      must include this object's namespace.
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - name
                type: object
              deletionPolicy:
                default: Retain
                description: |-
                  What happens to the archive and to subscription changes made by mail when this MailingList is deleted. Retain:
                  they are kept for 30 days, and a MailingList created with the same address in that time recovers them. Delete:
                  they are purged within a week.
                enum:
                - Retain
                - Delete
                type: string
              delivery:
                description: Which system gets the new mail of a mailbox or a mailing
                  list.
                enum:
                - Local
                - Legacy
                nullable: true
                type: string
              footer:
                description: Plain text that is added to the end of each post.
                maxLength: 2000
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: footer must be plain text, without control characters other
                    than tabs and line feeds
                  rule: '!self.matches(''[\\x00-\\x08\\x0b-\\x1f\\x7f]'')'
              maxMessageSize:
                description: Larger messages are held for moderation, or rejected
                  if the list has no moderator. Unlimited by default.
                maxLength: 32
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: must be a size such as 500M or 10Gi
                  rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)|[0-9]{1,3}([.][0-9]{1,3})?(Pi|P))$')
                - message: maxMessageSize must be greater than zero, as in 1Mi; omit
                    it for no limit
                  rule: self.matches('[1-9]')
              memberSelector:
                description: |-
                  Label selector for additional members among the Mailboxes in the same namespace and MailCluster; `{}` selects
                  all.
                properties:
                  matchExpressions:
                    description: Additional requirements; an object must meet all
                      of them.
                    items:
                      properties:
                        key:
                          description: Name of the label.
                          type: string
                        operator:
                          description: How its value is compared.
                          enum:
                          - In
                          - NotIn
                          - Exists
                          - DoesNotExist
                          type: string
                        values:
                          description: Values for In and NotIn.
                          items:
                            type: string
                          maxItems: 256
                          type: array
                      required:
                      - key
                      - operator
                      type: object
                      x-kubernetes-validations:
                      - message: In and NotIn require values; Exists and DoesNotExist
                          must have none
                        rule: (self.operator in ['In', 'NotIn']) == (has(self.values)
                          && size(self.values) > 0)
                    maxItems: 32
                    type: array
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: Labels that an object must have, with these values.
                    type: object
                type: object
              members:
                description: Local or remote members of the list. A list can be a
                  member of another list.
                items:
                  description: A member of a mailing list.
                  properties:
                    address:
                      description: The address in lower case.
                      maxLength: 318
                      minLength: 3
                      pattern: ^[a-z0-9!#$%&'*+/=?^_`{|}~-]+(\.[a-z0-9!#$%&'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$
                      type: string
                    role:
                      default: Member
                      description: |-
                        Member: receives posts. Moderator: also moderates held posts. Owner: also receives mail for the `-owner`
                        address.
                      enum:
                      - Member
                      - Moderator
                      - Owner
                      type: string
                  required:
                  - address
                  type: object
                maxItems: 10000
                type: array
              posting:
                default: Members
                description: |-
                  Who can post without moderation. Members: members. Organisation: members, and authors who prove by a login, SPF
                  or DKIM that they are in a domain of this namespace. Moderated: moderators and owners. Owners: owners. Anyone:
                  everyone. Other posts are held for moderation; with Owners, or if the list has no moderator, they are rejected.
                enum:
                - Members
                - Moderated
                - Anyone
                - Owners
                - Organisation
                type: string
              replyTo:
                default: Sender
                description: 'Where replies go. Sender: to the author. List: to the
                  list.'
                enum:
                - Sender
                - List
                type: string
              rewriteFrom:
                description: When a list replaces the address of an external author
                  in From.
                enum:
                - Always
                - WhereDmarcRequires
                nullable: true
                type: string
              subjectPrefix:
                description: Prefix added to each subject that does not already have
                  it, such as `[announce]`.
                maxLength: 60
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: subjectPrefix must be printable ASCII, as in [announce]
                  rule: self.matches('^[ -~]+$')
              subscription:
                default: Closed
                description: |-
                  Who can subscribe by writing to the `-join` address. Open: anyone; remote addresses must confirm. Confirm:
                  anyone who confirms. Approve: anyone who confirms and is approved by a moderator. Closed: nobody.
                enum:
                - Open
                - Confirm
                - Approve
                - Closed
                type: string
              type:
                default: List
                description: How a MailingList treats its messages and members.
                enum:
                - List
                - Group
                nullable: true
                type: string
            required:
            - address
            type: object
            x-kubernetes-validations:
            - message: 'subjectPrefix does not apply to a Group, which leaves messages
                unchanged: remove it, or set type: List'
              rule: '!has(self.type) || self.type != ''Group'' || !has(self.subjectPrefix)'
            - message: 'footer does not apply to a Group, which leaves messages unchanged:
                remove it, or set type: List'
              rule: '!has(self.type) || self.type != ''Group'' || !has(self.footer)'
            - message: 'rewriteFrom does not apply to a Group, which leaves messages
                unchanged: remove it, or set type: List'
              rule: '!has(self.type) || self.type != ''Group'' || !has(self.rewriteFrom)'
            - message: 'replyTo can only be Sender for a Group, which leaves messages
                unchanged: remove it, or set type: List'
              rule: '!has(self.type) || self.type != ''Group'' || !has(self.replyTo)
                || self.replyTo == ''Sender'''
            - message: 'subscription can only be Closed for a Group, which nobody
                joins by mail: remove it, or set type: List'
              rule: '!has(self.type) || self.type != ''Group'' || !has(self.subscription)
                || self.subscription == ''Closed'''
          status:
            default:
              observedGeneration: -1
            description: Observed state of a MailingList.
            nullable: true
            properties:
              bouncing:
                description: Members suspended because their mail bounces permanently
                  (the first 100).
                items:
                  type: string
                type: array
              conditions:
                description: |-
                  Ready: the mailnodes have applied the spec; False with reason AwaitingApproval or ApprovalRefused while a new
                  list, a new alias or allowed sender, or a change of `posting` lacks the approval that a SupportDesk requires.
                  Degraded: present while `members` names a local address that does not exist, the list needs or names moderators
                  and none is reachable, or `delivery: Legacy` has no route. Paused: reconciliation is paused by annotation.
                  Unserved: present while it cannot be applied and nothing is stored for it, so that its address can be corrected.
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable cause and remedy.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition reflects.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Condition type. On every kind, Stalled is present
                        while the object does not match its spec and needs manual
                        intervention, and Warning while a value is valid but probably
                        a mistake.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              held:
                description: Number of posts held for moderation.
                format: uint32
                minimum: 0
                nullable: true
                type: integer
              members:
                description: |-
                  Current number of recipients, including those who subscribed by mail and excluding those who unsubscribed or are
                  suspended.
                format: uint32
                minimum: 0
                nullable: true
                type: integer
              observedGeneration:
                description: The metadata.generation that this status reflects.
                format: int64
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: MailingList
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.clusterRef
          message: 'clusterRef cannot be changed: delete the MailingList and recreate
            it for the other MailCluster'
          rule: (has(self.spec.clusterRef) == has(oldSelf.spec.clusterRef) && (!has(self.spec.clusterRef)
            || self.spec.clusterRef == oldSelf.spec.clusterRef)) || (has(oldSelf.status)
            && has(oldSelf.status.conditions) && oldSelf.status.conditions.exists(c,
            c.type == 'Unserved'))
        - fieldPath: .spec.address
          message: 'address cannot be changed: create a new MailingList'
          rule: (self.spec.address == oldSelf.spec.address) || (has(oldSelf.status)
            && has(oldSelf.status.conditions) && oldSelf.status.conditions.exists(c,
            c.type == 'Unserved'))
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: quorumail/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
    quorumail.io/definition-hash: d04150837bbcb4ff
  name: mailmigrations.quorumail.io
spec:
  group: quorumail.io
  names:
    categories:
    - quorumail
    kind: MailMigration
    plural: mailmigrations
    shortNames:
    - mmig
    singular: mailmigration
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.server.host
      name: Source
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.mailboxes
      name: Mailboxes
      type: integer
    - jsonPath: .status.synced
      name: Synced
      type: integer
    - jsonPath: .status.done
      name: Done
      type: integer
    - jsonPath: .status.withProblems
      name: Problems
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Copies Mailboxes from another IMAP server in repeated passes,
          without their users' passwords. The source is never changed. Deleting a
          MailMigration stops it, and deletes no mail.
        properties:
          spec:
            description: Copies Mailboxes from another IMAP server in repeated passes,
              without their users' passwords.
            properties:
              administrator:
                description: For Dovecot (a master user) and Cyrus (an administrator).
                nullable: true
                properties:
                  passwordSecretRef:
                    description: The administrator's password.
                    properties:
                      key:
                        default: password
                        description: Key within the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  shortUserNames:
                    default: false
                    description: Users log in there without `@domain`.
                    type: boolean
                  sievePort:
                    description: The server's ManageSieve port, usually 4190. Sieve
                      scripts are copied only if it is set.
                    format: uint16
                    maximum: 65535
                    minimum: 1
                    nullable: true
                    type: integer
                  user:
                    description: The administrator's user name.
                    maxLength: 318
                    minLength: 1
                    type: string
                required:
                - passwordSecretRef
                - user
                type: object
              clusterRef:
                description: |-
                  The MailCluster. Optional if the namespace has exactly one; the object then stays with it if others are added.
                  Cannot be changed.
                nullable: true
                properties:
                  name:
                    description: Name of the MailCluster.
                    maxLength: 63
                    minLength: 1
                    type: string
                  namespace:
                    description: Namespace of the MailCluster, if different. Its spec.allowedNamespaces
                      must include this object's namespace.
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - name
                type: object
              concurrency:
                default: 4
                description: Mailboxes that are copied at a time.
                format: uint8
                maximum: 16
                minimum: 1
                type: integer
              davUrls:
                description: |-
                  CalDAV and CardDAV URLs to copy calendars and contacts from: a user's principal, home or collection, with
                  `{user}` for the user name. The login is that of `administrator` or `google`.
                items:
                  maxLength: 512
                  minLength: 1
                  type: string
                maxItems: 4
                type: array
              dryRun:
                default: false
                description: Only log in and measure each mailbox.
                type: boolean
              google:
                description: 'For Google Workspace: a service account with domain-wide
                  delegation for `https://mail.google.com/`.'
                nullable: true
                properties:
                  keySecretRef:
                    description: Its JSON key file.
                    properties:
                      key:
                        default: password
                        description: Key within the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                required:
                - keySecretRef
                type: object
              interval:
                default: 15m
                description: Pause between two passes of a mailbox.
                maxLength: 32
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: must be a duration such as 90s, 1h30m or 5d
                  rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
              mailboxSelector:
                description: Label selector among the Mailboxes in the same namespace.
                  Defaults to all.
                properties:
                  matchExpressions:
                    description: Additional requirements; an object must meet all
                      of them.
                    items:
                      properties:
                        key:
                          description: Name of the label.
                          type: string
                        operator:
                          description: How its value is compared.
                          enum:
                          - In
                          - NotIn
                          - Exists
                          - DoesNotExist
                          type: string
                        values:
                          description: Values for In and NotIn.
                          items:
                            type: string
                          maxItems: 256
                          type: array
                      required:
                      - key
                      - operator
                      type: object
                      x-kubernetes-validations:
                      - message: In and NotIn require values; Exists and DoesNotExist
                          must have none
                        rule: (self.operator in ['In', 'NotIn']) == (has(self.values)
                          && size(self.values) > 0)
                    maxItems: 32
                    type: array
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: Labels that an object must have, with these values.
                    type: object
                type: object
              microsoft:
                description: 'For Microsoft 365: an application with `IMAP.AccessAsApp`
                  and full access to the mailboxes.'
                nullable: true
                properties:
                  clientId:
                    description: Its application (client) ID.
                    maxLength: 256
                    minLength: 1
                    type: string
                  clientSecretRef:
                    description: The value of its client secret.
                    properties:
                      key:
                        default: password
                        description: Key within the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  tokenUrl:
                    description: 'Its token endpoint: `https://login.microsoftonline.com/TENANT-ID/oauth2/v2.0/token`.'
                    maxLength: 512
                    minLength: 1
                    type: string
                required:
                - clientId
                - clientSecretRef
                - tokenUrl
                type: object
              publicFolders:
                description: |-
                  Copies the public folders of the source into one shared mailbox. Without it, each user who can see them has a
                  loss.
                nullable: true
                properties:
                  mailbox:
                    description: |-
                      The name of a Mailbox in the same namespace, whether or not `mailboxSelector` selects it. It gets the public
                      folders instead of an old account's mail.
                    maxLength: 253
                    minLength: 1
                    type: string
                  user:
                    description: A user of the source who can read all public folders.
                    maxLength: 318
                    minLength: 1
                    type: string
                required:
                - mailbox
                - user
                type: object
              server:
                description: The IMAP server, such as `imap.gmail.com` or `outlook.office365.com`.
                properties:
                  caSecretRef:
                    description: Secret with the certificates to trust under `ca.crt`.
                      Defaults to the public authorities.
                    nullable: true
                    properties:
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  host:
                    description: Host name or IP address.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: server.host must be a host name or an IP address, without
                        a scheme or a port
                      rule: isIP(self) || self.lowerAscii().matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                  port:
                    description: Defaults to the protocol's usual port for `security`.
                    format: uint16
                    maximum: 65535
                    minimum: 1
                    nullable: true
                    type: integer
                  security:
                    default: Tls
                    description: 'Tls: from the start. StartTls: after the greeting.
                      None: passwords travel in plain text.'
                    enum:
                    - Tls
                    - StartTls
                    - None
                    type: string
                required:
                - host
                type: object
            required:
            - server
            type: object
            x-kubernetes-validations:
            - message: set exactly one of administrator, google and microsoft
              rule: '(has(self.administrator) ? 1 : 0) + (has(self.google) ? 1 : 0)
                + (has(self.microsoft) ? 1 : 0) == 1'
            - message: 'clusterRef cannot be changed: create another MailMigration'
              rule: has(self.clusterRef) == has(oldSelf.clusterRef) && (!has(self.clusterRef)
                || self.clusterRef == oldSelf.clusterRef)
          status:
            default:
              observedGeneration: -1
            description: Observed state of a MailMigration.
            nullable: true
            properties:
              backfilling:
                default: 0
                description: Those that are cut over, and whose older mail is still
                  being copied.
                format: uint32
                minimum: 0
                type: integer
              conditions:
                description: 'Ready: its Job is running.'
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable cause and remedy.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition reflects.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Condition type. On every kind, Stalled is present
                        while the object does not match its spec and needs manual
                        intervention, and Warning while a value is valid but probably
                        a mistake.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              done:
                default: 0
                description: Those that are cut over, and lack nothing but the losses
                  that an administrator has accepted.
                format: uint32
                minimum: 0
                type: integer
              failed:
                default: 0
                description: Those whose last attempt failed.
                format: uint32
                minimum: 0
                type: integer
              mailboxes:
                default: 0
                description: Mailboxes that are selected.
                format: uint32
                minimum: 0
                type: integer
              observedGeneration:
                description: The metadata.generation that this status reflects.
                format: int64
                nullable: true
                type: integer
              problems:
                description: The first problem of up to 20 of them.
                items:
                  type: string
                type: array
              stalled:
                default: 0
                description: Those that make no progress.
                format: uint32
                minimum: 0
                type: integer
              synced:
                default: 0
                description: Those that are copied, and wait for their cut-over.
                format: uint32
                minimum: 0
                type: integer
              unaccepted:
                default: 0
                description: Those that are cut over, with a loss that nobody has
                  accepted.
                format: uint32
                minimum: 0
                type: integer
              withProblems:
                default: 0
                description: Those with a problem.
                format: uint32
                minimum: 0
                type: integer
            type: object
        required:
        - spec
        title: MailMigration
        type: object
        x-kubernetes-validations:
        - message: the name of a MailMigration may have at most 63 characters
          rule: self.metadata.name.size() <= 63
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: quorumail/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
    quorumail.io/definition-hash: 671bcdf1a64f9e50
  name: mailpolicies.quorumail.io
spec:
  group: quorumail.io
  names:
    categories:
    - quorumail
    kind: MailPolicy
    plural: mailpolicies
    shortNames:
    - mpol
    singular: mailpolicy
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.domains.selected
      name: Domains
      type: integer
    - jsonPath: .status.mailboxes.selected
      name: Mailboxes
      type: integer
    - jsonPath: .status.mailboxes.applied
      name: Applied
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Requirements for sign-in, mail flow and retention. A policy in
          the MailCluster's namespace covers all namespaces, and a tenant's policy
          its own. Where several apply, the stricter setting wins.
        properties:
          spec:
            description: Requirements for sign-in, mail flow and retention.
            properties:
              clusterRef:
                description: |-
                  The MailCluster. Optional if the namespace has exactly one; the object then stays with it if others are added.
                  Cannot be changed.
                nullable: true
                properties:
                  name:
                    description: Name of the MailCluster.
                    maxLength: 63
                    minLength: 1
                    type: string
                  namespace:
                    description: Namespace of the MailCluster, if different. Its spec.allowedNamespaces
                      must include this object's namespace.
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - name
                type: object
              domainSelector:
                description: |-
                  Selects MailDomains by label; all of them if absent. Both selectors also see the label
                  `quorumail.io/namespace`, which a tenant cannot change.
                properties:
                  matchExpressions:
                    description: Additional requirements; an object must meet all
                      of them.
                    items:
                      properties:
                        key:
                          description: Name of the label.
                          type: string
                        operator:
                          description: How its value is compared.
                          enum:
                          - In
                          - NotIn
                          - Exists
                          - DoesNotExist
                          type: string
                        values:
                          description: Values for In and NotIn.
                          items:
                            type: string
                          maxItems: 256
                          type: array
                      required:
                      - key
                      - operator
                      type: object
                      x-kubernetes-validations:
                      - message: In and NotIn require values; Exists and DoesNotExist
                          must have none
                        rule: (self.operator in ['In', 'NotIn']) == (has(self.values)
                          && size(self.values) > 0)
                    maxItems: 32
                    type: array
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: Labels that an object must have, with these values.
                    type: object
                type: object
              impersonation:
                description: Marks mail whose sender may not be who they seem to be.
                nullable: true
                properties:
                  subjectTag:
                    description: |-
                      Put before the subject of mail from outside, as in `[External]`. If several policies set a tag, the cluster's
                      wins, and then the first by name. By default, subjects stay unchanged.
                    maxLength: 32
                    minLength: 3
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: impersonation.subjectTag must be ASCII letters, digits,
                        spaces or !*._- in square brackets, as in [External]
                      rule: self.startsWith('[') && self.endsWith(']') && self.matches('^.[A-Za-z0-9
                        !*._-]+.$')
                type: object
              keep:
                description: |-
                  Keeps all mail that the mailboxes receive or send, and the old versions of their events and contacts. Shortening
                  or ending this needs a confirmation.
                nullable: true
                properties:
                  years:
                    description: |-
                      Years for which a message is kept after it was deleted, discarded, forwarded or sent. The longest period of all
                      policies applies. A shorter one takes effect only after `quorumail mailbox keep shorten`.
                    format: uint32
                    minimum: 0
                    type: integer
                    x-kubernetes-validations:
                    - message: keep.years must be from 1 to 100
                      rule: self >= 1 && self <= 100
                required:
                - years
                type: object
              mailboxSelector:
                description: Selects Mailboxes of those domains by label; all of them
                  if absent.
                properties:
                  matchExpressions:
                    description: Additional requirements; an object must meet all
                      of them.
                    items:
                      properties:
                        key:
                          description: Name of the label.
                          type: string
                        operator:
                          description: How its value is compared.
                          enum:
                          - In
                          - NotIn
                          - Exists
                          - DoesNotExist
                          type: string
                        values:
                          description: Values for In and NotIn.
                          items:
                            type: string
                          maxItems: 256
                          type: array
                      required:
                      - key
                      - operator
                      type: object
                      x-kubernetes-validations:
                      - message: In and NotIn require values; Exists and DoesNotExist
                          must have none
                        rule: (self.operator in ['In', 'NotIn']) == (has(self.values)
                          && size(self.values) > 0)
                    maxItems: 32
                    type: array
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: Labels that an object must have, with these values.
                    type: object
                type: object
              relay:
                description: Printers and applications that may send without a password.
                items:
                  description: Clients that may send mail on port 25 without logging
                    in.
                  properties:
                    allowTenants:
                      description: |-
                        In a policy of the MailCluster's namespace: lets tenants' policies list senders for these networks, or parts of
                        them, among the Mailboxes that this policy selects. Without it, a tenant's `relay` has no effect.
                      type: boolean
                    networks:
                      description: Where the clients are, in CIDR notation. A public
                        network can be at most a /16, or a /32 in IPv6.
                      items:
                        maxLength: 49
                        minLength: 1
                        type: string
                      maxItems: 32
                      minItems: 1
                      type: array
                      x-kubernetes-validations:
                      - message: every relay network must be in CIDR notation, as
                          in 10.1.0.0/24 or 10.1.0.5/32, and cannot be the whole internet
                          or a large part of it
                        rule: self.all(n, isCIDR(n) && !n.matches('/[0-7]$'))
                    senders:
                      description: |-
                        The addresses that the clients may use in the envelope and in From, in lower case. Each must be the address or an
                        alias of a selected Mailbox, which counts as having submitted the mail.
                      items:
                        maxLength: 318
                        minLength: 3
                        type: string
                      maxItems: 64
                      type: array
                  required:
                  - networks
                  type: object
                maxItems: 32
                type: array
              rules:
                description: Rules for incoming and outgoing mail, in the order in
                  which they run.
                items:
                  description: A rule for the mail of the selected mailboxes.
                  properties:
                    direction:
                      description: Incoming or Outgoing. Mail between colleagues is
                        outgoing for its sender and incoming for its recipients.
                      enum:
                      - Incoming
                      - Outgoing
                      type: string
                    logOnly:
                      default: false
                      description: Only records in the trace what the rule would do.
                      type: boolean
                    name:
                      description: Names the rule in the trace. Unique within the
                        policy.
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([a-z0-9-]*[a-z0-9])?$
                      type: string
                    sieve:
                      description: A Sieve script, instead of when, unless and then.
                      maxLength: 16384
                      minLength: 1
                      nullable: true
                      type: string
                    then:
                      description: The actions.
                      nullable: true
                      properties:
                        addHeaders:
                          additionalProperties:
                            type: string
                          description: Header fields to add. Their names start with
                            `X-`.
                          type: object
                        copyTo:
                          description: Addresses that get a copy. In a tenant's policy,
                            they must be in the tenant's domains.
                          items:
                            maxLength: 318
                            minLength: 3
                            type: string
                          maxItems: 8
                          type: array
                        footer:
                          description: Added below the text, unless the message is
                            signed or encrypted.
                          nullable: true
                          properties:
                            html:
                              description: As an HTML fragment. By default, HTML mail
                                gets the plain text.
                              maxLength: 8192
                              minLength: 1
                              nullable: true
                              type: string
                            text:
                              description: As plain text.
                              maxLength: 4096
                              minLength: 1
                              type: string
                          required:
                          - text
                          type: object
                        quarantine:
                          default: false
                          description: |-
                            Keeps the message until an administrator releases it: incoming mail in the quarantine, outgoing mail in the
                            queue.
                          type: boolean
                        refuse:
                          description: Refuses the message with this text.
                          maxLength: 200
                          minLength: 1
                          nullable: true
                          type: string
                        relay:
                          description: |-
                            Sends the message through the entry of the MailCluster's `spec.smtp.relays` with this `host` or `host:port`.
                            Only for a policy in the MailCluster's namespace.
                          maxLength: 259
                          minLength: 1
                          nullable: true
                          type: string
                      type: object
                    unless:
                      description: The rule does not apply if all of these conditions
                        hold.
                      nullable: true
                      properties:
                        attachments:
                          description: |-
                            File name extensions such as `exe`, or content types such as `video/*`. Attached messages and the file names in
                            zip archives are checked too.
                          items:
                            maxLength: 255
                            minLength: 1
                            type: string
                          maxItems: 256
                          minItems: 1
                          type: array
                        external:
                          description: Whether the other party is outside the mailbox's
                            namespace. A sender who has not logged in always is.
                          nullable: true
                          type: boolean
                        largerThan:
                          description: A size that the encoded message exceeds, as
                            in `10Mi`.
                          maxLength: 32
                          minLength: 1
                          nullable: true
                          type: string
                          x-kubernetes-validations:
                          - message: must be a size such as 500M or 10Gi
                            rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)|[0-9]{1,3}([.][0-9]{1,3})?(Pi|P))$')
                        recipients:
                          description: Addresses, or domains with their subdomains.
                            Matches an envelope recipient and the address of its mailbox.
                          items:
                            maxLength: 318
                            minLength: 1
                            type: string
                          maxItems: 256
                          minItems: 1
                          type: array
                        senders:
                          description: Addresses, or domains with their subdomains.
                            Matches the envelope sender and the From address.
                          items:
                            maxLength: 318
                            minLength: 1
                            type: string
                          maxItems: 256
                          minItems: 1
                          type: array
                        subject:
                          description: Phrases in the subject.
                          items:
                            maxLength: 255
                            minLength: 1
                            type: string
                          maxItems: 64
                          minItems: 1
                          type: array
                        text:
                          description: 'Phrases in the subject or in a text part,
                            also within a word: `NDA` matches "Monday".'
                          items:
                            maxLength: 255
                            minLength: 1
                            type: string
                          maxItems: 64
                          minItems: 1
                          type: array
                        words:
                          description: 'Whole words, or phrases of whole words, in
                            the subject or in a text part: `NDA` does not match "Monday".'
                          items:
                            maxLength: 255
                            minLength: 1
                            type: string
                          maxItems: 64
                          minItems: 1
                          type: array
                      type: object
                    when:
                      description: The rule applies if all of these conditions hold.
                        Without any, it applies to every message.
                      nullable: true
                      properties:
                        attachments:
                          description: |-
                            File name extensions such as `exe`, or content types such as `video/*`. Attached messages and the file names in
                            zip archives are checked too.
                          items:
                            maxLength: 255
                            minLength: 1
                            type: string
                          maxItems: 256
                          minItems: 1
                          type: array
                        external:
                          description: Whether the other party is outside the mailbox's
                            namespace. A sender who has not logged in always is.
                          nullable: true
                          type: boolean
                        largerThan:
                          description: A size that the encoded message exceeds, as
                            in `10Mi`.
                          maxLength: 32
                          minLength: 1
                          nullable: true
                          type: string
                          x-kubernetes-validations:
                          - message: must be a size such as 500M or 10Gi
                            rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)|[0-9]{1,3}([.][0-9]{1,3})?(Pi|P))$')
                        recipients:
                          description: Addresses, or domains with their subdomains.
                            Matches an envelope recipient and the address of its mailbox.
                          items:
                            maxLength: 318
                            minLength: 1
                            type: string
                          maxItems: 256
                          minItems: 1
                          type: array
                        senders:
                          description: Addresses, or domains with their subdomains.
                            Matches the envelope sender and the From address.
                          items:
                            maxLength: 318
                            minLength: 1
                            type: string
                          maxItems: 256
                          minItems: 1
                          type: array
                        subject:
                          description: Phrases in the subject.
                          items:
                            maxLength: 255
                            minLength: 1
                            type: string
                          maxItems: 64
                          minItems: 1
                          type: array
                        text:
                          description: 'Phrases in the subject or in a text part,
                            also within a word: `NDA` matches "Monday".'
                          items:
                            maxLength: 255
                            minLength: 1
                            type: string
                          maxItems: 64
                          minItems: 1
                          type: array
                        words:
                          description: 'Whole words, or phrases of whole words, in
                            the subject or in a text part: `NDA` does not match "Monday".'
                          items:
                            maxLength: 255
                            minLength: 1
                            type: string
                          maxItems: 64
                          minItems: 1
                          type: array
                      type: object
                  required:
                  - direction
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: a rule needs either then, with optional when and unless,
                      or sieve
                    rule: 'has(self.sieve) ? !has(self.then) && !has(self.when) &&
                      !has(self.unless) : has(self.then)'
                  - message: then.relay needs direction Outgoing
                    rule: '!has(self.then) || !has(self.then.relay) || self.direction
                      == ''Outgoing'''
                maxItems: 64
                type: array
              signIn:
                description: How users must sign in.
                nullable: true
                properties:
                  enrolmentPeriod:
                    default: 14d
                    description: |-
                      How long the password alone keeps working, from when the requirement first applies to an account or its second
                      factor is reset. Afterwards it opens only the pages for enrolling. From `0s` to `365d`; the shortest period of
                      the policies that require a second factor applies.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                  passwords:
                    default: Allowed
                    description: |-
                      `Disabled` leaves only single sign-on, its tokens and app passwords. It has no effect while the MailCluster has
                      no single sign-on.
                    enum:
                    - Allowed
                    - Disabled
                    type: string
                  requireSecondFactor:
                    default: false
                    description: |-
                      Requires an authenticator app or a passkey in addition to the password. Mail programs then need an app password
                      or a token. With single sign-on, the provider is responsible for the second factor.
                    type: boolean
                type: object
            type: object
            x-kubernetes-validations:
            - message: 'clusterRef cannot be changed: create another MailPolicy'
              rule: has(self.clusterRef) == has(oldSelf.clusterRef) && (!has(self.clusterRef)
                || self.clusterRef == oldSelf.clusterRef)
          status:
            default:
              observedGeneration: -1
            description: Observed state of a MailPolicy.
            nullable: true
            properties:
              conditions:
                description: 'Ready: the spec is in force, and the mailnodes report
                  its settings for everything that it selects.'
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable cause and remedy.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition reflects.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Condition type. On every kind, Stalled is present
                        while the object does not match its spec and needs manual
                        intervention, and Warning while a value is valid but probably
                        a mistake.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              confirmationId:
                description: |-
                  Present while the policy still applies to objects of tenants that it no longer selects. To release them,
                  set the annotation `quorumail.io/confirm` to this value.
                nullable: true
                type: string
              domains:
                default:
                  applied: 0
                  selected: 0
                description: The selected domains.
                properties:
                  applied:
                    description: For how many of those the mailnodes report its settings.
                    format: uint32
                    minimum: 0
                    type: integer
                  selected:
                    description: How many the version in force selects.
                    format: uint32
                    minimum: 0
                    type: integer
                required:
                - applied
                - selected
                type: object
              mailboxes:
                default:
                  applied: 0
                  selected: 0
                description: The selected mailboxes.
                properties:
                  applied:
                    description: For how many of those the mailnodes report its settings.
                    format: uint32
                    minimum: 0
                    type: integer
                  selected:
                    description: How many the version in force selects.
                    format: uint32
                    minimum: 0
                    type: integer
                required:
                - applied
                - selected
                type: object
              observedGeneration:
                description: The metadata.generation that this status reflects.
                format: int64
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: MailPolicy
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: quorumail/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
    quorumail.io/definition-hash: cefe6f3b767408ec
  name: mailrestores.quorumail.io
spec:
  group: quorumail.io
  names:
    categories:
    - quorumail
    kind: MailRestore
    plural: mailrestores
    shortNames:
    - mrs
    singular: mailrestore
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.backup
      name: Backup
      type: string
    - jsonPath: .status.restored.messages
      name: Messages
      type: integer
    - jsonPath: .status.restored.bytes
      name: Bytes
      type: integer
    - jsonPath: .status.verified
      name: Verified
      type: boolean
    - jsonPath: .status.duration
      name: Duration
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.error
      name: Error
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A one-time restore of mail from a backup. Existing mail is never
          overwritten, an interrupted restore resumes, and repeating a restore creates
          no duplicates.
        properties:
          spec:
            description: |-
              A one-time restore of mail from a backup. Existing mail is never overwritten, an interrupted restore resumes, and
              repeating a restore creates no duplicates.
            properties:
              pointInTime:
                description: |-
                  Restores the state at this time (RFC 3339, such as `2026-11-25T17:48:00Z`) from the newest earlier backup and
                  the continuous archive. For disaster recovery, `latest` selects the newest restorable state: the end of the
                  archive, or the newest backup if no archive continues from it. If unset, the backup is restored as it is. A time
                  that cannot be restored fails with a message that lists the restorable ranges.
                maxLength: 35
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: must be a timestamp such as 2026-11-25T17:48:00Z, or latest
                  rule: self == 'latest' || self.matches('^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]{1,9})?(Z|[+-][0-9]{2}:[0-5][0-9])$')
                    && timestamp(self) < timestamp('9999-01-01T00:00:00Z')
              scope:
                description: What to restore.
                properties:
                  cluster:
                    description: |-
                      Restore every mailbox in the backup (`cluster: {}`), for disaster recovery. Missing domains and mailboxes are
                      created with their passwords, and queued mail is restored on hold.
                    nullable: true
                    type: object
                  domain:
                    description: Every mailbox of this domain. Mailboxes that do not
                      exist in the target are skipped and listed in status.error.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: scope.domain must be a host name in lower case, as
                        in example.org
                      rule: self.matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                  folder:
                    description: One folder of a mailbox, with its subfolders.
                    nullable: true
                    properties:
                      mailbox:
                        description: Address of the mailbox.
                        maxLength: 318
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: scope.folder.mailbox must be an address in lower
                            case, as in alice@example.org
                          rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                            && self.indexOf('@') <= 64 && self.size() - self.indexOf('@')
                            <= 254
                      name:
                        description: Folder name as shown in mail clients, such as
                          `INBOX` or `Projects/2026`.
                        maxLength: 1024
                        minLength: 1
                        type: string
                    required:
                    - mailbox
                    - name
                    type: object
                  mailbox:
                    description: The mailbox with this address.
                    maxLength: 318
                    minLength: 3
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: scope.mailbox must be an address in lower case, as
                        in alice@example.org
                      rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                        && self.indexOf('@') <= 64 && self.size() - self.indexOf('@')
                        <= 254
                type: object
                x-kubernetes-validations:
                - message: scope needs exactly one of cluster, domain, mailbox and
                    folder
                  rule: '[has(self.cluster), has(self.domain), has(self.mailbox),
                    has(self.folder)].filter(x, x).size() == 1'
              source:
                description: The backup to restore from.
                properties:
                  azure:
                    description: A container in Azure Blob Storage. Its credentials
                      Secret has the key `accountKey`.
                    nullable: true
                    properties:
                      account:
                        description: Name of the storage account, which must not have
                          a hierarchical namespace.
                        maxLength: 24
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: 'azure.account must be the name of a storage account:
                            lower-case letters and digits'
                          rule: self.matches('^[a-z0-9]+$')
                      caSecretRef:
                        description: |-
                          Secret whose key `ca.crt` holds the PEM CA bundle for the service's certificate. Defaults to the CAs that the
                          image trusts.
                        nullable: true
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      container:
                        description: Name of an existing container.
                        maxLength: 63
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: 'azure.container must be the name of a container:
                            lower-case letters, digits, hyphens'
                          rule: self.matches('^[a-z0-9]+(-[a-z0-9]+)*$')
                      credentialsSecretRef:
                        description: Secret with the credentials. Required unless
                          `workloadIdentity` is set.
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: URL of the service, for a sovereign cloud, a
                          private endpoint or an emulator. Defaults to the public
                          cloud.
                        maxLength: 1024
                        minLength: 8
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: endpoint must be a URL that starts with https://
                            or http://, without a query
                          rule: self.matches('^https?://[A-Za-z0-9._:\\[\\]-]+(/[A-Za-z0-9._/-]*)?$')
                      prefix:
                        description: Prefix for all object names, so that several
                          repositories can share a bucket. Use one prefix per MailCluster.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: prefix must be a path such as mail/backups
                          rule: self == '' || self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*/?$')
                            && !self.matches('(^|/)[.][.]?(/|$)')
                      workloadIdentity:
                        description: Use the workload identities of the operator's
                          and the mailnodes' ServiceAccounts instead of a key.
                        type: boolean
                    required:
                    - account
                    - container
                    type: object
                    x-kubernetes-validations:
                    - message: 'set exactly one of credentialsSecretRef and workloadIdentity:
                        true'
                      rule: has(self.credentialsSecretRef) != (has(self.workloadIdentity)
                        && self.workloadIdentity)
                  backupRef:
                    description: A specific MailBackup.
                    nullable: true
                    properties:
                      name:
                        description: Name of the MailBackup.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  cluster:
                    description: |-
                      The MailCluster whose backups to use, by the name or uid shown by `quorumail backup list -o json`. Needed if
                      the bucket has backups of several clusters, or source.policyRef has those of a cluster that no longer exists. A
                      lost cluster and its replacement of the same name have different uids; a replacement without mail is passed
                      over unless you give its uid. Defaults to the BackupPolicy's cluster.
                    maxLength: 317
                    minLength: 1
                    nullable: true
                    type: string
                  encryptionKeySecretRef:
                    description: The encryption key of the backups in source.s3, source.azure
                      or source.gcs.
                    nullable: true
                    properties:
                      key:
                        default: key
                        description: |-
                          Key within the Secret. Its value is 32 random bytes (raw, base64 or hex) or a passphrase of at least 20
                          characters.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  gcs:
                    description: |-
                      A bucket in Google Cloud Storage. Its credentials Secret has the key `serviceAccountKey`, with the JSON key file
                      of a service account.
                    nullable: true
                    properties:
                      bucket:
                        description: Name of an existing bucket.
                        maxLength: 222
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: 'gcs.bucket must be the name of a bucket: lower-case
                            letters, digits, dots, hyphens'
                          rule: self.matches('^[a-z0-9][a-z0-9._-]*$')
                      caSecretRef:
                        description: |-
                          Secret whose key `ca.crt` holds the PEM CA bundle for the service's certificate. Defaults to the CAs that the
                          image trusts.
                        nullable: true
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      credentialsSecretRef:
                        description: Secret with the credentials. Required unless
                          `workloadIdentity` is set.
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: URL of the service, for a sovereign cloud, a
                          private endpoint or an emulator. Defaults to the public
                          cloud.
                        maxLength: 1024
                        minLength: 8
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: endpoint must be a URL that starts with https://
                            or http://, without a query
                          rule: self.matches('^https?://[A-Za-z0-9._:\\[\\]-]+(/[A-Za-z0-9._/-]*)?$')
                      prefix:
                        description: Prefix for all object names, so that several
                          repositories can share a bucket. Use one prefix per MailCluster.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: prefix must be a path such as mail/backups
                          rule: self == '' || self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*/?$')
                            && !self.matches('(^|/)[.][.]?(/|$)')
                      workloadIdentity:
                        description: Use the workload identities of the operator's
                          and the mailnodes' ServiceAccounts instead of a key.
                        type: boolean
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: 'set exactly one of credentialsSecretRef and workloadIdentity:
                        true'
                      rule: has(self.credentialsSecretRef) != (has(self.workloadIdentity)
                        && self.workloadIdentity)
                  id:
                    description: ID of a backup in the bucket. Defaults to the newest,
                      if all backups are from one MailCluster.
                    maxLength: 64
                    minLength: 1
                    nullable: true
                    type: string
                  policyRef:
                    description: The newest backup of this BackupPolicy; with pointInTime,
                      the backup that recovery to that time starts from.
                    nullable: true
                    properties:
                      name:
                        description: Name of the BackupPolicy.
                        maxLength: 63
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  s3:
                    description: A bucket on any S3-compatible service.
                    nullable: true
                    properties:
                      bucket:
                        description: Name of an existing bucket.
                        maxLength: 255
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: 's3.bucket must be the name of a bucket: letters,
                            digits, dots, hyphens'
                          rule: self.matches('^[A-Za-z0-9][A-Za-z0-9._-]*$')
                      caSecretRef:
                        description: |-
                          Secret whose key `ca.crt` holds the PEM CA bundle for the service's certificate. Defaults to the CAs that the
                          image trusts.
                        nullable: true
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      credentialsSecretRef:
                        description: |-
                          Secret with the keys `accessKeyId` and `secretAccessKey`, and `sessionToken` if they are temporary. Required
                          unless `webIdentity` is set.
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: |-
                          URL of the service, such as `https://s3.example.org`. It must be reachable from the operator and the mailnodes.
                          Over plain HTTP, mail is still encrypted but object names are not.
                        maxLength: 1024
                        minLength: 8
                        type: string
                        x-kubernetes-validations:
                        - message: s3.endpoint must be a URL that starts with https://
                            or http://, as in https://s3.example.org
                          rule: self.matches('^https?://[A-Za-z0-9._:\\[\\]-]+(/.*)?$')
                      forcePathStyle:
                        default: true
                        description: |-
                          Use path-style URLs (`https://s3.example.org/bucket`), as most self-hosted services require, instead of
                          virtual-hosted-style URLs (`https://bucket.s3.example.org`).
                        type: boolean
                      kmsKeyId:
                        description: |-
                          ID, alias or ARN of the KMS key with which the service encrypts new objects (SSE-KMS), in addition to
                          Quorumail's own encryption. Defaults to the bucket's setting.
                        maxLength: 2048
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: s3.kmsKeyId must be the ID, alias or ARN of a key,
                            as in alias/mail
                          rule: self.matches('^[A-Za-z0-9:/._-]+$')
                      prefix:
                        description: Prefix for all object names, so that several
                          repositories can share a bucket. Use one prefix per MailCluster.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: s3.prefix must be a path such as mail/backups
                          rule: self == '' || self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*/?$')
                            && !self.matches('(^|/)[.][.]?(/|$)')
                      region:
                        default: us-east-1
                        description: Region. Many services accept any value.
                        maxLength: 63
                        minLength: 1
                        type: string
                      storageClass:
                        description: |-
                          Storage class of new packs of at least 128 KiB, which hold nearly all data: STANDARD, STANDARD_IA, ONEZONE_IA,
                          INTELLIGENT_TIERING or GLACIER_IR. Other objects stay in the default class.
                        maxLength: 63
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: 's3.storageClass must be a class that can be read
                            immediately: STANDARD, STANDARD_IA, ONEZONE_IA, INTELLIGENT_TIERING
                            or GLACIER_IR'
                          rule: self.matches('^(STANDARD|STANDARD_IA|ONEZONE_IA|INTELLIGENT_TIERING|GLACIER_IR)$')
                      webIdentity:
                        description: |-
                          Use the IAM roles of the operator's and the mailnodes' ServiceAccounts (IRSA) instead of keys. Their pods need
                          `AWS_ROLE_ARN` and `AWS_WEB_IDENTITY_TOKEN_FILE`, which EKS sets for an annotated ServiceAccount.
                        type: boolean
                    required:
                    - bucket
                    - endpoint
                    type: object
                    x-kubernetes-validations:
                    - message: 's3 needs exactly one source of credentials: set credentialsSecretRef,
                        or webIdentity: true'
                      rule: has(self.credentialsSecretRef) != (has(self.webIdentity)
                        && self.webIdentity)
                type: object
                x-kubernetes-validations:
                - message: source needs exactly one of backupRef, policyRef and s3;
                    azure or gcs can replace s3
                  rule: '[has(self.backupRef), has(self.policyRef), has(self.s3),
                    has(self.azure), has(self.gcs)].filter(x, x).size() == 1'
                - message: 'source.encryptionKeySecretRef and source.s3 go together:
                    set both or neither; azure or gcs can replace s3'
                  rule: (has(self.s3) || has(self.azure) || has(self.gcs)) == has(self.encryptionKeySecretRef)
                - message: 'source.cluster selects among backups: omit it with source.backupRef
                    or source.id, which name one backup'
                  rule: '!has(self.cluster) || !(has(self.backupRef) || has(self.id))'
                - message: 'source.id applies only to source.s3, azure and gcs: omit
                    it, and name a MailBackup in source.backupRef'
                  rule: '!has(self.id) || has(self.s3) || has(self.azure) || has(self.gcs)'
              target:
                default: {}
                description: Where to restore to.
                properties:
                  clusterRef:
                    description: The MailCluster to restore into. Defaults to the
                      BackupPolicy's cluster, or the only one in the namespace.
                    nullable: true
                    properties:
                      name:
                        description: Name of the MailCluster.
                        maxLength: 63
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  folderPrefix:
                    description: |-
                      Parent folder for the restored folders, such as `Restored`. By default, folders are restored under their
                      original names. Messages in an existing folder are left unchanged, and messages deleted from it are restored as
                      new messages.
                    maxLength: 200
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: target.folderPrefix must be a folder name, as in Restored,
                        without a leading or trailing /
                      rule: '!self.startsWith(''/'') && !self.endsWith(''/'') && !self.matches(''//'')'
                  mailbox:
                    description: Address of the mailbox to restore into. Defaults
                      to the original mailbox.
                    maxLength: 318
                    minLength: 3
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: target.mailbox must be an address in lower case, as
                        in alice@example.org
                      rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                        && self.indexOf('@') <= 64 && self.size() - self.indexOf('@')
                        <= 254
                type: object
            required:
            - scope
            - source
            type: object
            x-kubernetes-validations:
            - message: 'spec cannot be changed: create another MailRestore'
              rule: self == oldSelf
            - message: 'pointInTime selects the backup automatically: omit source.backupRef
                and source.id, and use source.policyRef or source.s3'
              rule: '!has(self.pointInTime) || !(has(self.source.backupRef) || has(self.source.id))'
            - message: target.mailbox needs scope.mailbox or scope.folder
              rule: '!has(self.target.mailbox) || has(self.scope.mailbox) || has(self.scope.folder)'
          status:
            default:
              observedGeneration: -1
            description: Observed state of a MailRestore.
            nullable: true
            properties:
              attempts:
                default: 0
                description: Number of attempts. The restore resumes if the operator
                  is replaced.
                format: uint32
                minimum: 0
                type: integer
              backup:
                description: ID of the restored backup in the bucket.
                nullable: true
                type: string
              conditions:
                description: 'Ready: the mail was restored and verified by reading
                  it back. Paused: reconciliation is paused by annotation.'
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable cause and remedy.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition reflects.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Condition type. On every kind, Stalled is present
                        while the object does not match its spec and needs manual
                        intervention, and Warning while a value is valid but probably
                        a mistake.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              duration:
                description: Duration of the restore, such as `1m30s`.
                nullable: true
                type: string
              error:
                description: Cause of the failure and its remedy.
                nullable: true
                type: string
              finished:
                description: End time.
                format: date-time
                type: string
              observedGeneration:
                description: The metadata.generation that this status reflects.
                format: int64
                nullable: true
                type: integer
              phase:
                default: Pending
                description: Phase of the run.
                enum:
                - Pending
                - Running
                - Succeeded
                - Failed
                type: string
              pointInTime:
                description: The point in time that was restored, if spec.pointInTime
                  is set. If absent, the backup was restored as it is.
                format: date-time
                type: string
              restored:
                description: Totals of the restored data.
                nullable: true
                properties:
                  alreadyThere:
                    description: Number of messages that already existed.
                    format: uint64
                    minimum: 0
                    type: integer
                  bytes:
                    description: Total size of the messages, in bytes.
                    format: uint64
                    minimum: 0
                    type: integer
                  deletedSince:
                    default: 0
                    description: |-
                      Number of messages that users deleted after the backup. They stay deleted, because scope.cluster restores only
                      data that the cluster lost.
                    format: uint64
                    minimum: 0
                    type: integer
                  elsewhere:
                    default: 0
                    description: Number of messages that were moved to another folder
                      of their mailbox after the backup, and stay there.
                    format: uint64
                    minimum: 0
                    type: integer
                  mailboxes:
                    description: Number of mailboxes.
                    format: uint64
                    minimum: 0
                    type: integer
                  messages:
                    description: Number of messages written.
                    format: uint64
                    minimum: 0
                    type: integer
                required:
                - alreadyThere
                - bytes
                - mailboxes
                - messages
                type: object
              skipped:
                description: Newer backups that were skipped as unreadable when the
                  newest was requested, each with the reason.
                items:
                  type: string
                type: array
              started:
                description: Start time.
                format: date-time
                type: string
              verified:
                description: Whether the restored messages were read back and their
                  content and date match the backup.
                nullable: true
                type: boolean
            type: object
        required:
        - spec
        title: MailRestore
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: quorumail/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
    quorumail.io/definition-hash: "80229379417344e4"
  name: supportdesks.quorumail.io
spec:
  group: quorumail.io
  names:
    categories:
    - quorumail
    kind: SupportDesk
    plural: supportdesks
    shortNames:
    - desk
    singular: supportdesk
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.address
      name: Address
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.staff
      name: Staff
      type: integer
    - jsonPath: .status.scope
      name: Scope
      type: string
    - jsonPath: .status.url
      name: URL
      priority: 1
      type: string
    - jsonPath: .metadata.generation
      name: Generation
      priority: 1
      type: integer
    - jsonPath: .status.observedGeneration
      name: Observed
      priority: 1
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A support desk: who may use the console, what requesters are
          promised, and who approves changes.'
        properties:
          spec:
            description: 'A support desk: who may use the console, what requesters
              are promised, and who approves changes.'
            properties:
              address:
                description: |-
                  Address of the desk, in lower case. It must be the address of a Mailbox in the same namespace. Mail to it
                  becomes tickets, and the desk's own mail is sent from it. Cannot be changed.
                maxLength: 318
                minLength: 3
                type: string
                x-kubernetes-validations:
                - message: address must be local-part@domain in lower case and ASCII,
                    as in support@example.org
                  rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                    && self.indexOf('@') <= 64 && self.size() - self.indexOf('@')
                    <= 254
                - message: 'address cannot be changed: delete the SupportDesk and
                    create a new one'
                  rule: self == oldSelf
              alertmanager:
                description: Lets Alertmanager open incidents through the console's
                  `/alertmanager` webhook. Disabled if unset.
                nullable: true
                properties:
                  tokenSecretRef:
                    description: The Secret and key that hold the bearer token that
                      Alertmanager must send.
                    properties:
                      key:
                        default: password
                        description: Key within the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                required:
                - tokenSecretRef
                type: object
              approvers:
                default: {}
                description: Who must approve changes. A kind of change without approvers
                  takes effect at once.
                properties:
                  lists:
                    description: Addresses of those who approve new mailing lists.
                    items:
                      maxLength: 318
                      minLength: 3
                      pattern: ^[a-z0-9!#$%&'*+/=?^_`{|}~-]+(\.[a-z0-9!#$%&'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$
                      type: string
                    maxItems: 20
                    type: array
                  mailboxes:
                    description: Addresses of those who approve new mailboxes.
                    items:
                      maxLength: 318
                      minLength: 3
                      pattern: ^[a-z0-9!#$%&'*+/=?^_`{|}~-]+(\.[a-z0-9!#$%&'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$
                      type: string
                    maxItems: 20
                    type: array
                  permissions:
                    description: Addresses of those who approve changes of a mailbox's
                      send and receive permissions, and of MailPolicies.
                    items:
                      maxLength: 318
                      minLength: 3
                      pattern: ^[a-z0-9!#$%&'*+/=?^_`{|}~-]+(\.[a-z0-9!#$%&'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$
                      type: string
                    maxItems: 20
                    type: array
                type: object
              businessHours:
                default:
                  days:
                  - Monday
                  - Tuesday
                  - Wednesday
                  - Thursday
                  - Friday
                  end: "18:00"
                  start: "08:00"
                  timeZone: UTC
                description: When the desk is staffed.
                properties:
                  days:
                    default:
                    - Monday
                    - Tuesday
                    - Wednesday
                    - Thursday
                    - Friday
                    description: Working days.
                    items:
                      description: A day of the week.
                      enum:
                      - Monday
                      - Tuesday
                      - Wednesday
                      - Thursday
                      - Friday
                      - Saturday
                      - Sunday
                      type: string
                    maxItems: 7
                    type: array
                  end:
                    default: "18:00"
                    description: End of a working day, as `"18:00"`; `"24:00"` is
                      midnight.
                    maxLength: 5
                    pattern: ^(([01][0-9]|2[0-3]):[0-5][0-9]|24:00)$
                    type: string
                  holidays:
                    description: Dates that are not working days, as `"2026-12-25"`.
                    items:
                      maxLength: 10
                      pattern: ^[0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])$
                      type: string
                    maxItems: 500
                    type: array
                  start:
                    default: "08:00"
                    description: Start of a working day, as `"08:00"`.
                    maxLength: 5
                    pattern: ^(([01][0-9]|2[0-3]):[0-5][0-9]|24:00)$
                    type: string
                  timeZone:
                    default: UTC
                    description: Time zone of the business hours and of all times
                      that the console shows, such as `Europe/Berlin`.
                    maxLength: 64
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: timeZone must be an IANA time zone name, as in Europe/Berlin
                      rule: self.matches('^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$')
                type: object
                x-kubernetes-validations:
                - message: businessHours.start must be before businessHours.end, as
                    in 08:00 and 18:00
                  rule: self.start < self.end
              categories:
                description: Categories that tickets can be filed under.
                items:
                  maxLength: 60
                  minLength: 1
                  pattern: ^[^\x00-\x1f\x7f]+$
                  type: string
                maxItems: 50
                type: array
              clusterRef:
                description: |-
                  The MailCluster. Optional if the namespace has exactly one. A desk in the MailCluster's namespace manages the
                  whole cluster; a desk in another namespace manages only that namespace's domains, mailboxes and lists. Cannot be
                  changed.
                nullable: true
                properties:
                  name:
                    description: Name of the MailCluster.
                    maxLength: 63
                    minLength: 1
                    type: string
                  namespace:
                    description: Namespace of the MailCluster, if different. Its spec.allowedNamespaces
                      must include this object's namespace.
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - name
                type: object
              displayName:
                description: Name of the desk on pages and in mail, such as `Example
                  Support`. `Support` by default.
                maxLength: 100
                minLength: 1
                nullable: true
                pattern: ^[^\x00-\x1f\x7f]+$
                type: string
              investigators:
                description: |-
                  The Agents and Admins, by their addresses in `staff`, who may search the mail of all mailboxes that the desk
                  manages, recall messages and request exports. No other role includes this.
                items:
                  maxLength: 318
                  minLength: 3
                  pattern: ^[a-z0-9!#$%&'*+/=?^_`{|}~-]+(\.[a-z0-9!#$%&'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$
                  type: string
                maxItems: 20
                type: array
              managedByGit:
                default: false
                description: |-
                  Set this if a GitOps tool manages the namespace. The console then shows the YAML of a change instead of applying
                  it.
                type: boolean
              monthlyReport:
                default:
                  day: 1
                description: The monthly service report.
                properties:
                  day:
                    default: 1
                    description: Day of the month on which the report of the previous
                      month is sent.
                    format: uint8
                    maximum: 28
                    minimum: 1
                    type: integer
                  recipients:
                    description: Addresses that receive the report. Without any, it
                      is only shown in the console.
                    items:
                      maxLength: 318
                      minLength: 3
                      pattern: ^[a-z0-9!#$%&'*+/=?^_`{|}~-]+(\.[a-z0-9!#$%&'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$
                      type: string
                    maxItems: 50
                    type: array
                type: object
              notifications:
                default: {}
                description: Where incident notices are sent.
                properties:
                  mail:
                    description: Addresses that receive notices by mail. Mail waits
                      while the cluster is down, so add a webhook as well.
                    items:
                      maxLength: 318
                      minLength: 3
                      pattern: ^[a-z0-9!#$%&'*+/=?^_`{|}~-]+(\.[a-z0-9!#$%&'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$
                      type: string
                    maxItems: 50
                    type: array
                  webhooks:
                    description: Webhooks that receive notices as JSON.
                    items:
                      description: A webhook.
                      properties:
                        urlSecretRef:
                          description: The Secret and key that hold the webhook's
                            URL.
                          properties:
                            key:
                              default: password
                              description: Key within the Secret.
                              maxLength: 253
                              minLength: 1
                              type: string
                            name:
                              description: Name of the Secret.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                      required:
                      - urlSecretRef
                      type: object
                    maxItems: 10
                    type: array
                type: object
              resetFacts:
                description: |-
                  The sets of facts that verify a caller for a password reset, such as `[[postalAddress, phone], [memberNumber]]`.
                  One complete set is enough. By default, the caller must state all recorded facts.
                items:
                  items:
                    description: A field of a Mailbox's `identity`.
                    enum:
                    - postalAddress
                    - phone
                    - memberNumber
                    type: string
                  maxItems: 3
                  minItems: 1
                  type: array
                maxItems: 7
                type: array
              staff:
                description: Who can log in to the console, with the password of their
                  mailbox.
                items:
                  description: A member of the staff.
                  properties:
                    address:
                      description: Address of a Mailbox that the desk manages, in
                        lower case.
                      maxLength: 318
                      minLength: 3
                      pattern: ^[a-z0-9!#$%&'*+/=?^_`{|}~-]+(\.[a-z0-9!#$%&'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$
                      type: string
                    role:
                      default: Viewer
                      description: |-
                        Viewer: reads everything except message bodies and identity facts. Agent: also works on tickets, incidents,
                        password resets, queues, quarantine and held posts, and requests changes. Admin: also restores, suspends and
                        deletes, and exports the audit trail.
                      enum:
                      - Viewer
                      - Agent
                      - Admin
                      type: string
                  required:
                  - address
                  type: object
                maxItems: 200
                type: array
                x-kubernetes-list-map-keys:
                - address
                x-kubernetes-list-type: map
              tiers:
                description: |-
                  Service levels. A ticket gets the tier that names its requester's address, or else its domain, or else the first
                  tier without requesters. If none applies, the first response and the resolution are due after 24 hours.
                items:
                  description: A service level.
                  properties:
                    firstResponse:
                      default:
                        businessHours: 24h
                        otherwise: 24h
                      description: Time from a request to the first response. The
                        clock does not pause outside business hours.
                      properties:
                        businessHours:
                          default: 24h
                          description: For a request received during business hours.
                          maxLength: 32
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: must be a duration such as 90s, 1h30m or 5d
                            rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                          - message: firstResponse.businessHours must be greater than
                              zero, as in 2h
                            rule: self.matches('[1-9]')
                        otherwise:
                          default: 24h
                          description: For a request received at any other time.
                          maxLength: 32
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: must be a duration such as 90s, 1h30m or 5d
                            rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                          - message: firstResponse.otherwise must be greater than
                              zero, as in 4h
                            rule: self.matches('[1-9]')
                      type: object
                    name:
                      description: Name of the tier, such as `Premium`.
                      maxLength: 60
                      minLength: 1
                      pattern: ^[^\x00-\x1f\x7f]+$
                      type: string
                    requesters:
                      description: |-
                        Who gets this tier: addresses, or domains as `@example.org`, in lower case. A tier without requesters is the
                        default.
                      items:
                        maxLength: 318
                        minLength: 2
                        pattern: ^([a-z0-9!#$%&'*+/=?^_`{|}~-]+(\.[a-z0-9!#$%&'*+/=?^_`{|}~-]+)*)?@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$
                        type: string
                      maxItems: 1000
                      type: array
                    resolution:
                      default: 24h
                      description: Time from a request to its resolution.
                      maxLength: 32
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: must be a duration such as 90s, 1h30m or 5d
                        rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                      - message: resolution must be greater than zero, as in 24h
                        rule: self.matches('[1-9]')
                  required:
                  - name
                  type: object
                maxItems: 20
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              url:
                description: |-
                  URL at which users reach the console, without a path, such as `https://support.example.org`. Links in mail start
                  with it, and its host name selects the desk when there are several. By default, the console's URL in the
                  operator's settings.
                maxLength: 270
                minLength: 9
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: url must be https:// and a host name in lower case, without
                    a path, as in https://support.example.org
                  rule: self.matches('^https://[a-z0-9]([a-z0-9.-]*[a-z0-9])?(:[0-9]{1,5})?/?$')
              weeklyCheck:
                default:
                  day: Monday
                description: The weekly check that a staff member signs off.
                properties:
                  day:
                    default: Monday
                    description: Day on which the check is due.
                    enum:
                    - Monday
                    - Tuesday
                    - Wednesday
                    - Thursday
                    - Friday
                    - Saturday
                    - Sunday
                    type: string
                type: object
            required:
            - address
            type: object
            x-kubernetes-validations:
            - message: 'clusterRef cannot be changed: delete the SupportDesk and recreate
                it for the other MailCluster'
              rule: has(self.clusterRef) == has(oldSelf.clusterRef) && (!has(self.clusterRef)
                || self.clusterRef == oldSelf.clusterRef)
          status:
            default:
              observedGeneration: -1
            description: Observed state of a SupportDesk.
            nullable: true
            properties:
              conditions:
                description: |-
                  Ready: the desk is in service. Degraded: present while `staff` names an address that is not a Mailbox of the
                  desk's scope, or links in mail cannot work.
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable cause and remedy.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition reflects.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: Status of the condition.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Condition type. On every kind, Stalled is present
                        while the object does not match its spec and needs manual
                        intervention, and Warning while a value is valid but probably
                        a mistake.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              observedGeneration:
                description: The metadata.generation that this status reflects.
                format: int64
                nullable: true
                type: integer
              scope:
                description: 'Cluster: the desk manages the whole MailCluster. Namespace:
                  it manages only its own namespace.'
                nullable: true
                type: string
              staff:
                description: Number of staff members who have a mailbox to log in
                  with.
                format: uint32
                minimum: 0
                nullable: true
                type: integer
              url:
                description: URL of the console for this desk.
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: SupportDesk
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: quorumail/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorumail-operator
  labels:
    app.kubernetes.io/name: quorumail
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
rules:
  # User-managed resources. The operator adds finalizers and writes status; it creates and deletes only the kinds named
  # below.
  - apiGroups: [quorumail.io]
    resources: [mailclusters, maildomains, mailboxes, mailinglists, backuppolicies, mailbackups, mailrestores, supportdesks]
    verbs: [get, list, watch]
  - apiGroups: [quorumail.io]
    resources: [maildomains, mailboxes, mailinglists, mailpolicies]
    verbs: [patch]
  # In a namespace with several MailClusters, an annotation records which one has the resources without a clusterRef.
  - apiGroups: [quorumail.io]
    resources: [mailclusters]
    verbs: [patch]
  - apiGroups: [quorumail.io]
    resources:
      - mailclusters/status
      - maildomains/status
      - mailboxes/status
      - mailinglists/status
      - backuppolicies/status
      - mailbackups/status
      - mailrestores/status
      - supportdesks/status
      - mailmigrations/status
      - maildirectories/status
      - mailpolicies/status
    verbs: [patch]
  - apiGroups: [quorumail.io]
    resources: [mailmigrations, maildirectories, mailpolicies]
    verbs: [get, list, watch]
  # The users and groups of a MailDirectory, and the resources that support staff add, which a recovery recreates.
  - apiGroups: [quorumail.io]
    resources: [maildomains, mailboxes, mailinglists]
    verbs: [create]
  # The Job of a MailMigration, and the one that tries a new StorageClass.
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [list, create, delete]
  # A SupportDesk opens incidents, records the work on them, and deletes old ones.
  - apiGroups: [quorumail.io]
    resources: [mailincidents]
    verbs: [get, list, create, delete]
  - apiGroups: [quorumail.io]
    resources: [mailincidents/status]
    verbs: [update]
  # A BackupPolicy creates a MailBackup at each scheduled time and deletes obsolete ones.
  - apiGroups: [quorumail.io]
    resources: [mailbackups]
    verbs: [create, delete]
  # An annotation records that a run has started, so that it is not repeated after a restore of its namespace.
  - apiGroups: [quorumail.io]
    resources: [mailbackups, mailrestores]
    verbs: [patch]
  # A rehearsal restores into a temporary MailCluster that the operator creates and deletes. RBAC cannot restrict this
  # by label, so the operator itself deletes a MailCluster only if it has the rehearsal label and is owned by the
  # BackupPolicy.
  - apiGroups: [quorumail.io]
    resources: [mailclusters]
    verbs: [create, delete]
  # Needed to set a MailCluster, MailDomain, Mailbox or BackupPolicy as the owner of the objects created for it.
  - apiGroups: [quorumail.io]
    resources: [mailclusters/finalizers, maildomains/finalizers, mailboxes/finalizers, backuppolicies/finalizers]
    verbs: [update]
  # The mailnodes of a MailCluster. A StatefulSet is deleted only to recreate it immediately, keeping its pods, when
  # the size or the class of its volumes changes.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  # The previous pod template, for rolling back a failed update.
  - apiGroups: [apps]
    resources: [controllerrevisions]
    verbs: [get]
  # The operator deletes none of these. OpenShift requires the permission to change their owner references, as after a
  # restore of the namespace.
  - apiGroups: [""]
    resources: [services, serviceaccounts, configmaps]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  # Created when spec.networkPolicy is enabled, and deleted when it is disabled.
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, list, watch, create, patch, delete]
  # The S3 service for a BackupPolicy's volume, and filters that are run from an image. A filter's Deployment is deleted
  # when the filter is removed from the MailCluster.
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, create, patch, delete]
  # Claims are created and expanded. One is deleted only with storage.deletionPolicy Delete, after its node was removed;
  # if it never had a volume and spec.storage was corrected; or in a confirmed change of the StorageClass. They are
  # listed to find the volumes of a deleted MailCluster.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, create, patch, delete]
  # With storage.deletionPolicy Retain, a volume gets the reclaim policy Retain before one of a new class replaces it.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get, patch]
  # Mailbox passwords, certificates, DKIM keys and generated credentials. Read by name, also for backups with
  # spec.includeSecrets.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch]
  # Rolling updates replace the pods of a MailCluster one at a time.
  - apiGroups: [""]
    resources: [pods]
    verbs: [delete]
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # A mailnode on a lost Kubernetes node is marked as not ready, so that Services stop routing to it.
  - apiGroups: [""]
    resources: [pods/status]
    verbs: [patch]
  # The DNS records of MailDomains, for external-dns if it is installed. `delete` is only for changing the owner.
  - apiGroups: [externaldns.k8s.io]
    resources: [dnsendpoints]
    verbs: [get, create, patch, delete]
  # The cert-manager Certificate of a MailCluster with spec.tls.issuerRef.
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch, delete]
  # A MailCluster is Ready only while its Service has a ready endpoint.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list]
  # Why a pod is refused, or why its volumes cannot be mounted, is reported only in events.
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
---
# Source: quorumail/templates/rbac.yaml
# A pod's zone is a label on its Kubernetes node, which is cluster-scoped. The operator reads nodes by name: the
# metadata of each node that runs a mailnode, its readiness when that pod is not ready, and whether a node that
# previously ran a mailnode is schedulable again.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorumail-operator-zones
  labels:
    app.kubernetes.io/name: quorumail
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list]
  # For a pod that cannot be scheduled, it lists the nodes that can attach the pod's volume.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
---
# Source: quorumail/templates/test.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorumail-test
  labels:
    app.kubernetes.io/component: test
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/name: quorumail
rules:
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames:
      - backuppolicies.quorumail.io
      - mailbackups.quorumail.io
      - mailboxes.quorumail.io
      - mailclusters.quorumail.io
      - maildirectories.quorumail.io
      - maildomains.quorumail.io
      - mailincidents.quorumail.io
      - mailinglists.quorumail.io
      - mailmigrations.quorumail.io
      - mailpolicies.quorumail.io
      - mailrestores.quorumail.io
      - supportdesks.quorumail.io
    verbs: [get]
---
# Source: quorumail/templates/userroles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorumail-admin
  labels:
    app.kubernetes.io/name: quorumail
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [quorumail.io]
    resources: [supportdesks, mailincidents, mailmigrations, maildirectories, mailpolicies]
    verbs: [get, list, watch, create, update, patch, delete, deletecollection]
---
# Source: quorumail/templates/userroles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorumail-edit
  labels:
    app.kubernetes.io/name: quorumail
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
  - apiGroups: [quorumail.io]
    resources: [maildomains, mailboxes, mailinglists]
    verbs: [get, list, watch, create, update, patch, delete, deletecollection]
---
# Source: quorumail/templates/userroles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorumail-owner
  labels:
    app.kubernetes.io/name: quorumail
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
rules:
  - apiGroups: [quorumail.io]
    resources: [maildomains, mailboxes, mailinglists, supportdesks, mailincidents, mailmigrations, maildirectories, mailpolicies, mailclusters, mailclusters/scale, backuppolicies, mailbackups, mailrestores]
    verbs: [get, list, watch, create, update, patch, delete, deletecollection]
---
# Source: quorumail/templates/userroles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorumail-view
  labels:
    app.kubernetes.io/name: quorumail
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [quorumail.io]
    resources: [maildomains, mailboxes, mailinglists, supportdesks, mailincidents, mailmigrations, maildirectories, mailpolicies, mailclusters, mailclusters/scale, backuppolicies, mailbackups, mailrestores]
    verbs: [get, list, watch]
---
# Source: quorumail/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: quorumail-operator
  labels:
    app.kubernetes.io/name: quorumail
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: quorumail-operator
subjects:
  - kind: ServiceAccount
    name: quorumail-operator
    namespace: quorumail-system
---
# Source: quorumail/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: quorumail-operator-zones
  labels:
    app.kubernetes.io/name: quorumail
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: quorumail-operator-zones
subjects:
  - kind: ServiceAccount
    name: quorumail-operator
    namespace: quorumail-system
---
# Source: quorumail/templates/test.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: quorumail-test
  labels:
    app.kubernetes.io/component: test
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/name: quorumail
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: quorumail-test
subjects:
  - kind: ServiceAccount
    name: quorumail-test
    namespace: quorumail-system
---
# Source: quorumail/templates/rbac.yaml
# The Lease for leader election among the operator's replicas.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: quorumail-operator-lease
  namespace: quorumail-system
  labels:
    app.kubernetes.io/name: quorumail
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [quorumail-operator]
    verbs: [get, update]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  # The operator reads its own pod, whose image is the default for the mailnodes.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get]
---
# Source: quorumail/templates/test.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: quorumail-test
  namespace: quorumail-system
  labels:
    app.kubernetes.io/component: test
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/name: quorumail
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [quorumail-operator]
    verbs: [get]
---
# Source: quorumail/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: quorumail-operator-lease
  namespace: quorumail-system
  labels:
    app.kubernetes.io/name: quorumail
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: quorumail-operator-lease
subjects:
  - kind: ServiceAccount
    name: quorumail-operator
    namespace: quorumail-system
---
# Source: quorumail/templates/test.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: quorumail-test
  namespace: quorumail-system
  labels:
    app.kubernetes.io/component: test
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/name: quorumail
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: quorumail-test
subjects:
  - kind: ServiceAccount
    name: quorumail-test
    namespace: quorumail-system
---
# Source: quorumail/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: quorumail-operator
  namespace: quorumail-system
  labels:
    app.kubernetes.io/name: quorumail
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: quorumail
      app.kubernetes.io/component: operator
      app.kubernetes.io/instance: quorumail
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quorumail
        app.kubernetes.io/component: operator
        app.kubernetes.io/instance: quorumail
        app.kubernetes.io/version: "0.6.0"
        app.kubernetes.io/managed-by: Helm
    spec:
      serviceAccountName: quorumail-operator
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      terminationGracePeriodSeconds: 30
      containers:
        - name: operator
          image: quorumail/quorumail:0.6.0
          imagePullPolicy: IfNotPresent
          command: [/usr/bin/operator]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: MAILNODE_IMAGE
              value: quorumail/quorumail:0.6.0
            # While MAILNODE_IMAGE equals this, the mailnodes get the image of this container.
            - name: CHART_IMAGE
              value: quorumail/quorumail:0.6.0
            - name: IMAGE_PULL_POLICY
              value: IfNotPresent
            - name: WATCH_NAMESPACE
              value: ""
            - name: NO_ZONES
              value: "false"
            - name: NO_PROBES
              value: "false"
            - name: NO_INCOMING_PROBES
              value: "false"
            - name: RUST_LOG
              value: "info"
          ports:
            - {name: http, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 10
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            limits:
              memory: 768Mi
            requests:
              cpu: 10m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            # Holds the backup's index during a restore; the mail itself is streamed.
            - {name: scratch, mountPath: /tmp}
      volumes:
        - name: scratch
          emptyDir: {sizeLimit: "4Gi"}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: quorumail
              app.kubernetes.io/component: operator
              app.kubernetes.io/instance: quorumail
