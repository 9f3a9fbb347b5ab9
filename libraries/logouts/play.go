package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// The tokens that are tried after a request.
const (
	accessToken  = "the access token"
	refreshToken = "the refresh token"
	nextAccess   = "the newest access token"
	nextRefresh  = "the newest refresh token"
	otherDevice  = "another device's token"
	gatewayToken = "the gateway's token"
)

var (
	web   = &http.Client{Timeout: time.Minute}
	users atomic.Int64 // the latest user id; each request gets new users, so that requests cannot affect each other
)

// outcomes has the effects of all requests with one version of the library.
type outcomes map[request]outcome

// outcome is the effect of one request.
type outcome struct {
	status int             // the HTTP status of the response
	works  map[string]bool // which tokens are accepted afterwards; the keys are accessToken and so on
}

// application is a running application. Its command prints the exported fields.
type application struct {
	Name, URL     string
	Routes        []string
	Gateway, Rows bool // it is also tested with a gateway's token; each login must be posted to /rows first

	node, place string // the node's URL; inHeader or inCookies
	err         error  // the first failure, after which no result counts
}

// tokens are those of a login, a renewal or a request. Any may be empty.
type tokens struct{ Access, Refresh, gateway string }

// play starts the applications with a command, and sends each the requests from table. Errors have the name.
func play(ctx context.Context, name, command, node, place string) (_ outcomes, err error) {
	var log bytes.Buffer
	words := strings.Fields(command)
	if len(words) == 0 {
		return nil, fmt.Errorf("%s: the command is empty", name)
	}
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Env = append(os.Environ(), "REVOKD_URL="+node, "JWT_SECRET="+secret, "LOGIN="+place)
	cmd.Stderr = &log
	out, err := cmd.StdoutPipe()
	if err = cmp.Or(err, cmd.Start()); err != nil {
		return nil, err
	}
	defer func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()
		if err != nil {
			err = fmt.Errorf("%s\n%s: %w", log.Bytes()[max(0, log.Len()-4000):], name, err)
		}
	}()

	var apps []*application
	if err := json.NewDecoder(out).Decode(&apps); err != nil {
		return nil, fmt.Errorf("the list of applications: %w", err)
	}

	all := outcomes{}
	for _, app := range apps {
		app.node, app.place = node, place
		if login := app.logIn(users.Add(1), request{}); !app.accepts(login.Access) || !app.renews(login.Refresh) {
			return nil, cmp.Or(app.err, fmt.Errorf("%s rejects a fresh token", app.Name))
		}
		for _, req := range table(app) {
			all[req] = app.try(req)
			if app.err != nil {
				return nil, fmt.Errorf("%v: %w", req, app.err)
			}
		}
	}
	return all, nil
}

// try sends a request, and then finds out which tokens work.
func (a *application) try(r request) outcome {
	user := users.Add(1)
	other, first := a.logIn(user, request{sid: r.sid}), a.logIn(user, r)
	newest := first
	if r.access == spent || r.refresh == spent {
		var status int
		status, newest = a.post("renew", tokens{Refresh: first.Refresh})
		a.expect("renew", status, newest.Refresh != "")
	}

	sent := tokens{
		Access:  a.prepare(r.access, first.Access, newest.Access),
		Refresh: a.prepare(r.refresh, first.Refresh, newest.Refresh),
	}
	if r.gateway {
		sent.gateway = a.logIn(users.Add(1), r).Access
	}

	status, _ := a.post(r.route, sent)

	// Renewals come last, and the older token first, because its reuse would end the session.
	works := map[string]bool{otherDevice: a.accepts(other.Access), gatewayToken: a.accepts(sent.gateway)}
	works[accessToken] = a.accepts(sent.Access)
	works[nextAccess] = newest.Access != sent.Access && a.accepts(newest.Access)
	works[refreshToken] = a.renews(sent.Refresh)
	works[nextRefresh] = newest.Refresh != sent.Refresh && a.renews(newest.Refresh)
	return outcome{status, works}
}

// logIn issues tokens with the claims that each framework wants.
func (a *application) logIn(user int64, r request) tokens {
	id, now := strconv.FormatInt(user, 10), time.Now().Unix()
	claims := jwt.MapClaims{"sub": id, "user_id": id, "iat": now - 60, "exp": now + 3600}
	if r.sid {
		claims["sid"] = rand.Text()
	}
	issue := func(kind string) string {
		claims["type"], claims["token_type"] = kind, kind
		return a.sign(claims)
	}

	login := tokens{Access: issue("access"), Refresh: issue("refresh")}
	if a.Rows {
		status, _ := a.post("rows", tokens{Refresh: login.Refresh})
		a.expect("rows", status, status == http.StatusOK)
	}
	return login
}

// sign gives the claims a new jti, and returns them as a signed token.
func (a *application) sign(claims jwt.MapClaims) string {
	claims["jti"] = rand.Text()
	text, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(secret))
	a.err = cmp.Or(a.err, err)
	return text
}

// prepare returns a token in the state s. first is the login's original token, and newest the one after its renewal,
// or the same if there was none.
func (a *application) prepare(s state, first, newest string) string {
	switch s {
	case absent:
		return ""
	case spent:
		return first
	case expired:
		claims := jwt.MapClaims{}
		_, _, err := jwt.NewParser().ParseUnverified(first, claims)
		a.err = cmp.Or(a.err, err)
		claims["iat"], claims["exp"] = time.Now().Unix()-7200, time.Now().Unix()-3600
		return a.sign(claims)
	case revoked:
		header := http.Header{"Content-Type": {"application/json"}}
		status, _ := a.send(a.node+"/revokd.v1.RevocationService/Revoke", header, `{"token":"`+newest+`"}`)
		a.expect("Revoke", status, status == http.StatusOK)
	}
	return newest
}

func (a *application) accepts(token string) bool { return a.works("me", tokens{Access: token}) }
func (a *application) renews(token string) bool  { return a.works("renew", tokens{Refresh: token}) }

// works reports whether the route accepts the tokens. Without any token it returns false.
func (a *application) works(route string, t tokens) bool {
	if t == (tokens{}) {
		return false
	}
	status, _ := a.post(route, t)
	a.expect(route, status, status == http.StatusOK || status == http.StatusUnauthorized)
	return status == http.StatusOK
}

// expect records an unexpected response in a.err, unless ok is true.
func (a *application) expect(route string, status int, ok bool) {
	if !ok {
		a.err = cmp.Or(a.err, fmt.Errorf("/%s gives an unexpected response with status %d", route, status))
	}
}

// post calls a route, and returns the tokens of the response if it has any.
func (a *application) post(route string, t tokens) (status int, next tokens) {
	header := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	add := func(name, prefix, token string) {
		if token != "" {
			header.Add(name, prefix+token)
		}
	}
	if a.place == inCookies {
		add("Cookie", "theme=", "dark")
		add("Cookie", "access=", t.Access)
		add("Cookie", "refresh=", t.Refresh)
		header.Set("Cookie", strings.Join(header["Cookie"], "; "))
		add("Authorization", "Bearer ", t.gateway)
	} else {
		add("Authorization", "Bearer ", t.Access)
		add("X-Refresh-Token", "", t.Refresh)
		add("X-Gateway", "", t.gateway)
	}

	// SimpleJWT's views read the field "refresh". The other fields are for the revocation endpoints of RFC 7009.
	form := url.Values{
		"refresh": {t.Refresh}, "token": {cmp.Or(t.Refresh, t.Access)}, "client_id": {"app"}, "client_secret": {"s"},
	}
	status, body := a.send(a.URL+"/"+route, header, form.Encode())
	_ = json.Unmarshal(body, &next) // only a renewal has tokens
	return status, next
}

// send posts body to a URL, and returns the response's status and body. It records a failure in a.err.
func (a *application) send(to string, header http.Header, body string) (int, []byte) {
	req, err := http.NewRequest(http.MethodPost, to, strings.NewReader(body))
	if err != nil {
		a.err = cmp.Or(a.err, err)
		return 0, nil
	}
	req.Header = header

	res, err := web.Do(req)
	if err != nil {
		a.err = cmp.Or(a.err, err)
		return 0, nil
	}
	defer res.Body.Close()

	answer, err := io.ReadAll(res.Body)
	a.err = cmp.Or(a.err, err)
	return res.StatusCode, answer
}
