//go:build long

package clients_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"sync"
	"testing"
	"time"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/test/internal/harness"
)

// startOutcome is what testdata/starter prints.
type startOutcome struct {
	Checks, Accepted, Refused int // Accepted counts revoked tokens, and Refused good ones
	Writes, Failed            int
	First, Ready              time.Duration
	Bytes                     uint64
	Records                   int
	Dials, Sessions           int
	Errors                    []string
}

// startedCluster is a cluster with revoked tokens, beside which services start.
type startedCluster struct {
	*harness.Fleet
	revoked int
	starter string // the program of the service
	// niceness lowers the priority of the services. Real nodes have processors of their own.
	niceness int
}

func newStartedCluster(t *testing.T, programs []string, revoked int) startedCluster {
	f := harness.NewFleetOf(t, programs, "--bulk-rate=1000000", "--issuer-rate=1000000")
	writer := harness.OpenReplica(t, replica.Config{Addrs: harness.Addrs(f.Nodes[0])})
	id := func(i int) string { return fmt.Sprintf("abcdef00-0000-4000-8000-%012d", i) }
	done, err := writer.RevokeAll(t.Context(), func(yield func(replica.Item) bool) {
		for i := 0; i < revoked && yield(replica.Item{Match: replica.Match{"iss": harness.Issuer, "jti": id(i)}}); i++ {
		}
	}, nil)
	if err := errors.Join(err, writer.Close()); err != nil || int(done.Revoked) != revoked {
		t.Fatalf("RevokeAll = %+v, %v, want %d revoked tokens", done, err, revoked)
	}
	f.AwaitRevoked([]string{id(revoked - 1)})
	return startedCluster{f, revoked, gobuild.Shared(t, ".", "-trimpath", "./testdata/starter"), 10}
}

// start runs so many services at once until their replicas are ready. It returns the sums of their counts, and the
// longest of their times.
func (c startedCluster) start(t *testing.T, services int, flags ...string) (sum startOutcome) {
	flags = append([]string{"-n", fmt.Sprint(c.niceness), c.starter}, flags...)
	flags = append(flags, "-issuer", harness.Issuer, "-revoked", fmt.Sprint(c.revoked))
	flags = append(flags, harness.Addrs(c.Nodes...)...)
	var mu sync.Mutex
	var running sync.WaitGroup
	for range services {
		running.Go(func() {
			service := exec.CommandContext(t.Context(), "nice", flags...)
			service.Stderr = t.Output()
			var o startOutcome
			if out, err := service.Output(); err != nil || json.Unmarshal(out, &o) != nil {
				t.Errorf("the service has failed: %v, %s", err, out)
			}

			mu.Lock()
			defer mu.Unlock()
			sum = startOutcome{
				sum.Checks + o.Checks, sum.Accepted + o.Accepted, sum.Refused + o.Refused, sum.Writes + o.Writes,
				sum.Failed + o.Failed, max(sum.First, o.First), max(sum.Ready, o.Ready), sum.Bytes + o.Bytes,
				sum.Records + o.Records, sum.Dials + o.Dials, sum.Sessions + o.Sessions,
				append(sum.Errors, o.Errors...),
			}
		})
	}
	running.Wait()

	t.Logf("%d of %d revoked tokens accepted, %d good ones refused, %d of %d writes failed; "+
		"right after %s, ready after %s; %.1f bytes a record; %d sessions, %d connections",
		sum.Accepted, sum.Checks, sum.Refused, sum.Failed, sum.Writes, sum.First.Round(time.Millisecond),
		sum.Ready.Round(time.Millisecond), sum.bytesPerRecord(), sum.Sessions, sum.Dials)
	return sum
}

func (o startOutcome) bytesPerRecord() float64 { return float64(o.Bytes) / float64(o.Records) }

// wantRight fails the test if a verdict was wrong, a write has failed, or the records were sent over 1.3 times.
func (o startOutcome) wantRight(t *testing.T) {
	t.Helper()
	if len(o.Errors) > 0 {
		t.Errorf("%d calls went wrong, want none; the first: %q", len(o.Errors), o.Errors[:min(len(o.Errors), 5)])
	}
	o.wantOneCopy(t)
}

// wantOneCopy fails the test if the records were sent over 1.3 times.
func (o startOutcome) wantOneCopy(t *testing.T) {
	t.Helper()
	if got := o.bytesPerRecord(); got > 1.3*40 {
		t.Errorf("the replicas were sent %.1f bytes for each record of 40, want at most 1.3 times that", got)
	}
}

// A service that starts over a slow link gets the right verdicts and can revoke, beside nodes of today and of the last
// release, and also if a node dies meanwhile.
func TestClientStart(t *testing.T) {
	const slow = "-rate=150000"
	for name, program := range map[string]string{"today": "", "the last release": harness.PromisedProgram(t, "")} {
		t.Run(name, func(t *testing.T) {
			c := newStartedCluster(t, []string{program, program, program}, 15_000)
			for mode, flags := range map[string][]string{"full": {slow}, "filter": {slow, "-filter"}} {
				t.Run(mode, func(t *testing.T) { c.start(t, 2, flags...).wantRight(t) })
			}

			// Nine services spread over the nodes, so some of them lose theirs.
			t.Run("a node dies", func(t *testing.T) {
				defer time.AfterFunc(3*time.Second, c.Nodes[1].Proc.Kill).Stop()
				c.start(t, 9, slow).wantRight(t)
			})
		})
	}
}
