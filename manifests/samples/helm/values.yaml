domain: example.org
# Keyed by the local part of the address. Each value is the Mailbox's `spec` and may be empty. Keep passwords out of
# Git: the operator generates one for each Mailbox without passwordSecretRef.
people:
  alice:
    displayName: Alice
    aliases: [postmaster@example.org]
  bob: {}
# MailingLists, in the same format.
lists:
  announce:
    members:
      - {address: alice@example.org, role: Owner}
    # Every Mailbox of the namespace.
    memberSelector: {}
    posting: Owners
