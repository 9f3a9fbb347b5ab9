//go:build long

package clients_test

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/test/internal/harness"
)

// The threads of a service that nobody calls wake at most 60 times a second, while its client follows three nodes with
// TLS. REVOKD_IDLE_SECONDS is for how long they are watched.
func TestClientIdle(t *testing.T) {
	window := time.Duration(harness.FromEnv(t, "REVOKD_IDLE_SECONDS", 10)) * time.Second
	s := harness.NewSecured(t, 3)

	program := gobuild.Shared(t, gobuild.Root(t), "-trimpath", "./test/clients/testdata/service")
	service := exec.CommandContext(t.Context(), program)
	service.Env, service.Stderr = []string{nodeurl.Variable + "=" + applicationURL(t, s)}, os.Stderr
	in, err := service.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := service.StdoutPipe()
	if err == nil {
		err = service.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = in.Close(), service.Wait() }()
	if !bufio.NewScanner(out).Scan() {
		t.Fatal("the service has ended before it was ready")
	}

	time.Sleep(2 * time.Second) // lets the work of starting up finish
	switches, cpu := activity(t, service.Process.Pid)
	time.Sleep(window) // the measurement
	switchesAfter, cpuAfter := activity(t, service.Process.Pid)
	rate := float64(switchesAfter-switches) / window.Seconds()
	t.Logf("%.0f context switches a second, %.2f %% of a core", rate, 100*(cpuAfter-cpu).Seconds()/window.Seconds())
	if rate > 60 {
		t.Errorf("an idle client has %.0f context switches a second, want at most 60", rate)
	}
}

var switchCounts = regexp.MustCompile(`ctxt_switches:\s*(\d+)`)

// activity returns the context switches, voluntary or not, and the CPU time of all threads of a process.
func activity(t *testing.T, pid int) (switches int, cpu time.Duration) {
	t.Helper()
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	if err != nil || len(threads) == 0 {
		t.Fatalf("no threads of process %d: %v", pid, err)
	}
	for _, dir := range threads {
		for _, count := range switchCounts.FindAllStringSubmatch(harness.ReadFile(t, dir+"/status"), -1) {
			n, _ := strconv.Atoi(count[1]) // digits
			switches += n
		}
		var ran time.Duration
		if _, err := fmt.Sscan(harness.ReadFile(t, dir+"/schedstat"), &ran); err != nil {
			t.Fatal(err)
		}
		cpu += ran
	}
	return switches, cpu
}

// A check right after Open accepts a good token. In a cluster, the first sync must therefore prove
// contact with a quorum.
func TestClientFirstCheck(t *testing.T) {
	f := harness.NewFleet(t, 3)
	for _, m := range f.Nodes {
		_ = harness.OpenReplica(t, replica.Config{Addrs: harness.Addrs(m)}) // returns when m has heard from a quorum
	}
	for i := range 20 {
		c, err := replica.Open(t.Context(), replica.Config{Addrs: harness.Addrs(f.Nodes...), Mode: replica.Mode(i % 2)})
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Allow(harness.ClaimsOf("good", time.Now())); err != nil {
			t.Errorf("Allow right after Open %d = %v, want nil", i, err)
		}
		_ = c.Close()
	}
}

// applicationURL returns the REVOKD_URL of an application of the cluster.
func applicationURL(t *testing.T, s *harness.Secured) string {
	u := nodeurl.URL{TLS: true, Token: *harness.TokenOf(t, s, "login.token")}
	u.Authorities = []byte(harness.ReadFile(t, s.Path("admin/ca.crt")))
	for _, n := range s.Nodes {
		u.Addrs = append(u.Addrs, n.Host())
	}
	return u.Secret()
}
