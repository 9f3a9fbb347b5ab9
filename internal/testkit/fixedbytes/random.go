package fixedbytes

import (
	"crypto/rand"
	"testing"
)

// FixRandom makes each call of [rand.Read] return the bytes first, first+1 and so on, until the test ends. That fixes
// the random ids in a format. The test must not be parallel.
//
// A seed for testing/cryptotest would not do, because its bytes may change with the version of Go.
func FixRandom(t testing.TB, first byte) {
	t.Setenv("FIXED_RANDOM", "1") // only because Setenv refuses to run in a parallel test

	random := rand.Reader
	rand.Reader = countFrom(first)
	t.Cleanup(func() { rand.Reader = random })
}

type countFrom byte

func (first countFrom) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = byte(first) + byte(i)
	}
	return len(b), nil
}
