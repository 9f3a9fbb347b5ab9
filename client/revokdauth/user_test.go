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

func TestUserInAnyFormat(t *testing.T) {
	long := strings.Repeat("u", 600)
	for _, claim := range []string{"sub", "uid"} {
		eachProtection(t, func(t *testing.T, n *revokdtest.Node, c call) {
			for _, id := range []struct {
				json, want string
				revocable  bool
			}{
				{`9223372036854775813`, "9223372036854775813", true},
				{`5.0`, "5", true},
				{`1.2345678e+07`, "12345678", true},
				{`{"id":6,"name":"ann"}`, "6", true},
				{`["8","8"]`, "8", true},
				{`["a","b"]`, `["a","b"]`, false},
				{`{"no":9}`, `{"no":9}`, false},
				{`"` + long + `"`, long, false},
			} {
				claims := revokdtest.Claims{"sub": "other", "email": "other@example.com"}
				claims[claim] = json.RawMessage(id.json)
				raw := n.Token("", claims)
				for range 3 { // also from the cache
					var got string
					c(raw, "", func(ctx context.Context) { got = revokdauth.User(ctx) })
					if got != id.want {
						t.Errorf("%s %s: the user is %q", claim, id.json, got)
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

func TestUserBeforeANodeHasAnswered(t *testing.T) {
	t.Parallel()
	n := revokdtest.New(t)
	down := func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }
	for _, test := range []struct {
		claim  string
		claims revokdtest.Claims
		want   string
		err    error
	}{
		{"", revokdtest.Claims{"role": "admin", "uid": 7}, "7", nil},
		{"", revokdtest.Claims{"uid": 42}, "", client.ErrUnknown},
		{"", revokdtest.Claims{"account": map[string]int{"no": 42}}, "", client.ErrUnknown},
		{"uid", revokdtest.Claims{"uid": 42}, "42", nil},
		{"sub", revokdtest.Claims{"uid": 42}, "7", nil},
		{"sub", revokdtest.Claims{"sub": nil, "uid": uint64(1 << 63)}, "9223372036854775808", nil},
		{"uid", nil, "", nil}, // sub may be the uid of somebody else
	} {
		c := must(client.Open(t.Context(), client.Config{
			Addrs: []string{"127.0.0.1:1"}, Dial: down, OnUnknown: client.Allow(), UserClaim: test.claim,
		}))
		v, raw := must(revokdauth.New(c, revokdauth.Config{Secret: n.Secret})), n.Token("7", test.claims)
		want := func(ctx context.Context, err error) {
			if got := revokdauth.User(ctx); got != test.want || !errors.Is(err, test.err) {
				t.Errorf("%+v: user %q, %v", test, got, err)
			}
		}
		want(v.Verify(t.Context(), raw))
		want(v.Verify(t.Context(), raw))
		want(revokdauth.Check(t.Context(), c, raw))
		_ = c.Close()
		want(v.Verify(t.Context(), raw))
	}
}
