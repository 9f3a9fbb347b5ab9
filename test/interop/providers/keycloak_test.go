//go:build long && nightly

package providers_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/zitadel/oidc/v3/pkg/client/rp"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/test/interop/internal/programs"
)

// keycloakURL is the address of Keycloak as in a compose file. Nobody resolves the name: all requests go to a proxy.
const keycloakURL = "http://keycloak:8080"

// keycloakEvent is something that ends tokens.
type keycloakEvent struct {
	name         string
	pushed, read bool // whether Keycloak pushes it, and whether revokd can read it from the saved events
	ends         reach
	do           func(r *keycloakRealm, user string, p person)
	undo         func(r *keycloakRealm, user string) // so that the user can log in again
}

// reach says whose tokens an event ends.
type reach int

const (
	oneSession reach = iota
	oneUser
	everybody
)

var keycloakEvents = []keycloakEvent{
	{name: "logout", pushed: true, read: true, do: func(r *keycloakRealm, _ string, p person) { r.logout(p) }},
	{name: "an administrator ends a session", pushed: true, read: true, do: func(r *keycloakRealm, _ string, p person) {
		r.admin("DELETE", "/sessions/"+p.tokens.IDTokenClaims.SessionID, "")
	}},
	{name: "the account console ends a session", pushed: true, do: func(r *keycloakRealm, user string, p person) {
		role := r.admin("GET", "/roles/default-roles-"+r.name, "")
		r.admin("POST", "/users/"+user+"/role-mappings/realm", "["+role+"]")
		session := r.issuer + "/account/sessions/" + p.tokens.IDTokenClaims.SessionID
		r.call("DELETE", session, r.login("ann").tokens.AccessToken, "")
	}},
	{name: "all sessions of a user", pushed: true, read: true, ends: oneUser, do: onUser("POST", "/logout", "")},
	{
		name: "a reset password", read: true, ends: oneUser,
		do: onUser("PUT", "/reset-password", `{"type":"password","value":"`+keycloakPassword+`"}`),
	},
	{
		name: "a disabled user", read: true, ends: oneUser, do: onUser("PUT", "", `{"enabled":false}`),
		undo: func(r *keycloakRealm, user string) { r.admin("PUT", "/users/"+user, `{"enabled":true}`) },
	},
	{
		name: "a deleted user", read: true, ends: oneUser, do: onUser("DELETE", "", ""),
		undo: func(r *keycloakRealm, _ string) { r.admin("POST", "/users", keycloakUser("ann")) },
	},
	{name: "sign out all", pushed: true, read: true, ends: everybody, do: func(r *keycloakRealm, _ string, _ person) {
		r.admin("POST", "/logout-all", "")
	}},
	{name: "not-before", read: true, ends: everybody, do: func(r *keycloakRealm, _ string, _ person) { r.notBefore() }},
	{name: "a pushed not-before", pushed: true, ends: everybody, do: func(r *keycloakRealm, _ string, _ person) {
		r.notBefore()
		r.admin("POST", "/push-revocation", "")
	}},
	{name: "a logout with a new key", pushed: true, do: func(r *keycloakRealm, _ string, p person) {
		r.admin("POST", "/components", `{"name":"new","providerId":"rsa-generated",
			"providerType":"org.keycloak.keys.KeyProvider","config":{"priority":["1000"]}}`)
		r.logout(p)
	}},
}

func onUser(method, path, body string) func(*keycloakRealm, string, person) {
	return func(r *keycloakRealm, user string, _ person) { r.admin(method, "/users/"+user+path, body) }
}

// After each event in Keycloak, nginx refuses exactly the affected tokens, and the next login works. One realm only
// pushes its events and another is only read, so neither way hides a fault of the other. REVOKD_KEYCLOAK names
// the directory that .ci/keycloak has made, or the host:port of a Keycloak that was started as in runKeycloak. In that
// case, the variables of psql must name its database.
func TestNightlyKeycloak(t *testing.T) {
	proxy, database := startKeycloak(t)
	t.Run("pushed", func(t *testing.T) {
		r := newKeycloakRealm(t, proxy, true)
		if node := r.agent("--issuer", r.issuer); !strings.Contains(node.Stderr(), "without TLS") {
			t.Errorf("no warning about http:\n%s", node.Stderr())
		}
		for _, e := range keycloakEvents {
			switch {
			case e.pushed && e.ends == oneUser && r.old():
				r.severalSessions(e)
			case e.pushed:
				r.try(e)
			}
		}
		r.refreshToken()
		r.applicationLogout()
		r.sameSessionAgain()
	})

	t.Run("read", func(t *testing.T) {
		r := newKeycloakRealm(t, proxy, false)
		node := r.readingAgent()
		for _, e := range keycloakEvents {
			if e.read {
				r.try(e)
			}
		}
		r.try(keycloakEvent{name: "a logout while the node is down", do: func(_ *keycloakRealm, _ string, p person) {
			node.Kill()
			r.logout(p)
			node = r.readingAgent()
		}})
		r.try(keycloakEvent{name: "while the node is down", ends: oneUser, do: func(_ *keycloakRealm, id string, _ person) {
			node.Kill()
			r.admin("POST", "/users/"+id+"/logout", "")
			for range 30 { // more than a page
				r.admin("PUT", "/users/"+id, `{"enabled":true}`)
			}
			node = r.readingAgent()
		}})
		r.gaps(node)
	})

	var old bool
	t.Run("histories", func(t *testing.T) {
		r := newKeycloakRealm(t, proxy, false)
		old = r.old()
		playHistories(r)
	})
	if !old { // the ways use features of the newest release, such as SCIM
		t.Run("oracle", func(t *testing.T) { compareWithKeycloak(newKeycloakRealm(t, proxy, false)) })
	}
	for _, sparing := range []bool{false, true} {
		t.Run(fmt.Sprint("sparing-", sparing), func(t *testing.T) {
			r := newKeycloakRealm(t, proxy, false)
			r.sparing = sparing
			checkUnsavedLogin(r)
		})
	}
	t.Run("budget", func(t *testing.T) { checkBudget(newKeycloakRealm(t, proxy, false), database) })
}

// old reports whether Keycloak is the release before 26.5 that is tested.
func (r *keycloakRealm) old() bool { return strings.HasPrefix(r.version, "26.4.") }

// readingAgent starts a node that reads the events of the realm.
func (r *keycloakRealm) readingAgent() *agentproc.Process {
	r.write("keycloak.txt", shopSecret+"\n")
	r.write("issuers.json", fmt.Sprintf(`{"issuers":[{"issuer":%q,"discovery":true,"any_audience":true,
		"keycloak":{"secret_file":"keycloak.txt","spare_unsaved_logins":%t}}]}`, r.issuer, r.sparing))
	return r.agent("--issuers", "issuers.json", "--audit-dir", "audit")
}

func (r *keycloakRealm) status() string {
	return r.body(http.Post("http://"+r.node+"/revokd.v1.RevocationService/Status", "application/json",
		strings.NewReader("{}")))
}

// gaps checks that the status reports events that were not saved or were deleted unread, until a not-before is set.
func (r *keycloakRealm) gaps(node *agentproc.Process) {
	if status := r.status(); strings.Contains(status, "events_missed") || strings.Contains(status, "events_unsaved") {
		r.Fatalf("status with the settings of the guide = %s, want no missed or unsaved events", status)
	}

	says := func(text string) {
		r.until("the status says: "+text, func() bool { return strings.Contains(r.status(), text) })
	}
	for _, setting := range []string{"adminEventsEnabled", "adminEventsDetailsEnabled", "eventsEnabled"} {
		r.admin("PUT", "", `{"`+setting+`":false}`)
		r.admin("PUT", "", `{"`+setting+`":true}`)
		says("the realm did not save them")
		r.until("a not-before ends the gap", func() bool {
			r.notBefore()
			return !strings.Contains(r.status(), "events_missed")
		})
	}

	node.Kill()
	r.admin("DELETE", "/admin-events", "")
	r.readingAgent()
	says("expired or were cleared")
}

// startKeycloak returns the address of a proxy that takes every request to Keycloak, and the variables with which psql
// reaches its database.
func startKeycloak(t *testing.T) (_ *url.URL, database []string) {
	address := os.Getenv("REVOKD_KEYCLOAK")
	if address == "" {
		t.Fatal("REVOKD_KEYCLOAK must name the directory that .ci/keycloak has made")
	}
	if _, _, err := net.SplitHostPort(address); err != nil {
		postgres := programs.FreeAddress(t)
		database = programs.Postgres(t, postgres)
		address = runKeycloak(t, address, postgres)
	}
	toKeycloak := func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", address }
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: toKeycloak})
	t.Cleanup(proxy.Close)
	return &url.URL{Scheme: "http", Host: proxy.Listener.Addr().String()}, database
}

// runKeycloak starts the Keycloak that is installed in home, and waits until it answers.
func runKeycloak(t *testing.T, home, postgres string) (address string) {
	address = programs.FreeAddress(t)
	host, port, _ := net.SplitHostPort(address)
	cmd := exec.Command(filepath.Join(home, "bin", "kc.sh"), "start-dev", "--db=postgres",
		"--db-url=jdbc:postgresql://"+postgres+"/postgres", "--db-username=app",
		"--http-host="+host, "--http-port="+port)
	if scim, _ := filepath.Glob(filepath.Join(home, "lib", "lib", "main", "*keycloak-scim*")); scim != nil {
		cmd.Args = append(cmd.Args, "--features=scim-api")
	}
	cmd.Env = append(os.Environ(), "KC_BOOTSTRAP_ADMIN_USERNAME=admin", "KC_BOOTSTRAP_ADMIN_PASSWORD="+keycloakPassword,
		"JAVA_OPTS_APPEND=-XX:TieredStopAtLevel=1",
		"DBUS_SYSTEM_BUS_ADDRESS=unix:path="+filepath.Join(t.TempDir(), "none")) // Keycloak looks for SSSD there

	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &output, &output, time.Minute
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	starting, ended := context.WithCancel(context.Background())
	go func() { _ = cmd.Wait(); ended() }()
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		<-starting.Done()
		if t.Failed() {
			t.Log(output.String())
		}
	})

	err := wait.Poll(15*time.Minute, time.Second, func() error {
		res, err := http.Get("http://" + address + "/realms/master")
		if err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK {
			return nil
		}
		if starting.Err() != nil {
			t.Fatal("Keycloak has exited during its start")
		}
		return errors.New("the master realm does not answer")
	})
	if err != nil {
		t.Fatalf("Keycloak has not started: %v", err)
	}
	return address
}

// keycloakRealm is a shop whose provider is a realm with the users ann and bob.
type keycloakRealm struct {
	*shop
	proxy        *url.URL
	name, issuer string
	version      string // of Keycloak
	sparing      bool   // the next reading node gets spare_unsaved_logins

	adminToken string
	adminSince time.Time
}

const keycloakPassword = "a-password"

func keycloakUser(name string) string {
	return fmt.Sprintf(`{"username":%q,"enabled":true,"email":"%[1]s@shop.example","firstName":%[1]q,"lastName":%[1]q,
		"credentials":[{"type":"password","value":%q}]}`, name, keycloakPassword)
}

// newKeycloakRealm makes a realm with the steps of the guide: either those for pushes, or those for events.
func newKeycloakRealm(t *testing.T, proxy *url.URL, pushes bool) *keycloakRealm {
	s := &shop{T: t, url: "http://" + programs.FreeAddress(t), home: t.TempDir(), node: programs.FreeAddress(t)}
	s.transport, s.provider.enter = &http.Transport{Proxy: http.ProxyURL(proxy)}, enterKeycloak
	r, name, urls := &keycloakRealm{shop: s, proxy: proxy}, filepath.Base(t.Name())+fmt.Sprint(os.Getpid()), ""
	if pushes {
		urls = fmt.Sprintf(`"adminUrl":"%s/logout/keycloak","frontchannelLogout":false,"attributes":{
			"backchannel.logout.url":%q,"backchannel.logout.session.required":"true"},`, s.url, s.backchannel())
	}

	r.admin("POST", "", fmt.Sprintf(`{"realm":%q,"enabled":true,"eventsEnabled":true,
		"adminEventsEnabled":true,"adminEventsDetailsEnabled":true,
		"passwordPolicy":"hashAlgorithm(pbkdf2-sha256) and hashIterations(1)",
		"clients":[{"id":%[1]q,%[2]s"clientId":%q,"secret":%q,"redirectUris":[%q]},
			{"clientId":"revokd","secret":%[4]q,"serviceAccountsEnabled":true,"standardFlowEnabled":false}],
		"users":[%[6]s,%s,{"username":"service-account-revokd","enabled":true,"serviceAccountClientId":"revokd",
			"clientRoles":{"realm-management":["view-events","view-realm"]}}]}`,
		name, urls, shopID, shopSecret, s.callback(), keycloakUser("ann"), keycloakUser("bob")))
	r.name, r.issuer = name, keycloakURL+"/realms/"+name
	r.admin("PUT", "/events/config", strings.Replace(r.admin("GET", "/events/config", ""),
		`"LOGOUT",`, `"LOGOUT","REFRESH_TOKEN_ERROR","USER_SESSION_DELETED",`, 1))

	var server struct{ SystemInfo struct{ Version string } }
	r.decode(r.call("GET", keycloakURL+"/admin/serverinfo", r.adminToken, ""), &server)
	r.version = server.SystemInfo.Version

	var err error
	s.oidc, err = rp.NewRelyingPartyOIDC(t.Context(), r.issuer, shopID, shopSecret, s.callback(), []string{"openid"},
		rp.WithHTTPClient(&http.Client{Transport: s.transport}), rp.WithVerifierOpts(rp.WithIssuedAtOffset(time.Minute)))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// agent starts the node. The first call also starts nginx.
func (r *keycloakRealm) agent(args ...string) *agentproc.Process {
	// Build the program before the timeout begins.
	args = append([]string{programs.Program(r.T), "agent", "--api-addr", r.node}, args...)
	ctx, cancel := context.WithTimeout(r.Context(), 3*time.Minute)
	defer cancel()
	node, err := agentproc.Start(ctx, agentproc.Config{
		Args: args, Dir: r.home,
		Env: []string{"HOME=" + r.home, "HTTP_PROXY=" + r.proxy.String()},
	})
	if err != nil {
		r.Fatal(err)
	}

	r.Cleanup(func() {
		node.Kill()
		if r.Failed() {
			r.Log(node.Stderr())
		}
	})
	if _, err := os.Stat(filepath.Join(r.home, "nginx.conf")); err != nil {
		r.nginx()
	}
	return node
}

// enter logs a user in until the token passes. One from the very second of a logout does not.
func (r *keycloakRealm) enter(user string) (p person) {
	r.until(user+" gets in", func() bool { p = r.login(user); return r.open(p) == http.StatusOK })
	return p
}

// try causes an event, and checks that it ends exactly the tokens within its reach.
func (r *keycloakRealm) try(e keycloakEvent) {
	ann, phone, bob := r.enter("ann"), r.enter("ann"), r.enter("bob")
	user := ann.tokens.IDTokenClaims.Subject
	e.do(r, user, ann)

	for from, p := range []person{oneSession: ann, oneUser: phone, everybody: bob} {
		want := http.StatusOK
		if e.ends >= reach(from) {
			want = revoked
		}
		r.until(fmt.Sprintf("%s: token %d gets %d", e.name, from, want), func() bool { return r.open(p) == want })
	}

	if e.undo != nil {
		e.undo(r, user)
	}
	r.enter("ann")
	r.until(e.name+": the old token stays refused", func() bool { return r.open(ann) == revoked })
	r.Logf("%s: 401, and the next login works", e.name)
}

// refreshToken checks that the node refuses to revoke a refresh token of Keycloak, which it cannot verify.
func (r *keycloakRealm) refreshToken() {
	res, err := http.PostForm("http://"+r.node+"/oauth2/revoke", url.Values{"token": {r.enter("ann").tokens.RefreshToken}})
	if text := r.body(res, err); !strings.Contains(text, "unsupported_token_type") {
		r.Errorf("revoking a refresh token: %s %s, want unsupported_token_type", res.Status, text)
	}
}

// severalSessions: if an event ends several sessions, Keycloak 26.4 pushes only one logout. That is enough if it names
// the user and no session.
func (r *keycloakRealm) severalSessions(e keycloakEvent) {
	signOutAll := keycloakEvent{name: "the account console ends all sessions", ends: oneUser}
	signOutAll.do = func(r *keycloakRealm, _ string, p person) {
		r.call("DELETE", r.issuer+"/account/sessions?current=true", p.tokens.AccessToken, "")
	}
	ann, phone := r.enter("ann"), r.enter("ann")
	signOutAll.do(r, "", ann) // Keycloak pushes before it answers
	if r.open(ann) == revoked && r.open(phone) == revoked {
		r.Error("Keycloak has pushed each session, and the guide says that it does not")
	}

	const required = `{"attributes":{"backchannel.logout.session.required":"%t"}}`
	r.admin("PUT", "/clients/"+r.name, fmt.Sprintf(required, false))
	r.try(e)
	r.try(signOutAll)
	r.admin("PUT", "/clients/"+r.name, fmt.Sprintf(required, true))
}

// applicationLogout checks that after Logout alone, the browser's next login is refused too. It works once the session
// at the provider has ended as well, as the guide advises.
func (r *keycloakRealm) applicationLogout() {
	logout := func(p person) {
		err := call(r.Context(), "POST", "http://"+r.node+"/revokd.v1.RevocationService/Logout",
			map[string]string{"token": p.tokens.AccessToken}, &struct{}{})
		if err != nil || r.open(p) != revoked {
			r.Fatalf("Logout = %v, and then the token gets %d; want nil and %d", err, r.open(p), revoked)
		}
	}

	p := r.enter("bob")
	logout(p)
	r.until("the status names the provider's session", func() bool {
		if got := r.open(r.loginWith(p.browser, "bob")); got != revoked {
			r.Fatalf("a login after Logout alone gets %d, want %d", got, revoked)
		}
		return strings.Contains(r.status(), "provider_session")
	})

	for range 2 {
		r.logout(p)
		p = r.loginWith(p.browser, "bob")
		if got := r.open(p); got != http.StatusOK {
			r.Fatalf("a login after the end of the provider's session gets %d, want 200", got)
		}
		logout(p)
	}
	r.Log("Logout and the end of the provider's session: 401, and the next login works")
}

// sameSessionAgain: Keycloak keeps its session when a consent is withdrawn, so the next login has the same sid.
func (r *keycloakRealm) sameSessionAgain() {
	r.admin("PUT", "/clients/"+r.name, `{"clientId":"`+shopID+`","consentRequired":true}`)
	first := r.enter("bob")
	r.admin("DELETE", "/users/"+first.tokens.IDTokenClaims.Subject+"/consents/"+shopID, "")
	r.until("a withdrawn consent ends the token", func() bool { return r.open(first) == revoked })
	var second person
	r.until("the same session gets in again", func() bool {
		second = r.loginWith(first.browser, "bob")
		return r.open(second) == http.StatusOK
	})
	if a, b := first.tokens.IDTokenClaims.SessionID, second.tokens.IDTokenClaims.SessionID; a == "" || a != b {
		r.Errorf("the session ids are %q and %q, want the same one", a, b)
	}
	r.Log("a withdrawn consent: 401, and the next login works with the same sid")
}

func (r *keycloakRealm) notBefore() {
	r.admin("PUT", "", fmt.Sprintf(`{"notBefore":%d}`, time.Now().Unix()))
}

var (
	formAction = regexp.MustCompile(`<form[^>]* action="([^"]+)"`)
	formCode   = regexp.MustCompile(`name="code" value="([^"]+)"`)
)

// enterKeycloak fills in the pages for the password and for the consent, as far as Keycloak shows them.
func enterKeycloak(browser *http.Client, page *http.Response, user string) (*http.Response, error) {
	for range 3 { // with organizations, name and password have a page each
		if page.StatusCode != http.StatusOK {
			break
		}
		text, err := io.ReadAll(page.Body)
		action := formAction.FindSubmatch(text)
		_ = page.Body.Close()
		if err != nil || action == nil {
			return nil, fmt.Errorf("no form: %v\n%s", err, text)
		}

		to, err := page.Request.URL.Parse(html.UnescapeString(string(action[1])))
		if err != nil {
			return nil, err
		}
		form := url.Values{"username": {user}, "password": {keycloakPassword}}
		if strings.HasPrefix(user, "remembered") {
			form.Set("rememberMe", "on")
		}
		if code := formCode.FindSubmatch(text); code != nil {
			form = url.Values{"code": {string(code[1])}, "accept": {"Yes"}}
		}
		if page, err = browser.PostForm(to.String(), form); err != nil {
			return nil, err
		}
	}
	return page, nil
}

// admin calls the admin API of the realm, and returns the answer.
func (r *keycloakRealm) admin(method, path, body string) string {
	r.Helper()
	if time.Since(r.adminSince) > 20*time.Second { // a token lives for a minute
		var granted struct {
			Token string `json:"access_token"`
		}
		client := &http.Client{Transport: r.transport}
		text := r.body(client.PostForm(keycloakURL+"/realms/master/protocol/openid-connect/token", url.Values{
			"grant_type": {"password"}, "client_id": {"admin-cli"}, "username": {"admin"}, "password": {keycloakPassword},
		}))
		if json.Unmarshal([]byte(text), &granted) != nil || granted.Token == "" {
			r.Fatalf("the administrator cannot log in: %s", text)
		}
		r.adminToken, r.adminSince = granted.Token, time.Now()
	}

	if r.name == "" {
		defer func() { r.adminSince = time.Time{} }() // the token lacks the roles for a new realm
	}
	return r.call(method, strings.TrimSuffix(keycloakURL+"/admin/realms/"+r.name, "/")+path, r.adminToken, body)
}

// call sends JSON with a bearer token, and returns the answer, which must be a success.
func (r *keycloakRealm) call(method, address, bearer, body string) string {
	r.Helper()
	req, err := http.NewRequestWithContext(r.Context(), method, address, strings.NewReader(body))
	if err != nil {
		r.Fatal(err)
	}
	req.Header = http.Header{"Authorization": {"Bearer " + bearer}, "Content-Type": {"application/json"}}
	if strings.Contains(address, "/scim/") {
		req.Header.Set("Content-Type", "application/scim+json")
	} else {
		req.Header.Set("Accept", "application/json")
	}

	res, err := (&http.Client{Transport: r.transport}).Do(req)
	text := r.body(res, err)
	if res.StatusCode >= 300 {
		r.Fatalf("%s %s: status %s, want a success: %s", method, address, res.Status, text)
	}
	return text
}
