package revocation

import (
	"encoding/binary"
	"slices"
)

// attach prepends the records that store r.Attachment to plan.
func (t *Table) attach(plan *Plan, r *Request, wall, now int64) error {
	main := plan.Main()
	v := t.snapshot.Load()
	a := attacher{Attachment: r.Attachment, attachmentReader: t.attachmentReader(v, now), attachedTo: &main, wall: wall}
	a.forWrite = true
	if v.partShape != nil {
		a.partHashStates = v.partShape.statesAfterNames
	} else {
		a.partHashStates = v.ring.statesAfterNames(partShape.Names)
	}

	if _, limited := r.Within.Get("iss"); limited && !v.policy.Together {
		iss, _ := main.Match.Get("iss")
		a.issuer = iss.s
	}

	switch {
	case a.Name == "" || len(a.Value) > MaxAttachment || len(a.Usual) > maxSharedValueBytes:
		const limit = "a name, a value of at most 4 KiB, and a usual value of at most 256 bytes"
		return &FieldError{Field: "attachment", Kind: "out_of_range", Limit: limit}
	case r.Action != Revoke || r.Below != nil:
		return &FieldError{Field: "attachment", Kind: "not_allowed", Limit: "only with a deny or a cutoff"}
	case r.IssuedBefore != 0 && a.Provisional:
		a.attachToCutoff(r.IssuedBefore, wall/1000*1000)
	case r.IssuedBefore != 0 && r.Endless:
		a.attachToCutoff(r.IssuedBefore, r.ExpiresAt)
	case r.IssuedBefore != 0:
		a.attachToCutoff(r.IssuedBefore, max(wall, now)+v.policy.maxTokenLifetime(main.Match).Milliseconds())
	default:
		a.attachToDeny(plan, now)
	}

	plan.Revocations = append(a.parts, plan.Revocations...)
	return nil
}

// attacher adds the records that store an attachment to a plan.
type attacher struct {
	*Attachment
	attachmentReader
	partHashStates [2]sip       // initial hash state of partShape, for each slot of the key ring
	issuer         string       // the issuer to which the writer's credential is scoped, or empty
	attachedTo     *Revocation  // the deny or cutoff that the value is attached to
	wall           int64        // the wall clock, in Unix milliseconds
	parts          []Revocation // the result so far, in writing order
}

// attachToCutoff adds the parts that store the value with a cutoff. They expire at a.Until or, if that is not set, at
// defaultExpiry. All these times are Unix milliseconds.
func (a *attacher) attachToCutoff(cutoff, defaultExpiry int64) {
	ns := a.namespace(a.Name)
	existing := a.storedValue(a.Name, pathCutoffValue)
	until := ceilSeconds(defaultExpiry)
	if a.Until != 0 {
		until = ceilSeconds(a.Until)
	}

	// The version number (head) is the cutoff, followed by a hash of the value. Take that hash from the lower half of
	// its range, so that a later value with the same cutoff can get a higher number.
	value := a.Value
	salt := int64(ns.hash(Value{kind: KindString, s: a.Value}).Hi >> 1)
	head := cutoff<<versionSaltBits | salt%(1<<(versionSaltBits-1))
	switch {
	case existing.Found && (existing.Stamp > cutoff || string(existing.Value) == value):
		// The stored value has a higher cutoff or is the same. It stays, and only its expiry may change.
		value = string(existing.Value)
		head = existing.head
	case existing.Stamp == cutoff:
		head = existing.head + 1 + salt%(1<<12) // replace another value for the same cutoff
	}
	until = max(until, existing.ExpiresAt)

	// The value's pieces last as long as the cutoff itself. Another node that writes a lower cutoff can extend the TTL
	// of the head, the record that points to them, and the head must not outlive them.
	a.addPieces(&ns, pathCutoffValue, head, value, max(until, a.attachedTo.ExpiresAt), true)
	a.addPart(&ns, pathCutoffValue, head, until, true)
}

// attachToDeny adds the parts that store the value with a deny. If the value can be stored once for many names, it
// makes the denies in plan refer to it by its tag. Otherwise it stores the value under the name itself.
func (a *attacher) attachToDeny(plan *Plan, now int64) {
	var deny Record // the stored deny, or zero; of those under two fingerprint keys, the earlier one
	for _, f := range a.table.possibleFingerprints(a.attachedTo, now) {
		if r, ok := a.table.Get(f, now); ok && (deny.Class == 0 || r.Value < deny.Value) {
			deny = r
		}
	}
	until := max(a.attachedTo.ExpiresAt, deny.statedExpiry())
	tagged := deny.tagged()
	own := a.storedValue(a.Name, pathDenyValue)
	value := a.Value

	// Only the first deny of a name may take the fast path, or change the group's default.
	if own.head == 0 && deny.Class == 0 && a.reuseLastShared(plan, until) {
		return
	}
	if a.Usual != "" && deny.Class == 0 {
		a.addGroupDefault(until)
	}

	switch {
	case a.Extend && own.Found:
		value = string(own.Value)
	case a.Extend: // the name has no value of its own, so extend the shared one, if any
		shared := a.sharedValue(a.Group, []string{a.issuer}, deny.Value%tagCount, nil)
		if tagged && shared.Found {
			a.addSharedValue(string(shared.Value), deny.Value%tagCount, until)
		}
		return
	case own.head == 0 && a.attachedTo.Class == ClassDeny:
		// A merge keeps the time of the earlier deny, and with it the tag, so a stored deny must have this tag already.
		tag := a.tagOf(value)
		if (deny.Class == 0 || tagged && deny.Value%tagCount == tag) && a.canShare(value, tag) {
			a.addSharedValue(value, tag, until)
			plan.tagDenies(tag)
			a.updateLastShared(tag, deny.Class == 0)
			return
		}
	}

	// Store the value under the name itself. A changed value gets a higher version number (head) than the stored one.
	ns := a.namespace(a.Name)
	head := own.head
	if !own.Found || string(own.Value) != value {
		salt := ns.hash(Value{kind: KindString, s: value}).Hi % (1 << versionSaltBits)
		head = max(a.wall, own.Stamp+1)<<versionSaltBits | int64(salt)
	}
	until = max(until, own.ExpiresAt)
	a.addPieces(&ns, pathDenyValue, head, value, until, true)
	a.addPart(&ns, pathDenyValue, head, until, true)
}

// attachmentExpiry returns the expiry for a cutoff, in Unix milliseconds, such that it lasts at least as long as its
// attachment.
func (p *Policy) attachmentExpiry(r *Request, now clocks) int64 {
	lifetime := p.maxTokenLifetime(r.Match)
	for _, m := range r.Also {
		lifetime = max(lifetime, p.maxTokenLifetime(m))
	}
	if r.Attachment.Until == 0 {
		return max(r.ExpiresAt, r.IssuedBefore+lifetime.Milliseconds(), now.deadlineAfter(lifetime))
	}
	return max(r.ExpiresAt, r.IssuedBefore+lifetime.Milliseconds(), r.Attachment.Until)
}

// namespace returns the namespace in which this writer stores a name or group, under the primary fingerprint key.
func (a *attacher) namespace(name string) namespace {
	return namespaceOf(&a.partHashStates[a.snapshot.ring.primary&1], name).forIssuer(a.issuer)
}

// storedValue returns the current value of name under the root path head. It searches only the namespaces of unscoped
// writers and of this writer's issuer.
func (a *attacher) storedValue(name string, head partPath) Attached {
	return a.currentValue(name, []string{a.issuer}, head, nil)
}

// possibleFingerprints returns the fingerprint of r under the primary key, and under the other key if that may have a
// record for r.
func (t *Table) possibleFingerprints(r *Revocation, now int64) []Fingerprint {
	list := append(make([]Fingerprint, 0, 2), t.Record(*r).Fingerprint)
	if twin, ok := t.twin(*r, now); ok {
		list = append(list, twin.Fingerprint)
	}
	return list
}

// addPieces adds the parts that hold one version of a value. own says that the value belongs to one name, and is not
// shared.
func (a *attacher) addPieces(ns *namespace, root partPath, head int64, value string, until uint32, own bool) {
	b := make([]byte, (valueHeaderSize+len(value)+7)/8*8)
	copy(b[valueHeaderSize:], value)
	binary.BigEndian.PutUint16(b, uint16(len(value)))
	binary.BigEndian.PutUint16(b[2:], checksum(b[valueHeaderSize:][:len(value)]))

	for i := range len(b) / 8 {
		at := root.to(uint64(head)).to(uint64(i))
		a.addPart(ns, at, int64(binary.BigEndian.Uint64(b[8*i:])^ns.keyStream(at)), until, own)
	}
}

// addPart adds one part with the given value, which expires at the Unix second until. own says that the attachment
// belongs to one name, and is not shared.
func (a *attacher) addPart(ns *namespace, at partPath, value int64, until uint32, own bool) {
	f := ns.fingerprint(at)
	if !own && slices.ContainsFunc(a.parts, func(r Revocation) bool { return r.part.fingerprint == f }) {
		return // added already, as the group's default value
	}
	a.parts = append(a.parts, Revocation{
		Match: a.attachedTo.Match, Shape: partShape, Class: classAttachment, Value: value, ExpiresAt: until,
		part: partRef{path: at, unboundedCount: own, fingerprint: f},
	})
}
