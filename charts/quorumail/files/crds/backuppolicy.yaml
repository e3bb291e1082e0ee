apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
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
        description: Scheduled, encrypted backups of a MailCluster to a bucket or a volume, with a retention policy.
        properties:
          spec:
            description: Scheduled, encrypted backups of a MailCluster to a bucket or a volume, with a retention policy.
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
                    - message: continuous.maxLag must be between 2s and 24h, as in 1m
                      rule: self == '1d' || (self.matches('^([0-9]{1,5}h)?([0-9]{1,5}m)?([0-9]{1,5}s)?$') && duration(self) >= duration('2s') && duration(self) <= duration('24h'))
                type: object
              deadline:
                default: 6h
                description: Time limit for a backup. A backup that exceeds it is cancelled, so that it does not block the next one.
                maxLength: 32
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: must be a duration such as 90s, 1h30m or 5d
                  rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                - message: deadline must be greater than zero, as in 6h
                  rule: self.matches('[1-9]')
              encryptionKeySecretRef:
                description: 'The backup encryption key. Backups cannot be read without it: keep a copy outside this cluster.'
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
                description: Scheduled restore tests of the newest backup. Disabled if unset.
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
                    - message: rehearsal.deadline must be greater than zero, as in 6h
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
                    - message: schedule must have five fields, as in "0 3 * * *", or be @hourly, @daily, @weekly, @monthly or @yearly
                      rule: self.matches('^(@(hourly|daily|weekly|monthly|yearly)|[^ @]+( [^ ]+){4})$')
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
                    description: 'Number of daily backups to keep: the last backup of each day that has one. Defaults to 7.'
                    format: uint32
                    maximum: 1000.0
                    minimum: 0.0
                    type: integer
                  last:
                    default: 3
                    description: Number of most recent backups to keep. Defaults to 3.
                    format: uint32
                    maximum: 1000.0
                    minimum: 0.0
                    type: integer
                  monthly:
                    default: 12
                    description: Number of monthly backups to keep. Defaults to 12.
                    format: uint32
                    maximum: 1000.0
                    minimum: 0.0
                    type: integer
                  weekly:
                    default: 5
                    description: Number of weekly backups to keep. Weeks start on Monday. Defaults to 5.
                    format: uint32
                    maximum: 1000.0
                    minimum: 0.0
                    type: integer
                  yearly:
                    default: 0
                    description: Number of yearly backups to keep. Defaults to 0.
                    format: uint32
                    maximum: 1000.0
                    minimum: 0.0
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: 'retention must keep at least one backup: set one of its fields above 0'
                  rule: self.last + self.daily + self.weekly + self.monthly + self.yearly > 0
              schedule:
                description: |-
                  Backup schedule as a cron expression (minute, hour, day of month, month, day of week), such as `0 3 * * *`, or
                  one of `@hourly`, `@daily`, `@weekly`, `@monthly`, `@yearly`. The first backup starts immediately. A missed
                  backup runs once, as soon as possible. A run that is due while another is in progress waits for it.
                maxLength: 128
                minLength: 6
                type: string
                x-kubernetes-validations:
                - message: schedule must have five fields, as in "0 3 * * *", or be @hourly, @daily, @weekly, @monthly or @yearly
                  rule: self.matches('^(@(hourly|daily|weekly|monthly|yearly)|[^ @]+( [^ ]+){4})$')
              suspend:
                default: false
                description: Suspends scheduled backups, rehearsals and verifications. Existing backups are kept.
                type: boolean
              target:
                description: Where backups are stored.
                properties:
                  azure:
                    description: A container in Azure Blob Storage. Its credentials Secret has the key `accountKey`.
                    nullable: true
                    properties:
                      account:
                        description: Name of the storage account, which must not have a hierarchical namespace.
                        maxLength: 24
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: 'azure.account must be the name of a storage account: lower-case letters and digits'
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
                        - message: 'azure.container must be the name of a container: lower-case letters, digits, hyphens'
                          rule: self.matches('^[a-z0-9]+(-[a-z0-9]+)*$')
                      credentialsSecretRef:
                        description: Secret with the credentials. Required unless `workloadIdentity` is set.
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
                        description: URL of the service, for a sovereign cloud, a private endpoint or an emulator. Defaults to the public cloud.
                        maxLength: 1024
                        minLength: 8
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: endpoint must be a URL that starts with https:// or http://, without a query
                          rule: self.matches('^https?://[A-Za-z0-9._:\\[\\]-]+(/[A-Za-z0-9._/-]*)?$')
                      prefix:
                        description: Prefix for all object names, so that several repositories can share a bucket. Use one prefix per MailCluster.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: prefix must be a path such as mail/backups
                          rule: self == '' || self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*/?$') && !self.matches('(^|/)[.][.]?(/|$)')
                      workloadIdentity:
                        description: Use the workload identities of the operator's and the mailnodes' ServiceAccounts instead of a key.
                        type: boolean
                    required:
                    - account
                    - container
                    type: object
                    x-kubernetes-validations:
                    - message: 'set exactly one of credentialsSecretRef and workloadIdentity: true'
                      rule: has(self.credentialsSecretRef) != (has(self.workloadIdentity) && self.workloadIdentity)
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
                        - message: 'gcs.bucket must be the name of a bucket: lower-case letters, digits, dots, hyphens'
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
                        description: Secret with the credentials. Required unless `workloadIdentity` is set.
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
                        description: URL of the service, for a sovereign cloud, a private endpoint or an emulator. Defaults to the public cloud.
                        maxLength: 1024
                        minLength: 8
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: endpoint must be a URL that starts with https:// or http://, without a query
                          rule: self.matches('^https?://[A-Za-z0-9._:\\[\\]-]+(/[A-Za-z0-9._/-]*)?$')
                      prefix:
                        description: Prefix for all object names, so that several repositories can share a bucket. Use one prefix per MailCluster.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: prefix must be a path such as mail/backups
                          rule: self == '' || self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*/?$') && !self.matches('(^|/)[.][.]?(/|$)')
                      workloadIdentity:
                        description: Use the workload identities of the operator's and the mailnodes' ServiceAccounts instead of a key.
                        type: boolean
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: 'set exactly one of credentialsSecretRef and workloadIdentity: true'
                      rule: has(self.credentialsSecretRef) != (has(self.workloadIdentity) && self.workloadIdentity)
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
                        - message: 's3.bucket must be the name of a bucket: letters, digits, dots, hyphens'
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
                        - message: s3.endpoint must be a URL that starts with https:// or http://, as in https://s3.example.org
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
                        - message: s3.kmsKeyId must be the ID, alias or ARN of a key, as in alias/mail
                          rule: self.matches('^[A-Za-z0-9:/._-]+$')
                      prefix:
                        description: Prefix for all object names, so that several repositories can share a bucket. Use one prefix per MailCluster.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: s3.prefix must be a path such as mail/backups
                          rule: self == '' || self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*/?$') && !self.matches('(^|/)[.][.]?(/|$)')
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
                        - message: 's3.storageClass must be a class that can be read immediately: STANDARD, STANDARD_IA, ONEZONE_IA, INTELLIGENT_TIERING or GLACIER_IR'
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
                    - message: 's3 needs exactly one source of credentials: set credentialsSecretRef, or webIdentity: true'
                      rule: has(self.credentialsSecretRef) != (has(self.webIdentity) && self.webIdentity)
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
                        description: StorageClass of the created claim. Defaults to the cluster's default class. Cannot be changed.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: volume needs exactly one of size and claimName
                      rule: has(self.size) != has(self.claimName)
                    - message: 'volume.storageClassName applies only with volume.size, since an existing claim already has a class: omit it when volume.claimName is set'
                      rule: '!has(self.storageClassName) || has(self.size)'
                    - message: 'volume.storageClassName cannot be changed, since Kubernetes does not move volumes between classes: create another BackupPolicy'
                      rule: '!has(self.size) || !has(oldSelf.size) || (has(self.storageClassName) == has(oldSelf.storageClassName) && (!has(self.storageClassName) || self.storageClassName == oldSelf.storageClassName))'
                type: object
                x-kubernetes-validations:
                - message: target needs exactly one of s3 and volume; azure or gcs can replace s3
                  rule: '(has(self.s3) ? 1 : 0) + (has(self.azure) ? 1 : 0) + (has(self.gcs) ? 1 : 0) + (has(self.volume) ? 1 : 0) == 1'
                - message: 'target cannot be changed from s3 to volume or back: create another BackupPolicy, and delete this one once the new one has enough backups'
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
                    description: Schedule of full verifications, which read every message on every replica, and download the whole backup.
                    maxLength: 128
                    minLength: 6
                    type: string
                    x-kubernetes-validations:
                    - message: schedule must have five fields, as in "0 3 * * *", or be @hourly, @daily, @weekly, @monthly or @yearly
                      rule: self.matches('^(@(hourly|daily|weekly|monthly|yearly)|[^ @]+( [^ ]+){4})$')
                  schedule:
                    default: '@daily'
                    description: |-
                      Schedule of routine verifications, which read all records, but only the mail that is new in the bucket. One that
                      does not prove every copy is retried after one hour, then with exponential backoff up to sixteen hours.
                    maxLength: 128
                    minLength: 6
                    type: string
                    x-kubernetes-validations:
                    - message: schedule must have five fields, as in "0 3 * * *", or be @hourly, @daily, @weekly, @monthly or @yearly
                      rule: self.matches('^(@(hourly|daily|weekly|monthly|yearly)|[^ @]+( [^ ]+){4})$')
                type: object
            required:
            - encryptionKeySecretRef
            - schedule
            - target
            type: object
            x-kubernetes-validations:
            - message: 'clusterRef cannot be changed: create another BackupPolicy, with its own prefix, for the other MailCluster'
              rule: has(self.clusterRef) == has(oldSelf.clusterRef) && (!has(self.clusterRef) || self.clusterRef.name == oldSelf.clusterRef.name)
            - message: 'retention.credentialsSecretRef applies only to target.s3, azure and gcs: omit it for a volume'
              rule: '!has(self.retention) || !has(self.retention.credentialsSecretRef) || !has(self.target.volume)'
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
                minimum: 0.0
                nullable: true
                type: integer
              archiveLag:
                description: |-
                  Age of the newest data confirmed to be in the bucket, such as `12s`: the mail that would be lost if the
                  MailCluster were lost now (RPO). Only with spec.continuous.
                nullable: true
                type: string
              backups:
                description: Number of backups of this BackupPolicy found in the bucket after retention was last applied.
                format: uint32
                minimum: 0.0
                nullable: true
                type: integer
              clusterUid:
                description: The cluster UID in the last successful backup. LastBackupSucceeded is Unknown while the MailCluster has another.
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
                      - 'True'
                      - 'False'
                      - Unknown
                      type: string
                    type:
                      description: Condition type. On every kind, Stalled is present while the object does not match its spec and needs manual intervention, and Warning while a value is valid but probably a mistake.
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
                description: 'Time to service in the last successful rehearsal, such as `1m30s`: the proven recovery time (RTO).'
                nullable: true
                type: string
              lastRehearsedTime:
                description: When the last successful rehearsal finished.
                format: date-time
                type: string
              lastScheduleTime:
                description: The most recent scheduled time for which a backup was started.
                format: date-time
                type: string
              lastSuccessfulTime:
                description: When the last successful backup finished uploading and was verified.
                format: date-time
                type: string
              nextRehearsalTime:
                description: When the next rehearsal is due; absent while spec.suspend is true.
                format: date-time
                type: string
              nextScheduleTime:
                description: When the next backup is due; absent while spec.suspend is true.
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
                    description: 'Start of the window: the start time of the oldest backup, or the earliest point in time that can be restored.'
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
                    description: Number of attempts. The rehearsal restarts if the operator is replaced.
                    format: uint32
                    minimum: 0.0
                    type: integer
                  backup:
                    description: ID of the restored backup in the bucket.
                    nullable: true
                    type: string
                  bytes:
                    default: 0
                    description: Total size of the messages, in bytes.
                    format: uint64
                    minimum: 0.0
                    type: integer
                  compared:
                    default: 0
                    description: Number of messages read back whose content, flags and date match the backup.
                    format: uint64
                    minimum: 0.0
                    type: integer
                  deliveryMillis:
                    description: |-
                      Milliseconds until a test message could be read: the slower of one sent by submission and, if the MailCluster
                      accepts it, one sent to port 25.
                    format: uint64
                    minimum: 0.0
                    nullable: true
                    type: integer
                  duration:
                    description: Measured recovery time (RTO), from an empty cluster to serving mail, such as `1m30s`.
                    nullable: true
                    type: string
                  error:
                    description: Cause of the failure and its remedy.
                    nullable: true
                    type: string
                  failures:
                    default: 0
                    description: Number of consecutive failed rehearsals, including this one.
                    format: uint32
                    minimum: 0.0
                    type: integer
                  finished:
                    description: End time.
                    format: date-time
                    type: string
                  mailboxes:
                    default: 0
                    description: Number of mailboxes restored.
                    format: uint64
                    minimum: 0.0
                    type: integer
                  messages:
                    default: 0
                    description: Number of messages restored.
                    format: uint64
                    minimum: 0.0
                    type: integer
                  queued:
                    default: 0
                    description: Number of queued messages and pending mailing list posts that were also restored. They are not delivered.
                    format: uint64
                    minimum: 0.0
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
                    minimum: 0.0
                    type: integer
                  error:
                    description: Cause of the failure and its remedy.
                    nullable: true
                    type: string
                  failures:
                    default: 0
                    description: Number of failed attempts since the last successful run.
                    format: uint32
                    minimum: 0.0
                    type: integer
                  freedBytes:
                    default: 0
                    description: Bytes freed by that run.
                    format: uint64
                    minimum: 0.0
                    type: integer
                  kept:
                    default: 0
                    description: Number of backups kept by that run.
                    format: uint32
                    minimum: 0.0
                    type: integer
                  next:
                    description: |-
                      When retention runs next, unless a backup or a change to the BackupPolicy triggers it sooner. In the past while
                      the run is waiting.
                    format: date-time
                    type: string
                  observedGeneration:
                    description: The metadata.generation of the BackupPolicy at the last retention run or attempt.
                    format: int64
                    nullable: true
                    type: integer
                  reason:
                    description: Machine-readable reason for the status.
                    nullable: true
                    type: string
                type: object
              retentionRules:
                description: 'The backups that retention keeps: spec.retention with the defaults of its omitted fields.'
                nullable: true
                type: string
              storedBytes:
                description: Bytes in the bucket that those backups referenced at that time, excluding the continuous archive.
                format: uint64
                minimum: 0.0
                nullable: true
                type: integer
              verification:
                description: The results of the last verification. The condition CopiesVerified sums them up.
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
                          description: When all its messages were last read and found right.
                          format: date-time
                          type: string
                        message:
                          description: What differs or could not be compared.
                          nullable: true
                          type: string
                        provenUntil:
                          description: The copy is proven to hold everything up to this instant.
                          format: date-time
                          type: string
                        result:
                          description: '`equal`, `differs`, or `unknown` if a part could not be compared or the next verification is overdue.'
                          type: string
                      required:
                      - copy
                      - result
                      type: object
                    type: array
                  fork:
                    description: Describes the fork of the cluster's history, if its volumes were rolled back.
                    nullable: true
                    type: string
                  next:
                    description: When the next verification is due. In the past while it waits or runs.
                    format: date-time
                    type: string
                  progress:
                    description: How far a long verification has come, for each copy that it reads. The next one continues there.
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
        - message: 'the name of a BackupPolicy is used as a label value: at most 63 lower-case letters, digits and hyphens'
          rule: self.metadata.name.size() <= 63 && self.metadata.name.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      status: {}
