# A mailing list for quickstart.yaml, with all its mailboxes and one external member.
apiVersion: quorumail.io/v1alpha1
kind: MailingList
metadata: {name: announce, namespace: mail}
spec:
  address: announce@example.org
  members:
    - {address: alice@example.org, role: Owner}
    - {address: someone@example.net}
  # Every Mailbox of the namespace; `{matchLabels: {team: blue}}` would select by label.
  memberSelector: {}
  posting: Members
  subjectPrefix: "[announce]"
  replyTo: List
  subscription: Confirm
