package provider

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/token"
)

// Limits of calls to Keycloak.
const (
	callTimeout      = 10 * time.Second
	maxResponseBytes = 32 << 20 // bytes; one event may contain the JSON of a whole realm
)

// adminAPI calls the admin API of one realm as its service account.
type adminAPI struct {
	account            token.Keycloak
	baseURL, realmPath string // Keycloak's base URL, and the realm's path below it, such as /realms/shop
	client             *http.Client
	accessToken        string // the service account's access token; empty if a login is needed
}

func newAdminAPI(i *token.Issuer) *adminAPI {
	at := strings.LastIndex(i.Name, token.RealmsPath)
	return &adminAPI{
		account:   *i.Keycloak,
		baseURL:   strings.TrimSuffix(cmp.Or(i.Keycloak.URL, i.Name[:at]), "/"),
		realmPath: strings.TrimSuffix(i.Name[at:], "/"),
		client: &http.Client{
			Timeout:       callTimeout,
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}
}

// withTimeout returns a copy of a for another goroutine, with this limit for each call.
func (a *adminAPI) withTimeout(limit time.Duration) *adminAPI {
	other, client := *a, *a.client
	other.client, client.Timeout = &client, limit
	return &other
}

// get fetches path from the realm's admin API, and decodes the JSON into answer. If a call with the cached access token
// fails, it logs in again and retries once: that token may have expired, or lack a newly granted role.
func (a *adminAPI) get(ctx context.Context, path string, answer any) error {
	if a.accessToken != "" && a.call(ctx, "/admin"+a.realmPath+path, nil, answer) == nil {
		return nil
	}

	a.accessToken = ""
	secret, err := readSecret(a.account.SecretFile)
	if err != nil {
		return err
	}
	var granted struct {
		Token string `json:"access_token"`
	}
	form := url.Values{
		"grant_type": {"client_credentials"}, "client_id": {cmp.Or(a.account.ClientID, "revokd")},
		"client_secret": {secret},
	}
	if err := a.call(ctx, a.realmPath+"/protocol/openid-connect/token", form, &granted); err != nil {
		return fmt.Errorf("the login of the service account has failed: %w", err)
	}

	a.accessToken = granted.Token
	if err := a.call(ctx, "/admin"+a.realmPath+path, nil, answer); err != nil {
		a.accessToken = ""
		return fmt.Errorf("the admin API, which wants the role view-events, has failed: %w", err)
	}
	return nil
}

// call POSTs form to path or, if form is nil, GETs path as the service account. It decodes the JSON reply into answer.
func (a *adminAPI) call(ctx context.Context, path string, form url.Values, answer any) error {
	method := http.MethodGet
	header := "Authorization"
	value := "Bearer " + a.accessToken
	if form != nil {
		method = http.MethodPost
		header = "Content-Type"
		value = "application/x-www-form-urlencoded"
	}
	req, err := http.NewRequestWithContext(ctx, method, a.baseURL+path, strings.NewReader(form.Encode()))
	if err != nil {
		return err
	}
	req.Header.Set(header, value)

	res, err := a.client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return statusError(res.StatusCode)
	}

	b, err := io.ReadAll(io.LimitReader(res.Body, maxResponseBytes))
	if err == nil && json.Unmarshal(b, answer) != nil { // the decoder's error could quote user data
		err = errors.New("the answer is not the JSON of Keycloak, or is larger than 32 MiB")
	}
	return err
}

// statusError is an HTTP status other than 200.
type statusError int

func (s statusError) Error() string { return fmt.Sprintf("status %d", int(s)) }

// isDenied reports whether a call has failed because the service account may not make it, or a proxy hides its path.
func isDenied(err error) bool {
	return errors.Is(err, statusError(http.StatusForbidden)) || errors.Is(err, statusError(http.StatusNotFound))
}
