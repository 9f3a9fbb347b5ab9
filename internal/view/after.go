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
	"github.com/revokd/revokd/revocation"
)

// Position names a record by its origin and its number. A replica that has reached the position holds the record and all earlier ones of the origin.
type Position struct {
	Origin replication.OriginID
	Number uint64
}

// Limits of the header Revokd-After.
const (
	// AfterLife is how long a text counts: an hour. Replicas forget an origin later than that. So an origin that a replica does not know is always one that it has
	// not met yet.
	AfterLife = replication.ForgetAfter / 2
	// MaxAfter is the length of all texts of a check together, in bytes.
	MaxAfter = 2048
	// AfterWait is how long a check waits for the writes that its caller knows of. It never takes more than half of the time that the caller has left.
	AfterWait = 500 * time.Millisecond
	// MaxWaiting is how many checks may wait at the same time. Further ones are answered at once.
	MaxWaiting = 1024

	maxPositions = 64 // in one text
	minText      = 32 // bytes; the texts of version 1 are longer
)

// After makes the texts of the header Revokd-After, and reads them. A text stands for the positions of a write.
//
// The texts are encrypted and authenticated with a key that is derived from the first fingerprint key of the cluster. That key never changes, and every node
// and every client replica has it, so a change of the fingerprint keys does not concern the texts. Nobody else can make a text, or learn from one how much is
// revoked.
//
// A text is the version "1" and, in base32, the AES-GCM encryption of the time, 4 bytes, and of the positions: origin, 8 bytes, and number, a varint. Texts of
// other versions are ignored. So a release that introduces a version must send version 1 too, separated by a comma, until all nodes and clients know the new
// one.
//
// Each replica has an After of its own, which also counts the checks that wait.
type After struct {
	aead    cipher.AEAD
	waiting atomic.Int32
}

const afterVersion = "1"

// afterEncoding has one case. Random base64 can look like the beginning of a JWT, for which people search logs.
var afterEncoding = base32.StdEncoding.WithPadding(base32.NoPadding)

// NewAfter returns the After of a cluster.
func NewAfter(first revocation.Key) *After {
	key := sha256.Sum256(append([]byte("revokd after\x00"), first[:]...))
	block, _ := aes.NewCipher(key[:16]) // errors are impossible: the key has the right length, and the cipher is AES
	aead, _ := cipher.NewGCMWithRandomNonce(block)
	return &After{aead: aead}
}

// Text returns the text for a list of positions. now is guarded time. The text is empty if there are no positions, or too many.
func (a *After) Text(list []Position, now int64) string {
	if len(list) == 0 || len(list) > maxPositions {
		return ""
	}
	b := binary.BigEndian.AppendUint32(nil, uint32(now/1000))
	for _, p := range list {
		b = binary.BigEndian.AppendUint64(b, uint64(p.Origin))
		b = binary.AppendUvarint(b, p.Number)
	}
	return afterVersion + afterEncoding.EncodeToString(a.aead.Seal(nil, nil, b, nil))
}

// Read returns the positions in the values of a header. Each value may have several texts, separated by commas. Texts that no node of this cluster has made,
// and those older than [AfterLife], are ignored. ok is false if the values are too long to be read.
func (a *After) Read(values []string, now int64) (list []Position, ok bool) {
	if !Readable(values) {
		return nil, false
	}
	for text := range SplitAfter(values) {
		list = a.read(list, text, now)
	}
	return list, true
}

// Readable reports whether the values of a header are short enough to be read.
func Readable(values []string) bool {
	size := 0
	for text := range SplitAfter(values) {
		if size += len(text); size > MaxAfter {
			return false
		}
	}
	return true
}

// SplitAfter returns the texts in the values of a header, without what is too short for a text of any version.
func SplitAfter(values []string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, v := range values {
			for text := range strings.SplitSeq(v, ",") {
				if text = strings.Trim(text, " \t\""); len(text) >= minText && !yield(text) {
					return
				}
			}
		}
	}
}

// read adds the positions in a text to a list.
func (a *After) read(list []Position, text string, now int64) []Position {
	text, ok := strings.CutPrefix(text, afterVersion)
	if !ok {
		return list
	}
	sealed, err := afterEncoding.DecodeString(text)
	if err != nil {
		return list
	}
	b, err := a.aead.Open(sealed[:0], nil, sealed, nil)
	if err != nil || len(b) < 4 || now/1000-int64(binary.BigEndian.Uint32(b)) > int64(AfterLife/time.Second) {
		return list
	}
	for b = b[4:]; len(b) > 8; {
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
