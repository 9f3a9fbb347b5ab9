package revocation

import (
	"encoding/binary"
	"slices"

	"github.com/revokd/revokd/ttlstore"
)

// Lookup is a query for an [Attachment]. For revokd's own packages only.
type Lookup struct {
	Name, Group string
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
	view         *snapshot
	issuers      []string
	group, value []byte
	tag, head    int64
	namespace    namespace
}

// Attached is the answer to a [Lookup]. For revokd's own packages only.
type Attached struct {
	Value []byte
	Found bool
	Usual bool // the name has no value, so Value is its group's default
	// Lost: the name has a value that cannot be read. Some of its records are missing, or a merge mixed two values.
	Lost      bool
	Stamp     int64  // unless the value is shared: its write time or cutoff, in Unix milliseconds
	ExpiresAt uint32 // unless the value is shared: Unix seconds; may be past by up to the table's grace period

	head int64
}

// Attached returns the attachment value of a name. It allocates only if the buffer is too small. now is guarded time
// (the wall clock without forward jumps) in milliseconds. Call it after a check, because only a check knows whether the
// table is fresh. For revokd's own packages only.
func (t *Table) Attached(l *Lookup, now int64) Attached {
	v := t.snapshot.Load()
	if v.parts == nil {
		return Attached{}
	}
	r := t.attachedReader(v, now)
	if l.Cutoff {
		return r.latest(l.Name, l.Issuers, pathTime, l.Buffer)
	}
	a := r.latest(l.Name, l.Issuers, pathOwn, l.Buffer)
	if a.head == 0 && l.Rule.Tagged {
		a = r.tagged(l)
	}
	if a.Found {
		return a
	}
	lost := a.Lost
	a = r.latest(l.Group, l.Issuers, pathUsual, nil)
	if a.head != 0 {
		a = r.shared(l.Group, l.Issuers, a.head%(1<<versionBits), l.Buffer)
	}
	return Attached{Value: a.Value, Found: a.Found, Usual: a.Found, Lost: lost}
}

type attachedReader struct {
	table  *Table
	view   *snapshot
	filter *ttlstore.Filter
	now    uint32
}

func (t *Table) attachedReader(v *snapshot, now int64) attachedReader {
	return attachedReader{t, v, t.store.Filter(), unixSeconds(now)}
}

func (r *attachedReader) get(d *namespace, at path) (value int64, until uint32, ok bool) {
	var it ttlstore.Item
	if f := d.at(at); !r.filter.MayHave(f.Hi) || !r.table.store.Read(f.key(), r.now, &it) {
		return 0, 0, false
	}
	return int64(it.Data[0]), it.Deadline - r.table.slack, true
}

// highest returns the highest head (version pointer) at a path, over both fingerprint keys and the given issuers, and
// stores its namespace in *in. The head is 0 if there is none.
func (r *attachedReader) highest(name string, issuers []string, at path, in *namespace) (a Attached) {
	if r.view.parts == nil {
		return a
	}
	for slot := range r.view.parts.starts {
		if r.view.ring.keys[slot].key == (Key{}) {
			continue
		}
		d := namespaceOf(&r.view.parts.starts[slot], name)
		for i := 0; ; i++ {
			if head, until, ok := r.get(&d, at); ok {
				a.ExpiresAt = max(a.ExpiresAt, until)
				if head > a.head {
					a.head, *in = head, d
				}
			}
			if i == len(issuers) {
				break
			}
			d = d.of(issuers[i])
		}
	}
	return a
}

// latest returns the current version of the value that is stored for name itself.
func (r *attachedReader) latest(name string, issuers []string, at path, buffer []byte) Attached {
	var d namespace
	a := r.highest(name, issuers, at, &d)
	a.Stamp = a.head >> versionBits
	if a.head != 0 && at != pathUsual {
		a.Value, a.Found = r.pieces(&d, at, a.head, buffer)
		a.Lost = !a.Found
	}
	return a
}

// tagged returns the shared value whose tag is in the deny l.Rule. It reads the head even on a cache hit, because the
// tag may since have been given to a second or a different value.
func (r *attachedReader) tagged(l *Lookup) Attached {
	tag, last := l.Rule.Value%tags, l.Last
	if last == nil {
		return r.shared(l.Group, l.Issuers, tag, l.Buffer)
	}
	if last.view == r.view && last.tag == tag && string(last.group) == l.Group && slices.Equal(last.issuers, l.Issuers) {
		head, _, _ := r.get(&last.namespace, pathShared.to(uint64(tag)))
		if head == last.head && r.noCollision(&last.namespace, tag, head) {
			return Attached{Value: last.value, Found: true, head: head}
		}
	}
	a := r.sharedIn(&last.namespace, l.Group, l.Issuers, tag, l.Buffer)
	last.view = nil
	if a.Found {
		last.view, last.tag, last.head = r.view, tag, a.head
		last.issuers = append(last.issuers[:0], l.Issuers...)
		last.group, last.value = append(last.group[:0], l.Group...), append(last.value[:0], a.Value...)
	}
	return a
}

// noCollision reports whether head is the only value with this tag. Each value writes both head and -head, and merging
// keeps the maximum of each, so the two records are exact opposites only if there was one value.
func (r *attachedReader) noCollision(d *namespace, tag, head int64) bool {
	rival, _, _ := r.get(d, pathCollision.to(uint64(tag)))
	return rival == -head
}

// shared returns the value that has a tag in a group.
func (r *attachedReader) shared(group string, issuers []string, tag int64, buffer []byte) Attached {
	return r.sharedIn(new(namespace), group, issuers, tag, buffer)
}

// sharedIn is like shared, and also stores the value's namespace in *d.
func (r *attachedReader) sharedIn(d *namespace, group string, issuers []string, tag int64, buffer []byte) Attached {
	at := pathShared.to(uint64(tag))
	a := Attached{head: r.highest(group, issuers, at, d).head}
	if a.head != 0 {
		if r.noCollision(d, tag, a.head) {
			a.Value, a.Found = r.pieces(d, at, a.head, buffer)
		}
		a.Lost = !a.Found
	}
	return a
}

// pieces decrypts and joins the pieces of one version of a value. ok is false if a piece is missing or the checksum is
// wrong.
func (r *attachedReader) pieces(d *namespace, of path, head int64, buffer []byte) (value []byte, ok bool) {
	b, size, version := buffer[:0], versionHeader, of.to(uint64(head))
	for len(b) < size {
		at := version.to(uint64(len(b) / 8))
		piece, _, ok := r.get(d, at)
		if !ok {
			return nil, false
		}
		b = binary.BigEndian.AppendUint64(b, uint64(piece)^d.mask(at))
		size = versionHeader + int(binary.BigEndian.Uint16(b))
	}
	value = b[versionHeader:size]
	if checksum(value) != binary.BigEndian.Uint16(b[2:]) {
		return nil, false
	}
	return value, true
}
