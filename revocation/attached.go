package revocation

import (
	"encoding/binary"
	"slices"

	"github.com/revokd/revokd/ttlstore"
)

// Lookup asks for an [Attachment].
type Lookup struct {
	Name, Group string
	Issuers     []string  // whose limited writers count, beside writers without a limit
	Cutoff      bool      // the value belongs to a cutoff
	Rule        Rule      // the deny that a check has found, if the value belongs to one
	Buffer      []byte    // memory for the value; may be nil
	Last        *LastRead // makes a run of lookups faster; may be nil
}

// LastRead is the shared value that a reader has found last. Most lookups find it again, for another name. Its zero
// value is ready for use. Only one lookup at a time may use it, and the next one may overwrite [Attached.Value].
type LastRead struct {
	view         *view
	issuers      []string
	group, value []byte
	tag, head    int64
	drawer       drawer
}

// Attached is the answer to a [Lookup].
type Attached struct {
	Value []byte
	Found bool
	Usual bool // the name has no value, and this is the usual one of its group
	// Lost: the name has a value that cannot be read. Its parts have not all arrived, or a join has mixed two values.
	Lost      bool
	Stamp     int64  // of a value of its own: when it was written, or its cutoff, in Unix milliseconds
	ExpiresAt uint32 // of a value of its own, in Unix seconds. It can be past, because of the slack

	head int64
}

// Attached returns the value of a name. It allocates only if the buffer is too small. now is guarded time in
// milliseconds. A check must come first, because only a check knows whether the table is fresh.
func (t *Table) Attached(l *Lookup, now int64) Attached {
	v := t.view.Load()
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
	if a = r.latest(l.Group, l.Issuers, pathUsual, nil); a.head != 0 {
		a = r.shared(l.Group, l.Issuers, a.head%(1<<versionBits), l.Buffer)
	}
	return Attached{Value: a.Value, Found: a.Found, Usual: a.Found, Lost: lost}
}

// attachedReader reads the parts of attachments.
type attachedReader struct {
	table  *Table
	view   *view
	filter *ttlstore.Filter
	now    uint32
}

func (t *Table) attachedReader(v *view, now int64) attachedReader {
	return attachedReader{t, v, t.store.Filter(), unixSeconds(now)}
}

func (r *attachedReader) get(d *drawer, at path) (value int64, until uint32, ok bool) {
	var it ttlstore.Item
	if f := d.at(at); !r.filter.MayHave(f.Hi) || !r.table.store.Read(f.key(), r.now, &it) {
		return 0, 0, false
	}
	return int64(it.Data[0]), it.Deadline - r.table.slack, true
}

// highest finds the highest head at a path, under all keys and for all issuers. The head is 0 if there is none.
func (r *attachedReader) highest(name string, issuers []string, at path, in *drawer) (a Attached) {
	if r.view.parts == nil {
		return a
	}
	for slot := range r.view.parts.starts {
		if r.view.ring.keys[slot].key == (Key{}) {
			continue
		}
		d := drawerOf(&r.view.parts.starts[slot], name)
		for i := 0; ; i++ {
			if head, until, ok := r.get(&d, at); ok {
				if a.ExpiresAt = max(a.ExpiresAt, until); head > a.head {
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

// latest returns the version of a name's own value that counts.
func (r *attachedReader) latest(name string, issuers []string, at path, buffer []byte) Attached {
	var d drawer
	a := r.highest(name, issuers, at, &d)
	if a.Stamp = a.head >> versionBits; a.head != 0 && at != pathUsual {
		a.Value, a.Found = r.pieces(&d, at, a.head, buffer)
		a.Lost = !a.Found
	}
	return a
}

// tagged returns the shared value that a deny names. The heads are always read, because the tag may have got a rival,
// or another value.
func (r *attachedReader) tagged(l *Lookup) Attached {
	tag, last := l.Rule.Value%tags, l.Last
	if last == nil {
		return r.shared(l.Group, l.Issuers, tag, l.Buffer)
	}
	if last.view == r.view && last.tag == tag && string(last.group) == l.Group && slices.Equal(last.issuers, l.Issuers) {
		head, _, _ := r.get(&last.drawer, pathShared.to(uint64(tag)))
		if head == last.head && r.unrivalled(&last.drawer, tag, head) {
			return Attached{Value: last.value, Found: true, head: head}
		}
	}
	a := r.sharedIn(&last.drawer, l.Group, l.Issuers, tag, l.Buffer)
	if last.view = nil; a.Found {
		last.view, last.tag, last.head = r.view, tag, a.head
		last.issuers = append(last.issuers[:0], l.Issuers...)
		last.group, last.value = append(last.group[:0], l.Group...), append(last.value[:0], a.Value...)
	}
	return a
}

func (r *attachedReader) unrivalled(d *drawer, tag, head int64) bool {
	rival, _, _ := r.get(d, pathRival.to(uint64(tag)))
	return rival == -head
}

// shared returns the value that has a tag in a group.
func (r *attachedReader) shared(group string, issuers []string, tag int64, buffer []byte) Attached {
	return r.sharedIn(new(drawer), group, issuers, tag, buffer)
}

// sharedIn also sets d to the drawer that has the value.
func (r *attachedReader) sharedIn(d *drawer, group string, issuers []string, tag int64, buffer []byte) Attached {
	at := pathShared.to(uint64(tag))
	a := Attached{head: r.highest(group, issuers, at, d).head}
	if a.head != 0 {
		if r.unrivalled(d, tag, a.head) {
			a.Value, a.Found = r.pieces(d, at, a.head, buffer)
		}
		a.Lost = !a.Found
	}
	return a
}

// pieces puts one version of a value together.
func (r *attachedReader) pieces(d *drawer, of path, head int64, buffer []byte) (value []byte, ok bool) {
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
	if value = b[versionHeader:size]; checksum(value) != binary.BigEndian.Uint16(b[2:]) {
		return nil, false
	}
	return value, true
}
