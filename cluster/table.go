package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/revokd/revokd/internal/shared/clock"
)

// MaxMembers is the largest number of nodes in a cluster. Further nodes are not admitted.
const MaxMembers = 1024

const (
	// maxGone is the number of dead and departed members that stay in the list.
	maxGone = 256
	// maxSuspicion is longer than any suspicion timeout of memberlist. A suspect that is not dead by then was cleared
	// by a message that the filter did not see.
	maxSuspicion = 2 * time.Minute
)

// Status is this node's opinion of a member's liveness. No status closes a connection.
type Status uint8

// The statuses of a member. The zero Status is invalid.
const (
	Alive Status = iota + 1
	Suspect
	Dead
	Left // left gracefully
)

// String returns the status in one word.
func (s Status) String() string {
	switch s {
	case Alive:
		return "alive"
	case Suspect:
		return "suspect"
	case Dead:
		return "dead"
	case Left:
		return "left"
	}
	return fmt.Sprintf("status(%d)", uint8(s))
}

// Member is a node of the cluster, as this node sees it.
type Member struct {
	Name   string
	Addr   netip.AddrPort // its gossip address
	Meta   Meta           // the latest metadata received
	Status Status
	Since  time.Time // time of the last change of Status, on the wall clock of this node
}

// memberState is a Member plus the incarnation numbers seen in gossip about it. Its Status is Alive, Dead or Left;
// suspicion is tracked separately.
type memberState struct {
	Member
	alive    uint32 // the highest one seen in an alive message
	left     uint32 // from the member's leave message; valid only if announcedLeave is set
	saidLeft bool   // a leave message was seen since the member last joined

	suspect   uint32        // from the last suspect message
	suspected bool          // the member has not refuted that message; the suspicion may have expired: see isSuspect
	suspectAt time.Duration // start of the suspicion on the monotonic clock, for its expiry
	suspectOn time.Time     // the same on the wall clock, for Member.Since
}

// table is the member list, and memberlist's delegate. memberlist calls the delegate methods while it holds its own
// lock, so they take only mu and never block, and memberlist must not be called while mu is held.
type table struct {
	broadcasts

	self     string // name of this node
	loopback bool   // gossip is not encrypted, so only loopback addresses are admitted
	clock    clock.Clock
	own      atomic.Pointer[Meta]   // set before memberlist starts
	ownBytes atomic.Pointer[[]byte] // the encoding of localMeta
	changed  chan struct{}          // signals a change to the notifier; capacity 1
	arrived  chan struct{}          // signals a change to the rejoin loop, which saves the members' addresses

	conflicts, refused atomic.Uint64 // for Stats.Conflicts and Stats.RefusedMembers

	mu      sync.Mutex              // guards the fields below
	members map[string]*memberState // by name; includes this node
	moved   time.Duration           // monotonic time at which a member last joined, died or left
	rival   rival                   // the last other address that was announced for this node's name
	refusal refusal                 // the last node that was not admitted
}

var (
	_ memberlist.Delegate         = (*table)(nil)
	_ memberlist.EventDelegate    = (*table)(nil)
	_ memberlist.AliveDelegate    = (*table)(nil)
	_ memberlist.ConflictDelegate = (*table)(nil)
	_ observer                    = (*table)(nil)
)

func newTable(self string, loopback bool, c clock.Clock) *table {
	return &table{
		self:     self,
		loopback: loopback,
		clock:    c,
		changed:  make(chan struct{}, 1),
		arrived:  make(chan struct{}, 1),
		members:  map[string]*memberState{},
	}
}

// setOwn sets the metadata for the next announcement of this node.
func (t *table) setOwn(meta Meta) (changed bool, err error) {
	b, err := meta.encode()
	if err != nil {
		return false, err
	}
	if old := t.ownBytes.Load(); old != nil && string(*old) == string(b) {
		return false, nil
	}

	t.own.Store(&meta)
	t.ownBytes.Store(&b)
	return true, nil
}

// signalChange wakes the notifier and the rejoin loop. It does not block.
func (t *table) notice() {
	for _, notice := range []chan struct{}{t.changed, t.arrived} {
		select {
		case notice <- struct{}{}:
		default:
		}
	}
}

// NodeMeta returns the metadata for memberlist to announce.
func (t *table) NodeMeta(int) []byte { return *t.ownBytes.Load() }

// LocalState and MergeRemoteState do nothing: gossip carries no user state.

func (t *table) LocalState(bool) []byte        { return nil }
func (t *table) MergeRemoteState([]byte, bool) {}

// Reasons not to admit a node. memberlist logs them.
var (
	errName    = errors.New("the name is empty, too long or not printable")
	errAddress = errors.New("the address cannot be reached")
	errClear   = errors.New("the address is not on loopback, and gossip is not encrypted")
	errCluster = errors.New("it belongs to another cluster, with another fingerprint key")
	errFull    = fmt.Errorf("there are %d members already", MaxMembers)
)

// NotifyAlive decides whether to admit a node, whichever member announced it. memberlist's merge delegate is not
// enough: it sees only joins, and only after this node has sent its state.
func (t *table) NotifyAlive(n *memberlist.Node) error {
	err := t.admit(n)
	if err != nil {
		t.refuse(n, err)
	}
	return err
}

// admit returns the reason why a node may not be a member, or nil.
func (t *table) admit(n *memberlist.Node) error {
	if !validName(n.Name) {
		return errName
	}
	addr, ok := addrPort(n.Addr, n.Port)
	if !ok {
		return errAddress
	}
	if t.loopback && !addr.Addr().IsLoopback() {
		return errClear
	}

	// The cluster ids must match, unless one of the two nodes does not know its id yet.
	meta, err := decodeMeta(n.Meta)
	if err != nil {
		return err
	}
	own := t.own.Load().Cluster
	if meta.Cluster != own && meta.Cluster != ([16]byte{}) && own != ([16]byte{}) {
		return errCluster
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if t.members[n.Name] == nil && len(t.members) >= MaxMembers+maxGone {
		return errFull
	}
	return nil
}

const maxName = 128

func validName(name string) bool {
	return name != "" && len(name) <= maxName && printable(name) && !strings.Contains(name, "/")
}

// NotifyJoin is called for new and returning members.
func (t *table) NotifyJoin(n *memberlist.Node) { t.update(n) }

// NotifyUpdate is called when a member announces new metadata.
func (t *table) NotifyUpdate(n *memberlist.Node) { t.update(n) }

// update records that a node is alive, with its current address and metadata.
func (t *table) update(n *memberlist.Node) {
	addr, ok := addrPort(n.Addr, n.Port)
	meta, err := decodeMeta(n.Meta)
	if !ok || err != nil {
		return // cannot happen for a node that NotifyAlive admitted
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.members[n.Name]
	if e == nil {
		e = &memberState{Member: Member{Name: n.Name}}
		t.members[n.Name] = e
	}

	if e.Status != Alive {
		e.Status, e.Since, e.saidLeft, e.suspected = Alive, t.clock.Now(), false, false
		t.moved = t.clock.Mono()
	}
	e.Addr, e.Meta = addr, meta
	t.notice()
}

// NotifyLeave is called when a member is dead or has left.
func (t *table) NotifyLeave(n *memberlist.Node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.members[n.Name]
	if e == nil {
		return
	}

	// memberlist does not say which of the two happened. The member has left if it announced that, and has not
	// announced a higher incarnation since.
	e.Status, e.Since, e.suspected = Dead, t.clock.Now(), false
	t.moved = t.clock.Mono()
	if e.saidLeft && e.left >= e.alive {
		e.Status = Left
	}

	t.trim()
	t.notice()
}

// forget changes the status of a dead member to Left.
func (t *table) forget(name string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.members[name]
	switch {
	case e == nil || e.Status == Left:
		return nil
	case e.Status == Alive:
		return ErrPresent
	}

	e.Status, e.Since = Left, t.clock.Now()
	t.notice()
	return nil
}

// unsettled reports whether a member has joined, died or left within the last d.
func (t *table) unsettled(d time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.clock.Mono()-t.moved < d
}

// trim evicts the oldest dead or departed member if there are more than maxGone. The caller holds mu.
func (t *table) trim() {
	var gone []*memberState
	for _, e := range t.members {
		if e.Status != Alive {
			gone = append(gone, e)
		}
	}
	if len(gone) <= maxGone {
		return
	}

	oldest := slices.MinFunc(gone, func(a, b *memberState) int { return a.Since.Compare(b.Since) })
	delete(t.members, oldest.Name)
}

// sawAlive records an alive message. One with a higher incarnation than a suspicion refutes that suspicion.
func (t *table) sawAlive(name string, incarnation uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.members[name]
	if e == nil {
		return
	}

	if e.Status != Alive { // a restarted member may begin with a lower incarnation
		e.alive = incarnation
	}
	e.alive = max(e.alive, incarnation)
	if e.suspected && incarnation > e.suspect {
		e.suspected = false
		t.notice()
	}
}

// sawSuspect records a suspect message, unless the member has already refuted it. A node never suspects itself.
func (t *table) sawSuspect(name string, incarnation uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.members[name]
	if e == nil || name == t.self || e.Status != Alive || incarnation < e.alive {
		return
	}

	if !e.isSuspect(t.clock.Mono()) {
		e.suspected, e.suspectAt, e.suspectOn = true, t.clock.Mono(), t.clock.Now()
		t.notice()
	}
	e.suspect = incarnation
}

func (e *memberState) isSuspect(mono time.Duration) bool {
	return e.suspected && mono-e.suspectAt < maxSuspicion
}

// sawLeft records a leave message. The member's status changes only when memberlist calls NotifyLeave.
func (t *table) sawLeft(name string, incarnation uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.members[name]; e != nil {
		e.saidLeft, e.left = true, incarnation
	}
}

// list returns a copy of the members, sorted by name. Only here does a suspicion become the status Suspect.
func (t *table) list() []Member {
	t.mu.Lock()
	defer t.mu.Unlock()

	mono := t.clock.Mono()
	list := make([]Member, 0, len(t.members))
	for _, e := range t.members {
		m := e.Member
		if e.Status == Alive && e.isSuspect(mono) {
			m.Status, m.Since = Suspect, e.suspectOn
		}
		list = append(list, m)
	}
	slices.SortFunc(list, func(a, b Member) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// local returns this node as it would be announced now.
func (t *table) local() Member {
	t.mu.Lock()
	defer t.mu.Unlock()

	m := Member{Name: t.self, Status: Alive}
	if e := t.members[t.self]; e != nil {
		m = e.Member
	}
	if own := t.own.Load(); own != nil {
		m.Meta = *own
	}
	return m
}
