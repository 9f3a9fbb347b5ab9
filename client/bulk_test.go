package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/revocation"
)

// itemsExpireAt is the same for all calls of ids, so that a repeated item is covered however much later it comes.
var itemsExpireAt = time.Now().Add(2 * time.Hour)

// tokenItems names tokens t0, t1, ... from one index to another.
func tokenItems(from, to int) iter.Seq[Item] {
	return func(yield func(Item) bool) {
		for i := from; i < to; i++ {
			if !yield(Item{Match: Match{"iss": "i", "jti": fmt.Sprint("t", i)}, ExpiresAt: itemsExpireAt}) {
				return
			}
		}
	}
}

func TestRevokeAll(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	c := openReady(t, Config{Addrs: []string{s.addr}})
	const n = 2*maxChunkItems + 100
	var steps []int64
	got, err := c.RevokeAll(t.Context(), tokenItems(0, n), func(b Bulk) { steps = append(steps, b.Acknowledged) }, Reason("logout"))
	if err != nil || got.Acknowledged != n || got.Revoked != n || got.Refused != 0 || got.Receipt.Ack != AckLocal {
		t.Fatalf("%+v %v", got, err)
	}
	if !slices.IsSorted(steps) || len(steps) < 3 || steps[len(steps)-1] != n {
		t.Errorf("progress %v", steps)
	}
	for _, i := range []int{0, maxChunkItems - 1, maxChunkItems, n - 1} {
		wantStatus(t, c, fmt.Sprint("t", i), revocation.Revoked)
	}
	wantStatus(t, c, fmt.Sprint("t", n), revocation.Active)
	// Where an interrupted caller goes on does not matter to the result.
	got, err = c.RevokeAll(t.Context(), tokenItems(n-10, n+10), nil)
	if err != nil || got.Revoked != 10 || got.Covered != 10 {
		t.Errorf("%+v %v", got, err)
	}
	if got, err := c.RevokeAll(t.Context(), tokenItems(0, 0), nil); err != nil || got.Acknowledged != 0 {
		t.Errorf("nothing: %+v %v", got, err)
	}
}

// Refused items stop nothing and are listed by their place, whether the node refuses them or they are not sent at all.
func TestRevokeAllRefused(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	c := openReady(t, Config{Addrs: []string{s.addr}})
	good := Item{Match: Match{"iss": "i", "jti": "t1"}}
	items := []Item{
		good,
		{},
		{Match: Match{"iss": "i", "jti": 1.5}},
		{Token: "not a token"},
		{Match: Match{"iss": "i", "sub": "a"}, ExpiresAt: time.Now().Add(1000 * 24 * time.Hour)},
		{Match: Match{"iss": "i", "jti": "t2"}, Reason: "no such reason"},
		{Token: "t", BelowClaim: "v"},
		{Match: Match{"jti": "t3"}, Session: true},
		{Match: Match{"iss": "i", "sub": "bob"}, BelowClaim: "v", BelowValue: 3},
		{Match: Match{"iss": "i", "jti": "t9"}},
	}
	got, err := c.RevokeAll(t.Context(), slices.Values(items), nil)
	if err != nil || got.Acknowledged != int64(len(items)) || got.Revoked != 3 || got.Refused != 7 {
		t.Fatalf("%+v %v", got, err)
	}
	var where []int64
	for _, r := range got.Refusals {
		where = append(where, r.Index)
		if r.Code == "" || strings.Contains(r.Error(), "alice") {
			t.Errorf("%+v", r)
		}
	}
	if !slices.Equal(where, []int64{1, 2, 3, 4, 5, 6, 7}) {
		t.Errorf("refused %v", where)
	}
	wantStatus(t, c, "t9", revocation.Revoked)
	for i, o := range []Option{ExpiresAt(time.Now()), IssuedBefore(time.Now()), IdempotencyKey("k"), Reason("none")} {
		if _, err := c.RevokeAll(t.Context(), tokenItems(0, 1), nil, o); !errors.Is(err, ErrConfig) {
			t.Errorf("option %d: %v", i, err)
		}
	}
	// Many refusals are counted, and the first of them listed.
	got, err = c.RevokeAll(t.Context(), func(yield func(Item) bool) {
		for range MaxRefused + 5 {
			if !yield(Item{}) {
				return
			}
		}
	}, nil)
	if err != nil || got.Refused != MaxRefused+5 || len(got.Refusals) != MaxRefused {
		t.Errorf("%d refused, %d listed, %v", got.Refused, len(got.Refusals), err)
	}
}

// What the nodes say about items is counted over all of them, however they are sent.
func TestRevokeAllNotes(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	c := openReady(t, Config{Addrs: []string{s.addr}})
	if err := s.node.SetPolicy(t.Context(), revocation.Policy{Issuers: map[string]revocation.Settings{"i": {}}}); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}
	items := slices.Collect(tokenItems(0, maxChunkItems+3))
	items[1].Match["iss"], items[maxChunkItems+1].Match["iss"], items[maxChunkItems+2].Match["iss"] = "e", "e", "e"
	first := 0
	got, err := c.RevokeAll(t.Context(), slices.Values(items), func(b Bulk) {
		if first == 0 {
			first = int(b.Notes[1].Items)
		}
	})
	if err != nil || first != 1 || len(got.Notes) != 2 || got.Notes[0].Kind != revocation.NoteNoTokenSeen ||
		got.Notes[1].Kind != revocation.NoteIssuerUnknown || got.Notes[1].Message == "" || got.Notes[1].Items != 3 {
		t.Errorf("first %d, then %+v, %v", first, got.Notes, err)
	}
}

// responseDropper carries out calls and loses their answers.
type responseDropper struct {
	http.RoundTripper
	path      string
	toLose    atomic.Int32
	afterLoss func() // called after each loss, unless nil
}

func (l *responseDropper) wrap(next http.RoundTripper) http.RoundTripper {
	l.RoundTripper = next
	return l
}

func (l *responseDropper) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := l.RoundTripper.RoundTrip(r)
	if err != nil || !strings.HasSuffix(r.URL.Path, l.path) || l.toLose.Add(-1) < 0 {
		return res, err
	}
	_, _ = io.Copy(io.Discard, res.Body)
	_ = res.Body.Close()
	if l.afterLoss != nil {
		l.afterLoss()
	}
	return nil, errors.New("connection reset by peer")
}

// A retry revokes the tokens that were issued since the first attempt, unless the caller has fixed the cutoff.
func TestAnswerLost(t *testing.T) {
	t.Parallel()
	subject := func(o ...Option) func(*Client) error {
		return func(c *Client) error {
			_, err := c.RevokeSubject(t.Context(), "i", "alice", o...)
			return err
		}
	}
	inBulk := func(c *Client) error {
		_, err := c.RevokeAll(t.Context(), slices.Values([]Item{{Match: Match{"iss": "i", "sub": "alice"}}}), nil)
		return err
	}
	for _, test := range []struct {
		name, path string
		revoke     func(*Client) error
		renewed    revocation.Status
	}{
		{"default", "/Revoke", subject(), revocation.Revoked},
		{"in bulk", "/RevokeStream", inBulk, revocation.Revoked},
		{"own cutoff", "/Revoke", subject(IssuedBefore(time.Now())), revocation.Active},
		{"own key", "/Revoke", subject(IdempotencyKey("k")), revocation.Active},
	} {
		s := newServer(t, "127.0.0.1:0")
		old, renewed := aliceClaims(t, "old"), aliceClaims(t, "renewed")
		l := &responseDropper{path: test.path, afterLoss: func() {
			at := time.Now().UnixMilli() + 1
			renewed.SetIssuedAt(at)
			time.Sleep(time.Until(time.UnixMilli(at + 2))) // cutoffs have milliseconds
		}}
		l.toLose.Store(1)
		c := openWrapped(t, Config{Addrs: []string{s.addr}, MinBackoff: time.Millisecond}, l.wrap)
		if err := test.revoke(c); err != nil {
			t.Fatalf("%s: %v", test.name, err)
		}
		if a, b := c.Check(old).Status, c.Check(renewed).Status; a != revocation.Revoked || b != test.renewed {
			t.Errorf("%s: the old token is %s, the renewed one %s", test.name, a, b)
		}
	}
}

// A run whose answer was lost is sent again as a whole.
func TestRevokeAllAnswerLost(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	l := &responseDropper{path: "/RevokeStream"}
	c := openWrapped(t, Config{Addrs: []string{s.addr}}, l.wrap)
	for _, lost := range []int32{1, maxAttempts - 1} {
		l.toLose.Store(lost)
		got, err := c.RevokeAll(t.Context(), tokenItems(0, 3000), nil)
		if err != nil || got.Acknowledged != 3000 || got.Revoked+got.Covered != 3000 {
			t.Errorf("%d answers lost: %+v %v", lost, got, err)
		}
	}
	l.toLose.Store(1000)
	got, err := c.RevokeAll(t.Context(), tokenItems(0, 10), nil)
	if !errors.Is(err, ErrUnavailable) || got.Acknowledged != 0 {
		t.Errorf("all answers lost: %+v %v", got, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.RevokeAll(ctx, tokenItems(0, 10), nil); !errors.Is(err, context.Canceled) {
		t.Errorf("an ended context: %v", err)
	}
}
