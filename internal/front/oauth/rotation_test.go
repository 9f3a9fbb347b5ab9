package oauth_test

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/front/oauth"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/rig"
)

const (
	accessLifetime  = 15 * time.Minute
	refreshLifetime = 7 * 24 * time.Hour
)

// shop is an application whose access and refresh tokens differ only in their lifetimes. Both get all claims of a
// rotation's next.
type shop struct {
	t      *testing.T
	nodes  []string      // the first one rotates
	claims jwt.MapClaims // added to all tokens; nil removes a claim
	grace  time.Duration

	byPayload bool // Rotate gets only the payload of a token
}

// tokens are the tokens of one login or refresh.
type tokens struct{ access, refresh string }

func newShop(t *testing.T) (*shop, *rig.Cluster) {
	c := rig.NewCluster(t, rig.OneIssuerConfig(2*refreshLifetime))
	return &shop{t: t, nodes: c.Addrs, grace: 30 * time.Second}, c
}

func (s *shop) sign(lifetime time.Duration, next jwt.MapClaims) string {
	s.t.Helper()
	now := time.Now()
	claims := jwt.MapClaims{
		"iss": "i", "sub": "ann", "jti": rand.Text(), "iat": now.Unix(), "exp": now.Add(lifetime).Unix(),
	}
	maps.Copy(claims, next)
	maps.Copy(claims, s.claims)
	maps.DeleteFunc(claims, func(_ string, v any) bool { return v == nil })

	token := jwt.NewWithClaims(jwt.SigningMethodHS256, claims)
	token.Header["kid"] = "k"
	raw, err := token.SignedString([]byte(rig.IssuerSecret))
	if err != nil {
		s.t.Fatal(err)
	}
	return raw
}

func (s *shop) issue(next jwt.MapClaims) tokens {
	return tokens{s.sign(accessLifetime, next), s.sign(refreshLifetime, next)}
}

func (s *shop) logIn() tokens { return s.issue(jwt.MapClaims{"sid": rand.Text()}) }

func (s *shop) post(node int, path, kind, body string) (status int, text string) {
	s.t.Helper()
	client := http.Client{Transport: &http.Transport{DialContext: rig.Dial, DisableKeepAlives: true}}
	res, err := client.Post("http://"+s.nodes[node]+path, kind, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return res.StatusCode, string(b)
}

// rotate returns the tokens for which raw is exchanged. ok is false if its session has ended.
func (s *shop) rotate(raw string) (_ tokens, ok bool) {
	s.t.Helper()
	field := "token"
	if s.byPayload {
		field, raw = "payload", strings.Split(raw, ".")[1]
	}
	_, text := s.post(0, "/revokd.v1.RevocationService/Rotate", "application/json",
		fmt.Sprintf(`{%q:%q,"grace":"%.0fs"}`, field, raw, s.grace.Seconds()))
	var answer struct {
		Outcome string
		Next    jwt.MapClaims
	}
	err := json.Unmarshal([]byte(text), &answer)
	if err != nil || answer.Outcome != "ROTATION_ROTATED" && answer.Outcome != "ROTATION_REVOKED" {
		s.t.Fatalf("Rotate = %s, want rotated or revoked", text)
	}
	return s.issue(answer.Next), answer.Outcome == "ROTATION_ROTATED"
}

// history returns the tokens of a login and of n refreshes.
func (s *shop) history(login tokens, n int) []tokens {
	s.t.Helper()
	list := []tokens{login}
	for i := range n {
		next, ok := s.rotate(list[i].refresh)
		if !ok {
			s.t.Fatalf("refresh %d is refused", i)
		}
		list = append(list, next)
	}
	return list
}

func (s *shop) revoke(node int, raw, hint string) (status int, text string) {
	s.t.Helper()
	form := url.Values{"token": {raw}, "token_type_hint": {hint}}
	return s.post(node, oauth.RevokePath, apitest.FormType, form.Encode())
}

func (s *shop) isRevoked(node int, raw string) bool {
	s.t.Helper()
	_, text := s.post(node, "/revokd.v1.RevocationService/Check", "application/json", `{"token":"`+raw+`"}`)
	return strings.Contains(text, "VERDICT_REVOKED")
}

// wantEnded revokes raw, and expects that to end the session whose newest tokens are last.
func (s *shop) wantEnded(what string, node int, raw, hint string, last tokens) {
	s.t.Helper()
	status, text := s.revoke(node, raw, hint)
	revoked := s.isRevoked(node, last.access)
	if _, rotates := s.rotate(last.refresh); status != 200 || !revoked || rotates {
		s.t.Errorf("revoking %s at node %d with the hint %q = %d %s; access token revoked: %t, session rotates: %t; "+
			"want 200, true and false", what, node, hint, status, text, revoked, rotates)
	}
}

// wantSpared revokes raw, and expects the session whose newest tokens are last to go on.
func (s *shop) wantSpared(what string, node int, raw, hint string, last tokens) {
	s.t.Helper()
	status, text := s.revoke(node, raw, hint)
	revoked := s.isRevoked(node, raw)
	if _, rotates := s.rotate(last.refresh); status != 200 || !revoked || !rotates {
		s.t.Errorf("revoking %s at node %d with the hint %q = %d %s; revoked: %t, session rotates: %t; "+
			"want 200, true and true", what, node, hint, status, text, revoked, rotates)
	}
}

// Revoking a refresh token that does not say what it is ends its session, and revoking an access token spares it. That
// holds for each generation, without the right hint, and at a node that knows the session only from replication.
func TestUntypedRefreshTokenEndsSessionAndAccessTokenSparesIt(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*shop){
		"usual":       func(*shop) {},
		"without iat": func(s *shop) { s.claims = jwt.MapClaims{"iat": nil} },
		"without jti": func(s *shop) { s.claims = jwt.MapClaims{"jti": nil} },
		"long grace":  func(s *shop) { s.grace = refreshLifetime },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				s, _ := newShop(t)
				change(s)
				for node := range s.nodes {
					for gen := range 3 {
						for _, hint := range []string{"", "access_token"} {
							h := s.history(s.logIn(), 2)
							s.wantEnded(fmt.Sprint("refresh token ", gen), node, h[gen].refresh, hint, h[2])
							h = s.history(s.logIn(), 2)
							s.wantSpared(fmt.Sprint("access token ", gen), node, h[gen].access, hint, h[2])
						}
					}
				}
			})
		})
	}
}

// Before a session's first refresh, a node knows its refresh token by the like ones that it has rotated. Long-lived
// tokens with other claims are not taken for those.
func TestRefreshTokenIsKnownBeforeItsFirstRotation(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, _ := newShop(t)
		s.byPayload = true
		login := s.logIn()
		sibling := s.issue(sessionOf(t, login))
		s.wantSpared("a long-lived token, before anything has rotated,", 0, login.refresh, "", sibling)

		login = s.logIn()
		s.wantEnded("an unused refresh token", 0, login.refresh, "", login)
		login = s.logIn()
		s.wantSpared("its access token", 0, login.access, "", login)

		login = s.logIn()
		key := sessionOf(t, login)
		key["scope"] = "export"
		s.wantSpared("a long-lived token with other claims", 0, s.sign(refreshLifetime, key), "", login)
	})
}

// sessionOf returns the session claim of a login.
func sessionOf(t *testing.T, login tokens) jwt.MapClaims {
	t.Helper()
	claims := jwt.MapClaims{}
	if _, _, err := jwt.NewParser().ParseUnverified(login.access, claims); err != nil {
		t.Fatal(err)
	}
	return jwt.MapClaims{"sid": claims["sid"]}
}

// The owner's token may be nearly or fully expired, while the thief has gone on refreshing.
func TestOldUsedRefreshTokenEndsSession(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, _ := newShop(t)
		expiringIn := func(left time.Duration) jwt.MapClaims {
			exp := time.Now().Add(left)
			return jwt.MapClaims{"iat": exp.Add(-refreshLifetime).Unix(), "exp": exp.Unix()}
		}
		for what, claims := range map[string]jwt.MapClaims{
			"a token in its last minute":          expiringIn(time.Minute),
			"an expired token":                    expiringIn(-time.Hour),
			"a token without iat in its last day": {"iat": nil, "exp": time.Now().Add(3 * time.Hour).Unix()},
		} {
			h := s.history(s.logIn(), 2)
			maps.Copy(claims, sessionOf(t, h[0]))
			s.wantEnded(what, 1, s.sign(0, claims), "", h[2])
		}
	})
}

// A login without sid gets one at its first refresh. Its first token still ends that session.
func TestFirstTokenWithoutSessionEndsItsSuccessors(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, _ := newShop(t)
		for node := range s.nodes {
			h := s.history(s.issue(nil), 2)
			s.wantEnded("the first refresh token", node, h[0].refresh, "", h[2])
			h = s.history(s.issue(nil), 2)
			s.wantSpared("the first access token", node, h[0].access, "", h[2])
		}
	})
}

// A token that calls itself an access token spares its session however long it lives, unless the client asks for more.
func TestDeclaredAccessTokenSparesSession(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, _ := newShop(t)
		h := s.history(s.logIn(), 1)
		claims := sessionOf(t, h[0])
		claims["type"] = "access"
		s.wantSpared("a long-lived access token", 0, s.sign(refreshLifetime, claims), "", h[1])

		h = s.history(s.logIn(), 1)
		s.wantEnded("an access token", 0, h[1].access, "refresh_token", h[1])
	})
}

// A node that is cut off may lack the session's rotations. It does not answer 200, even if it has nothing to write.
func TestIsolatedNodeDoesNotSpareSession(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, c := newShop(t)
		c.Isolate(s.nodes[2])
		h := s.history(s.logIn(), 1)
		expired := sessionOf(t, h[0])
		expired["iat"] = time.Now().Add(-refreshLifetime - time.Hour).Unix()

		for _, raw := range []string{h[0].refresh, s.sign(-time.Hour, expired)} {
			if status, text := s.revoke(2, raw, ""); status != 503 {
				t.Errorf("revoking a used token at the isolated node = %d %s, want 503", status, text)
			}
		}
	})
}

// If the session of a refresh token cannot be ended, the token is revoked, and the client is told the cause.
func TestRevocationFailsIfSessionGoesOn(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, _ := newShop(t)
		unreadable := s.sign(refreshLifetime, jwt.MapClaims{"type": "refresh", "sid": struct{}{}})
		s.claims = jwt.MapClaims{"sub": nil, "sid": "default"}
		constant := s.history(s.logIn(), 1)[0].refresh

		for cure, raw := range map[string]string{"--session-claim": unreadable, "random session id": constant} {
			status, text := s.revoke(0, raw, "")
			if revoked := s.isRevoked(0, raw); status != 400 || !strings.Contains(text, cure) || !revoked {
				t.Errorf("revoking a token = %d %s; revoked: %t; want 400 with %q, and true",
					status, text, revoked, cure)
			}
		}
	})
}
