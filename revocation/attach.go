package revocation

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sync"
)

// An attachment is cut into parts of 8 bytes. The parts are encrypted with its name, and a head names the version that
// counts. A value that many names have is stored once, and the deny says by its time which value that is. docs/adr/0018
// has the reasons, and attached.go the reading.

// Attachment is a value that is stored with a revocation, and read by its name with [Table.Attached].
//
// With a deny, the latest write counts, and the value lasts as long as the deny. With a cutoff, the value of the
// highest cutoff counts. The two kinds have separate names.
type Attachment struct {
	Name  string
	Value string // at most [MaxAttachment] bytes

	// With a deny:
	Group  string // the same for names that often have the same value; empty: the value is not shared
	Usual  string // the value for denies of the group that have none; empty: as before
	Extend bool   // the value that is held stays, and lasts as long as the deny

	// With a cutoff:
	Until int64 // the end of the value in Unix milliseconds; 0: as long as a token can live
}

// MaxAttachment is the largest size of a value in bytes. It leaves room for a few bytes beside 4 KiB.
const MaxAttachment = 4<<10 + 8

// maxShared is the largest size of a value that is stored once for many names.
const maxShared = 256

// classData is the class of the parts of attachments. To other releases it is unknown, so they join by the larger value
// and allow all 64 bits.
const classData Class = 128

// flagTagged is set in a deny whose time, modulo tags, is the tag of a shared value.
const (
	flagTagged = 1 << 14
	tags       = 1000
)

func (r *Record) tagged() bool { return r.Class == ClassDeny && r.Flags&flagTagged != 0 }

// The roots of paths within a drawer. They are part of the format on disk.
const (
	pathOwn    path = 101 + iota // the head of the value of a deny
	pathTime                     // the head of the value of a cutoff
	pathShared                   // leads to a tag: the head of a shared value
	pathRival                    // leads to a tag: the same head, negated. Two values with one tag make the two differ
	pathUsual                    // a stamp, and the tag of the usual value
)

// A head has a stamp in milliseconds, and below it so many bits that tell versions with one stamp apart.
const versionBits = 21

// drawer is the place of the parts for one name or group, one issuer and one key.
type drawer struct {
	name  prefix
	base  Fingerprint
	space path // stands for the issuer
}

func drawerOf(start *sip, name string) (d drawer) {
	p := start.behind()
	d.name = p.with(&Value{kind: KindString, s: name})
	d.base = d.name.sum()
	return d
}

// of returns the drawer of the writers that are limited to an issuer. They cannot replace the values of others.
func (d drawer) of(issuer string) drawer {
	if issuer != "" {
		d.space = path(d.hash(Value{kind: KindString, s: issuer}).Lo)
	}
	return d
}

func (d *drawer) hash(v Value) Fingerprint {
	s := d.name.last(&v)
	return s.fingerprint()
}

func (d *drawer) at(to path) Fingerprint {
	return Fingerprint{d.base.Hi ^ uint64(to^d.space), d.base.Lo}
}

// mask returns the key stream for a piece.
func (d *drawer) mask(piece path) uint64 { return d.hash(Int(int64(piece ^ d.space))).Hi }

// A version begins with the length of its value and a checksum, each of two bytes.
const versionHeader = 4

func checksum(value []byte) uint16 { return uint16(crc32.ChecksumIEEE(value)) }

// attacher adds the parts of an attachment to a plan.
type attacher struct {
	*Attachment
	attachedReader
	starts [2]sip
	issuer string
	main   *Revocation
	wall   int64
	parts  []Revocation
}

// attach puts the parts of a request's attachment in front of a plan.
func (t *Table) attach(plan *Plan, r *Request, wall, now int64) error {
	main := plan.Main()
	v := t.view.Load()
	a := attacher{Attachment: r.Attachment, attachedReader: t.attachedReader(v, now), main: &main, wall: wall}
	if v.parts != nil {
		a.starts = v.parts.starts
	} else {
		a.starts = v.ring.starts(partShape.Names)
	}
	if _, limited := r.Within.Get("iss"); limited && !v.policy.Together {
		iss, _ := main.Match.Get("iss")
		a.issuer = iss.s
	}
	switch {
	case a.Name == "" || len(a.Value) > MaxAttachment || len(a.Usual) > maxShared:
		const limit = "a name, a value of at most 4 KiB, and a usual value of at most 256 bytes"
		return &FieldError{Field: "attachment", Kind: "out_of_range", Limit: limit}
	case r.Action != Revoke || r.Below != nil:
		return &FieldError{Field: "attachment", Kind: "not_allowed", Limit: "only with a deny or a cutoff"}
	case r.IssuedBefore != 0:
		a.withCutoff(r.IssuedBefore, max(wall, now)+v.policy.maxTokenLifetime(main.Match).Milliseconds())
	default:
		a.withDeny(plan, now)
	}
	plan.Revocations = append(a.parts, plan.Revocations...)
	return nil
}

// outlast returns the end of a cutoff that lasts at least as long as its attachment.
func (p *Policy) outlast(r *Request, now clocks) int64 {
	lifetime := p.maxTokenLifetime(r.Match)
	for _, m := range r.Also {
		lifetime = max(lifetime, p.maxTokenLifetime(m))
	}
	if r.Attachment.Until == 0 {
		return max(r.ExpiresAt, r.IssuedBefore+lifetime.Milliseconds(), now.from(lifetime))
	}
	return max(r.ExpiresAt, r.IssuedBefore+lifetime.Milliseconds(), r.Attachment.Until)
}

func (a *attacher) drawer(name string) drawer {
	return drawerOf(&a.starts[a.view.ring.primary&1], name).of(a.issuer)
}

func (a *attacher) held(name string, head path) Attached {
	return a.latest(name, []string{a.issuer}, head, nil)
}

func (a *attacher) withCutoff(cutoff, natural int64) {
	d, held, until := a.drawer(a.Name), a.held(a.Name, pathTime), seconds(natural)
	if a.Until != 0 {
		until = seconds(a.Until)
	}
	// Half of the versions are left for other texts of the same time.
	value, salt := a.Value, int64(d.hash(Value{kind: KindString, s: a.Value}).Hi>>1)
	head := cutoff<<versionBits | salt%(1<<(versionBits-1))
	switch {
	case held.Found && (held.Stamp > cutoff || string(held.Value) == value):
		value, head = string(held.Value), held.head
	case held.Stamp == cutoff:
		head = held.head + 1 + salt%(1<<12)
	}
	until = max(until, held.ExpiresAt)
	// The pieces last as long as the cutoff, because a lower cutoff on another node can prolong the head.
	a.addPieces(&d, pathTime, head, value, max(until, a.main.ExpiresAt), true)
	a.add(&d, pathTime, head, until, true)
}

func (a *attacher) withDeny(plan *Plan, now int64) {
	var deny Record // that the table holds
	for _, f := range a.table.places(a.main, now) {
		if r, ok := a.table.Get(f, now); ok && (deny.Class == 0 || r.Value < deny.Value) {
			deny = r
		}
	}
	until := max(a.main.ExpiresAt, deny.ExpiresAt)
	tagged := deny.tagged()
	own, value := a.held(a.Name, pathOwn), a.Value
	if own.head == 0 && deny.Class == 0 && a.asBefore(plan, until) {
		return
	}
	if a.Usual != "" && deny.Class == 0 {
		a.addUsual(until)
	}
	switch {
	case a.Extend && own.Found:
		value = string(own.Value)
	case a.Extend:
		if shared := a.shared(a.Group, []string{a.issuer}, deny.Value%tags, nil); tagged && shared.Found {
			a.addShared(string(shared.Value), deny.Value%tags, until)
		}
		return
	case own.head == 0 && a.main.Class == ClassDeny:
		tag := a.tagOf(value)
		if (deny.Class == 0 || tagged && deny.Value%tags == tag) && a.shares(value, tag) {
			a.addShared(value, tag, until)
			plan.tag(tag)
			a.remember(tag, deny.Class == 0)
			return
		}
	}
	d, head := a.drawer(a.Name), own.head
	if !own.Found || string(own.Value) != value {
		salt := d.hash(Value{kind: KindString, s: value}).Hi % (1 << versionBits)
		head = max(a.wall, own.Stamp+1)<<versionBits | int64(salt)
	}
	until = max(until, own.ExpiresAt)
	a.addPieces(&d, pathOwn, head, value, until, true)
	a.add(&d, pathOwn, head, until, true)
}

// lastShared is a write whose shared parts were all in the table. Most writes repeat it, with another name.
type lastShared struct {
	view                        *view
	group, issuer, value, usual string
	tag, at                     int64
	head                        Revocation // the part that was written last; it stands for all of them
}

// lastSharedFor is how long, in milliseconds, writes rely on an earlier one.
const lastSharedFor = 100

// remember lets the next writes rely on this one, if the table has all its parts.
func (a *attacher) remember(tag int64, withUsual bool) {
	for i := range a.parts {
		r := a.table.Record(a.parts[i])
		if held, dot, _ := a.table.Held(r, int64(a.now)*1000); dot == 0 || held.Value != r.Value || !Covers(held, r) {
			a.table.lastShared.Store(nil) // the usual value may be changing
			return
		}
	}
	if withUsual {
		d := a.drawer(a.Group)
		at := d.at(pathShared.to(uint64(tag)))
		head := a.parts[slices.IndexFunc(a.parts, func(r Revocation) bool { return r.part.place == at })]
		head.Match = Match{}
		a.table.lastShared.Store(&lastShared{a.view, a.Group, a.issuer, a.Value, a.Usual, tag, a.wall, head})
	}
}

// asBefore plans a new deny like the last one, if they have the same value. The write still waits for the head.
func (a *attacher) asBefore(plan *Plan, until uint32) bool {
	l := a.table.lastShared.Load()
	if l == nil || l.view != a.view || a.wall < l.at || a.wall > l.at+lastSharedFor || l.head.ExpiresAt < until ||
		l.group != a.Group || l.issuer != a.issuer || l.value != a.Value || l.usual != a.Usual ||
		a.Extend || a.main.Class != ClassDeny {
		return false
	}
	a.parts = append(make([]Revocation, 0, 1+len(plan.Revocations)), l.head)
	a.parts[0].Match = a.main.Match
	plan.tag(l.tag)
	return true
}

// places returns the fingerprints of a revocation under the keys that may have it.
func (t *Table) places(r *Revocation, now int64) []Fingerprint {
	list := append(make([]Fingerprint, 0, 2), t.Record(*r).Fingerprint)
	if twin, ok := t.Twin(*r, now); ok {
		list = append(list, twin.Fingerprint)
	}
	return list
}

// tag dates the denies of a plan back to the last time that ends with a tag. A join keeps the earlier time whole.
func (p *Plan) tag(tag int64) {
	for i := range p.Revocations {
		if r := &p.Revocations[i]; r.Class == ClassDeny && r.Value >= tags {
			r.Value, r.tagged = r.Value-(r.Value-tag)%tags, true
		}
	}
}

func (a *attacher) tagOf(value string) int64 {
	return int64(drawerOf(&a.starts[a.view.ring.primary&1], value).base.Lo % tags)
}

// shares reports whether a value is, or may become, the shared value of its tag.
func (a *attacher) shares(value string, tag int64) bool {
	if len(value) > maxShared || a.Group == "" {
		return false
	}
	var issuers []string // a reader may look at the tags of all of them
	if p := a.view.policy; !p.Together {
		issuers = append(p.IssuerNames(), a.issuer)
	}
	if held := a.shared(a.Group, issuers, tag, nil); held.head != 0 {
		return held.Found && string(held.Value) == value
	}
	d := a.drawer(a.Group)
	id := d.hash(Value{kind: KindString, s: value}).Hi ^ uint64(d.space)
	return a.table.newcomers.admit(d.base.Lo, id, tag, value == a.Usual, a.wall)
}

// rounded returns the end of a part that many revocations share. Few of them then write it again.
func (a *attacher) rounded(until uint32) uint32 {
	const hour = 3600
	return max(until, min(until-until%hour+hour, seconds(a.wall+MaxCeiling.Milliseconds())))
}

func (a *attacher) addShared(value string, tag int64, until uint32) {
	d := a.drawer(a.Group)
	head := int64(d.hash(Value{kind: KindString, s: value}).Hi>>1 | 1)
	until = a.rounded(until)
	a.addPieces(&d, pathShared.to(uint64(tag)), head, value, until, false)
	a.add(&d, pathRival.to(uint64(tag)), -head, until, false)
	a.add(&d, pathShared.to(uint64(tag)), head, until, false)
}

func (a *attacher) addUsual(until uint32) {
	tag := a.tagOf(a.Usual)
	if !a.shares(a.Usual, tag) {
		return
	}
	d, held := a.drawer(a.Group), a.held(a.Group, pathUsual)
	head := held.head
	if head == 0 || head%(1<<versionBits) != tag {
		head = max(a.wall, held.Stamp+1)<<versionBits | tag
	}
	a.addShared(a.Usual, tag, max(until, max(held.ExpiresAt, 1)-1))
	a.add(&d, pathUsual, head, a.rounded(until), false)
}

// addPieces adds the parts that hold one version of a value.
func (a *attacher) addPieces(d *drawer, of path, head int64, value string, until uint32, own bool) {
	b := make([]byte, (versionHeader+len(value)+7)/8*8)
	copy(b[versionHeader:], value)
	binary.BigEndian.PutUint16(b, uint16(len(value)))
	binary.BigEndian.PutUint16(b[2:], checksum(b[versionHeader:][:len(value)]))
	for i := range len(b) / 8 {
		at := of.to(uint64(head)).to(uint64(i))
		a.add(d, at, int64(binary.BigEndian.Uint64(b[8*i:])^d.mask(at)), until, own)
	}
}

func (a *attacher) add(d *drawer, at path, value int64, until uint32, own bool) {
	f := d.at(at)
	if !own && slices.ContainsFunc(a.parts, func(r Revocation) bool { return r.part.place == f }) {
		return // the value is the usual one too
	}
	a.parts = append(a.parts, Revocation{
		Match: a.main.Match, Shape: partShape, Class: classData, Value: value, ExpiresAt: until,
		part: part{path: at, extra: own, place: f},
	})
}

// HoldsValue reports whether a revocation is a part of an attachment that has a value of its own.
func (r *Revocation) HoldsValue() bool { return r.Class == classData && r.part.extra }

// newcomers decides which values become shared. It remembers them until the table has them, so that two writes under
// way do not give one tag to two values.
type newcomers struct {
	mu     sync.Mutex
	groups [64]struct { // by a hash
		last     uint64 // the value of the last write
		admitted [8]struct {
			id      uint64
			tag, at int64
		}
	}
}

// newcomerFor is how long a value keeps its place, in milliseconds. No write takes as long.
const newcomerFor = 60_000

// admit accepts a value that comes twice in a row, or is certain to come again.
func (n *newcomers) admit(group, id uint64, tag int64, certain bool, now int64) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	g := &n.groups[group%uint64(len(n.groups))]
	certain, g.last = certain || g.last == id, id
	free := -1
	for i, c := range g.admitted {
		switch {
		case c.id == id:
			g.admitted[i].at = now
			return true
		case now-c.at >= newcomerFor:
			free = i
		case c.tag == tag:
			certain = false
		}
	}
	if !certain || free < 0 {
		return false
	}
	c := &g.admitted[free]
	c.id, c.tag, c.at = id, tag, now
	return true
}
