# Generated from deploy/prometheus/alerts.yml:
# go test ./test/docs -run TestPrometheusRule -update
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {name: revokd}
spec:
  # What somebody has to look at, and how soon: severity page, ticket or info. docs/operations/monitor.md says what each means, and revokd health what to do.
  groups:
    - name: revokd
      rules:
        - alert: RevokdDown
          expr: up{job="revokd"} == 0
          for: 1m
          labels: {severity: page}
          annotations:
            summary: "{{ $labels.instance }} does not answer"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdAbsent
          # Prometheus has no target in the job `revokd`.
          # Remedy: Check the job's name and its service discovery.
          expr: absent(up{job="revokd"})
          for: 5m
          labels: {severity: page}
          annotations:
            summary: "Prometheus has no target in the job revokd, so nothing watches the nodes"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdNotReady
          expr: revokd_ready == 0
          for: 2m
          labels: {severity: page}
          annotations:
            summary: "{{ $labels.instance }} is not ready; /readyz says what it waits for"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdViewStale
          expr: revokd_view_age_seconds{freshness="quorum"} > 15
          for: 10s
          labels: {severity: page}
          annotations:
            summary: "{{ $labels.instance }} has not heard from a quorum for {{ $value }} s: checks become unknown at --max-staleness"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        # A user can cause "after" with a Revokd-After header.
        - alert: RevokdUnknownVerdicts
          # Over 1 % of checks return unknown.
          # Remedy: See `cause` on the dashboard. `stale`: no quorum. `lifetime`: tokens outlive `max_token_lifetime`,
          # so raise it and reload.
          expr: sum by (instance) (rate(revokd_checks_total{verdict="unknown", cause!="after"}[5m])) / sum by (instance) (rate(revokd_checks_total{verdict=~"active|revoked|unknown"}[5m])) > 0.01
          for: 5m
          labels: {severity: page}
          annotations:
            summary: "{{ $labels.instance }} answers unknown for {{ $value | humanizePercentage }} of the tokens"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdJournalFailed
          expr: revokd_journal_failed == 1 or revokd_journal_latched == 1
          for: 30s
          labels: {severity: page}
          annotations:
            summary: "the disk of {{ $labels.instance }} refuses writes or hangs; checks continue"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdWritesFailing
          # Revocations fail.
          # Remedy: See `kind` in `revokd_api_refused_total`: `ack` (peers), `disk`, or `timeout` (overload).
          expr: sum by (instance) (rate(revokd_writes_total{outcome="failed"}[5m])) > 0
          for: 2m
          labels: {severity: page}
          annotations:
            summary: "revocations fail on {{ $labels.instance }}"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdLogoutsFailing
          expr: revokd_logouts_failing == 1
          for: 2m
          labels: {severity: page}
          annotations:
            summary: "logouts fail on {{ $labels.instance }} ({{ $labels.cause }}): revokd health says what helps"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdLogoutsLost
          # The second half is for a sidecar that failed before its first scrape.
          expr: increase(revokd_sidecar_writes_failed_total[15m]) > 0 or (revokd_sidecar_writes_failed_total > 0 unless last_over_time(revokd_sidecar_writes_failed_total[1d] offset 15m))
          labels: {severity: page}
          annotations:
            summary: "logouts have failed at the sidecar {{ $labels.instance }}, and their tokens may still be accepted: replay them"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdLogoutsRefused
          expr: sum by (instance) (increase(revokd_provider_logouts_total{outcome=~"refused|failed"}[1h])) > 0
          labels: {severity: info}
          annotations:
            summary: "{{ $labels.instance }} has not carried out logouts of an identity provider: revokd status says why"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdProviderEventsMissed
          expr: sum by (instance) (increase(revokd_provider_logouts_total{outcome="unread"}[3m])) > 0
          for: 5m
          labels: {severity: ticket}
          annotations:
            summary: "{{ $labels.instance }} misses events of an identity provider, so revoked tokens may be accepted: revokd status says why"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdRedisRefused
          expr: sum by (instance, kind) (increase(revokd_redis_refusals_total[1h])) > 0
          labels: {severity: ticket}
          annotations:
            summary: "{{ $labels.instance }} refuses clients of Redis ({{ $labels.kind }}), so revoked tokens may be accepted: revokd status says why"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdAuditLogFailed
          expr: revokd_audit_log_failed == 1 or increase(revokd_audit_log_lost_total[5m]) > 0
          labels: {severity: page}
          annotations:
            summary: "the audit log of {{ $labels.instance }} cannot be written: changes are refused, or continue without a record"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdFull
          expr: revokd_records / revokd_records_limit > 0.95
          for: 1m
          labels: {severity: page}
          annotations:
            summary: "{{ $labels.instance }} is at {{ $value | humanizePercentage }} of its limit: at 100 % logouts fail, so raise --max-memory"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdClockWrong
          expr: revokd_clock_ok == 0 or abs(revokd_clock_offset_seconds) > 2
          for: 2m
          labels: {severity: page}
          annotations:
            summary: "the wall clock of {{ $labels.instance }} is wrong; beyond 30 s it refuses revocations"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdRecordsRefused
          # The node refuses a peer's records, and answers unknown meanwhile.
          # Remedy: Compare clocks and versions.
          expr: increase(revokd_replication_records_refused_total[10m]) > 0
          labels: {severity: page}
          annotations:
            summary: "{{ $labels.instance }} refuses records of another node, and is not fresh until it accepts them"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdUrgent
          # An urgent condition has no alert of its own.
          # Remedy: Run `revokd health`.
          expr: revokd_condition{severity="page", kind!~"disk_hangs|disk_failed|audit_failed|audit_loses_lines|clock_wrong|no_keys|unused_data|stray|journal_lost|no_stream|data_lost|restored|no_quorum|new_node_claim_names|claim_names|first_voter_missing|no_first_voters|old_address|fingerprint_key|gossip_key|api_address|no_gossip|not_ready|writes_paused|node_down|view_stale|nearly_full|logouts_full|logouts_clock|logouts_quorum|logouts_claims|logouts_limit|logouts_refused|logouts_lost"} == 1
          for: 2m
          labels: {severity: page}
          annotations:
            summary: "{{ $labels.instance }} has the condition {{ $labels.kind }}: revokd health says what helps"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#conditions

        - alert: RevokdNeedsAttention
          # Every condition that has no rule of its own. The list of the others is generated.
          # It waits longer than one burst of refused calls is shown.
          expr: revokd_condition{severity="ticket", kind!~"insecure|certificate_ending|credential_ending|many_restarts|voter_missing|quorum_at_risk|one_voter|voters_differ|anti_entropy_old|records_repaired|filling_up|many_shapes|events_missed|redis_refused"} == 1
          for: 15m
          labels: {severity: ticket}
          annotations:
            summary: "{{ $labels.instance }} has the condition {{ $labels.kind }}: revokd health says what helps"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#conditions
        - alert: RevokdTokensInvalid
          # Over half of the tokens are invalid, as with a wrong secret, issuer or audience.
          # Remedy: `revokd check TOKEN` says why.
          expr: sum by (instance) (rate(revokd_checks_total{verdict="invalid"}[5m])) / sum by (instance) (rate(revokd_checks_total[5m])) > 0.5
          for: 10m
          labels: {severity: ticket}
          annotations:
            summary: "{{ $labels.instance }} finds {{ $value | humanizePercentage }} of the tokens invalid: revokd check says why"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        # A backup of any node will do, also of one that is down now. A node without one reports 0.
        # Nodes without a journal have nothing to back up.
        - alert: RevokdBackupOld
          # No node has had a good backup for 26 hours.
          # Remedy: Make a backup now, and read its error.
          expr: time() - max(max_over_time(revokd_backup_last_success_timestamp_seconds[26h])) > 26 * 3600 and on () revokd_journal_bytes
          for: 1h
          labels: {severity: ticket}
          annotations:
            summary: "no node has had a good backup in the last 26 hours"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#backups
        - alert: RevokdFillingUp
          expr: revokd_records / revokd_records_limit > 0.8
          for: 10m
          labels: {severity: ticket}
          annotations:
            summary: "{{ $labels.instance }} is at {{ $value | humanizePercentage }} of its limit"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdShapes
          expr: revokd_live_shapes / revokd_live_shapes_limit > 0.8
          for: 10m
          labels: {severity: ticket}
          annotations:
            summary: "{{ $labels.instance }} knows nearly as many combinations of claims as it may: then revocations with new ones are refused"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdManyRestarts
          expr: max by (node) (revokd_replication_node_origins) > 1024 or max(revokd_replication_origins) > 4096
          labels: {severity: ticket}
          annotations:
            summary: "the live revocations come from many restarts of {{ or $labels.node \"the nodes\" }}: end any crash loop, or writes will be refused"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdVoterMissing
          expr: revokd_view_age_seconds{freshness="all"} > 300
          for: 1m
          labels: {severity: ticket}
          annotations:
            summary: "{{ $labels.instance }} has not heard from every voter for 5 min: there is a quorum, but one more must not fail"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdOneVoter
          expr: revokd_voters == 1 and on (instance) sum by (instance) (revokd_gossip_members{status!="left"}) > 1
          for: 10m
          labels: {severity: ticket}
          annotations:
            summary: "{{ $labels.instance }} sees several nodes but only one voter, whose failure stops all: revokd voters add"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdVotersDiffer
          expr: max(revokd_voters_number) != min(revokd_voters_number)
          for: 5m
          labels: {severity: ticket}
          annotations:
            summary: "nodes have different lists of voters"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdRecordsRepaired
          expr: increase(revokd_replication_records_repaired_total[1h]) > 0
          labels: {severity: ticket}
          annotations:
            summary: "anti-entropy found records that {{ $labels.instance }} lacked: a lost disk, a flipped bit or a bug"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdAuditOld
          expr: revokd_peer_audit_age_seconds > 3600 and on (instance) revokd_uptime_seconds > 7200
          for: 15m
          labels: {severity: ticket}
          annotations:
            summary: "{{ $labels.instance }} and {{ $labels.peer }} have not been found equal for an hour"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdPeerSlow
          # Replication lag to a peer is a second or more.
          # Remedy: Check the network, and the peer's CPU and disk.
          expr: histogram_quantile(0.99, sum by (instance, peer, le) (rate(revokd_peer_lag_seconds_bucket[5m]))) > 1
          for: 10m
          labels: {severity: ticket}
          annotations:
            summary: "a revocation on {{ $labels.instance }} takes {{ $value }} s until {{ $labels.peer }} has it"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdLeasesExpire
          # For half an hour, writes have kept waiting for leases to run out.
          # Remedy: `revokd followers` names their holders. Close clients at exit, and give them enough CPU.
          expr: increase(revokd_lease_expired_total[10m]) > 0
          for: 30m
          labels: {severity: ticket}
          annotations:
            summary: "writes keep waiting until a lease of {{ $labels.instance }} runs out"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdDiskSlow
          # Commit latency is 0.5 s or more.
          # Remedy: Look for I/O contention or a failing disk.
          expr: histogram_quantile(0.99, sum by (instance, le) (rate(revokd_journal_commit_seconds_bucket[5m]))) > 0.5
          for: 10m
          labels: {severity: ticket}
          annotations:
            summary: "commits on {{ $labels.instance }} take {{ $value }} s"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdOverloaded
          # Requests or connections are being shed.
          # Remedy: Batch writes (`RevokeBatch`, `RevokeStream`), and reuse connections.
          expr: increase(revokd_journal_busy_total[5m]) > 0 or increase(revokd_api_connections_refused_total[5m]) > 0
          for: 5m
          labels: {severity: ticket}
          annotations:
            summary: "{{ $labels.instance }} refuses work because there is too much of it"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdGossipKeys
          # Gossip cannot be decrypted.
          # Remedy: A node missed a rotation (`revokd keys list`), or the sender is not a member.
          expr: increase(revokd_gossip_refused_total{reason="key"}[10m]) > 0
          for: 10m
          labels: {severity: ticket}
          annotations:
            summary: "{{ $labels.instance }} hears gossip that is encrypted with a key it does not have"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdGossipKeyWornOut
          # The gossip key is near its safe message count.
          # Remedy: Rotate it as `revokd keys --help` says, or rotate the cluster secret.
          expr: sum(revokd_gossip_sealed_total) > 3e9
          labels: {severity: ticket}
          annotations:
            summary: "the gossip key has encrypted {{ $value }} messages: rotate it before 2^32"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdCertificateEnding
          expr: revokd_certificate_end_timestamp_seconds - time() < 30 * 86400
          labels: {severity: ticket}
          annotations:
            summary: "the certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}: revokd ca renew"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdClientCertificateEnding
          expr: min by (client, role) (revokd_client_certificate_end_timestamp_seconds) - time() < 30 * 86400
          labels: {severity: ticket}
          annotations:
            summary: "the certificate or bearer token of the client {{ $labels.client }} expires in {{ $value | humanizeDuration }}: revokd ca renew, or revokd credentials new"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdInsecure
          expr: revokd_insecure == 1
          labels: {severity: ticket}
          annotations:
            summary: "{{ $labels.instance }} may be reached from elsewhere without TLS (--insecure)"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdPanic
          # A handler panicked.
          # Remedy: Report the log entry with that `X-Request-Id`.
          expr: increase(revokd_api_panics_total[1h]) > 0
          labels: {severity: ticket}
          annotations:
            summary: "a call to {{ $labels.instance }} ended in a bug; the log has it"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdTokenReused
          # A used refresh token came back, and its session was revoked. It was stolen, or a client lost a response.
          # Remedy: See `token-reused` in the audit log. If frequent, look for a client that keeps old tokens, or
          # raise the rotation's grace.
          expr: sum(increase(revokd_rotations_total{outcome="reused"}[15m])) > 0
          labels: {severity: ticket}
          annotations:
            summary: "a spent refresh token came back, and its session was revoked; the audit log has it"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
        - alert: RevokdBlocksEnding
          expr: max(revokd_blocks_ending) > 0
          labels: {severity: info}
          annotations:
            summary: "{{ $value }} blocks expire within a week: repeat those that should stay"
            runbook_url: https://github.com/revokd/revokd/blob/main/docs/operations/monitor.md#alerts
