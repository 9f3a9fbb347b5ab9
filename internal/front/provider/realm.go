package provider

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/revokd/revokd/token"
)

// Limits of reading admin events.
const (
	callTimeout = 10 * time.Second
	maxAnswer   = 32 << 20 // bytes; an event may have a whole realm
	firstPage   = 20       // events; most polls need no more
	laterPage   = 200
	// pageOverlap is for events of the same millisecond, whose order may differ from call to call.
	pageOverlap = 10
	// settle is how long after its time an event may appear, because its transaction or its server is late.
	settle = time.Minute
)

// realm reads the admin events of a realm of Keycloak. It stores nothing: every node reads all events that can concern
// a live token, and a repeat changes nothing. A realm belongs to one goroutine.
type realm struct {
	account      token.Keycloak
	server, name string
	client       *http.Client
	bearer       string

	since   int64              // all events before this time are done; Unix milliseconds of Keycloak
	done    map[adminEvent]any // the later ones that are done
	newest  int64              // the time of the newest event at marked; it becomes since when it has settled
	marked  int64
	checked int64 // when the settings of the realm were last found right
}

func newRealm(i *token.Issuer, since int64) *realm {
	at := strings.LastIndex(i.Name, token.RealmsPath)
	return &realm{
		account: *i.Keycloak, since: since, done: map[adminEvent]any{},
		server: strings.TrimSuffix(cmp.Or(i.Keycloak.URL, i.Name[:at]), "/"),
		name:   strings.TrimSuffix(i.Name[at:], "/"),
		client: &http.Client{
			Timeout:       callTimeout,
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}
}

var errEventsOff = errors.New("switch on Save events and Include representation in the Admin events settings")

// poll hands each new event to apply, newest first. An event for which apply returns false comes again.
func (r *realm) poll(ctx context.Context, now int64, apply func(adminEvent) bool) error {
	whole, newest := true, r.since
	for first, size := 0, firstPage; ; first, size = first+size-pageOverlap, laterPage {
		var page []adminEvent // new events push others to the next page, so none is skipped
		const query = "/admin-events?operationTypes=UPDATE&operationTypes=DELETE&operationTypes=ACTION&first=%d&max=%d"
		if err := r.get(ctx, fmt.Sprintf(query, first, size), &page); err != nil {
			return err
		}
		for _, e := range page {
			key := e.key()
			if _, done := r.done[key]; !done && e.Time >= r.since {
				if !apply(e) {
					whole = false
					continue
				}
				r.done[key] = nil
			}
			newest = max(newest, min(e.Time, now)) // a wrong date must not hide the events until then
		}
		if len(page) < size || page[len(page)-1].Time < r.since {
			break
		}
	}
	if whole && elapsed(r.marked, now) {
		r.since, r.newest, r.marked = max(r.since, r.newest), newest, now
		maps.DeleteFunc(r.done, func(e adminEvent, _ any) bool { return e.Time < r.since })
	}
	return r.checkSettings(ctx, now)
}

// elapsed also holds if the clock has gone back.
func elapsed(then, now int64) bool { return now < then || now-then >= settle.Milliseconds() }

// checkSettings finds a realm that records too little. Its silence would look like peace.
func (r *realm) checkSettings(ctx context.Context, now int64) error {
	if !elapsed(r.checked, now) {
		return nil
	}
	var settings struct{ AdminEventsEnabled, AdminEventsDetailsEnabled bool }
	if err := r.get(ctx, "/events/config", &settings); err != nil {
		return err
	}
	if !settings.AdminEventsEnabled || !settings.AdminEventsDetailsEnabled {
		return errEventsOff
	}
	r.checked = now
	return nil
}

// get calls the admin API. It logs in again after a failure: the token may have expired, or lack a new role.
func (r *realm) get(ctx context.Context, path string, answer any) error {
	if r.bearer != "" && r.call(ctx, "/admin"+r.name+path, nil, answer) == nil {
		return nil
	}
	r.bearer = ""
	secret, err := readSecret(r.account.SecretFile)
	if err != nil {
		return err
	}
	var granted struct {
		Token string `json:"access_token"`
	}
	form := url.Values{
		"grant_type": {"client_credentials"}, "client_id": {cmp.Or(r.account.ClientID, "revokd")},
		"client_secret": {secret},
	}
	if err := r.call(ctx, r.name+"/protocol/openid-connect/token", form, &granted); err != nil {
		return fmt.Errorf("the login of the service account has failed: %w", err)
	}
	r.bearer = granted.Token
	if err := r.call(ctx, "/admin"+r.name+path, nil, answer); err != nil {
		r.bearer = ""
		return fmt.Errorf("the admin API, which wants the role view-events, has failed: %w", err)
	}
	return nil
}

// call posts a form, or else gets a path with the token of the service account.
func (r *realm) call(ctx context.Context, path string, form url.Values, answer any) error {
	method, header, value := http.MethodGet, "Authorization", "Bearer "+r.bearer
	if form != nil {
		method, header, value = http.MethodPost, "Content-Type", "application/x-www-form-urlencoded"
	}
	req, err := http.NewRequestWithContext(ctx, method, r.server+path, strings.NewReader(form.Encode()))
	if err != nil {
		return err
	}
	req.Header.Set(header, value)
	res, err := r.client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("status %d", res.StatusCode)
	}
	b, err := io.ReadAll(io.LimitReader(res.Body, maxAnswer))
	if err == nil && json.Unmarshal(b, answer) != nil { // that error could have a value
		err = errors.New("the answer is not the JSON of Keycloak, or is larger than 32 MiB")
	}
	return err
}
