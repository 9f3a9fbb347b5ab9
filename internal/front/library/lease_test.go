package library_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/library"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

const leaseID = "00000000000000ab"

// poll makes a long poll with these headers, continuing at an earlier response.
func poll(f *apitest.Fixture, t testing.TB, from syncResponse, headers ...string) (s syncResponse) {
	t.Helper()
	body := fmt.Sprintf(`{"run":%q,"position":%d,"wait_ms":10000}`, from.Run, from.Position)
	res, text := f.Send(http.MethodPost, library.Path, "application/json", body, headers...)
	if err := json.Unmarshal([]byte(text), &s); err != nil || res.StatusCode != http.StatusOK {
		t.Errorf("POST /v1/sync = %s %s (%v), want 200", res.Status, text, err)
	}
	return s
}

// takeLease returns the answer that grants a library its first lease.
func takeLease(f *apitest.Fixture, t *testing.T) syncResponse {
	t.Helper()
	first := poll(f, t, syncResponse{}, "Revokd-Lease", leaseID)
	s := poll(f, t, first, "Revokd-Lease", leaseID)
	if first.LeaseMS != 0 || s.LeaseMS < 2500 {
		t.Fatalf("lease_ms = %d and then %d, want none without the node's run, and then 2500", first.LeaseMS, s.LeaseMS)
	}
	return s
}

func hasEnded(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// A logout returns when the holder of a lease has confirmed it or released the lease, or when that has run out.
func TestLogoutWaitsForLibrary(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*apitest.Fixture, *testing.T, syncResponse){
		"confirmed": func(f *apitest.Fixture, t *testing.T, s syncResponse) {
			body := fmt.Sprintf(`{"run":%q,"position":%d}`, s.Run, s.Position)
			f.Send(http.MethodPost, library.Path, "application/json", body, "Revokd-Lease", leaseID)
		},
		"released": func(f *apitest.Fixture, t *testing.T, _ syncResponse) {
			poll(f, t, syncResponse{}, "Revokd-Release", leaseID)
		},
		"run out": func(f *apitest.Fixture, _ *testing.T, _ syncResponse) { f.Advance(replication.LeaseWait) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := apitest.Start(t)
			f.LogOut(t, f.Mint(devissuer.Params{Sub: "bob"})) // the next one is then a single change
			leased, done := takeLease(f, t), make(chan struct{})
			go func() {
				defer close(done)
				f.LogOut(t, f.Mint(devissuer.Params{Sub: "alice"}))
			}()

			// Neither the answer with the change, nor a call without the lease's id, confirms anything.
			s := poll(f, t, leased, "Revokd-Lease", leaseID)
			apitest.Eventually(t, "the write waits", func() bool {
				hold, _ := f.Node.Granter().Poll(replication.Library{ID: 0xab}, 0)
				return hold == 0
			})
			s = callSync(f, t, s, "")
			if hasEnded(done) {
				t.Fatal("the logout has returned, want it to wait for the library")
			}
			end(f, t, s)
			<-done
		})
	}
}

// A node that resigns ends the poll of a holder, and waits until that has released its lease.
func TestResignRecallsLibrary(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	s, done := takeLease(f, t), make(chan struct{})
	go func() {
		defer close(done)
		f.Node.Resign(t.Context())
	}()

	for !s.Recall && !hasEnded(done) {
		s = poll(f, t, s, "Revokd-Lease", leaseID)
	}
	if s.LeaseMS != 0 || hasEnded(done) {
		t.Fatalf("answer = %+v, want a recall without a lease, while Resign waits", s)
	}
	poll(f, t, syncResponse{}, "Revokd-Release", leaseID)
	<-done
	if s := poll(f, t, s, "Revokd-Lease", "00000000000000cd"); s.LeaseMS != 0 || s.NoQuorum {
		t.Errorf("answer = %+v, want one that counts, but no lease", s)
	}
}

// The release of a short script can overtake its first poll, which must then get no lease that writes would wait for.
func TestReleaseBeforeFirstPoll(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	first := poll(f, t, syncResponse{}, "Revokd-Release", leaseID)
	if s := poll(f, t, first, "Revokd-Lease", leaseID); s.LeaseMS != 0 {
		t.Errorf("lease_ms = %d, want none", s.LeaseMS)
	}
}

// runNode lets d pass in small steps, so that the node does not take it for a pause of its own.
func runNode(f *apitest.Fixture, d time.Duration) {
	const step = 50 * time.Millisecond
	for range d / step {
		f.Clock.Advance(step)
		f.Node.Granter().Release(1) // any event makes it look at the time
	}
}

// An answer names the limit of a short or withheld lease, and says how long the lease would last without it.
func TestAnswerNamesTheLimit(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	s := takeLease(f, t)
	if s.Limit != "" || s.QuorumMS != 0 {
		t.Errorf("answer = %+v, want no limit and no quorum_ms with a full lease", s)
	}
	runNode(f, replication.LeaseWait+replication.SlowConfirmation)

	// The time for which the call is held adds to both durations.
	if s := poll(f, t, s, "Revokd-Lease", leaseID); s.Limit != "late" || s.QuorumMS-s.LeaseMS != 2500-600 {
		t.Errorf("answer = %+v, want the limit late, with 600 of 2500 ms", s)
	}
	s = poll(f, t, s, "Revokd-Lease", "00000000000000cd")
	if s.Limit != "new" || s.LeaseMS != 0 || s.QuorumMS < 2500+250 {
		t.Errorf("answer = %+v, want the limit new, no lease, and 2500 ms after a hold of 250 ms", s)
	}
	if s := poll(f, t, s, "Revokd-Lease", "00000000000000ef", "Revokd-Had-Lease", "1"); s.Limit != "expired" {
		t.Errorf("answer = %+v, want the limit expired for a process that has moved here", s)
	}
	s = callSync(f, t, s, "")
	if s.Limit != "" || s.QuorumMS != 0 {
		t.Errorf("answer = %+v, want no limit and no quorum_ms for a call that asks for no lease", s)
	}
}

// The node knows a process by its name, whatever the id of its lease.
func TestLatenessFollowsTheName(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	s := callSync(f, t, syncResponse{}, "")
	poll(f, t, s, "Revokd-Lease", leaseID, "Revokd-Name", "web-1")
	runNode(f, time.Second)

	late := poll(f, t, s, "Revokd-Release", leaseID, "Revokd-Lease", "00000000000000cd", "Revokd-Name", "web-1")
	other := poll(f, t, s, "Revokd-Lease", "00000000000000ef", "Revokd-Name", "web-2")
	if late.Limit != "late" || other.Limit != "" {
		t.Errorf("the limits are %q and %q, want late for the same name, and none for another", late.Limit, other.Limit)
	}
}

// A name is shown to operators, and one that is no UTF-8 would fail their whole call.
func TestNameIsCleaned(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	s := callSync(f, t, syncResponse{}, "")
	poll(f, t, s, "Revokd-Lease", leaseID, "Revokd-Name", "web-1.a \t\xff"+strings.Repeat("x", 1000))
	want := "web-1.a___" + strings.Repeat("x", 118)
	if got := f.Node.Followers(); len(got) != 1 || got[0].Name != want {
		t.Errorf("Followers() = %+v, want one with the name %s", got, want)
	}
}

func TestNodeThatIsNotReadyMarksItsAnswers(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(s *apitest.Setup) { s.NoRun = true })
	first := callSync(f, t, syncResponse{}, "")
	if s := poll(f, t, first, "Revokd-Lease", leaseID); !first.NoQuorum || !s.NoQuorum || s.LeaseMS != 0 {
		t.Errorf("answers = %+v and %+v, want no_quorum and no lease", first, s)
	}
}

func TestNodeWithoutQuorumClosesConnectionOnRequest(t *testing.T) {
	t.Parallel()
	for _, noQuorum := range []bool{false, true} {
		f := apitest.Start(t, func(s *apitest.Setup) { s.NoRun = noQuorum })
		for _, header := range []string{"Revokd-Reconnect", "Other"} {
			res, _ := f.Send(http.MethodPost, library.Path, "application/json", "{}", header, "1")
			if want := noQuorum && header != "Other"; res.Close != want {
				t.Errorf("no quorum: %t, header %s: Close = %t, want %t", noQuorum, header, res.Close, want)
			}
		}
	}
}

func TestMalformedLeaseIDIsRefused(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	for _, header := range []string{"Revokd-Lease", "Revokd-Release"} {
		for _, id := range []string{"ab", leaseID + "0", "000000000000000g"} {
			res, text := f.Send(http.MethodPost, library.Path, "application/json", "{}", header, id)
			if res.StatusCode != http.StatusBadRequest || !strings.Contains(text, header) {
				t.Errorf("%s: %s = %s %s, want 400 with the header's name", header, id, res.Status, text)
			}
		}
	}
}
