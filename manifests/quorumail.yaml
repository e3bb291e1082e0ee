# Rendered from charts/quorumail by `make manifests`; not to be edited.
apiVersion: v1
kind: Namespace
metadata: {name: quorumail-system, labels: {pod-security.kubernetes.io/enforce: restricted}}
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
    app.kubernetes.io/version: "0.1.0"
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
        description: 'Backups of a MailCluster by schedule: encrypted, to a bucket
          or a volume, and so many of them kept.'
        properties:
          spec:
            description: 'Backups of a MailCluster by schedule: encrypted, to a bucket
              or a volume, and so many of them kept.'
            properties:
              bytesPerSecond:
                description: |-
                  Most bytes per second that the backup of each partition sends to the target, so that mail goes on undisturbed; a mailnode
                  backs up two at a time at most. Without it there is no limit. While much mail comes in, backups take 1 % of a processor of each mailnode in any case, and twice as much once they gave way for three hours, and again after each half hour.
                maxLength: 32
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: must be a size such as 500M or 10Gi
                  rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}(Ti|T)|[0-9]{1,3}(Pi|P))$')
                - message: bytesPerSecond must be greater than zero, as in 20Mi
                  rule: self.matches('[1-9]')
              clusterRef:
                description: The MailCluster; may be left out where the namespace
                  has exactly one. Cannot be changed.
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
                  Ships what is committed to the target between backups, so that any instant can be restored (MailRestore.spec.pointInTime),
                  as far back as `keep` says. It goes on while spec.suspend is true. Without it only backups can be restored.
                nullable: true
                properties:
                  keep:
                    default: 30d
                    description: |-
                      How far back any instant can be restored; of older ones only the backups are left. Retention also leaves the backups that this
                      takes, up to ten, and the archive in the target reaches back for up to a quarter longer.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,5}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    - message: continuous.keep must be longer than nothing, as in
                        30d
                      rule: self.matches('[1-9]')
                  maxLag:
                    default: 1m
                    description: |-
                      Within what time what is committed is in the target: so much mail is lost at most with everything else (RPO). From 2s to
                      24h.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,5}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    - message: continuous.maxLag must be between 2s and 24h, as in
                        1m
                      rule: self == '1d' || (self.matches('^([0-9]{1,5}h)?([0-9]{1,5}m)?([0-9]{1,5}s)?$')
                        && duration(self) >= duration('2s') && duration(self) <= duration('24h'))
                type: object
              deadline:
                default: 6h
                description: A backup that takes longer is ended, so that it does
                  not hold up the next.
                maxLength: 32
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: must be a duration such as 90s, 1h30m or 5d
                  rule: self.matches('^([0-9]{1,5}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                - message: deadline must be longer than nothing, as in 6h
                  rule: self.matches('[1-9]')
              encryptionKeySecretRef:
                description: 'The key that backups are encrypted with. Without it
                  nobody can read them: keep a copy away from this cluster.'
                properties:
                  key:
                    default: key
                    description: |-
                      Key within the Secret. Its value is 32 random bytes, as they are or in base64 or hex, or a passphrase of at least 20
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
                  Every backup holds the MailCluster and what belongs to it in all namespaces, so that it can be applied again. With
                  true it holds the Secrets as well that this refers to, of each the keys that Quorumail reads: passwords, certificates,
                  credentials of buckets, relays and registries; of other namespaces those alone that the operator made there. Never in it: keys that
                  backups are encrypted with. Whoever has the bucket and the key can read all of it, and so can whoever may write a
                  BackupPolicy with a bucket and key of their own.
                type: boolean
              rehearsal:
                description: Proves by schedule that the newest backup can be restored.
                  Without it nothing is rehearsed.
                nullable: true
                properties:
                  deadline:
                    default: 6h
                    description: A rehearsal that takes longer is ended and has failed.
                      What may be restored within this time is what it proves.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,5}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    - message: rehearsal.deadline must be longer than nothing, as
                        in 6h
                      rule: self.matches('[1-9]')
                  schedule:
                    description: |-
                      When, as a cron expression like that of backups, in the same time zone. The first one is made as soon as there is a
                      backup; one that failed is made again after an hour, then after two, four and so on up to sixteen.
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
                  Which backups of this BackupPolicy are kept, those of MailBackups that people made for it among them; the others are
                  deleted after each backup that succeeds, once a day and when this is changed. One that any of the fields wants is kept.
                  While spec.suspend is true nothing is deleted but after a backup that a person makes.
                properties:
                  daily:
                    default: 7
                    description: The last one of each of so many days that have one.
                    format: uint32
                    maximum: 1000
                    minimum: 0
                    type: integer
                  last:
                    default: 3
                    description: The last so many.
                    format: uint32
                    maximum: 1000
                    minimum: 0
                    type: integer
                  monthly:
                    default: 12
                    description: Likewise of months.
                    format: uint32
                    maximum: 1000
                    minimum: 0
                    type: integer
                  weekly:
                    default: 5
                    description: Likewise of weeks, which begin on Monday.
                    format: uint32
                    maximum: 1000
                    minimum: 0
                    type: integer
                  yearly:
                    default: 0
                    description: Likewise of years.
                    format: uint32
                    maximum: 1000
                    minimum: 0
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: 'retention must keep something: set one of its fields above
                    0'
                  rule: self.last + self.daily + self.weekly + self.monthly + self.yearly
                    > 0
              schedule:
                description: |-
                  When backups are made, as a cron expression: minute, hour, day of month, month, day of week, as in `0 3 * * *`, or
                  one of `@hourly`, `@daily`, `@weekly`, `@monthly`, `@yearly`. The first backup is made at once. One that was missed is
                  made as soon as it can be, once. A run that is due while another one is under way waits for it.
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
                description: No backups are made and none are rehearsed by schedule
                  while it is true. Those that exist are kept.
                type: boolean
              target:
                description: Where backups are kept.
                properties:
                  s3:
                    description: A bucket of any S3 service.
                    nullable: true
                    properties:
                      bucket:
                        description: The bucket; it must exist.
                        maxLength: 255
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: 's3.bucket must be the name of a bucket: letters,
                            digits, dots, hyphens'
                          rule: self.matches('^[A-Za-z0-9][A-Za-z0-9._-]*$')
                      caSecretRef:
                        description: |-
                          Secret with the key `ca.crt`: the authorities, in PEM, that sign the service's certificate. Without it those that the
                          image knows.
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
                        description: Secret with the keys `accessKeyId` and `secretAccessKey`.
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
                          URL of the service, as in `https://s3.example.org`. Operator and mailnodes must reach it. Without https mail is still
                          encrypted, and names of objects are not.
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
                          Whether the bucket is part of the path (`https://s3.example.org/bucket`), as most services of one's own want it, or
                          of the host name (`https://bucket.s3.example.org`).
                        type: boolean
                      prefix:
                        description: 'Before the names of all objects: several repositories
                          may share a bucket. One prefix belongs to one MailCluster.'
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: s3.prefix must be a path such as mail/backups
                          rule: self == '' || self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*/?$')
                            && !self.matches('(^|/)[.][.]?(/|$)')
                      region:
                        default: us-east-1
                        description: Region; many services take any.
                        maxLength: 63
                        minLength: 1
                        type: string
                    required:
                    - bucket
                    - credentialsSecretRef
                    - endpoint
                    type: object
                  volume:
                    description: |-
                      A volume of this Kubernetes cluster, which the operator runs a small S3 service on. It goes with the cluster when that is
                      lost: where there is a bucket elsewhere, use that.
                    nullable: true
                    properties:
                      claimName:
                        description: |-
                          A PersistentVolumeClaim in the same namespace that one pod can mount and write to, and that nothing else uses. Backups
                          lie in its directory `backups`; those that are there already can be restored.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      size:
                        description: |-
                          Size of the claim that is made, named after the BackupPolicy with `-backup-volume` behind it; one that is there is taken
                          over. It can be raised where the storage class lets claims grow.
                        maxLength: 32
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be a size such as 500M or 10Gi
                          rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}(Ti|T)|[0-9]{1,3}(Pi|P))$')
                        - message: volume.size must be greater than zero, as in 50Gi
                          rule: self.matches('[1-9]')
                      storageClassName:
                        description: StorageClass of the claim that is made; without
                          it the cluster's default. Cannot be changed.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: volume needs exactly one of size and claimName
                      rule: has(self.size) != has(self.claimName)
                    - message: 'volume.storageClassName belongs to volume.size, since
                        a claim that is there has its class: leave it out beside volume.claimName'
                      rule: '!has(self.storageClassName) || has(self.size)'
                    - message: 'volume.storageClassName cannot be changed, since Kubernetes
                        does not move volumes between classes: make another BackupPolicy'
                      rule: '!has(self.size) || !has(oldSelf.size) || (has(self.storageClassName)
                        == has(oldSelf.storageClassName) && (!has(self.storageClassName)
                        || self.storageClassName == oldSelf.storageClassName))'
                type: object
                x-kubernetes-validations:
                - message: target needs exactly one of s3 and volume
                  rule: has(self.s3) != has(self.volume)
                - message: 'target cannot be changed from s3 to volume or back: make
                    another BackupPolicy, and delete this one once the other has backups
                    enough'
                  rule: has(self.volume) == has(oldSelf.volume)
              timeZone:
                default: UTC
                description: |-
                  Time zone of both schedules and of retention, as in `Europe/Berlin`. A time that the clocks jump over is made up for right
                  after the jump; one that they pass twice counts once.
                maxLength: 64
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: timeZone must be a name of the time zone database, as in
                    Europe/Berlin
                  rule: self.matches('^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$')
            required:
            - encryptionKeySecretRef
            - schedule
            - target
            type: object
            x-kubernetes-validations:
            - message: 'clusterRef cannot be changed: make another BackupPolicy, with
                a prefix of its own, for the other MailCluster'
              rule: has(self.clusterRef) == has(oldSelf.clusterRef) && (!has(self.clusterRef)
                || self.clusterRef.name == oldSelf.clusterRef.name)
          status:
            default:
              observedGeneration: -1
            description: What was observed of a BackupPolicy.
            nullable: true
            properties:
              active:
                description: The MailBackup that is under way.
                nullable: true
                type: string
              archiveBytes:
                description: Bytes in the bucket that the continuous archive takes,
                  as found at most five minutes ago. Only with spec.continuous.
                format: uint64
                minimum: 0
                nullable: true
                type: integer
              archiveLag:
                description: |-
                  How old what is surely in the bucket is, as in `12s`: so much mail would be lost now with the MailCluster (RPO). Only with
                  spec.continuous.
                nullable: true
                type: string
              backups:
                description: Number of backups of this BackupPolicy found in the bucket
                  after retention was last applied.
                format: uint32
                minimum: 0
                nullable: true
                type: integer
              conditions:
                description: |-
                  Ready: backups are made and removed as asked. LastBackupSucceeded: how the last run ended; Unknown before the first
                  has. ArchivingHealthy: the continuous archive goes on and is in time; only with spec.continuous.
                  RehearsalSucceeded: how the last rehearsal ended, and that none is overdue; only with spec.rehearsal. Paused: by
                  annotation.
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Why, and what to do, for people.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this was observed
                        for.
                      format: int64
                      type: integer
                    reason:
                      description: Why, in one word for programs.
                      type: string
                    status:
                      description: Whether it holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Which condition. In every kind Stalled is there
                        while the object is not as asked and only people can mend
                        that.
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
                description: 'How long that one took, as in `1m30s`: the time to recover
                  (RTO) that is proven.'
                nullable: true
                type: string
              lastRehearsedTime:
                description: When the last rehearsal that succeeded was finished.
                format: date-time
                type: string
              lastScheduleTime:
                description: The last instant of the schedule for which a backup was
                  begun.
                format: date-time
                type: string
              lastSuccessfulTime:
                description: 'When the last backup that succeeded was finished: it
                  is in the bucket and was read back.'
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
                description: The metadata.generation that the status was observed
                  for.
                format: int64
                nullable: true
                type: integer
              recoveryWindow:
                description: |-
                  Between which instants there are backups, as found in the bucket; with spec.continuous, the newest stretch of time any
                  instant of which can be restored, as found at most five minutes ago.
                nullable: true
                properties:
                  earliest:
                    description: 'Its beginning: when the oldest backup was begun,
                      or from when on any instant can be restored.'
                    format: date-time
                    type: string
                  latest:
                    description: 'Its end: when the newest backup was begun, or up
                      to when everything is archived. Mail that came since is in neither.'
                    format: date-time
                    type: string
                required:
                - earliest
                - latest
                type: object
              rehearsal:
                description: The last rehearsal, or the one that is under way.
                nullable: true
                properties:
                  attempts:
                    default: 0
                    description: 'How often it was begun: an operator that is replaced
                      begins it again.'
                    format: uint32
                    minimum: 0
                    type: integer
                  backup:
                    description: The backup that is restored, by its name in the bucket.
                    nullable: true
                    type: string
                  bytes:
                    default: 0
                    description: Sum of their sizes.
                    format: uint64
                    minimum: 0
                    type: integer
                  compared:
                    default: 0
                    description: Messages that were read back and have the content,
                      flags and date that the backup has.
                    format: uint64
                    minimum: 0
                    type: integer
                  deliveryMillis:
                    description: |-
                      Milliseconds until a message that was sent there could be read: one by submission, and one from outside where the MailCluster takes
                      those by port 25; the longer time.
                    format: uint64
                    minimum: 0
                    nullable: true
                    type: integer
                  duration:
                    description: 'How long it took from nothing to mail that is served
                      again, as in `1m30s`: the time to recover (RTO), as measured.'
                    nullable: true
                    type: string
                  error:
                    description: Why it failed, and what to do.
                    nullable: true
                    type: string
                  failures:
                    default: 0
                    description: Rehearsals that failed one after the other, this
                      one among them.
                    format: uint32
                    minimum: 0
                    type: integer
                  finished:
                    description: When it ended.
                    format: date-time
                    type: string
                  mailboxes:
                    default: 0
                    description: Mailboxes that were restored.
                    format: uint64
                    minimum: 0
                    type: integer
                  messages:
                    default: 0
                    description: Messages that were restored.
                    format: uint64
                    minimum: 0
                    type: integer
                  queued:
                    default: 0
                    description: Messages that were queued, or on their way to a mailing
                      list, and were restored and compared as well. They are held
                      there.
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
                    description: When it was begun.
                    format: date-time
                    type: string
                required:
                - result
                type: object
              retention:
                description: What retention did when it was last applied, and why
                  it could not be applied since.
                nullable: true
                properties:
                  applied:
                    description: When it was last applied.
                    format: date-time
                    type: string
                  deleted:
                    default: 0
                    description: Backups that it deleted then.
                    format: uint32
                    minimum: 0
                    type: integer
                  error:
                    description: Why, and what to do.
                    nullable: true
                    type: string
                  failures:
                    default: 0
                    description: How often it was tried since and could not be applied.
                    format: uint32
                    minimum: 0
                    type: integer
                  freedBytes:
                    default: 0
                    description: Bytes that were given back then.
                    format: uint64
                    minimum: 0
                    type: integer
                  kept:
                    default: 0
                    description: Backups that it kept then.
                    format: uint32
                    minimum: 0
                    type: integer
                  next:
                    description: When it is applied again, unless a backup or a change
                      of the BackupPolicy has it applied sooner; in the past while
                      it waits.
                    format: date-time
                    type: string
                  observedGeneration:
                    description: The metadata.generation of the BackupPolicy that
                      it was applied for, or tried for since.
                    format: int64
                    nullable: true
                    type: integer
                  reason:
                    description: Why, in one word for programs.
                    nullable: true
                    type: string
                type: object
              storedBytes:
                description: Bytes in the bucket that they refer to, as found then;
                  without the continuous archive.
                format: uint64
                minimum: 0
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: BackupPolicy
        type: object
        x-kubernetes-validations:
        - message: 'the name of a BackupPolicy becomes a label: at most 63 lower-case
            letters, digits and hyphens'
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
        description: One backup. A BackupPolicy makes one at each instant of its schedule;
          one that a person makes is run at once. Deleting a MailBackup ends it when
          it is under way and takes nothing out of the bucket.
        properties:
          spec:
            description: One backup. A BackupPolicy makes one at each instant of its
              schedule; one that a person makes is run at once.
            properties:
              policyRef:
                description: The BackupPolicy that says which MailCluster is backed
                  up, to where and with which key. Cannot be changed.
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
            - message: 'spec cannot be changed: make another MailBackup'
              rule: self == oldSelf
          status:
            default:
              observedGeneration: -1
            description: What was observed of a MailBackup.
            nullable: true
            properties:
              attempts:
                default: 0
                description: 'How often it was begun: an operator that is replaced
                  begins the run again.'
                format: uint32
                minimum: 0
                type: integer
              bytes:
                description: Sum of their sizes.
                format: uint64
                minimum: 0
                nullable: true
                type: integer
              conditions:
                description: 'Ready: the backup is in the bucket and can be restored.
                  Paused: by annotation.'
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Why, and what to do, for people.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this was observed
                        for.
                      format: int64
                      type: integer
                    reason:
                      description: Why, in one word for programs.
                      type: string
                    status:
                      description: Whether it holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Which condition. In every kind Stalled is there
                        while the object is not as asked and only people can mend
                        that.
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
                description: Why it failed, and what to do.
                nullable: true
                type: string
              finished:
                description: When it ended.
                format: date-time
                type: string
              id:
                description: Its name in the bucket.
                nullable: true
                type: string
              messages:
                description: Messages in it.
                format: uint64
                minimum: 0
                nullable: true
                type: integer
              observedGeneration:
                description: The metadata.generation that the status was observed
                  for.
                format: int64
                nullable: true
                type: integer
              partitions:
                description: Partitions in it; while it is under way, those that are
                  done.
                format: uint32
                minimum: 0
                nullable: true
                type: integer
              phase:
                default: Pending
                description: How far it is.
                enum:
                - Pending
                - Running
                - Succeeded
                - Failed
                type: string
              resources:
                description: 'The Kubernetes resources in it: `quorumail backup show
                  ID --resources` prints them.'
                nullable: true
                properties:
                  leftOut:
                    description: What should be in it and is not, and why.
                    nullable: true
                    type: string
                  objects:
                    default: 0
                    description: The MailCluster and what belongs to it in all namespaces.
                    format: uint32
                    minimum: 0
                    type: integer
                  secrets:
                    default: 0
                    description: Secrets that they refer to; none without spec.includeSecrets
                      of the BackupPolicy.
                    format: uint32
                    minimum: 0
                    type: integer
                type: object
              started:
                description: When it was begun.
                format: date-time
                type: string
              uploadedBytes:
                description: 'Bytes that had to be sent: what earlier backups hold
                  is not sent again.'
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
        description: 'An account: an address that receives mail, and a person or program
          that logs in with it.'
        properties:
          spec:
            description: 'An account: an address that receives mail, and a person
              or program that logs in with it.'
            properties:
              address:
                description: |-
                  The address in lower case, which is also the login name. Its domain must be a MailDomain of the same cluster.
                  Cannot be changed.
                maxLength: 318
                minLength: 3
                type: string
                x-kubernetes-validations:
                - message: address must be local-part@domain in lower case and ASCII,
                    as in alice@example.org, with an international domain as xn--bcher-kva.example
                  rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                    && self.indexOf('@') <= 64 && self.size() - self.indexOf('@')
                    <= 254
                - message: 'address cannot be changed: make a new Mailbox, or add
                    an alias'
                  rule: self == oldSelf
              aliases:
                description: Other addresses in lower case, in domains of the same
                  cluster, whose mail comes here.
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
              clusterRef:
                description: The MailCluster; may be left out where the namespace
                  has exactly one. Cannot be changed.
                nullable: true
                properties:
                  name:
                    description: Name of the MailCluster.
                    maxLength: 63
                    minLength: 1
                    type: string
                  namespace:
                    description: 'Its namespace, where that is another one: it must
                      name the namespace of this object in spec.allowedNamespaces.'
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
                  What happens to the mail when this Mailbox is deleted. Retain: it is kept for gracePeriod; a Mailbox with the same
                  address made in that time gets it back. Delete: it is purged at once.
                enum:
                - Retain
                - Delete
                type: string
              displayName:
                description: Name of the person, for people.
                maxLength: 256
                nullable: true
                type: string
              forwarding:
                description: Sends the mail that arrives here on to others. Reports
                  on mail that could not be delivered stay here.
                nullable: true
                properties:
                  keepCopy:
                    default: true
                    description: Whether what is sent on stays in this mailbox as
                      well.
                    type: boolean
                  to:
                    description: Addresses in lower case, here or elsewhere, each
                      once.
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
                    - message: forwarding.to must name each address once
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
                  rule: self.matches('^([0-9]{1,5}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
              passwordSecretRef:
                description: |-
                  Secret with the password: as it is, or as an argon2, sha512-crypt or bcrypt hash. A changed Secret takes effect
                  within seconds. Without it the operator makes Secret `<name>-credentials` with keys `address` and `password`.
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
                description: What the mailbox may do.
                properties:
                  login:
                    default: true
                    description: It may log in to read.
                    type: boolean
                  receive:
                    default: true
                    description: Mail for it is accepted.
                    type: boolean
                  send:
                    default: true
                    description: It may submit mail.
                    type: boolean
                type: object
              quota:
                description: Limits; without them those of `defaultQuota` of the MailDomain,
                  and `{}` means none.
                nullable: true
                properties:
                  messages:
                    description: Number of messages.
                    format: uint32
                    maximum: 4294967295
                    minimum: 1
                    nullable: true
                    type: integer
                  storage:
                    description: Sum of the sizes of all messages.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a size such as 500M or 10Gi
                      rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}(Ti|T)|[0-9]{1,3}(Pi|P))$')
                    - message: quota.storage must be greater than zero, as in 1Gi;
                        leave it out for no limit
                      rule: self.matches('[1-9]')
                type: object
              suspended:
                default: false
                description: A suspended mailbox keeps receiving mail; nobody can
                  log in to it or send from it.
                type: boolean
            required:
            - address
            type: object
            x-kubernetes-validations:
            - message: 'clusterRef cannot be changed: delete the Mailbox and make
                it anew at the other MailCluster'
              rule: has(self.clusterRef) == has(oldSelf.clusterRef) && (!has(self.clusterRef)
                || self.clusterRef == oldSelf.clusterRef)
            - message: 'an address cannot be its own alias: leave it out of aliases'
              rule: '!has(self.aliases) || !(self.address in self.aliases)'
            - message: 'a mailbox cannot forward to itself: leave its address out
                of forwarding.to, and set forwarding.keepCopy to keep its mail'
              rule: '!has(self.forwarding) || !(self.address in self.forwarding.to)'
          status:
            default:
              observedGeneration: -1
            description: What was observed of a Mailbox.
            nullable: true
            properties:
              conditions:
                description: |-
                  Ready: the mailnodes confirmed the account as it is asked. NearQuota: more than nine tenths of the quota are used.
                  Degraded: there while `forwarding` names an address of the cluster's own that nobody has. Paused: by annotation.
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Why, and what to do, for people.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this was observed
                        for.
                      format: int64
                      type: integer
                    reason:
                      description: Why, in one word for programs.
                      type: string
                    status:
                      description: Whether it holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Which condition. In every kind Stalled is there
                        while the object is not as asked and only people can mend
                        that.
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
                description: Secret that the operator made for the password; absent
                  once passwordSecretRef has taken its place.
                nullable: true
                type: string
              observedGeneration:
                description: The metadata.generation that the status was observed
                  for.
                format: int64
                nullable: true
                type: integer
              partition:
                description: Partition that its mail lives in.
                format: uint32
                minimum: 0
                nullable: true
                type: integer
              usage:
                description: What the mailbox uses, as last told by the mailnodes.
                nullable: true
                properties:
                  bytes:
                    description: Sum of the sizes of all messages.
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
        description: A cluster of mailnodes that replicate the mail of its domains
          among themselves.
        properties:
          spec:
            description: A cluster of mailnodes that replicate the mail of its domains
              among themselves.
            properties:
              allowedNamespaces:
                description: |-
                  Namespaces whose MailDomains, Mailboxes and MailingLists may use this MailCluster, besides its own; `"*"` alone means every
                  namespace. What a namespace has stays as it is when it is taken off, and no wish of it is carried out any more but
                  deletion.
                items:
                  maxLength: 63
                  minLength: 1
                  type: string
                maxItems: 1024
                type: array
                x-kubernetes-list-type: set
                x-kubernetes-validations:
                - message: allowedNamespaces must be names of namespaces, or "*" for
                    every namespace
                  rule: self.all(n, n == '*' || n.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?$'))
                - message: 'allowedNamespaces: "*" means every namespace; list nothing
                    beside it'
                  rule: '!(''*'' in self) || self.size() == 1'
              deletedMail:
                description: 'For how long deleted mail can be brought back with `quorumail
                  mailbox undelete`. Without it: 14 days.'
                nullable: true
                properties:
                  keep:
                    description: |-
                      A message that a client expunged, or that went with its folder, is kept for so long, as in 14d; of one mailbox at most
                      100,000 messages and 16Gi, which count towards no quota. 0s: deleted mail is gone within seconds. A change restarts
                      the mailnodes one by one.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,5}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                required:
                - keep
                type: object
              hostname:
                description: |-
                  The name that the mailnodes greet with and that clients connect to, as in `mail.example.org`. Without it:
                  `<name>.<namespace>.svc`, which others do not find: no DNS record of a domain names a host then.
                maxLength: 253
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: hostname must be a host name in lower case, as in mail.example.org
                  rule: self.matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
              image:
                description: Container image of the mailnodes. Without it the operator's
                  own version is used.
                maxLength: 512
                minLength: 1
                nullable: true
                type: string
              imagePullSecrets:
                description: |-
                  Secrets of type kubernetes.io/dockerconfigjson in the same namespace, with which images are pulled from a private registry: for
                  the mailnodes, and for the pods that serve volumes with their backups.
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
                description: What else the operator looks at.
                nullable: true
                properties:
                  blockLists:
                    description: |-
                      DNS block lists (RFC 5782) that are asked once an hour whether the addresses that mail leaves from stand on them. What they
                      say is the condition BlockListed, a metric and an alert. Without it nobody is asked.
                    nullable: true
                    properties:
                      addresses:
                        description: Addresses that mail leaves from. Without them
                          those of `hostname` are meant.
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
                        description: Their zones, as in `zen.spamhaus.org`. Read their
                          terms; many do not answer the name servers of large providers.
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
                type: object
              networkPolicy:
                description: Who reaches the mailnodes through the network.
                nullable: true
                properties:
                  adminFrom:
                    description: |-
                      Namespaces, by their labels, whose pods reach the port of administration as well; whoever does still needs a certificate. Not
                      needed for `quorumail` through the API server.
                    properties:
                      matchExpressions:
                        description: Further requirements; an object must meet all.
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
                              description: For In and NotIn.
                              items:
                                type: string
                              maxItems: 256
                              type: array
                          required:
                          - key
                          - operator
                          type: object
                          x-kubernetes-validations:
                          - message: In and NotIn must have values, and Exists and
                              DoesNotExist none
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
                      The operator makes a NetworkPolicy: everybody reaches the ports for mail and HTTPS, the cluster's own pods those of their
                      peers, the operator that of administration. Needs a network that enforces NetworkPolicies.
                    type: boolean
                  metricsFrom:
                    description: 'Namespaces, by their labels, whose pods reach the
                      metrics as well, as `kubernetes.io/metadata.name: monitoring`;
                      `{}` means all.'
                    properties:
                      matchExpressions:
                        description: Further requirements; an object must meet all.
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
                              description: For In and NotIn.
                              items:
                                type: string
                              maxItems: 256
                              type: array
                          required:
                          - key
                          - operator
                          type: object
                          x-kubernetes-validations:
                          - message: In and NotIn must have values, and Exists and
                              DoesNotExist none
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
                  Number of mailnodes: 1, 3, 5, 7 or 9. Every message is on a majority of the three replicas of its partition before
                  it is acknowledged. It can be changed at any time: replicas move while mail flows, and nodes that are not wanted any
                  more go when nothing is left on them. Their volumes are kept or deleted by storage.deletionPolicy.
                format: uint32
                minimum: 0
                type: integer
                x-kubernetes-validations:
                - message: 'nodes must be 1, 3, 5, 7 or 9: an even number survives
                    no more losses than the odd number below it'
                  rule: self in [1, 3, 5, 7, 9]
              partitions:
                default: 16
                description: Number of partitions that mailboxes and queues are spread
                  over, 1 to 256. Cannot be changed yet.
                format: uint32
                minimum: 0
                type: integer
                x-kubernetes-validations:
                - message: partitions must be between 1 and 256
                  rule: self >= 1 && self <= 256
                - message: 'partitions cannot be changed yet: make a new MailCluster
                    with the other number'
                  rule: self == oldSelf
              resources:
                description: CPU and memory of each mailnode. Without requests, 100m
                  CPU and 256Mi memory are requested.
                properties:
                  limits:
                    additionalProperties:
                      pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                      x-kubernetes-int-or-string: true
                    description: What a pod may at most use.
                    type: object
                  requests:
                    additionalProperties:
                      pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                      x-kubernetes-int-or-string: true
                    description: 'What a pod is promised, as `cpu: 500m`, `memory:
                      512Mi`.'
                    type: object
                type: object
              scheduling:
                default: {}
                description: Where mailnodes run.
                properties:
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a Kubernetes node must have.
                    type: object
                  spread:
                    description: |-
                      Label of Kubernetes nodes, as `kubernetes.io/hostname`, over whose values mailnodes must be spread evenly: a pod
                      that cannot be placed so waits. Without it they are spread over hosts and zones as well as it goes.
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
                  externalTrafficPolicy:
                    description: Where traffic from outside may go.
                    enum:
                    - Cluster
                    - Local
                    nullable: true
                    type: string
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
              smtp:
                default:
                  dmarc: Monitor
                  maxMessageSize: 25Mi
                description: How mail is accepted and sent on.
                properties:
                  dmarc:
                    default: Monitor
                    description: |-
                      Whether mail from other systems is checked with SPF, DKIM and DMARC, which is told in Authentication-Results, and what is
                      done when it fails DMARC although the domain of its author asks for refusal (`p=reject`). Needs name servers that
                      answer; while they do not, mail is taken. A change restarts the mailnodes one by one.
                    enum:
                    - None
                    - Monitor
                    - Enforce
                    type: string
                  maxMessageSize:
                    default: 25Mi
                    description: 'Larger messages are refused. At most 64Mi: a message
                      is held in memory while it is taken in.'
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a size such as 500M or 10Gi
                      rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}(Ti|T)|[0-9]{1,3}(Pi|P))$')
                    - message: smtp.maxMessageSize must be between 64Ki and 64Mi
                      rule: '!isQuantity(self) || (quantity(self).compareTo(quantity(''64Ki''))
                        >= 0 && quantity(self).compareTo(quantity(''64Mi'')) <= 0)'
                  relay:
                    description: Sends all mail for other systems through this server.
                      Without it mail goes to the recipients' MX hosts.
                    nullable: true
                    properties:
                      host:
                        description: Host name or IP address.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: smtp.relay.host must be a host name or an IP address,
                            as in relay.example.org; its port has a field of its own
                          rule: isIP(self) || self.lowerAscii().matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                      port:
                        default: 25
                        description: Port.
                        format: uint16
                        maximum: 65535
                        minimum: 1
                        type: integer
                      secretRef:
                        description: Secret with keys `username` and `password` to
                          log in to the relay with.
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
                        description: Whether STARTTLS is used. With secretRef, the
                          password is sent only once TLS is on.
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
                  retry:
                    description: How long and how often delivery is tried.
                    nullable: true
                    properties:
                      giveUpAfter:
                        description: 'A message that could not be delivered for this
                          long is returned to its sender. Without it: 5d.'
                        maxLength: 32
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration such as 90s, 1h30m or 5d
                          rule: self.matches('^([0-9]{1,5}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                      initial:
                        description: 'Time until the second attempt; later waits double.
                          Without it: 1m.'
                        maxLength: 32
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration such as 90s, 1h30m or 5d
                          rule: self.matches('^([0-9]{1,5}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                      max:
                        description: 'Longest wait between attempts. Without it: 1h.'
                        maxLength: 32
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration such as 90s, 1h30m or 5d
                          rule: self.matches('^([0-9]{1,5}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    type: object
                type: object
              storage:
                default:
                  deletionPolicy: Retain
                  size: 10Gi
                description: Volumes of the mailnodes.
                properties:
                  deletionPolicy:
                    default: Retain
                    description: Whether the volumes outlive the MailCluster (Retain)
                      or go with it, and all mail with them (Delete).
                    enum:
                    - Retain
                    - Delete
                    type: string
                  size:
                    default: 10Gi
                    description: Size of each node's volume. It can grow, in place
                      where the StorageClass allows it, and never shrinks.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a size such as 500M or 10Gi
                      rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}(Ti|T)|[0-9]{1,3}(Pi|P))$')
                    - message: storage.size must be greater than zero, as in 10Gi
                      rule: self.matches('[1-9]')
                    - message: 'storage.size cannot shrink, since Kubernetes makes
                        no volume smaller: make a new MailCluster with the other size,
                        and bring the mail there by a backup'
                      rule: '!isQuantity(self) || !isQuantity(oldSelf) || quantity(self).compareTo(quantity(oldSelf))
                        >= 0'
                  storageClassName:
                    description: StorageClass of the volumes; without it the cluster's
                      default. Cannot be changed.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: 'storageClassName cannot be changed, since Kubernetes
                        does not move volumes between classes: make a new MailCluster,
                        and bring the mail there by a backup'
                      rule: self == oldSelf
                type: object
                x-kubernetes-validations:
                - message: 'storageClassName cannot be changed, since Kubernetes does
                    not move volumes between classes: make a new MailCluster, and
                    bring the mail there by a backup'
                  rule: has(self.storageClassName) == has(oldSelf.storageClassName)
              tls:
                description: 'The certificate for SMTP and IMAP clients. Without it:
                  `selfSigned`.'
                properties:
                  issuerRef:
                    description: |-
                      This issuer of cert-manager makes and renews the certificate: the operator asks for it with a Certificate `<name>-tls`, and
                      it is in the Secret of that name. It is for `hostname`; without one, for the names of the Service. A renewed certificate is
                      taken up without a restart.
                    nullable: true
                    properties:
                      group:
                        default: cert-manager.io
                        description: API group of its kind; another one for an external
                          issuer.
                        maxLength: 253
                        minLength: 1
                        type: string
                      kind:
                        default: Issuer
                        description: Issuer, in the same namespace, or ClusterIssuer.
                          External issuers have kinds of their own.
                        maxLength: 63
                        minLength: 1
                        type: string
                      name:
                        description: Its name.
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
                      A renewed certificate is taken up without a restart.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  selfSigned:
                    description: The operator makes and renews a self-signed certificate
                      for the hostname in Secret `<name>-tls`.
                    nullable: true
                    type: object
                type: object
                x-kubernetes-validations:
                - message: tls needs exactly one of secretName, selfSigned and issuerRef;
                    write null for the one that was there before
                  rule: '[has(self.secretName), has(self.selfSigned), has(self.issuerRef)].filter(given,
                    given).size() == 1'
              update:
                description: How mailnodes are replaced when their image, resources
                  or configuration change.
                nullable: true
                properties:
                  progressDeadline:
                    description: |-
                      A new pod that is not ready after so long is given up: the pods go back to what they were before. At least 10s; without
                      it: 10m. Pulling the image and reading the journal must fit in.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,5}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                type: object
            type: object
          status:
            default:
              observedGeneration: -1
            description: What was observed of a MailCluster.
            nullable: true
            properties:
              conditions:
                description: |-
                  Ready: a majority of mailnodes answers and every partition has a leader. Progressing: pods are being made or
                  replaced; UpdatePaused says what an update waits for. Degraded: less redundancy than asked, an update that failed
                  (UpdateFailed), or a change that cannot be made, as without a Secret that the spec names. ReplicasApart: no partition has
                  most of its replicas on one Kubernetes node, whose loss would stop it. CertificateReady, with tls.issuerRef: what
                  cert-manager says of the certificate. Paused: by annotation.
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Why, and what to do, for people.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this was observed
                        for.
                      format: int64
                      type: integer
                    reason:
                      description: Why, in one word for programs.
                      type: string
                    status:
                      description: Whether it holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Which condition. In every kind Stalled is there
                        while the object is not as asked and only people can mend
                        that.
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
                description: Where clients connect.
                nullable: true
                properties:
                  external:
                    description: Addresses that a load balancer gave to the Service.
                    items:
                      type: string
                    type: array
                  imaps:
                    description: IMAP with TLS from the start.
                    type: string
                  smtp:
                    description: SMTP for other mail servers.
                    type: string
                  submissions:
                    description: Submission with TLS from the start.
                    type: string
                required:
                - imaps
                - smtp
                - submissions
                type: object
              nodes:
                description: Each mailnode.
                items:
                  description: One mailnode.
                  properties:
                    leaving:
                      default: false
                      description: Whether its replicas are moving to other nodes,
                        for it to be taken out.
                      type: boolean
                    name:
                      description: Name of its pod.
                      type: string
                    node:
                      description: Kubernetes node that it runs on.
                      nullable: true
                      type: string
                    ready:
                      description: Whether the mailnode says that it is ready.
                      type: boolean
                    replicas:
                      default: 0
                      description: Partitions of which it holds a replica.
                      format: uint32
                      minimum: 0
                      type: integer
                    targetReplicas:
                      default: 0
                      description: Partitions of which it is to hold one.
                      format: uint32
                      minimum: 0
                      type: integer
                    version:
                      description: Its version.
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
                description: The metadata.generation that the status was observed
                  for.
                format: int64
                nullable: true
                type: integer
              partitions:
                description: The partitions, as told by the mailnodes.
                nullable: true
                properties:
                  available:
                    description: 'With a leader: mail can be read and written.'
                    format: uint32
                    minimum: 0
                    type: integer
                  leaderless:
                    description: 'Without a leader: mail in them can be neither read
                      nor written for now.'
                    format: uint32
                    minimum: 0
                    type: integer
                  moving:
                    default: 0
                    description: Groups whose members are being changed, or are to
                      be, because the number of nodes was.
                    format: uint32
                    minimum: 0
                    type: integer
                  total:
                    description: All of them.
                    format: uint32
                    minimum: 0
                    type: integer
                  underReplicated:
                    description: With fewer replicas in step than they should have.
                    format: uint32
                    minimum: 0
                    type: integer
                required:
                - available
                - leaderless
                - total
                - underReplicated
                type: object
              readyNodes:
                default: 0
                description: Number of mailnodes that say they are ready.
                format: uint32
                minimum: 0
                type: integer
              restoredTime:
                description: When everything had come back from a backup for the first
                  time. Later restores leave passwords alone that were made since.
                format: date-time
                type: string
              updatedNodes:
                default: 0
                description: Number of pods that are as the spec asks; after an update
                  was taken back, of those before it.
                format: uint32
                minimum: 0
                type: integer
              version:
                description: Version of the mailnodes; the lowest where they differ.
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: MailCluster
        type: object
        x-kubernetes-validations:
        - message: 'the name of a MailCluster becomes the name of Services: at most
            40 lower-case letters, digits and hyphens, starting with a letter'
          rule: self.metadata.name.size() <= 40 && self.metadata.name.matches('^[a-z]([a-z0-9-]*[a-z0-9])?$')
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
                  Other domains whose addresses mean the same mailboxes: with alias `example.com`, mail for `alice@example.com`
                  reaches `alice@example.org`.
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
              catchAll:
                description: |-
                  Address of a mailbox that takes the mail for unknown addresses of the domain. Without it, and as long as there is no such
                  mailbox, they are refused.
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
                description: The MailCluster; may be left out where the namespace
                  has exactly one. Cannot be changed.
                nullable: true
                properties:
                  name:
                    description: Name of the MailCluster.
                    maxLength: 63
                    minLength: 1
                    type: string
                  namespace:
                    description: 'Its namespace, where that is another one: it must
                      name the namespace of this object in spec.allowedNamespaces.'
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - name
                type: object
              defaultQuota:
                description: Limits of each mailbox of the domain whose Mailbox has
                  no `quota` of its own. Without them there are none.
                nullable: true
                properties:
                  messages:
                    description: Number of messages.
                    format: uint32
                    maximum: 4294967295
                    minimum: 1
                    nullable: true
                    type: integer
                  storage:
                    description: Sum of the sizes of all messages.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a size such as 500M or 10Gi
                      rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}(Ti|T)|[0-9]{1,3}(Pi|P))$')
                    - message: quota.storage must be greater than zero, as in 1Gi;
                        leave it out for no limit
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
                  Keys that the domain's mail is signed with. The operator makes them, keeps them in Secret `<name>-dkim`, and gives them
                  to the mailnodes.
                properties:
                  algorithms:
                    default:
                    - Rsa2048
                    - Ed25519
                    description: 'Every message is signed with a key of each. Empty:
                      mail is not signed.'
                    items:
                      description: How a DKIM key signs.
                      enum:
                      - Rsa2048
                      - Ed25519
                      type: string
                    maxItems: 2
                    type: array
                    x-kubernetes-validations:
                    - message: dkim.algorithms must name each algorithm once
                      rule: self.all(a, self.exists_one(b, a == b))
                  overlap:
                    default: 7d
                    description: |-
                      The record of a replaced key stays for so long, for mail that is under way. While seven of an algorithm stay, none is
                      replaced.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,5}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                  rotation:
                    default: 180d
                    description: |-
                      A key is replaced when it is so old, as in 180d; 0s: never. The new key signs once its DNS record is seen, at the domain and
                      at all of its aliases.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,5}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                type: object
              dmarc:
                default:
                  policy: None
                description: 'The DMARC record: what others do with mail that is not
                  shown to be the domain''s own.'
                properties:
                  policy:
                    default: None
                    description: What is asked of others.
                    enum:
                    - None
                    - Quarantine
                    - Reject
                    type: string
                  rua:
                    description: Address for reports.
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
                description: The domain, in lower case. Cannot be changed.
                maxLength: 253
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: domain must be a host name in lower case, as in example.org,
                    or xn--bcher-kva.example for bücher.example
                  rule: self.matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                - message: 'domain cannot be changed: make a MailDomain for the other
                    domain'
                  rule: self == oldSelf
              mtaSts:
                description: |-
                  The MTA-STS record (RFC 8461): others send mail for the domain only under TLS with a certificate that is checked.
                  Without it there is none.
                nullable: true
                properties:
                  mode:
                    default: Testing
                    description: |-
                      What others do when TLS fails. The policy itself, `status.mtaStsPolicy`, is served by the mailnodes as
                      `https://mta-sts.<domain>/.well-known/mta-sts.txt`.
                    enum:
                    - Testing
                    - Enforce
                    type: string
                type: object
              spf:
                default:
                  others: SoftFail
                description: 'The SPF record: which hosts send mail of the domain.
                  Those of its MX always do.'
                properties:
                  addresses:
                    description: |-
                      Addresses and networks that mail leaves from where they are not those of the MX: of Kubernetes nodes, a NAT gateway, or a relay
                      without an SPF record. As in 192.0.2.25 or 2001:db8::/64.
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
                    description: Domains whose SPF records name further hosts that
                      send for the domain, as a relay's.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 8
                    type: array
                    x-kubernetes-validations:
                    - message: spf.include must be names of domains in lower case,
                        as in _spf.example.com
                      rule: self.all(a, a.matches('^([a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$'))
                  others:
                    default: SoftFail
                    description: What is said of all other hosts.
                    enum:
                    - SoftFail
                    - Fail
                    - Neutral
                    type: string
                type: object
              tlsRpt:
                description: 'The TLS-RPT record (RFC 8460): where others report TLS
                  that failed. Without it there is none.'
                nullable: true
                properties:
                  rua:
                    description: Address for reports.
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
            - message: 'clusterRef cannot be changed: delete the MailDomain and make
                it anew at the other MailCluster'
              rule: has(self.clusterRef) == has(oldSelf.clusterRef) && (!has(self.clusterRef)
                || self.clusterRef == oldSelf.clusterRef)
            - message: 'a domain cannot be its own alias: leave it out of aliases'
              rule: '!has(self.aliases) || !(self.domain in self.aliases)'
          status:
            default:
              observedGeneration: -1
            description: What was observed of a MailDomain.
            nullable: true
            properties:
              conditions:
                description: |-
                  Ready: the mailnodes confirmed that they serve the domain. DkimReady: its mail is signed, and the records of the keys
                  that sign are seen. DnsVerified: all records are seen as they should be and lead to an address. Probed: messages that the operator sends in it every
                  minute come back. Degraded: there while the domain is served and `catchAll` is no mailbox. Paused: by annotation. Contested:
                  there while another namespace claims the domain, or an alias of it, as well; this MailDomain has it.
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Why, and what to do, for people.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this was observed
                        for.
                      format: int64
                      type: integer
                    reason:
                      description: Why, in one word for programs.
                      type: string
                    status:
                      description: Whether it holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Which condition. In every kind Stalled is there
                        while the object is not as asked and only people can mend
                        that.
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
                description: The DNS records that the domain and its aliases need,
                  and what was found of each.
                items:
                  description: A DNS record that the domain needs, and what was found.
                  properties:
                    checkedAt:
                      description: When it was first found so. It is looked up every
                        quarter of an hour, and every minute as long as records are
                        missing.
                      format: date-time
                      type: string
                    found:
                      description: What stands there instead of it, or why nothing
                        is known; of an MX record that is there, all of them where
                        mail goes elsewhere first.
                      nullable: true
                      type: string
                    name:
                      description: Fully qualified, without the final dot.
                      type: string
                    state:
                      default: Unknown
                      description: What was found.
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
                      description: As it is written in a zone file; a TXT record as
                        one text without quotes.
                      type: string
                  required:
                  - name
                  - type
                  - value
                  type: object
                type: array
              mailboxes:
                default: 0
                description: Number of mailboxes in the domain, as told by the mailnodes.
                format: uint32
                minimum: 0
                type: integer
              mtaStsPolicy:
                description: The policy to be served where `spec.mtaSts` is set. RFC
                  8461 3.2.
                nullable: true
                type: string
              observedGeneration:
                description: The metadata.generation that the status was observed
                  for.
                format: int64
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: MailDomain
        type: object
        x-kubernetes-validations:
        - message: 'the name of a MailDomain may have at most 248 characters: the
            Secret <name>-dkim is named after it'
          rule: self.metadata.name.size() <= 248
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
        description: An address whose mail goes to many.
        properties:
          spec:
            description: An address whose mail goes to many.
            properties:
              address:
                description: |-
                  Where messages to the list are sent, in lower case. Its domain must be a MailDomain of the same cluster. With `-owner`,
                  `-join`, `-leave`, `-bounces`, `-confirm` and `-moderate` after the local part it has other addresses of its own. Cannot
                  be changed.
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
                    characters, since its other addresses are longer: make it shorter'
                  rule: self.indexOf('@') <= 32
                - message: 'address cannot be changed: make a new MailingList'
                  rule: self == oldSelf
              archive:
                default: None
                description: |-
                  Who may read later what went to the members, over IMAP in the folder `#lists/` with the list's address. None: nobody, it
                  is not kept. Members: members, moderators and owners. What is kept stays until the list is deleted.
                enum:
                - None
                - Members
                type: string
              clusterRef:
                description: The MailCluster; may be left out where the namespace
                  has exactly one. Cannot be changed.
                nullable: true
                properties:
                  name:
                    description: Name of the MailCluster.
                    maxLength: 63
                    minLength: 1
                    type: string
                  namespace:
                    description: 'Its namespace, where that is another one: it must
                      name the namespace of this object in spec.allowedNamespaces.'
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
                  What happens to the archive, and to who joined or left by mail, when this MailingList is deleted. Retain: it is kept for 30
                  days; a MailingList with the same address made in that time has it. Delete: it is purged within a week.
                enum:
                - Retain
                - Delete
                type: string
              maxMessageSize:
                description: Larger messages wait for a moderator, and are refused
                  where there is none; without it none is too large.
                maxLength: 32
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: must be a size such as 500M or 10Gi
                  rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}(Ti|T)|[0-9]{1,3}(Pi|P))$')
                - message: maxMessageSize must be greater than zero, as in 1Mi; leave
                    it out for no limit
                  rule: self.matches('[1-9]')
              memberSelector:
                description: Mailboxes in the same namespace and of the same MailCluster
                  that are members too, by their labels; `{}` means all.
                properties:
                  matchExpressions:
                    description: Further requirements; an object must meet all.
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
                          description: For In and NotIn.
                          items:
                            type: string
                          maxItems: 256
                          type: array
                      required:
                      - key
                      - operator
                      type: object
                      x-kubernetes-validations:
                      - message: In and NotIn must have values, and Exists and DoesNotExist
                          none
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
                description: To whom messages go, here or elsewhere. A list may be
                  a member of another.
                items:
                  description: Somebody to whom a list goes.
                  properties:
                    address:
                      description: The address in lower case.
                      maxLength: 318
                      minLength: 3
                      pattern: ^[a-z0-9!#$%&'*+/=?^_`{|}~-]+(\.[a-z0-9!#$%&'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$
                      type: string
                    role:
                      default: Member
                      description: 'Member: gets messages. Moderator: decides on those
                        that wait as well. Owner: gets the mail for `-owner` as well.'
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
                  Whose messages go to the members at once. Members: those of members. Moderated: those of moderators and owners.
                  Owners: those of owners. Anyone: all. Others' wait for a moderator; with Owners, and where there is no moderator, they are
                  refused.
                enum:
                - Members
                - Moderated
                - Anyone
                - Owners
                type: string
              replyTo:
                default: Sender
                description: 'Where answers go. Sender: to the author. List: to the
                  list.'
                enum:
                - Sender
                - List
                type: string
              subjectPrefix:
                description: Put before each subject that does not have it yet, as
                  in `[announce]`.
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
                  Who becomes a member by mail to the address with `-join`. Open: whoever asks; people from elsewhere confirm. Confirm:
                  whoever asks and confirms. Approve: as Confirm, and a moderator says yes. Closed: nobody.
                enum:
                - Open
                - Confirm
                - Approve
                - Closed
                type: string
            required:
            - address
            type: object
            x-kubernetes-validations:
            - message: 'clusterRef cannot be changed: delete the MailingList and make
                it anew at the other MailCluster'
              rule: has(self.clusterRef) == has(oldSelf.clusterRef) && (!has(self.clusterRef)
                || self.clusterRef == oldSelf.clusterRef)
          status:
            default:
              observedGeneration: -1
            description: What was observed of a MailingList.
            nullable: true
            properties:
              bouncing:
                description: Members that get nothing because their mail comes back
                  for good; the first 100.
                items:
                  type: string
                type: array
              conditions:
                description: |-
                  Ready: the mailnodes confirmed the list as it is asked. Degraded: there while `members` names an address of the cluster's own
                  that nobody has, or the list needs or names moderators and none can be reached. Paused: by annotation.
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Why, and what to do, for people.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this was observed
                        for.
                      format: int64
                      type: integer
                    reason:
                      description: Why, in one word for programs.
                      type: string
                    status:
                      description: Whether it holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Which condition. In every kind Stalled is there
                        while the object is not as asked and only people can mend
                        that.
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
                description: Messages that wait for a moderator.
                format: uint32
                minimum: 0
                nullable: true
                type: integer
              members:
                description: 'To how many a message goes now: with those who joined
                  by mail, without those who left or are suspended.'
                format: uint32
                minimum: 0
                nullable: true
                type: integer
              observedGeneration:
                description: The metadata.generation that the status was observed
                  for.
                format: int64
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: MailingList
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
        description: Brings mail back from a backup, once. What is there is never
          overwritten; a restore that was interrupted goes on, and one that is made
          a second time makes no duplicates.
        properties:
          spec:
            description: |-
              Brings mail back from a backup, once. What is there is never overwritten; a restore that was interrupted goes on, and
              one that is made a second time makes no duplicates.
            properties:
              pointInTime:
                description: |-
                  Brings back what was there at this instant, in RFC 3339 as in `2026-11-25T17:48:00Z`: from the newest backup before it and
                  the continuous archive since then. `latest`, for who has lost everything, is the newest that can be restored: the end of the
                  archive, or the newest backup where no archive leads on from it. Without pointInTime everything is as in the backup. An instant
                  that cannot be restored fails with a message that names those that can.
                maxLength: 35
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: must be an instant such as 2026-11-25T17:48:00Z, or latest
                  rule: self == 'latest' || self.matches('^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]{1,9})?(Z|[+-][0-9]{2}:[0-5][0-9])$')
                    && timestamp(self) < timestamp('9999-01-01T00:00:00Z')
              scope:
                description: What is brought back.
                properties:
                  cluster:
                    description: |-
                      Every mailbox in the backup, as `cluster: {}`: for a MailCluster that was lost. Domains and mailboxes that are not there
                      are made with their passwords, and queued mail comes back held.
                    nullable: true
                    type: object
                  domain:
                    description: Every mailbox of this domain. Those that do not exist
                      in the target are left out, and named in status.error.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: scope.domain must be a host name in lower case, as
                        in example.org
                      rule: self.matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                  folder:
                    description: One folder of a mailbox, and the folders inside it.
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
                        description: The folder as mail clients name it, as in `INBOX`
                          or `Projects/2026`.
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
                description: The backup that mail is brought back from.
                properties:
                  backupRef:
                    description: This MailBackup.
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
                      The MailCluster whose backups are meant, by the name or uid that `quorumail backup list -o json` shows: where source.s3 has
                      backups of several, or source.policyRef has those of one that is no more. One that was lost and the new one of its name have
                      different uids. Without it that of the BackupPolicy.
                    maxLength: 317
                    minLength: 1
                    nullable: true
                    type: string
                  encryptionKeySecretRef:
                    description: The key that the backups in source.s3 are encrypted
                      with.
                    nullable: true
                    properties:
                      key:
                        default: key
                        description: |-
                          Key within the Secret. Its value is 32 random bytes, as they are or in base64 or hex, or a passphrase of at least 20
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
                  id:
                    description: This backup in source.s3, by its name in the bucket.
                      Without it the newest, where all are of one MailCluster.
                    maxLength: 64
                    minLength: 1
                    nullable: true
                    type: string
                  policyRef:
                    description: The newest backup of this BackupPolicy; with pointInTime,
                      the one that leads there.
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
                    description: A bucket with backups, also of a MailCluster that
                      is no more.
                    nullable: true
                    properties:
                      bucket:
                        description: The bucket; it must exist.
                        maxLength: 255
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: 's3.bucket must be the name of a bucket: letters,
                            digits, dots, hyphens'
                          rule: self.matches('^[A-Za-z0-9][A-Za-z0-9._-]*$')
                      caSecretRef:
                        description: |-
                          Secret with the key `ca.crt`: the authorities, in PEM, that sign the service's certificate. Without it those that the
                          image knows.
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
                        description: Secret with the keys `accessKeyId` and `secretAccessKey`.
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
                          URL of the service, as in `https://s3.example.org`. Operator and mailnodes must reach it. Without https mail is still
                          encrypted, and names of objects are not.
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
                          Whether the bucket is part of the path (`https://s3.example.org/bucket`), as most services of one's own want it, or
                          of the host name (`https://bucket.s3.example.org`).
                        type: boolean
                      prefix:
                        description: 'Before the names of all objects: several repositories
                          may share a bucket. One prefix belongs to one MailCluster.'
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: s3.prefix must be a path such as mail/backups
                          rule: self == '' || self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*/?$')
                            && !self.matches('(^|/)[.][.]?(/|$)')
                      region:
                        default: us-east-1
                        description: Region; many services take any.
                        maxLength: 63
                        minLength: 1
                        type: string
                    required:
                    - bucket
                    - credentialsSecretRef
                    - endpoint
                    type: object
                type: object
                x-kubernetes-validations:
                - message: source needs exactly one of backupRef, policyRef and s3
                  rule: '[has(self.backupRef), has(self.policyRef), has(self.s3)].filter(x,
                    x).size() == 1'
                - message: 'source.encryptionKeySecretRef belongs to source.s3: set
                    both or neither'
                  rule: has(self.s3) == has(self.encryptionKeySecretRef)
                - message: 'source.cluster chooses among backups: leave it out with
                    source.backupRef and source.id, which name one'
                  rule: '!has(self.cluster) || !(has(self.backupRef) || has(self.id))'
                - message: 'source.id belongs to source.s3: leave it out, and name
                    a MailBackup by source.backupRef'
                  rule: '!has(self.id) || has(self.s3)'
              target:
                default: {}
                description: Where it goes.
                properties:
                  clusterRef:
                    description: The MailCluster; without it that of the BackupPolicy,
                      or the only one in the namespace.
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
                      Folder under which the restored folders are put, as in `Restored`. Without it folders come back under their own names. What a
                      living folder holds is left as it is, and messages that were deleted from it come back as new ones.
                    maxLength: 200
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: target.folderPrefix must be the name of a folder, as
                        in Restored, without / at its ends
                      rule: '!self.startsWith(''/'') && !self.endsWith(''/'') && !self.matches(''//'')'
                  mailbox:
                    description: Address of the mailbox that takes the mail; without
                      it the one it was in.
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
            - message: 'spec cannot be changed: make another MailRestore'
              rule: self == oldSelf
            - message: 'pointInTime chooses the backup itself: leave out source.backupRef
                and source.id, and use source.policyRef or source.s3'
              rule: '!has(self.pointInTime) || !(has(self.source.backupRef) || has(self.source.id))'
            - message: target.mailbox needs scope.mailbox or scope.folder
              rule: '!has(self.target.mailbox) || has(self.scope.mailbox) || has(self.scope.folder)'
          status:
            default:
              observedGeneration: -1
            description: What was observed of a MailRestore.
            nullable: true
            properties:
              attempts:
                default: 0
                description: 'How often it was begun: an operator that is replaced
                  goes on with it.'
                format: uint32
                minimum: 0
                type: integer
              backup:
                description: The backup that was read, by its name in the bucket.
                nullable: true
                type: string
              conditions:
                description: 'Ready: the mail is back, and what was written was read
                  again. Paused: by annotation.'
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Why, and what to do, for people.
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this was observed
                        for.
                      format: int64
                      type: integer
                    reason:
                      description: Why, in one word for programs.
                      type: string
                    status:
                      description: Whether it holds.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: Which condition. In every kind Stalled is there
                        while the object is not as asked and only people can mend
                        that.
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
                description: How long it took, as in `1m30s`.
                nullable: true
                type: string
              error:
                description: Why it failed, and what to do.
                nullable: true
                type: string
              finished:
                description: When it ended.
                format: date-time
                type: string
              observedGeneration:
                description: The metadata.generation that the status was observed
                  for.
                format: int64
                nullable: true
                type: integer
              phase:
                default: Pending
                description: How far it is.
                enum:
                - Pending
                - Running
                - Succeeded
                - Failed
                type: string
              pointInTime:
                description: The instant up to which mail was brought back, where
                  spec.pointInTime asks for one. Without it everything is as in the
                  backup.
                format: date-time
                type: string
              restored:
                description: What was brought back.
                nullable: true
                properties:
                  alreadyThere:
                    description: Messages that were there already.
                    format: uint64
                    minimum: 0
                    type: integer
                  bytes:
                    description: Sum of their sizes.
                    format: uint64
                    minimum: 0
                    type: integer
                  deletedSince:
                    default: 0
                    description: 'Messages that stay deleted: they were deleted since,
                      and scope.cluster restores what a cluster lost and not what
                      people delete.'
                    format: uint64
                    minimum: 0
                    type: integer
                  elsewhere:
                    default: 0
                    description: Messages that somebody has moved to another folder
                      of their mailbox since, where they stay.
                    format: uint64
                    minimum: 0
                    type: integer
                  mailboxes:
                    description: Mailboxes.
                    format: uint64
                    minimum: 0
                    type: integer
                  messages:
                    description: Messages that were written.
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
                description: Newer backups that could not be read, each with the reason,
                  when the newest was asked for.
                items:
                  type: string
                type: array
              started:
                description: When it was begun.
                format: date-time
                type: string
              verified:
                description: Whether what was written was read back and has the content
                  and date that the backup has.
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
# Source: quorumail/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorumail-operator
  labels:
    app.kubernetes.io/name: quorumail
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
rules:
  # What people write. The operator adds finalizers and status; of these it makes and deletes none but those named below.
  - apiGroups: [quorumail.io]
    resources: [mailclusters, maildomains, mailboxes, mailinglists, backuppolicies, mailbackups, mailrestores]
    verbs: [get, list, watch]
  - apiGroups: [quorumail.io]
    resources: [maildomains, mailboxes, mailinglists]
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
    verbs: [patch]
  # A BackupPolicy makes a MailBackup at each instant of its schedule, and deletes those that say nothing any more.
  - apiGroups: [quorumail.io]
    resources: [mailbackups]
    verbs: [create, delete]
  # A rehearsal restores into a MailCluster that the operator makes for it and deletes again, by name. Others it never deletes:
  # Kubernetes cannot say so by label, the operator looks for its own label and the BackupPolicy as owner.
  - apiGroups: [quorumail.io]
    resources: [mailclusters]
    verbs: [create, delete]
  # To name a MailCluster, MailDomain, Mailbox or BackupPolicy as the owner of what is made for it.
  - apiGroups: [quorumail.io]
    resources: [mailclusters/finalizers, maildomains/finalizers, mailboxes/finalizers, backuppolicies/finalizers]
    verbs: [update]
  # What a MailCluster becomes. Deleted only to be made anew at once around the same pods, when volumes are to be larger.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  # The template before an update, to put it back when the update fails.
  - apiGroups: [apps]
    resources: [controllerrevisions]
    verbs: [get]
  - apiGroups: [""]
    resources: [services, serviceaccounts, configmaps]
    verbs: [get, list, watch, create, patch]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  # Made where spec.networkPolicy asks for it, and deleted when it does no more.
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, list, watch, create, patch, delete]
  # What serves the volume of a BackupPolicy, and the volumes of mailnodes. Claims are made and made larger, and never deleted: mail and
  # backups are on them.
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, create, patch]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, create, patch]
  # Passwords that Mailboxes refer to, certificates, DKIM keys and generated credentials; read by name, also for backups with spec.includeSecrets.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch]
  # Pods of MailClusters are replaced one by one when they are updated.
  - apiGroups: [""]
    resources: [pods]
    verbs: [delete]
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # The DNS records of MailDomains, for external-dns where it is installed.
  - apiGroups: [externaldns.k8s.io]
    resources: [dnsendpoints]
    verbs: [get, create, patch]
  # The certificate of a MailCluster with spec.tls.issuerRef, from cert-manager where it is installed.
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
---
# Source: quorumail/templates/rbac.yaml
# In which zone a pod runs is told by a label of its Kubernetes node, which has no namespace. The operator reads the nodes that mailnodes
# run on, by name: of all of them the metadata, and whether one is ready when the pod on it is not; and of one that a mailnode ran on
# before, whether it takes pods again.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorumail-operator-zones
  labels:
    app.kubernetes.io/name: quorumail
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
rules:
  - apiGroups: [""]
    resources: [nodes]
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
      - maildomains.quorumail.io
      - mailinglists.quorumail.io
      - mailrestores.quorumail.io
    verbs: [get]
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
    app.kubernetes.io/version: "0.1.0"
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
    app.kubernetes.io/version: "0.1.0"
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
# The lease by which the replicas agree who works.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: quorumail-operator-lease
  namespace: quorumail-system
  labels:
    app.kubernetes.io/name: quorumail
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: quorumail
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [quorumail-operator]
    verbs: [get, update]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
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
    app.kubernetes.io/version: "0.1.0"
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
    app.kubernetes.io/version: "0.1.0"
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
        app.kubernetes.io/version: "0.1.0"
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
          image: quorumail/quorumail:0.1.0
          imagePullPolicy: IfNotPresent
          command: [/usr/bin/operator]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: MAILNODE_IMAGE
              value: quorumail/quorumail:0.1.0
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
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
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
            # A restore keeps the index of the backup here while it runs; the mail itself is streamed.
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
