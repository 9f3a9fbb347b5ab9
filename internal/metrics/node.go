package metrics

import (
	"strconv"
	"strings"
	"time"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
)

// Access returns the collector of the metrics about TLS and authentication. insecure says that the API is exposed
// without TLS (--insecure). certificateEnds returns the expiry of the node's certificate, and is nil without TLS.
func Access(g *access.Guard, insecure bool, certificateEnds func() time.Time) meter.Collector {
	return collector(func(m emitter) {
		gauge(m, "insecure", "1 if --insecure exposes the API without TLS.", boolToInt(insecure))
		m.counter("api_unknown_tokens_total", "Bearer tokens that were unknown or had expired.", g.WrongTokens())
		if certificateEnds != nil {
			gauge(m, "certificate_end_timestamp_seconds",
				"Expiry of the node's TLS certificate, or of its CA if that is sooner.",
				certificateEnds().Unix())
		}

		for id, end := range g.EndingCertificates() {
			gauge(m, "client_certificate_end_timestamp_seconds",
				"Expiry of a client's certificate or bearer token, if within 30 days, for up to 64 clients of the "+
					"last hour.",
				end.Unix(), "client", id.Name, "role", string(id.Role))
		}
	})
}

// Audit returns the collector for the audit log, which may be nil.
func Audit(log *audit.Log) meter.Collector {
	return collector(func(m emitter) {
		if log == nil {
			return
		}

		s := log.Stats()
		m.counter("audit_log_lines_total", "Lines written to the audit log.", s.Lines)
		m.counter("audit_log_lost_total", "Lines that could not be written to the audit log.", s.Lost)
		gauge(m, "audit_log_failed", "1 if the audit log cannot be written now, or hangs.", boolToInt(s.Failed))
		gauge(m, "audit_log_files", "Files of the audit log.", s.Files)
		gauge(m, "audit_log_queue_bytes", "Bytes of lines that wait for the disk.", s.QueueBytes)
	})
}

// Node returns the collector for a node.
func Node(n *node.Node) meter.Collector {
	return collector(func(m emitter) {
		st := n.Status()
		gauge(m, "durability_info",
			"Always 1.", 1, "durability", st.Durability.String())
		gauge(m, "uptime_seconds", "Time since the node started.", st.Uptime.Seconds())
		gauge(m, "clock_ok",
			"1 if the wall clock is trusted and within 2 s of the peers' clocks.", boolToInt(st.Clock == "ok"))
		gauge(m, "clock_ahead_seconds",
			"How far the wall clock is ahead of the time used for TTL eviction.", st.Wall.Sub(st.Guarded).Seconds())
		gauge(m, "clock_offset_seconds",
			"Clock skew: the median of the peers' clocks minus this node's.", n.ClockOffset().Seconds())

		m.emitReplica(Replica{st.Table.Items, st.Table.Bytes, st.QuorumAge, st.AllAge, n.Leased(), st.Replication})
		m.emitTable(&st)
		m.emitReplication(&st)
		m.emitPeers(n.Peers())
		m.emitLimits(n.Followers())
		if st.Journal != nil {
			m.emitJournal(st.Journal)
		}
		if g := n.Gossip(); g != nil {
			m.emitGossip(g.Stats())
		}
	})
}

// maxRuleSeries caps the number of series of the metric records_by_rule. That metric has a series for each kind of rule
// and combination of claim names, and peers can send any number of combinations.
const maxRuleSeries = 100

// emitTable emits the metrics of the node's revocation table and of the writes to it.
func (m emitter) emitTable(st *node.Status) {
	t := &st.Table
	w := &st.Writes
	gauge(m, "records_limit", "Records at which the node is full.", t.Limit)
	gauge(m, "memory_limit_bytes",
		"The value of --max-memory. The share in use does not show how full the node is.",
		t.BytesLimit)
	gauge(m, "live_shapes", "Claim sets with live records.", t.LiveShapes)
	gauge(m, "live_shapes_limit", "Claim sets that writers may use.", revocation.MaxLiveShapes)
	gauge(m, "blocks_ending", "Bans of release 0.9 or earlier that expire within 7 days.", st.Census.BlocksEnding)

	gauge(m, "filter_saturation", "Fill ratio of the Bloom filter, including evicted records.", t.Saturation)
	gauge(m, "filter_false_positives_ratio",
		"False positive rate of the Bloom filter, computed every ten minutes.", st.Census.FilterWrong)
	gauge(m, "filter_bytes", "Memory of the Bloom filter.", float64(t.FilterBits/8))

	m.counter("expired_total", "Records evicted because their TTL ended.", t.Expired)
	m.counters("writes_total", "Requests to write.", "outcome", countsByLabel{
		"revoked": w.Revoked, "covered": w.Covered, "already_expired": w.AlreadyExpired,
		"unblocked": w.Unblocked, "withdrawn": w.Withdrawn, "refused": w.Refused, "failed": w.Failed,
	})

	for _, k := range st.Keys {
		gauge(m, "fingerprint_key_records", "Live records by their fingerprint key, counted every ten minutes.",
			k.Records, "key", k.ID.String(), "in_use", strconv.FormatBool(k.Primary))
	}

	// Census.Kinds is sorted by the number of records, largest first. The first maxRuleSeries kinds get a series each,
	// and the rest are summed up as "other".
	const help = "Live records by claims and rule, counted every ten minutes. " +
		"All but the 100 largest kinds count as other."
	other := 0
	for i, k := range st.Census.Kinds {
		if i >= maxRuleSeries {
			other += k.Records
			continue
		}
		claims := strings.Join(k.Shape.Names, ",")
		if k.Class == revocation.ClassBelow {
			claims += " < " + k.Shape.Compared
		}
		gauge(m, "records_by_rule", help, k.Records, "claims", claims, "rule", k.Class.String())
	}
	if len(st.Census.Kinds) > maxRuleSeries {
		gauge(m, "records_by_rule", help, other, "claims", "other", "rule", "other")
	}
}

// emitReplication emits the metrics of the voters and of the replication protocol.
func (m emitter) emitReplication(st *node.Status) {
	r := &st.Replication
	gauge(m, "voters", "Voters of the cluster.", len(st.Voters))
	gauge(m, "voters_number",
		"Version of the list of voters, which should be equal on all nodes.", st.VotersNumber)
	gauge(m, "votes", "1 if this node, with its present data, is one of the voters.", boolToInt(st.Votes))

	m.counters("replication_records_sent_total",
		"Records sent.", "by", countsByLabel{"log": r.Sent, "scan": r.ScanSent})
	m.counters("replication_records_received_total", "Records received.", "by",
		countsByLabel{"log": r.Received, "scan": r.Scanned})
	m.counter("replication_records_gossiped_total",
		"Records that gossip delivered before any replication stream. A large share means packet loss, blocked TCP or "+
			"a busy CPU.", r.Gossiped)
	m.counter("replication_records_duplicate_total", "Records received by log that were held already.", r.Duplicates)
	m.counter("replication_records_scanned_new_total", "Records received by scan that were not held.", r.ScannedNew)
	m.counter("replication_records_refused_total",
		"Records of peers that were refused. The node is stale until it accepts them.", r.Refused)
	m.counter("replication_impostors_total",
		"Records that were falsely attributed to a node. An increase means a faulty or cloned node, unless this node "+
			"has just restarted after a crash.", r.Impostors)
	m.counter("replication_records_unasked_total",
		"Records of other nodes that a peer sent unasked. The causes are those of "+
			"revokd_replication_impostors_total.", r.Unasked)
	m.counter("replication_records_reissued_total",
		"Records that were replicated anew after a merge or repair, which is harmless.", r.Reissued)
	m.counter("replication_records_repaired_total", "Records that only anti-entropy found. It should be 0.", r.Repaired)

	m.counter("replication_pulls_total", "Requests for records of a peer's log.", r.Pulls)
	m.counter("replication_scans_total", "Scans of a peer's table, because its log was too short.", r.Scans)
	m.counters("replication_audits_total", "Rounds of anti-entropy.", "result",
		countsByLabel{"equal": r.AuditsEqual, "different": r.AuditDifferences})

	gauge(m, "replication_origins", "Entries of the version vector.", r.Origins)
	gauge(m, "replication_behind_origins", "Entries of the version vector in which a peer is ahead.", r.Behind)
	gauge(m, "replication_log_bytes",
		"Memory for recent records that peers may still need.", r.LogBytes)

	for _, n := range st.Nodes {
		gauge(m, "replication_node_records",
			"Upper bound of a node's live records.",
			n.Records, "node", n.Name)
		gauge(m, "replication_node_origins",
			"Entries of a node in the version vector, which its restarts add.", n.Origins, "node", n.Name)
		m.counter("replication_node_refused_total",
			"Batches of a node that --max-node-records or --max-node-rate refused.", n.Refused, "node", n.Name)
	}
}

// emitPeers emits the metrics of each replication session with a node. Sessions with clients are only counted, because
// there may be thousands.
func (m emitter) emitPeers(peers []node.Peer) {
	sessions := countsByLabel{"node": 0, "client": 0}
	for _, p := range peers {
		if p.Client {
			sessions["client"]++
			continue
		}
		sessions["node"]++

		peer := []string{"peer", p.Name}
		gauge(m, "peer_view_age_seconds",
			"Staleness relative to a peer; +Inf before the first contact.", ageSeconds(p.ViewAge), peer...)
		gauge(m, "peer_audit_age_seconds", "Time since anti-entropy found both nodes equal.", ageSeconds(p.AuditAge), peer...)
		gauge(m, "peer_behind_records", "Records that this node holds and a peer lacks.", p.Behind, peer...)
		gauge(m, "peer_ahead_records", "Records that a peer holds and this node lacks.", p.Ahead, peer...)
		if p.Timed {
			gauge(m, "peer_rtt_seconds", "Round-trip time to a peer.", p.RTT.Seconds(), peer...)
			gauge(m, "peer_clock_offset_seconds", "How far a peer's clock is ahead.", p.Offset.Seconds(), peer...)
		}
		m.lagHistogram("peer_lag_seconds",
			"Replication lag, from the local commit to the peer's acknowledgement.", p.Lag, peer...)
	}

	for kind, n := range sessions {
		gauge(m, "replication_sessions", "Replication streams with nodes and replicas (clients).", n, "kind", kind)
	}
}

func (m emitter) emitGossip(g cluster.Stats) {
	for status, n := range map[cluster.Status]int{
		cluster.Alive: g.Alive, cluster.Suspect: g.Suspect, cluster.Dead: g.Dead, cluster.Left: g.Left,
	} {
		gauge(m, "gossip_members", "Members, this node included.", n, "status", status.String())
	}
	gauge(m, "gossip_health", "0 is healthy. A higher value means that this node is overloaded.", g.Health)

	m.counter("gossip_join_rounds_total", "Rounds of looking for members that are missing.", g.Rounds)
	m.counter("gossip_joins_total", "Attempts of this node to join another.", g.Joins)
	m.counter("gossip_joins_failed_total", "Attempts to join that failed.", g.JoinsFailed)
	m.counter("gossip_unresolved_total", "DNS failures for the names of --join, counted in each round.", g.Unresolved)

	m.counters("gossip_packets_total",
		"Packets of gossip.", "direction", countsByLabel{"in": g.PacketsIn, "out": g.PacketsOut})
	m.counters("gossip_bytes_total", "Bytes of gossip.", "direction", countsByLabel{"in": g.BytesIn, "out": g.BytesOut})
	m.counters("gossip_refused_total", "Gossip that was refused.", "reason", countsByLabel{
		"key": g.RefusedKey, "kind": g.RefusedKind, "incarnation": g.RefusedIncarnation,
		"streams": g.RefusedStreams, "members": g.RefusedMembers,
	})

	m.counter("gossip_name_conflicts_total", "Announcements of a node name at a second address.", g.Conflicts)
	m.counter("gossip_sealed_total",
		"Membership messages encrypted with the current key, across restarts. Keep the sum below 2^32.", g.Sealed)
	m.counter("gossip_log_lines_left_out_total",
		"Suppressed log lines of gossip.", g.LinesLeftOut)
}

func (m emitter) emitJournal(j *journal.Stats) {
	gauge(m, "journal_bytes", "Size of the journal.", j.Bytes)
	gauge(m, "journal_files", "Files of the journal.", j.Segments, "kind", "segment")
	gauge(m, "journal_files", "Files of the journal.", j.ExpiryFiles, "kind", "expiry")
	gauge(m, "journal_metadata_bytes", "Bytes of the journal's metadata.", j.MetaBytes)

	gauge(m, "journal_failed", "1 if the disk refuses writes or hangs now.", boolToInt(j.Failed != nil))
	gauge(m, "journal_latched", "1 if writes are refused until the next start.", boolToInt(j.Latched))
	m.counter("journal_failures_total",
		"Failed writes, fsyncs and file creations of the journal.", j.Failures)

	m.counter("journal_batches_total", "Batches that are on disk; several share a commit.", j.Batches)
	m.counter("journal_records_total", "Records in the batches that are on disk.", j.Records)
	m.counter("journal_written_bytes_total", "Bytes written, including compaction.", j.Written)
	m.counter("journal_busy_total", "Batches refused because the queue was full.", j.Busy)
	gauge(m, "journal_queue_batches", "Batches that wait for the disk.", j.QueueBatches)
	gauge(m, "journal_queue_bytes", "Bytes of the batches that wait for the disk.", j.QueueBytes)
	gauge(m, "journal_cut_bytes",
		"Bytes of a damaged last commit that the start discarded, which is normal after a kill.", j.Cut)

	m.counters("journal_expiry_total", "The work of compaction.", "what", countsByLabel{
		"segments_sorted": j.Partitioned, "records_kept": j.Kept,
		"files_rewritten": j.Compacted, "files_removed": j.Released,
	})

	// Prometheus expects cumulative bucket counts. The last bucket is +Inf, which the total count implies.
	buckets := map[float64]uint64{}
	sum := uint64(0)
	for i, n := range j.Commit.Buckets[:len(j.Commit.Buckets)-1] {
		sum += n
		buckets[j.Commit.Bound(i).Seconds()] = sum
	}
	m.page.Histogram(namePrefix+"journal_commit_seconds", "Commit latency, from the write to the end of the fsync.",
		j.Commit.Count, j.Commit.Sum.Seconds(), buckets)
}

func (m emitter) emitLimits(followers []node.Follower) {
	counts := make(map[string]int)
	for _, f := range followers {
		counts[f.Limit]++
	}
	for _, limit := range []string{"expired", "late", "new"} {
		gauge(m, "lease_limited", "Followers of this node with a short lease or none.", counts[limit], "limit", limit)
	}
}
