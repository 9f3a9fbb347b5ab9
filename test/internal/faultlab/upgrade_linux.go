//go:build long

package faultlab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/history"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// NextTags are the build tags of a synthetic later version of revokd. See revocation/record_release_next.go and
// cluster/replication/version_next.go.
const NextTags = "faults,nextversion"

// Replace stops a node and starts it with another program; an empty path means the network's own. It reports whether
// the node then answers and runs that program.
func (f *Faults) Replace(m *harness.Member, program string) bool {
	f.terminate(m)
	m.Program = program
	f.Restart(m)
	_, err := f.Status(m)
	return err == nil && runs(m.Proc.Pid(), cmp.Or(program, f.tr.Program))
}

// runs reports whether a process runs a program.
func runs(pid int, program string) bool {
	is, err := os.Stat(fmt.Sprintf("/proc/%d/exe", pid))
	want, missing := os.Stat(program)
	return err == nil && missing == nil && os.SameFile(is, want)
}

// upgrade does a rolling upgrade to the later version, and then a rolling downgrade. Other faults run at the same time,
// so it does not wait until a node is ready.
func (f *Faults) upgrade(rng *rand.Rand, _ time.Duration) bool {
	all := true
	for _, to := range []string{f.Next, ""} {
		for left := slices.Clone(f.tr.Nodes); len(left) > 0; {
			m := f.reserveAmong(rng, left)
			if m == nil {
				time.Sleep(50 * time.Millisecond) // other faults end, and give back what they have taken
				continue
			}

			all = f.Replace(m, to) && all
			if to != "" {
				ctx, cancel := context.WithTimeout(f.tr.T.Context(), time.Second)
				// The write may fail, because the node may not be ready yet.
				_ = f.tr.revokeByNewClaim(ctx, m, fmt.Sprint("new-", rng.Uint64()), revokdv1.AckLevel_ACK_LEVEL_LOCAL)
				cancel()
			}
			f.release(m)
			left = slices.DeleteFunc(left, func(o *harness.Member) bool { return o == m })
		}
	}
	return all
}

// newClaim makes the later version write a record of a class that the current version does not know.
const newClaim = "next_version"

// revokeByNewClaim revokes a token by newClaim. The node must run the later version.
func (tr *Trial) revokeByNewClaim(ctx context.Context, m *harness.Member, id string, ack revokdv1.AckLevel) error {
	res, err := m.API.Revoke(ctx, connect.NewRequest(&revokdv1.RevokeRequest{
		Target: &revokdv1.RevokeRequest_Match{
			Match: &revokdv1.Match{Claims: map[string]string{"iss": harness.Issuer, "jti": id, newClaim: id}},
		},
		ExpiresAt: harness.InAnHour(), Options: &revokdv1.WriteOptions{Ack: ack},
	}))
	if err == nil && res.Msg.GetOutcome() != revokdv1.Outcome_OUTCOME_REVOKED {
		err = fmt.Errorf("%v", res.Msg)
	}
	return err
}

// CheckNewClass checks the tokens that were revoked by newClaim. Nodes of the later version must answer Revoked. The
// other nodes and the full replicas must answer Unknown, because they do not know the record's class.
func (tr *Trial) CheckNewClass(when string, ids []string) {
	tr.T.Helper()
	now := time.Now()
	for _, id := range ids {
		payload := fmt.Appendf(nil, `{"iss":%q,"jti":%q,%q:%q,"iat":%d,"exp":%d}`,
			harness.Issuer, id, newClaim, id, now.Add(-time.Hour).Unix(), now.Add(time.Hour).Unix())
		for _, m := range tr.Nodes {
			want := "VERDICT_UNKNOWN class"
			if m.Program != "" {
				want = "VERDICT_REVOKED "
			}
			tr.Until(fmt.Sprintf("%s: %s says %s of %s", when, m.Name, want, id), func() error {
				res, err := m.API.Check(tr.T.Context(), connect.NewRequest(&revokdv1.CheckRequest{
					Subject: &revokdv1.CheckRequest_Payload{Payload: payload},
				}))
				if err != nil {
					return err
				}
				if res.Msg.GetVerdict() == revokdv1.Verdict_VERDICT_ACTIVE {
					tr.T.Fatalf("%s: Check(%s) on %s = active, want %s", when, id, m.Name, want)
				}
				if got := res.Msg.GetVerdict().String() + " " + res.Msg.GetUnknownCause(); got != want {
					return errors.New(got)
				}
				return nil
			})
		}

		// The third client has only a filter, and asks the nodes.
		for _, e := range tr.clients[:2] {
			c := harness.ClaimsOf(id, now.Add(-30*time.Minute))
			if err := c.Set(newClaim, revocation.String(id)); err != nil {
				tr.T.Fatal(err)
			}
			tr.Until(fmt.Sprintf("%s: %s does not know the rule of %s", when, e.name, id), func() error {
				v := e.Check(c)
				if v.Status == revocation.Active {
					tr.T.Fatalf("%s: Check(%s) in %s = active, want unknown", when, id, e.name)
				}
				if v.Status != revocation.Unknown || v.Cause != revocation.CauseClass {
					return fmt.Errorf("%v", v)
				}
				return nil
			})
		}
	}
}

// RollOut restarts each node in turn with a program, and waits until it is ready. Unless ids is nil, each upgraded node
// revokes a token by newClaim and appends it to ids, and the latest ids are checked after each restart.
func (tr *Trial) RollOut(what, program string, ids *[]string) {
	tr.T.Helper()
	for _, m := range tr.Nodes {
		if !tr.Faults.Replace(m, program) {
			tr.T.Fatalf("%s: %s does not run the other version\n%s", what, m.Name, harness.Tail(m.Proc.Stderr()))
		}
		tr.Until(m.Name+" is ready", func() error {
			if !m.Proc.Ready(tr.T.Context()) {
				return errors.New("it is not")
			}
			return nil
		})
		if ids == nil {
			continue
		}

		when := fmt.Sprintf("%s, behind %s", what, m.Name)
		if program != "" {
			id := fmt.Sprintf("new-%d", len(*ids))
			tr.Until(m.Name+" has all acknowledge "+id, func() error {
				return tr.revokeByNewClaim(tr.T.Context(), m, id, revokdv1.AckLevel_ACK_LEVEL_ALL)
			})
			*ids = append(*ids, id)
		}
		tr.CheckNewClass(when, (*ids)[max(0, len(*ids)-6):])
	}
}

// JudgeUpgrades fails the test if the history breaks a guarantee, or has too little load for this number of rounds. It
// then stops the nodes and compares their journals.
func (tr *Trial) JudgeUpgrades(rounds int) {
	t := tr.T
	t.Helper()
	for _, v := range tr.Judge.Violations() {
		t.Errorf("the history breaks a guarantee: %v", v)
	}

	c := tr.Judge.Counts()
	t.Logf("%d rolling upgrades and roll-backs, %d revocations acknowledged by a majority, %d unsure; %d checks, "+
		"%d unknown, %d could have shown a loss",
		c.Faults["upgrade/rolling"], c.Acknowledged, c.Unsure, c.Checks, c.Unknown, c.Judged)
	t.Log(c.Strictness)
	if len(c.Broken) > 0 {
		t.Errorf("broken promises: %v, want none", c.Broken)
	}
	gate := history.Gate{
		Acknowledged: 1000 * int64(rounds), Checks: 100_000 * int64(rounds), Judged: 10_000 * int64(rounds),
		Strict: 1000 * int64(rounds),
	}
	if err := c.Valid(gate); err != nil {
		t.Error(err)
	}

	harness.SaveReport(t, history.Report{Nodes: 3, Rounds: rounds, Seconds: int(tr.Judge.Now().Seconds()), Counts: c})
	tr.StopAndCompare(-1)
}
