# The SupportDesk of quickstart.yaml with every option. It replaces the desk in that file.
apiVersion: quorumail.io/v1alpha1
kind: SupportDesk
metadata: {name: support, namespace: mail}
spec:
  # A Mailbox of this namespace. Mail to it becomes tickets.
  address: support@example.org
  displayName: Example Support
  # Links in mail start with it. Omit it to use the URL of the chart or of `quorumail dev`.
  url: https://support.example.org
  staff:
    - {address: alice@example.org, role: Admin}
    - {address: bob@example.org, role: Agent}
  businessHours:
    timeZone: America/New_York
    days: [Monday, Tuesday, Wednesday, Thursday, Friday]
    start: "08:00"
    end: "18:00"
    holidays: ["2026-12-25", "2027-01-01"]
  tiers:
    - name: Premium
      requesters: [board@example.net, "@example.org"]
      firstResponse: {businessHours: 2h, otherwise: 4h}
      resolution: 24h
    # Without requesters: everybody else.
    - name: Standard
      firstResponse: {businessHours: 8h, otherwise: 24h}
      resolution: 3d
  categories: [Accounts, Delivery, Mailing lists, Spam, Other]
  # New mailboxes, new lists and changed permissions wait until one of these addresses approves.
  approvers:
    mailboxes: [office@example.net]
    lists: [office@example.net]
    permissions: [alice@example.org]
  # If true, the console shows the YAML of a change instead of applying it.
  managedByGit: false
  notifications:
    mail: [board@example.net]
    webhooks:
      - urlSecretRef: {name: support-desk, key: chat-url}
  alertmanager:
    tokenSecretRef: {name: support-desk, key: alertmanager-token}
  weeklyCheck: {day: Monday}
  monthlyReport: {recipients: [board@example.net], day: 1}
# Create the Secret with values of your own:
#   kubectl -n mail create secret generic support-desk --from-literal=chat-url=https://chat.example.org/hooks/ID \
#     --from-literal=alertmanager-token="$(openssl rand -hex 32)"
