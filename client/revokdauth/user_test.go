package revokdauth_test

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/revokdtest"
)

// User returns a string for a user claim of any JSON type. If the claim holds a single id of usual length, a block of
// that string matches the token.
func TestUserIsStringForAnyJSONType(t *testing.T) {
	long := strings.Repeat("u", 600)
	for _, claim := range []string{"sub", "uid"} {
		eachProtection(t, func(t *testing.T, n *revokdtest.Node, c call) {
			for _, id := range []struct {
				json, want string
				revocable  bool // a block of want must refuse the token
			}{
				{json: `9223372036854775813`, want: "9223372036854775813", revocable: true},
				{json: `5.0`, want: "5", revocable: true},
				{json: `1.2345678e+07`, want: "12345678", revocable: true},
				{json: `{"id":6,"name":"ann"}`, want: "6", revocable: true},
				{json: `["8","8"]`, want: "8", revocable: true},
				{json: `["a","b"]`, want: `["a","b"]`},
				{json: `{"no":9}`, want: `{"no":9}`},
				{json: `"` + long + `"`, want: long},
			} {
				claims := revokdtest.Claims{"sub": "other", "email": "other@example.com"}
				claims[claim] = json.RawMessage(id.json)
				raw := n.Token("", claims)
				for range 3 { // also from the cache
					var got string
					c(raw, "", func(ctx context.Context) { got = revokdauth.User(ctx) })
					if got != id.want {
						t.Errorf("User with %s = %s is %q, want %q", claim, id.json, got, id.want)
					}
				}

				if id.revocable {
					must(n.Client.BlockWho(t.Context(), client.User(id.want)))
					c.expect(t, id.json, raw, 401)
				}
			}
		}, revokdtest.WithUserClaim(claim))
	}
}

// A client that fails open and has reached no node does not know which claim the nodes take for the user. User then
// follows Config.UserClaim. Without it, User returns sub only if no other claim might name the user.
func TestUserIsNotGuessedBeforeANodeAnswers(t *testing.T) {
	t.Parallel()
	n := revokdtest.New(t)
	down := func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }
	for _, test := range []struct {
		claim  string            // Config.UserClaim
		claims revokdtest.Claims // added to a token whose sub is "7"
		want   string
	}{
		{claims: revokdtest.Claims{"role": "admin", "uid": 7}, want: "7"},
		{claims: revokdtest.Claims{"uid": 42}, want: ""},
		{claims: revokdtest.Claims{"email": "ann@example.com"}, want: ""},
		{claims: revokdtest.Claims{"account": map[string]int{"no": 42}}, want: ""},
		{claim: "uid", claims: revokdtest.Claims{"uid": 42}, want: "42"},
		{claim: "sub", claims: revokdtest.Claims{"uid": 42}, want: "7"},
		{claim: "sub", claims: revokdtest.Claims{"sub": nil, "uid": uint64(1 << 63)}, want: "9223372036854775808"},
		{claim: "uid", want: ""}, // sub may be the uid of somebody else
	} {
		c := must(client.Open(t.Context(), client.Config{
			Addrs: []string{"127.0.0.1:1"}, Dial: down, OnUnknown: client.Allow(), UserClaim: test.claim,
		}))
		v, raw := must(revokdauth.New(c, revokdauth.Config{Secret: n.Secret})), n.Token("7", test.claims)
		want := func(ctx context.Context, err error) {
			if got := revokdauth.User(ctx); got != test.want || err != nil {
				t.Errorf("UserClaim %q, claims %v: User = %q, %v; want %q, nil",
					test.claim, test.claims, got, err, test.want)
			}
		}

		want(v.Verify(t.Context(), raw))
		want(v.Verify(t.Context(), raw)) // from the cache
		want(revokdauth.Check(t.Context(), c, raw))
		// A closed client that fails open gives the same result.
		_ = c.Close()
		want(v.Verify(t.Context(), raw))
	}
}

// A request that is accepted before any node has answered may have no user. Once a node answers, the same token has its
// user, also from the cache, and a logout from the early request hits that user and nobody else.
func TestUserIsKnownOnceANodeAnswers(t *testing.T) {
	t.Parallel()
	n := revokdtest.New(t, revokdtest.WithUserClaim("uid"))
	raw, other := n.Token(42, revokdtest.Claims{"sub": "7"}), n.Token(7)

	// The token has uid 42 and sub "7", and 7 is also the uid of another user. No node says yet which claim counts.
	n.Cut()
	c := must(client.Open(t.Context(), client.Config{URL: n.URL(), OnUnknown: client.Allow()}))
	defer c.Close()
	v := must(revokdauth.New(c, revokdauth.Config{Secret: n.Secret}))
	early := must(v.Verify(t.Context(), raw))
	must(revokdauth.Check(t.Context(), c, raw))
	if got := revokdauth.User(early); got != "" {
		t.Errorf("User without a node = %q, want none", got)
	}
	if _, err := revokdauth.LogoutEverywhere(early); !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("LogoutEverywhere without a node = %v, want ErrUnavailable", err)
	}

	// Reconnect. The node now says that uid names the user.
	n.Restore()
	for range 3 { // also from the cache
		verified, checked := must(v.Verify(t.Context(), raw)), must(revokdauth.Check(t.Context(), c, raw))
		if a, b := revokdauth.User(verified), revokdauth.User(checked); a != "42" || b != "42" {
			t.Errorf("User after Verify and Check = %q and %q, want 42", a, b)
		}
	}

	// The early request still has no user id, so a logout by id fails. A logout by its token works.
	if _, err := c.LogoutUser(early, client.User(revokdauth.User(early))); err == nil {
		t.Error("LogoutUser of the empty user = nil, want an error")
	}
	must(revokdauth.LogoutEverywhere(early))
	for token, want := range map[string]error{raw: client.ErrRevoked, other: nil} {
		if _, err := v.Verify(t.Context(), token); !errors.Is(err, want) {
			t.Errorf("Verify after LogoutEverywhere = %v, want %v", err, want)
		}
	}
}
