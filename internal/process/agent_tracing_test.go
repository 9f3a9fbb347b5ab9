package process_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/go-hclog"
	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracev1 "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/process"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// receiver is a fake OpenTelemetry collector that stores the spans that it gets.
type receiver struct {
	*httptest.Server
	mu          sync.Mutex
	spans       []*tracev1.Span
	raw         bytes.Buffer // the bodies of all requests
	requestErrs error        // what was wrong with the requests, if anything
}

func newReceiver(t *testing.T) *receiver {
	r := new(receiver)
	r.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		body, err := io.ReadAll(req.Body)
		var m collector.ExportTraceServiceRequest
		if err == nil {
			err = proto.Unmarshal(body, &m)
		}
		if req.URL.Path != "/v1/traces" || req.Header.Get("X-Tenant") != "test" {
			err = fmt.Errorf("%s, headers %v", req.URL, req.Header)
		}

		r.mu.Lock()
		defer r.mu.Unlock()
		r.requestErrs = errors.Join(r.requestErrs, err)
		r.raw.Write(body)
		for _, resource := range m.GetResourceSpans() {
			for _, scope := range resource.GetScopeSpans() {
				r.spans = append(r.spans, scope.GetSpans()...)
			}
		}
	}))
	t.Cleanup(r.Close)
	return r
}

// tree formats each child span of parent as "name(child > child)".
func (r *receiver) tree(parent []byte) (list []string) {
	for _, s := range r.spans {
		if bytes.Equal(s.GetParentSpanId(), parent) {
			text := s.GetName()
			if children := r.tree(s.GetSpanId()); len(children) > 0 {
				text += "(" + strings.Join(children, " > ") + ")"
			}
			list = append(list, text)
		}
	}
	return list
}

// A write that the caller has sampled becomes a child of the caller's span, with a span for each of its stages. Spans
// contain no data of the request, all of which has the word "canary" here.
func TestSampledWritesAreTraced(t *testing.T) {
	r := newReceiver(t)
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "x-tenant=test")
	a := startAgent(t, app.AgentConfig{
		Dev: true, DataDir: t.TempDir(), APIAddr: "127.0.0.1:0",
		Trace: &process.TraceConfig{Endpoint: r.URL, Sample: "0"},
	})
	service := revokdv1connect.NewRevocationServiceClient(http.DefaultClient, a.url)
	wait.ForSuccess(t, 20*time.Second, "the agent accepts writes", func() error {
		batch := &revokdv1.RevokeBatchRequest{Items: []*revokdv1.RevokeRequest{revokeCanary()}}
		_, err := service.RevokeBatch(t.Context(), connect.NewRequest(batch))
		return err
	})

	// Make four sampled calls: a write, a refused write, a batch, and a check, which is never traced.
	const traceID, spanID = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
	sampled := func(h http.Header) {
		h.Set("traceparent", "00-"+traceID+"-"+spanID+"-01")
		h.Set("tracestate", "vendor=canary-state")
		h.Set("baggage", "user=canary-baggage")
	}
	one := connect.NewRequest(revokeCanary())
	sampled(one.Header())
	res, err := service.Revoke(t.Context(), one)
	if err != nil {
		t.Fatal(err)
	}
	request := res.Header().Get("X-Request-Id")
	refused := connect.NewRequest(&revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Token{Token: "canary.token.x"}})
	sampled(refused.Header())
	if _, err := service.Revoke(t.Context(), refused); err == nil {
		t.Fatal("Revoke of a malformed token = nil, want an error")
	}
	many := connect.NewRequest(&revokdv1.RevokeBatchRequest{Items: []*revokdv1.RevokeRequest{revokeCanary(), revokeCanary()}})
	sampled(many.Header())
	if _, err := service.RevokeBatch(t.Context(), many); err != nil {
		t.Fatal(err)
	}
	check := connect.NewRequest(&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Payload{Payload: []byte(`{"iss":"canary-issuer","sub":"canary-sub"}`)}})
	sampled(check.Header())
	if _, err := service.Check(t.Context(), check); err != nil {
		t.Fatal(err)
	}

	// These writes are not traced, because their traceparent is missing, unsampled or malformed.
	for _, parent := range []string{"", "00-" + traceID + "-" + spanID + "-00", "canary-parent"} {
		c := connect.NewRequest(revokeCanary())
		c.Header().Set("traceparent", parent)
		if _, err := service.Revoke(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}

	// Stopping the agent flushes its spans.
	http.DefaultClient.CloseIdleConnections()
	a.end()
	if err := a.wait(); err != nil {
		t.Fatal(err)
	}

	// Only the three sampled writes have spans.
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.requestErrs != nil {
		t.Errorf("the collector got %v, want OTLP at /v1/traces with the configured header", r.requestErrs)
	}
	parent, _ := hex.DecodeString(spanID)
	got := r.tree(parent)
	slices.Sort(got)
	want := []string{
		"revokd.v1.RevocationService/Revoke", // refused before anything was written
		"revokd.v1.RevocationService/Revoke(validate > journal commit > quorum ack)",
		"revokd.v1.RevocationService/RevokeBatch(validate > journal commit > quorum ack)",
	}
	if !slices.Equal(got, want) {
		t.Errorf("spans:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	const wantSpans = 3 + 2*3 // three calls, two of them with three stages each
	if len(r.spans) != wantSpans {
		t.Errorf("the collector got %d spans, want %d", len(r.spans), wantSpans)
	}

	// All spans belong to the caller's trace, and have plausible times.
	for _, s := range r.spans {
		if hex.EncodeToString(s.GetTraceId()) != traceID {
			t.Errorf("span %s has the trace id %x, want %s", s.GetName(), s.GetTraceId(), traceID)
		}
		start, end := s.GetStartTimeUnixNano(), s.GetEndTimeUnixNano()
		if end < start || time.Since(time.Unix(0, int64(start))) > time.Minute {
			t.Errorf("span %s lasts from %d to %d, want an interval in the last minute", s.GetName(), start, end)
		}
	}

	// The spans have the request id and the error code, but none of the caller's data.
	if raw := r.raw.String(); strings.Contains(raw, "canary") {
		t.Errorf("the exported spans are %q, want no canary in them", raw)
	} else if !strings.Contains(raw, request) || request == "" || !strings.Contains(raw, "invalid_argument") {
		t.Errorf("the exported spans are %q, want the request id %q and invalid_argument in them", raw, request)
	}
}

func revokeCanary() *revokdv1.RevokeRequest {
	return &revokdv1.RevokeRequest{
		Target:  &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{Claims: map[string]string{"iss": "https://canary.example", "sub": "canary-sub"}}},
		Comment: "canary-comment",
	}
}

// A collector that never answers blocks neither writes nor the agent's shutdown. The agent logs that spans were lost.
func TestTracingBlocksNothing(t *testing.T) {
	hangs := make(chan struct{})
	r := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-hangs }))
	defer r.Close()
	defer close(hangs)
	t.Setenv("OTEL_BSP_MAX_QUEUE_SIZE", "16")
	t.Setenv("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "8")
	logged := new(logtest.Buffer)
	a := startAgent(t, app.AgentConfig{
		Dev: true, DataDir: t.TempDir(), APIAddr: "127.0.0.1:0",
		Trace:  &process.TraceConfig{Endpoint: r.URL, Sample: "1", Shutdown: 50 * time.Millisecond},
		Logger: hclog.New(&hclog.LoggerOptions{Output: logged}),
	})

	service := revokdv1connect.NewRevocationServiceClient(http.DefaultClient, a.url)
	done := 0
	// These writes make far more spans than the queue of 16 can hold.
	wait.ForSuccess(t, 20*time.Second, "500 writes succeed", func() error {
		for done < 500 {
			if _, err := service.Revoke(t.Context(), connect.NewRequest(revokeCanary())); err != nil {
				return err // the agent may not be ready yet
			}
			done++
		}
		return nil
	})

	http.DefaultClient.CloseIdleConnections()
	a.end()
	select {
	case <-a.done:
	case <-time.After(20 * time.Second):
		t.Error("the agent still runs 20 s after it was stopped, want it to give up on the collector")
	}
	if !strings.Contains(logged.String(), "spans were lost when the node stopped") {
		t.Errorf("the log is %q, want a warning that spans were lost", logged)
	}
}
