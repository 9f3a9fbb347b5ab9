package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/notready"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// notReadyReason is a reason that a node gives for not being ready, with its cause and remedy. The wording is that
// of docs/operations/monitor.md, and a test compares the two.
type notReadyReason struct {
	says, cause, helps string
	// example is the placeholder in helps for the names that the node sends, or else for the missing voters.
	example string
}

// notReadyReasons has the reasons by their codes.
var notReadyReasons = map[string]notReadyReason{
	notready.NoGossip: {
		says: "nobody gossips at 10.0.0.1", example: "10.0.0.1",
		cause: "That node is down, or `--join` names another port than its `--gossip-addr`",
		helps: "`revokd join 10.0.0.1:7956`, and correct `--join`",
	},
	notready.APIAddress: {
		says: "is an API address", example: "10.0.0.1",
		cause: "`--join` names the API port instead of the gossip port",
		helps: "`revokd join 10.0.0.1:7956`, and correct `--join`",
	},
	notready.GossipKey: {
		says:  "does not accept the gossip key of this node",
		cause: "The other nodes have a different gossip key, or none",
		helps: "`systemctl restart revokd`, with a copy of their `--gossip-key-file`, or of a node's " +
			"`gossip.keys` if keys were rotated",
	},
	notready.FingerprintKey: {
		says:  "with another fingerprint key",
		cause: "`--key-file` belongs to another cluster",
		helps: "`systemctl restart revokd`, with a copy of their key and an empty data directory",
	},
	notready.OldAddress: {
		says:  "the members know n2 at",
		cause: "The node has moved, or was cloned while the original is partitioned",
		helps: "nothing: it continues once the old address is declared dead, within 30 s",
	},
	notready.NoFirstVoters: {
		says:  "this node was not told to form the first list",
		cause: "A new cluster was started without `--first-voters`",
		helps: "`systemctl restart revokd`, with `--first-voters` on all of its nodes",
	},
	notready.FirstVoterMissing: {
		says: "all first voters are needed, and these are missing: n3",
		cause: "A first voter is down or has another name. If the cluster has run before, that node may have the " +
			"only copy of the revocations",
		helps: "`systemctl restart revokd` there, or correct `--first-voters`",
	},
	notready.ClaimNames: {
		says: "the nodes have different claim names",
		cause: "The nodes of a new cluster differ in `--user-claim` or another claim name, so logouts would " +
			"revoke nobody on some",
		helps: "`systemctl restart revokd`, with the same claim names on all nodes",
	},
	notready.NewNodeClaimNames: {
		says:  "this new node has other claim names than the voters",
		cause: "The node was started without the `--user-claim` of the others, or with another claim name",
		helps: "`systemctl restart revokd`, with the claim names that `revokd status` shows for the voters",
	},
	notready.NoQuorum: {
		says: "no view of a majority of the voters: n2 is dead, n3 is dead", example: "n2 n3",
		cause: "There is no quorum: too many voters are unreachable",
		helps: "Start them. If they are permanently lost: `revokd voters accept-loss n2 n3`. Revocations that only " +
			"they had are lost",
	},
	notready.Restored: {
		says: "a majority of the voters that are known: n1, n2, n3", example: "n2 n3",
		cause: "This node was restored or repaired, and the others are unreachable",
		helps: "Start them. If they are permanently lost: `revokd voters accept-loss n2 n3`",
	},
	notready.DataLost: {
		says: "n2 has lost the data that it voted with", example: "n2 n3",
		cause: "This node comes from a cluster that was lost, and the others have formed a new one",
		helps: "`revokd voters accept-loss n2 n3`. It then joins them, and they receive its revocations",
	},
	notready.NoStream: {
		says:  "no stream to n2 at",
		cause: "Gossip reaches that node, but its API does not answer at the address that it advertises",
		helps: "`systemctl restart revokd` there, with the right `--api-advertise`. Also check the firewall and TLS",
	},
	notready.UnusedData: {
		says: "this node forms no new cluster beside the data of n1", example: "n1",
		cause: "The machine has a new host name, and its revocations are stored under the former one",
		helps: "`systemctl restart revokd`, with `--node-name n1`. If that node shares the data directory, start it",
	},
}

// alertRule is a symptom that can be detected in the status of the nodes. It is named after the corresponding alert,
// and its wording is that of docs/operations/monitor.md. sees describes the problem of a node, or returns "".
type alertRule struct {
	alert, means, helps string
	urgent              bool
	sees                func(c *states, m *nodeState) string
}

// alertRules are in the order in which people should look at them, so the urgent ones come first.
var alertRules = []alertRule{
	{
		"RevokdNotReady",
		"`/readyz` is 503: the node is replaying its journal, waiting for a peer, pausing after a crash loop, " +
			"or cannot write its journal or audit log",
		"`revokd status` says which. Journal: wait. Peers: check the network, `--join`, certificates and " +
			"gossip keys",
		true,
		nil, // states.waits describes this symptom instead
	},
	{
		"RevokdVoterMissing",
		"A voter does not answer. The cluster works as long as it has a quorum",
		"Bring it back. If it is permanently lost, add a voter first: `revokd voters add NAME`. Then " +
			"`revokd voters remove n3` and `revokd members forget n3`",
		true,
		func(_ *states, m *nodeState) string { return m.silent(true) },
	},
	{
		"RevokdDown",
		"The node does not answer",
		"Check the process and its certificate. The log says why it exited",
		true,
		func(_ *states, m *nodeState) string { return m.silent(false) },
	},
	{
		"RevokdViewStale",
		"The node has not heard from a quorum. Checks return unknown, and quorum writes fail",
		"Check the network. `revokd status` names the unreachable voters, and says what helps",
		true,
		func(_ *states, m *nodeState) string {
			if age := m.Status.GetReplication().GetQuorumAge().AsDuration(); m.Status.GetReady() && age > 15*time.Second {
				return fmt.Sprintf("%s has not heard from a majority for %s", m.Name, span(age))
			}
			return ""
		},
	},
	{
		"RevokdJournalFailed",
		"Disk writes fail or hang. Checks continue",
		"If the disk is full, free space and the node recovers. If the failure is latched, replace the " +
			"disk or restart. The log has the error",
		true,
		func(_ *states, m *nodeState) string {
			return m.when(m.Status.GetJournal().GetError() != "", "The disk of %s refuses writes")
		},
	},
	{
		"RevokdClockWrong",
		"The wall clock is wrong, or not yet trusted after a jump. Some or all writes fail with `clock`; " +
			"`revokd status` says which",
		"Check NTP. Nothing is evicted meanwhile",
		true,
		func(_ *states, m *nodeState) string {
			if clock := m.Status.GetClock(); clock != "" && clock != "ok" {
				return fmt.Sprintf("The clock of %s %s", m.Name, clock)
			}
			return ""
		},
	},
	{
		"RevokdFull",
		"Records are at 95 % of the limit. At 100 % logouts fail",
		"Raise `--max-memory` with a rolling restart. The audit log shows who writes most",
		true,
		func(_ *states, m *nodeState) string { return m.when(m.full() > 0.95, "%s is nearly full") },
	},
	{
		"RevokdFillingUp",
		"Records are at 80 % of the limit",
		"Raise `--max-memory`, or find the busiest writer in the audit log",
		false,
		func(_ *states, m *nodeState) string {
			return m.when(m.full() > 0.8 && m.full() <= 0.95, "%s is filling up")
		},
	},
	{
		"RevokdCertificateEnding",
		"A node's certificate expires within 30 days. After that, all connections to it fail",
		"`revokd ca renew`, and copy the files: [Renew certificates](certificates.md#renew-certificates)",
		false,
		func(c *states, m *nodeState) string {
			if end := m.Status.GetCertificateEnds(); end != nil && end.AsTime().Sub(c.now) < 30*24*time.Hour {
				return fmt.Sprintf("The certificate of %s ends %s", m.Name, distance(end.AsTime(), c.now))
			}
			return ""
		},
	},
	{
		"RevokdOneVoter",
		"A cluster of several nodes has only one voter. Writes are acknowledged from one disk, and all " +
			"checks return unknown if that node fails",
		"`revokd voters add NAME` for the other nodes, until three vote",
		false,
		func(c *states, m *nodeState) string {
			another := slices.ContainsFunc(c.machines, func(o *nodeState) bool { return o != m && o.Member.GetVoter() })
			return m.when(m.Member.GetVoter() && !another && len(c.machines) > 1, "%s is the only voter")
		},
	},
	{
		"RevokdVotersDiffer",
		"A node has an outdated voter list",
		"Check whether it is partitioned or has just rejoined",
		false,
		func(c *states, m *nodeState) string {
			number := m.Status.GetReplication().GetVotersNumber()
			return m.when(m.Status != nil && number < c.newest, "%s has an old list of voters")
		},
	},
	{
		"RevokdPeerSlow",
		"Replication lag to a peer is a second or more",
		"Check the network, and the peer's CPU and disk",
		false,
		func(_ *states, m *nodeState) string {
			return m.when(m.Member.GetLag().GetLast().AsDuration() >= time.Second, "%s gets revocations late")
		},
	},
	{
		"RevokdAuditOld",
		"Anti-entropy between two nodes has not completed for an hour",
		"Check whether they are disconnected, or one always lags",
		false,
		func(_ *states, m *nodeState) string {
			return m.when(m.Member.GetAuditAge().AsDuration() >= time.Hour, "%s could not be compared with this node for an hour")
		},
	},
	{
		"RevokdShapes",
		"80 % of the 64 combinations of claim names are in use",
		"Find out who revokes by unusual claims. A combination is freed when its revocations expire",
		false,
		func(_ *states, m *nodeState) string {
			return m.when(5*m.Status.GetLiveShapes() > 4*m.Status.GetLiveShapesLimit(), "%s has many combinations of claim names")
		},
	},
	{
		"RevokdRecordsRepaired",
		"Anti-entropy found records missing from a node that claimed to have them",
		"Run `revokd journal verify` on both nodes, and report it: the cause is a lost fsync, a flipped " +
			"bit or a bug",
		false,
		func(_ *states, m *nodeState) string {
			return m.when(m.Status.GetReplication().GetRepaired() > 0, "%s lacked records that it claimed to hold")
		},
	},
	{
		"RevokdBlocksEnding",
		"Blocks of suspended users expire within a week",
		"Renew the blocks that should continue",
		false,
		func(_ *states, m *nodeState) string {
			// All nodes have the same blocks, so report them for this node only.
			if m.Self && m.Status.GetBlocksEndingSoon() > 0 {
				return "Blocks of suspended users expire soon"
			}
			return ""
		},
	},
}

// states is a snapshot of the status of all nodes.
type states struct {
	now      time.Time
	machines []*nodeState
	newest   uint64 // the highest version of the voter list that any node has
}

// nodeState is the status of one node. Status is nil if the node has not answered, and Member is nil if it belongs to
// no cluster.
type nodeState struct {
	Name   string
	Self   bool
	Status *revokdv1.StatusResponse
	Member *revokdv1.Member
	Error  string // why it has not answered
}

func (m *nodeState) when(is bool, format string) string {
	if !is {
		return ""
	}
	return fmt.Sprintf(format, m.Name)
}

// silent describes a voter (or, if voter is false, a non-voter) that does not answer, and otherwise returns "". A node
// that has left on purpose counts only while it is still a voter.
func (m *nodeState) silent(voter bool) string {
	if m.Status != nil || m.Member.GetVoter() != voter || !voter && m.Member.GetStatus() == "left" {
		return ""
	}
	why := cmp.Or(m.Error, "this node has not met it since the start")
	if m.onlyGossips() {
		why += ". Its API address is " + m.Member.GetApiAddr()
	}
	return fmt.Sprintf("%s does not answer: %s", m.Name, why)
}

// onlyGossips reports whether the node is a voter that does not answer, although gossip has not given it up.
func (m *nodeState) onlyGossips() bool {
	status := m.Member.GetStatus()
	return m.Status == nil && m.Member.GetVoter() && (status == "alive" || status == "suspect")
}

// full returns the used fraction of the record limit.
func (m *nodeState) full() float64 {
	return float64(m.Status.GetRecords()) / float64(max(m.Status.GetRecordsLimit(), 1))
}

// problem is a fault of the cluster, with its meaning and remedy. Means and Helps are Markdown.
type problem struct {
	What, Means, Helps string
	Urgent             bool
}

// problems returns what is wrong, the most urgent first.
func (c *states) problems() (found []problem) {
	lost := c.lost()
	if lost != nil {
		r, what := notReadyReasons[notready.NoQuorum], "No majority of the voters is there. No answer from "+list(lost)
		if slices.ContainsFunc(c.machines, (*nodeState).onlyGossips) {
			r = notReadyReasons[notready.NoStream]
		}
		found = append(found, problem{what, r.cause, r.advice(lost), true})
	}
	for _, s := range alertRules {
		for _, m := range c.machines {
			if slices.Contains(lost, m.Name) { // already reported above, and the usual advice needs a quorum
				continue
			}
			if s.sees == nil {
				found = append(found, c.waits(m, &s, lost != nil)...)
			} else if what := s.sees(c, m); what != "" {
				found = append(found, problem{what, s.means, strings.ReplaceAll(s.helps, "n3", m.Name), s.urgent})
			}
		}
	}
	return found
}

// waits explains why a node is not ready. A message without a known code, as from another release, gets general advice.
func (c *states) waits(m *nodeState, unready *alertRule, lost bool) (list []problem) {
	coded := map[string]*revokdv1.NotReadyReason{}
	for _, r := range m.Status.GetNotReadyReasons() {
		coded[r.GetMessage()] = r
	}
	for _, why := range m.Status.GetWaitingFor() {
		code, names := coded[why].GetCode(), coded[why].GetNames()
		if lost && (code == notready.NoQuorum || code == notready.DataLost) {
			continue // already reported as the lost quorum
		}
		if len(names) == 0 {
			names = c.absent(m.Name)
		}
		r := cmp.Or(notReadyReasons[code], notReadyReason{cause: unready.means, helps: unready.helps})
		list = append(list, problem{m.Name + " is not ready: " + why, r.cause, r.advice(names), true})
	}
	return list
}

// advice returns the remedy, with the actual names in place of the example.
func (s *notReadyReason) advice(names []string) string {
	if s.example == "" || len(names) == 0 {
		return s.helps
	}
	return strings.ReplaceAll(s.helps, s.example, strings.Join(names, " "))
}

// lost returns the voters that do not answer, if no majority is left without them.
func (c *states) lost() []string {
	voters, absent := 0, c.absent("")
	for _, m := range c.machines {
		if m.Member.GetVoter() {
			voters++
		}
	}
	if 2*(voters-len(absent)) > voters {
		return nil
	}
	return absent
}

// absent returns the voters that do not answer, leaving out the voter whose name is the argument.
func (c *states) absent(but string) (names []string) {
	for _, m := range c.machines {
		if m.Name != but && m.Status == nil && m.Member.GetVoter() {
			names = append(names, m.Name)
		}
	}
	return names
}
