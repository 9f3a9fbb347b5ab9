//go:build long

package faultlab

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/history"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// Pick returns an attempt, more often than not a recent one or that which has returned last.
func (tr *Trial) Pick(rng *rand.Rand) (Mark, bool) {
	if m := tr.latest.Load(); m != nil && rng.IntN(10) == 0 {
		return *m, true
	}

	tr.Mu.RLock()
	defer tr.Mu.RUnlock()
	n := len(tr.Marks)
	if n == 0 {
		return Mark{}, false
	}
	if rng.IntN(2) == 0 {
		return tr.Marks[n-1-rng.IntN(min(n, 2000))], true
	}
	return tr.Marks[rng.IntN(n)], true
}

// checkRequest returns a check of a token that has the id in every claim.
func checkRequest(id string, now time.Time) *revokdv1.CheckRequest {
	payload := fmt.Appendf(nil, `{"iss":%q,"jti":%q,"sub":%q,"sid":%q,"client_id":%q,"iat":%d,"exp":%d}`,
		harness.Issuer, id, id, id, id, now.Add(-time.Hour).Unix(), now.Add(time.Hour).Unix())
	return &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Payload{Payload: payload}}
}

// Verdicts maps the verdicts of the API to statuses. All others map to the zero value, Unknown.
var Verdicts = map[revokdv1.Verdict]revocation.Status{
	revokdv1.Verdict_VERDICT_ACTIVE: revocation.Active, revokdv1.Verdict_VERDICT_REVOKED: revocation.Revoked,
}

// Innocent returns an id that is never revoked, but resembles those that are.
func Innocent(rng *rand.Rand) string {
	prefixes := []string{"BULK-1", "bulk-01", "bulk-1 ", "bulk-", "nobody", "n1-0-"}
	return prefixes[rng.IntN(len(prefixes))] + strconv.Itoa(-1-rng.IntN(1_000_000))
}

// ask checks tokens at a node and records the verdicts, unless the node's [Generation] is no longer process.
func (tr *Trial) ask(
	ctx context.Context, m *harness.Member, process uint32, seen *history.Replica,
	marks []Mark, innocents []string, final bool,
) error {
	req := &revokdv1.CheckBatchRequest{}
	now := time.Now()
	for _, mk := range marks {
		req.Items = append(req.Items, checkRequest(mk.ID, now))
	}
	for _, id := range innocents {
		req.Items = append(req.Items, checkRequest(id, now))
	}

	began := tr.Judge.Now()
	res, err := m.API.CheckBatch(ctx, connect.NewRequest(req))
	ended := tr.Judge.Now()
	if err != nil {
		return err
	}
	if len(res.Msg.GetResults()) != len(req.GetItems()) {
		return fmt.Errorf("%d answers to %d questions", len(res.Msg.GetResults()), len(req.GetItems()))
	}
	if tr.Starts[m].Load() != process {
		return nil // nobody knows which process has answered
	}

	for i, r := range res.Msg.GetResults() {
		if r.GetError() != nil {
			return fmt.Errorf("%v", r.GetError())
		}
		v := Verdicts[r.GetResponse().GetVerdict()]
		switch {
		case i >= len(marks):
			seen.Innocent(innocents[i-len(marks)], v)
		case final:
			seen.Final(marks[i].Revocation, v)
		default:
			seen.Saw(marks[i].Revocation, began, ended, v)
		}
	}
	return nil
}

func (tr *Trial) checkNode(ctx context.Context, m *harness.Member, rng *rand.Rand) {
	seen := tr.Topology.Recorder(m.Name, tr.Hosts[m])
	process := tr.Starts[m].Load()
	for ; ctx.Err() == nil; time.Sleep(nodePause) { // the rate of the load
		if now := tr.Starts[m].Load(); now != process {
			process = now
			seen.Restarted()
		}

		var marks []Mark
		for range nodeBatch {
			if mk, ok := tr.Pick(rng); ok {
				marks = append(marks, mk)
			}
		}
		call, cancel := context.WithTimeout(ctx, harness.Patience)
		// A node that is away answers nothing, and one that is frozen answers when it resumes.
		_ = tr.ask(call, m, process, seen, marks, []string{Innocent(rng), Innocent(rng)}, false)
		cancel()
	}
}

// TokenNamed fills in the claims of a token that has the id in every claim.
func TokenNamed(c *revocation.Claims, id string) *revocation.Claims {
	for _, name := range []string{"jti", "sub", "sid", "client_id"} {
		if err := c.Set(name, revocation.String(id)); err != nil {
			panic(err) // the ids of these tests are strings
		}
	}
	return c
}

func (tr *Trial) checkClient(ctx context.Context, e *embedded, rng *rand.Rand) {
	c := harness.ClaimsOf("", time.Now().Add(-30*time.Minute))
	seen, burst := tr.Topology.Recorder(e.name, e.host), clientBurst
	if e == tr.clients[2] {
		burst = askingBurst
	}

	for ; ctx.Err() == nil; time.Sleep(clientPause) { // the rate of the load
		for i := range burst {
			if i%20 == 0 {
				id := Innocent(rng)
				seen.Innocent(id, e.Check(TokenNamed(c, id)).Status)
				continue
			}
			mk, ok := tr.Pick(rng)
			if !ok {
				continue
			}
			TokenNamed(c, mk.ID)
			began := tr.Judge.Now()
			v := e.Check(c).Status
			seen.Saw(mk.Revocation, began, tr.Judge.Now(), v)
		}
	}
}
