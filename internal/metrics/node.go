package metrics

import (
	"strconv"
	"strings"
	"time"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// Access returns the collector for TLS and authentication. certificateEnds is nil without TLS.
func Access(g *access.Guard, insecure bool, certificateEnds func() time.Time) meter.Collector {
	return collector(func(m out) {
		gauge(m, "insecure", "1 if the API may be reached from elsewhere without TLS: --insecure.", truth(insecure))
		m.counter("api_unknown_tokens_total", "Bearer tokens that are not in force.", g.WrongTokens())
		if certificateEnds != nil {
			gauge(m, "certificate_end_timestamp_seconds", "Expiry of the node's certificate.", certificateEnds().Unix())
		}
		for id, end := range g.EndingCertificates() {
			gauge(m, "client_certificate_end_timestamp_seconds",
				"Expiry of a client's certificate or bearer token, if within 30 days.",
				end.Unix(), "client", id.Name, "role", string(id.Role))
		}
	})
}

// Audit returns the collector for the audit log, which may be nil.
func Audit(log *audit.Log) meter.Collector {
	return collector(func(m out) {
		if log == nil {
			return
		}
		s := log.Stats()
		m.counter("audit_log_lines_total", "Lines written to the audit log.", s.Lines)
		m.counter("audit_log_lost_total", "Lines that could not be written to the audit log.", s.Lost)
		gauge(m, "audit_log_failed", "1 if the audit log cannot be written now.", truth(s.Failed))
		gauge(m, "audit_log_files", "Files of the audit log.", s.Files)
		gauge(m, "audit_log_queue_bytes", "Bytes of lines that wait for the disk.", s.QueueBytes)
	})
}

// Node returns the collector for a node.
func Node(n *node.Node) meter.Collector {
	return collector(func(m out) {
		st := n.Status()
		gauge(m, "durability_info", "1, with what a write survives.", 1, "durability", st.Durability.String())
		gauge(m, "uptime_seconds", "Time since the node was made.", st.Uptime.Seconds())
		gauge(m, "clock_ok", "1 if the wall clock is trusted.", truth(st.Clock == "ok"))
		gauge(m, "clock_ahead_seconds", "Lead of the wall clock over guarded time.", st.Wall.Sub(st.Guarded).Seconds())
		gauge(m, "clock_offset_seconds", "Lead of the median of the peers' wall clocks.", n.ClockOffset().Seconds())
		m.replica(Replica{st.Table.Items, st.Table.Bytes, st.QuorumAge, st.AllAge})
		m.table(&st)
		m.replication(&st)
		m.peers(n.Peers())
		if st.Journal != nil {
			m.journal(st.Journal)
		}
		if g := n.Gossip(); g != nil {
			m.gossip(g.Stats())
		}
	})
}

// maxKinds caps the number of series of records_by_rule: peers can add records with any number of sets of claim names.
const maxKinds = 100

func (m out) table(st *node.Status) {
	t, w := &st.Table, &st.Writes
	gauge(m, "records_limit", "Records at which the node is full, derived from --max-memory.", t.Limit)
	gauge(m, "memory_limit_bytes", "Memory that may be used for records.", t.BytesLimit)
	gauge(m, "live_shapes", "Combinations of claim names with live records.", t.LiveShapes)
	gauge(m, "live_shapes_limit", "Combinations of claim names that writers may use.", revocation.MaxLiveShapes)
	gauge(m, "blocks_ending", "Blocks that expire within 7 days, counted every ten minutes.", st.Census.BlocksEnding)
	gauge(m, "filter_saturation", "Records in the filter, freed ones included, over its capacity.", t.Saturation)
	gauge(m, "filter_false_positives_ratio", "False positive rate of the Bloom filter.", st.Census.FilterWrong)
	gauge(m, "filter_bytes", "Memory of the filter.", float64(t.FilterBits/8))
	m.counter("expired_total", "Records evicted because their TTL ended.", t.Expired)
	m.counters("writes_total", "Requests to write, by what became of them.", "outcome", counts{
		"revoked": w.Revoked, "covered": w.Covered, "already_expired": w.AlreadyExpired,
		"unblocked": w.Unblocked, "withdrawn": w.Withdrawn, "refused": w.Refused, "failed": w.Failed,
	})
	for _, k := range st.Keys {
		gauge(m, "fingerprint_key_records", "Live records by their fingerprint key, counted every ten minutes.",
			k.Records, "key", k.ID.String(), "in_use", strconv.FormatBool(k.Primary))
	}
	const help = "Live records by claims and rule, counted every ten minutes; beyond 100 kinds as other."
	other := 0
	for i, k := range st.Census.Kinds {
		if i >= maxKinds {
			other += k.Records
			continue
		}
		claims := strings.Join(k.Shape.Names, ",")
		if k.Class == revocation.ClassBelow {
			claims += " < " + k.Shape.Compared
		}
		gauge(m, "records_by_rule", help, k.Records, "claims", claims, "rule", k.Class.String())
	}
	if len(st.Census.Kinds) > maxKinds {
		gauge(m, "records_by_rule", help, other, "claims", "other", "rule", "other")
	}
}

func (m out) replication(st *node.Status) {
	r := &st.Replication
	gauge(m, "voters", "Voters of the cluster.", len(st.Voters))
	gauge(m, "voters_number", "Number of the list of voters; it grows with each change.", st.VotersNumber)
	gauge(m, "votes", "1 if this node, with its present data, is one of the voters.", truth(st.Votes))
	m.counters("replication_records_sent_total", "Records sent.", "by", counts{"log": r.Sent, "scan": r.ScanSent})
	m.counters("replication_records_received_total", "Records taken.", "by",
		counts{"log": r.Received, "scan": r.Scanned})
	m.counter("replication_records_gossiped_total", "Records that gossip delivered before any stream.", r.Gossiped)
	m.counter("replication_records_duplicate_total", "Records received by log that were held already.", r.Duplicates)
	m.counter("replication_records_scanned_new_total", "Records received by scan that were not held.", r.ScannedNew)
	m.counter("replication_records_refused_total", "Records of peers that were refused.", r.Refused)
	m.counter("replication_impostors_total", "Reports of records that their node has not written.", r.Impostors)
	m.counter("replication_records_unasked_total", "Records of other nodes that a peer sent unasked.", r.Unasked)
	m.counter("replication_records_reissued_total", "Merged records that were written again.", r.Reissued)
	m.counter("replication_records_repaired_total", "Records that only anti-entropy found.", r.Repaired)
	m.counter("replication_pulls_total", "Requests for records of a peer's log.", r.Pulls)
	m.counter("replication_scans_total", "Scans of a peer's table, because its log was too short.", r.Scans)
	m.counters("replication_audits_total", "Anti-entropy rounds.", "result",
		counts{"equal": r.AuditsEqual, "different": r.AuditDifferences})
	gauge(m, "replication_origins", "Entries of the version vector.", r.Origins)
	gauge(m, "replication_behind_origins", "Entries of the version vector in which a peer is ahead.", r.Behind)
	gauge(m, "replication_log_bytes", "Memory for recent records that peers may still need.", r.LogBytes)
	for _, n := range st.Nodes {
		gauge(m, "replication_node_records", "Live records of a node, at most.", n.Records, "node", n.Name)
		gauge(m, "replication_node_origins", "Entries of a node in the version vector.", n.Origins, "node", n.Name)
		m.counter("replication_node_refused_total", "Runs of records beyond a node's quota.", n.Refused, "node", n.Name)
	}
}

// peers emits the metrics of each replication session with a node. Sessions with clients are only counted, because
// there may be thousands.
func (m out) peers(peers []node.Peer) {
	sessions := counts{"node": 0, "client": 0}
	for _, p := range peers {
		if p.Client {
			sessions["client"]++
			continue
		}
		sessions["node"]++
		peer := []string{"peer", p.Name}
		gauge(m, "peer_view_age_seconds", "Staleness relative to a peer, or +Inf.", ageSeconds(p.ViewAge), peer...)
		gauge(m, "peer_audit_age_seconds", "Time since anti-entropy found both nodes equal.", ageSeconds(p.AuditAge), peer...)
		gauge(m, "peer_behind_records", "Records that this node holds and a peer lacks.", p.Behind, peer...)
		gauge(m, "peer_ahead_records", "Records that a peer holds and this node lacks.", p.Ahead, peer...)
		if p.Timed {
			gauge(m, "peer_rtt_seconds", "Round trip of a message.", p.RTT.Seconds(), peer...)
			gauge(m, "peer_clock_offset_seconds", "Lead of a peer's wall clock.", p.Offset.Seconds(), peer...)
		}
		buckets, sum := map[float64]uint64{}, uint64(0)
		for i, bound := range replication.LagBounds {
			sum += p.Lag.Buckets[i]
			buckets[bound.Seconds()] = sum
		}
		m.page.Histogram(prefix+"peer_lag_seconds", "Time until a peer has confirmed a record of this node.",
			p.Lag.Count, p.Lag.Sum.Seconds(), buckets, peer...)
	}
	for kind, n := range sessions {
		gauge(m, "replication_sessions", "Sessions with other replicas.", n, "kind", kind)
	}
}

func (m out) gossip(g cluster.Stats) {
	for status, n := range map[cluster.Status]int{
		cluster.Alive: g.Alive, cluster.Suspect: g.Suspect, cluster.Dead: g.Dead, cluster.Left: g.Left,
	} {
		gauge(m, "gossip_members", "Members of the cluster, this node included.", n, "status", status.String())
	}
	gauge(m, "gossip_health", "0 is healthy; higher: this node does not keep up.", g.Health)
	m.counter("gossip_join_rounds_total", "Rounds of looking for members that are missing.", g.Rounds)
	m.counter("gossip_joins_total", "Exchanges of states that began here to join.", g.Joins)
	m.counter("gossip_joins_failed_total", "Exchanges of states that failed.", g.JoinsFailed)
	m.counter("gossip_unresolved_total", "Names of seeds that could not be resolved, in each round.", g.Unresolved)
	m.counters("gossip_packets_total", "Packets.", "direction", counts{"in": g.PacketsIn, "out": g.PacketsOut})
	m.counters("gossip_bytes_total", "Bytes of gossip.", "direction", counts{"in": g.BytesIn, "out": g.BytesOut})
	m.counters("gossip_refused_total", "Gossip that was refused.", "reason", counts{
		"key": g.RefusedKey, "kind": g.RefusedKind, "incarnation": g.RefusedIncarnation,
		"streams": g.RefusedStreams, "members": g.RefusedMembers,
	})
	m.counter("gossip_name_conflicts_total", "Announcements of a name at a second address.", g.Conflicts)
	m.counter("gossip_sealed_total", "Messages encrypted with the key in use; keep the sum below 2^32.", g.Sealed)
	m.counter("gossip_log_lines_left_out_total", "Lines of the library's log that were not logged.", g.LinesLeftOut)
}

func (m out) journal(j *journal.Stats) {
	gauge(m, "journal_bytes", "Bytes of the journal's files that count.", j.Bytes)
	gauge(m, "journal_files", "Files of the journal that count.", j.Segments, "kind", "segment")
	gauge(m, "journal_files", "Files of the journal that count.", j.ExpiryFiles, "kind", "expiry")
	gauge(m, "journal_metadata_bytes", "Bytes of the journal's metadata.", j.MetaBytes)
	gauge(m, "journal_failed", "1 if the disk refuses writes or hangs now.", truth(j.Failed != nil))
	gauge(m, "journal_latched", "1 if writes are refused until the next start.", truth(j.Latched))
	m.counter("journal_failures_total", "Writes, fsyncs and new files of the journal that failed.", j.Failures)
	m.counter("journal_batches_total", "Batches that are on disk; several share a commit.", j.Batches)
	m.counter("journal_records_total", "Records in those batches.", j.Records)
	m.counter("journal_written_bytes_total", "Bytes written, those of expiry included.", j.Written)
	m.counter("journal_busy_total", "Batches refused because the queue was full.", j.Busy)
	gauge(m, "journal_queue_batches", "Batches that wait for the disk.", j.QueueBatches)
	gauge(m, "journal_queue_bytes", "Bytes of the batches that wait for the disk.", j.QueueBytes)
	gauge(m, "journal_cut_bytes", "Bytes of a torn or damaged last commit that the start left out.", j.Cut)
	m.counters("journal_expiry_total", "The work of expiry.", "what", counts{
		"segments_sorted": j.Partitioned, "records_kept": j.Kept,
		"files_rewritten": j.Compacted, "files_removed": j.Released,
	})
	buckets, sum := map[float64]uint64{}, uint64(0)
	for i, n := range j.Commit.Buckets[:len(j.Commit.Buckets)-1] {
		sum += n
		buckets[j.Commit.Bound(i).Seconds()] = sum
	}
	m.page.Histogram(prefix+"journal_commit_seconds", "Commit latency, from the write to the end of the fsync.",
		j.Commit.Count, j.Commit.Sum.Seconds(), buckets)
}
