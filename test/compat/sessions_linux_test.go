//go:build long

package compat_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/internal/shared/health"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestPromisedDataKeylessLogouts: what a release has revoked without a signing key stays revoked, and nothing more.
func TestPromisedDataKeylessLogouts(t *testing.T) {
	// The tokens have no iss, like those of most applications that verify their own.
	now := time.Now().Unix()
	sign := func(claims string) string {
		return harness.SignHS256(storedSecret, fmt.Sprintf(`{%s,"iat":%d,"exp":%d}`, claims, now-60, now+3600))
	}
	withID := func(user string) string { return sign(fmt.Sprintf(`"sub":%q,"jti":%q`, user, rand.Text())) }
	inSession := func(user, device string) string {
		return sign(fmt.Sprintf(`"sub":%q,"sid":"5d0c7f3a91e84b26-%s","jti":%q`, user, user+device, rand.Text()))
	}
	access, refresh, withoutID := withID("bob"), withID("bob"), sign(`"sub":"carl"`)

	storedBy(t, func(t *testing.T, old *storingNode) {
		old.Keyless = true
		old.restart()
		old.run("logout", inSession("ann", "phone"), "--verified")
		old.run("logout", access, "--refresh-token", refresh, "--verified")
		old.run("logout", withoutID, "--verified")
		old.run("logout", inSession("dora", "phone"), "--everywhere", "--verified")
		old.run("logout", inSession("emil", "phone"), "--other-devices", "--verified")
		old.run("logout", "--user=fred")

		old.handOver(func(today *storingNode) {
			today.restart()
			for what, token := range map[string]string{
				"another token of a session":           inSession("ann", "phone"),
				"an access token without a session":    access,
				"its refresh token":                    refresh,
				"a token without an id":                withoutID,
				"a session after a logout everywhere":  inSession("dora", "laptop"),
				"a session after one of other devices": inSession("emil", "laptop"),
				"a session after a logout by id":       inSession("fred", "phone"),
			} {
				today.expect(what, token, harness.ExitRevoked)
			}
			for what, token := range map[string]string{
				"another session of a user":              inSession("ann", "laptop"),
				"another token without a session":        withID("bob"),
				"the session that has logged others out": inSession("emil", "phone"),
				"a session of another user":              inSession("gina", "phone"),
			} {
				today.expect(what, token, harness.ExitActive)
			}
		})
	}, harness.ReleasesSince(t, "0.8")...)
}

// TestPromisedDataKeylessProof: under a release, an application has logged out a token that it marked as verified. So
// today's program takes unmarked tokens for a visitor's, and not for a fault. A backup does not have that knowledge.
func TestPromisedDataKeylessProof(t *testing.T) {
	const unmarkedTokens = 25 // enough for the warning
	logOut := func(n *storingNode, verified bool) error {
		token := agedToken(storedIssuer, time.Minute, fmt.Sprintf(`"sub":"ann","jti":%q`, rand.Text()))
		req := &revokdv1.LogoutRequest{Target: &revokdv1.LogoutRequest_Token{Token: token}, Verified: verified}
		_, err := harness.Client(n.t, n.proc.URL).Logout(n.t.Context(), connect.NewRequest(req))
		return err
	}

	storedBy(t, func(t *testing.T, old *storingNode) {
		old.Keyless = true
		old.restart()
		if err := logOut(old, true); err != nil {
			t.Fatal(err)
		}
		harness.WaitFor(t, "the node has saved the proof", func() error {
			_, err := os.Stat(filepath.Join(old.Dir(), "issuers", "no-issuer.verified"))
			return err
		})

		old.handOver(func(today *storingNode) {
			today.restart()
			for range unmarkedTokens {
				if logOut(today, false) == nil {
					today.t.Fatal("Logout of an unmarked token succeeds, want an error")
				}
			}
			want, other := health.ForeignTokens, health.LogoutsRefused
			if today.Home != old.Home { // the restored backup
				want, other = other, want
			}
			if a, b := today.conditions(want), today.conditions(other); len(a) != 1 || len(b) != 0 {
				today.t.Errorf("%s = %q and %s = %q, want only the first", want.Name, a, other.Name, b)
			}
		})
	}, harness.ReleasesSince(t, "0.9")...)
}

// loginOfRotations is the auth_time of the refresh tokens, which a rotation passes on.
var loginOfRotations = time.Now().Add(-2 * oneDay)

// rotate spends the refresh token of a session at one generation, and wants an outcome. It returns the next claims.
func (n *storingNode) rotate(sid string, gen int, grace time.Duration, want revokdv1.Rotation) *revokdv1.Next {
	n.t.Helper()
	token := agedToken(storedIssuer, oneDay, fmt.Sprintf(`"sub":%q,"sid":%[1]q,"gen":%d,"auth_time":%d`,
		sid, gen, loginOfRotations.Unix()))
	res, err := harness.Client(n.t, n.proc.URL).Rotate(n.t.Context(), connect.NewRequest(&revokdv1.RotateRequest{
		Subject: &revokdv1.RotateRequest_Token{Token: token}, Grace: durationpb.New(grace),
	}))
	if err != nil || res.Msg.GetOutcome() != want {
		n.t.Fatalf("Rotate(%s at generation %d, grace %s) = %v, %v, want %s", sid, gen, grace, res, err, want)
	}
	return res.Msg.GetNext()
}

// TestPromisedDataLongGrace: a device has lost the response to its rotation under a release. Two hours later, today's
// program gives it the same response within a long grace, and still finds the tokens that were reused.
func TestPromisedDataLongGrace(t *testing.T) {
	const grace = 400 * oneDay
	storedBy(t, func(t *testing.T, old *storingNode) {
		old.Program = harness.ReleaseProgram(t, old.version, "faults")
		old.Control = filepath.Join(old.Home, "faults")
		old.Env = append(old.Env, "REVOKD_FAULTS="+old.Control)
		old.Fault(t, "clock=-2h")
		old.start("7d", storedIssuer)

		lost := old.rotate("lost", 0, grace, revokdv1.Rotation_ROTATION_ROTATED)
		old.rotate("late", 0, grace, revokdv1.Rotation_ROTATION_ROTATED)
		old.rotate("stolen", 0, grace, revokdv1.Rotation_ROTATION_ROTATED)
		old.rotate("stolen", 1, grace, revokdv1.Rotation_ROTATION_ROTATED)

		old.handOver(func(today *storingNode) {
			today.start("7d", storedIssuer)
			if got := today.rotate("lost", 0, grace, revokdv1.Rotation_ROTATION_REPEATED); !proto.Equal(got, lost) {
				today.t.Errorf("the repeated rotation gives the claims %v, want %v", got, lost)
			}
			today.rotate("lost", 1, grace, revokdv1.Rotation_ROTATION_ROTATED)
			today.rotate("late", 0, time.Hour, revokdv1.Rotation_ROTATION_REUSED)
			today.rotate("stolen", 0, grace, revokdv1.Rotation_ROTATION_REUSED)
		})
	}, harness.ReleasesSince(t, "0.8")...)
}
