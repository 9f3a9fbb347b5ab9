package node

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/shared/lineage"
)

// ErrVoters means that a change of the voters was refused, or is not in force yet. The message gives the reason.
var ErrVoters = errors.New("the voters were not changed")

// proposal is a change of the voters on its way from [Node.ChangeVoters] to votersLoop.
type proposal struct {
	makeEvent func(id uint64, now int64) voters.Event // makes the event; now is monotonic time in ms
	result    chan error                              // buffered; gets the outcome once
}

// Keys of the voters' state in the journal's metadata.
const (
	metaVoters        = lineage.VotersKey
	metaVotersHistory = "voters.history"
)

// openVoters returns the voters' state machine as the journal has it.
func (n *Node) openVoters() (*voters.Machine, error) {
	var state, history []byte
	if n.journal != nil {
		state, _ = n.journal.Get(metaVoters)
		history, _ = n.journal.Get(metaVotersHistory)
	}

	self := voters.Voter{Name: n.cfg.Name, Incarnation: voters.Incarnation(n.replicator.incarnation)}
	machine, err := voters.Open(self, state, history, randomUint64())
	if err != nil {
		return nil, fmt.Errorf("the state of the voters in the journal: %w", err)
	}
	return machine, nil
}

// restoreVoters restores the voters' state machine from the journal.
func (m *membership) restoreVoters() error {
	machine, err := m.n.openVoters()
	if err != nil {
		return err
	}
	if before := machine.Status().Before; !before.IsZero() && machine.Config().IsZero() {
		m.n.log.Warn("the data was restored or repaired: this node votes again when it has caught up with the voters",
			"voters_before", before.String())
	}

	m.machine = machine
	m.initNewcomer()
	m.findStoppedSiblings()
	m.applyVoters()
	return nil
}

// isSingleNodeCluster reports whether this node was bootstrapped as a cluster of one, and no other node is or was a
// voter.
func (m *membership) isSingleNodeCluster() bool {
	alone := func(c voters.Config) bool {
		return c.IsZero() || len(c.Voters) == 1 && c.Voters[0].Name == m.n.cfg.Name
	}
	return m.cfg.BootstrapExpect == 1 && alone(m.machine.Config()) && alone(m.machine.Status().Before)
}

// applyVoters puts the state machine's current list of voters in force, if it has changed.
func (m *membership) applyVoters() {
	st := m.machine.Status()
	old := m.status.Swap(&st)
	if st.Config.IsZero() || old.Hash == st.Hash && old.Votes == st.Votes {
		return
	}

	// Replication orders lists of voters by one number. Losses, which counts how often an operator has continued
	// without a quorum, goes into its high bits, so that such a list outranks all that were made before it.
	v := replication.Voters{Number: uint64(st.Config.Losses)<<40 + st.Config.Number, Hash: st.Hash}
	for _, voter := range st.Config.Voters {
		v.Names = append(v.Names, voter.Name)
	}

	_ = os.Remove(m.cfg.LostFile) // with voters, the node is ready only once it has their revocations
	m.n.setVoters(v, st.Votes)
	m.n.log.Info("voters", "number", st.Config.Number, "names", v.Names, "this_node_votes", st.Votes)
	if m.gossip != nil {
		m.gossip.UpdateMeta()
	}
}

// votersLoop feeds events to the voters' state machine and carries out its outputs in order, until ctx ends. State that
// must be durable is on disk before any later output takes effect.
func (m *membership) votersLoop(ctx context.Context) error {
	t := time.NewTicker(votersTickInterval)
	defer t.Stop()
	now := func() int64 { return m.n.cfg.Clock.Mono().Milliseconds() }

	for {
		var err error
		select {
		case <-ctx.Done():
			return nil
		case e := <-m.events:
			// The message may propose the first list of voters. To judge that, the state machine must know which peers
			// are connected right now.
			if m.status.Load().Config.IsZero() {
				err = m.observePeers(ctx)
			}
			if err == nil {
				err = m.step(ctx, e)
			}
		case p := <-m.proposals:
			m.lastProposalID++
			m.proposalResults[m.lastProposalID] = p.result
			err = m.step(ctx, p.makeEvent(m.lastProposalID, now()))
		case <-t.C:
			err = m.observePeers(ctx)
			if err == nil {
				err = m.step(ctx, voters.Tick{Now: now()})
			}
		}
		if err != nil {
			return nil // ctx has ended
		}
	}
}

// observePeers tells the voters' state machine which peers are connected and which this node has caught up with. It
// also proposes the first list of voters, and new voters if AutoVoters is set.
func (m *membership) observePeers(ctx context.Context) error {
	for _, c := range m.n.replicator.takeCaughtUp() {
		m.hadPeers.Store(true)
		e := voters.CaughtUp{
			Name: m.n.cfg.Name, Incarnation: voters.Incarnation(m.n.replicator.incarnation), Hash: c.Hash,
			With: []voters.Voter{{Name: c.Name, Incarnation: voters.Incarnation(c.Incarnation)}},
		}
		if err := m.step(ctx, e); err != nil {
			return err
		}
	}

	// Only peers with a session count, because sessions are authenticated. Gossip proves no identity, and a node that
	// only gossips could block the bootstrap.
	connected := []voters.Voter{{Name: m.n.cfg.Name, Incarnation: voters.Incarnation(m.n.replicator.incarnation)}}
	for _, p := range m.n.nodePeers() {
		if p.Incarnation == (replication.Incarnation{}) {
			continue
		}
		v := voters.Voter{Name: p.Name, Incarnation: voters.Incarnation(p.Incarnation)}
		connected = append(connected, v)
		if err := m.step(ctx, voters.PeerSeen{Name: v.Name, Incarnation: v.Incarnation}); err != nil {
			return err
		}
	}

	if m.gossip == nil {
		return nil
	}
	st := m.status.Load()
	if st.Config.IsZero() && m.cfg.BootstrapExpect > 0 {
		return m.step(ctx, m.bootstrapEvent(connected))
	}

	// With AutoVoters, propose one ready member at a time.
	now := m.n.cfg.Clock.Mono()
	if m.cfg.AutoVoters && st.Votes && st.Settled && now >= m.lastAutoProposal+autoVoterInterval {
		for _, p := range m.gossip.Members() {
			inList := slices.ContainsFunc(st.Config.Voters, func(v voters.Voter) bool { return v.Name == p.Name })
			if !inList && p.Status == cluster.Alive && p.Meta.State == cluster.Ready &&
				len(st.Config.Voters) < voters.MaxVoters {
				m.lastProposalID++
				m.lastAutoProposal = now
				until := (now + autoVoterInterval).Milliseconds()
				return m.step(ctx, voters.Propose{ID: m.lastProposalID, Op: voters.Add, Name: p.Name, Until: until})
			}
		}
	}
	return nil
}

// mayBootstrap reports whether a first list of voters may be formed: all seeds have been tried, every member that
// announces a list of voters is connected, and this node has caught up with its peers. Gossip may lag by seconds, so a
// node that bootstraps alone must be connected to all members. A node that lacks data of its own forms none.
func (m *membership) mayBootstrap(connected []voters.Voter) bool {
	_, hasRival := m.gossip.Rival()
	if hasRival || !m.gossip.Looked() || len(m.absentSiblings()) > 0 || m.awaitsRefill() {
		return false
	}

	for _, p := range m.gossip.Members() {
		alive := p.Status == cluster.Alive || p.Status == cluster.Suspect
		if alive && p.Name != m.n.cfg.Name && (p.Meta.Voters != 0 || m.cfg.BootstrapExpect == 1) &&
			!slices.ContainsFunc(connected, func(v voters.Voter) bool { return v.Name == p.Name }) {
			return false
		}
	}

	for _, p := range m.n.nodePeers() {
		// The peer is ahead, or has not sent its version vector yet.
		if p.Ahead > 0 || p.ViewAge == math.MaxInt64 {
			return false
		}
	}
	return true
}

// step passes an event to the voters' state machine and carries out its outputs. It fails only when ctx ends.
func (m *membership) step(ctx context.Context, e voters.Event) error {
	for _, out := range m.machine.Step(e) {
		switch out := out.(type) {
		case voters.Persist:
			if err := m.persist(ctx, out); err != nil {
				return err
			}
		case voters.Send:
			m.n.sendControl(out.To, out.Data)
		case voters.Adopted:
			m.applyVoters()
		case voters.Result:
			if result := m.proposalResults[out.ID]; result != nil {
				delete(m.proposalResults, out.ID)
				result <- out.Err
			}
		}
	}
	m.applyVoters()
	return nil
}

// persist makes the voters' state durable. It retries for as long as the disk refuses writes.
func (m *membership) persist(ctx context.Context, p voters.Persist) error {
	for m.n.journal != nil {
		meta := []journal.Meta{{Key: metaVoters, Value: p.State}, {Key: metaVotersHistory, Value: p.History}}
		err := m.n.journal.Append(ctx, &journal.Batch{Meta: meta})
		if err == nil {
			return nil
		}

		m.n.log.Warn("the state of the voters is not on disk yet", "error", err)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(diskRetryInterval):
		}
	}
	return nil
}

// queueVoterMessage queues a peer's message for the voters' state machine. If the queue is full, the message is dropped
// and the sender retransmits it.
func (m *membership) queueVoterMessage(from string, data []byte) {
	select {
	case m.events <- voters.Received{From: from, Data: data}:
	default:
	}
}

// VoterChange is a change of the voters. Exactly one field is set, to the name of a node. Add and Remove need a quorum,
// and Remove must leave one. AcceptLoss removes a voter without one, at the risk of losing revocations that only that
// voter had.
type VoterChange struct{ Add, Remove, AcceptLoss string }

// ChangeVoters proposes a change and returns when it is in force on this node. limit is the timeout; 0 means 30
// seconds. Errors match [ErrVoters] or [ErrNoCluster]. After a timeout the change may still take effect.
func (n *Node) ChangeVoters(ctx context.Context, c VoterChange, limit time.Duration) error {
	if n.members == nil {
		return ErrNoCluster
	}
	if limit <= 0 {
		limit = 30 * time.Second
	}

	if err := n.checkRemoval(ctx, c.Remove, min(limit, signOfLifeTimeout)); err != nil {
		return err
	}

	// Hand the proposal to votersLoop, which owns the state machine.
	p := proposal{result: make(chan error, 1), makeEvent: func(id uint64, now int64) voters.Event {
		until := now + limit.Milliseconds()
		switch {
		case c.Add != "":
			return voters.Propose{ID: id, Op: voters.Add, Name: c.Add, Until: until}
		case c.Remove != "":
			return voters.Propose{ID: id, Op: voters.Remove, Name: c.Remove, Until: until}
		}
		return voters.AcceptLoss{ID: id, Names: []string{c.AcceptLoss}}
	}}
	select {
	case n.members.proposals <- p:
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrVoters, ctx.Err())
	}

	select {
	case err := <-p.result:
		if err != nil {
			return fmt.Errorf("%w: %w", ErrVoters, err)
		}
		if c.AcceptLoss != "" {
			n.log.Warn("the loss of a voter was accepted: revocations that only this voter had may be lost",
				"voter", c.AcceptLoss)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrVoters, ctx.Err())
	}
}

// Voters returns the list of voters in force.
func (n *Node) Voters() voters.Status {
	if n.members == nil {
		return voters.Status{}
	}
	return *n.members.status.Load()
}
