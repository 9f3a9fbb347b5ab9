//go:build unix

package e2e_test

import (
	"bufio"
	"fmt"
	"net"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/test/internal/harness"
)

// Concurrent Redis clients get OK when a majority has their revocations, and TRYAGAIN when there is no majority.
func TestRedisInACluster(t *testing.T) {
	f := harness.NewFleet(t, 3, "--redis-addr", "127.0.0.1:0", "--ack-timeout", "500ms")
	addr := redisAddr(t, f.Nodes[0].Proc.Stderr())

	var conns []*bufio.ReadWriter
	for range 16 {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := c.SetDeadline(time.Now().Add(harness.Patience)); err != nil {
			t.Fatal(err)
		}
		conns = append(conns, bufio.NewReadWriter(bufio.NewReader(c), bufio.NewWriter(c)))
	}

	// revoke sends a SETEX on all connections at once. Every fourth has an invalid id, and must fail alone.
	round := 0
	revoke := func(want string) {
		t.Helper()
		round++
		var running sync.WaitGroup
		for i, c := range conns {
			id, want := fmt.Sprintf("%d-%d", round, i), want
			if i%4 == 0 {
				id, want = "undefined", "-REFUSED"
			}
			running.Go(func() {
				fmt.Fprintf(c, "SETEX blacklist:%s 100 1\r\n", id)
				if err := c.Flush(); err != nil {
					t.Error(err)
				}
				if got, err := c.ReadString('\n'); err != nil || !strings.HasPrefix(got, want) {
					t.Errorf("SETEX blacklist:%s = %q, %v; want %s", id, got, err, want)
				}
			})
		}
		running.Wait()
	}

	revoke("+OK")
	f.Kill(f.Nodes[1])
	revoke("+OK")
	f.Kill(f.Nodes[2])
	revoke("-TRYAGAIN")

	// Client libraries repeat a command after TRYAGAIN. That the key exists by then does not make it durable.
	c := conns[0]
	for _, command := range []string{"SET blacklist:once 1 NX EX 100", "SET blacklist:once 1 NX EX 100", "SETNX blacklist:once 1"} {
		fmt.Fprintf(c, "%s\r\n", command)
		if err := c.Flush(); err != nil {
			t.Fatal(err)
		}
		if got, err := c.ReadString('\n'); err != nil || !strings.HasPrefix(got, "-TRYAGAIN") {
			t.Errorf("%s = %q, %v; want -TRYAGAIN", command, got, err)
		}
	}
}

// The EXPIRE after a SET may go to another node, even if the first one has crashed in between.
func TestRedisExpireAtAnotherNode(t *testing.T) {
	f := harness.NewFleet(t, 3, "--redis-addr", "127.0.0.1:0")
	var conns []*apitest.RedisConn
	for _, n := range f.Nodes {
		conns = append(conns, apitest.DialRedis(t, redisAddr(t, n.Proc.Stderr())))
	}

	end := fmt.Sprint(time.Now().Unix() + 600)
	for i := range 20 {
		key := fmt.Sprint("blacklist:", i)
		conns[i%3].Script("SET " + key + " 1 -> +OK")
		conns[(i+1)%3].Script("EXPIREAT " + key + " " + end + " -> 1\nEXPIRETIME " + key + " -> " + end)
	}

	conns[0].Script("SET blacklist:a 1 -> +OK")
	f.Kill(f.Nodes[0])
	conns[1].Script("EXPIREAT blacklist:a " + end + " -> 1\nEXPIRETIME blacklist:a -> " + end)
}

// redisAddr returns the Redis address in the log of a node.
func redisAddr(t *testing.T, log string) string {
	t.Helper()
	addr := regexp.MustCompile(`redis: listening: address=(\S+)`).FindStringSubmatch(log)
	if addr == nil {
		t.Fatalf("the log has no Redis address:\n%s", log)
	}
	return addr[1]
}
