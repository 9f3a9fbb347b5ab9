# promtool test rules deploy/prometheus/backup_test.yml
# These cases last for days, which would take minutes at the interval of alerts_test.yml.
rule_files: [alerts.yml]
evaluation_interval: 30m
tests:
  - name: there never was a backup
    interval: 30m
    input_series:
      - {series: 'revokd_backup_last_success_timestamp_seconds{instance="n1"}', values: "0x60"}
      - {series: 'revokd_journal_bytes{instance="n1"}', values: "100x60"}
    alert_rule_test:
      - eval_time: 28h # the clock of these tests starts at 0
        alertname: RevokdBackupOld
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations: {summary: "no node has had a good backup in the last 26 hours", runbook_url: &backups "https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#backups"}
  - name: the only backup is made after 10 hours, of a node that then fails
    interval: 30m
    input_series:
      - {series: 'revokd_backup_last_success_timestamp_seconds{instance="n1"}', values: "0x19 36000x1"}
      - {series: 'revokd_backup_last_success_timestamp_seconds{instance="n2"}', values: "0x80"}
      - {series: 'revokd_journal_bytes{instance="n2"}', values: "100x80"}
    alert_rule_test:
      - {eval_time: 36h, alertname: RevokdBackupOld}
      - eval_time: 38h
        alertname: RevokdBackupOld
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations: {runbook_url: *backups, summary: "no node has had a good backup in the last 26 hours"}
  - name: a node without a journal needs no backup
    interval: 30m
    input_series:
      - {series: 'revokd_backup_last_success_timestamp_seconds{instance="n1"}', values: "0x60"}
    alert_rule_test:
      - {eval_time: 28h, alertname: RevokdBackupOld}
