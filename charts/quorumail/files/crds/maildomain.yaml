apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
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
                - message: every alias must be a host name in lower case, as in example.com, or xn--bcher-kva.example for bücher.example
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
                  rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$') && self.indexOf('@') <= 64 && self.size() - self.indexOf('@') <= 254
              clusterRef:
                description: The MailCluster; may be left out where the namespace has exactly one. Cannot be changed.
                nullable: true
                properties:
                  name:
                    description: Name of the MailCluster.
                    maxLength: 63
                    minLength: 1
                    type: string
                  namespace:
                    description: 'Its namespace, where that is another one: it must name the namespace of this object in spec.allowedNamespaces.'
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - name
                type: object
              defaultQuota:
                description: Limits of each mailbox of the domain whose Mailbox has no `quota` of its own. Without them there are none.
                nullable: true
                properties:
                  messages:
                    description: Number of messages.
                    format: uint32
                    maximum: 4294967295.0
                    minimum: 1.0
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
                    - message: quota.storage must be greater than zero, as in 1Gi; leave it out for no limit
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
                    description: 'Every message is signed with a key of each. Empty: mail is not signed.'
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
                description: 'The DMARC record: what others do with mail that is not shown to be the domain''s own.'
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
                      rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$') && self.indexOf('@') <= 64 && self.size() - self.indexOf('@') <= 254
                type: object
              domain:
                description: The domain, in lower case. Cannot be changed.
                maxLength: 253
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: domain must be a host name in lower case, as in example.org, or xn--bcher-kva.example for bücher.example
                  rule: self.matches('^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
                - message: 'domain cannot be changed: make a MailDomain for the other domain'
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
                description: 'The SPF record: which hosts send mail of the domain. Those of its MX always do.'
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
                    - message: spf.addresses must be IP addresses or networks, as in 192.0.2.25 or 2001:db8::/64
                      rule: self.all(a, isIP(a) || isCIDR(a))
                  include:
                    description: Domains whose SPF records name further hosts that send for the domain, as a relay's.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 8
                    type: array
                    x-kubernetes-validations:
                    - message: spf.include must be names of domains in lower case, as in _spf.example.com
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
                description: 'The TLS-RPT record (RFC 8460): where others report TLS that failed. Without it there is none.'
                nullable: true
                properties:
                  rua:
                    description: Address for reports.
                    maxLength: 318
                    minLength: 3
                    type: string
                    x-kubernetes-validations:
                    - message: tlsRpt.rua must be an address in lower case, as in reports@example.org
                      rule: self.matches('^[a-z0-9!#$%&\'*+/=?^_`{|}~-]+(\\.[a-z0-9!#$%&\'*+/=?^_`{|}~-]+)*@([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$') && self.indexOf('@') <= 64 && self.size() - self.indexOf('@') <= 254
                required:
                - rua
                type: object
            required:
            - domain
            type: object
            x-kubernetes-validations:
            - message: 'clusterRef cannot be changed: delete the MailDomain and make it anew at the other MailCluster'
              rule: has(self.clusterRef) == has(oldSelf.clusterRef) && (!has(self.clusterRef) || self.clusterRef == oldSelf.clusterRef)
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
                      description: The metadata.generation that this was observed for.
                      format: int64
                      type: integer
                    reason:
                      description: Why, in one word for programs.
                      type: string
                    status:
                      description: Whether it holds.
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                      type: string
                    type:
                      description: Which condition. In every kind Stalled is there while the object is not as asked and only people can mend that.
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
                description: The DNS records that the domain and its aliases need, and what was found of each.
                items:
                  description: A DNS record that the domain needs, and what was found.
                  properties:
                    checkedAt:
                      description: When it was first found so. It is looked up every quarter of an hour, and every minute as long as records are missing.
                      format: date-time
                      type: string
                    found:
                      description: What stands there instead of it, or why nothing is known; of an MX record that is there, all of them where mail goes elsewhere first.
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
                      description: As it is written in a zone file; a TXT record as one text without quotes.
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
                minimum: 0.0
                type: integer
              mtaStsPolicy:
                description: The policy to be served where `spec.mtaSts` is set. RFC 8461 3.2.
                nullable: true
                type: string
              observedGeneration:
                description: The metadata.generation that the status was observed for.
                format: int64
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: MailDomain
        type: object
        x-kubernetes-validations:
        - message: 'the name of a MailDomain may have at most 248 characters: the Secret <name>-dkim is named after it'
          rule: self.metadata.name.size() <= 248
    served: true
    storage: true
    subresources:
      status: {}
