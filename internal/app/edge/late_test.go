package edge_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

const userWriteBody = `{"who":{"user":"canary"}}`

func recordCount(f *apitest.Fixture) int { return f.Node.Status().Table.Items }

// /v1/sync reports the clock with which the node compares Revokd-Deadline, so that a library can compute deadlines.
func TestSyncReportsTimeOfDeadlines(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	_, body := f.Send("POST", "/v1/sync", "application/json", "{}")
	var answer struct {
		Time int64 `json:"time_ms"`
	}
	if err := json.Unmarshal([]byte(body), &answer); err != nil {
		t.Fatalf("decoding the response of /v1/sync: %v, want JSON: %s", err, body)
	}

	// A write whose deadline is just before the reported time is refused as late. With an hour to spare, it succeeds.
	for ms, want := range map[int64]int{-1: http.StatusConflict, time.Hour.Milliseconds(): http.StatusOK} {
		res, body := f.Send("POST", "/revokd.v1.RevocationService/Revoke", "application/json", userWriteBody,
			transport.HeaderDeadline, fmt.Sprint(answer.Time+ms))
		if res.StatusCode != want {
			t.Errorf("Revoke by time_ms%+d: status %d, want %d: %s", ms, res.StatusCode, want, body)
		}
	}
}

// A write after its deadline changes nothing, and its caller learns the node's time.
func TestWriteAfterDeadlineIsRefused(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"Revoke", "Block", "Unblock"} {
		f := apitest.Start(t)
		send := func(deadline string) (*http.Response, string) {
			return f.Send("POST", "/revokd.v1.RevocationService/"+method, "application/json", userWriteBody,
				transport.HeaderDeadline, deadline)
		}

		// A deadline is in Unix milliseconds, so 0 has long passed.
		res, body := send("0")
		now, err := strconv.ParseInt(res.Header.Get(transport.HeaderTime), 10, 64)
		if res.StatusCode != http.StatusConflict || !strings.Contains(body, `"late"`) || err != nil || res.Close {
			t.Fatalf("%s after its deadline = %+v %s, want 409 late with the node's time, on an open connection",
				method, res, body)
		}
		// A malformed deadline is refused too. Neither refusal stores or audits anything.
		if res, body := send("soon"); res.StatusCode != http.StatusBadRequest || !strings.Contains(body, "Deadline") {
			t.Errorf("%s with a malformed deadline = %d %s, want 400 that names the header",
				method, res.StatusCode, body)
		}
		if lines, _ := f.AuditLines(); recordCount(f) != 0 || len(lines) != 0 {
			t.Errorf("the refused %s leaves %d records and the audit lines %q, want none",
				method, recordCount(f), lines)
		}

		// With a deadline computed from the node's time, the same write succeeds.
		res, body = send(fmt.Sprint(now + time.Hour.Milliseconds()))
		if res.StatusCode != http.StatusOK || res.Header[transport.HeaderTime] != nil || recordCount(f) == 0 {
			t.Errorf("%s before its deadline = %+v %s, want 200 without the node's time, and a record",
				method, res, body)
		}
	}
}

// A write is refused if its headers arrive before its deadline, but its body after it.
func TestWriteWithBodyAfterDeadlineIsRefused(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c, err := net.Dial("tcp", strings.TrimPrefix(f.URL, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	deadline := time.Now().Add(time.Second)
	fmt.Fprintf(c, "POST /revokd.v1.RevocationService/Revoke HTTP/1.1\r\nHost: localhost\r\n"+
		"Content-Type: application/json\r\nRevokd-Deadline: %d\r\nContent-Length: %d\r\n\r\n",
		deadline.UnixMilli(), len(userWriteBody))
	time.Sleep(time.Until(deadline) + 10*time.Millisecond) // hold the body back until the deadline has passed
	fmt.Fprint(c, userWriteBody)

	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	if res.StatusCode != http.StatusConflict || res.Header[transport.HeaderTime] == nil || recordCount(f) != 0 {
		t.Errorf("Revoke = %+v and leaves %d records, want 409 with the node's time, and none", res, recordCount(f))
	}
}

// gatedFS is a disk whose fsync waits for a lock.
type gatedFS struct {
	journal.FS
	gate *sync.RWMutex
}

type gatedFile struct {
	journal.File
	gate *sync.RWMutex
}

func (g gatedFS) Create(name string) (journal.File, error) {
	file, err := g.FS.Create(name)
	return gatedFile{file, g.gate}, err
}

func (g gatedFS) Open(name string, write bool) (journal.File, error) {
	file, err := g.FS.Open(name, write)
	return gatedFile{file, g.gate}, err
}

func (g gatedFile) Sync() error {
	g.gate.RLock()
	defer g.gate.RUnlock()
	return g.File.Sync()
}

// A write whose call ends during the fsync takes effect all the same, so the audit log must not call it failed.
func TestInterruptedWriteIsAuditedAsUnconfirmed(t *testing.T) {
	t.Parallel()
	disk := gatedFS{journal.OS(), new(sync.RWMutex)}
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.Node.Durability = node.DurabilityDisk
		c.Node.Dir = t.TempDir()
		c.Node.FS = disk
	})

	// Block fsync until the call has timed out.
	disk.gate.Lock()
	f.Send("POST", "/revokd.v1.RevocationService/Revoke", "application/json", userWriteBody, "Connect-Timeout-Ms",
		"1000")
	disk.gate.Unlock()

	apitest.Eventually(t, "the write is in force", func() bool { return recordCount(f) > 0 })
	if lines := f.AuditOf("write"); len(lines) != 1 || lines[0]["outcome"] != "unconfirmed" {
		t.Errorf("the audit log has %v, want one unconfirmed write", lines)
	}
}
