# A mail service of three nodes with one domain, two users and a support desk.
# Apply it with `kubectl apply -f`, or run it without Kubernetes with `quorumail dev -f`.
apiVersion: v1
kind: Namespace
metadata: {name: mail, labels: {pod-security.kubernetes.io/enforce: restricted}}
---
apiVersion: quorumail.io/v1alpha1
kind: MailCluster
metadata: {name: mail, namespace: mail}
spec:
  nodes: 3
  hostname: mail.example.org
  storage: {size: 2Gi, deletionPolicy: Delete}
---
apiVersion: quorumail.io/v1alpha1
kind: MailDomain
metadata: {name: example-org, namespace: mail}
spec:
  domain: example.org
---
# In production this comes from your secret store. A value is a password, or its argon2, bcrypt or sha512-crypt hash.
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
  displayName: Alice
  aliases: [postmaster@example.org]
  passwordSecretRef: {name: people, key: alice}
  quota: {storage: 1Gi}
---
# No password is set: the operator generates one and stores it in the Secret bob-credentials.
apiVersion: quorumail.io/v1alpha1
kind: Mailbox
metadata: {name: bob, namespace: mail}
spec:
  address: bob@example.org
---
apiVersion: quorumail.io/v1alpha1
kind: Mailbox
metadata: {name: support, namespace: mail}
spec:
  address: support@example.org
---
# Mail to this address becomes tickets, and the staff can log in to the console. On Kubernetes, the console needs the
# chart value console.enabled. supportdesk.yaml shows all options.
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
