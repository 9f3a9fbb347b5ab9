//go:build long && nightly

package clients_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

const mib = 1 << 20

// TestNightlyFootprint measures the resident memory of whole processes. The figures in
// docs/reference/node-details.md are from 2026-12-31:
//
//	go test -tags long,nightly -run TestNightlyFootprint -v ./test/clients
func TestNightlyFootprint(t *testing.T) {
	const records = 1_000_000
	s := harness.NewSecured(t, 3)
	sidecar, err := agentproc.Start(t.Context(), agentproc.Config{
		Args: []string{
			harness.Program(t, ""), "sidecar", "--api-addr", "127.0.0.1:0",
			"--issuers", s.Path("nodes/n1/issuers.json"),
		},
		Env: []string{nodeurl.Variable + "=" + applicationURL(t, s)},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(sidecar.Kill)
	report := func(what string) {
		t.Logf("%s: the nodes have %d, %d and %d MiB, a sidecar %d MiB", what, harness.RSS(t, s.Nodes[0].Proc)/mib,
			harness.RSS(t, s.Nodes[1].Proc)/mib, harness.RSS(t, s.Nodes[2].Proc)/mib, harness.RSS(t, sidecar)/mib)
	}
	report("empty")

	var ids strings.Builder
	id := func(i int) string { return fmt.Sprintf("00000000-0000-4000-8000-%012d", i) }
	for i := range records {
		fmt.Fprintln(&ids, id(i))
	}
	if err := os.WriteFile(filepath.Join(s.Home, "ids.txt"), []byte(ids.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	s.Must("revoke", "--from-file", "ids.txt", "--as", "jti", "--addr", s.Nodes[0].Proc.URL,
		"--tls-ca", s.Path("admin/ca.crt"), "--tls-cert", s.Path("admin/admin.crt"),
		"--tls-key", s.Path("admin/admin.key"))
	s.Until("the sidecar has the last revocation", func() error {
		return harness.ExpectVerdict(t.Context(), harness.Client(t, sidecar.URL), id(records-1),
			revokdv1.Verdict_VERDICT_REVOKED)
	})
	report("right after a million revocations")
}

// TestNightlyReplicaCost measures what one more Go client costs three nodes with TLS, for docs/operations/sizing.md.
func TestNightlyReplicaCost(t *testing.T) {
	const replicas, rate, seconds = 200, 10, 20
	s := harness.NewSecured(t, 3)

	// cost revokes at a steady rate, and returns the memory and the share of a core of all nodes together.
	written := 0
	cost := func() (memory, core float64) {
		used := func() (cpu time.Duration) {
			for _, n := range s.Nodes {
				_, own := activity(t, n.Proc.Pid())
				cpu += own
			}
			return cpu
		}

		before, began, ticks := used(), time.Now(), time.Tick(time.Second/rate)
		for range rate * seconds {
			<-ticks
			written++
			err := harness.Revoke(t.Context(), s.Nodes[written%3].API, fmt.Sprint("id-", written), nil)
			if err != nil {
				t.Fatal(err)
			}
		}
		core = (used() - before).Seconds() / time.Since(began).Seconds()

		for _, n := range s.Nodes {
			memory += float64(harness.RSS(t, n.Proc))
		}
		return memory, core
	}
	memoryAlone, coreAlone := cost()

	clients := make([]*replica.Client, replicas)
	for i := range clients {
		clients[i] = harness.OpenReplica(t, replica.Config{URL: applicationURL(t, s)})
	}
	memory, core := cost()

	s.Until("every replica has the last revocation", func() error {
		for i, c := range clients {
			if got := harness.Verdict(c, fmt.Sprint("id-", written)); got != revocation.Revoked {
				return fmt.Errorf("replica %d says %v", i, got)
			}
		}
		return nil
	})
	t.Logf("at %d revocations a second, each of %d replicas costs the nodes %.2f MiB and %.2f %% of a core",
		rate, replicas, (memory-memoryAlone)/replicas/mib, 100*(core-coreAlone)/replicas)
}
