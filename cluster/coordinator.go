package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Errors of a [Council] that refuses a change. A [*ReasonError] wraps them with the reasons.
var (
	ErrNotForgotten  = errors.New("cluster: the member was not forgotten")
	ErrKeysUnchanged = errors.New("cluster: the gossip keys were not changed on any node")
)

// ReasonError is an error of a [Council], with the reasons why members prevented the change.
type ReasonError struct {
	Err error
	Why string
}

func (e *ReasonError) Error() string { return e.Err.Error() + ": " + e.Why }
func (e *ReasonError) Unwrap() error { return e.Err }

// maxReasons is how many reasons a ReasonError lists. The rest are summarized as "N more".
const maxReasons = 8

// withReasons wraps err in a ReasonError. It returns nil if there are no reasons.
func withReasons(err error, reasons []string) error {
	if len(reasons) == 0 {
		return nil
	}
	if more := len(reasons) - maxReasons; more > 0 {
		reasons = append(reasons[:maxReasons:maxReasons], fmt.Sprintf("%d more", more))
	}
	return &ReasonError{err, strings.Join(reasons, "; ")}
}

// Peer is an RPC client for another member of the cluster.
type Peer interface {
	// Seen returns what the peer knows about the named member.
	Seen(ctx context.Context, name string) (Seen, error)
	// Forget makes the peer forget the named member: see [Members.Forget].
	Forget(ctx context.Context, name string) error
	// Keys applies c, which may be empty, to the peer's gossip keys. It returns their ids, primary key first.
	Keys(ctx context.Context, c KeyChange) (ids []string, err error)
}

// Seen is what one node knows about a member: whether it is running, connected and a voter.
type Seen struct {
	Voter     bool
	Status    string // a [Status] as a string; empty if the node does not list the member
	Connected bool   // the node has a replication session with the member
}

// whyPresent returns the reason why the member still counts as part of the cluster, or "" if it is gone.
func (s Seen) whyPresent(name string) string {
	switch {
	case s.Status != "" && s.Status != Dead.String() && s.Status != Left.String():
		return s.Status
	case s.Connected: // an open session counts even if gossip has declared the member dead
		return "connected"
	case s.Voter:
		return fmt.Sprintf("a voter (add another first, then: revokd voters remove %s)", name)
	}
	return ""
}

// Council coordinates cluster-wide changes: forgetting a member and rotating gossip keys. It checks with all members
// before it changes any of them.
type Council struct {
	Members *Members
	Peer    func(Member) Peer      // returns a client for another member; nil if members cannot be called
	Seen    func(name string) Seen // returns what this node knows about a member
	Voters  func() []string
	Logger  hclog.Logger
}

// callTimeout is the time that the members have to answer a call of a Council.
const callTimeout = 10 * time.Second

// callAll calls the members concurrently and returns their errors, in the order of members.
func (c *Council) callAll(
	ctx context.Context, members []Member, call func(ctx context.Context, i int, p Peer) error,
) []error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	errs := make([]error, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() { errs[i] = call(ctx, i, c.Peer(m)) })
	}
	wg.Wait()
	return errs
}

// otherMembers returns the other members for which ok is true, or nil if c.Peer is nil.
func (c *Council) otherMembers(ok func(Member) bool) []Member {
	if c.Peer == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.Members.Members()), func(m Member) bool {
		return m.Name == c.Members.cfg.Name || !ok(m)
	})
}

// Forget makes all members forget the named dead member (see [Members.Forget]), and returns the names of the nodes that
// did. It refuses if any node still sees the member as running, connected or a voter. Errors match [ErrNotForgotten],
// or are those of [Members.Forget].
func (c *Council) Forget(ctx context.Context, name string) (told []string, err error) {
	// Ask each running member what it knows about the member that is to be forgotten.
	others := c.otherMembers(func(m Member) bool { return m.Status == Alive || m.Status == Suspect })
	seen := make([]Seen, len(others))
	errs := c.callAll(ctx, others, func(ctx context.Context, i int, p Peer) (err error) {
		seen[i], err = p.Seen(ctx, name)
		return err
	})

	// Refuse while any node still sees the member, or cannot be asked.
	self := c.Members.cfg.Name
	var reasons []string
	listed := false // whether any node, not only this one, knows the member
	checkView := func(node string, s Seen) {
		listed = listed || s != Seen{}
		if why := s.whyPresent(name); why != "" {
			reasons = append(reasons, fmt.Sprintf("for %s it is %s", node, why))
		}
	}
	checkView(self, c.Seen(name))
	for i, m := range others {
		if errs[i] != nil {
			reasons = append(reasons, fmt.Sprintf("%s does not answer: %s", m.Name, errs[i]))
			continue
		}
		checkView(m.Name, seen[i])
	}

	if !listed && len(reasons) == 0 {
		reasons = append(reasons, "no node lists it")
	}
	if err := withReasons(ErrNotForgotten, reasons); err != nil {
		return nil, err
	}

	// All agree that the member is gone. Forget it here first, then on the others.
	if err := c.Members.Forget(name); err != nil {
		return nil, err
	}
	told = []string{self}
	forget := func(ctx context.Context, _ int, p Peer) error { return p.Forget(ctx, name) }
	for i, err := range c.callAll(ctx, others, forget) {
		if err != nil {
			reasons = append(reasons, fmt.Sprintf("not yet on %s: %s", others[i].Name, err))
			continue
		}
		told = append(told, others[i].Name)
	}
	return told, withReasons(ErrNotForgotten, reasons)
}

// ForgetHere makes only this node forget a member. It serves the [Council.Forget] of another node, which has already
// checked with all members.
func (c *Council) ForgetHere(name string) error {
	if why := c.Seen(name).whyPresent(name); why != "" {
		return withReasons(ErrNotForgotten, []string{fmt.Sprintf("for %s it is %s", c.Members.cfg.Name, why)})
	}
	return c.Members.Forget(name)
}

// KeyChange is a change of the gossip keys. At most one field is set.
type KeyChange struct {
	Install     []byte
	Use, Remove string // id of the key to make primary, or to remove
}

// ChangeKeys changes the keys of this node only. Every other node must have a key before this one uses it, and must
// have stopped using it before this one removes it.
func (m *Members) ChangeKeys(c KeyChange) error {
	if c.Install == nil && c.Use == "" && c.Remove == "" {
		return nil
	}
	if err := m.checkKeysMutable(); err != nil {
		return err
	}

	switch {
	case c.Install != nil:
		return m.ring.install(c.Install)
	case c.Use != "":
		return m.ring.use(c.Use)
	}
	return m.ring.remove(c.Remove)
}

// NodeKeys lists the ids of a node's gossip keys, primary key first. Err is set if the node could not be asked.
type NodeKeys struct {
	Node string
	IDs  []string
	Err  error
}

// Keys returns the keys of this node.
func (c *Council) Keys() NodeKeys {
	k := NodeKeys{Node: c.Members.cfg.Name}
	for _, key := range c.Members.ring.list() {
		k.IDs = append(k.IDs, key.ID)
	}
	return k
}

// sendKeyChange sends a change to other members and returns their keys. An empty change only asks for the keys.
func (c *Council) sendKeyChange(ctx context.Context, members []Member, change KeyChange) []NodeKeys {
	list := make([]NodeKeys, len(members))
	for i, err := range c.callAll(ctx, members, func(ctx context.Context, i int, p Peer) (err error) {
		list[i].IDs, err = p.Keys(ctx, change)
		return err
	}) {
		if err != nil && members[i].Status == Dead {
			err = fmt.Errorf("%w (if it is permanently lost: revokd members forget %s)", err, members[i].Name)
		}
		list[i].Node = members[i].Name
		list[i].Err = err
	}
	return list
}

// ChangeKeys applies a key change on all members and returns their resulting keys. A key becomes primary only if all
// members have it, and is removed only if none encrypts with it: a member that cannot decrypt another's gossip soon
// declares that one dead. Errors match [ErrKeysUnchanged], [ErrUnknownKey] or [ErrPrimaryKey], or come from this node's
// keyring.
func (c *Council) ChangeKeys(ctx context.Context, change KeyChange) (done []NodeKeys, err error) {
	if err := c.Members.checkKeysMutable(); err != nil && (change.Install != nil || change.Use+change.Remove != "") {
		return nil, err
	}

	// Dead members are asked too: a running member looks dead if its gossip cannot be decrypted.
	others := c.otherMembers(func(m Member) bool { return m.Status != Left })
	id := cmp.Or(change.Use, change.Remove)
	changeLocal := true

	// Installing a key is always safe. Before a key is used or removed, check the keyrings of all members.
	if id != "" && c.Peer != nil {
		rings := append(c.sendKeyChange(ctx, others, KeyChange{}), c.Keys())
		if err := checkKeyChange(rings, c.Voters(), id, change.Remove != ""); err != nil {
			return nil, err
		}

		// A member that lacks the key has nothing to remove, and would answer the change with an error.
		for _, ring := range rings {
			if !slices.Contains(ring.IDs, id) {
				done = append(done, ring)
				changeLocal = changeLocal && ring.Node != c.Members.cfg.Name
				others = slices.DeleteFunc(others, func(m Member) bool { return m.Name == ring.Node })
			}
		}
	}

	// Change the other members first, and this node last.
	done = append(done, c.sendKeyChange(ctx, others, change)...)
	if changeLocal {
		if err := c.Members.ChangeKeys(change); err != nil {
			return nil, err
		}
		done = append(done, c.Keys())
	}
	return done, nil
}

// checkKeyChange returns an error unless it is safe, given the members' keyrings, to make key id primary or, if remove
// is set, to remove it.
func checkKeyChange(rings []NodeKeys, voters []string, id string, remove bool) error {
	var unreachable, lacking, encrypting []string
	answered := 0
	for _, ring := range rings {
		switch i := slices.Index(ring.IDs, id); {
		case ring.Err != nil:
			unreachable = append(unreachable, fmt.Sprintf("%s does not answer: %s", ring.Node, ring.Err))
			continue
		case i < 0:
			lacking = append(lacking, ring.Node+" lacks it")
		case i == 0:
			encrypting = append(encrypting, ring.Node+" encrypts with it")
		}
		answered++
	}

	// Every voter must have been asked. rings covers only the members that this node knows, and a node that started
	// during a partition may not know all voters.
	for _, name := range voters {
		if !slices.ContainsFunc(rings, func(r NodeKeys) bool { return r.Node == name }) {
			unreachable = append(unreachable, name+" is a voter and missing")
		}
	}

	switch {
	case len(lacking) == answered:
		return ErrUnknownKey
	case remove && len(encrypting) > 0:
		return withReasons(ErrPrimaryKey, encrypting)
	case remove:
		return withReasons(ErrKeysUnchanged, unreachable)
	}
	return withReasons(ErrKeysUnchanged, append(lacking, unreachable...))
}

// keyShareInterval is how often ShareKeys checks the members' keys. It is longer than a key change takes to reach all
// nodes, so that two successive checks do not both see the same unfinished change.
const keyShareInterval = callTimeout + time.Second

// keySyncPeriod identifies a period in which a member stays alive and this node's keyring stays the same.
// [Council.ShareKeys] syncs a member's keys once per period.
type keySyncPeriod struct {
	since  time.Time // when the member became alive
	epoch  uint64    // changes when the member restarts
	keyIDs string    // the sorted ids of this node's keys
}

// ShareKeys sends members the gossip keys that were installed while they were down or partitioned. It runs until ctx
// ends. A member that has all keys is not asked again until it rejoins or this node's keys change.
func (c *Council) ShareKeys(ctx context.Context) {
	t := time.NewTicker(keyShareInterval)
	defer t.Stop()

	synced := map[string]keySyncPeriod{} // members that need no more keys
	lacked := map[string][]string{}      // ids of the keys that each member lacked at the previous check
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}

		own := c.Keys().IDs
		if len(own) == 0 || c.Members.cfg.FixedKeys {
			continue
		}
		ring := strings.Join(slices.Sorted(slices.Values(own)), " ")
		for _, m := range c.otherMembers(func(m Member) bool { return m.Status == Alive }) {
			period := keySyncPeriod{m.Since, m.Meta.Epoch, ring}
			if synced[m.Name] == period {
				continue
			}
			theirs := c.sendKeyChange(ctx, []Member{m}, KeyChange{})[0]
			if theirs.Err != nil {
				continue
			}

			// Send only keys that the member also lacked at the previous check. A key that has just disappeared may be
			// in the process of being removed from all nodes, and sending it would undo that.
			lacks := slices.DeleteFunc(slices.Clone(own), func(id string) bool {
				return slices.Contains(theirs.IDs, id)
			})
			stillLacks := slices.DeleteFunc(slices.Clone(lacks), func(id string) bool {
				return !slices.Contains(lacked[m.Name], id)
			})
			lacked[m.Name] = lacks
			if len(lacks) == 0 || len(stillLacks) > 0 && c.installMissingKeys(ctx, m, stillLacks) {
				synced[m.Name] = period
			}
		}
	}
}

// installMissingKeys installs keys on a member that lacks them, and reports whether no call failed. It installs only
// keys that a majority of the voters has, because any other key may have been removed while this node was down.
func (c *Council) installMissingKeys(ctx context.Context, to Member, ids []string) (done bool) {
	voters := c.Voters()
	rings := append(c.sendKeyChange(ctx, c.otherMembers(func(m Member) bool {
		return m.Status == Alive && slices.Contains(voters, m.Name)
	}), KeyChange{}), c.Keys())

	done = true
	for _, id := range ids {
		have := 0
		for _, ring := range rings {
			if slices.Contains(voters, ring.Node) && slices.Contains(ring.IDs, id) {
				have++
			}
		}
		key := c.Members.keyToShare(id)
		if have <= len(voters)/2 || key == nil {
			continue
		}

		if given := c.sendKeyChange(ctx, []Member{to}, KeyChange{Install: key})[0]; given.Err != nil {
			done = false
			continue
		}
		c.Logger.Info("a returning node has received a gossip key", "node", to.Name, "key", id)
	}
	return done
}
