package library_test

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"math/bits"
	"net/http"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/front/library"
)

// This file has the filter of a library, written from docs/contributing/sync.md. It shares no code with the node.

type filterResponse struct {
	Run      string
	Position uint64
	Changed  []int
	Filter   *struct {
		Unavailable, Message string
		From, To             *uint64
		Added                []uint32
		More                 bool
		Page                 *filterPage
	}
	Answers []struct {
		Verdict   string
		Stencil   *stencil
		NoStencil string `json:"no_stencil"`
	}
}

type filterPage struct {
	ID       uint64 `json:"id"`
	Position uint64 `json:"position"`
	Size     int    `json:"size"`
	Bloom    int    `json:"bloom"`
	ReloadMS int64  `json:"reload_ms"`
	Offset   int    `json:"offset"`
	Data     []byte `json:"data"`
}

type stencil struct {
	Pattern string
	Tags    []uint32
	Hashes  []struct {
		State string
		Size  int
		Parts []any
		Tag   uint32
	}
	Issued, End            int
	Life, Earliest, Latest int64
	NewestMS               int64 `json:"newest_ms"`

	context string
	pattern *regexp.Regexp
	learnt  time.Time
}

// question is a token as a library sends it.
type question struct {
	Signed  string  `json:"signed,omitzero"`
	Payload string  `json:"payload,omitzero"`
	KeyID   *string `json:"key_id,omitzero"`
}

// split returns what a stencil's example must share with q, and q's payload as Latin-1.
func (q question) split() (context, payload string) {
	context, encoded, signed := strings.Cut(q.Signed, ".")
	raw, _ := base64.RawURLEncoding.DecodeString(encoded)
	if !signed {
		raw = []byte(q.Payload)
	}
	if q.KeyID != nil {
		context = "." + *q.KeyID
	}

	var b strings.Builder
	for _, c := range raw {
		b.WriteRune(rune(c))
	}
	return context, b.String()
}

type follower struct {
	t        testing.TB
	url      string
	run      string
	position uint64
	body     []byte // of the latest answer

	filter   *filterPage // with all the data; Position advances
	added    map[uint32]uint32
	stencils []*stencil
}

// call sends a request, and takes the changes and the added tags from its answer.
func (f *follower) call(header string, tokens ...question) (a filterResponse) {
	f.t.Helper()
	if f.filter != nil {
		header += fmt.Sprint("&position=", f.filter.Position)
	}
	body, _ := json.Marshal(map[string]any{"run": f.run, "position": f.position, "tokens": tokens})
	req, _ := http.NewRequest(http.MethodPost, f.url+library.Path, strings.NewReader(string(body)))
	req.Header = http.Header{"Content-Type": {"application/json"}, "Revokd-Filter": {header}}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		f.t.Fatal(err)
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	if err := json.Unmarshal(text, &a); err != nil || a.Filter == nil || len(text) > 128<<10 {
		f.t.Fatalf("sync with %q = %s %.200s (%v), want an answer with a filter", header, res.Status, text, err)
	}

	f.run, f.position, f.body = a.Run, a.Position, text
	if slices.Contains(a.Changed, 0) {
		f.stencils = nil
	}
	for pair := range slices.Chunk(a.Filter.Added, 2) {
		f.added[pair[0]] = max(f.added[pair[0]], pair[1])
	}
	if a.Filter.To != nil {
		f.filter.Position = *a.Filter.To
	} else {
		f.filter = nil
	}
	return a
}

// load downloads a filter, and catches up with the node.
func (f *follower) load() {
	f.t.Helper()
	f.filter = nil
	var next *filterPage
	for deadline := time.Now().Add(time.Minute); next == nil || len(next.Data) < next.Size; {
		header := "offset=0"
		if next != nil {
			header = fmt.Sprintf("id=%d&offset=%d", next.ID, len(next.Data))
		}
		switch p := f.call(header).Filter.Page; {
		case time.Now().After(deadline):
			f.t.Fatal("the node sends no filter")
		case p == nil:
			time.Sleep(time.Millisecond) // the node is building the filter, or pauses between pages
		case p.Offset == 0:
			next = p
		default:
			next.Data = append(next.Data, p.Data...)
		}
	}

	f.filter, f.added = next, map[uint32]uint32{}
	for f.call("").Filter.More {
	}
}

// ask returns the node's verdict, and learns the token's stencil.
func (f *follower) ask(q question, now time.Time) string {
	f.t.Helper()
	a := f.call("stencil=0", q).Answers[0]
	s := a.Stencil
	if s == nil {
		return a.Verdict
	}

	// Go's engine refuses so many nested repetitions, and needs no limit to be fast.
	s.pattern = regexp.MustCompile(`^(?:` + strings.ReplaceAll(s.Pattern, "{0,999}", "*") + `)$`)
	context, payload := q.split()
	s.context, s.learnt = context, now
	groups := s.pattern.FindStringSubmatch(payload)
	if groups == nil {
		f.t.Fatalf("the pattern %s does not match its example %s", s.Pattern, payload)
	}
	for i, h := range s.Hashes {
		if got := s.tag(i, groups, q); got != h.Tag {
			f.t.Fatalf("hash %+v of %s = %d, want its tag", h, payload, got)
		}
	}
	f.stencils = append(f.stencils, s)
	return a.Verdict
}

// clears reports whether the token is active without a call, at least in an outage, and whether it fits a stencil.
func (f *follower) clears(q question, now time.Time) (active, fits bool) {
	for _, s := range f.stencils {
		if r := s.read(q); r != nil {
			return f.filter != nil && f.filter.Position >= f.position && s.admits(r, now) && !f.lists(r), true
		}
	}
	return false, false
}

// reading is what a stencil finds in a token.
type reading struct {
	Issued int64    `json:"issued"`
	End    int64    `json:"end"`
	Tags   []uint32 `json:"tags"` // first those of the stencil's hashes, and then its own
}

// read returns nil if the token does not fit.
func (s *stencil) read(q question) *reading {
	context, payload := q.split()
	if s.context != context {
		return nil
	}
	groups := s.pattern.FindStringSubmatch(payload)
	if groups == nil {
		return nil
	}

	var r reading
	if s.Issued > 0 {
		r.Issued, _ = strconv.ParseInt(groups[s.Issued], 10, 64)
	}
	r.End, _ = strconv.ParseInt(groups[s.End], 10, 64)
	for i := range s.Hashes {
		r.Tags = append(r.Tags, s.tag(i, groups, q))
	}
	r.Tags = append(r.Tags, s.Tags...)
	return &r
}

// admits reports whether the times of a token are within the limits of its stencil.
func (s *stencil) admits(r *reading, now time.Time) bool {
	return r.Issued <= r.End && r.End-r.Issued <= s.Life &&
		float64(r.End) >= float64(s.Earliest)+now.Sub(s.learnt).Seconds() && r.End <= s.Latest
}

// isAhead reports whether a token is dated in the future.
func (s *stencil) isAhead(r *reading, now time.Time) bool {
	return s.NewestMS > 0 && 1000*cmp.Or(r.Issued, r.End) > s.NewestMS+now.Sub(s.learnt).Milliseconds()
}

// lists reports whether a record may concern a token.
func (f *follower) lists(r *reading) bool {
	return slices.ContainsFunc(r.Tags, func(tag uint32) bool { return !f.passes(tag, r.Issued) })
}

func (f *follower) passes(tag uint32, issued int64) bool {
	data, inBloom := f.filter.Data, true
	for i := range uint32(8) {
		n := (tag + i*(bits.RotateLeft32(tag*0x9e3779b1, 16)|1)) % uint32(8*f.filter.Bloom)
		inBloom = inBloom && data[n/8]>>(n%8)&1 == 1
	}

	count := (f.filter.Size - f.filter.Bloom) / 8
	word := func(i int) uint32 { return binary.LittleEndian.Uint32(data[f.filter.Bloom+4*i:]) }
	floor := f.added[tag]
	if i := sort.Search(count, func(i int) bool { return word(i) >= tag }); i < count && word(i) == tag {
		floor = max(floor, word(count+i))
	}
	return !inBloom && int64(floor) <= issued
}

// tag finishes hash i.
func (s *stencil) tag(i int, groups []string, q question) uint32 {
	h := s.Hashes[i]
	var message []byte
	addText := func(text string) {
		message = append(binary.BigEndian.AppendUint16(append(message, 1), uint16(len(text))), text...)
	}
	for _, part := range h.Parts {
		switch n, isGroup := part.(float64); {
		case !isGroup:
			message, _ = hex.AppendDecode(message, []byte(part.(string)))
		case n == 0:
			addText(fmt.Sprintf("%x", sha256.Sum256([]byte(q.Signed))))
		case n > 0:
			addText(groups[int(n)])
		default:
			number, _ := strconv.ParseUint(groups[int(-n)], 10, 64)
			message = binary.BigEndian.AppendUint64(append(message, 2, 0, 8), number)
		}
	}
	size := byte(h.Size + len(message))
	message = append(append(message, make([]byte, 7-len(message)%8)...), size)

	var v [4]uint64
	state, _ := hex.DecodeString(h.State)
	_, _ = binary.Decode(state, binary.LittleEndian, &v)
	rounds := func(n int) {
		for range n {
			v[0], v[2] = v[0]+v[1], v[2]+v[3]
			v[1], v[3] = bits.RotateLeft64(v[1], 13)^v[0], bits.RotateLeft64(v[3], 16)^v[2]
			v[0], v[2] = bits.RotateLeft64(v[0], 32)+v[3], v[2]+v[1]
			v[1], v[3] = bits.RotateLeft64(v[1], 17)^v[2], bits.RotateLeft64(v[3], 21)^v[0]
			v[2] = bits.RotateLeft64(v[2], 32)
		}
	}
	for word := range slices.Chunk(message, 8) {
		v[3] ^= binary.LittleEndian.Uint64(word)
		rounds(2)
		v[0] ^= binary.LittleEndian.Uint64(word)
	}
	v[2] ^= 0xee
	rounds(4)
	v[1] ^= 0xdd
	rounds(4)
	return uint32(v[0] ^ v[1] ^ v[2] ^ v[3])
}
