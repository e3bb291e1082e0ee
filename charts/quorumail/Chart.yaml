apiVersion: v2
name: quorumail
description: Replicated, self-hosted mail for an organisation on Kubernetes
type: application
version: 0.6.0
appVersion: "0.6.0"
kubeVersion: ">=1.31.0-0"
keywords: [mail, smtp, imap, operator]
