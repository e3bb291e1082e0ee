# An organisation's mail resources as a chart, separate from the operator's. Works with Argo CD, Flux and `helm
# install`.
apiVersion: v2
name: organisation
description: Domain, mailboxes and mailing lists of an organisation
type: application
version: 0.1.0
