# promtool test rules deploy/prometheus/alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 10s
tests:
  - name: a node that is well
    interval: 10s
    input_series:
      - {series: 'up{job="revokd",instance="n1"}', values: "1x100"}
      - {series: 'revokd_ready{instance="n1"}', values: "1x100"}
      - {series: 'revokd_view_age_seconds{instance="n1",freshness="quorum"}', values: "1x100"}
      - {series: 'revokd_clock_ok{instance="n1"}', values: "1x100"}
      - {series: 'revokd_voters{instance="n1"}', values: "1x100"}
      - {series: 'revokd_gossip_members{instance="n1",status="alive"}', values: "1x100"}
      - {series: 'revokd_gossip_members{instance="n1",status="left"}', values: "2x100"}
      - {series: 'revokd_voters{instance="n2"}', values: "3x100"}
      - {series: 'revokd_gossip_members{instance="n2",status="alive"}', values: "3x100"}
      - {series: 'revokd_clock_offset_seconds{instance="n1"}', values: "-1x100"}
      - {series: 'revokd_records{instance="n1"}', values: "79x100"}
      - {series: 'revokd_records_limit{instance="n1"}', values: "100x100"}
      - {series: 'revokd_logouts_failing{instance="n1",cause="full"}', values: "0x100"}
      - {series: 'revokd_sidecar_writes_failed_total{instance="s1"}', values: "0x100"}
      - {series: 'revokd_sidecar_writes_invalid_total{instance="s1"}', values: "0+1x100"}
      - {series: 'revokd_memory_bytes{instance="n1"}', values: "100x100"} # kept after an eviction
      - {series: 'revokd_memory_limit_bytes{instance="n1"}', values: "100x100"}
      - {series: 'revokd_checks_total{instance="n1",verdict="active",cause=""}', values: "0+1000x100"}
      - {series: 'revokd_checks_total{instance="n1",verdict="unknown",cause="lifetime"}', values: "0+1x100"}
      - {series: 'revokd_journal_failed{instance="n1"}', values: "0x100"}
      - {series: 'revokd_journal_latched{instance="n1"}', values: "0x100"}
      - {series: 'revokd_writes_total{instance="n1",outcome="revoked"}', values: "0+10x100"}
      - {series: 'revokd_writes_total{instance="n1",outcome="failed"}', values: "3x100"}
      - {series: 'revokd_provider_logouts_total{instance="n1",outcome="done"}', values: "0+1x100"}
      - {series: 'revokd_provider_logouts_total{instance="n1",outcome="refused"}', values: "3x100"}
      - {series: 'revokd_provider_logouts_total{instance="n1",outcome="unread"}', values: "3x100"}
      - {series: 'revokd_redis_refusals_total{instance="n1",kind="key"}', values: "3x100"}
      - {series: 'revokd_audit_log_failed{instance="n1"}', values: "0x100"}
      - {series: 'revokd_audit_log_lost_total{instance="n1"}', values: "7x100"}
      - {series: 'revokd_replication_records_refused_total{instance="n1"}', values: "7x100"}
      - {series: 'revokd_live_shapes{instance="n1"}', values: "40x100"}
      - {series: 'revokd_live_shapes_limit{instance="n1"}', values: "64x100"}
      - {series: 'revokd_view_age_seconds{instance="n1",freshness="all"}', values: "1x100"}
      - {series: 'revokd_voters_number{instance="n1"}', values: "4x100"}
      - {series: 'revokd_voters_number{instance="n2"}', values: "4x100"}
      - {series: 'revokd_replication_records_repaired_total{instance="n1"}', values: "0x100"}
      - {series: 'revokd_peer_audit_age_seconds{instance="n1",peer="n2"}', values: "600x100"}
      - {series: 'revokd_uptime_seconds{instance="n1"}', values: "8000x100"}
      - {series: 'revokd_peer_lag_seconds_bucket{instance="n1",peer="n2",le="0.01"}', values: "0+10x100"}
      - {series: 'revokd_peer_lag_seconds_bucket{instance="n1",peer="n2",le="+Inf"}', values: "0+10x100"}
      - {series: 'revokd_journal_commit_seconds_bucket{instance="n1",le="0.01"}', values: "0+10x100"}
      - {series: 'revokd_journal_commit_seconds_bucket{instance="n1",le="+Inf"}', values: "0+10x100"}
      - {series: 'revokd_journal_busy_total{instance="n1"}', values: "7x100"}
      - {series: 'revokd_api_connections_refused_total{instance="n1"}', values: "7x100"}
      - {series: 'revokd_gossip_refused_total{instance="n1",reason="key"}', values: "7x100"}
      - {series: 'revokd_gossip_sealed_total{instance="n1"}', values: "0+1000x100"}
      - {series: 'revokd_certificate_end_timestamp_seconds{instance="n1"}', values: "2593000x100"}
      - {series: 'revokd_insecure{instance="n1"}', values: "0x100"}
      - {series: 'revokd_api_panics_total{instance="n1"}', values: "0x100"}
      - {series: 'revokd_rotations_total{instance="n1",outcome="rotated"}', values: "0+100x100"}
      - {series: 'revokd_rotations_total{instance="n1",outcome="reused"}', values: "0x100"}
      - {series: 'revokd_blocks_ending{instance="n1"}', values: "0x100"}
    alert_rule_test:
      - {eval_time: 15m, alertname: RevokdDown}
      - {eval_time: 15m, alertname: RevokdAbsent}
      - {eval_time: 15m, alertname: RevokdNotReady}
      - {eval_time: 15m, alertname: RevokdViewStale}
      - {eval_time: 15m, alertname: RevokdUnknownVerdicts}
      - {eval_time: 15m, alertname: RevokdJournalFailed}
      - {eval_time: 15m, alertname: RevokdWritesFailing}
      - {eval_time: 15m, alertname: RevokdLogoutsFailing}
      - {eval_time: 15m, alertname: RevokdLogoutsLost}
      - {eval_time: 15m, alertname: RevokdLogoutsRefused}
      - {eval_time: 15m, alertname: RevokdProviderEventsMissed}
      - {eval_time: 15m, alertname: RevokdRedisRefused}
      - {eval_time: 15m, alertname: RevokdAuditLogFailed}
      - {eval_time: 15m, alertname: RevokdFull}
      - {eval_time: 15m, alertname: RevokdClockWrong}
      - {eval_time: 15m, alertname: RevokdRecordsRefused}
      - {eval_time: 15m, alertname: RevokdTokensInvalid}
      - {eval_time: 15m, alertname: RevokdFillingUp}
      - {eval_time: 15m, alertname: RevokdShapes}
      - {eval_time: 15m, alertname: RevokdManyRestarts}
      - {eval_time: 15m, alertname: RevokdVoterMissing}
      - {eval_time: 15m, alertname: RevokdOneVoter}
      - {eval_time: 15m, alertname: RevokdVotersDiffer}
      - {eval_time: 15m, alertname: RevokdRecordsRepaired}
      - {eval_time: 15m, alertname: RevokdAuditOld}
      - {eval_time: 15m, alertname: RevokdPeerSlow}
      - {eval_time: 15m, alertname: RevokdDiskSlow}
      - {eval_time: 15m, alertname: RevokdOverloaded}
      - {eval_time: 15m, alertname: RevokdGossipKeys}
      - {eval_time: 15m, alertname: RevokdGossipKeyWornOut}
      - {eval_time: 15m, alertname: RevokdCertificateEnding}
      - {eval_time: 15m, alertname: RevokdClientCertificateEnding}
      - {eval_time: 15m, alertname: RevokdInsecure}
      - {eval_time: 15m, alertname: RevokdPanic}
      - {eval_time: 15m, alertname: RevokdTokenReused}
      - {eval_time: 15m, alertname: RevokdBlocksEnding}
  - name: a disk that hangs for two minutes pages, and one that hangs for a scrape does not
    interval: 10s
    input_series:
      - {series: 'revokd_journal_failed{instance="n1"}', values: "0x5 1x11 0x10"}
      - {series: 'revokd_journal_latched{instance="n1"}', values: "0x28"}
      - {series: 'revokd_journal_failed{instance="n2"}', values: "0x8 1 0x18"}
    alert_rule_test:
      - eval_time: 90s
        alertname: RevokdJournalFailed
        exp_alerts:
          - exp_labels: {severity: page, instance: n1}
            exp_annotations: {summary: "the disk of n1 refuses writes or hangs; checks continue", runbook_url: &alerts "https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts"}
      - {eval_time: 190s, alertname: RevokdJournalFailed}
  - name: leases that keep running out raise a ticket, and one killed replica does not
    interval: 1m
    input_series:
      - {series: 'revokd_lease_expired_total{instance="n1"}', values: "0+1x60"}
      - {series: 'revokd_lease_expired_total{instance="n2"}', values: "0x5 90x55"}
    alert_rule_test:
      - {eval_time: 15m, alertname: RevokdLeasesExpire}
      - eval_time: 40m
        alertname: RevokdLeasesExpire
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "writes keep waiting until a lease of n1 runs out"}
  - name: nothing is scraped
    alert_rule_test:
      - eval_time: 6m
        alertname: RevokdAbsent
        exp_alerts:
          - exp_labels: {severity: page, job: revokd}
            exp_annotations: {runbook_url: *alerts, summary: "Prometheus has no target in the job revokd, so nothing watches the nodes"}
  - name: a crash loop, which only the peers report
    interval: 1m
    input_series:
      - {series: 'revokd_replication_node_origins{instance="n2",node="n1"}', values: "1020+1x20"}
      - {series: 'revokd_replication_node_origins{instance="n3",node="n1"}', values: "1020+1x20"}
      - {series: 'revokd_replication_node_origins{instance="n2",node="n2"}', values: "900x20"}
      - {series: 'revokd_replication_origins{instance="n2"}', values: "4086+1x20"}
    alert_rule_test:
      - {eval_time: 4m, alertname: RevokdManyRestarts}
      - eval_time: 5m
        alertname: RevokdManyRestarts
        exp_alerts:
          - exp_labels: {severity: ticket, node: n1}
            exp_annotations: {runbook_url: *alerts, summary: "the live revocations come from many restarts of n1: end any crash loop, or writes will be refused"}
      - eval_time: 11m
        alertname: RevokdManyRestarts
        exp_alerts:
          - exp_labels: {severity: ticket, node: n1}
            exp_annotations: {runbook_url: *alerts, summary: "the live revocations come from many restarts of n1: end any crash loop, or writes will be refused"}
          - exp_labels: {severity: ticket}
            exp_annotations: {runbook_url: *alerts, summary: "the live revocations come from many restarts of the nodes: end any crash loop, or writes will be refused"}
  - name: one that is not
    interval: 10s
    input_series:
      - {series: 'revokd_view_age_seconds{instance="n1",freshness="quorum"}', values: "1x5 16+10x20"}
      - {series: 'revokd_clock_offset_seconds{instance="n1"}', values: "-3x100"}
      - {series: 'revokd_checks_total{instance="n1",verdict="active",cause=""}', values: "0+90x100"}
      - {series: 'revokd_checks_total{instance="n1",verdict="unknown",cause="stale"}', values: "0+10x100"}
      - {series: 'revokd_checks_total{instance="n1",verdict="invalid",cause=""}', values: "0+9900x100"} # they hide no unknown one
      - {series: 'revokd_replication_records_refused_total{instance="n1"}', values: "0x50 1x50"}
    alert_rule_test:
      - eval_time: 80s
        alertname: RevokdViewStale
        exp_alerts:
          - exp_labels: {severity: page, instance: n1, freshness: quorum}
            exp_annotations: {runbook_url: *alerts, summary: "n1 has not heard from a quorum for 36 s: checks become unknown at --max-staleness"}
      - eval_time: 3m
        alertname: RevokdClockWrong
        exp_alerts:
          - exp_labels: {severity: page, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "the wall clock of n1 is wrong; beyond 30 s it refuses revocations"}
      - eval_time: 12m
        alertname: RevokdUnknownVerdicts
        exp_alerts:
          - exp_labels: {severity: page, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "n1 answers unknown for 10% of the tokens"}
      - eval_time: 15m
        alertname: RevokdTokensInvalid
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "n1 finds 99% of the tokens invalid: revokd check says why"}
      - eval_time: 10m
        alertname: RevokdRecordsRefused
        exp_alerts:
          - exp_labels: {severity: page, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "n1 refuses records of another node, and is not fresh until it accepts them"}
  - name: everything else that can be wrong
    interval: 10s
    input_series:
      - {series: 'up{job="revokd",instance="n1"}', values: "0x300"}
      - {series: 'revokd_ready{instance="n1"}', values: "0x300"}
      - {series: 'revokd_journal_failed{instance="n1"}', values: "1x300"}
      - {series: 'revokd_journal_latched{instance="n2"}', values: "1x300"}
      - {series: 'revokd_writes_total{instance="n1",outcome="failed"}', values: "0+1x300"}
      - {series: 'revokd_provider_logouts_total{instance="n1",outcome="refused"}', values: "0x200 1x100"}
      - {series: 'revokd_provider_logouts_total{instance="n1",outcome="unread"}', values: "0+1x300"}
      - {series: 'revokd_redis_refusals_total{instance="n1",kind="key"}', values: "0x200 1x100"}
      - {series: 'revokd_audit_log_failed{instance="n1"}', values: "1x300"}
      - {series: 'revokd_audit_log_lost_total{instance="n2"}', values: "0+1x300"}
      - {series: 'revokd_logouts_failing{instance="n1",cause="clock"}', values: "1x300"}
      - {series: 'revokd_sidecar_writes_failed_total{instance="s1"}', values: "0x200 1x100"}
      - {series: 'revokd_sidecar_writes_failed_total{instance="s2"}', values: "_x200 1x100"} # before its first scrape
      - {series: 'revokd_sidecar_writes_failed_total{instance="s3"}', values: "1x300"} # long ago
      - {series: 'revokd_records{instance="n1"}', values: "96x300"}
      - {series: 'revokd_records_limit{instance="n1"}', values: "100x300"}
      - {series: 'revokd_records{instance="n2"}', values: "96x300"}
      - {series: 'revokd_records_limit{instance="n2"}', values: "100x300"}
      - {series: 'revokd_clock_ok{instance="n2"}', values: "0x300"}
      - {series: 'revokd_live_shapes{instance="n1"}', values: "60x300"}
      - {series: 'revokd_live_shapes_limit{instance="n1"}', values: "64x300"}
      - {series: 'revokd_view_age_seconds{instance="n1",freshness="all"}', values: "400x300"}
      - {series: 'revokd_voters{instance="n1"}', values: "1x300"}
      - {series: 'revokd_gossip_members{instance="n1",status="alive"}', values: "1x300"}
      - {series: 'revokd_gossip_members{instance="n1",status="dead"}', values: "2x300"}
      - {series: 'revokd_voters_number{instance="n1"}', values: "3x300"}
      - {series: 'revokd_voters_number{instance="n2"}', values: "4x300"}
      - {series: 'revokd_replication_records_repaired_total{instance="n1"}', values: "0+1x300"}
      - {series: 'revokd_peer_audit_age_seconds{instance="n1",peer="n2"}', values: "4000x300"}
      - {series: 'revokd_uptime_seconds{instance="n1"}', values: "8000x300"}
      - {series: 'revokd_peer_lag_seconds_bucket{instance="n1",peer="n2",le="1"}', values: "0x300"}
      - {series: 'revokd_peer_lag_seconds_bucket{instance="n1",peer="n2",le="3"}', values: "0+10x300"}
      - {series: 'revokd_peer_lag_seconds_bucket{instance="n1",peer="n2",le="+Inf"}', values: "0+10x300"}
      - {series: 'revokd_journal_commit_seconds_bucket{instance="n1",le="0.5"}', values: "0x300"}
      - {series: 'revokd_journal_commit_seconds_bucket{instance="n1",le="1"}', values: "0+10x300"}
      - {series: 'revokd_journal_commit_seconds_bucket{instance="n1",le="+Inf"}', values: "0+10x300"}
      - {series: 'revokd_journal_busy_total{instance="n1"}', values: "0+1x300"}
      - {series: 'revokd_api_connections_refused_total{instance="n2"}', values: "0+1x300"}
      - {series: 'revokd_gossip_refused_total{instance="n1",reason="key"}', values: "0+1x300"}
      - {series: 'revokd_gossip_sealed_total{instance="n1"}', values: "4e9x300"}
      - {series: 'revokd_certificate_end_timestamp_seconds{instance="n1"}', values: "2590800x300"}
      - {series: 'revokd_client_certificate_end_timestamp_seconds{instance="n1",client="login",role="writer"}', values: "88800x300"}
      - {series: 'revokd_client_certificate_end_timestamp_seconds{instance="n2",client="login",role="writer"}', values: "88800x300"}
      - {series: 'revokd_insecure{instance="n1"}', values: "1x300"}
      - {series: 'revokd_api_panics_total{instance="n1"}', values: "0+1x300"}
      - {series: 'revokd_rotations_total{instance="n1",outcome="reused"}', values: "0+1x300"}
      - {series: 'revokd_blocks_ending{instance="n1"}', values: "3x300"}
    alert_rule_test:
      - eval_time: 40m
        alertname: RevokdDown
        exp_alerts:
          - exp_labels: {severity: page, instance: n1, job: revokd}
            exp_annotations: {runbook_url: *alerts, summary: "n1 does not answer"}
      - eval_time: 40m
        alertname: RevokdNotReady
        exp_alerts:
          - exp_labels: {severity: page, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "n1 is not ready; /readyz says what it waits for"}
      - eval_time: 40m
        alertname: RevokdJournalFailed
        exp_alerts:
          - exp_labels: {severity: page, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "the disk of n1 refuses writes or hangs; checks continue"}
          - exp_labels: {severity: page, instance: n2}
            exp_annotations: {runbook_url: *alerts, summary: "the disk of n2 refuses writes or hangs; checks continue"}
      - eval_time: 40m
        alertname: RevokdWritesFailing
        exp_alerts:
          - exp_labels: {severity: page, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "revocations fail on n1"}
      - eval_time: 40m
        alertname: RevokdRedisRefused
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1, kind: key}
            exp_annotations: {runbook_url: *alerts, summary: "n1 refuses clients of Redis (key), so revoked tokens may be accepted: revokd status says why"}
      - eval_time: 40m
        alertname: RevokdProviderEventsMissed
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "n1 misses events of an identity provider, so revoked tokens may be accepted: revokd status says why"}
      - eval_time: 40m
        alertname: RevokdLogoutsFailing
        exp_alerts:
          - exp_labels: {severity: page, instance: n1, cause: clock}
            exp_annotations: {runbook_url: *alerts, summary: "logouts fail on n1 (clock): revokd health says what helps"}
      - eval_time: 40m
        alertname: RevokdLogoutsLost
        exp_alerts:
          - exp_labels: {severity: page, instance: s1}
            exp_annotations: {runbook_url: *alerts, summary: "logouts have failed at the sidecar s1, and their tokens may still be accepted: replay them"}
          - exp_labels: {severity: page, instance: s2}
            exp_annotations: {runbook_url: *alerts, summary: "logouts have failed at the sidecar s2, and their tokens may still be accepted: replay them"}
      - eval_time: 40m
        alertname: RevokdLogoutsRefused
        exp_alerts:
          - exp_labels: {severity: info, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "n1 has not carried out logouts of an identity provider: revokd status says why"}
      - eval_time: 40m
        alertname: RevokdAuditLogFailed
        exp_alerts:
          - exp_labels: {severity: page, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "the audit log of n1 cannot be written: changes are refused, or continue without a record"}
          - exp_labels: {severity: page, instance: n2}
            exp_annotations: {runbook_url: *alerts, summary: "the audit log of n2 cannot be written: changes are refused, or continue without a record"}
      - eval_time: 40m
        alertname: RevokdFull
        exp_alerts:
          - exp_labels: {severity: page, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "n1 is at 96% of its limit: at 100 % logouts fail, so raise --max-memory"}
          - exp_labels: {severity: page, instance: n2}
            exp_annotations: {runbook_url: *alerts, summary: "n2 is at 96% of its limit: at 100 % logouts fail, so raise --max-memory"}
      - eval_time: 40m
        alertname: RevokdClockWrong
        exp_alerts:
          - exp_labels: {severity: page, instance: n2}
            exp_annotations: {runbook_url: *alerts, summary: "the wall clock of n2 is wrong; beyond 30 s it refuses revocations"}
      - eval_time: 40m
        alertname: RevokdFillingUp
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "n1 is at 96% of its limit"}
          - exp_labels: {severity: ticket, instance: n2}
            exp_annotations: {runbook_url: *alerts, summary: "n2 is at 96% of its limit"}
      - eval_time: 40m
        alertname: RevokdShapes
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "n1 knows nearly as many combinations of claims as it may: then revocations with new ones are refused"}
      - eval_time: 40m
        alertname: RevokdVoterMissing
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1, freshness: all}
            exp_annotations: {runbook_url: *alerts, summary: "n1 has not heard from every voter for 5 min: there is a quorum, but one more must not fail"}
      - eval_time: 40m
        alertname: RevokdOneVoter
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "n1 sees several nodes but only one voter, whose failure stops all: revokd voters add"}
      - eval_time: 40m
        alertname: RevokdVotersDiffer
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations: {runbook_url: *alerts, summary: "nodes have different lists of voters"}
      - eval_time: 40m
        alertname: RevokdRecordsRepaired
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "anti-entropy found records that n1 lacked: a lost disk, a flipped bit or a bug"}
      - eval_time: 40m
        alertname: RevokdAuditOld
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1, peer: n2}
            exp_annotations: {runbook_url: *alerts, summary: "n1 and n2 have not been found equal for an hour"}
      - eval_time: 40m
        alertname: RevokdPeerSlow
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1, peer: n2}
            exp_annotations: {runbook_url: *alerts, summary: "a revocation on n1 takes 2.98 s until n2 has it"}
      - eval_time: 40m
        alertname: RevokdDiskSlow
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "commits on n1 take 0.995 s"}
      - eval_time: 40m
        alertname: RevokdOverloaded
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "n1 refuses work because there is too much of it"}
          - exp_labels: {severity: ticket, instance: n2}
            exp_annotations: {runbook_url: *alerts, summary: "n2 refuses work because there is too much of it"}
      - eval_time: 40m
        alertname: RevokdGossipKeys
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1, reason: key}
            exp_annotations: {runbook_url: *alerts, summary: "n1 hears gossip that is encrypted with a key it does not have"}
      - eval_time: 40m
        alertname: RevokdGossipKeyWornOut
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations: {runbook_url: *alerts, summary: "the gossip key has encrypted 4e+09 messages: rotate it before 2^32"}
      - eval_time: 40m
        alertname: RevokdCertificateEnding
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "the certificate of n1 expires in 29d 23h 0m 0s: revokd ca renew"}
      - eval_time: 40m
        alertname: RevokdClientCertificateEnding
        exp_alerts:
          - exp_labels: {severity: ticket, client: login, role: writer}
            exp_annotations: {runbook_url: *alerts, summary: "the certificate or bearer token of the client login expires in 1d 0h 0m 0s: revokd ca renew, or revokd credentials new"}
      - eval_time: 40m
        alertname: RevokdInsecure
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "n1 may be reached from elsewhere without TLS (--insecure)"}
      - eval_time: 40m
        alertname: RevokdPanic
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1}
            exp_annotations: {runbook_url: *alerts, summary: "a call to n1 ended in a bug; the log has it"}
      - eval_time: 40m
        alertname: RevokdTokenReused
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations: {runbook_url: *alerts, summary: "a spent refresh token came back, and its session was revoked; the audit log has it"}
      - eval_time: 40m
        alertname: RevokdBlocksEnding
        exp_alerts:
          - exp_labels: {severity: info}
            exp_annotations: {runbook_url: *alerts, summary: "3 blocks expire within a week: repeat those that should stay"}
  - name: conditions with and without a rule of their own
    interval: 1m
    input_series:
      - {series: 'revokd_condition{instance="n1",kind="new",severity="page"}', values: "0x10 1x30"}
      - {series: 'revokd_condition{instance="n1",kind="no_quorum",severity="page"}', values: "1x40"}
      - {series: 'revokd_condition{instance="n1",kind="locked_out",severity="ticket"}', values: "1x40"}
      - {series: 'revokd_condition{instance="n1",kind="filling_up",severity="ticket"}', values: "1x40"}
      - {series: 'revokd_condition{instance="n1",kind="foreign_tokens",severity="info"}', values: "1x40"}
    alert_rule_test:
      - {eval_time: 10m, alertname: RevokdUrgent, exp_alerts: []}
      - {eval_time: 10m, alertname: RevokdNeedsAttention, exp_alerts: []}
      - eval_time: 30m
        alertname: RevokdUrgent
        exp_alerts:
          - exp_labels: {severity: page, instance: n1, kind: new}
            exp_annotations:
              runbook_url: &conditions https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#conditions
              summary: "n1 has the condition new: revokd health says what helps"
      - eval_time: 30m
        alertname: RevokdNeedsAttention
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1, kind: locked_out}
            exp_annotations: {runbook_url: *conditions, summary: "n1 has the condition locked_out: revokd health says what helps"}
