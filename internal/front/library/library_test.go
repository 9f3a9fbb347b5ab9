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
	"github.com/revokd/revokd/internal/shared/view"
)

func counterValue(c meter.Collector) float64 {
	return meter.Gather(c)[0].GetMetric()[0].GetCounter().GetValue()
}

// A long poll returns before its timeout if the caller hangs up, if too many polls are waiting, if its run id is from
// another node or from before a restart, or if the node shuts down.
func TestLongPollEndsEarly(t *testing.T) {
	log := hclog.NewNullLogger()
	s, err := server.New(server.Config{Guard: access.NewGuard(access.Config{Now: time.Now}), Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	f := New(s, service.NewChecker(idleReplica{}, nil, log))
	f.longPollSlots = make(server.Slots, 3)
	if err := s.Mount(f); err != nil {
		t.Fatal(err)
	}

	// call starts a long poll of 10 s, and sends its response to answers. run identifies this process of the node.
	answers, run := make(chan string, 4), f.checker.Sync(t.Context(), nil, service.Cursor{}, nil, nil).FeedID
	call := func(ctx context.Context, run string) {
		w, body := httptest.NewRecorder(), strings.NewReader(fmt.Sprintf(`{"run":%q,"wait_ms":10000}`, run))
		s.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, "http://localhost"+Path, body))
		answers <- w.Body.String()
	}
	// wantResponse checks the next response. changed lists the cache slots to invalidate: "[]" is none, "[0]" is all.
	// pause is how long the client is told to wait before its next poll.
	wantResponse := func(what, changed string, pause time.Duration) {
		t.Helper()
		text := fmt.Sprintf(`"changed":%s,"fresh_ms":0,"holds":true,"pause_ms":%d,`, changed, pause.Milliseconds())
		if got := <-answers; !strings.Contains(got, text) {
			t.Errorf("%s: the response is %s, want %s in it", what, got, text)
		}
	}

	// A caller that hangs up frees its slot.
	ctx, hangUp := context.WithCancel(t.Context())
	go call(ctx, run)
	for len(f.longPollSlots) == 0 && len(answers) == 0 {
		runtime.Gosched()
	}
	hangUp()
	wantResponse("after hanging up", "[]", 0)

	// With all slots taken, one more poll returns at once. So does a poll with the id of another run of the node.
	for range cap(f.longPollSlots) + 1 {
		go call(t.Context(), run)
	}
	wantResponse("beyond the limit", "[]", maxPause)
	call(t.Context(), "other")
	wantResponse("another run", "[0]", 0)
	if crowded, other := counterValue(f.rejectedLongPolls), counterValue(f.cacheResetsByFeedID); crowded != 1 ||
		other != 1 {
		t.Errorf("the metrics count %v rejected polls and %v resets for another run, want 1 each", crowded, other)
	}

	// Stopping the server answers the polls that still wait.
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Serve(ctx, ln); err != nil { // ctx is already canceled, so Serve shuts down at once
		t.Fatal(err)
	}
	for range cap(f.longPollSlots) {
		wantResponse("at shutdown", "[]", stoppingPause)
	}
}

// idleReplica is a replica in which nothing ever changes.
type idleReplica struct{ service.Replica }

func (idleReplica) Standing(context.Context, time.Duration) view.Standing { return view.Current }
func (idleReplica) Feed() service.Feed                                    { return service.NoFeed{} }
