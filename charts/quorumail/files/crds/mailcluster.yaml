apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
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
        description: A cluster of mailnodes that store and replicate the mail of its domains.
        properties:
          spec:
            description: A cluster of mailnodes that store and replicate the mail of its domains.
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
                      description: Domains in lower case. `*.example.org` matches every name below example.org, but not example.org itself.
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
                description: The servers that each tenant may name in a `legacyRoute`. A namespace without an entry may name none.
                items:
                  description: The servers that the resources of one namespace may name.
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
                - message: allowedNamespaces must be namespace names, or "*" for every namespace
                  rule: self.all(n, n == '*' || n.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?$'))
                - message: 'allowedNamespaces: "*" means every namespace and must be the only entry'
                  rule: '!(''*'' in self) || self.size() == 1'
              auxiliaryPods:
                description: The same for the other pods that the operator starts for this MailCluster.
                nullable: true
                properties:
                  backupVolume:
                    description: The pod that serves the target.volume of a BackupPolicy.
                    nullable: true
                    properties:
                      affinity:
                        description: As in a Pod. The operator's preference for separate nodes and zones stays.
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
                              - message: name must not be POD_NAME or start with QUORUMAIL_, which the operator sets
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
                            - message: 'annotations must not include the operator''s own: quorumail.io/*'
                              rule: self.all(key, !key.startsWith('quorumail.io/'))
                          labels:
                            additionalProperties:
                              type: string
                            description: Additional labels.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'labels must not include the operator''s own: quorumail.io/*, and app.kubernetes.io/name, part-of and managed-by'
                              rule: self.all(key, !key.startsWith('quorumail.io/') && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/part-of', 'app.kubernetes.io/managed-by']))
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
                        description: For the main container. Naming a resource, such as cpu, replaces both its request and its limit.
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
                            description: 'Resource requests of each pod, such as `cpu: 500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      serviceAccountName:
                        description: An existing ServiceAccount to run as.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      sidecarResources:
                        description: Like resources, for each init container and sidecar. Only ClamAV has them.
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
                            description: 'Resource requests of each pod, such as `cpu: 500m`, `memory: 512Mi`.'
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
                              description: Taint key; empty with operator Exists means all.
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
                              - message: mountPath must be an absolute path that neither contains nor is inside /var/lib/quorumail or /etc/quorumail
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
                              - message: 'name must not be that of the operator''s volumes: data, config, internal-tls or public-tls'
                                rule: '!(self in [''data'', ''config'', ''internal-tls'', ''public-tls''])'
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
                        description: As in a Pod. The operator's preference for separate nodes and zones stays.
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
                              - message: name must not be POD_NAME or start with QUORUMAIL_, which the operator sets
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
                            - message: 'annotations must not include the operator''s own: quorumail.io/*'
                              rule: self.all(key, !key.startsWith('quorumail.io/'))
                          labels:
                            additionalProperties:
                              type: string
                            description: Additional labels.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'labels must not include the operator''s own: quorumail.io/*, and app.kubernetes.io/name, part-of and managed-by'
                              rule: self.all(key, !key.startsWith('quorumail.io/') && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/part-of', 'app.kubernetes.io/managed-by']))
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
                        description: For the main container. Naming a resource, such as cpu, replaces both its request and its limit.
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
                            description: 'Resource requests of each pod, such as `cpu: 500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      serviceAccountName:
                        description: An existing ServiceAccount to run as.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      sidecarResources:
                        description: Like resources, for each init container and sidecar. Only ClamAV has them.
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
                            description: 'Resource requests of each pod, such as `cpu: 500m`, `memory: 512Mi`.'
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
                              description: Taint key; empty with operator Exists means all.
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
                              - message: mountPath must be an absolute path that neither contains nor is inside /var/lib/quorumail or /etc/quorumail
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
                              - message: 'name must not be that of the operator''s volumes: data, config, internal-tls or public-tls'
                                rule: '!(self in [''data'', ''config'', ''internal-tls'', ''public-tls''])'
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
                        description: As in a Pod. The operator's preference for separate nodes and zones stays.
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
                              - message: name must not be POD_NAME or start with QUORUMAIL_, which the operator sets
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
                            - message: 'annotations must not include the operator''s own: quorumail.io/*'
                              rule: self.all(key, !key.startsWith('quorumail.io/'))
                          labels:
                            additionalProperties:
                              type: string
                            description: Additional labels.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'labels must not include the operator''s own: quorumail.io/*, and app.kubernetes.io/name, part-of and managed-by'
                              rule: self.all(key, !key.startsWith('quorumail.io/') && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/part-of', 'app.kubernetes.io/managed-by']))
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
                        description: For the main container. Naming a resource, such as cpu, replaces both its request and its limit.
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
                            description: 'Resource requests of each pod, such as `cpu: 500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      serviceAccountName:
                        description: An existing ServiceAccount to run as.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      sidecarResources:
                        description: Like resources, for each init container and sidecar. Only ClamAV has them.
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
                            description: 'Resource requests of each pod, such as `cpu: 500m`, `memory: 512Mi`.'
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
                              description: Taint key; empty with operator Exists means all.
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
                              - message: mountPath must be an absolute path that neither contains nor is inside /var/lib/quorumail or /etc/quorumail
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
                              - message: 'name must not be that of the operator''s volumes: data, config, internal-tls or public-tls'
                                rule: '!(self in [''data'', ''config'', ''internal-tls'', ''public-tls''])'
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
                    description: The mailnode of a restore rehearsal. Defaults to podTemplate.
                    nullable: true
                    properties:
                      affinity:
                        description: As in a Pod. The operator's preference for separate nodes and zones stays.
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
                              - message: name must not be POD_NAME or start with QUORUMAIL_, which the operator sets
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
                            - message: 'annotations must not include the operator''s own: quorumail.io/*'
                              rule: self.all(key, !key.startsWith('quorumail.io/'))
                          labels:
                            additionalProperties:
                              type: string
                            description: Additional labels.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'labels must not include the operator''s own: quorumail.io/*, and app.kubernetes.io/name, part-of and managed-by'
                              rule: self.all(key, !key.startsWith('quorumail.io/') && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/part-of', 'app.kubernetes.io/managed-by']))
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
                        description: For the main container. Naming a resource, such as cpu, replaces both its request and its limit.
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
                            description: 'Resource requests of each pod, such as `cpu: 500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      serviceAccountName:
                        description: An existing ServiceAccount to run as.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      sidecarResources:
                        description: Like resources, for each init container and sidecar. Only ClamAV has them.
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
                            description: 'Resource requests of each pod, such as `cpu: 500m`, `memory: 512Mi`.'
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
                              description: Taint key; empty with operator Exists means all.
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
                              - message: mountPath must be an absolute path that neither contains nor is inside /var/lib/quorumail or /etc/quorumail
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
                              - message: 'name must not be that of the operator''s volumes: data, config, internal-tls or public-tls'
                                rule: '!(self in [''data'', ''config'', ''internal-tls'', ''public-tls''])'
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
                        description: As in a Pod. The operator's preference for separate nodes and zones stays.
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
                              - message: name must not be POD_NAME or start with QUORUMAIL_, which the operator sets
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
                            - message: 'annotations must not include the operator''s own: quorumail.io/*'
                              rule: self.all(key, !key.startsWith('quorumail.io/'))
                          labels:
                            additionalProperties:
                              type: string
                            description: Additional labels.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'labels must not include the operator''s own: quorumail.io/*, and app.kubernetes.io/name, part-of and managed-by'
                              rule: self.all(key, !key.startsWith('quorumail.io/') && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/part-of', 'app.kubernetes.io/managed-by']))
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
                        description: For the main container. Naming a resource, such as cpu, replaces both its request and its limit.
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
                            description: 'Resource requests of each pod, such as `cpu: 500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      serviceAccountName:
                        description: An existing ServiceAccount to run as.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      sidecarResources:
                        description: Like resources, for each init container and sidecar. Only ClamAV has them.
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
                            description: 'Resource requests of each pod, such as `cpu: 500m`, `memory: 512Mi`.'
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
                              description: Taint key; empty with operator Exists means all.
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
                              - message: mountPath must be an absolute path that neither contains nor is inside /var/lib/quorumail or /etc/quorumail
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
                              - message: 'name must not be that of the operator''s volumes: data, config, internal-tls or public-tls'
                                rule: '!(self in [''data'', ''config'', ''internal-tls'', ''public-tls''])'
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
                    description: How long after its first backup a message body leaves the volumes, such as 90d.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 90s, 1h30m or 5d
                      rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    - message: coldStorage.after must be greater than zero, as in 90d
                      rule: self.matches('[1-9]')
                  policyRef:
                    description: The BackupPolicy whose target holds the mail. Needed if the cluster's BackupPolicies have different targets.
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
                description: How long deleted mail can be recovered with `quorumail mailbox undelete`. Defaults to 14 days.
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
                description: Settings of the DNSEndpoints from which external-dns publishes the domains' records.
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
                      description: A DNS block list or allow list in which the addresses of clients are looked up.
                      properties:
                        name:
                          description: Name of the list in headers, metrics and logs. Defaults to the zone without its access key.
                          maxLength: 63
                          minLength: 1
                          nullable: true
                          type: string
                          x-kubernetes-validations:
                          - message: the name of a block list must have the form of a host name in lower case, as in spamhaus-pbl
                            rule: self.matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                        returnCodes:
                          description: Answers that count as a listing, such as `127.0.0.2` or `127.0.0.4/30`. Defaults to all except error codes.
                          items:
                            maxLength: 18
                            minLength: 1
                            type: string
                          maxItems: 64
                          type: array
                          x-kubernetes-validations:
                          - message: every return code must be an address or a network within 127.0.0.0/8, as in 127.0.0.2 or 127.0.0.4/30
                            rule: self.all(c, c.startsWith('127.') && (isIP(c) || isCIDR(c)))
                        weight:
                          description: Added to the spam score of mail from a listed client. Negative for an allow list.
                          format: double
                          maximum: 100.0
                          minimum: -100.0
                          type: number
                        zone:
                          description: DNS zone of the list, such as `zen.spamhaus.org`. It may begin with an access key.
                          maxLength: 189
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: the zone of a block list must be a host name in lower case, as in zen.spamhaus.org
                            rule: self.matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                      required:
                      - weight
                      - zone
                      type: object
                    maxItems: 16
                    type: array
                  blockedAttachments:
                    description: Attachment types that are not delivered. Needs no outside filter. A change triggers a rolling restart.
                    nullable: true
                    properties:
                      action:
                        default: Reject
                        description: 'What happens to mail from other systems with such an attachment: Reject or Quarantine.'
                        enum:
                        - Reject
                        - Quarantine
                        type: string
                      contentTypes:
                        description: Content types in lower case, as in `application/x-msdownload` or `video/*`.
                        items:
                          maxLength: 255
                          pattern: ^[a-z0-9.+_-]+/([a-z0-9.+_-]+|\*)$
                          type: string
                        maxItems: 256
                        type: array
                      extensions:
                        description: File name extensions in lower case and without the leading dot, as in `exe`.
                        items:
                          maxLength: 32
                          pattern: ^[a-z0-9_-]+(\.[a-z0-9_-]+)*$
                          type: string
                        maxItems: 256
                        type: array
                    type: object
                  clamav:
                    description: Scans inbound and submitted mail for malware with clamd. A change triggers a rolling restart.
                    nullable: true
                    properties:
                      address:
                        description: HOST:PORT of clamd, usually port 3310.
                        maxLength: 260
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: a filter's address must be HOST:PORT, as in rspamd.mail.svc:11333 or [2001:db8::1]:3310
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
                        description: What happens to a message when a filter cannot be reached, times out or returns an error.
                        enum:
                        - Accept
                        - Defer
                        nullable: true
                        type: string
                      resources:
                        description: CPU and memory of each clamd. Requests default to 100m CPU and 2Gi memory. Used with `image`.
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
                            description: 'Resource requests of each pod, such as `cpu: 500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      signatureMirror:
                        description: URL of a private mirror of the virus signatures, instead of ClamAV's own servers. Used with `image`.
                        maxLength: 512
                        nullable: true
                        pattern: ^https?://[!-~]+$
                        type: string
                      timeout:
                        description: Time limit for one message, 1s to 60s. Defaults to 20s.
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
                    - message: filters.clamav needs an address or an image, but not both
                      rule: has(self.address) != has(self.image)
                  greylisting:
                    description: Defers mail from unknown clients until they retry; `{}` turns it on. A change triggers a rolling restart.
                    nullable: true
                    properties:
                      delay:
                        default: 1m
                        description: Minimum time between the first attempt and a retry that is accepted.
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
                        - message: every network of greylisting.exemptNetworks must be in CIDR notation, as in 192.0.2.0/24
                          rule: self.all(n, isCIDR(n))
                      remember:
                        default: 35d
                        description: How long a client that has passed is remembered after its last message.
                        maxLength: 32
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration such as 90s, 1h30m or 5d
                          rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                    type: object
                  impersonationScore:
                    description: Points added to the spam score of mail that `markImpersonation` marks. A change triggers a rolling restart.
                    maximum: 100000.0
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
                      description: A filter that speaks the milter protocol, such as OpenDKIM.
                      properties:
                        address:
                          description: HOST:PORT of the milter.
                          maxLength: 260
                          type: string
                          x-kubernetes-validations:
                          - message: a filter's address must be HOST:PORT, as in rspamd.mail.svc:11333 or [2001:db8::1]:3310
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
                          description: Identifies the milter in logs and metrics, as `milter/NAME`. Lower-case letters, digits and hyphens.
                          maxLength: 40
                          minLength: 1
                          pattern: ^[a-z0-9-]+$
                          type: string
                        onFailure:
                          description: What happens to a message when a filter cannot be reached, times out or returns an error.
                          enum:
                          - Accept
                          - Defer
                          nullable: true
                          type: string
                        timeout:
                          description: Time limit for one message, 1s to 60s. Defaults to 20s.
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
                    description: What happens to dangerous mail from other systems. Submitted mail is always rejected.
                    enum:
                    - Reject
                    - Quarantine
                    nullable: true
                    type: string
                  quarantine:
                    description: Retention of quarantined mail, and the digest that users get. A change triggers a rolling restart.
                    nullable: true
                    properties:
                      digest:
                        description: The message that tells each user what is new in their quarantine, with links to release it.
                        nullable: true
                        properties:
                          enabled:
                            description: Whether digests are sent on schedule. Defaults to true.
                            nullable: true
                            type: boolean
                          hour:
                            description: The hour of the day, in UTC, at which the digest is sent and from which shorter intervals count. Defaults to 6.
                            format: uint8
                            maximum: 23.0
                            minimum: 0.0
                            nullable: true
                            type: integer
                          interval:
                            description: Time between two digests. Defaults to 1d. A user gets one only if something is new.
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
                    description: Limits for each client network on port 25. A change triggers a rolling restart.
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
                        - message: every network of rateLimits.exemptNetworks must be in CIDR notation, as in 192.0.2.0/24
                          rule: self.all(n, isCIDR(n))
                      messages:
                        description: Messages per period. Unlimited if unset.
                        format: uint32
                        maximum: 1000000000.0
                        minimum: 1.0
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
                        - message: rateLimits.period must be greater than zero, as in 1m
                          rule: self.matches('[1-9]')
                      recipients:
                        description: Recipients per period, including those that are refused. Unlimited if unset.
                        format: uint32
                        maximum: 1000000000.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                    type: object
                  rspamd:
                    description: Scans inbound and submitted mail with rspamd. A change triggers a rolling restart.
                    nullable: true
                    properties:
                      address:
                        description: HOST:PORT of rspamd's normal worker, usually port 11333.
                        maxLength: 260
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: a filter's address must be HOST:PORT, as in rspamd.mail.svc:11333 or [2001:db8::1]:3310
                          rule: self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|\\[[0-9A-Fa-f:.]+\\]):([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])$')
                      configMapName:
                        description: A ConfigMap in the same namespace whose files become rspamd's `local.d`. Used with `image`.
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
                        - message: a filter's address must be HOST:PORT, as in rspamd.mail.svc:11333 or [2001:db8::1]:3310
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
                        description: What happens to a message when a filter cannot be reached, times out or returns an error.
                        enum:
                        - Accept
                        - Defer
                        nullable: true
                        type: string
                      passwordSecretRef:
                        description: The controller's `enable_password`. Not needed if its `secure_ip` includes the mailnodes.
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
                        description: CPU and memory of rspamd. Requests default to 100m CPU and 512Mi memory. Used with `image`.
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
                            description: 'Resource requests of each pod, such as `cpu: 500m`, `memory: 512Mi`.'
                            type: object
                        type: object
                      timeout:
                        description: Time limit for one message, 1s to 60s. Defaults to 20s.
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
                    - message: filters.rspamd needs an address or an image, but not both
                      rule: has(self.address) != has(self.image)
                    - message: filters.rspamd.controllerAddress cannot be used with image; remove it
                      rule: '!has(self.controllerAddress) || !has(self.image)'
                    - message: filters.rspamd.passwordSecretRef needs controllerAddress
                      rule: '!has(self.passwordSecretRef) || has(self.controllerAddress)'
                  spamassassin:
                    description: Scans inbound and submitted mail with SpamAssassin's spamd. A change triggers a rolling restart.
                    nullable: true
                    properties:
                      address:
                        description: HOST:PORT of spamd, usually port 783.
                        maxLength: 260
                        type: string
                        x-kubernetes-validations:
                        - message: a filter's address must be HOST:PORT, as in rspamd.mail.svc:11333 or [2001:db8::1]:3310
                          rule: self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|\\[[0-9A-Fa-f:.]+\\]):([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])$')
                      learn:
                        description: Whether mail that users move into or out of Junk trains SpamAssassin. Requires `spamd --allow-tell`.
                        type: boolean
                      onFailure:
                        description: What happens to a message when a filter cannot be reached, times out or returns an error.
                        enum:
                        - Accept
                        - Defer
                        nullable: true
                        type: string
                      timeout:
                        description: Time limit for one message, 1s to 60s. Defaults to 20s.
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
                        description: Score from which mail goes to the Junk folder. The cluster's default is 5.
                        maximum: 100000.0
                        minimum: 0.1
                        nullable: true
                        type: number
                      quarantine:
                        description: Score from which mail is quarantined. The cluster's default is 10.
                        maximum: 100000.0
                        minimum: 0.1
                        nullable: true
                        type: number
                      reject:
                        description: Score from which mail is rejected. The cluster's default is 15.
                        maximum: 100000.0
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
                description: Container image of the mailnodes. Defaults to the operator's own version.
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
                        description: Outbound IP addresses. Defaults to the addresses of `hostname`.
                        items:
                          maxLength: 45
                          minLength: 2
                          type: string
                        maxItems: 16
                        type: array
                        x-kubernetes-validations:
                        - message: every address must be an IP address, as in 192.0.2.25 or 2001:db8::25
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
                        - message: every list must be a host name in lower case, as in zen.spamhaus.org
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
                        description: An echo service, or a mailbox elsewhere that forwards to the return address in the EchoProbed condition.
                        maxLength: 318
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: echoProbe.address must be a mail address in lower case, as in echo@example.net
                          rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$') && self.indexOf('@') <= 64 && self.size() - self.indexOf('@') <= 254
                      domain:
                        description: The domain of this MailCluster from which the message is sent, and to which it returns.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: echoProbe.domain must be a host name in lower case, as in example.org
                          rule: self.matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                      interval:
                        default: 30m
                        description: Time between two probes. Less than 5m counts as 5m.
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
                        description: Additional requirements; an object must meet all of them.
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
                          - message: In and NotIn require values; Exists and DoesNotExist must have none
                            rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values) > 0)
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
                        description: Additional requirements; an object must meet all of them.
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
                          - message: In and NotIn require values; Exists and DoesNotExist must have none
                            rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values) > 0)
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
                minimum: 0.0
                type: integer
                x-kubernetes-validations:
                - message: 'nodes must be 1, 3, 5, 7 or 9, or 10 to 32: in a small cluster, an even number tolerates no more failures than the odd number below it'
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
                    description: Links at the foot of the same pages, such as the legal notice and the privacy policy.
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
                          - message: url must start with https://, http:// or mailto:, and have no spaces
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
                    - message: logo must be a PNG, JPEG, WebP or SVG file in base64, as `base64 < logo.png` prints it, not a path or a link
                      rule: self.matches('^(data:image/[a-z+]+;base64,)?(iVBORw0KGgo|/9j/|UklGR|PHN2Z|PD94b|PCE|77u/|Cj[wx]|DQo8)[A-Za-z0-9+/[:space:]]*=?[[:space:]]*=?[[:space:]]*$')
                  name:
                    description: Shown in webmail, on the account pages, the status page and the help form, and as the sender of notices.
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
                minimum: 0.0
                type: integer
                x-kubernetes-validations:
                - message: partitions must be between 1 and 256
                  rule: self >= 1 && self <= 256
                - message: 'partitions cannot shrink, since they hold mailboxes and queues: create a new MailCluster with the smaller number and restore a backup into it'
                  rule: self >= oldSelf
              podTemplate:
                description: |-
                  Labels, annotations, placement, environment and volumes of the mailnodes' pods. A change triggers a rolling
                  update.
                nullable: true
                properties:
                  affinity:
                    description: As in a Pod. The operator's preference for separate nodes and zones stays.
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
                          - message: name must not be POD_NAME or start with QUORUMAIL_, which the operator sets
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
                        - message: 'annotations must not include the operator''s own: quorumail.io/*'
                          rule: self.all(key, !key.startsWith('quorumail.io/'))
                      labels:
                        additionalProperties:
                          type: string
                        description: Additional labels.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: 'labels must not include the operator''s own: quorumail.io/*, and app.kubernetes.io/name, part-of and managed-by'
                          rule: self.all(key, !key.startsWith('quorumail.io/') && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/part-of', 'app.kubernetes.io/managed-by']))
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
                    description: For the main container. Naming a resource, such as cpu, replaces both its request and its limit.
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
                        description: 'Resource requests of each pod, such as `cpu: 500m`, `memory: 512Mi`.'
                        type: object
                    type: object
                  serviceAccountName:
                    description: An existing ServiceAccount to run as.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  sidecarResources:
                    description: Like resources, for each init container and sidecar. Only ClamAV has them.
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
                        description: 'Resource requests of each pod, such as `cpu: 500m`, `memory: 512Mi`.'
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
                          description: Taint key; empty with operator Exists means all.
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
                          - message: mountPath must be an absolute path that neither contains nor is inside /var/lib/quorumail or /etc/quorumail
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
                          - message: 'name must not be that of the operator''s volumes: data, config, internal-tls or public-tls'
                            rule: '!(self in [''data'', ''config'', ''internal-tls'', ''public-tls''])'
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
                    description: The BackupPolicy, in this namespace, whose repository is searched.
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
                    - message: must be a timestamp such as 2026-11-25T17:48:00Z, or latest
                      rule: self == 'latest' || self.matches('^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]{1,9})?(Z|[+-][0-9]{2}:[0-5][0-9])$') && timestamp(self) < timestamp('9999-01-01T00:00:00Z')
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
                      cluster:
                        description: |-
                          The source cluster, by the name or uid shown by `quorumail backup list -o json`. Needed if the repository has
                          backups of several clusters, as it does after a promotion or a recovery.
                        maxLength: 317
                        minLength: 1
                        nullable: true
                        type: string
                      encryptionKeySecretRef:
                        description: The encryption key of the backups in source.s3, source.azure or source.gcs.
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
                    type: object
                    x-kubernetes-validations:
                    - message: source needs exactly one of s3 and policyRef; azure or gcs can replace s3
                      rule: '(has(self.s3) ? 1 : 0) + (has(self.azure) ? 1 : 0) + (has(self.gcs) ? 1 : 0) + (has(self.policyRef) ? 1 : 0) == 1'
                    - message: 'source.encryptionKeySecretRef and source.s3 go together: set both or neither; azure or gcs can replace s3'
                      rule: (has(self.s3) || has(self.azure) || has(self.gcs)) == has(self.encryptionKeySecretRef)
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
                description: Send daily DMARC and TLS reports to the domains that ask for them. None are sent if unset.
                nullable: true
                properties:
                  dmarc:
                    default: true
                    description: Send DMARC aggregate reports (RFC 7489) on inbound mail.
                    type: boolean
                  from:
                    description: |-
                      Sender of the reports, which also gets their bounces. Use the address of a Mailbox of this cluster: its domain
                      signs the reports and names the reporting organization.
                    maxLength: 318
                    minLength: 3
                    type: string
                    x-kubernetes-validations:
                    - message: reports.from must be an address in lower case, as in reports@example.org
                      rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$') && self.indexOf('@') <= 64 && self.size() - self.indexOf('@') <= 254
                  tls:
                    default: true
                    description: Send TLS reports (RFC 8460) on outbound connections.
                    type: boolean
                required:
                - from
                type: object
              resources:
                description: CPU and memory of each mailnode. Requests default to 100m CPU and 256Mi memory.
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
                    description: 'Resource requests of each pod, such as `cpu: 500m`, `memory: 512Mi`.'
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
                          description: Taint key; empty with operator Exists means all.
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
                description: The Service that clients and other mail servers connect to.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations of the Service, for load balancers and DNS controllers.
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
                    - message: every external IP must be an IP address, as in 192.0.2.25 or 2001:db8::25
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
                    description: Whether a Service has addresses of one IP family or of both.
                    enum:
                    - SingleStack
                    - PreferDualStack
                    - RequireDualStack
                    nullable: true
                    type: string
                  labels:
                    additionalProperties:
                      type: string
                    description: Additional labels of the Service, for example to select an address pool.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: 'labels must not include the operator''s own: quorumail.io/*, and app.kubernetes.io/name, part-of and managed-by'
                      rule: self.all(key, !key.startsWith('quorumail.io/') && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/part-of', 'app.kubernetes.io/managed-by']))
                  loadBalancerClass:
                    description: |-
                      The load balancer implementation, such as `service.k8s.aws/nlb`. Kubernetes cannot change it on an existing
                      load balancer: after a change, delete the Service, and the operator recreates it.
                    maxLength: 317
                    minLength: 1
                    nullable: true
                    type: string
                  loadBalancerIP:
                    description: The address to request from the load balancer. Some load balancers ignore it, and take an annotation instead.
                    maxLength: 45
                    minLength: 2
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: service.loadBalancerIP must be an IP address, as in 192.0.2.25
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
                    - message: every source range must be in CIDR notation, as in 192.0.2.0/24 or 2001:db8::/32
                      rule: self.all(n, isCIDR(n))
                  manageSieve:
                    description: |-
                      Enable the port managesieve (4190), on which mail clients and webmail edit filters and out-of-office replies. A
                      change triggers a rolling restart.
                    type: boolean
                  pop3:
                    description: 'Enable the port pop3s (995): POP3 over TLS. A change triggers a rolling restart.'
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
                        - message: every trusted network must be in CIDR notation, as in 10.0.0.0/24 or 10.0.0.5/32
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
                - message: service.externalTrafficPolicy needs service.type NodePort or LoadBalancer
                  rule: '!has(self.externalTrafficPolicy) || self.type != ''ClusterIP'''
                - message: service.loadBalancerClass needs service.type LoadBalancer
                  rule: '!has(self.loadBalancerClass) || self.type == ''LoadBalancer'''
                - message: service.loadBalancerSourceRanges needs service.type LoadBalancer
                  rule: '!has(self.loadBalancerSourceRanges) || self.loadBalancerSourceRanges.size() == 0 || self.type == ''LoadBalancer'''
                - message: service.ipFamilies with two families needs service.ipFamilyPolicy PreferDualStack or RequireDualStack
                  rule: '!has(self.ipFamilies) || self.ipFamilies.size() < 2 || (has(self.ipFamilyPolicy) && self.ipFamilyPolicy != ''SingleStack'')'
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
                        - message: 'annotations must not include the operator''s own: quorumail.io/*'
                          rule: self.all(key, !key.startsWith('quorumail.io/'))
                      labels:
                        additionalProperties:
                          type: string
                        description: Additional labels.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: 'labels must not include the operator''s own: quorumail.io/*, and app.kubernetes.io/name, part-of and managed-by'
                          rule: self.all(key, !key.startsWith('quorumail.io/') && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/part-of', 'app.kubernetes.io/managed-by']))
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
                    maximum: 100.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  maxMessageSize:
                    default: 25Mi
                    description: Larger messages are rejected. At most 64Mi, because a message is buffered in memory while it is received.
                    maxLength: 32
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a size such as 500M or 10Gi
                      rule: self.matches('^([0-9]{1,18}|[0-9]{1,9}(Ki|Mi|Gi|k|M|G)|[0-9]{1,6}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)|[0-9]{1,3}([.][0-9]{1,3})?(Pi|P))$')
                    - message: smtp.maxMessageSize must be between 64Ki and 64Mi
                      rule: '!isQuantity(self) || (quantity(self).compareTo(quantity(''64Ki'')) >= 0 && quantity(self).compareTo(quantity(''64Mi'')) <= 0)'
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
                          description: Simultaneous connections. Unlimited if unset. `maxConnectionsPerDestination` still applies to each node.
                          format: uint32
                          maximum: 10000.0
                          minimum: 1.0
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
                          description: Messages per period, spread evenly over it. Unlimited if unset.
                          format: uint32
                          maximum: 1000000000.0
                          minimum: 1.0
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
                          - message: the period of smtp.outboundLimits must be greater than zero, as in 1m
                            rule: self.matches('[1-9]')
                        provider:
                          description: A mailbox provider that the mailnodes recognise by the names of its MX hosts.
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
                          description: The `host` of `smtp.relay`, or of entries of `smtp.relays`.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          type: string
                      type: object
                      x-kubernetes-validations:
                      - message: each of smtp.outboundLimits needs exactly one of domains, provider and relay
                        rule: 'has(self.domains) ? !has(self.provider) && !has(self.relay) : has(self.provider) != has(self.relay)'
                      - message: each of smtp.outboundLimits needs messages, connections or both
                        rule: has(self.messages) || has(self.connections)
                    maxItems: 16
                    type: array
                  relay:
                    description: Relay (smart host) for all outbound mail. By default, mail is delivered to the recipients' MX hosts.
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
                        - message: smtp.relay.host must be a host name or an IP address, as in relay.example.org; set the port in smtp.relay.port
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
                        maximum: 65535.0
                        minimum: 1.0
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
                    - message: 'smtp.relay.secretRef needs tls Opportunistic or Required: a password is never sent in the clear'
                      rule: '!has(self.secretRef) || self.tls != ''None'''
                    - message: smtp.relay.implicitTls needs tls Opportunistic or Required; remove implicitTls for a relay without TLS
                      rule: '!has(self.implicitTls) || !self.implicitTls || self.tls != ''None'''
                  relayBounceSender:
                    description: |-
                      Envelope sender of bounces and automatic replies that go through a relay, for relays that refuse the empty
                      sender (`MAIL FROM:<>`). Use a mailbox that neither forwards nor replies. A change triggers a rolling restart.
                    maxLength: 254
                    minLength: 3
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: smtp.relayBounceSender must be an address in lower case, as in bounces@example.org
                      rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$') && self.indexOf('@') <= 64 && self.size() - self.indexOf('@') <= 254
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
                          - message: the host of a relay must be a host name or an IP address, as in relay.example.org; set the port in its field port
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
                          maximum: 65535.0
                          minimum: 1.0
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
                      - message: 'secretRef of a relay needs tls Opportunistic or Required: a password is never sent in the clear'
                        rule: '!has(self.secretRef) || self.tls != ''None'''
                      - message: implicitTls of a relay needs tls Opportunistic or Required; remove it for a relay without TLS
                        rule: '!has(self.implicitTls) || !self.implicitTls || self.tls != ''None'''
                    maxItems: 32
                    type: array
                  retry:
                    description: Retry schedule for outbound delivery.
                    nullable: true
                    properties:
                      giveUpAfter:
                        description: A message that is still undelivered after this time is bounced to its sender. Defaults to 5d.
                        maxLength: 32
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration such as 90s, 1h30m or 5d
                          rule: self.matches('^([0-9]{1,3}y)?([0-9]{1,3}w)?([0-9]{1,6}d)?([0-9]{1,7}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$')
                      initial:
                        description: Delay before the second attempt; each later delay doubles. Defaults to 1m.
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
                        description: Recipients in any hour, counted over all nodes. Unlimited if unset.
                        format: uint32
                        maximum: 1000000000.0
                        minimum: 1.0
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
                    - message: every trusted gateway must be in CIDR notation, as in 192.0.2.0/24 or 192.0.2.5/32, and cannot be the whole internet
                      rule: self.all(n, isCIDR(n) && !n.endsWith('/0'))
                type: object
              sso:
                description: |-
                  Single sign-on with an OpenID Connect provider, for the web pages, the console, IMAP, SMTP and JMAP. Passwords
                  keep working.
                nullable: true
                properties:
                  addressClaim:
                    description: The claim that holds the address of the user's mailbox. Defaults to `email`.
                    maxLength: 256
                    minLength: 1
                    nullable: true
                    type: string
                  audiences:
                    description: The audiences (`aud`) accepted in tokens that IMAP, SMTP and JMAP clients present. Defaults to clientId.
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
                    description: The ID of the client that is registered with the provider.
                    maxLength: 512
                    minLength: 1
                    type: string
                  clientSecretRef:
                    description: The client's secret. Omit it for a public client. A changed value is used without a restart.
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
                    description: The provider's name on the login pages, after "Sign in with". Defaults to "single sign-on".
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
                    - message: sso.issuer must be an https:// URL without a query, as in https://login.example.org/realms/staff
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
                    description: The same for the tokens of IMAP, SMTP and JMAP clients, such as `sub` for Okta. Defaults to addressClaim.
                    maxLength: 256
                    minLength: 1
                    nullable: true
                    pattern: ^[A-Za-z0-9_.:/-]+$
                    type: string
                  trustUnverifiedAddresses:
                    description: 'Accept tokens with `email_verified: false`. Set it only if users cannot edit their address at the provider.'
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
                    description: Give every folder a new UIDVALIDITY at the promotion, so that IMAP clients download all mail again.
                    type: boolean
                  promote:
                    default: false
                    description: Fence the primary and start serving mail. Cannot be undone.
                    type: boolean
                    x-kubernetes-validations:
                    - message: 'a promotion cannot be undone: create a new standby to switch back'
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
                      cluster:
                        description: |-
                          The source cluster, by the name or uid shown by `quorumail backup list -o json`. Needed if the repository has
                          backups of several clusters, as it does after a promotion or a recovery.
                        maxLength: 317
                        minLength: 1
                        nullable: true
                        type: string
                      encryptionKeySecretRef:
                        description: The encryption key of the backups in source.s3, source.azure or source.gcs.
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
                    type: object
                    x-kubernetes-validations:
                    - message: source needs exactly one of s3 and policyRef; azure or gcs can replace s3
                      rule: '(has(self.s3) ? 1 : 0) + (has(self.azure) ? 1 : 0) + (has(self.gcs) ? 1 : 0) + (has(self.policyRef) ? 1 : 0) == 1'
                    - message: 'source.encryptionKeySecretRef and source.s3 go together: set both or neither; azure or gcs can replace s3'
                      rule: (has(self.s3) || has(self.azure) || has(self.gcs)) == has(self.encryptionKeySecretRef)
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
                    description: Whether the volumes are kept when the MailCluster is deleted (Retain), or deleted with all their mail (Delete).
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
                        description: API group of the issuer. Change it for an external issuer.
                        maxLength: 253
                        minLength: 1
                        type: string
                      kind:
                        default: Issuer
                        description: Issuer (in the same namespace), ClusterIssuer, or the kind of an external issuer.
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
                    - message: issuerRef.kind must be Issuer or ClusterIssuer; an external issuer needs its group as well
                      rule: self.group != 'cert-manager.io' || self.kind in ['Issuer', 'ClusterIssuer']
                  secretName:
                    description: A Secret of type kubernetes.io/tls in the same namespace. A renewed certificate is reloaded without a restart.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  selfSigned:
                    description: The operator creates and renews a self-signed certificate for the hostname in Secret `<name>-tls`.
                    nullable: true
                    type: object
                type: object
                x-kubernetes-validations:
                - message: tls needs exactly one of secretName, selfSigned and issuerRef; set the previous one to null
                  rule: '[has(self.secretName), has(self.selfSigned), has(self.issuerRef)].filter(given, given).size() == 1'
              trace:
                description: Retention of the events that `quorumail trace` searches. Defaults to 30 days.
                nullable: true
                properties:
                  keep:
                    description: How long events are kept. Defaults to 30d. 0s turns the trace off and deletes it.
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
                        - message: tuning.bytesPerSecond.compaction must be at least 1Mi; omit it to follow the size of the volume
                          rule: '!isQuantity(self) || quantity(self).compareTo(quantity(''1Mi'')) >= 0'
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
                        - message: tuning.bytesPerSecond.refill must be at least 1Mi; omit it to follow the size of the volume
                          rule: '!isQuantity(self) || quantity(self).compareTo(quantity(''1Mi'')) >= 0'
                      scrub:
                        description: Reading stored mail to find corruption; "0" turns that off. Defaults to one volume a week, within 1Mi to 64Mi.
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
                    - message: tuning.indexCacheSize must be at least 16Mi; omit it to follow the memory limit
                      rule: '!isQuantity(self) || quantity(self).compareTo(quantity(''16Mi'')) >= 0'
                  maxConnections:
                    description: |-
                      Simultaneous connections to each port of a mailnode. Defaults to 1,000 for SMTP and 10,000 for IMAP and HTTPS.
                      The defaults grow in proportion to a memory limit between 2Gi and 16Gi.
                    nullable: true
                    properties:
                      https:
                        description: For JMAP, webmail and the account pages.
                        format: uint32
                        maximum: 1000000.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                      imap:
                        description: For each port of IMAP, POP3 and ManageSieve.
                        format: uint32
                        maximum: 1000000.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                      smtp:
                        description: For port 25 and for each submission port.
                        format: uint32
                        maximum: 1000000.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                    type: object
                  maxConnectionsPerAddress:
                    description: The same for one IPv4 address or IPv6 /64. Defaults to 200 for SMTP, 500 for IMAP and 2,000 for HTTPS.
                    nullable: true
                    properties:
                      https:
                        description: For JMAP, webmail and the account pages.
                        format: uint32
                        maximum: 1000000.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                      imap:
                        description: For each port of IMAP, POP3 and ManageSieve.
                        format: uint32
                        maximum: 1000000.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                      smtp:
                        description: For port 25 and for each submission port.
                        format: uint32
                        maximum: 1000000.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                    type: object
                type: object
              update:
                description: Rolling update settings, used when the image, resources or configuration of the mailnodes change.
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
                description: Sends each new mailbox a welcome message after its first login; `{}` sends the standard one. Off by default.
                nullable: true
                properties:
                  text:
                    description: Your own words, as plain text. They stand before the links.
                    maxLength: 4000
                    nullable: true
                    type: string
                type: object
            type: object
            x-kubernetes-validations:
            - message: set either standby or recovery
              rule: '!has(self.standby) || !has(self.recovery)'
            - message: 'standby and recovery cannot be added to an existing MailCluster: create a new one, with new volumes'
              rule: (!has(self.standby) || has(oldSelf.standby)) && (!has(self.recovery) || has(oldSelf.recovery))
            - message: set standby.promote and standby.reconcileAccounts before you remove standby
              rule: has(self.standby) || !has(oldSelf.standby) || (oldSelf.standby.promote && oldSelf.standby.reconcileAccounts)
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
              endpoints:
                description: Client endpoints.
                nullable: true
                properties:
                  external:
                    description: Addresses that a load balancer assigned to the Service, and its `externalIPs`.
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
                      description: Whether its replicas are moving to other nodes so that it can be removed.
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
                      minimum: 0.0
                      type: integer
                    targetReplicas:
                      default: 0
                      description: Number of partitions that it should hold a replica of.
                      format: uint32
                      minimum: 0.0
                      type: integer
                    version:
                      description: Version of the mailnode.
                      nullable: true
                      type: string
                    zone:
                      description: Zone of that Kubernetes node; replicas are spread over zones.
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
                    description: Partitions with a leader; their mail can be read and written.
                    format: uint32
                    minimum: 0.0
                    type: integer
                  leaderless:
                    description: Partitions without a leader; their mail is temporarily unavailable.
                    format: uint32
                    minimum: 0.0
                    type: integer
                  moving:
                    default: 0
                    description: Raft groups with a membership change in progress or pending because the number of nodes changed.
                    format: uint32
                    minimum: 0.0
                    type: integer
                  total:
                    description: Partitions in use. Less than spec.partitions while the cluster grows.
                    format: uint32
                    minimum: 0.0
                    type: integer
                  underReplicated:
                    description: Partitions with too few in-sync replicas.
                    format: uint32
                    minimum: 0.0
                    type: integer
                required:
                - available
                - leaderless
                - total
                - underReplicated
                type: object
              predecessor:
                description: The earlier cluster whose backups were in the repository when this one was new.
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
                minimum: 0.0
                type: integer
              restoredTime:
                description: |-
                  When the first full restore from a backup completed. Later restores do not overwrite passwords generated since
                  then.
                format: date-time
                type: string
              rollback:
                description: Whether the mailnodes can return to an earlier version, and until when.
                nullable: true
                properties:
                  formatLevel:
                    description: The format level in use. Only versions that support it can run.
                    format: uint32
                    minimum: 0.0
                    type: integer
                  message:
                    description: The same in words, with the next step.
                    type: string
                  pendingFormatLevel:
                    description: The higher format level that updated mailnodes support.
                    format: uint32
                    minimum: 0.0
                    nullable: true
                    type: integer
                  possible:
                    description: Whether the cluster is still at the format level of an earlier version, and is not about to leave it.
                    type: boolean
                  until:
                    description: When the format level will be raised. Unset until the update has finished.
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
                    description: Whether a volume is bound, or the cluster has had data. Until then, storageClassName can be changed freely.
                    type: boolean
                  minSize:
                    description: 'The smallest size that can be set: the last one that all volumes have reached, or 0 until one is in use.'
                    maxLength: 32
                    type: string
                  outdatedVolumes:
                    description: The number of volumes that do not have the class of storageClassName, if there are any.
                    format: uint32
                    minimum: 0.0
                    nullable: true
                    type: integer
                required:
                - inUse
                - minSize
                type: object
              updatedNodes:
                default: 0
                description: Number of pods that match the spec or, after a rollback, the previous revision.
                format: uint32
                minimum: 0.0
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
        - message: 'the name of a MailCluster is used in Service names: at most 40 lower-case letters, digits and hyphens, starting with a letter'
          rule: self.metadata.name.size() <= 40 && self.metadata.name.matches('^[a-z]([a-z0-9-]*[a-z0-9])?$')
        - fieldPath: .spec.storage.storageClassName
          message: 'storageClassName cannot be changed before the operator has set status.storage: try again'
          rule: (has(self.spec.storage.storageClassName) == has(oldSelf.spec.storage.storageClassName) && (!has(self.spec.storage.storageClassName) || self.spec.storage.storageClassName == oldSelf.spec.storage.storageClassName)) || (has(oldSelf.status) && has(oldSelf.status.storage))
        - fieldPath: .spec.storage.storageClassName
          message: 'storageClassName cannot be changed once a volume is bound to a single node, which has no replica to refill it from: set nodes to 3 with the new class, and back to 1 once the volumes are replaced'
          rule: (has(self.spec.storage.storageClassName) == has(oldSelf.spec.storage.storageClassName) && (!has(self.spec.storage.storageClassName) || self.spec.storage.storageClassName == oldSelf.spec.storage.storageClassName)) || !(has(oldSelf.status) && has(oldSelf.status.storage)) || !oldSelf.status.storage.inUse || self.spec.nodes > 1 || has(oldSelf.status.storage.outdatedVolumes)
        - fieldPath: .spec.storage.size
          message: 'storage.size cannot shrink, since Kubernetes does not shrink volumes: set at least status.storage.minSize, or create a new MailCluster with the smaller size and restore a backup into it'
          rule: '!isQuantity(self.spec.storage.size) || (isQuantity(oldSelf.spec.storage.size) && quantity(self.spec.storage.size).compareTo(quantity(oldSelf.spec.storage.size)) >= 0) || (has(oldSelf.status) && has(oldSelf.status.storage) && (isQuantity(oldSelf.status.storage.minSize) && quantity(self.spec.storage.size).compareTo(quantity(oldSelf.status.storage.minSize)) >= 0))'
    served: true
    storage: true
    subresources:
      scale:
        specReplicasPath: .spec.nodes
        statusReplicasPath: .status.readyNodes
      status: {}
