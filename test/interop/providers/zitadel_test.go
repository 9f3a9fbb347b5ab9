//go:build long

package providers_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"time"

	"github.com/zitadel/oidc/v3/example/server/exampleop"
	"github.com/zitadel/oidc/v3/example/server/storage"
	"github.com/zitadel/oidc/v3/pkg/crypto"
	"github.com/zitadel/oidc/v3/pkg/oidc"
	"github.com/zitadel/oidc/v3/pkg/op"
)

// zitadel is the library's example of a provider, with its users and pages.
func zitadel(s *shop) provider {
	server := httptest.NewUnstartedServer(nil)
	issuer := "http://" + server.Listener.Addr().String()
	clients := map[string]*storage.Client{shopID: storage.WebClient(shopID, shopSecret, s.callback())}
	server.Config.Handler = exampleop.SetupServer(issuer, memory{storage.NewStorageWithClients(storage.NewUserStore("http://localhost"), clients), s.backchannel()}, slog.New(slog.DiscardHandler), false)
	server.Start()
	s.Cleanup(server.Close)
	return provider{
		issuer: map[string]any{"issuer": issuer, "discovery": true},
		enter: func(browser *http.Client, page *http.Response, user string) (*http.Response, error) {
			_ = page.Body.Close()
			return browser.PostForm(page.Request.URL.String(), url.Values{"id": {page.Request.URL.Query().Get("authRequestID")}, "username": {user}, "password": {"verysecure"}})
		},
	}
}

// memory is what the library leaves to its users. It has the claims of a logout token, and nothing that sends one: this is done here, once, where the library says
// that a user has logged out.
type memory struct {
	*storage.Storage
	backchannel string
}

func (m memory) TerminateSession(ctx context.Context, user, client string) error {
	if err := m.Storage.TerminateSession(ctx, user, client); err != nil {
		return err
	}
	key, err := m.SigningKey(ctx)
	if err != nil {
		return err
	}
	signer, err := op.SignerFromKey(key)
	if err != nil {
		return err
	}
	claims := oidc.NewLogoutTokenClaims(op.IssuerFromContext(ctx), user, oidc.Audience{client}, time.Now().Add(2*time.Minute), rand.Text(), "", 0)
	token, err := crypto.Sign(claims, signer)
	if err != nil {
		return err
	}
	res, err := http.PostForm(m.backchannel, url.Values{"logout_token": {token}})
	if err != nil {
		return err
	}
	if err := res.Body.Close(); err != nil || res.StatusCode != http.StatusOK {
		return fmt.Errorf("the logout was answered %s, %w", res.Status, err)
	}
	return nil
}

// GetClientByClientID returns a client that gets JWTs: those of the example get access tokens that only the provider can read.
func (m memory) GetClientByClientID(ctx context.Context, id string) (op.Client, error) {
	c, err := m.Storage.GetClientByClientID(ctx, id)
	return jwtClient{c}, err
}

type jwtClient struct{ op.Client }

func (jwtClient) AccessTokenType() op.AccessTokenType { return op.AccessTokenTypeJWT }
