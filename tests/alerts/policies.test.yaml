rule_files: [alerts.yaml]
evaluation_interval: 5m
tests:
  - name: a policy that is not Ready alerts, unless it awaits an approval
    interval: 5m
    input_series:
      - {series: 'quorumail_mailpolicy_unready{namespace="mail", mailpolicy="typo", reason="InvalidSpec"}', values: '1x8'}
      - {series: 'quorumail_mailpolicy_unready{namespace="mail", mailpolicy="new", reason="AwaitingApproval"}', values: '1x8'}
    alert_rule_test:
      - {eval_time: 25m, alertname: MailPolicyNotApplied, exp_alerts: []}
      - eval_time: 30m
        alertname: MailPolicyNotApplied
        exp_alerts:
          - exp_labels: {severity: warning, namespace: mail, mailpolicy: typo}
            exp_annotations:
              summary: "MailPolicy mail/typo does not apply as it is written"
              description: "Its condition Ready names the cause, and the affected domains or mailboxes."
              runbook_url: RUNBOOKS/MailPolicyNotApplied.md
