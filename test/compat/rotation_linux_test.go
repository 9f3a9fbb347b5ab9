//go:build long

package compat_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	pb "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestPromisedRotation rotates and reuses refresh tokens at the nodes A and C of a mixed cluster, with B as the third
// voter. Each of the three runs the promised program in turn.
func TestPromisedRotation(t *testing.T) {
	for i, name := range []string{"A", "B", "C"} {
		t.Run(name, func(t *testing.T) {
			programs := make([]string, 3)
			programs[i] = harness.PromisedProgram(t, "")
			playRotationVectors(t, harness.NewFleetOf(t, programs))
		})
	}
}

// playRotationVectors partitions a node by killing the others, and lets time pass by a grace period of one second.
func playRotationVectors(t *testing.T, f *harness.Fleet) {
	a, b, c := f.Nodes[0], f.Nodes[1], f.Nodes[2]
	login := time.Now().Unix() - 60
	payload := func(sid string, gen int) []byte {
		return fmt.Appendf(nil, `{"iss":%q,"sub":%q,"sid":%q,"gen":%d,"iat":%d,"exp":%d}`,
			harness.Issuer, "user"+sid[:1], sid, gen, login, login+3600)
	}

	const long, short = 5 * time.Minute, time.Second
	call := func(
		m *harness.Member, sid string, gen int, grace time.Duration,
	) (*connect.Response[pb.RotateResponse], error) {
		return m.API.Rotate(t.Context(), connect.NewRequest(&pb.RotateRequest{
			Subject: &pb.RotateRequest_Payload{Payload: payload(sid, gen)}, Grace: durationpb.New(grace),
		}))
	}
	rotate := func(m *harness.Member, sid string, gen int, grace time.Duration, want ...pb.Rotation) {
		t.Helper()
		var res *connect.Response[pb.RotateResponse]
		harness.WaitFor(t, "a majority", func() (err error) { // an error spends nothing
			res, err = call(m, sid, gen, grace)
			return err
		})
		if res == nil {
			return
		}
		got, next := res.Msg.GetOutcome(), res.Msg.GetNext()
		if got != want[0] && got != want[len(want)-1] ||
			next != nil && (next.GetGen() != int32(gen+1) || next.GetAuthTime() != uint32(login)) {
			t.Errorf("session %s, gen %d at %s: %v, want %v", sid, gen, m.Name, res.Msg, want)
		}
	}

	checkAtB := func(sid string, want pb.Verdict) {
		t.Helper()
		harness.WaitFor(t, "B knows of "+sid, func() error {
			res, err := b.API.Check(t.Context(), connect.NewRequest(&pb.CheckRequest{
				Subject: &pb.CheckRequest_Payload{Payload: payload(sid, 0)},
			}))
			if err != nil || res.Msg.GetVerdict() == want {
				return err
			}
			if res.Msg.GetVerdict() == pb.Verdict_VERDICT_UNKNOWN {
				t.Errorf("Check of session %s at B = %v, want %s", sid, res.Msg, want)
			}
			return fmt.Errorf("%v", res.Msg)
		})
	}
	const (
		rotated, repeated = pb.Rotation_ROTATION_ROTATED, pb.Rotation_ROTATION_REPEATED
		reused, revoked   = pb.Rotation_ROTATION_REUSED, pb.Rotation_ROTATION_REVOKED
	)

	// A first use rotates, and a repeat at another node within the grace period is allowed.
	for _, sid := range []string{"2", "4", "5"} {
		rotate(a, sid, 0, long, rotated)
	}
	rotate(c, "2", 0, long, repeated)

	// Two concurrent uses both succeed.
	var calls sync.WaitGroup
	for _, m := range []*harness.Member{a, c} {
		calls.Go(func() { rotate(m, "6", 0, long, rotated, repeated) })
	}
	calls.Wait()
	rotate(a, "6", 1, long, rotated)

	// A token that is two generations old ends its session, and no other.
	rotate(a, "5", 1, long, rotated)
	rotate(c, "5", 0, long, reused)
	checkAtB("5", pb.Verdict_VERDICT_REVOKED)
	checkAtB("4", pb.Verdict_VERDICT_ACTIVE)

	// C misses a mark and a logout, and later has only B to learn from.
	f.Kill(c)
	rotate(a, "8", 0, long, rotated)
	late := time.Now().Add(2 * short)
	logout := &pb.RevokeRequest{Target: &pb.RevokeRequest_Match{
		Match: &pb.Match{Claims: map[string]string{"iss": harness.Issuer, "sub": "user9"}},
	}}
	if _, err := a.API.Revoke(t.Context(), connect.NewRequest(logout)); err != nil {
		t.Fatal(err)
	}

	f.Kill(a)
	f.Start(c)
	f.Kill(b)
	var refusals sync.WaitGroup
	for _, sid := range []string{"7", "9"} {
		refusals.Go(func() {
			if res, err := call(c, sid, 0, long); connect.CodeOf(err) != connect.CodeUnavailable {
				t.Errorf("Rotate of session %s at C alone = %v, %v, want Unavailable", sid, res, err)
			}
		})
	}
	refusals.Wait()

	// With B back, C knows what it has missed, and the refused calls have spent nothing.
	f.Start(b)
	time.Sleep(time.Until(late)) // the short grace period of all marks must be over
	rotate(c, "7", 0, short, rotated)
	rotate(c, "8", 0, short, reused)
	rotate(c, "9", 0, short, revoked)
	rotate(c, "2", 0, short, reused)
	rotate(c, "4", 0, short, reused)
	rotate(c, "4", 1, short, revoked)
	rotate(c, "6", 1, short, reused)
	checkAtB("6", pb.Verdict_VERDICT_REVOKED)
	checkAtB("6, another session", pb.Verdict_VERDICT_ACTIVE)
}
