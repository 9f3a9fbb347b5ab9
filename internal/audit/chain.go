package audit

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"strconv"
	"strings"
)

// Key is the secret of a hash chain. With a key the hashes are HMAC-SHA-256 instead of SHA-256, so only holders of the
// key can compute them. The zero Key means no key.
type Key struct{ secret string }

// KeyBytes is the minimum size of a key.
const KeyBytes = 32

// ParseKey reads a key: at least [KeyBytes] random bytes in hex. Errors match [ErrInvalid].
func ParseKey(text string) (Key, error) {
	b, err := hex.DecodeString(strings.TrimSpace(text))
	if err != nil || len(b) < KeyBytes || len(b) > 1024 {
		return Key{}, fmt.Errorf("%w: an audit key must have at least %d random bytes in hex", ErrInvalid, KeyBytes)
	}
	return Key{string(b)}, nil
}

// ID identifies the key without revealing it.
func (k Key) ID() string {
	if k.secret == "" {
		return ""
	}
	sum := sha256.Sum256([]byte("revokd audit key\x00" + k.secret))
	return hex.EncodeToString(sum[:8])
}

// String hides the key from logs.
func (k Key) String() string { return "key " + k.ID() }

// GoString hides the key from the %#v verb.
func (k Key) GoString() string { return k.String() }

// The names of the two hash algorithms, as written in a file's "begin" line.
const (
	plainAlgorithm = "sha256"
	keyedAlgorithm = "hmac-sha256"
)

// lineHasher computes the hashes of a chain. It is not safe for concurrent use.
type lineHasher struct {
	algorithm, keyID string // the name of the algorithm, and the [Key.ID] if there is a key
	h                hash.Hash
}

func newLineHasher(k Key) *lineHasher {
	if k.secret == "" {
		return &lineHasher{algorithm: plainAlgorithm, h: sha256.New()}
	}
	return &lineHasher{algorithm: keyedAlgorithm, keyID: k.ID(), h: hmac.New(sha256.New, []byte(k.secret))}
}

// hash advances the chain by one line: it replaces *sum, the previous line's hash, by the hash of *sum and content.
func (s *lineHasher) hash(sum *[32]byte, content []byte) {
	s.h.Reset()
	s.h.Write(sum[:])
	s.h.Write(content)
	s.h.Sum(sum[:0])
}

// chain is the state of a chain: the number and the hash of its last line.
type chain struct {
	n      uint64
	sum    [32]byte
	hasher *lineHasher
}

// Head identifies a line by its number and its hash. An operator who stores a Head elsewhere can later verify that the
// chain still contains that line.
type Head struct {
	N    uint64
	Hash [32]byte
}

// String returns the number and the hash in the form that [ParseHead] reads.
func (h Head) String() string {
	return strconv.FormatUint(h.N, 10) + ":" + hex.EncodeToString(h.Hash[:])
}

// MarshalText returns the text of [Head.String].
func (h Head) MarshalText() ([]byte, error) { return []byte(h.String()), nil }

// ParseHead parses the form that [Head.String] returns. Errors match [ErrInvalid].
func ParseHead(text string) (h Head, err error) {
	number, digest, _ := strings.Cut(text, ":")
	b, hexErr := hex.DecodeString(digest)
	h.N, err = strconv.ParseUint(number, 10, 64)
	if err != nil || hexErr != nil || len(b) != len(h.Hash) || h.N == 0 {
		return Head{}, fmt.Errorf("%w: a head must be the number of a line, a colon and its hash in hex", ErrInvalid)
	}
	copy(h.Hash[:], b)
	return h, nil
}

const (
	lineStart       = `{"n":`
	hashMember      = `,"hash":"`
	lineEnd         = `"}`
	hashSuffixBytes = len(hashMember) + 2*sha256.Size + len(lineEnd)
	maxLineBytes    = 1 << 20 // maximum line size in bytes; Append truncates fields, so its lines are much shorter
)

// line is a well-formed line. Its hash is not verified yet.
type line struct {
	n       uint64
	content []byte // the part that is hashed
	hash    [32]byte
	event   []byte // the value of the "event" member
}

// parseLine splits a line, given without its newline. ok is false if the line is malformed.
func parseLine(b []byte) (l line, ok bool) {
	if len(b) > maxLineBytes || len(b) < len(lineStart)+hashSuffixBytes || !bytes.HasPrefix(b, []byte(lineStart)) ||
		!bytes.HasSuffix(b, []byte(lineEnd)) {
		return l, false
	}

	// The hash is the last member, and has a fixed size.
	l.content = b[:len(b)-hashSuffixBytes]
	tail := b[len(l.content):]
	if !bytes.HasPrefix(tail, []byte(hashMember)) {
		return l, false
	}
	digest := tail[len(hashMember) : len(tail)-len(lineEnd)]
	if _, err := hex.Decode(l.hash[:], digest); err != nil || !bytes.Equal(digest, bytes.ToLower(digest)) {
		return l, false
	}

	// The line number comes first, without leading zeros, and then the kind of the event.
	rest := l.content[len(lineStart):]
	i := 0
	for i < len(rest) && i < 20 && rest[i] >= '0' && rest[i] <= '9' {
		i++
	}
	n, err := strconv.ParseUint(string(rest[:i]), 10, 64)
	if err != nil || rest[0] == '0' {
		return l, false
	}
	rest, ok = bytes.CutPrefix(rest[i:], []byte(`,"event":"`))
	end := bytes.IndexByte(rest, '"')
	if !ok || end < 0 {
		return l, false
	}
	l.n = n
	l.event = rest[:end]
	return l, true
}
