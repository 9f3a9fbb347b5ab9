//go:build long

package privileged_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// After more tokens than fit a container of 64 MiB, the token cache must leave enough heap that later checks rarely
// collect garbage. Files in a mount namespace simulate the cgroup.
func TestSmallContainer(t *testing.T) {
	const secret = "a secret of an application of 32 bytes"
	n := harness.NewNode(t, "")
	limit := []byte(strconv.Itoa(64 << 20))
	if err := errors.Join(
		os.MkdirAll(filepath.Join(n.Home, "cgroup", "memory"), 0o700),
		os.WriteFile(filepath.Join(n.Home, "cgroup", "memory.max"), limit, 0o600),
		os.WriteFile(filepath.Join(n.Home, "cgroup", "memory", "memory.limit_in_bytes"), limit, 0o600),
		os.WriteFile(filepath.Join(n.Home, "secret"), []byte(secret), 0o600),
	); err != nil {
		t.Fatal(err)
	}

	start := func(args ...string) string {
		p, err := agentproc.Start(t.Context(), agentproc.Config{
			Dir: n.Home, Env: append(n.Env, "PATH="+os.Getenv("PATH")),
			Args: append([]string{
				"unshare", "--map-root-user", "--mount", "sh", "-c", `mount --bind cgroup /sys/fs/cgroup && exec "$@"`,
				"sh", n.Program,
			}, append(args, "--api-addr=127.0.0.1:0", "--jwt-secret-file=secret")...),
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		return p.URL
	}

	node := start("agent", "--data-dir=data")
	follow := "--follow=" + strings.TrimPrefix(node, "http://")
	urls := map[string]string{"node": node, "sidecar": start("sidecar", follow)}
	for _, url := range []string{node, urls["sidecar"], start("gateway", follow)} {
		if heap := runtimeMetric(t, url, "go_gc_gomemlimit_bytes"); heap != 32<<20 {
			t.Errorf("%s: go_gc_gomemlimit_bytes = %.0f, want 32 MiB", url, heap)
		}
	}

	now := time.Now().Unix()
	for name, url := range urls {
		api := harness.Client(t, url)
		check := func(first, count int) {
			batch := new(pb.CheckBatchRequest)
			for i := range count {
				claims := fmt.Sprintf(`{"sub":"u%d","iat":%d,"exp":%d}`, first+i, now, now+3600)
				token := harness.SignHS256(secret, claims)
				batch.Items = append(batch.Items, &pb.CheckRequest{Subject: &pb.CheckRequest_Token{Token: token}})
			}
			res, err := api.CheckBatch(t.Context(), connect.NewRequest(batch))
			if err != nil || !strings.Contains(res.Msg.GetResults()[0].String(), "VERDICT_ACTIVE") {
				t.Fatalf("CheckBatch at the %s = %v, %v; want Active", name, res, err)
			}
		}
		for first := 0; first < 400_000; first += 1000 {
			check(first, 1000)
		}

		before := runtimeMetric(t, url, "go_gc_duration_seconds_count")
		for i := range 1000 {
			check(i%100, 1)
		}
		collections := runtimeMetric(t, url, "go_gc_duration_seconds_count") - before
		t.Logf("%s: %.0f collections in 1000 checks", name, collections)
		if collections > 20 {
			t.Errorf("the %s collected garbage %.0f times in 1000 checks, want at most 20", name, collections)
		}
	}
}

func runtimeMetric(t *testing.T, url, name string) float64 {
	t.Helper()
	res, err := http.Get(url + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	page, err := io.ReadAll(res.Body)
	found := regexp.MustCompile(`(?m)^` + name + ` (\S+)$`).FindSubmatch(page)
	if found == nil {
		t.Fatalf("%s has no %s: %v", url, name, err)
	}
	value, err := strconv.ParseFloat(string(found[1]), 64)
	if err != nil {
		t.Fatal(err)
	}
	return value
}
