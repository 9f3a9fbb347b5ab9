package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// RevokeAll revokes a list that takes three chunks. Its progress reports count up to the length of the list.
func TestRevokeAllRevokesListOfSeveralChunks(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		const n = 2*maxChunkItems + 100
		var steps []int64
		recordProgress := func(b Bulk) { steps = append(steps, b.Acknowledged) }
		got, err := c.RevokeAll(t.Context(), TokenItems(0, n), recordProgress, Because(revocation.ReasonLogout))
		if err != nil {
			t.Fatalf("RevokeAll: %v", err)
		}
		if got.Acknowledged != n || got.Revoked != n || got.Refused != 0 {
			t.Fatalf("RevokeAll = %+v, want %d items acknowledged and revoked, and none refused", got, n)
		}
		if got.Receipt.Ack != AckLocal {
			t.Fatalf("Receipt.Ack = %d, want AckLocal", got.Receipt.Ack)
		}
		if !slices.IsSorted(steps) || len(steps) < 3 || steps[len(steps)-1] != n {
			t.Errorf("progress = %v, want at least 3 rising counts that end with %d", steps, n)
		}

		// Check both ends of the list, and both sides of a chunk boundary.
		for _, i := range []int{0, maxChunkItems - 1, maxChunkItems, n - 1} {
			WantStatus(t, c, fmt.Sprint("t", i), revocation.Revoked)
		}
		WantStatus(t, c, fmt.Sprint("t", n), revocation.Active)
	})
}

// Items that are sent again count as covered, so an interrupted caller can safely resume early.
func TestRevokeAllCountsRepeatedItemsAsCovered(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		const n = 100
		if _, err := c.RevokeAll(t.Context(), TokenItems(0, n), nil); err != nil {
			t.Fatalf("RevokeAll: %v", err)
		}

		// Resume ten items too early.
		got, err := c.RevokeAll(t.Context(), TokenItems(n-10, n+10), nil)
		if err != nil || got.Revoked != 10 || got.Covered != 10 {
			t.Errorf("RevokeAll(10 old and 10 new items) = %+v, %v, want 10 covered and 10 revoked", got, err)
		}
	})
}

// An empty list is not an error.
func TestRevokeAllAcceptsEmptyList(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		if got, err := c.RevokeAll(t.Context(), TokenItems(0, 0), nil); err != nil || got.Acknowledged != 0 {
			t.Errorf("RevokeAll(no items) = %+v, %v, want success with none acknowledged", got, err)
		}
	})
}

// An invalid item does not stop RevokeAll. It is listed with its index, whether the node or the client has refused it.
func TestRevokeAllGoesOnPastRefusedItems(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		// Items 1 to 7 are invalid. The first and the last two are valid.
		good := Item{Match: Match{"iss": "i", "jti": "t1"}}
		items := []Item{
			good,
			{},                                     // no target
			{Match: Match{"iss": "i", "jti": 1.5}}, // a value of an unsupported type
			{Token: "not a token"},
			// This one expires too late.
			{Match: Match{"iss": "i", "sub": "a"}, ExpiresAt: time.Now().Add(1000 * 24 * time.Hour)},
			{Match: Match{"iss": "i", "jti": "t2"}, Reason: "no such reason"},
			{Token: "t", BelowClaim: "v"},              // a threshold needs a match
			{Match: Match{"jti": "t3"}, Session: true}, // a session needs a token
			{Match: Match{"iss": "i", "sub": "bob"}, BelowClaim: "v", BelowValue: 3},
			{Match: Match{"iss": "i", "jti": "t9"}},
		}
		got, err := c.RevokeAll(t.Context(), slices.Values(items), nil)
		if err != nil {
			t.Fatalf("RevokeAll: %v", err)
		}
		if got.Acknowledged != int64(len(items)) || got.Revoked != 3 || got.Refused != 7 {
			t.Fatalf("RevokeAll = %+v, want all %d items acknowledged, 3 revoked and 7 refused", got, len(items))
		}

		var where []int64
		for _, r := range got.Refusals {
			where = append(where, r.Index)
			if r.Code == "" || strings.Contains(r.Error(), "alice") {
				t.Errorf("refusal = %+v, want a code and no claim value", r)
			}
		}
		if !slices.Equal(where, []int64{1, 2, 3, 4, 5, 6, 7}) {
			t.Errorf("the refused indexes are %v, want 1 to 7", where)
		}
		WantStatus(t, c, "t9", revocation.Revoked)
	})
}

// An option that is invalid, or that suits only a single write, fails the whole call.
func TestRevokeAllRejectsUnsuitableOptions(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		for name, o := range map[string]Option{
			"ExpiresAt":         ExpiresAt(time.Now()),
			"IssuedBefore":      IssuedBefore(time.Now()),
			"IdempotencyKey":    IdempotencyKey("k"),
			"an unknown reason": Because(99),
		} {
			if _, err := c.RevokeAll(t.Context(), TokenItems(0, 1), nil, o); !errors.Is(err, ErrConfig) {
				t.Errorf("RevokeAll with %s = %v, want ErrConfig", name, err)
			}
		}
	})
}

// All refusals are counted, but only MaxRefused of them are listed.
func TestRevokeAllListsAtMostMaxRefused(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		got, err := c.RevokeAll(t.Context(), func(yield func(Item) bool) {
			for range MaxRefused + 5 {
				if !yield(Item{}) { // refused, because it has no target
					return
				}
			}
		}, nil)
		if err != nil || got.Refused != MaxRefused+5 || len(got.Refusals) != MaxRefused {
			t.Errorf("RevokeAll(invalid items) counts %d refusals and lists %d (error %v), want %d and %d",
				got.Refused, len(got.Refusals), err, MaxRefused+5, MaxRefused)
		}
	})
}

// RevokeAll returns each kind of note once, with the number of items that got it in all chunks together.
func TestRevokeAllCountsNotesAcrossChunks(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})
		policy := revocation.Policy{Issuers: map[string]revocation.Settings{"i": {}}}
		if err := s.Node.SetPolicy(t.Context(), policy); err != nil {
			t.Fatalf("SetPolicy: %v", err)
		}

		// One item in the first chunk and two in the second name an issuer that the node does not know.
		items := slices.Collect(TokenItems(0, maxChunkItems+3))
		for _, i := range []int{1, maxChunkItems + 1, maxChunkItems + 2} {
			items[i].Match["iss"] = "e"
		}

		// Notes[0] says that the node has seen no token yet, and Notes[1] is about the issuer.
		afterFirstChunk := 0
		got, err := c.RevokeAll(t.Context(), slices.Values(items), func(b Bulk) {
			if afterFirstChunk == 0 {
				afterFirstChunk = int(b.Notes[1].Items)
			}
		})
		if err != nil {
			t.Fatalf("RevokeAll: %v", err)
		}

		if afterFirstChunk != 1 {
			t.Errorf("the first progress report counts %d items with an unknown issuer, want 1", afterFirstChunk)
		}
		if len(got.Notes) != 2 {
			t.Fatalf("Notes = %+v, want 2 notes", got.Notes)
		}
		if kind := got.Notes[0].Kind; kind != revocation.NoteNoTokenSeen {
			t.Errorf("Notes[0].Kind = %s, want %s", kind, revocation.NoteNoTokenSeen)
		}
		if n := got.Notes[1]; n.Kind != revocation.NoteIssuerUnknown || n.Message == "" || n.Items != 3 {
			t.Errorf("Notes[1] = %+v, want %s with a message and 3 items", n, revocation.NoteIssuerUnknown)
		}
	})
}

// responseDropper is a transport that lets calls reach the node, but loses their responses.
type responseDropper struct {
	http.RoundTripper
	path      string       // only calls whose path has this suffix are affected
	toLose    atomic.Int32 // the number of responses still to lose
	afterLoss func()       // called after each loss, unless nil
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

// When the response to a write is lost, the retry also revokes the tokens that were issued since the first attempt. It
// does not if the caller has fixed the cutoff with IssuedBefore or IdempotencyKey.
func TestRetryAfterLostResponseMovesCutoff(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		subject := func(o ...Option) func(*Client) error {
			return func(c *Client) error {
				_, err := c.Revoke(t.Context(), Match{"iss": "i", "sub": "alice"}, o...)
				return err
			}
		}
		inBulk := func(c *Client) error {
			_, err := c.RevokeAll(t.Context(), slices.Values([]Item{{Match: Match{"iss": "i", "sub": "alice"}}}), nil)
			return err
		}

		for _, test := range []struct {
			name    string
			path    string // of the call whose response is lost
			revoke  func(*Client) error
			renewed revocation.Status // of a token that is issued between the two attempts
		}{
			{"by default the cutoff moves", "/Revoke", subject(), revocation.Revoked},
			{"in RevokeAll the cutoff moves", "/RevokeStream", inBulk, revocation.Revoked},
			{"IssuedBefore fixes the cutoff", "/Revoke", subject(IssuedBefore(time.Now())), revocation.Active},
			{"IdempotencyKey fixes the cutoff", "/Revoke", subject(IdempotencyKey("k")), revocation.Active},
		} {
			s := rig.NewServer(t, rig.AnyPort)
			old, renewed := rig.AliceClaims(t, "old"), rig.AliceClaims(t, "renewed")

			// Lose the first response, and issue the renewed token at that moment.
			l := &responseDropper{path: test.path, afterLoss: func() {
				at := time.Now().UnixMilli() + 1
				renewed.SetIssuedAt(at)
				time.Sleep(time.Until(time.UnixMilli(at + 2))) // so that the retry's cutoff, in milliseconds, is later
			}}
			l.toLose.Store(1)
			c := OpenWrapped(t, Config{Addrs: []string{s.Addr}, MinBackoff: time.Millisecond}, l.wrap)

			if err := test.revoke(c); err != nil {
				t.Fatalf("%s: the write = %v, want success", test.name, err)
			}
			if got := c.Check(old).Status; got != revocation.Revoked {
				t.Errorf("%s: Check(old token) = %s, want Revoked", test.name, got)
			}
			if got := c.Check(renewed).Status; got != test.renewed {
				t.Errorf("%s: Check(renewed token) = %s, want %s", test.name, got, test.renewed)
			}
		}
	})
}

// A chunk whose response is lost is sent again as a whole, up to the last attempt that the client may make.
func TestRevokeAllResendsChunkAfterLostResponse(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		l := &responseDropper{path: "/RevokeStream"}
		c := OpenWrapped(t, Config{Addrs: []string{s.Addr}}, l.wrap)

		for _, lost := range []int32{1, 4} { // a write has five attempts
			l.toLose.Store(lost)
			got, err := c.RevokeAll(t.Context(), TokenItems(0, 3000), nil)
			if err != nil || got.Acknowledged != 3000 || got.Revoked+got.Covered != 3000 {
				t.Errorf("RevokeAll with %d lost responses = %+v, %v, want 3000 items revoked or covered",
					lost, got, err)
			}
		}
	})
}

// If no attempt gets a response, RevokeAll fails and counts none of the items as acknowledged, although the node has
// got them.
func TestRevokeAllFailsWhenEveryResponseIsLost(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		l := &responseDropper{path: "/RevokeStream"}
		c := OpenWrapped(t, Config{Addrs: []string{s.Addr}}, l.wrap)

		l.toLose.Store(1000) // more than the client ever tries
		got, err := c.RevokeAll(t.Context(), TokenItems(0, 10), nil)
		if !errors.Is(err, ErrUnavailable) || got.Acknowledged != 0 {
			t.Errorf("RevokeAll with all responses lost = %+v, %v, want none acknowledged and ErrUnavailable", got, err)
		}
	})
}

// RevokeAll returns the error of a context that has ended.
func TestRevokeAllFailsWithCancelledContext(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := c.RevokeAll(ctx, TokenItems(0, 10), nil); !errors.Is(err, context.Canceled) {
			t.Errorf("RevokeAll with a cancelled context = %v, want context.Canceled", err)
		}
	})
}
