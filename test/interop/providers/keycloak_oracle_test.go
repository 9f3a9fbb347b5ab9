//go:build long && nightly

package providers_test

import (
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"html"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

var recordKeycloak = flag.String("keycloak.record", "",
	"write the events and verdicts to this file, as for internal/front/provider/testdata/keycloak.jsonl")

// way is an action in Keycloak that may end tokens. Afterwards revokd must reject exactly the tokens of a [scene] that
// Keycloak's introspection rejects, apart from the exceptions in its fields.
type way struct {
	name string
	do   func(s *scene)
	// stricter names the tokens that only revokd rejects. Their sessions can get new ones.
	stricter string
	// unreported is set if no event says which tokens Keycloak rejects. told is what the status says instead.
	unreported bool
	told       string
	harmless   bool // Keycloak rejects none of the tokens
}

const (
	annsTokens = "first sso second offline"
	allTokens  = annsTokens + " bob service"
)

func onAnn(method, path, body string) func(*scene) {
	return func(s *scene) { s.admin(method, "/users/"+s.user+path, body) }
}

func onClient(method, body string) func(*scene) {
	return func(s *scene) { s.admin(method, s.clientPath, s.fill(body)) }
}

func revokeAtKeycloak(name string, refresh bool) func(*scene) {
	return func(s *scene) {
		raw := s.tokens[name].Access
		if refresh {
			raw = s.tokens[name].Refresh
		}
		s.form("revoke", s.client, "token", raw)
	}
}

// ways do not affect each other, so one round tries them all.
var ways = []way{
	{name: "nothing", harmless: true, do: onAnn("PUT", "", `{"enabled":true}`)},
	{name: "an administrator ends a session", do: func(s *scene) {
		s.admin("DELETE", "/sessions/"+s.sid("first"), "")
	}},
	{name: "an administrator ends an offline session", do: func(s *scene) {
		s.admin("DELETE", "/sessions/"+s.sid("offline")+"?isOffline=true", "")
	}},
	{name: "an administrator ends all sessions", do: onAnn("POST", "/logout", "")},
	{name: "an administrator withdraws a consent", do: func(s *scene) {
		onAnn("DELETE", "/consents/"+s.client, "")(s)
	}},
	{name: "a user is disabled", do: onAnn("PUT", "", `{"enabled":false}`)},
	{name: "a user is deleted", do: onAnn("DELETE", "", "")},
	{name: "a user is disabled, with a trailing slash", do: onAnn("PUT", "/", `{"enabled":false}`)},
	{name: "a user is deleted, with a trailing slash", do: onAnn("DELETE", "/", "")},
	{name: "a user is signed out, with a trailing slash", do: onAnn("POST", "/logout/", "")},
	{name: "a consent is withdrawn, with a trailing slash", do: func(s *scene) {
		onAnn("DELETE", "/consents/"+s.client+"/", "")(s)
	}},
	{name: "SCIM deletes a user, with a trailing slash", do: func(s *scene) {
		s.user += "/"
		s.scim("DELETE", "")
	}},
	{
		name: "a password is reset", harmless: true, stricter: annsTokens,
		do: onAnn("PUT", "/reset-password", newPassword),
	},
	{name: "a password in an update", harmless: true, do: onAnn("PUT", "", `{"credentials":[`+newPassword+`]}`)},
	{name: "a first password", harmless: true, do: (*scene).signUp},
	{name: "a second password", harmless: true, stricter: "new", do: func(s *scene) {
		s.signUp()
		s.admin("PUT", "/users/"+s.tokens["new"].claims().Sub+"/reset-password", newPassword)
	}},
	{name: "the default role is removed", stricter: "first sso second", do: func(s *scene) {
		onAnn("DELETE", "/role-mappings/realm", "["+s.admin("GET", "/roles/default-roles-"+s.name, "")+"]")(s)
	}},
	{name: "the admin console removes the default role", stricter: "first sso second", do: func(s *scene) {
		s.unassign("users/"+s.user, "default-roles-"+s.name)
	}},
	{name: "another role is removed", harmless: true, stricter: "offline", do: func(s *scene) {
		role := "[" + s.admin("GET", "/roles/uma_authorization", "") + "]"
		onAnn("POST", "/role-mappings/realm", role)(s)
		onAnn("DELETE", "/role-mappings/realm", role)(s)
	}},
	{name: "a user leaves a group that inherits offline_access", do: (*scene).leaveGroup},
	{name: "a member leaves an organization", harmless: true, stricter: annsTokens, do: func(s *scene) {
		s.admin("POST", "/organizations", `{"name":"acme","domains":[{"name":"acme.example"}]}`)
		members := "/organizations/" + s.id("/organizations", "acme") + "/members"
		s.admin("POST", members, s.user)
		s.admin("DELETE", members+"/"+s.user, "")
	}},
	{name: "SCIM disables a user", do: func(s *scene) {
		s.scim("PATCH", `{"schemas":["urn:ietf:params:scim:api:messages:2.0:PatchOp"],
			"Operations":[{"op":"replace","path":"active","value":false}]}`)
	}},
	{name: "SCIM deletes a user", do: func(s *scene) { s.scim("DELETE", "") }},
	{name: "an import replaces a user", do: func(s *scene) {
		s.admin("POST", "/partialImport", `{"ifResourceExists":"OVERWRITE","users":[`+keycloakUser(s.username)+`]}`)
	}},
	{name: "an import replaces a client", do: func(s *scene) {
		s.admin("POST", "/partialImport", s.fill(`{"ifResourceExists":"OVERWRITE","clients":[{"clientId":"CLIENT"}]}`))
	}},
	{
		name: "a client is changed", harmless: true,
		do: onClient("PUT", `{"clientId":"CLIENT","enabled":true,"notBefore":0}`),
	},
	{name: "a client is disabled", do: onClient("PUT", `{"enabled":false}`)},
	{name: "a client is deleted", do: onClient("DELETE", "")},
	{name: "a client is renamed", do: onClient("PUT", `{"clientId":"CLIENT-renamed"}`)},
	{name: "not-before of a client", do: onClient("PUT", `{"notBefore":NOW}`)},
	{name: "a service account is switched off", do: onClient("PUT", `{"serviceAccountsEnabled":false}`)},
	{name: "a client loses offline_access", told: "whose offline tokens", do: func(s *scene) {
		s.admin("DELETE", s.clientPath+"/optional-client-scopes/"+s.id("/client-scopes", "offline_access"), "")
	}},
	{name: "a client unregisters", do: func(s *scene) { s.register("DELETE", "") }},
	{name: "a client disables itself", do: func(s *scene) {
		s.register("PUT", `{"clientId":"CLIENT","enabled":false}`)
	}},

	{name: "a logout in the browser", do: func(s *scene) {
		s.body(s.browser.Get(s.endpoint("logout") + "?id_token_hint=" + s.tokens["first"].ID))
	}},
	{name: "a logout by refresh token", do: func(s *scene) {
		s.form("logout", s.client, "refresh_token", s.tokens["second"].Refresh)
	}},
	{name: "a logout by offline token", do: func(s *scene) {
		s.form("logout", s.client, "refresh_token", s.tokens["offline"].Refresh)
	}},
	{name: "a user signs a device out", do: func(s *scene) { s.account("/sessions/" + s.sid("second")) }},
	{name: "a user signs all devices out", do: func(s *scene) { s.account("/sessions") }},
	{name: "a user withdraws a consent", do: func(s *scene) { s.account("/applications/" + s.client + "/consent") }},
	{name: "a user changes the password and signs out others", do: func(s *scene) {
		s.action("UPDATE_PASSWORD",
			url.Values{"password-new": {"b"}, "password-confirm": {"b"}, "logout-sessions": {"on"}})
	}},
	{name: "a user changes the password and keeps the sessions", harmless: true, do: func(s *scene) {
		s.action("UPDATE_PASSWORD", url.Values{"password-new": {"b"}, "password-confirm": {"b"}})
	}},
	{name: "a user deletes the account", do: func(s *scene) { s.action("delete_account", nil) }},
	{name: "a user restarts a login", unreported: true, do: func(s *scene) {
		page := html.UnescapeString(s.body(s.browser.Get(s.authorize(s.client) + "&prompt=login")))
		link := regexp.MustCompile(`/realms/[^"']*/login-actions/restart[^"']*skip_logout=false`).FindString(page)
		s.body(s.browser.Get(keycloakURL + link))
	}},
	{name: "an access token is revoked", do: revokeAtKeycloak("first", false)},
	{name: "the token of a service account is revoked", do: revokeAtKeycloak("service", false)},
	{name: "a refresh token is revoked", do: revokeAtKeycloak("first", true)},
	{name: "an offline token is revoked", do: revokeAtKeycloak("offline", true)},

	{name: "a refresh token is used twice", do: func(s *scene) {
		for range 2 {
			s.form("token", s.client, "grant_type", "refresh_token", "refresh_token", s.tokens["first"].Refresh)
		}
	}},
	{name: "a code is used twice", do: func(s *scene) { s.exchange(s.client, s.code) }},
	{name: "another client uses a code again", stricter: "sso", do: func(s *scene) { s.exchange(shopID, s.code) }},
	{name: "a made-up code", harmless: true, do: func(s *scene) { s.exchange(s.client, "a."+s.sid("second")+".c") }},
}

// realmWays affect all scenes, so each has a round of its own.
var realmWays = []way{
	{name: "sign out all active sessions", do: func(s *scene) { s.admin("POST", "/logout-all", "") }},
	{name: "not-before of the realm", do: func(s *scene) { s.notBefore() }},
	{name: "an identity provider is deleted", told: "an identity provider", do: (*scene).deleteBroker},
	{name: "brute force detection disables a user", do: func(s *scene) {
		// It is on only here, because it also refuses a right password while it still works on the login before.
		s.admin("PUT", "", `{"bruteForceProtected":true,"permanentLockout":true,"maxTemporaryLockouts":0,
			"failureFactor":2,"quickLoginCheckMilliSeconds":0}`)
		s.until("the user is disabled", func() bool {
			s.form("token", s.client, "grant_type", "password", "username", s.username, "password", "wrong")
			return !s.active(s.tokens["first"])
		})
		s.admin("PUT", "", `{"bruteForceProtected":false}`)
	}},
	{name: "remember me is switched off", do: func(s *scene) {
		s.admin("PUT", "", `{"rememberMe":true}`)
		s.admin("POST", "/users", keycloakUser("remembered"))
		s.loginAs("remembered", "")
		s.admin("PUT", "", `{"rememberMe":false}`)
	}},
	{name: "a group with offline_access is deleted", unreported: true, told: "whose offline", do: func(s *scene) {
		s.joinGroup()
		s.admin("DELETE", "/groups/"+s.id("/groups", s.username), "")
	}},
	{name: "the signing key is deleted", told: "another component", do: func(s *scene) {
		s.admin("DELETE", "/components/"+s.id("/components", "rsa-generated"), "")
	}},
	{name: "the realm is disabled for a moment", harmless: true, stricter: allTokens, do: func(s *scene) {
		s.admin("PUT", "", `{"enabled":false}`)
		s.admin("PUT", "", `{"enabled":true}`)
	}},
	{name: "the default role loses offline_access", told: "whose offline", do: func(s *scene) {
		// This comes last, because later scenes would get no offline token.
		s.unassign("roles/"+s.id("/roles", "default-roles-"+s.name), "offline_access")
	}},
}

const newPassword = `{"type":"password","value":"` + keycloakPassword + `"}`

// compareWithKeycloak tries all ways, and asks both Keycloak and revokd about every token.
func compareWithKeycloak(r *keycloakRealm) {
	r.admin("PUT", "", `{"scimApiEnabled":true,"organizationsEnabled":true,"revokeRefreshToken":true,
		"accessTokenLifespan":1500,"sslRequired":"none"}`)
	r.admin("PUT", "/authentication/required-actions/delete_account",
		`{"alias":"delete_account","name":"Delete Account","providerId":"delete_account","enabled":true}`)
	r.addClient("other", false)
	r.admin("POST", "/partialImport", fmt.Sprintf(`{"clients":[{"clientId":"scim","secret":%q,
		"serviceAccountsEnabled":true,"protocolMappers":[{"name":"aud","protocol":"openid-connect",
		"protocolMapper":"oidc-audience-mapper",
		"config":{"included.custom.audience":%q,"access.token.claim":"true"}}]}],
		"users":[{"username":"service-account-scim","enabled":true,"serviceAccountClientId":"scim",
		"clientRoles":{"realm-management":["manage-users"]}}],"ifResourceExists":"OVERWRITE"}`,
		shopSecret, r.issuer+"/scim/v2"))
	r.readingAgent()

	record := r.round(0, ways)
	for n := range realmWays {
		record = append(record, r.round(len(ways)+n, realmWays[n:n+1])...)
	}
	if *recordKeycloak != "" && !r.Failed() {
		if err := os.WriteFile(*recordKeycloak, record, 0o644); err != nil {
			r.Fatal(err)
		}
	}
}

// round tries some ways. It returns their events and verdicts as lines of JSON, and an empty line.
func (r *keycloakRealm) round(first int, list []way) (record []byte) {
	r.awaitEvents() // which also outlasts the cutoff of the round before
	line := func(v any) {
		b, _ := json.Marshal(v)
		record = append(append(record, b...), '\n')
	}

	began := time.Now().UnixMilli()
	var scenes []*scene
	for n := range list {
		scenes = append(scenes, r.newScene(first+n))
	}
	issued := time.Now().Unix()
	// A not-before does not affect the tokens of its own second.
	r.until("the next second", func() bool { return time.Now().Unix() > issued })
	for n, w := range list {
		w.do(scenes[n])
	}

	// Record the events that the actions have caused.
	for _, path := range []string{"/admin-events", "/events"} {
		var events []map[string]any
		r.decode(r.admin("GET", fmt.Sprint(path, "?max=10000&dateFrom=", began), ""), &events)
		for _, e := range events {
			if shorten(e) {
				line(e)
			}
		}
	}

	// Compare the verdicts.
	r.awaitEvents()
	for n, w := range list {
		var rejected []string
		for _, name := range strings.Fields(allTokens + " new") {
			t, ok := scenes[n].tokens[name]
			if !ok {
				continue
			}
			active := r.active(t)
			if !active {
				rejected = append(rejected, name)
			}
			want := w.unreported || active && !slices.Contains(strings.Fields(w.stricter), name)
			if len(list) == 1 { // keys are fetched in the background
				r.until(w.name+": "+name, func() bool { return r.accepts(t) == want })
			}
			if r.accepts(t) != want {
				r.Errorf("%s: token %s: Keycloak calls it active: %t, revokd: %t", w.name, name, active, !want)
			}
			if !strings.Contains(w.name, "signing key") { // that ends tokens without a revocation
				line(map[string]any{"way": w.name, "token": t.claims(), "revoked": !want})
			}
		}

		if (len(rejected) == 0) != w.harmless {
			r.Errorf("%s: Keycloak rejects %v; want none: %t", w.name, rejected, w.harmless)
		}
		if status := r.status(); !strings.Contains(status, w.told) {
			r.Errorf("%s: the status does not say %q: %s", w.name, w.told, status)
		}
		r.Logf("%s: Keycloak rejects %v", w.name, rejected)
	}
	return append(record, '\n')
}

// shorten removes the bulk of an event, and reports whether it is worth recording.
func shorten(e map[string]any) bool {
	details, _ := e["details"].(map[string]any)
	name, _ := details["username"].(string)
	if e["type"] == "LOGIN" && (strings.HasPrefix(name, "ann") || name == "bob") &&
		details["refresh_token_type"] != "Offline" {
		return false
	}

	delete(e, "realmId")
	delete(e, "authDetails")
	delete(e, "ipAddress")
	if slices.Contains([]any{"LOGIN", "CLIENT_LOGIN", "CODE_TO_TOKEN"}, e["type"]) {
		maps.DeleteFunc(details, func(key string, _ any) bool {
			return !slices.Contains([]string{"refresh_token_type", "identity_provider", "remember_me"}, key)
		})
	}
	if e["operationType"] == "CREATE" && e["resourceType"] != "CLIENT" {
		delete(e, "representation")
	}
	if path, _ := e["resourcePath"].(string); strings.HasSuffix(path, "/registration-access-token") {
		delete(e, "representation") // it has a token
	}
	return e["type"] != "GRANT_CONSENT"
}

// awaitEvents waits until the node has applied all events so far. It applies the newest first, so one probe is not
// enough. The probe is an event that waits for the end of its second, as others may.
func (r *keycloakRealm) awaitEvents() {
	for range 2 {
		var t keycloakTokens
		r.until("ann gets in", func() bool { t = r.password("other", "ann", ""); return r.accepts(t) })
		r.admin("POST", "/users/"+t.claims().Sub+"/logout", "")
		r.until("ann's logout is read", func() bool { return !r.accepts(t) })
	}
}

// scene is a client and a user of its own for one way. Their tokens are
//
//	first    of the user for the client, from a browser and with consent
//	sso      of the same session for another client
//	second   of another session of the user for the client
//	offline  likewise, of an offline session
//	bob      of another user for the client
//	service  of the client's service account
//	new      of a user that the way creates, if it does
type scene struct {
	*keycloakRealm
	client, username, user string
	clientPath             string // in the admin API
	browser                *http.Client
	code                   string // for which the first token was issued
	tokens                 map[string]keycloakTokens
}

// addClient creates a client. Its id must be unique among all realms.
func (r *keycloakRealm) addClient(name string, consent bool) (path string) {
	id := r.name + "-" + name
	r.admin("POST", "/clients", fmt.Sprintf(`{"id":%q,"clientId":%q,"secret":%q,"redirectUris":[%q],`+
		`"consentRequired":%t,"directAccessGrantsEnabled":true,"serviceAccountsEnabled":true,`+
		`"attributes":{"allow.token.introspection.without.audience.check":"true"}}`,
		id, name, shopSecret, r.callback(), consent))
	return "/clients/" + id
}

func (r *keycloakRealm) newScene(n int) *scene {
	s := &scene{keycloakRealm: r, client: fmt.Sprint("app", n), username: fmt.Sprint("ann", n)}
	s.clientPath = r.addClient(s.client, true)
	r.admin("POST", "/partialImport", fmt.Sprintf(
		`{"users":[{"realmRoles":["default-roles-%s"],"clientRoles":{"account":["delete-account"]},%s]}`,
		r.name, keycloakUser(s.username)[1:]))

	s.browser = r.newBrowser()
	s.code = s.login(s.browser, s.authorize(s.client), s.username)
	s.tokens = map[string]keycloakTokens{"first": s.exchange(s.client, s.code)}
	s.tokens["sso"] = s.exchange("other", s.login(s.browser, s.authorize("other"), s.username))
	onClient("PUT", `{"consentRequired":false}`)(s) // which the password grant needs
	s.tokens["second"] = r.password(s.client, s.username, "")
	s.tokens["offline"] = r.password(s.client, s.username, "offline_access")
	s.tokens["bob"] = r.password(s.client, "bob", "")
	s.tokens["service"] = r.grant(s.client, "grant_type", "client_credentials")

	for name, t := range s.tokens {
		if !r.active(t) || !r.accepts(t) {
			r.Fatalf("scene %d: the token %s is not active to begin with", n, name)
		}
	}
	s.user = s.tokens["first"].claims().Sub
	return s
}

// newBrowser returns a browser that stops where Keycloak sends it back to the application.
func (r *keycloakRealm) newBrowser() *http.Client {
	jar, _ := cookiejar.New(nil)
	stop := func(to *http.Request, _ []*http.Request) error {
		if !strings.HasPrefix(to.URL.String(), keycloakURL) {
			return http.ErrUseLastResponse
		}
		return nil
	}
	return &http.Client{Transport: r.transport, Jar: jar, CheckRedirect: stop}
}

func (s *scene) fill(text string) string {
	return strings.NewReplacer("CLIENT", s.client, "NOW", fmt.Sprint(time.Now().Unix())).Replace(text)
}

func (s *scene) sid(token string) string { return s.tokens[token].claims().Sid }

func (s *scene) authorize(client string) string {
	return s.endpoint("auth") + "?response_type=code&scope=openid&client_id=" + client + "&redirect_uri=" + s.callback()
}

// login returns an authorization code.
func (s *scene) login(browser *http.Client, address, user string) string {
	page, err := browser.Get(address)
	if err == nil {
		page, err = enterKeycloak(browser, page, user)
	}
	text := s.body(page, err)
	to, err := page.Location()
	if err != nil {
		s.Fatalf("no code: %s", text)
	}
	return to.Query().Get("code")
}

func (s *scene) exchange(client, code string) keycloakTokens {
	return s.grant(client, "grant_type", "authorization_code", "code", code, "redirect_uri", s.callback())
}

// action fills in the forms of an action that an application starts. Keycloak may ask for the password first.
func (s *scene) action(name string, form url.Values) {
	page := s.body(s.browser.Get(s.authorize(s.client) + "&kc_action=" + name))
	for range 3 {
		to := formAction.FindStringSubmatch(page)
		if to == nil {
			return
		}
		values := form
		if strings.Contains(to[1], "login-actions/authenticate") {
			values = url.Values{"username": {s.username}, "password": {keycloakPassword}}
		}
		page = s.body(s.browser.PostForm(html.UnescapeString(to[1]), values))
	}
	s.Fatalf("%s does not end: %s", name, page)
}

// account deletes something in the account console, from a session of its own.
func (s *scene) account(path string) {
	s.call("DELETE", s.issuer+"/account"+path, s.password("other", s.username, "").Access, "")
}

func (s *scene) scim(method, body string) {
	s.call(method, s.issuer+"/scim/v2/Users/"+s.user, s.grant("scim", "grant_type", "client_credentials").Access, body)
}

// register calls the API for client registration.
func (s *scene) register(method, body string) {
	var client struct{ RegistrationAccessToken string }
	s.decode(s.admin("POST", s.clientPath+"/registration-access-token", ""), &client)
	if method == "PUT" { // without this, policies for registered clients refuse the change
		s.admin("PUT", s.clientPath, `{"fullScopeAllowed":false}`)
	}
	s.call(method, s.issuer+"/clients-registrations/default/"+s.client, client.RegistrationAccessToken, s.fill(body))
}

// signUp creates a user, as a backend does. Then it sets the password, removes the default role and logs in, all within
// one second.
func (s *scene) signUp() {
	name := "new-" + s.username
	s.admin("POST", "/users", strings.Replace(keycloakUser(name), newPassword, "", 1))
	user := s.id("/users?username="+name, name)
	began := time.Now().Unix()
	s.until("the start of a second", func() bool { return time.Now().Unix() > began })
	s.admin("PUT", "/users/"+user+"/reset-password", newPassword)
	s.admin("DELETE", "/users/"+user+"/role-mappings/realm", "["+s.admin("GET", "/roles/default-roles-"+s.name, "")+"]")
	s.keep(s.password(s.client, name, ""))
}

// keep adds the token "new" to the scene.
func (s *scene) keep(t keycloakTokens) {
	if !s.active(t) {
		s.Fatalf("%s: the new token is not active to begin with", s.client)
	}
	s.tokens["new"] = t
}

// loginAs gets the new token in another browser.
func (s *scene) loginAs(user, query string) {
	s.keep(s.exchange(s.client, s.login(s.newBrowser(), s.authorize(s.client)+query, user)))
}

// unassign removes a role as the admin console does.
func (s *scene) unassign(from, role string) {
	s.admin("POST", "/ui-ext/role-mapping-delete/"+from, fmt.Sprintf(`[{"roleId":%q}]`, s.id("/roles", role)))
}

// joinGroup gets the new token for a user who has offline_access only through the parent of a group.
func (s *scene) joinGroup() {
	s.admin("POST", "/partialImport", fmt.Sprintf(`{"groups":[{"name":%q,"path":"/%[1]s",
		"realmRoles":["offline_access"],"subGroups":[{"name":"team"}]}]}`, s.username))
	s.admin("POST", "/partialImport", fmt.Sprintf(
		`{"users":[{"groups":["/%s/team"],%s]}`, s.username, keycloakUser("member-" + s.username)[1:]))
	s.keep(s.password(s.client, "member-"+s.username, "offline_access"))
}

func (s *scene) leaveGroup() {
	s.joinGroup()
	groups := "/users/" + s.tokens["new"].claims().Sub + "/groups"
	s.admin("DELETE", groups+"/"+s.id(groups, "team"), "")
}

// deleteBroker gets the new token through another realm, and deletes the identity provider that stands for that realm.
func (s *scene) deleteBroker() {
	up := s.name + "-up"
	(&keycloakRealm{shop: s.shop}).admin("POST", "", fmt.Sprintf(`{"realm":%q,"enabled":true,"users":[%s],
		"clients":[{"clientId":"broker","secret":%q,"redirectUris":["%s/*"]}]}`,
		up, keycloakUser("guest"), shopSecret, s.issuer))
	endpoints := "/realms/" + up + "/protocol/openid-connect/"
	s.admin("POST", "/identity-provider/instances", fmt.Sprintf(`{"alias":"up","providerId":"oidc","enabled":true,
		"config":{"authorizationUrl":%q,"tokenUrl":%q,"clientId":"broker","clientSecret":%q,
		"clientAuthMethod":"client_secret_post","disableUserInfo":"true"}}`,
		keycloakURL+endpoints+"auth", s.proxy.String()+endpoints+"token", shopSecret))
	s.loginAs("guest", "&kc_idp_hint=up")
	s.admin("DELETE", "/identity-provider/instances/up", "")
}

// id returns the id of the entry with a name in a list of the admin API.
func (r *keycloakRealm) id(path, name string) string {
	var list []struct{ ID, Name, Username string }
	r.decode(r.admin("GET", path, ""), &list)
	for _, e := range list {
		if e.Name+e.Username == name {
			return e.ID
		}
	}
	r.Fatalf("%s has no %s", path, name)
	return ""
}

type keycloakTokens struct {
	Access  string `json:"access_token"`
	Refresh string `json:"refresh_token"`
	ID      string `json:"id_token"`
}

type keycloakClaims struct {
	Sub      string `json:"sub"`
	Sid      string `json:"sid,omitempty"`
	Azp      string `json:"azp"`
	JTI      string `json:"jti"`
	Username string `json:"preferred_username"`
	IAT      int64  `json:"iat"`
}

func (t keycloakTokens) claims() (c keycloakClaims) {
	if parts := strings.Split(t.Access, "."); len(parts) == 3 {
		payload, _ := base64.RawURLEncoding.DecodeString(parts[1])
		_ = json.Unmarshal(payload, &c)
	}
	return c
}

func (r *keycloakRealm) endpoint(name string) string {
	return r.issuer + "/protocol/openid-connect/" + name
}

// form posts pairs of names and values to an OpenID Connect endpoint as a client.
func (r *keycloakRealm) form(endpoint, client string, pairs ...string) string {
	form := url.Values{"client_id": {client}, "client_secret": {shopSecret}}
	for pair := range slices.Chunk(pairs, 2) {
		form.Set(pair[0], pair[1])
	}
	return r.body((&http.Client{Transport: r.transport}).PostForm(r.endpoint(endpoint), form))
}

func (r *keycloakRealm) grant(client string, pairs ...string) (t keycloakTokens) {
	r.decode(r.form("token", client, pairs...), &t)
	return t
}

func (r *keycloakRealm) password(client, user, scope string) keycloakTokens {
	return r.grant(client,
		"grant_type", "password", "username", user, "password", keycloakPassword, "scope", "openid "+scope)
}

// active is the verdict of Keycloak.
func (r *keycloakRealm) active(t keycloakTokens) bool {
	var answer struct{ Active *bool }
	text := r.form("token/introspect", "other", "token", t.Access)
	r.decode(text, &answer)
	if answer.Active == nil {
		r.Fatalf("introspection = %s, want the field active", text)
	}
	return *answer.Active
}

// accepts is the verdict of revokd.
func (r *keycloakRealm) accepts(t keycloakTokens) bool {
	req, err := http.NewRequestWithContext(r.Context(), "GET", "http://"+r.node+"/gateway/require", nil)
	if err != nil {
		r.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+t.Access)
	res, err := http.DefaultClient.Do(req)
	r.body(res, err)
	return res.StatusCode == http.StatusOK
}

func (r *keycloakRealm) decode(text string, into any) {
	r.Helper()
	if err := json.Unmarshal([]byte(text), into); err != nil {
		r.Fatalf("decoding %s: %v", text, err)
	}
}
