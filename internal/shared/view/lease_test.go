package view

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

type fakeLeases struct {
	last      replication.Holder
	expired   uint64
	lapses    []replication.Lapse
	followers []replication.Holder

	log leaseLog
}

func (f *fakeLeases) LastExpired() (replication.Holder, uint64) { return f.last, f.expired }
func (f *fakeLeases) Lapses() []replication.Lapse               { return f.lapses }
func (f *fakeLeases) Followers() []replication.Holder           { return f.followers }

func (f *fakeLeases) expect(t *testing.T, now time.Duration, want ...leaseNews) {
	t.Helper()
	if got := f.log.collect(f, now); !slices.Equal(got, want) {
		t.Errorf("collect() at %v = %q, want %q", now, got, want)
	}
}

// Leases that writes wait out are logged once a minute for each credential.
func TestLeaseLogLimitsWaitsByCredential(t *testing.T) {
	f := new(fakeLeases)
	expire := func(credential string) leaseNews {
		f.last, f.expired = replication.Holder{Name: "p", Credential: credential, Address: "a:1"}, f.expired+1
		return leaseNews{logWaited, credential, "library", "p", "a:1"}
	}
	f.expect(t, 0)
	f.expect(t, time.Second, expire("noisy"))
	expire("noisy")
	f.expect(t, 2*time.Second)
	f.expect(t, 3*time.Second, expire("web"))
	f.expect(t, 2*time.Minute)
	f.expect(t, 3*time.Minute, expire("noisy"))
}

// Short leases are logged when they begin, when a holder is known, and every ten minutes while more run out.
func TestLeaseLogNamesLapses(t *testing.T) {
	f := &fakeLeases{lapses: []replication.Lapse{{Credential: "web"}}}
	f.expect(t, 0, leaseNews{message: logTold, credential: "web"})

	f.lapses[0].Name, f.lapses[0].Address = "shop", "a:1"
	named := leaseNews{logLapse, "web", "", "shop", "a:1"}
	f.expect(t, time.Second, named)
	f.expect(t, 9*time.Minute)
	f.expect(t, 11*time.Minute, named)

	f.lapses[0].Since = 9 * time.Minute
	f.expect(t, 22*time.Minute)
}

// Many credentials at once are all logged, a few at a time, and forgotten afterwards.
func TestLeaseLogSpreadsLapses(t *testing.T) {
	f := new(fakeLeases)
	var want []leaseNews
	for i := range maxNews + 2 {
		f.lapses = append(f.lapses, replication.Lapse{Credential: fmt.Sprint(i)})
		want = append(want, leaseNews{message: logTold, credential: fmt.Sprint(i)})
	}
	f.expect(t, 0, want[:maxNews]...)
	f.expect(t, lookEvery/2)
	f.expect(t, lookEvery, want[maxNews:]...)

	f.lapses = nil
	f.expect(t, time.Hour)
	if n := len(f.log.quietUntil); n != 0 {
		t.Errorf("after an hour the log remembers %d subjects, want 0", n)
	}
}

// Each process whose lease is withheld as late is logged once. Those of one credential take turns.
func TestLeaseLogNamesLateProcesses(t *testing.T) {
	late := replication.Term{Limit: replication.LimitLate}
	f := &fakeLeases{followers: []replication.Holder{
		{Name: "short", Credential: "web", Term: replication.Term{Length: time.Second, Limit: replication.LimitLate}},
		{Name: "new", Credential: "web", Term: replication.Term{Limit: replication.LimitNew}},
		{Name: "one", Credential: "jobs", Address: "a:1", Term: late},
		{Name: "two", Credential: "jobs", Address: "a:2", Term: late},
		{Name: "shop", Credential: "web", Address: "b:1", Term: late, Peer: 1},
	}}
	f.expect(t, 0,
		leaseNews{logLate, "jobs", "library", "one", "a:1"}, leaseNews{logLate, "web", "replica", "shop", "b:1"})
	f.expect(t, lateGap/2)
	f.expect(t, lateGap, leaseNews{logLate, "jobs", "library", "two", "a:2"})
	f.expect(t, 2*lateGap)
}
