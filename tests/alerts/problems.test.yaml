# Every kind of quorumail_node_problem raises an alert, and only while it is present. days.test.yaml has DiskFull.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: link raises LinkBroken
    interval: 1m
    input_series:
      - {series: 'quorumail_node_problem{namespace="mail", mailcluster="mc", pod="mc-1", kind="link", peer="2"}', values: '0x9 1x39 0x10'}
    alert_rule_test:
      - {eval_time: 11m, alertname: LinkBroken}
      - eval_time: 13m
        alertname: LinkBroken
        exp_alerts:
          - exp_labels: {severity: warning, namespace: mail, mailcluster: mc, pod: mc-1, peer: "2"}
            exp_annotations:
              summary: "Mailnode mc-1 of mail/mc cannot exchange data with node 2"
              description: "Both processes run, but connections fail or large packets are lost. Requests take other paths, and one more failure may stop partitions."
              runbook_url: RUNBOOKS/LinkBroken.md
      - {eval_time: 52m, alertname: LinkBroken}
  - name: freezes raises MailnodeUnstable
    interval: 1m
    input_series:
      - {series: 'quorumail_node_problem{namespace="mail", mailcluster="mc", pod="mc-1", kind="freezes"}', values: '0x9 1x39 0x10'}
    alert_rule_test:
      - {eval_time: 10m, alertname: MailnodeUnstable}
      - eval_time: 12m
        alertname: MailnodeUnstable
        exp_alerts:
          - exp_labels: {severity: warning, namespace: mail, mailcluster: mc, pod: mc-1, kind: freezes}
            exp_annotations:
              summary: "Mailnode mc-1 of mail/mc has repeated freezes"
              description: "Its process has repeatedly stalled or lost leadership. Each time, some users wait."
              runbook_url: RUNBOOKS/MailnodeUnstable.md
      - {eval_time: 52m, alertname: MailnodeUnstable}
  - name: elections raises MailnodeUnstable
    interval: 1m
    input_series:
      - {series: 'quorumail_node_problem{namespace="mail", mailcluster="mc", pod="mc-1", kind="elections"}', values: '0x9 1x39 0x10'}
    alert_rule_test:
      - {eval_time: 10m, alertname: MailnodeUnstable}
      - eval_time: 12m
        alertname: MailnodeUnstable
        exp_alerts:
          - exp_labels: {severity: warning, namespace: mail, mailcluster: mc, pod: mc-1, kind: elections}
            exp_annotations:
              summary: "Mailnode mc-1 of mail/mc has repeated elections"
              description: "Its process has repeatedly stalled or lost leadership. Each time, some users wait."
              runbook_url: RUNBOOKS/MailnodeUnstable.md
      - {eval_time: 52m, alertname: MailnodeUnstable}
  - name: repairs raises DiskFailing
    interval: 1m
    input_series:
      - {series: 'quorumail_node_problem{namespace="mail", mailcluster="mc", pod="mc-1", kind="repairs"}', values: '0x9 1x39 0x10'}
    alert_rule_test:
      - {eval_time: 10m, alertname: DiskFailing}
      - eval_time: 12m
        alertname: DiskFailing
        exp_alerts:
          - exp_labels: {severity: warning, namespace: mail, mailcluster: mc, pod: mc-1}
            exp_annotations:
              summary: "Reads of the disk of mailnode mc-1 of mail/mc fail repeatedly"
              description: "The data was repaired from other replicas, but the disk is probably failing."
              runbook_url: RUNBOOKS/DiskFailing.md
      - {eval_time: 52m, alertname: DiskFailing}
  - name: clock_skew raises ClockSkew
    interval: 1m
    input_series:
      - {series: 'quorumail_node_problem{namespace="mail", mailcluster="mc", pod="mc-1", kind="clock_skew"}', values: '0x9 1x39 0x10'}
    alert_rule_test:
      - {eval_time: 14m, alertname: ClockSkew}
      - eval_time: 16m
        alertname: ClockSkew
        exp_alerts:
          - exp_labels: {severity: warning, namespace: mail, mailcluster: mc, pod: mc-1}
            exp_annotations:
              summary: "The clock of mailnode mc-1 of mail/mc differs from those of the other nodes"
              description: "Mail flows. While the nodes do not agree on the time, nothing expires."
              runbook_url: RUNBOOKS/ClockSkew.md
      - {eval_time: 52m, alertname: ClockSkew}
  - name: damaged_index raises IndexDamaged
    interval: 1m
    input_series:
      - {series: 'quorumail_node_problem{namespace="mail", mailcluster="mc", pod="mc-1", kind="damaged_index"}', values: '0x9 1x39 0x10'}
    alert_rule_test:
      - {eval_time: 10m, alertname: IndexDamaged}
      - eval_time: 12m
        alertname: IndexDamaged
        exp_alerts:
          - exp_labels: {severity: warning, namespace: mail, mailcluster: mc, pod: mc-1}
            exp_annotations:
              summary: "The index of mailnode mc-1 of mail/mc is damaged"
              description: "The node rebuilds it from the other replicas if they are intact."
              runbook_url: RUNBOOKS/IndexDamaged.md
      - {eval_time: 52m, alertname: IndexDamaged}
  - name: stopped_partition raises PartitionStopped
    interval: 1m
    input_series:
      - {series: 'quorumail_node_problem{namespace="mail", mailcluster="mc", pod="mc-1", kind="stopped_partition", group="7", entry="912"}', values: '0x9 1x39 0x10'}
    alert_rule_test:
      - {eval_time: 10m, alertname: PartitionStopped}
      - eval_time: 12m
        alertname: PartitionStopped
        exp_alerts:
          - exp_labels: {severity: critical, namespace: mail, mailcluster: mc, group: "7", entry: "912"}
            exp_annotations:
              summary: "Partition 7 of mail/mc has stopped at log entry 912, which cannot be applied"
              description: "At least one replica has stopped; if all have, the partition's mailboxes are unavailable. `quorumail status` names the nodes."
              runbook_url: RUNBOOKS/PartitionStopped.md
      - {eval_time: 52m, alertname: PartitionStopped}
  - name: lost_writes raises DiskLostWrites
    interval: 1m
    input_series:
      - {series: 'quorumail_node_problem{namespace="mail", mailcluster="mc", pod="mc-1", kind="lost_writes"}', values: '0x9 1x14 0x10'}
    alert_rule_test:
      - {eval_time: 10m, alertname: DiskLostWrites}
      - eval_time: 12m
        alertname: DiskLostWrites
        exp_alerts:
          - exp_labels: {severity: critical, namespace: mail, mailcluster: mc, pod: mc-1}
            exp_annotations:
              summary: "The disk of mailnode mc-1 of mail/mc has lost data that it had synced"
              description: "Its replicas do not vote until the others have refilled them. `quorumail status` says whether they wait for a node."
              runbook_url: RUNBOOKS/DiskLostWrites.md
      - {eval_time: 27m, alertname: DiskLostWrites}
  - name: forked_history on two nodes raises HistoryForked once
    interval: 1m
    input_series:
      - {series: 'quorumail_node_problem{namespace="mail", mailcluster="mc", pod="mc-1", kind="forked_history", peer="0"}', values: '0x9 1x39 0x10'}
      - {series: 'quorumail_node_problem{namespace="mail", mailcluster="mc", pod="mc-2", kind="forked_history", peer="0"}', values: '0x9 1x39 0x10'}
    alert_rule_test:
      - {eval_time: 10m, alertname: HistoryForked}
      - eval_time: 12m
        alertname: HistoryForked
        exp_alerts:
          - exp_labels: {severity: critical, namespace: mail, mailcluster: mc}
            exp_annotations:
              summary: "Volumes of mail/mc were rolled back"
              description: "The cluster lacks mail that it had accepted. What another volume, a backup or the archive has can be salvaged."
              runbook_url: RUNBOOKS/HistoryForked.md
      - {eval_time: 52m, alertname: HistoryForked}
  - name: lost_volumes raises VolumesLost
    interval: 1m
    input_series:
      - {series: 'quorumail_node_problem{namespace="mail", mailcluster="mc", pod="mc-1", kind="lost_volumes"}', values: '0x9 1x39 0x10'}
    alert_rule_test:
      - {eval_time: 11m, alertname: VolumesLost}
      - eval_time: 13m
        alertname: VolumesLost
        exp_alerts:
          - exp_labels: {severity: critical, namespace: mail, mailcluster: mc}
            exp_annotations:
              summary: "Too many mailnodes of mail/mc have lost their volumes"
              description: "Groups cannot elect a leader until the volumes return or the cluster is recovered from the surviving ones."
              runbook_url: RUNBOOKS/VolumesLost.md
      - {eval_time: 52m, alertname: VolumesLost}
  - name: stuttering_disk raises DiskSlow
    interval: 1m
    input_series:
      - {series: 'quorumail_node_problem{namespace="mail", mailcluster="mc", pod="mc-1", kind="stuttering_disk"}', values: '0x9 1x39 0x10'}
    alert_rule_test:
      - {eval_time: 39m, alertname: DiskSlow}
      - eval_time: 41m
        alertname: DiskSlow
        exp_alerts:
          - exp_labels: {severity: warning, namespace: mail, mailcluster: mc, pod: mc-1}
            exp_annotations:
              summary: "The disk of mailnode mc-1 of mail/mc is much slower than those of the other nodes"
              description: "The node has transferred leadership of its partitions and acts only as a follower."
              runbook_url: RUNBOOKS/DiskSlow.md
      - {eval_time: 52m, alertname: DiskSlow}
  # The older gauge of the same disk adds no second alert.
  - name: slow_disk raises DiskSlow
    interval: 1m
    input_series:
      - {series: 'quorumail_node_problem{namespace="mail", mailcluster="mc", pod="mc-1", kind="slow_disk"}', values: '0x9 1x39 0x10'}
      - {series: 'quorumail_disk_slow{namespace="mail", mailcluster="mc", pod="mc-1"}', values: '0x19 1x29 0x10'}
    alert_rule_test:
      - {eval_time: 39m, alertname: DiskSlow}
      - eval_time: 41m
        alertname: DiskSlow
        exp_alerts:
          - exp_labels: {severity: warning, namespace: mail, mailcluster: mc, pod: mc-1}
            exp_annotations:
              summary: "The disk of mailnode mc-1 of mail/mc is much slower than those of the other nodes"
              description: "The node has transferred leadership of its partitions and acts only as a follower."
              runbook_url: RUNBOOKS/DiskSlow.md
      - {eval_time: 52m, alertname: DiskSlow}
