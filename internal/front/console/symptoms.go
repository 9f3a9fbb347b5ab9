package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/shared/health"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// clusterState is a snapshot of the status of all nodes.
type clusterState struct {
	now                 time.Time
	nodes               []*nodeState
	newestVotersVersion uint64 // the highest version of the voter list that any node has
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

// unreachableCondition returns the health condition for a node that does not answer.
func (m *nodeState) unreachableCondition() health.Condition {
	why := cmp.Or(m.Error, "this node has not met it since the start")
	if m.isVoterWithUnreachableAPI() {
		why += ". Its API address is " + m.Member.GetApiAddr()
	}
	c := health.NodeDown.New(m.Name, why).For(m.Name)
	if m.Member.GetVoter() {
		missing := *health.VoterMissing
		missing.Remedy = "start NAMES. If it runs, check its API address, the firewall and TLS. If it is lost for " +
			"good, add a voter first, then run `revokd voters remove NAMES` and `revokd members forget NAMES`"
		c.Kind = &missing
	}
	return c
}

// startTime is how long a node may take to reach its peers after its start, before that counts as a fault.
const startTime = 20 * time.Second

// starting is the cause of the partOfStart conditions while a node starts, and its remedy replaces theirs.
var starting = &health.Kind{
	Severity: health.Ticket, Message: "%s is starting", Remedy: "wait a moment",
}

// partOfStart lists the conditions that every start has for a moment.
var partOfStart = []*health.Kind{
	health.NoStream, health.NoQuorum, health.NoGossip, health.NotReady, health.VoterMissing, health.QuorumAtRisk,
}

// isStarting reports whether the node has just started, and is not ready yet.
func (m *nodeState) isStarting(now time.Time) bool {
	if m.Status != nil {
		return !m.Status.GetReady() && m.Status.GetUptime() != nil && m.Status.GetUptime().AsDuration() < startTime
	}
	// The cache may be older than the start. A node that was killed is still alive for a moment, but not connected.
	return m.Member.GetStatus() == "alive" && now.Sub(m.Member.GetSince().AsTime()) < startTime &&
		(m.Member.GetConnected() || slices.Contains([]string{"starting", "replaying", "syncing"}, m.Member.GetState()))
}

// isVoterWithUnreachableAPI reports whether the node is a voter whose API does not answer, although gossip lists it as
// alive or suspect.
func (m *nodeState) isVoterWithUnreachableAPI() bool {
	status := m.Member.GetStatus()
	return m.Status == nil && m.Member.GetVoter() && (status == "alive" || status == "suspect")
}

// conditions returns the health conditions that the node reports about itself.
func (m *nodeState) conditions() (l health.List) {
	for _, c := range m.Status.GetConditions() {
		later := &health.Kind{Severity: health.Severity(c.GetSeverity()), Remedy: c.GetRemedy()}
		kind := cmp.Or(health.Named(c.GetKind()), later)
		l.Add(health.Condition{Kind: kind, Public: c.GetMessage(), Names: c.GetNames()})
	}
	return l
}

// problem is a health condition for the Cluster page, with the names of the nodes that report it.
type problem struct {
	health.Condition
	Nodes []string
}

// What returns the heading of the problem.
func (p problem) What() string {
	switch {
	case p.Nodes == nil:
		return p.Public
	case p.Unready && len(p.Nodes) == 1:
		return p.Nodes[0] + " is not ready: " + p.Public
	}
	return joinWithAnd(p.Nodes) + ": " + p.Public
}

// clusterWideConditions returns the conditions that follow from comparing all nodes, such as a lost quorum. replaced
// lists the kinds of per-node conditions that they make redundant.
func (c *clusterState) clusterWideConditions() (l health.List, replaced []*health.Kind) {
	lost := c.votersMissingForQuorum()
	if lost != nil {
		kind := health.NoQuorum
		if slices.ContainsFunc(c.nodes, (*nodeState).isVoterWithUnreachableAPI) {
			kind = health.NoStream
		}
		what := "No majority of the voters is there. No answer from " + joinWithAnd(lost)
		l.Add(health.Condition{Kind: kind, Public: what, Names: lost})
		replaced = []*health.Kind{health.NoQuorum, health.DataLost, health.NoGossip}
	}

	for _, m := range c.nodes {
		if m.isStarting(c.now) {
			l.Add(starting.New(m.Name))
			continue
		}

		// Report a node that does not answer, unless it is already named in the lost quorum, or has left the cluster
		// and no longer votes.
		gone := !m.Member.GetVoter() && m.Member.GetStatus() == "left"
		l.AddIf(m.Status == nil && !gone && !slices.Contains(lost, m.Name), m.unreachableCondition())
		l.AddIf(m.Status != nil && m.Status.GetReplication().GetVotersNumber() < c.newestVotersVersion,
			health.VotersDiffer.New(m.Name))
	}
	return l, replaced
}

// problems returns what is wrong in the cluster, with causes sorted before their symptoms.
func (c *clusterState) problems() (found []problem) {
	outside, replaced := c.clusterWideConditions()
	for _, condition := range outside {
		found = append(found, problem{Condition: condition})
	}

	for _, m := range c.nodes {
		for _, own := range m.conditions() {
			if len(own.Names) == 0 {
				own.Names = c.unreachableVoters(m.Name)
			}
			if i := slices.IndexFunc(found, func(p problem) bool { return p.Public == own.Public }); i >= 0 {
				found[i].Nodes = append(found[i].Nodes, m.Name)
			} else if (own.Severity != health.Info || own.Unready) && !slices.Contains(replaced, own.Kind) {
				found = append(found, problem{own, []string{m.Name}})
			}
		}
	}

	for i, p := range found {
		if p.Nodes != nil && len(outside.Of(starting)) > 0 && slices.Contains(partOfStart, p.Kind) {
			passing := *p.Kind
			passing.Meaning, passing.Remedy = "", starting.Remedy
			found[i].Kind = &passing
		}
	}

	slices.SortStableFunc(found, func(a, b problem) int { return health.Compare(a.Condition, b.Condition) })
	return found
}

// votersMissingForQuorum returns the voters that do not answer, if no majority is left without them.
func (c *clusterState) votersMissingForQuorum() []string {
	voters := 0
	absent := c.unreachableVoters("")
	for _, m := range c.nodes {
		if m.Member.GetVoter() {
			voters++
		}
	}
	if 2*(voters-len(absent)) > voters {
		return nil
	}
	return absent
}

// unreachableVoters returns the voters that do not answer, leaving out the voter whose name is the argument.
func (c *clusterState) unreachableVoters(except string) (names []string) {
	for _, m := range c.nodes {
		if m.Name != except && m.Status == nil && m.Member.GetVoter() && !m.isStarting(c.now) {
			names = append(names, m.Name)
		}
	}
	return names
}
