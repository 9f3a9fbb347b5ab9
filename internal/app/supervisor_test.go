package app

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/app/edge"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// fakeSupervised is a node whose state a test sets.
type fakeSupervised struct {
	waiting  []string
	replayed atomic.Bool
	stopped  atomic.Bool
	clock    int64
}

func (p *fakeSupervised) Ready() []string { return p.waiting }
func (p *fakeSupervised) Replayed() bool  { return p.replayed.Load() }
func (p *fakeSupervised) Now() int64 {
	if !p.stopped.Load() {
		p.clock++
	}
	return p.clock
}

// supervise sends READY=1 once the journal is replayed, even if the node still waits for peers. It pings the watchdog
// only while the node's clock advances.
func TestSuperviseSendsReadyAndWatchdogPings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		node := &fakeSupervised{waiting: []string{"no other node\nhas been met"}}
		var notifyFails atomic.Bool
		notifyFails.Store(true)
		sent := make(chan string, 200)
		done := make(chan struct{})
		go func() {
			defer close(done)
			supervise(ctx, 3*time.Second, node, func(lines ...string) bool {
				if notifyFails.Load() {
					return false
				}
				for _, line := range lines {
					sent <- line
				}
				return true
			})
		}()

		// sentDuring lets time pass, and returns the lines sent meanwhile.
		sentDuring := func(d time.Duration) []string {
			time.Sleep(d) // virtual time; supervise reports once a second
			synctest.Wait()
			var said []string
			for len(sent) > 0 {
				said = append(said, <-sent)
			}
			return said
		}

		// The first notification fails, so the status must be sent again.
		sentDuring(time.Second)
		notifyFails.Store(false)
		if got := sentDuring(time.Second); !slices.Equal(got, []string{
			"STATUS=no other node has been met",
			"WATCHDOG=1",
		}) {
			t.Errorf("before the replay, supervise sends %q, want the status and one ping", got)
		}

		node.replayed.Store(true)
		if got := sentDuring(2 * time.Second); !slices.Equal(got, []string{"READY=1", "WATCHDOG=1", "WATCHDOG=1"}) {
			t.Errorf("after the replay, supervise sends %q, want READY=1 and two pings", got)
		}

		node.stopped.Store(true)
		sentDuring(2 * time.Second)
		if got := sentDuring(time.Minute); len(got) > 0 {
			t.Errorf("while the clock is stopped, supervise sends %q, want nothing", got)
		}

		node.stopped.Store(false)
		if got := sentDuring(time.Second); !slices.Contains(got, "WATCHDOG=1") {
			t.Errorf("once the clock advances again, supervise sends %q, want a ping", got)
		}

		cancel()
		<-done
	})
}

// SupervisorFromEnv validates systemd's variables, and ignores a watchdog that is meant for another process.
func TestSupervisorFromEnvValidatesVariables(t *testing.T) {
	const ownPID = 7
	for _, c := range []struct {
		socket, usec, pid string
		want              Supervisor
		err               string
	}{
		{},
		{usec: "5000000"}, // no socket, so no watchdog
		{socket: "/run/notify", want: Supervisor{socket: "/run/notify"}},
		{socket: "@name", usec: "5000000", want: Supervisor{socket: "@name", watchdog: 5 * time.Second}},
		{socket: "/n", usec: "5000000", pid: "7", want: Supervisor{socket: "/n", watchdog: 5 * time.Second}},
		{socket: "/n", usec: "5000000", pid: "8", want: Supervisor{socket: "/n"}},
		{socket: "notify", err: "NOTIFY_SOCKET"},
		{socket: "/n", usec: "soon", err: "WATCHDOG_USEC"},
		{socket: "/n", usec: "999", err: "WATCHDOG_USEC"},         // less than a millisecond
		{socket: "/n", usec: "86400000001", err: "WATCHDOG_USEC"}, // more than a day
	} {
		env := map[string]string{"NOTIFY_SOCKET": c.socket, "WATCHDOG_USEC": c.usec, "WATCHDOG_PID": c.pid}
		got, err := SupervisorFromEnv(func(name string) string { return env[name] }, ownPID)
		errOK := err == nil
		if c.err != "" {
			errOK = err != nil && strings.HasPrefix(err.Error(), c.err)
		}
		if got != c.want || !errOK {
			t.Errorf("SupervisorFromEnv(%v, %d) = %+v, %v, want %+v, %q", env, ownPID, got, err, c.want, c.err)
		}
	}
}

// A stopping node tells its peers that it is leaving while its API still serves, and then that it has left. So they
// need not detect a failure.
func TestStoppingNodeAnnouncesLeaving(t *testing.T) {
	t.Parallel()
	start := func(name string, delay time.Duration, join ...string) *runningAgent {
		return startAgent(t, AgentConfig{
			Dev: true, NodeName: name, APIAddr: "127.0.0.1:0", DataDir: t.TempDir(),
			Cluster: joinConfig(join...), Edge: edge.Config{Linger: delay},
		})
	}
	n1 := start("n1", 0)
	n2 := start("n2", 2*time.Second, n1.url)
	members := revokdv1connect.NewClusterServiceClient(http.DefaultClient, n1.url)
	// n2Is returns a condition on how n1 lists n2. status is what gossip observes, and state is what n2 announces.
	n2Is := func(status, state string) func() bool {
		return func() bool {
			res, err := members.Members(t.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
			if err != nil {
				return false
			}
			return slices.ContainsFunc(res.Msg.GetMembers(), func(m *revokdv1.Member) bool {
				return m.GetName() == "n2" && m.GetStatus() == status && m.GetState() == state
			})
		}
	}
	eventually(t, "n2 is there", n2Is("alive", "ready"))

	// n2 keeps serving for 2 s after it is told to stop.
	n2.stop()
	eventually(t, "n2 is leaving", n2Is("alive", "leaving"))
	res, err := http.Get(n2.url + "/healthz")
	if err != nil {
		t.Fatalf("GET /healthz of the leaving node = %v, want it still served", err)
	}
	res.Body.Close()
	eventually(t, "n2 has left", n2Is("left", "leaving"))
}
