# The sample office of `quorumail dev`. Its people and their mail are invented. Changes to this file are applied while
# it runs.
apiVersion: v1
kind: Namespace
metadata: {name: mail}
---
apiVersion: quorumail.io/v1alpha1
kind: MailCluster
metadata: {name: mail, namespace: mail}
spec:
  nodes: 3
  hostname: mail.example.org
  storage: {size: 2Gi, deletionPolicy: Delete}
  # Nothing listens here, so copies for a list's outside members and bounces stay in the queue.
  smtp:
    relay: {host: 127.0.0.1, port: 1, tls: None}
---
apiVersion: quorumail.io/v1alpha1
kind: MailDomain
metadata: {name: example-org, namespace: mail}
spec:
  domain: example.org
---
# To let the office send mail to other domains, remove this policy and the relay above, and restart.
apiVersion: quorumail.io/v1alpha1
kind: MailPolicy
metadata: {name: stay-inside, namespace: mail}
spec:
  rules:
    - name: stay-inside
      direction: Outgoing
      when: {external: true}
      then: {refuse: The sample office sends no mail to other domains. See the MailPolicy in sample.yaml.}
---
apiVersion: v1
kind: Secret
metadata: {name: people, namespace: mail}
stringData:
  alice: correct horse battery staple
---
apiVersion: quorumail.io/v1alpha1
kind: Mailbox
metadata: {name: alice, namespace: mail}
spec:
  address: alice@example.org
  displayName: Alice Sample
  aliases: [postmaster@example.org]
  passwordSecretRef: {name: people, key: alice}
  quota: {storage: 1Gi}
---
# The other mailboxes get generated passwords, which are in credentials.json beside this file.
apiVersion: quorumail.io/v1alpha1
kind: Mailbox
metadata: {name: bob, namespace: mail}
spec:
  address: bob@example.org
  displayName: Bob Sample
---
apiVersion: quorumail.io/v1alpha1
kind: Mailbox
metadata: {name: carol, namespace: mail}
spec:
  address: carol@example.org
  displayName: Carol Sample
---
apiVersion: quorumail.io/v1alpha1
kind: Mailbox
metadata: {name: support, namespace: mail}
spec:
  address: support@example.org
---
# A group passes mail on to its members unchanged.
apiVersion: quorumail.io/v1alpha1
kind: MailingList
metadata: {name: team, namespace: mail}
spec:
  address: team@example.org
  type: Group
  members:
    - {address: alice@example.org, role: Owner}
    - {address: bob@example.org}
    - {address: carol@example.org}
---
# Posts to this list wait until Alice approves them.
apiVersion: quorumail.io/v1alpha1
kind: MailingList
metadata: {name: news, namespace: mail}
spec:
  address: news@example.org
  posting: Moderated
  subjectPrefix: "[news]"
  members:
    - {address: alice@example.org, role: Owner}
    - {address: bob@example.org}
    - {address: carol@example.org}
---
# Mail to this address becomes tickets, and the staff can log in to the console.
apiVersion: quorumail.io/v1alpha1
kind: SupportDesk
metadata: {name: support, namespace: mail}
spec:
  address: support@example.org
  displayName: Example Support
  staff:
    - {address: alice@example.org, role: Admin}
    - {address: bob@example.org, role: Agent}
  tiers:
    - name: Standard
      firstResponse: {businessHours: 2h, otherwise: 4h}
  categories: [Accounts, Delivery, Other]
