//! JMAP core and mail (RFC 8620, RFC 8621) on the mailbox API.
