package oauth_test

import (
	"cmp"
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

	header    string // the typ of the tokens' header, if not JWT
	byPayload bool   // Rotate gets only the payload of a token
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
	token.Header["kid"], token.Header["typ"] = "k", cmp.Or(s.header, "JWT")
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
// holds for each generation, without a hint, and at a node that knows the session only from replication.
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
						h := s.history(s.logIn(), 2)
						if node == 0 || name != "long grace" { // only the node that rotates knows the grace period
							s.wantEnded(fmt.Sprint("refresh token ", gen), node, h[gen].refresh, "", h[2])
						}
						for _, hint := range []string{"", "access_token"} {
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

// An access token spares its session even if it lives nearly as long as the refresh token, or longer.
func TestLongLivedAccessTokenSparesSession(t *testing.T) {
	t.Parallel()
	const hour, day = time.Hour, 24 * time.Hour
	typed := jwt.MapClaims{"type": "refresh"}
	for name, c := range map[string]struct {
		access, refresh, age        time.Duration // age is that of the refresh token when it is spent
		accessClaims, refreshClaims jwt.MapClaims
		header                      string
		onlyRotator                 bool // no other node can tell without the hint
	}{
		"half as long":        {access: hour, refresh: 2 * hour, refreshClaims: typed},
		"untyped":             {access: hour / 4, refresh: hour / 2},
		"days":                {access: 7 * day, refresh: 14 * day, refreshClaims: typed},
		"near a fixed end":    {access: hour, refresh: 8 * hour, age: 380 * time.Minute, refreshClaims: typed},
		"at+jwt":              {access: hour, refresh: hour / 2, header: "at+jwt"},
		"Bearer":              {access: hour, refresh: hour / 2, accessClaims: jwt.MapClaims{"typ": "Bearer"}},
		"api":                 {access: 30 * day, refresh: 7 * day, accessClaims: jwt.MapClaims{"type": "api"}},
		"spent late":          {access: hour, refresh: 2 * hour, age: hour, refreshClaims: typed, onlyRotator: true},
		"untyped, spent late": {access: hour, refresh: 2 * hour, age: 90 * time.Minute, onlyRotator: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				s, _ := newShop(t)
				for node := range 2 {
					for _, hint := range []string{"", "access_token"} {
						if c.onlyRotator && node != 0 && hint == "" {
							continue
						}
						sid := rand.Text()
						s.header, s.claims = "", c.refreshClaims
						issued := time.Now().Add(-c.age).Unix()
						s.rotate(s.sign(c.refresh-c.age, jwt.MapClaims{"sid": sid, "iat": issued}))
						next := s.sign(c.refresh, jwt.MapClaims{"sid": sid, "gen": 1})
						s.header, s.claims = c.header, c.accessClaims
						access := s.sign(c.access, jwt.MapClaims{"sid": sid})
						s.wantSpared("an access token", node, access, hint, tokens{refresh: next})
					}
				}
			})
		})
	}
}

// Neither a wrong hint nor an unusual type saves the session of a token that has provably been spent.
func TestSpentTokenEndsSessionWhateverItIsCalled(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, _ := newShop(t)
		for hint, claims := range map[string]jwt.MapClaims{"access_token": nil, "": {"type": "rt"}} {
			s.claims = claims
			for node := range s.nodes {
				login := s.logIn()
				time.Sleep(2 * time.Second)
				h := s.history(login, 1)
				time.Sleep(time.Second) // for replication
				s.wantEnded("the last spent token", node, h[0].refresh, hint, h[1])
			}
			h := s.history(s.logIn(), 3)
			s.wantEnded("an older spent token", 0, h[0].refresh, hint, h[3])
		}
	})
}

// Revoking a dead token needs no quorum, unless the node lags and the token may be a refresh token.
func TestDeadTokenNeedsNoQuorum(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, c := newShop(t)
		want200 := func(what, raw, hint string) {
			t.Helper()
			if status, text := s.revoke(2, raw, hint); status != 200 {
				t.Errorf("revoking %s = %d %s, want 200", what, status, text)
			}
		}
		revoked, expired := s.logIn().access, s.sign(-time.Hour, nil)
		want200("an active token", revoked, "")

		c.Isolate(s.nodes[2])
		want200("a revoked token", revoked, "")
		want200("an expired token", expired, "")
		time.Sleep(10 * time.Second)
		want200("an expired access token at a node that lags", expired, "access_token")
	})
}

// An expired token is invalid under any key. But as a refresh token it would have ended its session.
func TestExpiredTokenNeedsNoValidSignature(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, _ := newShop(t)
		for _, c := range []struct {
			ago    time.Duration
			claims jwt.MapClaims
			hint   string
			want   int
		}{
			{time.Hour, nil, "", 200},
			{time.Minute, nil, "", 400}, // within a verifier's leeway
			{time.Hour, nil, "refresh_token", 400},
			{time.Hour, jwt.MapClaims{"type": "refresh"}, "", 400},
		} {
			raw := s.sign(-c.ago, c.claims)
			if status, text := s.revoke(0, raw[:len(raw)-7]+"AAAAAAA", c.hint); status != c.want {
				t.Errorf("revoking %+v = %d %s", c, status, text)
			}
		}
	})
}

// A refresh token gets 400 only if other tokens of its session can go on.
func TestUnusualSessionFailsOnlyIfTokensGoOn(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, _ := newShop(t)
		for _, c := range []struct {
			claims jwt.MapClaims
			want   int
		}{
			{jwt.MapClaims{"sid": false}, 200},
			{jwt.MapClaims{"sid": []string{rand.Text()}}, 400},
			{jwt.MapClaims{"sid": "web", "iat": time.Now().Add(20 * time.Second).Unix()}, 400},
		} {
			login := s.issue(c.claims)
			status, text := s.revoke(0, login.refresh, "refresh_token")
			if status != c.want || !s.isRevoked(0, login.refresh) || status == 400 && s.isRevoked(0, login.access) {
				t.Errorf("revoking %+v = %d %s, or the verdicts do not fit", c, status, text)
			}
		}
	})
}
