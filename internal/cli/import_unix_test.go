//go:build unix

package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// Given one master of a Redis Cluster, import reads the keys of all masters.
func TestImportReadsAllMasters(t *testing.T) {
	n := &fakeNode{}
	url := n.start(t)

	// Start two masters with 1000 different keys each, which both list the whole cluster.
	var addrs []string
	shards := make([]*fakeRedis, 2)
	for i := range shards {
		shards[i] = &fakeRedis{}
		for k := range 1000 {
			shards[i].keys = append(shards[i].keys,
				redisKey{name: fmt.Sprintf("blacklist:%d-%d", i, k), value: "1", ttl: "60000"})
		}
		addr, stop, err := shards[i].start()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(stop)
		addrs = append(addrs, addr)
	}
	for _, s := range shards {
		s.cluster = addrs
	}

	code, stdout, stderr := runLine("import", addrs[1], "--addr", url)
	if code != cmdutil.ExitOK || stdout != "2000 keys: 2000 revoked, 0 covered, 0 already expired, 0 refused, 0 skipped\n" || len(n.items) != 2000 {
		t.Errorf("revokd import: exit code %d, %d revocations, %s%s; want 0 and 2000",
			code, len(n.items), stdout, stderr)
	}
}

// If Redis closes the connection or sends a malformed reply, import fails instead of reporting a complete list.
func TestImportFailsIfRedisBreaksOff(t *testing.T) {
	keys := []redisKey{
		{name: "blacklist:1", value: "1"},
		{name: "blacklist:2", value: "1"},
		{name: "blacklist:3", value: "1"},
		{name: "blacklist:4", value: "1"},
	}
	// The fake returns pageSize = 3 keys per SCAN, so the second page has the cursor 3 and holds blacklist:4.
	for name, r := range map[string]*fakeRedis{
		"malformed expiry reply": {keys: []redisKey{
			{name: "blacklist:1", value: "1"}, {name: "blacklist:2", value: "1", ttl: "x"},
		}},
		"closed between pages":  {keys: keys, hangUpAt: "SCAN 3"},
		"closed within a page":  {keys: keys, hangUpAt: "PEXPIRETIME blacklist:4"},
		"closed before any key": {keys: keys, hangUpAt: "SCAN 0 COUNT 1000"},
	} {
		t.Run(name, func(t *testing.T) {
			url := new(fakeNode).start(t)
			addr, stop, err := r.start()
			if err != nil {
				t.Fatal(err)
			}
			defer stop()

			code, stdout, stderr := runLine("import", addr, "--addr", url)
			if code != cmdutil.ExitError || stdout != "" || !strings.Contains(stderr, "redis at "+addr) || !strings.Contains(stderr, "run the same command again") {
				t.Errorf("revokd import: exit code %d, %s%s; want 1, the address and the advice to repeat it",
					code, stdout, stderr)
			}
		})
	}
}
