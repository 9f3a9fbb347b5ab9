//go:build long

package faultlab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/history"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// lostWrite kills a node between sending and fsync. It has taken effect if a peer enforced a record that the node's
// disk then lacks.
func (f *Faults) lostWrite(rng *rand.Rand, hold time.Duration) bool {
	m := f.reserve(rng)
	if m == nil {
		return false
	}
	defer f.release(m)

	rule, answer := f.revokeOnHungDisk(m, rng, hold/2)
	f.Crash(m)
	lost := rule != nil && !f.tr.OnDisk(m, rule)
	if err := <-answer; err == nil && lost {
		f.tr.T.Errorf("%s has acknowledged a revocation that its disk lacks: %v", m.Name, rule)
	}

	f.tr.Fault(m, "")
	time.Sleep(rand.N(hold / 2)) // for which it is down
	f.Restart(m)
	return lost
}

// diskRecovers has a disk hang or fill up between sending and fsync, and work again without a restart. It has taken
// effect if a peer enforced a record that the node could not acknowledge.
func (f *Faults) diskRecovers(rng *rand.Rand, hold time.Duration) bool {
	m := f.reserve(rng)
	if m == nil {
		return false
	}
	defer f.release(m)

	over := time.After(hold)
	rule, answer := f.revokeOnHungDisk(m, rng, hold/2)
	if rng.IntN(2) == 0 {
		f.tr.Fault(m, "disk=ENOSPC")
	}
	err := <-answer
	<-over
	f.tr.Fault(m, "")
	return rule != nil && err != nil
}

// revokeOnHungDisk makes the writes to a node's disk hang, and revokes a token there. It returns the rule by which a
// peer rejects the token, or nil if none does within the limit. answer gets the result of the call, at the limit at the
// latest.
func (f *Faults) revokeOnHungDisk(
	m *harness.Member, rng *rand.Rand, limit time.Duration,
) (*revokdv1.Rule, <-chan error) {
	const lives = 2 * time.Hour // unlike all of the load, so that the record can be told by its times
	tr := f.tr
	tr.Fault(m, "disk=hang-write")
	time.Sleep(harness.FaultDelay) // until the node has read the fault

	id := fmt.Sprint("unwritten-", rng.Uint64())
	mk := tr.Attempt("jti", id, tr.Judge.Now()+lives)
	tr.Judge.End(mk.Revocation, history.Unsure) // it does not ask for a quorum
	ctx, cancel := context.WithTimeout(tr.T.Context(), limit)
	answer := make(chan error, 1)
	go func() {
		defer cancel()
		_, err := m.API.Revoke(ctx, connect.NewRequest(&revokdv1.RevokeRequest{
			Target:    &revokdv1.RevokeRequest_Match{Match: MatchOf("jti", id)},
			ExpiresAt: timestamppb.New(time.Now().Add(lives)),
			Options:   &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_LOCAL},
		}))
		answer <- err
	}()

	for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) { // between polls
		peer := tr.Nodes[rng.IntN(len(tr.Nodes))]
		if peer == m {
			continue
		}
		call, cancel := context.WithTimeout(ctx, limit/4) // the peer may be paused
		res, err := peer.API.Check(call, connect.NewRequest(checkRequest(id, time.Now())))
		cancel()
		if err == nil && res.Msg.GetVerdict() == revokdv1.Verdict_VERDICT_REVOKED {
			return res.Msg.GetRule(), answer
		}
	}
	return nil, answer
}

// OnDisk reports whether the journal of a node that is down has a record with the times of rule.
func (w *Network) OnDisk(m *harness.Member, rule *revokdv1.Rule) bool {
	dump := exec.Command(w.Program, "journal", "dump", "--output", "json", w.Path(m.Name))
	dump.Env = []string{"HOME=" + w.Home}
	out, err := dump.StdoutPipe()
	if err == nil {
		err = dump.Start()
	}
	if err != nil {
		w.T.Error(err)
		return false
	}

	found := false
	since, expires := rule.GetSince().AsTime(), rule.GetExpiresAt().AsTime()
	for records := json.NewDecoder(out); err == nil; {
		var r struct{ Since, ExpiresAt time.Time }
		err = records.Decode(&r)
		found = found || r.Since.Equal(since) && r.ExpiresAt.Equal(expires)
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	if err := errors.Join(err, out.Close(), dump.Wait()); err != nil {
		w.T.Errorf("the journal of %s: %v", m.Name, err)
	}
	return found
}

// MatchOf returns a match for the tokens of the test issuer that have this value in a claim.
func MatchOf(claim, value string) *revokdv1.Match {
	return &revokdv1.Match{Claims: map[string]string{"iss": harness.Issuer, claim: value}}
}

// disk makes the files of a node fail, until it is started again on a good disk.
func (f *Faults) disk(rng *rand.Rand, hold time.Duration) bool {
	m := f.reserve(rng)
	if m == nil {
		return false
	}
	defer f.release(m)

	f.tr.Fault(m, "disk="+[]string{"ENOSPC", "EIO-write", "EIO-fsync"}[rng.IntN(3)])
	failed := false
	// The fault lasts for all of hold, even if a write hits it earlier.
	for end := time.Now().Add(hold); time.Now().Before(end); time.Sleep(50 * time.Millisecond) { // between polls
		if st, err := f.Status(m); err == nil && st.GetJournal().GetError() != "" {
			failed = true
		}
	}

	f.Crash(m)
	f.tr.Fault(m, "")
	f.Restart(m)
	return failed
}

// reserveForDataLoss reserves a node whose data may be destroyed, or returns nil. Only one node may lose its data until
// the cluster has settled again, because two could hold the only copies of an acknowledged record.
func (f *Faults) reserveForDataLoss(rng *rand.Rand) *harness.Member {
	f.Mu.Lock()
	lossy := f.DataLost
	f.DataLost = true
	f.Mu.Unlock()
	if lossy {
		return nil
	}
	return f.reserve(rng)
}

// wipe restarts a node without its journal.
func (f *Faults) wipe(rng *rand.Rand, hold time.Duration) bool {
	m := f.reserveForDataLoss(rng)
	if m == nil {
		return false
	}
	defer f.release(m)

	f.Crash(m)
	if err := os.RemoveAll(f.tr.Path(m.Name + "/journal")); err != nil {
		f.tr.T.Error(err)
	}
	time.Sleep(rand.N(hold)) // for which it is down
	f.Restart(m)
	return true
}

// damage flips a bit in the journal of a node. The node must either lose nothing or refuse to start. If it refuses, the
// journal is deleted, as the manual advises.
func (f *Faults) damage(rng *rand.Rand, hold time.Duration) bool {
	m := f.reserveForDataLoss(rng)
	if m == nil {
		return false
	}
	defer f.release(m)
	f.Crash(m)

	// Flip a bit in the first half of the largest file.
	files, err := filepath.Glob(f.tr.Path(m.Name + "/journal/*"))
	if err != nil || len(files) == 0 {
		f.tr.T.Errorf("%s has no journal: %v", m.Name, err)
	}
	largest, size := "", int64(0)
	for _, name := range files {
		if st, err := os.Stat(name); err == nil && st.Mode().IsRegular() && st.Size() > size {
			largest, size = name, st.Size()
		}
	}
	b, err := os.ReadFile(largest)
	if err != nil {
		f.tr.T.Error(err)
		return false
	}
	b[rng.IntN(len(b)/2+1)] ^= 1 << rng.IntN(8)
	if err := os.WriteFile(largest, b, 0o600); err != nil {
		f.tr.T.Error(err)
	}

	ctx, cancel := context.WithTimeout(f.tr.T.Context(), harness.Patience)
	defer cancel()
	p, err := agentproc.Start(ctx, f.tr.AgentConfig(m, true))
	if err == nil { // the bit was not in use
		f.tr.T.Cleanup(p.Kill)
		m.Proc = p
		f.Topology.started(m)
		return false
	}
	if !strings.Contains(err.Error(), "damage") && !strings.Contains(err.Error(), "corrupt") {
		f.tr.T.Errorf("start of %s with a flipped bit in %s: %v, want an error that names the damage",
			m.Name, filepath.Base(largest), err)
	}

	if err := os.RemoveAll(f.tr.Path(m.Name + "/journal")); err != nil {
		f.tr.T.Error(err)
	}
	f.Restart(m)
	return true
}
