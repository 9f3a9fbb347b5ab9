//go:build unix

package harness

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/structpb"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Entry identifies one revocation that a [Ledger] sends. Its round and number determine its rule and its claims.
type Entry struct{ round, N int }

// ID returns the claim value that the entry revokes.
func (e Entry) ID() string { return fmt.Sprintf("r%d-%d", e.round, e.N) }

// Request returns the entry's revocation. Most entries revoke a jti; some a user, a session or a token version.
func (e Entry) Request(now time.Time) *revokdv1.RevokeRequest {
	match := &revokdv1.Match{Claims: map[string]string{"iss": Issuer}}
	req := &revokdv1.RevokeRequest{
		Target: &revokdv1.RevokeRequest_Match{Match: match}, Reason: revokdv1.Reason_REASON_LOGOUT,
	}
	switch e.N % 16 {
	case 0:
		match.Claims["sub"] = e.ID()
	case 1:
		match.Claims["sid"] = e.ID()
	case 2:
		match.Claims["sub"] = e.ID()
		req.Below = &revokdv1.Below{Claim: "token_version", Value: now.Unix()}
	default:
		match.Claims["jti"] = e.ID()
	}
	return req
}

// check returns a request to check a token that the entry revokes. The token was issued an hour before now.
func (e Entry) check(now time.Time) *revokdv1.CheckRequest {
	id := structpb.NewStringValue(e.ID())
	claims := &structpb.Struct{Fields: map[string]*structpb.Value{
		"iss": structpb.NewStringValue(Issuer), "jti": id, "sid": id, "sub": id,
		"token_version": structpb.NewNumberValue(1),
		"iat":           structpb.NewNumberValue(float64(now.Add(-time.Hour).Unix())),
		"exp":           structpb.NewNumberValue(float64(now.Add(time.Hour).Unix())),
	}}
	return &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Claims{Claims: claims}}
}

// Ledger generates revocations and records which of them a node has acknowledged.
type Ledger struct {
	round int
	Ends  bool         // the test will send SIGTERM, so Unavailable is an expected answer
	Next  atomic.Int64 // number of entries generated
	mu    sync.Mutex
	Acked []Entry       // guarded by mu while writers run
	First chan struct{} // closed at the first acknowledgement
}

// NewLedger returns an empty ledger. Ledgers of different rounds have different entries.
func NewLedger(round int) *Ledger { return &Ledger{round: round, First: make(chan struct{})} }

// NextEntry returns a new entry.
func (h *Ledger) NextEntry() Entry { return Entry{h.round, int(h.Next.Add(1))} }

// Ack records entries as acknowledged.
func (h *Ledger) Ack(entries ...Entry) {
	if len(entries) == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.Acked) == 0 {
		close(h.First)
	}
	h.Acked = append(h.Acked, entries...)
}

// Write sends revocations until the node goes down, by unary calls from many goroutines and by one pipelined stream. It
// returns an error if the node rejects a write.
func (h *Ledger) Write(ctx context.Context, client revokdv1connect.RevocationServiceClient) error {
	const callers = 32
	var wg sync.WaitGroup
	errs := make([]error, callers+1)
	for i := range callers {
		wg.Go(func() { errs[i] = h.call(ctx, client) })
	}
	wg.Go(func() { errs[callers] = h.stream(ctx, client) })
	wg.Wait()
	return errors.Join(errs...)
}

// gone reports whether err means that the node is down, or is shutting down as expected.
func (h *Ledger) gone(err error) bool {
	return !connect.IsWireError(err) || h.Ends && connect.CodeOf(err) == connect.CodeUnavailable
}

func (h *Ledger) call(ctx context.Context, client revokdv1connect.RevocationServiceClient) error {
	for {
		e := h.NextEntry()
		_, err := client.Revoke(ctx, connect.NewRequest(e.Request(time.Now())))
		switch {
		case err == nil:
			h.Ack(e)
		case h.gone(err):
			return nil
		default:
			return err
		}
	}
}

// stream sends entries on one stream, with at most window of them unacknowledged.
func (h *Ledger) stream(ctx context.Context, client revokdv1connect.RevocationServiceClient) error {
	const window, message = 4000, 100
	s := client.RevokeStream(ctx)
	var mu sync.Mutex
	var sent []Entry
	room := make(chan struct{}, window/message)
	ended := make(chan struct{})

	// Send a message whenever the window has room for it.
	go func() {
		defer func() { _ = s.CloseRequest() }() // the node may be gone
		for {
			select {
			case room <- struct{}{}:
			case <-ended:
				return
			}

			batch := make([]Entry, message)
			items := make([]*revokdv1.RevokeRequest, message)
			for i := range batch {
				batch[i] = h.NextEntry()
				items[i] = batch[i].Request(time.Now())
			}
			mu.Lock()
			sent = append(sent, batch...)
			mu.Unlock()
			if s.Send(&revokdv1.RevokeStreamRequest{Items: items}) != nil {
				return // Receive says why
			}
		}
	}()
	defer close(ended)

	// Record the acknowledgements, and make room for each message that is complete.
	for done := int64(0); ; {
		m, err := s.Receive()
		switch {
		case err == nil:
		case h.gone(err):
			return nil
		default:
			return err
		}
		if len(m.GetErrors()) > 0 {
			return fmt.Errorf("the node refused an item: %s", m.GetErrors()[0].GetError().GetMessage())
		}

		mu.Lock()
		h.Ack(sent[done:m.GetAcknowledged()]...)
		mu.Unlock()
		for ; done < m.GetAcknowledged(); done++ {
			if (done+1)%message == 0 {
				<-room
			}
		}
	}
}

// Lost returns the entries for which the node does not answer Revoked.
func Lost(t *testing.T, client revokdv1connect.RevocationServiceClient, entries []Entry) []Entry {
	t.Helper()
	var missing []Entry
	for batch := range slices.Chunk(entries, 1000) {
		req := &revokdv1.CheckBatchRequest{}
		for _, e := range batch {
			req.Items = append(req.Items, e.check(time.Now()))
		}

		res, err := client.CheckBatch(t.Context(), connect.NewRequest(req))
		if err != nil {
			t.Fatal(err)
		}
		if len(res.Msg.GetResults()) != len(batch) {
			t.Fatalf("CheckBatch returned %d results, want %d", len(res.Msg.GetResults()), len(batch))
		}

		for i, r := range res.Msg.GetResults() {
			if r.GetResponse().GetVerdict() != revokdv1.Verdict_VERDICT_REVOKED {
				missing = append(missing, batch[i])
			}
		}
	}
	return missing
}

// Enforced returns the entries so far for which the node answers Revoked, whether it has acknowledged them or not.
func (h *Ledger) Enforced(t *testing.T, client revokdv1connect.RevocationServiceClient) []Entry {
	t.Helper()
	sent := make([]Entry, h.Next.Load())
	for i := range sent {
		sent[i] = Entry{h.round, i + 1}
	}

	missing := make(map[Entry]bool)
	for _, e := range Lost(t, client, sent) {
		missing[e] = true
	}
	return slices.DeleteFunc(sent, func(e Entry) bool { return missing[e] })
}

// ExpectUnsentActive checks that tokens which were never revoked are not Revoked. Otherwise a node that revokes
// everything would pass [Lost].
func ExpectUnsentActive(t *testing.T, client revokdv1connect.RevocationServiceClient, round int) {
	t.Helper()
	const n = 100
	entries := make([]Entry, n)
	for i := range entries {
		entries[i] = Entry{round, -1 - i}
	}
	if missing := Lost(t, client, entries); len(missing) != n {
		t.Errorf("round %d: %d of %d tokens that nobody revoked are revoked", round, n-len(missing), n)
	}
}

// Acknowledged returns the number of acknowledged entries. Writers may be running.
func (h *Ledger) Acknowledged() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.Acked)
}

// Snapshot returns the entries that have been acknowledged so far. Writers may be running.
func (h *Ledger) Snapshot() []Entry {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.Acked)
}
