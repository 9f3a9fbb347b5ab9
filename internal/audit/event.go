package audit

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"strconv"
	"time"
	"unicode/utf8"
)

// Event is the content of a line. Empty fields are left out. No field may contain a token or a key.
type Event struct {
	Kind string // "write", "receipt", "cluster", "access" or "rehearsal" (a dry run)
	// Time is when the event happened. If it is zero, Append uses the current time.
	Time time.Time

	// The caller and the call.
	Method  string
	Request string // id of the call
	Who     string // name of the caller's credential
	Role    string
	From    string // remote address of the connection

	// The subject of the call.
	// Item is the position in a batch or a stream, counted from 1. It is 0 if the call has only one item.
	Item   int
	Target string
	Match  [16]byte // keyed hash of the revoked claims and the rule; zero if there is none
	// Also has further hashes like Match, in hex, for equivalent spellings of the claim values, such as 1 and "1". It
	// is set only if the revocation also denies tokens that are issued later.
	Also []string
	// About has keyed hashes, in hex, of the user, session, client and tenant that the call is about, also if it was
	// refused. They let a search find the line by each of these ids.
	About    []string
	Claims   []string // names of the claims in the match
	Values   []byte   // the revoked claims with their values, as JSON; only if the operator has enabled that
	Rule     string
	Compared string
	Expires  int64 // Unix seconds
	Change   string
	Name     string
	Reason   string
	Comment  string

	// The result of the call.
	Outcome    string
	Error      string // kind of the refusal
	Field      string
	Durability string
	Ack        string
	Confirmed  []string // names of the nodes that have confirmed the write
	Count      uint64   // number of operations that the line stands for
}

// Withheld stands in for text that must be neither logged nor shown.
const Withheld = "(withheld: it looks like a token)"

// Line is a line of the log as encoding/json decodes it. It has those fields of [Event] that readers use.
type Line struct {
	Event, Method, Who, From, Target, Match, Rule, Compared string
	Change, Name, Reason, Comment, Outcome, Error           string
	Also, Claims                                            []string
	Values                                                  json.RawMessage
	Time, Expires                                           time.Time
	Count                                                   int64
}

// maxFieldBytes is the maximum size of a string in bytes, and maxListItems the maximum length of a list. Longer strings
// and lists are truncated, but callers stay below the limits.
const (
	maxFieldBytes = 1024
	maxListItems  = 64
)

// appendContent appends the event's JSON members: the whole line except its number and its hash.
func (e *Event) appendContent(b []byte) []byte {
	b = append(b, `,"event":`...)
	b = appendString(b, e.Kind)
	b = append(b, `,"time":"`...)
	b = appendTime(b, e.Time)
	b = append(b, '"')

	b = appendStringMember(b, "method", e.Method)
	b = appendStringMember(b, "request", e.Request)
	b = appendNumberMember(b, "item", uint64(max(0, e.Item)))
	b = appendStringMember(b, "who", e.Who)
	b = appendStringMember(b, "role", e.Role)
	b = appendStringMember(b, "from", e.From)

	b = appendStringMember(b, "target", e.Target)
	if e.Match != [16]byte{} {
		b = append(b, `,"match":"`...)
		b = hex.AppendEncode(b, e.Match[:])
		b = append(b, '"')
	}
	b = appendListMember(b, "also", e.Also)
	b = appendListMember(b, "about", e.About)
	b = appendListMember(b, "claims", e.Claims)
	if len(e.Values) > 0 {
		b = append(b, `,"values":`...)
		b = append(b, e.Values...)
	}
	b = appendStringMember(b, "rule", e.Rule)
	b = appendStringMember(b, "compared", e.Compared)
	if e.Expires > 0 {
		b = append(b, `,"expires":"`...)
		b = time.Unix(e.Expires, 0).UTC().AppendFormat(b, time.RFC3339)
		b = append(b, '"')
	}
	b = appendStringMember(b, "change", e.Change)
	b = appendStringMember(b, "name", e.Name)
	b = appendStringMember(b, "reason", e.Reason)
	b = appendStringMember(b, "comment", e.Comment)

	b = appendStringMember(b, "outcome", e.Outcome)
	b = appendStringMember(b, "error", e.Error)
	b = appendStringMember(b, "field", e.Field)
	b = appendStringMember(b, "durability", e.Durability)
	b = appendStringMember(b, "ack", e.Ack)
	b = appendListMember(b, "confirmed", e.Confirmed)
	return appendNumberMember(b, "count", e.Count)
}

const timeFormat = "2006-01-02T15:04:05.000000Z"

// appendTime appends t in timeFormat. It formats t as RFC 3339 and inserts the microseconds, because package time is
// several times faster for RFC 3339 than for a custom layout.
func appendTime(b []byte, t time.Time) []byte {
	b = t.UTC().AppendFormat(b, time.RFC3339)
	zone := len(b) - 1
	// Adding 1e6 gives a leading 1 and six zero-padded digits. The decimal point then overwrites that 1.
	b = strconv.AppendInt(b[:zone], int64(1e6+t.Nanosecond()/1e3), 10)
	b[zone] = '.'
	return append(b, 'Z')
}

// appendStringMember appends a comma and a JSON member with a string value, unless the value is empty.
func appendStringMember(b []byte, name, value string) []byte {
	if value == "" {
		return b
	}
	b = append(append(append(b, ',', '"'), name...), '"', ':')
	return appendString(b, value)
}

// appendNumberMember appends a comma and a JSON member with the value n, unless n is 0.
func appendNumberMember(b []byte, name string, n uint64) []byte {
	if n == 0 {
		return b
	}
	b = append(append(append(b, ',', '"'), name...), '"', ':')
	return strconv.AppendUint(b, n, 10)
}

// appendListMember appends a comma and a JSON member with an array of strings, unless the array is empty.
func appendListMember(b []byte, name string, values []string) []byte {
	if len(values) == 0 {
		return b
	}
	b = append(append(append(b, ',', '"'), name...), '"', ':', '[')
	for i, v := range values[:min(len(values), maxListItems)] {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendString(b, v)
	}
	return append(b, ']')
}

// appendString appends s as a JSON string. Invalid UTF-8 becomes U+FFFD. U+2028 and U+2029 are escaped too, because
// some readers treat them as line ends.
func appendString(b []byte, s string) []byte {
	if len(s) > maxFieldBytes {
		s = s[:maxFieldBytes]
	}

	b = append(b, '"')
	plain := 0 // s[plain:i] needs no escapes, and is not appended yet
	for i := 0; i < len(s); {
		c := s[i]
		if c >= ' ' && c < 0x7f && c != '"' && c != '\\' {
			i++
			continue
		}

		r, size := rune(c), 1
		if c >= utf8.RuneSelf {
			r, size = utf8.DecodeRuneInString(s[i:])
			if r != utf8.RuneError && r != '\u2028' && r != '\u2029' && r > 0x9f {
				i += size
				continue
			}
		}

		b = append(b, s[plain:i]...)
		switch {
		case r == '"' || r == '\\':
			b = append(b, '\\', byte(r))
		default:
			b = append(b, '\\', 'u', hexDigits[r>>12&15], hexDigits[r>>8&15], hexDigits[r>>4&15], hexDigits[r&15])
		}
		i += size
		plain = i
	}
	return append(append(b, s[plain:]...), '"')
}

const hexDigits = "0123456789abcdef"

// appendLine appends a complete line (number, content and hash) to b, and advances the chain.
func (c *chain) appendLine(b, content []byte) []byte {
	start := len(b)
	b = append(b, `{"n":`...)
	b = strconv.AppendUint(b, c.n+1, 10)
	b = append(b, content...)
	c.hasher.hash(&c.sum, b[start:])
	c.n++
	b = append(b, hashMember...)
	b = hex.AppendEncode(b, c.sum[:])
	return append(b, '"', '}', '\n')
}

// beginContent returns the JSON members of the "begin" line that starts each file. If an interrupted write has left a
// partial line just before, t has its size and hash, which the "begin" line then records.
func (c *chain) beginContent(now time.Time, node string, t tornWrite) []byte {
	b := append([]byte(nil), `,"event":"begin","time":"`...)
	b = appendTime(b, now)
	b = append(b, `","format":1`...)
	b = appendStringMember(b, "node", node)
	b = appendStringMember(b, "prev", hex.EncodeToString(c.sum[:]))
	b = appendStringMember(b, "seal", c.hasher.algorithm)
	b = appendStringMember(b, "key", c.hasher.keyID)
	return t.appendMembers(b)
}

// content returns the JSON members of a "torn" line. That line records the size and hash of the partial line before it,
// so that Verify can tell an interrupted write from tampering.
func (t tornWrite) content(now time.Time) []byte {
	b := append([]byte(nil), `,"event":"torn","time":"`...)
	b = appendTime(b, now)
	return t.appendMembers(append(b, '"'))
}

// appendMembers appends the JSON members that describe t, unless t is empty.
func (t tornWrite) appendMembers(b []byte) []byte {
	if t.bytes == 0 {
		return b
	}
	b = appendNumberMember(b, "torn", uint64(t.bytes))
	return appendStringMember(b, "torn_sha256", hex.EncodeToString(t.sum[:]))
}

// tornWrite describes the remains of an interrupted write, including the newline that terminates them.
type tornWrite struct {
	bytes int64
	sum   [32]byte
}

// NewRequestID returns a random id for [Event.Request].
func NewRequestID() string {
	var b [8]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}
