package revocation

import (
	"math"
	"math/bits"
	"slices"
)

// A join keeps one value for each key, so a record forgets which requests have made it. Parts remember that. A part is
// a record that belongs to another one, its parent. A check reads parts only after it has found the parent.
//
// All parts have one shape, that of a keep which fits no token. Earlier releases therefore store and forward parts, and
// judge by the parents alone. The value of a part is a time, and the later one wins. docs/adr/0015 has the reasons.

// partShape is the shape of all parts. It takes no place among the live shapes.
var (
	partShape   = Shape{Names: []string{"token.part"}, Compared: IAT, Keep: true}
	partShapeID = partShape.ID()
)

func (s *Shape) ofParts() bool {
	return s.Keep && len(s.KeepOf) == 0 && slices.Equal(s.Names, partShape.Names)
}

// IsPart reports whether a record says more about another record. The low half of its fingerprint is that of the base
// fingerprint of the tokens concerned: see [Names].
func (r Record) IsPart() bool { return r.Shape == partShapeID }

// path tells the parts of one parent apart. It is added by XOR to the high half of the fingerprint.
type path uint64

// The roots of paths. They and [path.to] are part of the format on disk.
const (
	// pathCutoffs is a set, for a cutoff. The numbers stand for lists of keeps, and the times are cutoffs.
	pathCutoffs path = 1 + iota
	// pathMember leads from a keep to the number of a list that has the keep. The time is the cutoff.
	pathMember
	// pathStamps is a set, for a rule that can be withdrawn. The times say when each number was last written.
	pathStamps
	// pathLifted leads to a number in pathStamps. The number counts only if its time is not before this one.
	pathLifted
	// pathMarker says that the shape has a record with the same other claims: see markers.go.
	pathMarker
	// pathBlock leads to the number of a block in a marker, and then to its stamp. The part ends with the block.
	pathBlock
)

// to returns the path that is one step longer.
func (p path) to(step uint64) path { return path(mix(mix(uint64(p)) + step)) }

// mix is a bijection in which each bit changes all others.
func mix(x uint64) uint64 {
	for _, odd := range [...]uint64{0xbf58476d1ce4e5b9, 0x94d049bb133111eb} {
		x = (x ^ x>>31) * odd
	}
	return x ^ x>>31
}

// A set holds numbers, each with a time. It is a tree of parts, because a check can only ask for keys that it knows.
// The first step is the count of the number's hexadecimal digits, and each digit is one more step. A part has the
// latest time of the numbers below it. The number 0 is a single part.
const (
	digitBits = 4
	maxDigits = 64 / digitBits
	idDigits  = 5
)

// idOf returns the number of a list of matches. Two lists have the same number with a chance of one in a million.
func idOf(list ...Match) uint64 {
	hashes := make([]uint64, len(list))
	for i, m := range list {
		hashes[i] = Key{}.start(m.Names()).hash(m.values()).Hi
	}
	slices.Sort(hashes)
	var h uint64
	for _, next := range slices.Compact(hashes) {
		h = mix(h ^ next)
	}
	const least = 1 << (digitBits * (idDigits - 1))
	return least + h%(least<<digitBits-least)
}

// part says where a [Revocation] that is a part belongs.
type part struct {
	of    Shape // of the parent
	class Class // of the parent
	path  path  // 0: the revocation is no part
	extra bool  // writers can give the parent any number of such parts

	place Fingerprint // of a part of an attachment, under the primary key
}

// IsPart reports whether a revocation only says more about another one of its plan.
func (r *Revocation) IsPart() bool { return r.part.path != 0 }

// Incidental reports whether a revocation is one of the few parts that its parent has however often it is written.
func (r *Revocation) Incidental() bool { return r.IsPart() && !r.part.extra }

// partAt returns a part of r that lasts as long as r does.
func (r *Revocation) partAt(at path, time int64, extra bool) Revocation {
	return Revocation{
		Match: r.Match, Shape: partShape, Class: ClassKeep, Value: time, ExpiresAt: r.ExpiresAt,
		part: part{of: r.Shape, class: r.Class.group(), path: at, extra: extra}, stored: r.stored,
	}
}

// appendNumber appends the parts that put a number into a set of r. The root comes last, so that a check sees the
// whole path or nothing.
func (r *Revocation) appendNumber(list []Revocation, set path, number uint64, time int64) []Revocation {
	digits := (bits.Len64(number) + digitBits - 1) / digitBits
	at, first := set.to(uint64(digits)), len(list)
	for list = append(list, r.partAt(at, time, digits > 0)); digits > 0; digits-- {
		at = at.to(number >> ((digits - 1) * digitBits) % (1 << digitBits))
		list = append(list, r.partAt(at, time, true))
	}
	slices.Reverse(list[first:])
	return list
}

// parent is the place of a record's parts under one key.
type parent struct {
	base  Fingerprint // the hash of the match
	tweak uint64      // the high half of the constant for shape and class
}

func (p parent) at(to path) Fingerprint {
	return Fingerprint{p.base.Hi ^ p.tweak ^ uint64(to), p.base.Lo}
}

// parents is the place of a record's parts under each key of the ring. It is zero for a slot without a key.
type parents [2]parent

// parentsOf returns the places of the parts of a record with these values.
func (v *view) parentsOf(starts *[2]sip, values []*Value, tweak Fingerprint) (list parents) {
	for slot := range list {
		if v.ring.keys[slot].key != (Key{}) {
			list[slot] = parent{starts[slot].hash(values), tweak.Hi}
		}
	}
	return list
}

// parents returns the places of the parts of a revocation, or of its parent if it is a part.
func (v *view) parents(r *Revocation) parents {
	of, class := r.Shape, r.Class.group()
	if r.IsPart() {
		of, class = r.part.of, r.part.class
	}
	if r.stored != nil {
		return r.stored.parents(of, class)
	}
	if s := v.find(of); s != nil { // spares two hashes
		for i := range s.classes {
			if s.classes[i].class == class {
				return v.parentsOf(&s.starts, r.Match.values(), s.classes[i].tweak)
			}
		}
	}
	starts := v.ring.starts(of.Names)
	return v.parentsOf(&starts, r.Match.values(), tweak(of, class))
}

// partRecord returns the record of a part.
func partRecord(r *Revocation, of parent, key uint8) Record {
	place := r.part.place
	if r.Class != classData {
		place = of.at(r.part.path)
	}
	return Record{
		Fingerprint: place, Value: r.Value, Shape: partShapeID, ExpiresAt: r.ExpiresAt, Class: r.Class,
		Flags: writtenFlags | uint16(key),
	}
}

// maxPartLookups limits the lookups for the parts of one record. It is enough for about 250 numbers.
const maxPartLookups = 1 << 14

// noPart is the time of a part that does not exist.
const noPart = -1

// partReader reads the parts of a record for a check.
type partReader struct {
	check   *Pending
	lookups int
	vague   bool // a part may or may not exist in the check's rest
}

// reader returns a partReader for a writer.
func (t *Table) reader(now int64) *partReader {
	return &partReader{check: &Pending{table: t, view: t.view.Load(), filter: t.store.Filter(), now: unixSeconds(now)}}
}

// tired reports whether the reader has given up, so that it may have missed parts.
func (r *partReader) tired() bool { return r.lookups > maxPartLookups }

// time returns the time of a part. A part that may exist has the latest possible time.
func (r *partReader) time(of parent, at path) int64 {
	p, f := r.check, of.at(at)
	if r.lookups++; p.view.parts == nil || of == (parent{}) || r.tired() || p.rest == nil && !p.filter.MayHave(f.Hi) {
		return noPart
	}
	switch held, holding := p.held(f, p.view.parts, ClassKeep); {
	case holding == Doubtful:
		r.vague = true
		return math.MaxInt64
	case held.Class == 0:
		return noPart
	default:
		return held.Value
	}
}

// lifted returns the time before which a number in pathStamps does not count, under any key.
func (r *partReader) lifted(of *parents, number uint64) int64 {
	at := pathLifted.to(number)
	return max(r.time(of[0], at), r.time(of[1], at))
}

// latest returns the latest time in a set.
func (r *partReader) latest(of parent, set path) (time int64) {
	time = noPart
	for digits := range uint64(maxDigits + 1) {
		time = max(time, r.time(of, set.to(digits)))
	}
	return time
}

// numbers walks over the numbers of a set whose times are not before a given one, from the largest down.
type numbers struct {
	of    parent
	since int64
	depth int
	paths [maxDigits + 1]path // from the root to the current part
	steps [maxDigits + 1]int8 // the step that was last taken from each of them
}

func numbersOf(of parent, set path, since int64) (n numbers) {
	n.of, n.since, n.paths[0], n.steps[0] = of, max(since, 0), set, maxDigits+1
	return n
}

// next returns the next number and its time. ok is false at the end.
func (n *numbers) next(r *partReader) (number uint64, time int64, ok bool) {
	for n.depth >= 0 && !r.tired() {
		if n.steps[n.depth]--; n.steps[n.depth] < 0 {
			n.depth--
			continue
		}
		at := n.paths[n.depth].to(uint64(n.steps[n.depth]))
		if time = r.time(n.of, at); time < n.since {
			continue
		}
		if n.depth < int(n.steps[0]) {
			n.depth++
			n.paths[n.depth], n.steps[n.depth] = at, 1<<digitBits
			continue
		}
		for _, digit := range n.steps[1 : n.depth+1] {
			number = number<<digitBits | uint64(digit)
		}
		return number, time, true
	}
	return 0, 0, false
}

// allLifted reports whether the stamps of a record have numbers, and none of them counts.
func (r *partReader) allLifted(of *parents, slot uint8) (all bool) {
	for n := numbersOf(of[slot], pathStamps, 0); ; all = true {
		number, time, ok := n.next(r)
		if !ok {
			return all && !r.tired()
		}
		if time >= r.lifted(of, number) && !r.vague { // a vague reader goes on, to ask all its questions at once
			return false
		}
	}
}

// addParts puts the parts of a plan's revocations before them. wall and now are the two clocks of [Table.Plan].
func (t *Table) addParts(plan *Plan, r *Request, wall, now int64) error {
	together := t.Policy().Together
	if !slices.ContainsFunc(plan.Revocations, func(rev Revocation) bool { return rev.needsParts(r, together) }) {
		return nil
	}
	reader := t.reader(now)
	stamp, err := reader.stamp(plan.Revocations, wall)
	if err != nil {
		return err
	}
	reader.warn(plan)
	var list []Revocation
	keeps := 0 // they come directly before their cutoff
	for i := range plan.Revocations {
		rev := &plan.Revocations[i]
		switch {
		case rev.Class == ClassKeep:
			keeps++
			continue
		case rev.shadow():
			list = reader.appendShadow(list, rev, r, stamp)
		case rev.Class == ClassIssuedBefore:
			list = reader.appendCutoff(list, rev, plan.Revocations[i-keeps:i])
		case rev.withdrawable():
			list = reader.appendStamp(list, rev, stamp)
		}
		list, keeps = reader.appendMarkers(list, rev, r.Within, wall), 0
	}
	plan.Revocations = append(list, plan.Revocations...)
	return nil
}

// needsParts is false for the revocations that are most frequent: those of one token or session.
func (r *Revocation) needsParts(of *Request, together bool) bool {
	return r.Class == ClassIssuedBefore || r.withdrawable() || markable(r.Shape.Names) ||
		len(of.Within.claims) > 0 || together && slices.Contains(r.Shape.Names, "iss")
}
