package library

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
)

func value(c meter.Collector) float64 {
	return meter.Gather(c)[0].GetMetric()[0].GetCounter().GetValue()
}

// Calls beyond the limit and calls of another run do not wait. A caller that hangs up frees its place, and a node that
// stops answers all.
func TestWaiting(t *testing.T) {
	log := hclog.NewNullLogger()
	s, err := server.New(server.Config{Guard: access.NewGuard(access.Config{Now: time.Now}), Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	f := New(s, service.NewChecker(idle{}, nil, log))
	f.longPolls = make(server.Slots, 3)
	if err := s.Mount(f); err != nil {
		t.Fatal(err)
	}
	answers, run := make(chan string, 4), f.checker.Sync(t.Context(), service.Cursor{}, nil, nil).FeedID
	call := func(ctx context.Context, run string) {
		w, body := httptest.NewRecorder(), strings.NewReader(fmt.Sprintf(`{"run":%q,"wait_ms":10000}`, run))
		s.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, "http://localhost"+Path, body))
		answers <- w.Body.String()
	}
	want := func(what, changed string, pause time.Duration) {
		t.Helper()
		text := fmt.Sprintf(`"changed":%s,"fresh_ms":0,"holds":true,"pause_ms":%d,`, changed, pause.Milliseconds())
		if got := <-answers; !strings.Contains(got, text) {
			t.Errorf("%s: %s", what, got)
		}
	}

	ctx, hangUp := context.WithCancel(t.Context())
	go call(ctx, run)
	for len(f.longPolls) == 0 && len(answers) == 0 {
		runtime.Gosched()
	}
	hangUp()
	want("after hanging up", "[]", 0)

	for range cap(f.longPolls) + 1 {
		go call(t.Context(), run)
	}
	want("beyond the limit", "[]", maxPause)
	call(t.Context(), "other")
	want("another run", "[0]", 0)
	if crowded, other := value(f.rejectedLongPolls), value(f.resetsByOtherRun); crowded != 1 || other != 1 {
		t.Errorf("counted: %v crowded, %v of another run", crowded, other)
	}

	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Serve(ctx, ln); err != nil { // ctx has ended
		t.Fatal(err)
	}
	for range cap(f.longPolls) {
		want("at the end", "[]", stoppingPause)
	}
}

// idle is a replica in which nothing ever changes.
type idle struct{ service.Replica }

func (idle) Feed() service.Feed { return service.NoFeed{} }
