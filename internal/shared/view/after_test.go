package view

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
)

const afterNow = int64(1_700_000_000_000)

var afterKey = revocation.Key{1, 2, 3}

// A consistency token names writes by their positions, each a writer (origin) and a sequence number. Read returns the
// positions that Text has encoded. Text returns "" for no positions or too many.
func TestConsistencyTokenRoundTrips(t *testing.T) {
	a := NewAfter(afterKey)
	rapid.Check(t, func(t *rapid.T) {
		var want []Position
		for i := range rapid.IntRange(1, maxPositions).Draw(t, "positions") {
			number := rapid.Uint64Range(1, replication.MaxNumber).Draw(t, "number")
			// The origins are arbitrary, but must differ, because Read merges positions with the same origin.
			want = append(want, Position{replication.MakeOrigin(uint64(i+1)<<32, replication.Urgent), number})
		}
		text := a.Text(want, afterNow)
		if len(text) > MaxAfter || len(text) < minTokenBytes {
			t.Fatalf("Text() has %d bytes, want %d to %d", len(text), minTokenBytes, MaxAfter)
		}
		if got, ok := a.Read([]string{text}, afterNow); !ok || !slices.Equal(got, want) {
			t.Fatalf("Read(Text()) = %v, %t; want %v, true", got, ok, want)
		}
	})

	if text := a.Text(make([]Position, maxPositions+1), afterNow); text != "" {
		t.Errorf("Text(too many positions) = %q, want none", text)
	}
	if text := a.Text(nil, afterNow); text != "" {
		t.Errorf("Text(nil) = %q, want none", text)
	}
}

// A consistency token names writes by their positions, each a writer (origin) and a sequence number. Read merges the
// positions of all valid tokens, ignores damaged, foreign and expired ones, and refuses too many.
func TestAfterReadMergesValidTokens(t *testing.T) {
	a := NewAfter(afterKey)
	first, second := Position{Origin: 16, Number: 7}, Position{Origin: 18, Number: 1 << 30}
	one := a.Text([]Position{first}, afterNow)
	two := a.Text([]Position{second}, afterNow)
	later := a.Text([]Position{{Origin: 16, Number: 9}}, afterNow)

	// Tokens are randomized: the same position gives a different one each time.
	if again := a.Text([]Position{first}, afterNow); again == one {
		t.Errorf("Text returned %q twice, want different tokens so that outsiders cannot compare them", one)
	}

	changed := []byte(one)
	changed[20] ^= 1 // flip a bit somewhere in the middle
	for _, test := range []struct {
		name   string
		values []string
		now    int64
		want   []Position
	}{
		{name: "none"},
		{name: "one", values: []string{one}, want: []Position{first}},
		{name: "two headers", values: []string{one, two}, want: []Position{first, second}},
		{name: "joined by a proxy", values: []string{one + ", " + two}, want: []Position{first, second}},
		{
			name: "joined, with quotes and blanks", values: []string{` "` + one + `" ,,` + two + "\t,"},
			want: []Position{first, second},
		},
		{name: "higher number wins", values: []string{later, one}, want: []Position{{Origin: 16, Number: 9}}},
		{name: "the same twice", values: []string{one, one}, want: []Position{first}},
		{name: "among junk", values: []string{"hello", one, strings.Repeat("x", 60)}, want: []Position{first}},
		{name: "tampered with", values: []string{string(changed)}},
		{name: "truncated", values: []string{one[:len(one)-1]}},
		{name: "of another cluster", values: []string{NewAfter(revocation.Key{9}).Text([]Position{first}, afterNow)}},
		{name: "of a later version", values: []string{"2" + one[1:], two}, want: []Position{second}},
		{name: "an hour old", values: []string{one}, now: afterNow + AfterLife.Milliseconds(), want: []Position{first}},
		{name: "expired", values: []string{one}, now: afterNow + (AfterLife + time.Second).Milliseconds()},
		{
			name: "issued by a clock that is ahead", values: []string{one}, now: afterNow - 48*time.Hour.Milliseconds(),
			want: []Position{first},
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			now := test.now
			if now == 0 {
				now = afterNow
			}
			if got, ok := a.Read(test.values, now); !ok || !slices.Equal(got, test.want) {
				t.Errorf("Read(%q) = %v, %t; want %v, true", test.values, got, ok, test.want)
			}
		})
	}

	// The tokens may have MaxAfter bytes in total. Items that are too short to be tokens do not count.
	var many []string
	for range MaxAfter/len(one) + 1 {
		many = append(many, one)
	}
	if _, ok := a.Read(many, afterNow); ok {
		t.Error("Read(too many headers) is ok, want a refusal")
	}
	if _, ok := a.Read([]string{strings.Join(many, ",")}, afterNow); ok {
		t.Error("Read(too many tokens in one header) is ok, want a refusal")
	}
	if _, ok := a.Read([]string{strings.Repeat("a,", 1<<20)}, afterNow); !ok {
		t.Error("Read(many short items) was refused, want ok")
	}
}

// A consistency token is encrypted, because the positions in it would reveal how much is revoked. The test looks for
// the bytes of a position's origin id in the decoded token.
func TestConsistencyTokenHidesItsPositions(t *testing.T) {
	a := NewAfter(afterKey)
	position := Position{Origin: 0x1122334455667788, Number: 42}
	// [1:] skips the version character before the base32.
	sealed, err := tokenEncoding.DecodeString(a.Text([]Position{position}, afterNow)[1:])
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(sealed), "\x11\x22\x33\x44") {
		t.Errorf("Text() decodes to %x, want the origin 1122334455667788 not to appear", sealed)
	}
}

// FuzzAfter checks that no modified token yields a position that the genuine tokens lack.
func FuzzAfter(f *testing.F) {
	a := NewAfter(afterKey)
	f.Add(a.Text([]Position{{Origin: 16, Number: 7}}, afterNow))
	f.Add(fmt.Sprintf("%s, %s",
		a.Text([]Position{{Origin: 16, Number: 7}, {Origin: 18, Number: 9}}, afterNow), "1abc"))
	f.Add(strings.Repeat(",", 100))
	genuineToken := a.Text([]Position{{Origin: 16, Number: 7}, {Origin: 18, Number: 9}}, afterNow)
	genuine, _ := a.Read([]string{genuineToken}, afterNow)
	f.Fuzz(func(t *testing.T, text string) {
		list, ok := a.Read([]string{text}, afterNow)
		if !ok && len(text) <= MaxAfter {
			t.Fatalf("Read(%d bytes) was refused, want ok up to %d", len(text), MaxAfter)
		}
		for _, p := range list {
			if !slices.Contains(genuine, p) {
				t.Fatalf("Read(%q) has the position %v, want only %v", text, p, genuine)
			}
		}
	})
}

func BenchmarkAfterRead(b *testing.B) {
	a := NewAfter(afterKey)
	text := a.Text([]Position{{Origin: 16, Number: 7}}, afterNow)
	for name, value := range map[string]string{
		"genuine": text, "wrong": text[:10] + "A" + text[11:] + "",
		"long": strings.Repeat("1"+strings.Repeat("a", 50)+",", 40),
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				a.Read([]string{value}, afterNow)
			}
		})
	}
}
