package revocation

import (
	"slices"
	"sync"
)

// This file writes shared attachment values: those that many names have, and that are stored once under a tag. See
// attachment.go for the format.

// canShare reports whether value is, or may become, the one value that a.Group stores under tag for many names.
func (a *attacher) canShare(value string, tag int64) bool {
	if len(value) > maxSharedValueBytes || a.Group == "" {
		return false
	}

	// If a value is stored under the tag already, only the same value can use it. Look in the namespaces of all
	// issuers, because a later [Lookup] may search them all and must not find two values.
	var issuers []string
	if p := a.snapshot.policy; !p.Together {
		issuers = append(p.IssuerNames(), a.issuer)
	}
	if existing := a.sharedValue(a.Group, issuers, tag, nil); existing.head != 0 {
		return existing.Found && string(existing.Value) == value
	}

	// The tag is free in the table. Reserve it, if the value is likely to recur.
	ns := a.namespace(a.Group)
	id := ns.hash(Value{kind: KindString, s: value}).Hi ^ uint64(ns.issuerHash)
	return a.table.sharedCandidates.reserveTag(ns.nameHash.Lo, id, tag, value == a.Usual, a.wall)
}

// tagOf returns the tag of value: the number under which it would be stored once for many names. It is a keyed hash, so
// all nodes choose the same one.
func (a *attacher) tagOf(value string) int64 {
	return int64(namespaceOf(&a.partHashStates[a.snapshot.ring.primary&1], value).nameHash.Lo % tagCount)
}

// addSharedValue adds the parts that store value under tag in the group, until at least the Unix second until.
func (a *attacher) addSharedValue(value string, tag int64, until uint32) {
	ns := a.namespace(a.Group)
	head := int64(ns.hash(Value{kind: KindString, s: value}).Hi>>1 | 1)
	until = a.roundUpExpiry(until)
	a.addPieces(&ns, pathSharedValue.to(uint64(tag)), head, value, until, false)
	a.addPart(&ns, pathTagCollision.to(uint64(tag)), -head, until, false)
	a.addPart(&ns, pathSharedValue.to(uint64(tag)), head, until, false)
}

// addGroupDefault adds the parts that make a.Usual the default value of the group. It adds none if that value cannot be
// shared.
func (a *attacher) addGroupDefault(until uint32) {
	tag := a.tagOf(a.Usual)
	if !a.canShare(a.Usual, tag) {
		return
	}

	ns := a.namespace(a.Group)
	existing := a.storedValue(a.Group, pathGroupDefault)
	head := existing.head
	if head == 0 || head%(1<<versionSaltBits) != tag {
		head = max(a.wall, existing.Stamp+1)<<versionSaltBits | tag
	}
	a.addSharedValue(a.Usual, tag, max(until, max(existing.ExpiresAt, 1)-1))
	a.addPart(&ns, pathGroupDefault, head, a.roundUpExpiry(until), false)
}

// roundUpExpiry rounds the expiry of a shared part up to the next hour, so that few revocations have to rewrite the
// part.
func (a *attacher) roundUpExpiry(until uint32) uint32 {
	const hour = 3600
	return max(until, min(until-until%hour+hour,
		ceilSeconds(a.wall+ceilingForFlags(a.table.newRecordFlags()).Milliseconds())))
}

// tagDenies encodes tag in each deny of the plan, by moving its time back to the latest millisecond that equals tag
// modulo tagCount. A join keeps one of two times unchanged, so the tag survives merging.
func (p *Plan) tagDenies(tag int64) {
	for i := range p.Revocations {
		if r := &p.Revocations[i]; r.Class == ClassDeny && r.Value >= tagCount {
			r.Value -= (r.Value - tag) % tagCount
			r.tagged = true
		}
	}
}

// lastShared remembers the last write of an attachment value that many names share, if all its parts were in the table
// already. Most writes store the same value under another name, and can then skip the lookups.
type lastShared struct {
	snapshot                           *snapshot  // the entry is valid only under this snapshot
	group, issuer, value, defaultValue string     // a write must have the same ones to use the entry
	tag                                int64      // the number under which value is stored
	cachedAt                           int64      // when the entry was made, in Unix milliseconds
	headPart                           Revocation // the part that is written last, so its presence implies the others
}

// lastSharedTTL is how long a lastShared entry is valid, in milliseconds.
const lastSharedTTL = 100

// reuseLastShared is the fast path for a new deny with the value in table.lastShared, and reports whether it applied.
// Of the value's parts it adds only the last one, so that the write still waits until the value is durable.
func (a *attacher) reuseLastShared(plan *Plan, until uint32) bool {
	l := a.table.lastShared.Load()
	if l == nil || l.snapshot != a.snapshot ||
		a.wall < l.cachedAt || a.wall > l.cachedAt+lastSharedTTL || l.headPart.ExpiresAt < until ||
		l.group != a.Group || l.issuer != a.issuer || l.value != a.Value || l.defaultValue != a.Usual ||
		a.Extend || a.Provisional || a.attachedTo.Class != ClassDeny {
		return false
	}

	a.parts = append(make([]Revocation, 0, 1+len(plan.Revocations)), l.headPart)
	a.parts[0].Match = a.attachedTo.Match
	plan.tagDenies(l.tag)
	return true
}

// updateLastShared maintains the cache table.lastShared after a shared value has been planned. If one of the planned
// parts is not stored yet, it clears the cache. Otherwise it caches this write, provided that withDefault is set: the
// write has planned the group's default value too.
func (a *attacher) updateLastShared(tag int64, withDefault bool) {
	for i := range a.parts {
		r := a.table.Record(a.parts[i])
		existing, dot, _ := a.table.Held(r, int64(a.now)*1000)
		if dot == 0 || existing.Value != r.Value || !Covers(existing, r) {
			a.table.lastShared.Store(nil) // the group's default value may be changing
			return
		}
	}

	if withDefault {
		ns := a.namespace(a.Group)
		at := ns.fingerprint(pathSharedValue.to(uint64(tag)))
		head := a.parts[slices.IndexFunc(a.parts, func(r Revocation) bool { return r.part.fingerprint == at })]
		head.Match = Match{}
		a.table.lastShared.Store(&lastShared{a.snapshot, a.Group, a.issuer, a.Value, a.Usual, tag, a.wall, head})
	}
}

// sharedCandidates decides which attachment values are stored once and shared. It remembers them until the table has
// them, so that two concurrent writes do not give one tag to two values.
type sharedCandidates struct {
	mu     sync.Mutex
	groups [64]struct { // indexed by a hash of the group
		last     uint64      // hash of the value in the last write
		admitted [8]struct { // the values that have reserved a tag
			id  uint64 // hash of the value
			tag int64  // the tag that it has reserved
			at  int64  // when the value was last admitted, in Unix milliseconds
		}
	}
}

// tagReservationMillis is how long an admitted value reserves its tag, in milliseconds. It is longer than any write
// takes.
const tagReservationMillis = 60_000

// reserveTag reports whether the value with the hash id may be shared. It must have been written twice in a row, or the
// caller must know that it recurs, and its tag must be free.
func (s *sharedCandidates) reserveTag(group, id uint64, tag int64, recurs bool, now int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	g := &s.groups[group%uint64(len(s.groups))]
	eligible := recurs || g.last == id
	g.last = id

	// Look for the value's own reservation, an expired one to reuse, and another value with the same tag.
	free := -1
	for i, c := range g.admitted {
		switch {
		case c.id == id:
			g.admitted[i].at = now
			return true
		case now-c.at >= tagReservationMillis:
			free = i
		case c.tag == tag:
			eligible = false
		}
	}
	if !eligible || free < 0 {
		return false
	}

	c := &g.admitted[free]
	c.id = id
	c.tag = tag
	c.at = now
	return true
}
