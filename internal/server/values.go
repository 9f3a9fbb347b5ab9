package server

import (
	"bytes"
	"fmt"
	"math"

	"github.com/revokd/revokd/internal/refusal"
)

// Limits on the values in a request. Two bytes on the wire can decode to a hundred in memory, so a limit on bytes is
// not enough: the values are counted before they are decoded, and count within [Limits.Total].
const (
	ValuesOfOne  = 4096    // for a message about one token
	ValuesOfMany = 100_000 // for a batch: 100 for each of its at most 1000 items
	MaxNesting   = 128

	// FewValues is how many values a request may have without [Body.Reserve]. So few take no more memory than the
	// connection itself.
	FewValues = 256
	// valueBytes is about the memory of one decoded value.
	valueBytes = 128
)

// ErrValues is the refusal of a request with too many values.
var ErrValues = refusal.Bad("body", "too_large", "",
	fmt.Sprintf("at most %d values, %d in a batch, nested at most %d deep", ValuesOfOne, ValuesOfMany, MaxNesting))

// CountJSON returns the number of objects, arrays and values after a comma, or [math.MaxInt] if they are nested too
// deeply. b need not be valid.
func CountJSON(b []byte) (n int) {
	depth := 0
	quoted := false
	for i := 0; i < len(b); i++ {
		switch c := b[i]; {
		case quoted && c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == ',':
			n++
		case c == '{' || c == '[':
			n++
			depth++
			if depth > MaxNesting {
				return math.MaxInt
			}
		case c == '}' || c == ']':
			depth--
		}
	}
	return n
}

// Reserve counts the memory that decoding this many values takes, as if it had been read from the body. After an error
// the caller must not decode them.
func (b *Body) Reserve(values int) error {
	if values <= FewValues {
		return nil
	}

	n := int64(values) * valueBytes
	// Take nothing unless all fits. Otherwise requests that arrive together would refuse each other.
	for {
		total := b.server.pendingBytes.Load()
		if total+n > b.server.Limits.Total {
			return b.overloadError()
		}
		if b.server.pendingBytes.CompareAndSwap(total, total+n) {
			b.addReserved(n)
			return nil
		}
	}
}

// JSON is [Body.All] for a body that will be decoded as JSON, and may have at most this many values.
func (b *Body) JSON(size int64, most int) ([]byte, error) {
	text, err := b.All(size)
	if err != nil {
		return nil, err
	}
	return text, b.reserveAtMost(CountJSON(text), most)
}

// Text is [Body.All] for a body that will be decoded as a form or as JSON, such as a list of events.
func (b *Body) Text(size int64) ([]byte, error) {
	text, err := b.All(size)
	if err != nil {
		return nil, err
	}
	return text, b.reserveAtMost(max(CountJSON(text), bytes.Count(text, []byte("&"))), ValuesOfMany)
}

// reserveAtMost reserves memory for a number of values, or returns [ErrValues] if there are more than most.
func (b *Body) reserveAtMost(values, most int) error {
	if values > most {
		return ErrValues
	}
	return b.Reserve(values)
}
