package server

import (
	"bytes"
	"fmt"
	"math"

	"github.com/revokd/revokd/internal/refusal"
)

// Limits on the number of values in a request, such as list elements and nested objects. A limit on bytes is not
// enough, because two bytes on the wire can decode to a hundred in memory. So the values are counted before decoding,
// and their memory is charged to [Limits.Total].
const (
	ValuesOfOne  = 4096    // for a message about one token
	ValuesOfMany = 100_000 // for a batch: 100 for each of its at most 1000 items
	MaxNesting   = 128

	// FewValues is the number of values up to which a request is decoded without reserving memory in [Limits.Total].
	// That many values take no more memory than the connection itself.
	FewValues = 256
	// bytesPerDecodedValue is about the memory of one decoded value.
	bytesPerDecodedValue = 128
)

// ErrValues is the refusal of a request with too many values.
var ErrValues = refusal.Bad("body", "too_large", "",
	fmt.Sprintf("at most %d values, %d in a batch, nested at most %d deep", ValuesOfOne, ValuesOfMany, MaxNesting))

// CountJSON estimates the number of values in b by counting the opening brackets and commas outside strings. It returns
// [math.MaxInt] if the nesting exceeds [MaxNesting]. b need not be valid JSON.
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

// Reserve charges the memory for decoding the given number of values to the server's budget, [Limits.Total]. If the
// budget is used up, it returns an error, and the caller must not decode them.
func (b *Body) Reserve(values int) error {
	if values <= FewValues {
		return nil
	}

	n := int64(values) * bytesPerDecodedValue
	// Add n only if it fits. Adding first and checking afterwards could make concurrent requests all fail, although
	// there is room for one of them.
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

// JSON reads the whole body like [Body.All], and reserves the memory for decoding it as JSON. It returns [ErrValues] if
// the number of values exceeds most.
func (b *Body) JSON(size int64, most int) ([]byte, error) {
	text, err := b.All(size)
	if err != nil {
		return nil, err
	}
	return text, b.reserveAtMost(CountJSON(text), most)
}

// Text reads the whole body like [Body.All], and reserves the memory for decoding it either as a form or as JSON.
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
