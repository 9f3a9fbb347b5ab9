package revocation

import (
	"encoding/binary"
	"slices"

	"github.com/revokd/revokd/ttlstore"
)

// Lookup is a query for an [Attachment].
type Lookup struct {
	Name, Group string    // as in the [Attachment] that was written
	Issuers     []string  // also read values written with credentials limited to these issuers
	Cutoff      bool      // the value was stored with an issued-before cutoff, not a deny
	Rule        Rule      // the deny that a check has found for the name; locates a shared value
	Buffer      []byte    // memory for the value; may be nil
	Last        *LastRead // cache for a series of lookups; may be nil
}

// LastRead caches the attachment value that the last [Lookup] found, if many names share it: the next lookup will most
// likely find the same value under another name. Its zero value is ready for use. Only one lookup at a time may use it,
// and the next one may overwrite [Attached.Value].
type LastRead struct {
	snapshot     *snapshot // the table's snapshot at the time of the read; nil if nothing is cached
	issuers      []string  // Lookup.Issuers of the lookup that found the value
	group, value []byte    // the group of that lookup, and the value
	tag, head    int64     // the value's number within its group, and its version number
	namespace    namespace // where the value is stored
}

// Attached is the value that a [Lookup] has found attached to a revocation, or the reason why it found none.
type Attached struct {
	Value []byte // the stored value, decrypted
	Found bool   // Value is valid
	Usual bool   // the name has no value, so Value is its group's default
	// Lost is set if the name has a value that cannot be read: some of its records are missing, or a merge has mixed
	// two values.
	Lost bool

	// Stamp is the time of the value's write, or its cutoff, in Unix milliseconds. It is 0 for a value that many names
	// share.
	Stamp int64
	// ExpiresAt is the value's expiry in Unix seconds, which may be past by up to [TableConfig.Slack]. It too is 0 for
	// a shared value.
	ExpiresAt uint32

	head int64 // number of the value's current version; 0 if none is stored
}

// Attached looks up the value of the [Attachment] that was stored under l.Name. It allocates only if the buffer is too
// small. now is the jump-filtered time in Unix milliseconds. Call it after a check, because only a check knows whether
// the table is fresh.
func (t *Table) Attached(l *Lookup, now int64) Attached {
	v := t.snapshot.Load()
	if v.partShape == nil {
		return Attached{}
	}

	r := t.attachmentReader(v, now)
	if l.Cutoff {
		return r.currentValue(l.Name, l.Issuers, pathCutoffValue, l.Buffer)
	}

	// For a deny, prefer a value that is stored under the name itself. Without one, the deny may refer to a shared
	// value.
	a := r.currentValue(l.Name, l.Issuers, pathDenyValue, l.Buffer)
	if a.head == 0 && l.Rule.Tagged {
		a = r.taggedValue(l)
	}
	if a.Found {
		return a
	}

	// Fall back to the group's default value. It is a shared value, whose tag is in the low bits of the head at
	// pathGroupDefault.
	lost := a.Lost
	a = r.currentValue(l.Group, l.Issuers, pathGroupDefault, nil)
	if a.head != 0 {
		a = r.sharedValue(l.Group, l.Issuers, a.head%(1<<versionSaltBits), l.Buffer)
	}
	return Attached{Value: a.Value, Found: a.Found, Usual: a.Found, Lost: lost}
}

// attachmentReader reads the parts that store attachments, under one snapshot and at one time.
type attachmentReader struct {
	table    *Table
	snapshot *snapshot
	filter   *ttlstore.Filter
	now      uint32 // Unix seconds
	forWrite bool   // report the stated expiry of a provisional part, and not [Provisional]
}

// attachmentReader returns a reader of t's attachments under the snapshot v. now is in Unix milliseconds.
func (t *Table) attachmentReader(v *snapshot, now int64) attachmentReader {
	return attachmentReader{table: t, snapshot: v, filter: t.store.Filter(), now: unixSeconds(now)}
}

// get returns the value and the expiry, in Unix seconds, of the part at a path. ok is false if there is no such part.
func (r *attachmentReader) get(ns *namespace, at partPath) (value int64, until uint32, ok bool) {
	var it ttlstore.Item
	if f := ns.fingerprint(at); !r.filter.MayHave(f.Hi) || !r.table.store.Read(f.storeKey(), r.now, &it) {
		return 0, 0, false
	}
	if it.Data[2]&flagProvisional == 0 {
		return int64(it.Data[0]), it.Deadline - r.table.slack, true
	}

	part := r.table.unpack(&it, r.snapshot.partShape)
	if r.forWrite {
		return part.Value, part.statedExpiry(), true
	}
	return part.Value, r.table.shownExpiry(&part, int64(r.now)*1000), true
}

// highestHead finds the current version of a value: it returns the highest version number (head) at a path, or 0, with
// the latest expiry of any head there. It searches under both fingerprint keys, in the namespace of unscoped writers
// and in those of the issuers. It stores the namespace of the winning head in *in.
func (r *attachmentReader) highestHead(name string, issuers []string, at partPath, in *namespace) (a Attached) {
	if r.snapshot.partShape == nil {
		return a
	}

	for keySlot := range r.snapshot.partShape.statesAfterNames {
		if r.snapshot.ring.keys[keySlot].key == (Key{}) {
			continue
		}

		ns := namespaceOf(&r.snapshot.partShape.statesAfterNames[keySlot], name)
		for i := 0; ; i++ {
			if head, until, ok := r.get(&ns, at); ok {
				a.ExpiresAt = max(a.ExpiresAt, until)
				if head > a.head {
					a.head = head
					*in = ns
				}
			}
			if i == len(issuers) {
				break
			}
			ns = ns.forIssuer(issuers[i])
		}
	}
	return a
}

// currentValue returns the current version of the value that is stored for name itself. For pathGroupDefault it returns
// only the head, which refers to a shared value.
func (r *attachmentReader) currentValue(name string, issuers []string, at partPath, buffer []byte) Attached {
	var ns namespace
	a := r.highestHead(name, issuers, at, &ns)
	a.Stamp = a.head >> versionSaltBits
	if a.head != 0 && at != pathGroupDefault {
		a.Value, a.Found = r.readPieces(&ns, at, a.head, buffer)
		a.Lost = !a.Found
	}
	return a
}

// taggedValue returns the shared value that the deny l.Rule refers to by the tag in its time. Even if l.Last has the
// value, it checks that the stored version is unchanged, because the tag may since have been given to a second or a
// different value.
func (r *attachmentReader) taggedValue(l *Lookup) Attached {
	tag := l.Rule.Value % tagCount
	last := l.Last
	if last == nil {
		return r.sharedValue(l.Group, l.Issuers, tag, l.Buffer)
	}

	if last.snapshot == r.snapshot && last.tag == tag && string(last.group) == l.Group &&
		slices.Equal(last.issuers, l.Issuers) {
		head, _, _ := r.get(&last.namespace, pathSharedValue.to(uint64(tag)))
		if head == last.head && r.noCollision(&last.namespace, tag, head) {
			return Attached{Value: last.value, Found: true, head: head}
		}
	}

	// The cache has missed. Read the value, and cache it for the next lookup.
	a := r.sharedValueIn(&last.namespace, l.Group, l.Issuers, tag, l.Buffer)
	last.snapshot = nil
	if a.Found {
		last.snapshot = r.snapshot
		last.tag = tag
		last.head = a.head
		last.issuers = append(last.issuers[:0], l.Issuers...)
		last.group = append(last.group[:0], l.Group...)
		last.value = append(last.value[:0], a.Value...)
	}
	return a
}

// noCollision reports whether only one value, the one with the version number head, was stored under this tag. Each
// value writes both head and -head, and merging keeps the maximum of each, so the two records are exact opposites only
// if there was one value.
func (r *attachmentReader) noCollision(ns *namespace, tag, head int64) bool {
	negated, _, _ := r.get(ns, pathTagCollision.to(uint64(tag)))
	return negated == -head
}

// sharedValue returns the value that a group stores once for many names, under the number tag.
func (r *attachmentReader) sharedValue(group string, issuers []string, tag int64, buffer []byte) Attached {
	return r.sharedValueIn(new(namespace), group, issuers, tag, buffer)
}

// sharedValueIn is like sharedValue, and also stores the value's namespace in *ns.
func (r *attachmentReader) sharedValueIn(
	ns *namespace, group string, issuers []string, tag int64, buffer []byte,
) Attached {
	at := pathSharedValue.to(uint64(tag))
	a := Attached{head: r.highestHead(group, issuers, at, ns).head}
	if a.head != 0 {
		if r.noCollision(ns, tag, a.head) {
			a.Value, a.Found = r.readPieces(ns, at, a.head, buffer)
		}
		a.Lost = !a.Found
	}
	return a
}

// readPieces decrypts and joins the pieces of the version of a value that head selects. ok is false if a piece is
// missing or the checksum is wrong.
func (r *attachmentReader) readPieces(ns *namespace, root partPath, head int64, buffer []byte) (value []byte, ok bool) {
	b := buffer[:0]
	size := valueHeaderSize // until the first piece tells the real size
	version := root.to(uint64(head))
	for len(b) < size {
		at := version.to(uint64(len(b) / 8))
		piece, _, ok := r.get(ns, at)
		if !ok {
			return nil, false
		}
		b = binary.BigEndian.AppendUint64(b, uint64(piece)^ns.keyStream(at))
		size = valueHeaderSize + int(binary.BigEndian.Uint16(b))
	}

	value = b[valueHeaderSize:size]
	if checksum(value) != binary.BigEndian.Uint16(b[2:]) {
		return nil, false
	}
	return value, true
}
