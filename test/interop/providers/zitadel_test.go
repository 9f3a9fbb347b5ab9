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

// zitadel starts the example provider of the library zitadel/oidc, which has its own users and pages.
func zitadel(s *shop) provider {
	server := httptest.NewUnstartedServer(nil)
	issuer := "http://" + server.Listener.Addr().String()
	clients := map[string]*storage.Client{shopID: storage.WebClient(shopID, shopSecret, s.callback())}
	store := storage.NewStorageWithClients(storage.NewUserStore("http://localhost"), clients)
	server.Config.Handler = exampleop.SetupServer(
		issuer, logoutStorage{store, s.backchannel()}, slog.New(slog.DiscardHandler), false)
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

// logoutStorage adds back-channel logout to the example's storage, because the library sends no logout tokens itself.
// It sends each token once, without retries.
type logoutStorage struct {
	*storage.Storage
	backchannel string
}

func (m logoutStorage) TerminateSession(ctx context.Context, user, client string) error {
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

// GetClientByClientID returns a client that gets JWTs. The example's clients get opaque access tokens.
func (m logoutStorage) GetClientByClientID(ctx context.Context, id string) (op.Client, error) {
	c, err := m.Storage.GetClientByClientID(ctx, id)
	return jwtClient{c}, err
}

type jwtClient struct{ op.Client }

func (jwtClient) AccessTokenType() op.AccessTokenType { return op.AccessTokenTypeJWT }
