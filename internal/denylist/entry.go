package denylist

import (
	"bytes"
	"encoding/binary"

	"github.com/revokd/revokd/internal/revocation"
)

// MaxValue is the size limit of a key's value, in bytes. A copy of the key's id inside the value does not count.
const MaxValue = 4 << 10

// Entry is the revocation that setting a key to a value stands for.
type Entry struct {
	Name
	Cutoff     int64 // if the key names a user: tokens issued before this time are revoked; Unix milliseconds
	Attachment revocation.Attachment

	Wrapped bool // a cache library has serialized the value
}

// Entry returns the revocation that "SET key value" stands for. If the write is refused, pass the error to [Problem]
// for an explanation. With [ErrMaybeSession], e is valid too.
func (k *Keys) Entry(key, value []byte) (e Entry, err error) {
	var ok bool
	e.Name, ok = k.Find(key)
	if !ok {
		return e, KeyError(key)
	}

	stored := Pack(value, e.ID)
	e.Attachment.Name = string(key)
	e.Attachment.Value = stored
	in := decodeValue(value)
	long := len(stored) > revocation.MaxAttachment || stored[0] == storedVerbatim && len(value) > MaxValue
	switch {
	case e.User:
		e.Cutoff, ok = parseTime(in.text)
		if !ok || in.isObject || long {
			return e, errValueNotTime
		}
		return e, nil
	case in.isObject && e.Neutral:
		return e, errLooksLikeSession
	case long:
		return e, errValueTooLong
	case !in.isObject && meansActive(in.text):
		return e, errValueMeansActive
	case e.MaybeSession(value):
		return e, ErrMaybeSession // e has no group, so no other key can get its value
	case !in.isObject && meansRevoked(in.text) && len(in.withoutExpiry) < 256:
		e.Attachment.Usual = Pack(in.withoutExpiry, nil)
	}

	e.Attachment.Group = string(AppendGroup(nil, e.Prefix))
	e.Wrapped = in.serialized
	return e, nil
}

// MaybeSession reports whether the key may belong to a session store rather than a denylist: it contains a JWT, and
// neither the key nor its value has a word such as "revoked". value is nil if it is not known.
func (n *Name) MaybeSession(value []byte) bool {
	return n.JWT && n.Neutral && classOf([]byte(decodeValue(value).text))&wordRevoked == 0
}

// The formats in which [Pack] stores a value. The first byte of the stored value is one of these.
const (
	storedVerbatim  = iota
	storedWithoutID // the key's id is cut out of the value, and the next two bytes hold its offset; see [Pack]
)

// Pack returns the stored form of a value. It cuts out a copy of the key's id, so that values which differ only in the
// id become equal.
func Pack(value, id []byte) string {
	const shortest = 8 // a shorter id could occur in the value by chance
	if at := bytes.Index(value, id); len(id) >= shortest && at >= 0 && at <= MaxValue {
		head := binary.BigEndian.AppendUint16([]byte{storedWithoutID}, uint16(at))
		return string(head) + string(value[:at]) + string(value[at+len(id):])
	}
	return string(rune(storedVerbatim)) + string(value)
}

// Unpack is the reverse of [Pack]. The result may share the memory of stored.
func Unpack(stored, id []byte) []byte {
	if len(stored) >= 3 && stored[0] == storedWithoutID {
		rest := stored[3:]
		at := min(int(binary.BigEndian.Uint16(stored[1:])), len(rest))
		return bytes.Join([][]byte{rest[:at], id, rest[at:]}, nil)
	}
	return stored[min(1, len(stored)):]
}

// AppendGroup appends the group name for keys with this prefix. The keys of a group can share one stored value. The
// name is the prefix without the segments that contain digits, such as user ids or dates, which vary within a denylist.
func AppendGroup(group, prefix []byte) []byte {
	// The leading colon keeps the name from being empty, which would mean "no group".
	group = append(group, ':')
	begun := len(group)
	digits := false
	for _, c := range stripLibraryPrefix(prefix) {
		group = append(group, c)
		digits = digits || isDigit(c)
		if c == ':' {
			if digits {
				group = group[:begun]
			}
			begun = len(group)
			digits = false
		}
	}
	return group
}

// SaysActive reports whether a value says that its token is not revoked, as "false" and "active" do.
func SaysActive(value []byte) bool { return meansActive(decodeValue(value).text) }

// IsConstant reports whether a value only means "revoked", as "1" and "true" do, and holds nothing specific to a token.
func IsConstant(value []byte) bool {
	in := decodeValue(value)
	return !in.isObject && meansRevoked(in.text)
}

// PrefixValue derives from one key's value a value that can be returned for every key with the same prefix. ok is false
// if the value seems to be one user's session object, which must not be shown for other keys.
func PrefixValue(prefix, value []byte) (shared []byte, ok bool) {
	if in := decodeValue(value); !in.isObject {
		return in.withoutExpiry, true // the expiry of one entry must not apply to the others
	}
	return value, scanWords(stripLibraryPrefix(prefix)).has(wordRevoked)
}
