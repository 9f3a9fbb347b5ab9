package edge_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

const checkPath = "/revokd.v1.RevocationService/Check"

// postAndTraceConn posts JSON, and returns the response and the connection that has carried it.
func postAndTraceConn(f *apitest.Fixture, c *http.Client, path, body string) (used net.Conn, text string) {
	f.Helper()
	trace := &httptrace.ClientTrace{GotConn: func(i httptrace.GotConnInfo) { used = i.Conn }}
	ctx := httptrace.WithClientTrace(f.Context(), trace)
	r, _ := http.NewRequestWithContext(ctx, http.MethodPost, f.URL+path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	r.Header["Idempotency-Key"] = nil // net/http may then repeat a request on a connection that was closed while idle

	res, err := c.Do(r)
	if err != nil {
		f.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK {
		f.Fatalf("POST %s = %s %s, %v, want 200", path, res.Status, b, err)
	}
	return used, string(b)
}

// Shed asks all callers to reconnect, so that a load balancer can move them to another node. Each then opens one new
// connection and keeps that. A caller that accepts stale verdicts (FRESHNESS_ANY) stays on its old connection.
func TestShedMovesCallers(t *testing.T) {
	t.Parallel()
	const claims, anyAge = `"claims":{"jti":"a"}`, `,"freshness":"FRESHNESS_ANY"`
	for _, test := range []struct {
		name, path, body string
		http2            bool
		// maxOnOldConn is how many of the 5 calls after Shed may use the old connection. If it is 5, all must.
		maxOnOldConn int
	}{
		{name: "fast path", path: checkPath, body: claims, maxOnOldConn: 1},
		{name: "library", path: "/v1/sync", maxOnOldConn: 1},
		{name: "net/http", path: "/revokd.v1.RevocationService/Status", maxOnOldConn: 1},
		// GOAWAY may arrive after the first response, so a second call may use the old connection.
		{name: "HTTP/2", path: checkPath, body: claims, http2: true, maxOnOldConn: 2},
		{name: "fails open", path: checkPath, body: claims + anyAge, maxOnOldConn: 5},
		{name: "fails open in HTTP/2", path: checkPath, body: claims + anyAge, http2: true, maxOnOldConn: 5},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			f := apitest.Start(t)
			c := f.HTTP
			if test.http2 {
				c = f.H2C()
			}
			call := func() net.Conn {
				used, _ := postAndTraceConn(f, c, test.path, "{"+test.body+"}")
				return used
			}
			first := call()
			if call() != first {
				t.Fatal("two calls before Shed use two connections, want one")
			}

			f.Server.Shed()
			stayed := 0
			for range 5 {
				if call() == first {
					stayed++
				}
			}
			mustStay := test.maxOnOldConn == 5
			if stayed > test.maxOnOldConn || mustStay && stayed < 5 {
				t.Errorf("%d of 5 calls after Shed use the old connection, want %d", stayed, test.maxOnOldConn)
			}
			if next := call(); call() != next {
				t.Error("two later calls use two connections, want one")
			}
		})
	}
}

// Shed, which asks all callers to reconnect, does not close an idle connection, because a request may be on its way.
// The next response has "Connection: close", and only then does the connection end.
func TestShedClosesIdleConnectionOnlyAfterNextResponse(t *testing.T) {
	t.Parallel()
	for name, path := range map[string]string{
		"fast path": "/v1/sync", "net/http": "/revokd.v1.RevocationService/Status",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := apitest.Start(t)
			// A premature close would race with the next request, so try many times.
			for round := range 100 {
				c, err := net.Dial("tcp", strings.TrimPrefix(f.URL, "http://"))
				if err != nil {
					t.Fatal(err)
				}
				in := bufio.NewReader(c)

				// Send two ordinary requests, and a third after Shed.
				for _, last := range []bool{false, false, true} {
					if last {
						f.Server.Shed()
					}
					fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: localhost\r\n"+
						"Content-Type: application/json\r\nContent-Length: 2\r\n\r\n{}", path)
					res, err := http.ReadResponse(in, nil)
					if err != nil || res.StatusCode != http.StatusOK || res.Close != last {
						t.Fatalf("round %d, shed %v: response %+v, %v, want 200 that closes only after Shed",
							round, last, res, err)
					}
					_, _ = io.Copy(io.Discard, res.Body)
				}

				if _, err := in.ReadByte(); err != io.EOF {
					t.Fatalf("ReadByte() after the last response = %v, want EOF", err)
				}
				c.Close()
			}
		})
	}
}

// Shed, which asks all callers to reconnect, makes a waiting long poll of /v1/sync return before its wait is over.
func TestShedEndsLongPolls(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	// Fetch the node's run id, which the long poll sends back.
	_, text := postAndTraceConn(f, f.HTTP, "/v1/sync", "{}")
	_, run, _ := strings.Cut(text, `"run":`)
	run, _, _ = strings.Cut(run, ",")

	// The client times out before the poll would end by itself.
	impatient := &http.Client{Transport: f.HTTP.Transport, Timeout: 9 * time.Second}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		body := strings.NewReader(`{"wait_ms":10000,"run":` + run + "}")
		res, err := impatient.Post(f.URL+"/v1/sync", "application/json", body)
		if err != nil || res.Body.Close() != nil || res.StatusCode != http.StatusOK {
			t.Errorf("the long poll = %+v, %v, want 200", res, err)
		}
	}()
	apitest.Eventually(t, "the call waits", func() bool {
		_, page := f.Get("/metrics")
		return strings.Contains(page, "\nrevokd_sync_waiting 1\n")
	})

	f.Server.Shed()
	<-ended
}

// Shed asks all callers to reconnect. But a Redis connection is closed only after an error reply, because some clients
// fail a command if they find their connection closed.
func TestShedClosesRedisOnlyAfterErrorReply(t *testing.T) {
	t.Parallel()
	healthy := apitest.Start(t, apitest.SingleKey)
	c := apitest.DialRedis(t, healthy.ServeRedis())
	c.Do("PING")
	healthy.Server.Shed()
	for range 2 {
		if got := c.Do("EXISTS", "revoked:a"); got != "0" {
			t.Fatalf("EXISTS at a healthy node after Shed = %s, want 0", got)
		}
	}

	// A node that is not ready replies with an error.
	unready := apitest.Start(t, apitest.SingleKey, func(c *apitest.Setup) {
		c.NoRun, c.Node.Cluster = true, &node.ClusterConfig{}
	})
	c = apitest.DialRedis(t, unready.ServeRedis())
	c.Do("PING")
	unready.Server.Shed()
	if got := c.Do("EXISTS", "revoked:a"); !strings.Contains(got, "LOADING") {
		t.Fatalf("EXISTS at an unready node after Shed = %s, want LOADING", got)
	}
	if got := c.Answer(); got != "closed" {
		t.Fatalf("Answer() after the error reply = %s, want closed", got)
	}
}
