package rpc_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/shared/memnet"
	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

func jtiRevocation(i int) *revokdv1.RevokeRequest {
	return &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{
		Claims: map[string]string{"iss": "i", "jti": fmt.Sprintf("canary-%d", i)},
	}}}
}

// jtiRevocations returns n revocations of tokens, whose ids are numbered starting at from.
func jtiRevocations(from, n int) []*revokdv1.RevokeRequest {
	list := make([]*revokdv1.RevokeRequest, n)
	for i := range list {
		list[i] = jtiRevocation(from + i)
	}
	return list
}

// receiveAll reads to the end of a stream.
func receiveAll(
	s *connect.BidiStreamForClient[revokdv1.RevokeStreamRequest, revokdv1.RevokeStreamResponse],
) (all []*revokdv1.RevokeStreamResponse, err error) {
	for {
		m, err := s.Receive()
		if errors.Is(err, io.EOF) {
			return all, nil
		}
		if err != nil {
			return all, err
		}
		all = append(all, m)
	}
}

// wantRecords checks that the table holds n records.
func wantRecords(f *apitest.Fixture, n int) {
	f.Helper()
	if got := f.Node.Status().Table.Items; got != n {
		f.Errorf("the table has %d records, want %d", got, n)
	}
}

// RevokeStream reports running totals and the index of each refused item, and ends with a receipt.
func TestStreamReportsTotalsAndErrors(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	s := f.Stream()

	// Send 7 messages of 300 items, three of which add no record.
	const batches = 7
	go func() {
		for i := range batches {
			m := &revokdv1.RevokeStreamRequest{Items: jtiRevocations(i*300, 300)}
			if i == 2 {
				m.Items[17] = &revokdv1.RevokeRequest{}                                         // refused
				m.Items[18] = jtiRevocation(0)                                                  // duplicate
				m.Items[19].ExpiresAt = apitest.Timestamp(apitest.Noon.UnixMilli() - 3600*1000) // expired
			}
			if s.Send(m) != nil {
				return
			}
		}
		_ = s.CloseRequest()
	}()
	all, err := receiveAll(s)
	if err != nil {
		t.Fatal(err)
	}

	// The progress never falls, and only the last response has a receipt.
	var refused []*revokdv1.IndexedError
	acknowledged := int64(0)
	for i, m := range all {
		if m.GetAcknowledged() < acknowledged {
			t.Errorf("response %d: acknowledged = %d, want at least %d", i, m.GetAcknowledged(), acknowledged)
		}
		acknowledged = m.GetAcknowledged()
		refused = append(refused, m.GetErrors()...)
		if last := i == len(all)-1; last != (m.GetReceipt() != nil) {
			t.Errorf("response %d of %d: receipt = %v, want one exactly in the last", i, len(all), m.GetReceipt())
		}
	}

	last := all[len(all)-1]
	// All items but the refused and the expired one succeed. The duplicate counts as revoked if it is in the same write
	// as the original, and otherwise as covered by an existing record.
	want := fmt.Sprintf("%d %d 1 1", batches*300, batches*300-2)
	if got := fmt.Sprint(last.GetAcknowledged(), last.GetRevoked()+last.GetCovered(), last.GetAlreadyExpired(), last.GetRefused()); got != want {
		t.Errorf("acknowledged, revoked + covered, expired, refused = %s, want %s", got, want)
	}
	const refusedIndex = 2*300 + 17 // item 17 of message 2
	if len(refused) != 1 || refused[0].GetIndex() != refusedIndex ||
		refused[0].GetError().GetDetail().GetKind() != "missing" {
		t.Errorf("item errors = %v, want one of the kind missing, at index %d", refused, refusedIndex)
	}

	// The other items are stored, and the server holds no more memory for the stream.
	wantRecords(f, batches*300-3)
	if n := f.Gauge("pending_bytes"); n != 0 {
		apitest.Eventually(t, "the stream's memory is released", func() bool { return f.Gauge("pending_bytes") == 0 })
	}
}

// A stream without items still gets a final response.
func TestEmptyStreamGetsFinalResponse(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	s := f.Stream()
	if err := s.CloseRequest(); err != nil {
		t.Fatal(err)
	}
	all, err := receiveAll(s)
	if err != nil || len(all) != 1 || all[0].GetAcknowledged() != 0 {
		t.Errorf("RevokeStream without items = %v, %v, want one response that acknowledges 0", all, err)
	}
}

// Items are acknowledged while the stream is open, so a caller may wait for that before it sends more.
func TestStreamAcknowledgesItemsWhileOpen(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	s := f.Stream()
	for i := range 3 {
		if err := s.Send(&revokdv1.RevokeStreamRequest{Items: jtiRevocations(i, 1)}); err != nil {
			t.Fatal(err)
		}
		m, err := s.Receive()
		if err != nil || m.GetAcknowledged() != int64(i+1) {
			t.Fatalf("Receive = %v, %v, want %d acknowledged", m, err, i+1)
		}
	}
	if err := s.CloseRequest(); err != nil {
		t.Fatal(err)
	}
	if _, err := receiveAll(s); err != nil {
		t.Fatal(err)
	}
}

// An invalid message ends a stream. The items before it are stored and acknowledged.
func TestStreamEndsAtInvalidMessage(t *testing.T) {
	t.Parallel()

	// small limits a message to 200,000 bytes, which the comment in the case "too many bytes" exceeds.
	small := func(c *apitest.Setup) { c.API.Limits.Batch = 200_000 }
	key := &revokdv1.WriteOptions{IdempotencyKey: "k"}

	type messages = []*revokdv1.RevokeStreamRequest
	for _, c := range []struct {
		name        string
		messages    messages
		kind, field string // of the error
		stored      int
	}{
		{
			name: "1001 items", messages: messages{
				{Items: jtiRevocations(0, 1000)},
				{Items: jtiRevocations(1000, 1001)},
			},
			kind: "out_of_range", field: "items", stored: 1000,
		},
		{
			name: "idempotency key", messages: messages{{Items: jtiRevocations(0, 1), Options: key}},
			kind: "not_allowed", field: "options.idempotency_key", stored: 0,
		},
		{
			name:     "late options",
			messages: messages{{Items: jtiRevocations(0, 1)}, {Options: &revokdv1.WriteOptions{}}},
			kind:     "not_allowed", field: "options", stored: 1,
		},
		{
			name:     "invalid options",
			messages: messages{{Options: &revokdv1.WriteOptions{AckTimeout: durationpb.New(time.Hour)}}},
			kind:     "out_of_range", field: "options.ack_timeout", stored: 0,
		},
		{
			name: "too many bytes",
			messages: messages{
				{Items: jtiRevocations(0, 1)},
				{Items: []*revokdv1.RevokeRequest{{Comment: strings.Repeat("canary", 40_000)}}},
			},
			kind: "too_large", field: "body", stored: 1,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := apitest.Start(t, small)
			s := f.Stream()
			go func() {
				for _, m := range c.messages {
					if s.Send(m) != nil {
						return
					}
				}
			}()

			all, err := receiveAll(s)
			if err == nil {
				t.Fatalf("RevokeStream succeeded, want an error")
			}
			r := f.ConnectError(err)
			if r.Code != "invalid_argument" || r.Detail.GetKind() != c.kind || r.Detail.GetField() != c.field {
				t.Errorf("RevokeStream = %+v, want invalid_argument of the kind %s for %s", r, c.kind, c.field)
			}

			acknowledged := 0
			if len(all) > 0 {
				acknowledged = int(all[len(all)-1].GetAcknowledged())
			}
			if acknowledged != c.stored {
				t.Errorf("RevokeStream has acknowledged %d items, want %d", acknowledged, c.stored)
			}
			wantRecords(f, c.stored)
		})
	}
}

// A stream that stays idle after one message gets that message's response, and ends with a timeout error after
// Limits.Idle. The limits of unary calls, Read and Deadline, are shorter here, and must not break it off.
func TestIdleStreamTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const unary, idle = 30 * time.Millisecond, 200 * time.Millisecond
		network := memnet.New()
		f := apitest.Start(t, func(c *apitest.Setup) {
			c.Listener = network
			c.API.Limits.Read, c.API.Limits.Deadline, c.API.Limits.Idle = unary, unary, idle
		})
		client := f.H2C()
		client.Transport.(*http.Transport).DialContext = network.Dial

		began := time.Now()
		s := revokdv1connect.NewRevocationServiceClient(client, "http://localhost").RevokeStream(t.Context())
		if err := s.Send(&revokdv1.RevokeStreamRequest{Items: jtiRevocations(0, 1)}); err != nil {
			t.Fatal(err)
		}
		all, err := receiveAll(s)
		if r := f.ConnectError(err); r.Code != "deadline_exceeded" || r.Detail.GetKind() != "timeout" || len(all) != 1 {
			t.Errorf("RevokeStream = %v, %+v, want one response, then deadline_exceeded of the kind timeout", all, r)
		}
		if took := time.Since(began); took != idle {
			t.Errorf("RevokeStream ended after %s of virtual time, want %s", took, idle)
		}
	})
}

// A stream beyond Limits.Streams is refused, and a stream that ends frees its slot.
func TestStreamLimit(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Limits.Streams = 1 })

	// The first stream takes the only slot. Its response shows that the server has accepted it.
	first := f.Stream()
	if err := first.Send(&revokdv1.RevokeStreamRequest{Items: jtiRevocations(0, 1)}); err != nil {
		t.Fatal(err)
	}
	if _, err := first.Receive(); err != nil {
		t.Fatal(err)
	}

	second := f.Stream()
	_ = second.Send(&revokdv1.RevokeStreamRequest{})
	_, err := receiveAll(second)
	if r := f.ConnectError(err); r.Code != "resource_exhausted" || r.Detail.GetKind() != "busy" || r.Retry == "" {
		t.Errorf("second RevokeStream = %+v, want resource_exhausted of the kind busy, with Retry-After", r)
	}

	// End the first stream.
	if err := first.CloseRequest(); err != nil {
		t.Fatal(err)
	}
	if _, err := receiveAll(first); err != nil {
		t.Fatal(err)
	}
	apitest.Eventually(t, "the slot is free", func() bool { return hasNoOpenStreams(f) })
}

// A canceled stream frees its slot and its memory. TestMain checks that no goroutine is left.
func TestCanceledStreamFreesSlotAndMemory(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	ctx, cancel := context.WithCancel(t.Context())
	s := revokdv1connect.NewRevocationServiceClient(f.H2C(), f.URL).RevokeStream(ctx)
	if err := s.Send(&revokdv1.RevokeStreamRequest{Items: jtiRevocations(0, 10)}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Receive(); err != nil {
		t.Fatal(err)
	}
	cancel()
	_ = s.CloseResponse()
	apitest.Eventually(t, "the stream has ended", func() bool {
		return hasNoOpenStreams(f) && f.Gauge("pending_bytes") == 0
	})
}

// A stopping server ends its open streams with a retryable error.
func TestStreamEndsWhenServerStops(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	s := f.Stream()
	if err := s.Send(&revokdv1.RevokeStreamRequest{Items: jtiRevocations(0, 10)}); err != nil {
		t.Fatal(err)
	}
	if m, err := s.Receive(); err != nil || m.GetAcknowledged() != 10 {
		t.Fatalf("Receive = %v, %v, want 10 acknowledged", m, err)
	}

	stopped := make(chan error, 1)
	go func() { stopped <- f.Stop() }()
	_, err := receiveAll(s)
	if r := f.ConnectError(err); r.Code != "unavailable" || r.Detail.GetKind() != "not_ready" {
		t.Errorf("Receive during Stop = %+v, want unavailable of the kind not_ready", r)
	}
	if err := <-stopped; err != nil {
		t.Errorf("Stop = %v, want nil", err)
	}
}

// RevokeStream is refused over HTTP/1.1, which has no bidirectional streams.
func TestStreamNeedsHTTP2(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	res, err := f.HTTP.Post(f.URL+revokdv1connect.RevocationServiceRevokeStreamProcedure, "application/connect+json", strings.NewReader(""))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusHTTPVersionNotSupported {
		t.Errorf("RevokeStream over HTTP/1.1 = %d, want 505", res.StatusCode)
	}
}

// A message that cannot be decoded ends a stream. The items before it are stored.
func TestStreamEndsAtUndecodableMessage(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	good := `{"items":[{"match":{"claims":{"iss":"i","jti":"canary-1"}}}]}`

	// The second message has a misspelled field.
	var body []byte
	for _, m := range []string{good, `{"items":[{"tokenn":"canary"}]}`} {
		body = append(body, 0, 0, 0, 0, byte(len(m))) // Connect's envelope: flags and length
		body = append(body, m...)
	}

	res, err := f.H2C().Post(f.URL+revokdv1connect.RevocationServiceRevokeStreamProcedure, "application/connect+json", strings.NewReader(string(body)))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}

	// The response acknowledges the first message, and then has the error. Spaces are ignored, because Protobuf's JSON
	// encoder varies them.
	f.NoSecrets("the answer", string(b))
	for _, want := range []string{`"acknowledged":`, `"invalid_argument"`, "the message has no such member at line 1, column"} {
		if !strings.Contains(strings.ReplaceAll(string(b), " ", ""), strings.ReplaceAll(want, " ", "")) {
			t.Errorf("RevokeStream = %q, want %s in it", b, want)
		}
	}
	wantRecords(f, 1)
}

// A token with a wrong signature is refused, and does not affect the other items of a stream.
func TestStreamVerifiesEachToken(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	s := f.Stream()
	m := new(revokdv1.RevokeStreamRequest)
	for range 20 {
		m.Items = append(m.Items, &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Token{Token: f.Mint(devissuer.Params{Sub: "canary"})}})
	}

	// Replace item 3 by a token with a damaged signature.
	m.Items[3].Target = &revokdv1.RevokeRequest_Token{Token: m.Items[4].GetToken() + "x"}
	if err := s.Send(m); err != nil {
		t.Fatal(err)
	}
	if err := s.CloseRequest(); err != nil {
		t.Fatal(err)
	}

	all, err := receiveAll(s)
	if err != nil {
		t.Fatal(err)
	}
	last := all[len(all)-1]
	if last.GetRevoked() != 19 || last.GetRefused() != 1 || all[0].GetErrors()[0].GetIndex() != 3 {
		t.Errorf("RevokeStream = %v, want 19 revoked, and item 3 refused", all)
	}
}

func hasNoOpenStreams(f *apitest.Fixture) bool {
	_, text := f.Get("/metrics")
	return strings.Contains(text, "\nrevokd_api_streams 0\n")
}
