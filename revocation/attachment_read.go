package revocation

import (
	"encoding/binary"
	"slices"

	"github.com/revokd/revokd/ttlstore"
)

// Lookup is a query for an [Attachment]. For revokd's own packages only.
type Lookup struct {
	Name, Group string    // as in the [Attachment] that was written
	Issuers     []string  // also read values written with credentials limited to these issuers
	Cutoff      bool      // the value was stored with an issued-before cutoff, not a deny
	Rule        Rule      // the deny that a check has found, if the value belongs to one
	Buffer      []byte    // memory for the value; may be nil
	Last        *LastRead // cache for a series of lookups; may be nil
}

// LastRead caches the shared value that a reader found last, since most lookups find the same value under another name.
// Its zero value is ready for use. Only one lookup at a time may use it, and the next one may overwrite
// [Attached.Value]. For revokd's own packages only.
type LastRead struct {
	snapshot     *snapshot // under which the value was read; nil if nothing is cached
	issuers      []string  // of the lookup that found the value
	group, value []byte    // the group of that lookup, and the value
	tag, head    int64     // the value's tag, and the head that selected its version
	namespace    namespace // where the value is stored
}

// Attached is the result of a [Lookup]. For revokd's own packages only.
type Attached struct {
	Value []byte
	Found bool
	Usual bool // the name has no value, so Value is its group's default
	// Lost: the name has a value that cannot be read. Some of its records are missing, or a merge mixed two values.
	Lost      bool
	Stamp     int64  // unless the value is shared: its write time or cutoff, in Unix milliseconds
	ExpiresAt uint32 // unless the value is shared: Unix seconds; may be past by up to [TableConfig.Slack]

	head int64 // selects the version of the value (see attachment.go); 0 if none is stored
}

// Attached returns the attachment value of a name. It allocates only if the buffer is too small. now is the
// jump-filtered time in Unix milliseconds. Call it after a check, because only a check knows whether the table is
// fresh. For revokd's own packages only.
func (t *Table) Attached(l *Lookup, now int64) Attached {
	v := t.snapshot.Load()
	if v.partShape == nil {
		return Attached{}
	}

	r := t.attachedReader(v, now)
	if l.Cutoff {
		return r.currentValue(l.Name, l.Issuers, pathCutoffValue, l.Buffer)
	}

	// For a deny, the name's own value comes first, and then the shared value whose tag the deny has.
	a := r.currentValue(l.Name, l.Issuers, pathDenyValue, l.Buffer)
	if a.head == 0 && l.Rule.Tagged {
		a = r.taggedValue(l)
	}
	if a.Found {
		return a
	}

	// Fall back to the group's default. The low bits of its head are the tag of a shared value.
	lost := a.Lost
	a = r.currentValue(l.Group, l.Issuers, pathDefault, nil)
	if a.head != 0 {
		a = r.sharedValue(l.Group, l.Issuers, a.head%(1<<versionBits), l.Buffer)
	}
	return Attached{Value: a.Value, Found: a.Found, Usual: a.Found, Lost: lost}
}

// attachedReader reads the parts that store attachments, under one snapshot and at one time.
type attachedReader struct {
	table    *Table
	snapshot *snapshot
	filter   *ttlstore.Filter
	now      uint32 // Unix seconds
}

func (t *Table) attachedReader(v *snapshot, now int64) attachedReader {
	return attachedReader{t, v, t.store.Filter(), unixSeconds(now)}
}

// get returns the value and the expiry, in Unix seconds, of the part at a path. ok is false if there is no such part.
func (r *attachedReader) get(ns *namespace, at partPath) (value int64, until uint32, ok bool) {
	var it ttlstore.Item
	if f := ns.fingerprint(at); !r.filter.MayHave(f.Hi) || !r.table.store.Read(f.key(), r.now, &it) {
		return 0, 0, false
	}
	return int64(it.Data[0]), it.Deadline - r.table.slack, true
}

// highestHead returns the highest head at a path, with the latest expiry of any head there. It searches under both
// fingerprint keys, in the namespace of unscoped writers and in those of the issuers. It stores the namespace of that
// head in *in. The head is 0 if there is none.
func (r *attachedReader) highestHead(name string, issuers []string, at partPath, in *namespace) (a Attached) {
	if r.snapshot.partShape == nil {
		return a
	}

	for slot := range r.snapshot.partShape.statesAfterNames {
		if r.snapshot.ring.keys[slot].key == (Key{}) {
			continue
		}

		ns := namespaceOf(&r.snapshot.partShape.statesAfterNames[slot], name)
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

// currentValue returns the current version of the value that is stored for name itself. For pathDefault it returns only
// the head, which refers to a shared value.
func (r *attachedReader) currentValue(name string, issuers []string, at partPath, buffer []byte) Attached {
	var ns namespace
	a := r.highestHead(name, issuers, at, &ns)
	a.Stamp = a.head >> versionBits
	if a.head != 0 && at != pathDefault {
		a.Value, a.Found = r.readPieces(&ns, at, a.head, buffer)
		a.Lost = !a.Found
	}
	return a
}

// taggedValue returns the shared value whose tag is in the deny l.Rule. It reads the head even on a cache hit, because
// the tag may since have been given to a second or a different value.
func (r *attachedReader) taggedValue(l *Lookup) Attached {
	tag := l.Rule.Value % tagCount
	last := l.Last
	if last == nil {
		return r.sharedValue(l.Group, l.Issuers, tag, l.Buffer)
	}

	if last.snapshot == r.snapshot && last.tag == tag && string(last.group) == l.Group &&
		slices.Equal(last.issuers, l.Issuers) {
		head, _, _ := r.get(&last.namespace, pathShared.to(uint64(tag)))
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

// noCollision reports whether head is the only value with this tag. Each value writes both head and -head, and merging
// keeps the maximum of each, so the two records are exact opposites only if there was one value.
func (r *attachedReader) noCollision(ns *namespace, tag, head int64) bool {
	negated, _, _ := r.get(ns, pathCollision.to(uint64(tag)))
	return negated == -head
}

// sharedValue returns the value that has a tag in a group.
func (r *attachedReader) sharedValue(group string, issuers []string, tag int64, buffer []byte) Attached {
	return r.sharedValueIn(new(namespace), group, issuers, tag, buffer)
}

// sharedValueIn is like sharedValue, and also stores the value's namespace in *ns.
func (r *attachedReader) sharedValueIn(
	ns *namespace, group string, issuers []string, tag int64, buffer []byte,
) Attached {
	at := pathShared.to(uint64(tag))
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
func (r *attachedReader) readPieces(ns *namespace, root partPath, head int64, buffer []byte) (value []byte, ok bool) {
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
