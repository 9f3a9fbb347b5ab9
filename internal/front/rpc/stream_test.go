package rpc_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

func jti(i int) *revokdv1.RevokeRequest {
	return &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{
		Claims: map[string]string{"iss": "i", "jti": fmt.Sprintf("canary-%d", i)},
	}}}
}

func items(from, n int) []*revokdv1.RevokeRequest {
	list := make([]*revokdv1.RevokeRequest, n)
	for i := range list {
		list[i] = jti(from + i)
	}
	return list
}

// receiveAll reads to the end of a stream.
func receiveAll(s *connect.BidiStreamForClient[revokdv1.RevokeStreamRequest, revokdv1.RevokeStreamResponse]) (all []*revokdv1.RevokeStreamResponse, err error) {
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

// wantRecords waits for the table to hold n records.
func wantRecords(f *apitest.Fixture, n int) {
	f.Helper()
	if got := f.Node.Status().Table.Items; got != n {
		f.Errorf("%d records, want %d", got, n)
	}
}

func TestStream(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	s := f.Stream()
	const batches = 7
	go func() {
		for i := range batches {
			m := &revokdv1.RevokeStreamRequest{Items: items(i*300, 300)}
			if i == 2 {
				m.Items[17] = &revokdv1.RevokeRequest{}                                         // refused
				m.Items[18] = jti(0)                                                            // again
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
	var refused []*revokdv1.IndexedError
	acknowledged := int64(0)
	for i, m := range all {
		if m.GetAcknowledged() < acknowledged {
			t.Errorf("acknowledged falls from %d to %d", acknowledged, m.GetAcknowledged())
		}
		acknowledged = m.GetAcknowledged()
		refused = append(refused, m.GetErrors()...)
		if last := i == len(all)-1; last != (m.GetReceipt() != nil) {
			t.Errorf("message %d of %d: receipt %v", i, len(all), m.GetReceipt())
		}
	}
	last := all[len(all)-1]
	// What comes twice in one durable write is written twice.
	want := fmt.Sprintf("%d %d 1 1", batches*300, batches*300-2)
	if got := fmt.Sprint(last.GetAcknowledged(), last.GetRevoked()+last.GetCovered(), last.GetAlreadyExpired(), last.GetRefused()); got != want {
		t.Errorf("totals %s, want %s", got, want)
	}
	if len(refused) != 1 || refused[0].GetIndex() != 617 || refused[0].GetError().GetDetail().GetKind() != "missing" {
		t.Errorf("errors %v", refused)
	}
	wantRecords(f, batches*300-3)
	if n := f.Gauge("pending_bytes"); n != 0 {
		apitest.Eventually(t, "all bytes are given back", func() bool { return f.Gauge("pending_bytes") == 0 })
	}
}

// An empty stream has a last message too.
func TestStreamEmpty(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	s := f.Stream()
	if err := s.CloseRequest(); err != nil {
		t.Fatal(err)
	}
	all, err := receiveAll(s)
	if err != nil || len(all) != 1 || all[0].GetAcknowledged() != 0 {
		t.Errorf("%v, %v", all, err)
	}
}

// Progress comes while the stream is open: a caller may wait for it.
func TestStreamProgress(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	s := f.Stream()
	for i := range 3 {
		if err := s.Send(&revokdv1.RevokeStreamRequest{Items: items(i, 1)}); err != nil {
			t.Fatal(err)
		}
		m, err := s.Receive()
		if err != nil || m.GetAcknowledged() != int64(i+1) {
			t.Fatalf("%v, %v", m, err)
		}
	}
	if err := s.CloseRequest(); err != nil {
		t.Fatal(err)
	}
	if _, err := receiveAll(s); err != nil {
		t.Fatal(err)
	}
}

func TestStreamRefuses(t *testing.T) {
	t.Parallel()
	small := func(c *apitest.Setup) { c.API.Limits.Batch = 200_000 }
	key := &revokdv1.WriteOptions{IdempotencyKey: "k"}
	for _, c := range []struct {
		name               string
		messages           []*revokdv1.RevokeStreamRequest
		code, kind, field  string
		acknowledged, held int
	}{
		{"1001 items", []*revokdv1.RevokeStreamRequest{{Items: items(0, 1000)}, {Items: items(1000, 1001)}}, "invalid_argument", "out_of_range", "items", 1000, 1000},
		{"key", []*revokdv1.RevokeStreamRequest{{Items: items(0, 1), Options: key}}, "invalid_argument", "not_allowed", "options.idempotency_key", 0, 0},
		{"late options", []*revokdv1.RevokeStreamRequest{{Items: items(0, 1)}, {Options: &revokdv1.WriteOptions{}}}, "invalid_argument", "not_allowed", "options", 1, 1},
		{"options", []*revokdv1.RevokeStreamRequest{{Options: &revokdv1.WriteOptions{AckTimeout: durationpb.New(time.Hour)}}}, "invalid_argument", "out_of_range", "options.ack_timeout", 0, 0},
		{"bytes", []*revokdv1.RevokeStreamRequest{{Items: items(0, 1)}, {Items: []*revokdv1.RevokeRequest{{Comment: strings.Repeat("canary", 40_000)}}}}, "invalid_argument", "too_large", "body", 1, 1},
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
				t.Fatal("no error")
			}
			r := f.ConnectError(err)
			if r.Code != c.code || r.Detail.GetKind() != c.kind || r.Detail.GetField() != c.field {
				t.Errorf("%s %v", r.Code, r.Detail)
			}
			acknowledged := 0
			if len(all) > 0 {
				acknowledged = int(all[len(all)-1].GetAcknowledged())
			}
			if acknowledged != c.acknowledged {
				t.Errorf("acknowledged %d, want %d", acknowledged, c.acknowledged)
			}
			wantRecords(f, c.held)
		})
	}
}

// A stream may wait for as long as Idle says, whatever the limits of its parts.
func TestStreamIdle(t *testing.T) {
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.API.Limits.Read, c.API.Limits.Deadline, c.API.Limits.Idle = 30*time.Millisecond, 30*time.Millisecond, 200*time.Millisecond
	})
	s := f.Stream()
	if err := s.Send(&revokdv1.RevokeStreamRequest{Items: items(0, 1)}); err != nil {
		t.Fatal(err)
	}
	all, err := receiveAll(s)
	if r := f.ConnectError(err); r.Code != "deadline_exceeded" || r.Detail.GetKind() != "timeout" || len(all) != 1 {
		t.Errorf("%s %v after %v", r.Code, r.Detail, all)
	}
}

func TestStreamLimit(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Limits.Streams = 1 })
	first := f.Stream()
	if err := first.Send(&revokdv1.RevokeStreamRequest{Items: items(0, 1)}); err != nil {
		t.Fatal(err)
	}
	if _, err := first.Receive(); err != nil {
		t.Fatal(err)
	}
	second := f.Stream()
	_ = second.Send(&revokdv1.RevokeStreamRequest{})
	_, err := receiveAll(second)
	if r := f.ConnectError(err); r.Code != "resource_exhausted" || r.Detail.GetKind() != "busy" || r.Retry == "" {
		t.Errorf("%s %v %q", r.Code, r.Detail, r.Retry)
	}
	if err := first.CloseRequest(); err != nil {
		t.Fatal(err)
	}
	if _, err := receiveAll(first); err != nil {
		t.Fatal(err)
	}
	apitest.Eventually(t, "the place is free", func() bool { return noStreams(f) })
}

// A caller who goes away leaves nothing behind; goleak sees to that.
func TestStreamCanceled(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	ctx, cancel := context.WithCancel(t.Context())
	s := revokdv1connect.NewRevocationServiceClient(f.H2C(), f.URL).RevokeStream(ctx)
	if err := s.Send(&revokdv1.RevokeStreamRequest{Items: items(0, 10)}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Receive(); err != nil {
		t.Fatal(err)
	}
	cancel()
	_ = s.CloseResponse()
	apitest.Eventually(t, "the stream has ended", func() bool { return noStreams(f) && f.Gauge("pending_bytes") == 0 })
}

// The end of the server ends streams, with what was acknowledged.
func TestStreamStops(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	s := f.Stream()
	if err := s.Send(&revokdv1.RevokeStreamRequest{Items: items(0, 10)}); err != nil {
		t.Fatal(err)
	}
	if m, err := s.Receive(); err != nil || m.GetAcknowledged() != 10 {
		t.Fatalf("%v, %v", m, err)
	}
	stopped := make(chan error, 1)
	go func() { stopped <- f.Stop() }()
	_, err := receiveAll(s)
	if r := f.ConnectError(err); r.Code != "unavailable" || r.Detail.GetKind() != "not_ready" {
		t.Errorf("%s %v", r.Code, r.Detail)
	}
	if err := <-stopped; err != nil {
		t.Error(err)
	}
}

// HTTP/1.1 has no streams in both directions.
func TestStreamNeedsHTTP2(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	res, err := f.HTTP.Post(f.URL+revokdv1connect.RevocationServiceRevokeStreamProcedure, "application/connect+json", strings.NewReader(""))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusHTTPVersionNotSupported {
		t.Errorf("status %d", res.StatusCode)
	}
}

// Messages that do not decode end a stream after what came before.
func TestStreamMalformed(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	good := `{"items":[{"match":{"claims":{"iss":"i","jti":"canary-1"}}}]}`
	var body []byte
	for _, m := range []string{good, `{"items":[{"tokenn":"canary"}]}`} {
		body = append(body, 0, 0, 0, 0, byte(len(m)))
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
	f.NoSecrets("the answer", string(b))
	for _, want := range []string{`"acknowledged":`, `"invalid_argument"`, "the message has no such member at line 1, column"} {
		if !strings.Contains(strings.ReplaceAll(string(b), " ", ""), strings.ReplaceAll(want, " ", "")) {
			t.Errorf("no %s in %q", want, b)
		}
	}
	wantRecords(f, 1)
}

// A stream by tokens verifies each.
func TestStreamTokens(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	s := f.Stream()
	m := new(revokdv1.RevokeStreamRequest)
	for range 20 {
		m.Items = append(m.Items, &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Token{Token: f.Mint(devissuer.Params{Sub: "canary"})}})
	}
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
		t.Errorf("%v", all)
	}
}

func noStreams(f *apitest.Fixture) bool {
	_, text := f.Get("/metrics")
	return strings.Contains(text, "\nrevokd_api_streams 0\n")
}
