package gateway

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/internal/token"
)

// A provider may sign for anybody's application. So its token authenticates a request only once an audience is stated.
func TestProviderTokenNeedsAudienceToAuthenticate(t *testing.T) {
	const unknown = "503 unknown no_audience"
	for name, c := range map[string]struct {
		issuer                token.Issuer
		settings              Settings
		check, require, other string // other is require for another application's token
	}{
		"no audience":     {check: "200 active", require: unknown, other: unknown},
		"a user header":   {settings: Settings{UserHeader: "X-User"}, check: unknown, require: unknown, other: unknown},
		"a proxy's check": {token.Issuer{}, Settings{Verified: true}, "200 active", "200 active", "200 active"},
		"an audience": {
			token.Issuer{Audiences: []string{"shop"}}, Settings{}, "200 active", "200 active", "401 invalid",
		},
		"any audience": {token.Issuer{AnyAudience: true}, Settings{}, "200 active", "200 active", "200 active"},
	} {
		t.Run(name, func(t *testing.T) {
			f := start(t, c.settings)
			keys := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				_, _ = w.Write(f.issuer.JWKS())
			}))
			defer keys.Close()
			c.issuer.Name, c.issuer.JWKSURL = f.issuer.TokenIssuer().Name, keys.URL
			v, err := token.NewVerifier(token.Config{Issuers: []token.Issuer{c.issuer}, Remember: 1 << 20})
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan struct{})
			go func() { defer close(ended); v.Run(ctx) }()
			defer func() { cancel(); <-ended }()

			own := f.mint("ann", "aud", "shop")
			wait.ForSuccess(t, 20*time.Second, "the keys are fetched", func() error {
				_, err := v.Verify(ctx, own, token.Options{Now: now.UnixMilli()})
				return err
			})
			f.checker = service.NewChecker(f, v, hclog.New(&hclog.LoggerOptions{Output: &f.log}))

			ask := func(path, raw string) string { return f.summary(f.ask(path, "Authorization", "Bearer "+raw)) }
			check, require := ask(CheckPath, own), ask(RequirePath, own)
			other := ask(RequirePath, f.mint("ann", "aud", "quiz"))
			if check != c.check || require != c.require || other != c.other {
				t.Errorf("check, require, require of another application = %s, %s, %s; want %s, %s, %s",
					check, require, other, c.check, c.require, c.other)
			}
			if advised := strings.Contains(f.log.String(), "--audience"); advised != (c.require == unknown) {
				t.Errorf("the log is %q, want the remedy exactly with the cause no_audience", &f.log)
			}
		})
	}
}
