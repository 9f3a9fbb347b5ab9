//go:build long

package providers_test

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	jose "github.com/go-jose/go-jose/v4"
	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"
	"github.com/zitadel/oidc/v3/pkg/oidc"
	"golang.org/x/oauth2"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/interop/internal/programs"
)

// TestWebhooks: events in the form of Clerk, signed by the library of Standard Webhooks, end tokens behind nginx.
// They go through a sidecar, which has to pass their headers on to the node.
func TestWebhooks(t *testing.T) {
	s := &shop{T: t, url: "http://" + programs.FreeAddress(t), home: t.TempDir(), node: programs.FreeAddress(t)}
	newSecret := func() string { return "whsec_" + base64.StdEncoding.EncodeToString([]byte(rand.Text())) }
	secret, key := newSecret(), []byte("the key with which tokens are signed")
	s.write("key.txt", string(key))
	s.write("clerk.txt", "\uFEFF"+secret+"\r\n")
	s.write("issuers.json", `{"issuers":[{"issuer":"https://clerk.shop.example","secret_file":"key.txt",
		"webhook":{"provider":"clerk","secret_file":"clerk.txt"}}]}`)

	node := programs.Agent(t, s.home, "--issuers", "issuers.json")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	sidecar, err := agentproc.Start(ctx, agentproc.Config{Dir: s.home, Env: []string{"HOME=" + s.home}, Args: []string{
		programs.Program(t), "sidecar", "--api-addr", s.node, "--follow", strings.TrimPrefix(node.URL, "http://"),
		"--issuers", "issuers.json",
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(sidecar.Kill)
	s.nginx()

	happened := time.Now().Add(-time.Minute)
	login := func(id string, at time.Time) person {
		signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.HS256, Key: key}, nil)
		if err != nil {
			t.Fatal(err)
		}
		signed, err := signer.Sign(fmt.Appendf(nil,
			`{"iss":"https://clerk.shop.example","sub":"user_%s","sid":"sess_%[1]s","iat":%d,"exp":%d}`,
			id, at.Unix(), at.Add(time.Hour).Unix()))
		if err != nil {
			t.Fatal(err)
		}
		raw, err := signed.CompactSerialize()
		if err != nil {
			t.Fatal(err)
		}
		return person{tokens: &oidc.Tokens[*oidc.IDTokenClaims]{Token: &oauth2.Token{AccessToken: raw}}}
	}

	send := func(secret, prefix, event string, at time.Time) int {
		library, err := standardwebhooks.NewWebhook(secret)
		if err != nil {
			t.Fatal(err)
		}
		signature, err := library.Sign("msg_1", at, []byte(event))
		if err != nil {
			t.Fatal(err)
		}
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, s.url+"/logout/webhook", strings.NewReader(event))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set(prefix+"-id", "msg_1")
		r.Header.Set(prefix+"-timestamp", fmt.Sprint(at.Unix()))
		r.Header.Set(prefix+"-signature", signature)
		res, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		return res.StatusCode
	}

	for n, c := range []struct {
		prefix, kind, data string
		old, later         int // what tokens from before and after the event get
	}{
		{"svix", "session.ended", `"id":"sess_ID"`, revoked, revoked},
		{"svix", "session.removed", `"id":"sess_ID"`, revoked, revoked},
		{"webhook", "session.revoked", `"id":"sess_ID"`, revoked, revoked},
		{"svix", "user.deleted", `"id":"user_ID","deleted":true`, revoked, revoked},
		{"svix", "user.updated", `"id":"user_ID","banned":true`, revoked, http.StatusOK},
		{"svix", "user.updated", `"id":"user_ID","banned":false`, http.StatusOK, http.StatusOK},
	} {
		id := fmt.Sprint(n)
		old, later := login(id, happened.Add(-time.Second)), login(id, happened.Add(time.Second))
		event := fmt.Sprintf(`{"object":"event","type":%q,"timestamp":%d,"data":{%s}}`,
			c.kind, happened.UnixMilli(), strings.ReplaceAll(c.data, "ID", id))

		other := send(newSecret(), c.prefix, event, time.Now())
		stale := send(secret, c.prefix, event, happened.Add(-time.Hour))
		if got := s.open(old); other != 401 || stale != 401 || got != http.StatusOK {
			t.Errorf("%+v: another secret gets %d, an old signature %d, and then the token %d; want 401, 401 and 200",
				c, other, stale, got)
		}

		for range 2 { // a repeat is signed anew
			status := send(secret, c.prefix, event, time.Now())
			if status != 204 || s.open(old) != c.old || s.open(later) != c.later {
				t.Errorf("%+v: the event gets %d, then the tokens %d and %d; want 204, %d and %d",
					c, status, s.open(old), s.open(later), c.old, c.later)
			}
		}
	}
}
