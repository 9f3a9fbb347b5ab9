package redis

import (
	"bytes"
	"encoding/binary"
	"unsafe"

	"github.com/revokd/revokd/revocation"
)

// MaxValue is the largest value that a key may have, without the id if the value repeats it.
const MaxValue = 4 << 10

// Entry is what it means to give a value to a key.
type Entry struct {
	Name
	Cutoff     int64 // of a user: tokens that were issued earlier are revoked. In Unix milliseconds
	Attachment revocation.Attachment

	wrapped bool // a cache library has packed the value
}

// Entry decides about a write, for clients and for the import. Errors are those that [Problem] explains.
func (k *Keys) Entry(key, value []byte) (e Entry, err error) {
	var ok bool
	if e.Name, ok = k.Find(key); !ok {
		return e, k.unknown(key)
	}
	stored := pack(value, e.ID)
	e.Attachment.Name, e.Attachment.Value = string(key), stored
	in := contentOf(value)
	long := len(stored) > revocation.MaxAttachment || stored[0] == asWritten && len(value) > MaxValue
	switch {
	case e.User:
		if e.Cutoff, ok = timeOf(in.text); !ok || in.object || long {
			return e, errNoTime
		}
		return e, nil
	case in.object && e.Neutral:
		return e, errSession
	case long:
		return e, errValue
	case !in.object && inUse(in.text):
		return e, errInUse
	case !in.object && isWord(in.text) && len(in.lasting) < 256:
		e.Attachment.Usual = pack(in.lasting, nil)
	}
	e.Attachment.Group, e.wrapped = string(appendGroup(nil, e.Prefix)), in.wrapped
	return e, nil
}

// The first byte of a stored value.
const (
	asWritten = iota
	withoutID // two bytes with the place of the id follow. Values that only repeat their key are then all the same
)

func pack(value, id []byte) string {
	const shortest = 8 // a shorter id may be in a constant by chance
	if at := bytes.Index(value, id); len(id) >= shortest && at >= 0 && at <= MaxValue {
		head := binary.BigEndian.AppendUint16([]byte{withoutID}, uint16(at))
		return string(head) + string(value[:at]) + string(value[at+len(id):])
	}
	return string(rune(asWritten)) + string(value)
}

// unpack is the reverse of pack. The result may share the memory of stored.
func unpack(stored, id []byte) []byte {
	if len(stored) >= 3 && stored[0] == withoutID {
		rest := stored[3:]
		at := min(int(binary.BigEndian.Uint16(stored[1:])), len(rest))
		return bytes.Join([][]byte{rest[:at], id, rest[at:]}, nil)
	}
	return stored[min(1, len(stored)):]
}

// appendGroup appends a prefix without its parts that have digits. These name users or days, whose keys all belong to
// one denylist.
func appendGroup(group, prefix []byte) []byte {
	group = append(group, ':') // the empty group is none
	begun, digits := len(group), false
	for _, c := range application(prefix) {
		group, digits = append(group, c), digits || isDigit(c)
		if c == ':' {
			if digits {
				group = group[:begun]
			}
			begun, digits = len(group), false
		}
	}
	return group
}

func text(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// attached looks a value up. The result is valid until the next call.
func (c *conn) attached(l revocation.Lookup, token *revocation.Claims) revocation.Attached {
	l.Buffer, l.Last = c.room[:0], &c.shared
	c.wanted.Lookup, c.wanted.Token, c.wanted.Caller = l, token, c.caller
	return c.server.cfg.Checker.Attached(&c.wanted)
}

// valueOf returns the value of a key that exists. It is valid until the next call.
func (c *conn) valueOf(e *keyState) string {
	if e.time != "" {
		return e.time
	}
	prefix, id := e.key[:e.from], e.key[e.from:e.to]
	c.group = appendGroup(c.group[:0], prefix)
	a := c.attached(revocation.Lookup{
		Name: text(e.key), Group: text(c.group), Rule: revocation.Rule{Value: e.made, Tagged: e.tagged},
	}, e.token)
	if a.Found && !a.Usual {
		return text(unpack(a.Value, id))
	}
	// The token was revoked in another way than by this key.
	usual := string(unpack(a.Value, nil))
	if value, since, ok := c.earlier(prefix); ok && e.made != 0 && e.made <= since {
		return value
	}
	s := c.server
	if a.Lost || !a.Found && s.cfg.Value == "" && e.made != 0 && s.wrapped.Load() {
		s.refusals.add(noValue, c.command, "")
	}
	switch {
	case a.Found:
		return usual
	case s.cfg.Value != "":
		return s.cfg.Value
	}
	return "1"
}
