package server

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
)

// echoServer is a server whose responses describe the request. A request with the header Wait signals on waits, and
// then blocks until its context ends or release is closed.
type echoServer struct {
	*Server
	addr           string
	stop           func() error
	waits, release chan struct{}
	ended          chan error // the error of the context of each request that has waited
}

// Values for the parameter fast of startEcho.
const withFastPath, withoutFastPath = true, false

func startEcho(t testing.TB, fast bool, cfg Config) *echoServer {
	cfg.Guard = access.NewGuard(access.Config{})
	cfg.Logger = hclog.NewNullLogger()
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}

	e := &echoServer{Server: s, waits: make(chan struct{}, 1), release: make(chan struct{}), ended: make(chan error, 1)}
	for path, method := range map[string]string{"/get": http.MethodGet, "/post": http.MethodPost, "/other": ""} {
		route := Route{Path: path, Roles: access.Readers, MaxBody: 30_000, Handler: e.answer}
		if fast {
			route.FastPathMethod = method
		}
		err = errors.Join(err, s.Add(route))
	}

	ln, err2 := net.Listen("tcp", "127.0.0.1:0")
	if err = errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- s.Serve(ctx, ln) }()
	e.addr = ln.Addr().String()
	e.stop = sync.OnceValue(func() error { cancel(); return <-served })
	t.Cleanup(func() {
		if err := e.stop(); err != nil {
			t.Error(err)
		}
	})
	return e
}

func (e *echoServer) answer(w http.ResponseWriter, r *http.Request) {
	body, err := RequestOf(r.Context()).Body.All(r.ContentLength)
	if r.Header["Panic"] != nil {
		panic("as the test wishes")
	}
	if r.Header["Wait"] != nil {
		done := r.Context().Done()
		e.waits <- struct{}{}
		select {
		case <-done:
		case <-e.release:
		}
		e.ended <- r.Context().Err()
	}

	text := fmt.Sprintf("%s %s %s %q %q %v", r.Method, r.Host, r.URL, r.Header, body, err)
	w.Header().Set("Content-Length", strconv.Itoa(len(text)))
	_, _ = io.WriteString(w, text)
}

func (e *echoServer) fastRequests() int {
	return valueOf(e.stats.fastRequests)
}

type rawClient struct {
	*net.TCPConn
	in *bufio.Reader
}

// dial returns a connection that has had its first answer, so that the fast path has the next request.
func (e *echoServer) dial(t testing.TB) rawClient {
	raw, err := net.Dial("tcp", e.addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = raw.Close() })
	_ = raw.SetDeadline(time.Now().Add(time.Minute))
	c := rawClient{raw.(*net.TCPConn), bufio.NewReader(raw)}
	c.send(get)
	if !strings.HasPrefix(c.nextResponse(), "200") {
		t.Fatal("the first request fails, want 200")
	}
	return c
}

func (c rawClient) send(text string) { _, _ = io.WriteString(c, text) } // a failure shows as a missing response

// nextResponse describes the next answer. It returns "" at the end of the connection.
func (c rawClient) nextResponse() string {
	res, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return ""
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body) // after a 400 net/http closes, which is a reset if it has not read everything
	if res.Header["Date"] != nil {
		res.Header.Set("Date", "some")
	}
	return fmt.Sprintf("%d close=%v %v %s\n", res.StatusCode, res.Close, res.Header, body)
}

// sendAndReadAll sends pieces of text, and returns all answers.
func (e *echoServer) sendAndReadAll(t testing.TB, pieces ...string) (all string) {
	c := e.dial(t)
	defer c.Close()
	for _, piece := range pieces {
		c.send(piece)
	}
	_ = c.CloseWrite()
	for answer := c.nextResponse(); answer != ""; answer = c.nextResponse() {
		all += answer
	}
	return all
}

const (
	get      = getLine + hostLine + "\r\n"
	postHead = "POST /post HTTP/1.1\r\n" + hostLine + "Content-Type: application/json\r\n"
)

func post(headers, body string) string {
	return fmt.Sprintf("%s%sContent-Length: %d\r\n\r\n%s", postHead, headers, len(body), body)
}

// conversations maps pipelined requests to how many of them must take the fast path.
var conversations = map[string]int{
	get + post("", "{}") + get: 3,
	post("", get) + get:        2,
	post("", "1") + "\r\n" + post("", "2") + "\r\n\r\n" + get: 3,
	get + "\r\n" + get:                                      1,
	post("Panic: yes\r\n", "1") + get:                       2,
	post("Sec-Fetch-Site: cross-site\r\n", "1") + get:       2,
	getLine + "Host: other.example\r\n\r\n" + get:           2,
	get + post("Connection: close\r\n", "1") + get:          1,
	get + post("Expect: 100-continue\r\n", "1") + get + get: 2,
	get + post("", "") + get + get:                          2,
	get + postHead + "Content-Length: 9\r\n\r\n1":           1,
	get + getLine + "Host":                                  1,

	post("Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AA\r\n", "1"): 1,
	get + postHead + "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n" + get + get:       2,
	get + "GET /other HTTP/1.1\r\n" + hostLine + "\r\n" + get + get:                            2,
	get + getLine + hostLine + "Content-Length: 2\r\n\r\nab" + get + get:                       2,
}

// The fast path gives the same responses as net/http, whether the requests arrive at once or byte by byte.
func TestFastPathAnswersPipelinesLikeNetHTTP(t *testing.T) {
	t.Parallel()
	fast := startEcho(t, withFastPath, Config{})
	plain := startEcho(t, withoutFastPath, Config{})

	for text, count := range conversations {
		want, before := plain.sendAndReadAll(t, text), fast.fastRequests()
		if got := fast.sendAndReadAll(t, text); got != want || want == "" {
			t.Errorf("responses to %q:\n%s\nwant those of net/http, and at least one:\n%s", text, got, want)
		}
		if got := fast.fastRequests() - before; got != count {
			t.Errorf("%q: %d requests took the fast path, want %d", text, got, count)
		}

		if strings.Contains(text, "close") || strings.Contains(text, get+"\r\n") {
			continue // a server that closes before it has read everything resets the connection
		}
		if got := fast.sendAndReadAll(t, strings.Split(text, "")...); got != want {
			t.Errorf("responses to %q, sent byte by byte:\n%s\nwant:\n%s", text, got, want)
		}
	}

	// The same holds for bodies around the sizes of the read buffers, and for a long pipeline of small requests.
	var sizes string
	for _, size := range []int{4000, 4096, 9000, maxFastRequestBytes - 100, maxFastRequestBytes, 20_000} {
		sizes += get + get + post("", strings.Repeat("a", size))
	}
	sizes += strings.Repeat(post("", "1"), 300)
	if got, want := fast.sendAndReadAll(t, sizes), plain.sendAndReadAll(t, sizes); got != want {
		t.Errorf("the responses to long requests (%d bytes) differ, want those of net/http (%d bytes)",
			len(got), len(want))
	}
}

// The fast path and net/http give the same responses to any bytes.
//
//fuzz:executions 2000
func FuzzFastPath(f *testing.F) {
	for text := range conversations {
		f.Add(text)
	}
	for _, text := range unusualHeads {
		f.Add(text)
	}

	fast := startEcho(f, withFastPath, Config{})
	plain := startEcho(f, withoutFastPath, Config{})
	f.Fuzz(func(t *testing.T, text string) {
		// Skip inputs that cannot be compared. A server that closes before it has read a long input resets the
		// connection. A connection that is handed back may begin HTTP/2, like a new one. The header Wait would block,
		// and /readyz is not an echo handler.
		lower := strings.ToLower(text)
		if len(text) > 3000 || strings.Contains(text, "PRI *") || strings.Contains(lower, "wait:") ||
			strings.Contains(text, "/readyz") {
			return
		}

		if got, want := fast.sendAndReadAll(t, text+get), plain.sendAndReadAll(t, text+get); got != want {
			t.Fatalf("responses to %q:\n%s\nwant those of net/http:\n%s", text, got, want)
		}
	})
}

// The context of a blocked request ends for the same reasons on the fast path as with net/http.
func TestFastPathCancelsRequestsLikeNetHTTP(t *testing.T) {
	waiting := post("Wait: yes\r\n", "1")
	for _, fast := range []bool{false, true} {
		// runCase sends a request that blocks, calls act, and checks the error of the request's context.
		runCase := func(name string, cfg Config, want error, act func(*testing.T, *echoServer, rawClient)) {
			t.Run(fmt.Sprint(name, ", fast path ", fast), func(t *testing.T) {
				e := startEcho(t, fast, cfg)
				c := e.dial(t)
				c.send(waiting)
				<-e.waits
				act(t, e, c)
				if err := <-e.ended; !errors.Is(err, want) || fast != (e.fastRequests() > 0) {
					t.Errorf("ctx.Err() = %v with %d requests on the fast path, want %v and fast path: %v",
						err, e.fastRequests(), want, fast)
				}
			})
		}

		// wantResponses checks how the next responses start. "" stands for the end of the connection.
		wantResponses := func(t *testing.T, c rawClient, starts ...string) {
			t.Helper()
			for _, want := range starts {
				if got := c.nextResponse(); !strings.HasPrefix(got, want) || want == "" && got != "" {
					t.Errorf("the next response is %q, want %q", got, want)
				}
			}
		}

		runCase("the caller hangs up", Config{}, context.Canceled,
			func(_ *testing.T, _ *echoServer, c rawClient) { _ = c.Close() })
		runCase("a pipelined request arrives", Config{}, nil, func(t *testing.T, e *echoServer, c rawClient) {
			c.send(get)
			close(e.release)
			wantResponses(t, c, "200 close=false", "200 close=false")
		})
		short := Config{Limits: Limits{Deadline: time.Millisecond}}
		runCase("the deadline passes", short, context.DeadlineExceeded, func(t *testing.T, _ *echoServer, c rawClient) {
			c.send(get)
			wantResponses(t, c, "200", "200")
		})
		runCase("graceful shutdown", Config{Drain: time.Minute}, nil, func(t *testing.T, e *echoServer, c rawClient) {
			unused := e.dial(t)
			go func() { _ = e.stop() }() // startEcho's cleanup checks the error
			wantResponses(t, unused, "")
			close(e.release)
			wantResponses(t, c, "200 close=true", "")
		})
		runCase("the drain times out", Config{Drain: time.Millisecond}, context.Canceled,
			func(t *testing.T, e *echoServer, c rawClient) {
				_ = e.stop() // startEcho's cleanup checks the error
				wantResponses(t, c, "")
			})
	}
}

// A connection on the fast path is closed if it stays idle, or stalls in its headers or its body.
func TestFastPathClosesStalledConnections(t *testing.T) {
	t.Parallel()
	const short = time.Second
	checks := map[string]func(*testing.T){} // run after all connections are set up, so that their timeouts overlap
	for name, x := range map[string]struct {
		limits               Limits
		partialRequest, want string
	}{
		"idle":    {limits: Limits{Idle: short}},
		"headers": {limits: Limits{Headers: short}, partialRequest: getLine},
		"body": {
			limits: Limits{Read: short}, partialRequest: postHead + "Content-Length: 9\r\n\r\n1",
			want: "deadline_exceeded",
		},
	} {
		c := startEcho(t, withFastPath, Config{Limits: x.limits}).dial(t)
		c.send(x.partialRequest)
		checks[name] = func(t *testing.T) {
			if rest, err := io.ReadAll(c.in); err != nil || !strings.Contains(string(rest), x.want) {
				t.Errorf("ReadAll() = %q, %v, want %q and a closed connection", rest, err, x.want)
			}
		}
	}

	for name, check := range checks {
		t.Run(name, check)
	}
}
