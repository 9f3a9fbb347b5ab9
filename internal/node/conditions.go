package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/settings"
	"github.com/revokd/revokd/internal/shared/view"
)

// Health returns the list of what is wrong, which [Node.Run] logs. The server around the node adds its own conditions
// to it.
func (n *Node) Health() *health.Tracker { return &n.health }

// figureConditions reports the values of the status that are beyond their thresholds. It avoids [Node.Status], which
// waits for each shard of the table.
func (n *Node) figureConditions(l *health.List) {
	f := health.Figures{
		Clock: n.clockProblem(n.tick()), RecordsLimit: n.recordLimit, Repaired: n.replicator.repaired(),
		Shapes: int(n.census.liveShapes.Load()), ShapesLimit: revocation.MaxLiveShapes,
	}
	f.Records, _ = n.table.Size()
	if c := n.census.last.Load(); c != nil {
		f.BlocksEnding = c.BlocksEnding
	}
	if age := n.staleness(); n.caughtUp.Load() && age != view.Oldest {
		f.Staleness = age
	}
	f.Conditions(l)
}

// logoutConditions reports why logouts fail although the node may be ready.
func (n *Node) logoutConditions(l *health.List) {
	if !n.caughtUp.Load() { // readiness says why
		return
	}

	full := n.gate.Full()
	l.AddIf(full != nil, health.LogoutsFull.New(full))
	l.AddIf(errors.Is(n.checkWritable(), ErrClock) || !n.canDateCutoffs(n.tick()), health.LogoutsClock.New())
	claims := n.members.peerDifferences().claimNameDifferences()
	l.AddIf(len(claims) > 0, health.LogoutsClaims.New().For(settings.Names(claims)))

	// There is no quorum if the node has not synced with a majority for longer than a write would wait. Even a healthy
	// node syncs only every ProbeEvery, so the limit allows for that.
	if n.staleness() > n.cfg.AckTimeout+2*n.cfg.ProbeEvery {
		advice := "start the voters that revokd members shows as down, " +
			"or run revokd voters accept-loss if they are lost"
		// Do not suggest accept-loss for a voter that still gossips: it is not lost, and giving it up would split the
		// cluster. Nor does accept-loss help before there are voters.
		if why := n.members.whyUnavailable(); why.Kind == health.NoStream || n.Voters().Config.IsZero() {
			advice = why.Public
		}
		l.Add(health.LogoutsQuorum.New().For(advice))
	}
}

// staleness returns how long ago the node has synced with a quorum. It is 0 for a single node.
func (n *Node) staleness() time.Duration {
	if f := n.freshness.Load(); n.members != nil && f != nil {
		return f.Age(n.elapsedClock.Mono(), false)
	}
	return 0
}

// voterConditions reports too few voters, those that are missing, and members that follow other voters. A cluster of
// one node is the operator's choice, and a quorum that is lost has its own conditions. m may be nil.
func (m *membership) voterConditions(l *health.List) {
	if m == nil {
		return
	}
	st := m.status.Load()
	connected, _ := m.n.replicator.connectedNodes()
	absent := m.absentVoters(connected, st)
	voters, reachable := len(st.Config.Voters), len(st.Config.Voters)-len(absent)

	// Such members replicate, because --join or "revokd join" has asked for that.
	if names := m.liveMembersAmong(st.Strangers); len(names) > 0 {
		c := health.TwoClusters.New()
		l.Add(c.About("", "%s: %s", c.Public, strings.Join(names, ", ")))
	}

	l.AddIf(voters == 1 && m.countMembers() > 1, health.OneVoter.New(m.countMembers()))
	l.AddIf(voters == 2, health.TwoVoters.New())
	if len(absent) > 0 && reachable >= st.Config.Majority() {
		kind := health.VoterMissing
		if reachable == st.Config.Majority() {
			kind = health.QuorumAtRisk
		}
		c := kind.New(reachable, voters)
		l.Add(c.About("", "%s (%s)", c.Public, strings.Join(absent.Lines(), ", ")))
	}
}

// liveMembersAmong returns those of the names whose members are alive.
func (m *membership) liveMembersAmong(names []string) (live []string) {
	if m.gossip == nil || len(names) == 0 {
		return nil
	}
	for _, p := range m.gossip.Members() {
		if p.Status == cluster.Alive && slices.Contains(names, p.Name) {
			live = append(live, p.Name)
		}
	}
	return live
}

// countMembers returns the number of members that have not left.
func (m *membership) countMembers() int {
	if m.gossip == nil {
		return 0
	}
	return len(slices.DeleteFunc(m.gossip.Members(), func(p cluster.Member) bool { return p.Status == cluster.Left }))
}

// peerConditions reports the sessions with other replicas that do not work as they should.
func (n *Node) peerConditions(l *health.List) {
	l.AddIf(n.draining() && n.available(), health.Lagging.New())

	for _, p := range n.nodePeers() {
		p.conditions(l)
	}
}

func (p Peer) conditions(l *health.List) {
	l.AddIf(p.Lag.Last >= time.Second, health.PeerSlow.New().About(p.Name, "%s gets revocations late", p.Name))
	l.AddIf(p.AuditAge >= time.Hour && p.AuditAge != view.Oldest, health.AntiEntropyOld.New().
		About(p.Name, "anti-entropy with %s has not completed for an hour", p.Name))
}

// lifetimeConditions reports the effects of the token lifetimes that an operator may not expect.
func (n *Node) lifetimeConditions(l *health.List) {
	texts := append(n.tokenStats.all.CutShort(n.Policy(), n.Now()), n.Policy().Revivals(n.Now())...)
	for _, text := range texts {
		l.Add(health.Lifetime.New().Detailed(text))
	}
}

// issuerConditions reports the live revocations that name no issuer, if the node has several issuers. Such a
// revocation, perhaps written when there was only one, now affects the user with that id at every issuer.
func (n *Node) issuerConditions(l *health.List) {
	census, policy := n.census.last.Load(), n.Policy()
	if census == nil || policy.Together || len(policy.IssuerNames()) < 2 {
		return
	}

	var found []string
	for _, k := range census.Kinds {
		if names := k.Shape.Names; k.Class.Revokes() && len(names) > 0 && !slices.Contains(names, "iss") {
			found = append(found, fmt.Sprintf("%s (records: %d, until %s)",
				strings.Join(names, " and "), k.Records, time.Unix(int64(k.Until), 0).UTC().Format(time.DateOnly)))
		}
	}
	l.AddIf(len(found) > 0, health.AllIssuers.New().
		About("", "%s. There are some for these claims: %s", health.AllIssuers.Message, strings.Join(found, "; ")))
}
