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

// maxMembers is the largest number of nodes in a cluster. Further nodes are not admitted.
const maxMembers = 1024

const (
	// maxFormerMembers is the number of dead and departed members that stay in the list.
	maxFormerMembers = 256
	// maxSuspicionAge is how long a member is listed as Suspect at most. memberlist declares a suspect dead sooner than
	// this, so a member that is still alive by then must have refuted the suspicion unnoticed by this package.
	maxSuspicionAge = 2 * time.Minute
)

// Status is this node's opinion of a member's liveness. It is informational: connections to a member stay open even if
// it is Suspect or Dead.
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
	aliveIncarnation uint32 // highest incarnation number in an alive message about the member
	leaveIncarnation uint32 // incarnation number of its leave message; valid only if announcedLeave is set
	announcedLeave   bool   // a leave message was seen since the member last joined

	suspectIncarnation uint32        // incarnation number of the last suspect message
	suspected          bool          // the member has not refuted the last suspect message
	suspectedAtMono    time.Duration // start of the suspicion on the monotonic clock, for its expiry
	suspectedAtWall    time.Time     // start of the suspicion on the wall clock, for Member.Since
}

// memberTable is the member list, and memberlist's delegate. memberlist calls the delegate methods while it holds its
// own lock, so they take only mu and never block, and memberlist must not be called while mu is held.
type memberTable struct {
	broadcasts

	self           string // name of this node
	loopbackOnly   bool   // gossip is not encrypted, so only loopback addresses are admitted
	clock          clock.Clock
	localMeta      atomic.Pointer[Meta]   // this node's metadata; set before memberlist starts
	localMetaBytes atomic.Pointer[[]byte] // the encoding of localMeta
	changed        chan struct{}          // wakes Members.notifyLoop after a change; capacity 1
	peersChanged   chan struct{}          // signals a change to the rejoin loop, which saves the members' addresses

	adoption    adoption
	declareLeft func(name string, incarnation uint32) // tells memberlist that a member has left; does not block
	isVoter     func(name string) bool                // Config.IsVoter; may be nil
	seedless    bool                                  // Config.Seeds is empty

	conflicts, refused atomic.Uint64 // for Stats.Conflicts and Stats.RefusedMembers

	mu               sync.Mutex              // guards the fields below
	members          map[string]*memberState // by name; includes this node
	lastChangeAt     time.Duration           // monotonic time at which a member last joined, died or left
	conflictingClaim nameClaim               // the last other address that was announced for this node's name
	refusal          refusal                 // the last node that was not admitted
}

var (
	_ memberlist.Delegate         = (*memberTable)(nil)
	_ memberlist.EventDelegate    = (*memberTable)(nil)
	_ memberlist.AliveDelegate    = (*memberTable)(nil)
	_ memberlist.ConflictDelegate = (*memberTable)(nil)
	_ observer                    = (*memberTable)(nil)
)

func newMemberTable(self string, loopback bool, c clock.Clock) *memberTable {
	return &memberTable{
		self:         self,
		loopbackOnly: loopback,
		clock:        c,
		changed:      make(chan struct{}, 1),
		peersChanged: make(chan struct{}, 1),
		members:      map[string]*memberState{},
	}
}

// setLocalMeta sets the metadata for the next announcement of this node.
func (t *memberTable) setLocalMeta(meta Meta) (changed bool, err error) {
	meta = t.adoption.setGiven(meta)
	b, err := meta.encode()
	if err != nil {
		return false, err
	}
	if old := t.localMetaBytes.Load(); old != nil && string(*old) == string(b) {
		return false, nil
	}

	t.localMeta.Store(&meta)
	t.localMetaBytes.Store(&b)
	return true, nil
}

// signalChange wakes the notifier and the rejoin loop. It does not block.
func (t *memberTable) signalChange() {
	for _, ch := range []chan struct{}{t.changed, t.peersChanged} {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}

// NodeMeta returns the metadata for memberlist to announce.
func (t *memberTable) NodeMeta(int) []byte { return *t.localMetaBytes.Load() }

// LocalState and MergeRemoteState do nothing: gossip carries no user state.

func (t *memberTable) LocalState(bool) []byte        { return nil }
func (t *memberTable) MergeRemoteState([]byte, bool) {}

// Reasons not to admit a node. memberlist logs them.
var (
	errInvalidName    = errors.New("the name is empty, too long or not printable")
	errInvalidAddress = errors.New("the address cannot be reached")
	errUnencrypted    = errors.New("the address is not on loopback, and gossip is not encrypted")
	errOtherCluster   = errors.New("it belongs to another cluster, with another fingerprint key")
	errTooManyMembers = fmt.Errorf("there are %d members already", maxMembers)
)

// NotifyAlive is called by memberlist for each announcement of a live node. An error keeps that node out. The check is
// made here because memberlist's other hook, MergeDelegate, is called only for joins, and only after this node has sent
// its member list.
func (t *memberTable) NotifyAlive(n *memberlist.Node) error {
	err := t.checkAdmission(n)
	if err != nil {
		t.recordRefusal(n, err)
	}
	if errors.Is(err, errOtherVoters) {
		t.expel(n)
		t.recordCaller(n)
	}
	return err
}

// checkAdmission returns the reason why a node may not be a member, or nil.
func (t *memberTable) checkAdmission(n *memberlist.Node) error {
	if !validName(n.Name) {
		return errInvalidName
	}
	addr, ok := addrPort(n.Addr, n.Port)
	if !ok {
		return errInvalidAddress
	}
	if t.loopbackOnly && !addr.Addr().IsLoopback() {
		return errUnencrypted
	}

	// The cluster ids must match, unless one of the two nodes does not know its id yet.
	meta, err := decodeMeta(n.Meta)
	if err != nil {
		return err
	}
	own := t.localMeta.Load().Cluster
	if meta.Cluster != own && meta.Cluster != ([16]byte{}) && own != ([16]byte{}) {
		return errOtherCluster
	}
	if !t.admitsKin(meta.Kin) {
		return errOtherVoters
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	// The former owner of this node's address may be of any cluster, and its entry would lead the others there.
	if self := t.members[t.self]; meta.Kin == "" && self != nil && n.Name != t.self && addr == self.Addr {
		return errOwnAddress
	}
	if t.members[n.Name] == nil && len(t.members) >= maxMembers+maxFormerMembers {
		return errTooManyMembers
	}
	return nil
}

const maxNameLen = 128

func validName(name string) bool {
	return name != "" && len(name) <= maxNameLen && printable(name) && !strings.Contains(name, "/")
}

// NotifyJoin is called for new and returning members.
func (t *memberTable) NotifyJoin(n *memberlist.Node) { t.update(n) }

// NotifyUpdate is called when a member announces new metadata.
func (t *memberTable) NotifyUpdate(n *memberlist.Node) { t.update(n) }

// update records that a node is alive, with its current address and metadata.
func (t *memberTable) update(n *memberlist.Node) {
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
		e.Status = Alive
		e.Since = t.clock.Now()
		e.announcedLeave = false
		e.suspected = false
		t.lastChangeAt = t.clock.Mono()
	}
	e.Addr = addr
	e.Meta = meta
	t.signalChange()
}

// NotifyLeave is called when a member is dead or has left.
func (t *memberTable) NotifyLeave(n *memberlist.Node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.members[n.Name]
	if e == nil || e.Status == Left {
		return
	}

	// memberlist does not say whether the member died or left. It has left if it sent a leave message, and no newer
	// alive message (one with a higher incarnation number) has followed.
	e.Status = Dead
	e.Since = t.clock.Now()
	e.suspected = false
	t.lastChangeAt = t.clock.Mono()
	if e.announcedLeave && e.leaveIncarnation >= e.aliveIncarnation || t.neverBelonged(e.Member) {
		e.Status = Left
	}

	t.evictFormerMember()
	t.signalChange()
}

// forget changes the status of a dead member to Left.
func (t *memberTable) forget(name string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.members[name]
	switch {
	case e == nil || e.Status == Left:
		return nil
	case e.Status == Alive:
		return ErrPresent
	}

	e.Status = Left
	e.Since = t.clock.Now()
	t.signalChange()
	return nil
}

// changedWithin reports whether a member has joined, died or left within the last d.
func (t *memberTable) changedWithin(d time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.clock.Mono()-t.lastChangeAt < d
}

// evictFormerMember evicts the oldest dead or departed member if there are more than maxFormerMembers. The caller holds
// mu.
func (t *memberTable) evictFormerMember() {
	var gone []*memberState
	for _, e := range t.members {
		if e.Status != Alive {
			gone = append(gone, e)
		}
	}
	if len(gone) <= maxFormerMembers {
		return
	}

	oldest := slices.MinFunc(gone, func(a, b *memberState) int { return a.Since.Compare(b.Since) })
	delete(t.members, oldest.Name)
}

// sawAlive records an alive message. If the member is suspected, and the message has a higher incarnation number than
// the suspect message, the suspicion is cleared.
func (t *memberTable) sawAlive(name string, incarnation uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.members[name]
	if e == nil {
		return
	}

	if e.Status != Alive { // a restarted member may begin with a lower incarnation
		e.aliveIncarnation = incarnation
	}
	e.aliveIncarnation = max(e.aliveIncarnation, incarnation)
	if e.suspected && incarnation > e.suspectIncarnation {
		e.suspected = false
		t.signalChange()
	}
}

// sawSuspect records a suspect message, unless the member has already refuted it. A node never suspects itself.
func (t *memberTable) sawSuspect(name string, incarnation uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.members[name]
	if e == nil || name == t.self || e.Status != Alive || incarnation < e.aliveIncarnation {
		return
	}

	if !e.isSuspect(t.clock.Mono()) {
		e.suspected = true
		e.suspectedAtMono = t.clock.Mono()
		e.suspectedAtWall = t.clock.Now()
		t.signalChange()
	}
	e.suspectIncarnation = incarnation
}

func (e *memberState) isSuspect(mono time.Duration) bool {
	return e.suspected && mono-e.suspectedAtMono < maxSuspicionAge
}

// sawLeft records a leave message. The member's status changes only when memberlist calls NotifyLeave.
func (t *memberTable) sawLeft(name string, incarnation uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.members[name]; e != nil {
		e.announcedLeave = true
		e.leaveIncarnation = incarnation
	}
}

// list returns a copy of the members, sorted by name. A suspected member is stored as Alive, but is returned with the
// status Suspect.
func (t *memberTable) list() []Member {
	t.mu.Lock()
	defer t.mu.Unlock()

	mono := t.clock.Mono()
	list := make([]Member, 0, len(t.members))
	for _, e := range t.members {
		m := e.Member
		if e.Status == Alive && e.isSuspect(mono) {
			m.Status = Suspect
			m.Since = e.suspectedAtWall
		}
		list = append(list, m)
	}
	slices.SortFunc(list, func(a, b Member) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// local returns this node's own entry, with its latest metadata even if that has not been gossiped yet.
func (t *memberTable) local() Member {
	t.mu.Lock()
	defer t.mu.Unlock()

	m := Member{Name: t.self, Status: Alive}
	if e := t.members[t.self]; e != nil {
		m = e.Member
	}
	if own := t.localMeta.Load(); own != nil {
		m.Meta = *own
	}
	return m
}
