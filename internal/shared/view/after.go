package view

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
)

// Position identifies a record by its origin (one run of the node that wrote it) and its sequence number. A replica
// that has reached the position holds that record and all earlier ones of the origin.
type Position struct {
	Origin replication.OriginID
	Number uint64
}

// Limits of the header Revokd-After.
const (
	// AfterLife is how long a consistency token (see [After]) is valid: an hour. A token names origins, each of which
	// is one run of a node. Replicas forget an old origin only after twice that time. So if a replica does not know an
	// origin in a valid token, it has not forgotten the origin, but has yet to receive it.
	AfterLife = replication.ForgetAfter / 2
	// MaxAfter limits the total length of the consistency tokens of one check, in bytes.
	MaxAfter = 2048
	// AfterWait is how long a check waits for the writes that its consistency tokens name. The wait never takes more
	// than half of the caller's remaining time.
	AfterWait = 500 * time.Millisecond
	// MaxWaiting is how many checks may wait for missing writes at the same time. Further checks are answered without
	// waiting.
	MaxWaiting = 1024

	maxPositions  = 64 // per consistency token
	minTokenBytes = 32 // every consistency token is longer than this, so shorter header items are skipped
)

// After encodes and decodes the consistency tokens of the header Revokd-After. A token names the positions of a write,
// so that a later check on any replica can wait for that write (read-your-writes).
//
// Tokens are encrypted and authenticated with a key derived from the cluster's first fingerprint key. Every node and
// client replica keeps that key forever, so key rotation does not affect tokens. Outsiders can neither forge a token
// nor learn from one how much is revoked.
//
// A token is the version "1" followed by the base32 of an AES-GCM ciphertext. The plaintext is the Unix time (4 bytes),
// then for each position the origin (8 bytes) and the number (uvarint). Tokens of other versions are ignored, so a
// release that adds a version must also send version 1, after a comma, until all nodes and clients know the new one.
//
// Each replica has its own After, which also counts the waiting checks.
type After struct {
	aead          cipher.AEAD
	waitingChecks atomic.Int32
}

const tokenVersion = "1"

// tokenEncoding is base32, because random base64 can look like the start of a JWT and trip secret scanners in logs.
var tokenEncoding = base32.StdEncoding.WithPadding(base32.NoPadding)

// NewAfter returns an After whose key is derived from first, the cluster's original key for hashing claims.
func NewAfter(first revocation.Key) *After {
	key := sha256.Sum256(append([]byte("revokd after\x00"), first[:]...))
	block, _ := aes.NewCipher(key[:16]) // errors are impossible: the key has the right length, and the cipher is AES
	aead, _ := cipher.NewGCMWithRandomNonce(block)
	return &After{aead: aead}
}

// Text returns the consistency token for a list of positions, or "" if there are none or too many. now is in Unix
// milliseconds, from the jump-filtered clock ([clock.Guard]).
func (a *After) Text(list []Position, now int64) string {
	if len(list) == 0 || len(list) > maxPositions {
		return ""
	}
	b := binary.BigEndian.AppendUint32(nil, uint32(now/1000))
	for _, p := range list {
		b = binary.BigEndian.AppendUint64(b, uint64(p.Origin))
		b = binary.AppendUvarint(b, p.Number)
	}
	return tokenVersion + tokenEncoding.EncodeToString(a.aead.Seal(nil, nil, b, nil))
}

// Read returns the positions named by the values of a Revokd-After header. Each value may have several consistency
// tokens, separated by commas. Tokens that this cluster did not issue, or that are older than [AfterLife], are ignored.
// ok is false if the tokens exceed [MaxAfter].
func (a *After) Read(values []string, now int64) (list []Position, ok bool) {
	if !Readable(values) {
		return nil, false
	}
	for text := range SplitAfter(values) {
		list = a.mergeToken(list, text, now)
	}
	return list, true
}

// Readable reports whether the consistency tokens in the header values stay within [MaxAfter].
func Readable(values []string) bool {
	size := 0
	for text := range SplitAfter(values) {
		size += len(text)
		if size > MaxAfter {
			return false
		}
	}
	return true
}

// SplitAfter yields the consistency tokens in the header values. It skips items too short to be a token of any version.
func SplitAfter(values []string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, v := range values {
			for text := range strings.SplitSeq(v, ",") {
				text = strings.Trim(text, " \t\"")
				if len(text) >= minTokenBytes && !yield(text) {
					return
				}
			}
		}
	}
}

// mergeToken merges the positions of one consistency token into list, keeping the highest Number for each Origin.
func (a *After) mergeToken(list []Position, text string, now int64) []Position {
	text, ok := strings.CutPrefix(text, tokenVersion)
	if !ok {
		return list
	}
	sealed, err := tokenEncoding.DecodeString(text)
	if err != nil {
		return list
	}
	b, err := a.aead.Open(sealed[:0], nil, sealed, nil)
	if err != nil || len(b) < 4 || now/1000-int64(binary.BigEndian.Uint32(b)) > int64(AfterLife/time.Second) {
		return list
	}

	b = b[4:]
	for len(b) > 8 {
		number, n := binary.Uvarint(b[8:])
		if n <= 0 {
			break
		}
		p := Position{replication.OriginID(binary.BigEndian.Uint64(b)), number}
		b = b[8+n:]
		if i := slices.IndexFunc(list, func(o Position) bool { return o.Origin == p.Origin }); i >= 0 {
			list[i].Number = max(list[i].Number, p.Number)
		} else {
			list = append(list, p)
		}
	}
	return list
}
