//go:build long

package refresh_test

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
)

// Times of the sessions in TestRefresh.
const (
	shortGrace = 2 * time.Second
	clockSkew  = 1500 * time.Millisecond // between the slowest and the fastest node
	// surelyLate is a time after which every node takes the former token for stolen.
	surelyLate = shortGrace + clockSkew + time.Second + 100*time.Millisecond
)

// userSession is one login, and the record of all calls with its tokens. Each session has a user of its own.
type userSession struct {
	w     *faultlab.Network
	id    string
	rng   *rand.Rand // for the goroutine of the story
	grace time.Duration
	began time.Time
	login int64 // in Unix seconds

	mu    sync.Mutex
	calls []sessionCall
	gen   int // of the refresh token in the owner's browser
}

// payload returns the claims of the session's refresh token of a generation.
func (s *userSession) payload(gen int) []byte {
	issued, next := s.login, ""
	if gen > 0 {
		// The clock of the application is ahead, so that only auth_time is before the cutoff of a logout.
		issued, next = time.Now().Unix()+3, fmt.Sprintf(`,"gen":%d,"auth_time":%d`, gen, s.login)
	}
	return fmt.Appendf(nil, `{"iss":%q,"sub":%q,"sid":%[2]q,"iat":%d,"exp":%d%s}`,
		harness.Issuer, s.id, issued, issued+3600, next)
}

// record makes a call and notes what came of it.
func (s *userSession) record(
	kind callKind, m *harness.Member, gen int, call func() (callAnswer, *revokdv1.Receipt, error),
) sessionCall {
	c := sessionCall{kind: kind, node: m.Name, gen: gen, began: time.Since(s.began)}
	answer, receipt, err := call()
	c.ended, c.answer = time.Since(s.began), answer
	c.confirmed = err == nil && len(receipt.GetConfirmed()) > len(s.w.Nodes)/2
	switch {
	case err == nil:
	case !connect.IsWireError(err) || kind == logsOut: // the node was killed; a logout may fail and still count
		c.answer = gotNothing
	case connect.CodeOf(err) == connect.CodeUnavailable:
		c.answer = gotRefusal
	default:
		c.answer = gotNothing
		s.w.T.Errorf("%s at %s: %v, want success or Unavailable", kind, m.Name, err)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls = append(s.calls, c)
	return c
}

var rotationAnswers = map[revokdv1.Rotation]callAnswer{
	revokdv1.Rotation_ROTATION_ROTATED: gotTokens, revokdv1.Rotation_ROTATION_REPEATED: gotTokens,
	revokdv1.Rotation_ROTATION_REUSED: gotReused, revokdv1.Rotation_ROTATION_REVOKED: gotRevoked,
	revokdv1.Rotation_ROTATION_UNKNOWN: gotRefusal,
}

func (s *userSession) rotate(m *harness.Member, gen int) sessionCall {
	return s.record(renews, m, gen, func() (callAnswer, *revokdv1.Receipt, error) {
		res, err := m.API.Rotate(s.w.T.Context(), connect.NewRequest(&revokdv1.RotateRequest{
			Subject: &revokdv1.RotateRequest_Payload{Payload: s.payload(gen)}, Grace: durationpb.New(s.grace),
		}))
		if err != nil {
			return "", nil, err
		}

		answer, next := rotationAnswers[res.Msg.GetOutcome()], res.Msg.GetNext()
		right := next.GetSid() == s.id && int(next.GetGen()) == gen+1 && int64(next.GetAuthTime()) == s.login
		if answer == "" || answer == gotTokens && !right || answer != gotTokens && next != nil {
			s.w.T.Errorf("Rotate(%s, generation %d) at %s = %v, want the next generation if and only if granted",
				s.id, gen, m.Name, res.Msg)
		}
		return answer, res.Msg.GetReceipt(), nil
	})
}

var verdictAnswers = map[revokdv1.Verdict]callAnswer{
	revokdv1.Verdict_VERDICT_ACTIVE: gotTokens, revokdv1.Verdict_VERDICT_REVOKED: gotRevoked,
	revokdv1.Verdict_VERDICT_UNKNOWN: gotRefusal,
}

func (s *userSession) checkNow(m *harness.Member) {
	s.record(looks, m, 0, func() (callAnswer, *revokdv1.Receipt, error) {
		res, err := m.API.Check(s.w.T.Context(), connect.NewRequest(&revokdv1.CheckRequest{
			Subject: &revokdv1.CheckRequest_Payload{Payload: s.payload(0)}, Freshness: revokdv1.Freshness_FRESHNESS_NOW,
		}))
		if err != nil {
			return "", nil, err
		}
		return verdictAnswers[res.Msg.GetVerdict()], nil, nil
	})
}

// logOut ends the session, or all sessions of its user, by that claim.
func (s *userSession) logOut(m *harness.Member, claim string) {
	match := &revokdv1.Match{Claims: map[string]string{"iss": harness.Issuer, claim: s.id}}
	s.record(logsOut, m, 0, func() (callAnswer, *revokdv1.Receipt, error) {
		res, err := m.API.Revoke(s.w.T.Context(), connect.NewRequest(&revokdv1.RevokeRequest{
			Target: &revokdv1.RevokeRequest_Match{Match: match},
		}))
		if err != nil {
			return "", nil, err
		}
		return gotRevoked, res.Msg.GetReceipt(), nil
	})
}

func (s *userSession) anyNode() *harness.Member { return s.w.Nodes[s.rng.IntN(len(s.w.Nodes))] }

// everywhere calls all nodes at once.
func (s *userSession) everywhere(call func(*harness.Member)) {
	var calls sync.WaitGroup
	for _, m := range s.w.Nodes {
		calls.Go(func() { call(m) })
	}
	calls.Wait()
}

// renew lets the owner's tabs show the same token at about the same time, each to any node.
func (s *userSession) renew(tabs int) {
	var calls sync.WaitGroup
	gen := s.gen
	for range tabs {
		m, delay := s.anyNode(), time.Duration(s.rng.IntN(3))*5*time.Millisecond
		calls.Go(func() {
			time.Sleep(delay) // so that some tabs come after the write of another one
			if s.rotate(m, gen).answer == gotTokens {
				s.mu.Lock()
				defer s.mu.Unlock()
				s.gen = gen + 1
			}
		})
	}
	calls.Wait()
}

// ownerAlone renews in several tabs, with a grace that outlasts every fault. Nothing may end this session.
func ownerAlone(s *userSession) {
	s.grace = 5 * time.Minute
	for range 3 {
		s.renew(3)
	}
}

// slowTab repeats a renewal within the grace period, and then goes on.
func slowTab(s *userSession) {
	s.renew(1)
	time.Sleep(time.Duration(s.rng.Int64N(int64(shortGrace - clockSkew)))) // within the grace by every clock
	s.everywhere(func(m *harness.Member) { s.rotate(m, 0) })
	s.renew(2)
}

// lateThief shows the former token again and again, until the grace period is over by every clock.
func lateThief(s *userSession) {
	s.renew(2)
	late, m := time.Now().Add(surelyLate), s.anyNode()
	for often := s.rng.IntN(2) == 0; often && time.Until(late) > 0; {
		time.Sleep(700 * time.Millisecond) // within the grace of the former repeat
		often = s.rotate(m, 0).answer != gotReused
	}
	time.Sleep(time.Until(late)) // until the grace is over
	s.everywhere(func(m *harness.Member) { s.rotate(m, 0) })
	s.everywhere(func(m *harness.Member) { s.rotate(m, s.gen) })
}

// quickThief shows the first token right after the owner has renewed twice.
func quickThief(s *userSession) {
	s.renew(1)
	s.renew(1)
	s.rotate(s.anyNode(), 0)
	s.everywhere(func(m *harness.Member) { s.rotate(m, s.gen) })
}

// loggedOut renews during a logout, and on all nodes right after it.
func loggedOut(s *userSession) {
	m, claim := s.anyNode(), []string{"sid", "sub"}[s.rng.IntN(2)]
	var calls sync.WaitGroup
	if s.rng.IntN(2) == 0 {
		s.renew(1)
	}
	other, gen := s.anyNode(), s.gen
	calls.Go(func() { s.rotate(other, gen) })
	s.logOut(m, claim)
	calls.Go(func() { s.everywhere(s.checkNow) })
	s.everywhere(func(m *harness.Member) { s.rotate(m, gen) })
	calls.Wait()
}
