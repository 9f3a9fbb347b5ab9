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
	Kind string    // write, receipt, cluster, access, rehearsal
	Time time.Time // zero: the time of Append

	// The caller and the call.
	Method  string
	Request string // id of the call
	Who     string // name of the caller's credential
	Role    string
	From    string // remote address of the connection

	// The subject of the call.
	Item     int // position in a batch or a stream, from 1; 0: the call has only one item
	Target   string
	Match    [16]byte // keyed hash of the revoked claims and the rule; zero if there is none
	Also     []string // like Match, in hex, for equivalent values (1 and "1"), if later logins are denied too
	About    []string // keyed hashes in hex of the tenant alone and of the other claims, for searches
	Claims   []string // names of the claims in the match
	Values   []byte   // the match as JSON, if the operator wants values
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
	Confirmed  []string // names of nodes
	Count      uint64   // number of operations that the line stands for
}

// Line is a line of the log as encoding/json decodes it. It has those fields of [Event] that readers use.
type Line struct {
	Event, Method, Who, From, Target, Match, Rule, Compared string
	Change, Name, Reason, Comment, Outcome, Error           string
	Also, Claims                                            []string
	Values                                                  json.RawMessage
	Time, Expires                                           time.Time
	Count                                                   int64
}

// maxField is the maximum size of a string in bytes, and maxList the maximum length of a list. Longer strings and lists
// are truncated, but callers stay below the limits.
const (
	maxField = 1024
	maxList  = 64
)

// appendContent appends the event's JSON members: the whole line except its number and its hash.
func (e *Event) appendContent(b []byte) []byte {
	b = append(b, `,"event":`...)
	b = appendString(b, e.Kind)
	b = append(b, `,"time":"`...)
	b = appendTime(b, e.Time)
	b = append(b, '"')

	b = member(b, "method", e.Method)
	b = member(b, "request", e.Request)
	b = number(b, "item", uint64(max(0, e.Item)))
	b = member(b, "who", e.Who)
	b = member(b, "role", e.Role)
	b = member(b, "from", e.From)

	b = member(b, "target", e.Target)
	if e.Match != [16]byte{} {
		b = append(b, `,"match":"`...)
		b = hex.AppendEncode(b, e.Match[:])
		b = append(b, '"')
	}
	b = list(b, "also", e.Also)
	b = list(b, "about", e.About)
	b = list(b, "claims", e.Claims)
	if len(e.Values) > 0 {
		b = append(b, `,"values":`...)
		b = append(b, e.Values...)
	}
	b = member(b, "rule", e.Rule)
	b = member(b, "compared", e.Compared)
	if e.Expires > 0 {
		b = append(b, `,"expires":"`...)
		b = time.Unix(e.Expires, 0).UTC().AppendFormat(b, time.RFC3339)
		b = append(b, '"')
	}
	b = member(b, "change", e.Change)
	b = member(b, "name", e.Name)
	b = member(b, "reason", e.Reason)
	b = member(b, "comment", e.Comment)

	b = member(b, "outcome", e.Outcome)
	b = member(b, "error", e.Error)
	b = member(b, "field", e.Field)
	b = member(b, "durability", e.Durability)
	b = member(b, "ack", e.Ack)
	b = list(b, "confirmed", e.Confirmed)
	return number(b, "count", e.Count)
}

const timeFormat = "2006-01-02T15:04:05.000000Z"

// appendTime appends t in timeFormat. It formats t as RFC 3339 and inserts the microseconds, because package time is
// several times faster for RFC 3339 than for a custom layout.
func appendTime(b []byte, t time.Time) []byte {
	b = t.UTC().AppendFormat(b, time.RFC3339)
	zone := len(b) - 1
	b = strconv.AppendInt(b[:zone], int64(1e6+t.Nanosecond()/1e3), 10) // 1e6 pads to 6 digits; '.' replaces its 1
	b[zone] = '.'
	return append(b, 'Z')
}

// member appends a comma and a JSON member with a string value, unless the value is empty.
func member(b []byte, name, value string) []byte {
	if value == "" {
		return b
	}
	b = append(append(append(b, ',', '"'), name...), '"', ':')
	return appendString(b, value)
}

// number appends a comma and a JSON member with the value n, unless n is 0.
func number(b []byte, name string, n uint64) []byte {
	if n == 0 {
		return b
	}
	b = append(append(append(b, ',', '"'), name...), '"', ':')
	return strconv.AppendUint(b, n, 10)
}

// list appends a comma and a JSON member with an array of strings, unless the array is empty.
func list(b []byte, name string, values []string) []byte {
	if len(values) == 0 {
		return b
	}
	b = append(append(append(b, ',', '"'), name...), '"', ':', '[')
	for i, v := range values[:min(len(values), maxList)] {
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
	if len(s) > maxField {
		s = s[:maxField]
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
			b = append(b, '\\', 'u', digits[r>>12&15], digits[r>>8&15], digits[r>>4&15], digits[r&15])
		}
		i += size
		plain = i
	}
	return append(append(b, s[plain:]...), '"')
}

const digits = "0123456789abcdef"

// sealed appends a complete line (number, content and hash) to b, and advances the chain.
func (c *chain) sealed(b, content []byte) []byte {
	start := len(b)
	b = append(b, `{"n":`...)
	b = strconv.AppendUint(b, c.n+1, 10)
	b = append(b, content...)
	c.seal.hash(&c.sum, b[start:])
	c.n++
	b = append(b, hashMember...)
	b = hex.AppendEncode(b, c.sum[:])
	return append(b, '"', '}', '\n')
}

// begin returns the content of a file's first line. t describes the remains of an interrupted write before it, if any.
func (c *chain) begin(now time.Time, node string, t torn) []byte {
	b := append([]byte(nil), `,"event":"begin","time":"`...)
	b = appendTime(b, now)
	b = append(b, `","format":1`...)
	b = member(b, "node", node)
	b = member(b, "prev", hex.EncodeToString(c.sum[:]))
	b = member(b, "seal", c.seal.name)
	b = member(b, "key", c.seal.id)
	return t.append(b)
}

// content returns the content of a "torn" line, which describes t.
func (t torn) content(now time.Time) []byte {
	b := append([]byte(nil), `,"event":"torn","time":"`...)
	b = appendTime(b, now)
	return t.append(append(b, '"'))
}

// append appends the JSON members that describe t, unless t is empty.
func (t torn) append(b []byte) []byte {
	if t.bytes == 0 {
		return b
	}
	b = number(b, "torn", uint64(t.bytes))
	return member(b, "torn_sha256", hex.EncodeToString(t.sum[:]))
}

// torn describes the remains of an interrupted write, including the newline that terminates them.
type torn struct {
	bytes int64
	sum   [32]byte
}

// NewRequestID returns a random id for [Event.Request].
func NewRequestID() string {
	var b [8]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}
