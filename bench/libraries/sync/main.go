// Command sync measures what many libraries that follow a node cost it, and how late they learn of a change.
// It starts a node of its own, without TLS, and takes the node's processor time from its metrics.
//
//	go run -C bench ./libraries/sync -revokd PROGRAM
package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

var (
	program   = flag.String("revokd", "revokd", "the program")
	followers = flag.Int("followers", 1000, "number of followers")
	rate      = flag.Int("rate", 100, "revocations a second")
	length    = flag.Duration("for", 10*time.Second, "how long the followers are measured")
)

func main() {
	flag.Parse()
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	api, err := freeAddr()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "revokd-sync")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	node := exec.CommandContext(ctx, *program, "agent", "--dev", "--durability", "memory", "--data-dir", dir,
		"--api-addr", api)
	if err := node.Start(); err != nil {
		return err
	}
	defer func() { stop(); _ = node.Wait() }() // the node was killed
	c, err := dial(api)
	for end := time.Now().Add(time.Minute); err != nil || !strings.Contains(c.call("GET", "/readyz", ""), "true"); {
		if time.Now().After(end) {
			return errors.New("the node does not get ready")
		}
		time.Sleep(100 * time.Millisecond)
		c, err = dial(api)
	}
	for _, claim := range []string{"jti", "sid", "sub"} {
		c.revoke(claim, "other")
	}
	return follow(c, api)
}

// follow measures the time from the start of each write until each follower has its change.
func follow(c *conn, addr string) error {
	var start struct {
		Run      string
		Position int
	}
	if err := json.Unmarshal([]byte(c.post("/v1/sync", "{}")), &start); err != nil {
		return err
	}
	writes := int(length.Seconds()) * *rate
	sent, delays := make([]atomic.Int64, writes), make([][]time.Duration, *followers)
	errs := make([]error, *followers)
	var running sync.WaitGroup
	for i := range *followers {
		f, err := dial(addr)
		if err != nil {
			return err
		}
		running.Go(func() {
			defer func() { errs[i] = f.err }()
			for seen := 0; seen < writes && f.err == nil; {
				var a struct {
					Position int
					Pause    time.Duration `json:"pause_ms"`
				}
				body := fmt.Sprintf(`{"run":%q,"position":%d,"wait_ms":1000}`, start.Run, start.Position+seen)
				f.err = cmp.Or(json.Unmarshal([]byte(f.post("/v1/sync", body)), &a), f.err)
				for now := time.Now().UnixNano(); seen < min(a.Position-start.Position, writes); seen++ {
					delays[i] = append(delays[i], time.Duration(now-sent[seen].Load()))
				}
				time.Sleep(a.Pause * time.Millisecond)
			}
		})
	}
	time.Sleep(time.Second)
	before, began := c.processorTime(), time.Now()
	for i := range sent {
		time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / time.Duration(*rate))))
		sent[i].Store(time.Now().UnixNano())
		c.revoke("jti", "j"+strconv.Itoa(i)) // one record; a number would be two
	}
	used, took := c.processorTime()-before, time.Since(began)
	if c.err != nil {
		return c.err
	}
	running.Wait()
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	all := slices.Concat(delays...)
	slices.Sort(all)
	fmt.Printf("%d followers, %.0f records/s: %.0f %% of a core; delay p50 %s, p99 %s\n", *followers,
		float64(writes)/took.Seconds(), 100*used.Seconds()/took.Seconds(),
		all[len(all)/2].Round(time.Millisecond), all[len(all)*99/100].Round(time.Millisecond))
	return nil
}

func freeAddr() (string, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	return ln.Addr().String(), ln.Close()
}

// conn is a connection that is kept alive. After an error it does nothing.
type conn struct {
	net.Conn
	in  *bufio.Reader
	err error
}

func dial(addr string) (*conn, error) {
	c, err := net.Dial("tcp", addr)
	return &conn{Conn: c, in: bufio.NewReader(c)}, err
}

func (c *conn) call(method, path, body string) string {
	if c.err != nil {
		return ""
	}
	const request = "%s %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
	_, err := fmt.Fprintf(c, request, method, path, len(body), body)
	res, err2 := http.ReadResponse(c.in, nil)
	c.err = cmp.Or(err, err2)
	if c.err != nil {
		return ""
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	c.err = err
	return string(b)
}

func (c *conn) post(path, body string) string { return c.call(http.MethodPost, path, body) }

func (c *conn) expect(answer, part string) {
	if c.err == nil && !strings.Contains(answer, part) {
		c.err = fmt.Errorf("want %s: %s", part, answer)
	}
}

func (c *conn) revoke(claim, value string) {
	body := fmt.Sprintf(`{"match":{"claims":{"iss":"https://dev.revokd.test",%q:%q}}}`, claim, value)
	c.expect(c.post("/revokd.v1.RevocationService/Revoke", body), "OUTCOME_REVOKED")
}

func (c *conn) processorTime() time.Duration {
	_, rest, _ := strings.Cut(c.call(http.MethodGet, "/metrics", ""), "\nprocess_cpu_seconds_total ")
	text, _, _ := strings.Cut(rest, "\n")
	d, err := time.ParseDuration(text + "s")
	c.err = cmp.Or(c.err, err)
	return d
}
