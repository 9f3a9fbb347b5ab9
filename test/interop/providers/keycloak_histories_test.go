//go:build long && nightly

package providers_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

var keycloakSeed = flag.Uint64("keycloak.seed", 1, "the seed of the histories")

// subForms has a client for each form of sub, with its mapper. They lack the scope "basic", which has the usual one.
var subForms = map[string]string{
	"usual":    `"protocolMapper":"oidc-sub-mapper","config":{"access.token.claim":"true"}`,
	"pairwise": `"protocolMapper":"oidc-sha256-pairwise-sub-mapper","config":{"pairwiseSubAlgorithmSalt":"salt"}`,
	"named": `"protocolMapper":"oidc-usermodel-property-mapper",
		"config":{"user.attribute":"username","claim.name":"sub","access.token.claim":"true"}`,
	"none": `"protocolMapper":"oidc-sub-mapper","config":{"access.token.claim":"false"}`,
}

// The permitted differences between Keycloak's introspection and revokd, in the words of the guide, which gives the
// reason of each.
const (
	// Only revokd rejects these, and it must.
	beforeReset   = "from before an admin reset the password"
	beforeDisable = "from before the user was disabled and enabled again"
	// Only revokd may reject these.
	sameSecond = "from the second of an event"
	sharedID   = "whose `sid` has both an online and an offline session"
	exchanger  = "of a client that has exchanged tokens, when an access token is revoked"
	// Only Keycloak rejects these.
	accountConsole = "signs a device out in the account console"
)

// playHistories compares revokd with Keycloak's introspection after each burst of random steps.
func playHistories(r *keycloakRealm) {
	const users, bursts, steps = 24, 8, 6
	r.admin("PUT", "", `{"accessTokenLifespan":1500,"sslRequired":"none"}`)
	r.addClient("other", false)
	r.addSubForms()
	r.readingAgent()

	var all []*history
	for n := range uint64(users) {
		s := &scene{keycloakRealm: r, username: fmt.Sprint("user", n)}
		r.admin("POST", "/users", keycloakUser(s.username))
		s.user = r.id("/users?exact=true&username="+s.username, s.username)
		all = append(all, &history{scene: s, random: rand.New(rand.NewPCG(*keycloakSeed, n))})
	}

	counts := map[string]int{}
	for range bursts {
		for _, h := range all {
			for range steps {
				h.step()
			}
		}
		r.awaitEvents()
		for _, h := range all {
			h.compare(counts)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(counts)) {
		r.Logf("verdicts: %4d %s", counts[name], name)
	}
	for client := range subForms {
		if counts["both accept, sub "+client] == 0 || counts["both reject, sub "+client] == 0 {
			r.Errorf("the client %s lacks an accepted or a rejected token, want both to be compared", client)
		}
	}

	guide := r.read("docs/guide/identity-providers.md") + r.read("examples/providers/README.md")
	for _, difference := range []string{beforeReset, beforeDisable, sameSecond, sharedID, exchanger, accountConsole} {
		if !strings.Contains(guide, difference) {
			r.Errorf("the guide lacks %q", difference)
		}
	}
	status := r.status()
	if strings.Contains(status, "old_keycloak") != r.old() || !strings.Contains(status, " 0 not") {
		r.Errorf("status after the histories = %s, want \" 0 not\", and old_keycloak: %t", status, r.old())
	}
}

// addSubForms creates the clients of subForms. Each may exchange the tokens of the others.
func (r *keycloakRealm) addSubForms() {
	audiences := ""
	for name := range subForms {
		audiences += fmt.Sprintf(`,{"name":%q,"protocol":"openid-connect","protocolMapper":"oidc-audience-mapper",
			"config":{"included.client.audience":%[1]q,"access.token.claim":"true"}}`, name)
	}
	for name, mapper := range subForms {
		r.admin("POST", "/clients", fmt.Sprintf(`{"clientId":%q,"secret":%q,"redirectUris":[%q],
			"directAccessGrantsEnabled":true,"defaultClientScopes":["roles"],"optionalClientScopes":["offline_access"],
			"attributes":{"standard.token.exchange.enabled":"true",
				"standard.token.exchange.enableRefreshRequestedTokenType":"SAME_SESSION"},
			"protocolMappers":[{"name":"sub","protocol":"openid-connect",%s}%s]}`,
			name, shopSecret, r.callback(), mapper, audiences))
	}

	subs := map[string]bool{}
	for name := range subForms {
		subs[r.password(name, "bob", "").claims().Sub] = true
	}
	if len(subs) != len(subForms) || !subs[""] || !subs["bob"] || !subs[r.id("/users", "bob")] {
		r.Fatalf("the forms of sub are %v, want an empty one, the name, the id and a pairwise one", subs)
	}
}

// history is what happens to one user.
type history struct {
	*scene
	random   *rand.Rand
	log      []string
	issued   []*issuedToken
	ends     []ending
	disabled bool
}

type issuedToken struct {
	keycloakTokens
	keycloakClaims
	step     int
	offline  bool
	browser  *http.Client // nil if none was used
	differs  string       // a difference that an event has caused
	detached bool         // an event without a session has named its user and client
	settled  bool         // both Keycloak and revokd have rejected it
}

// ending is an event that ends the tokens of a session. It happened between the Unix times from and to. An empty
// session stands for all sessions, including later ones.
type ending struct {
	session  string
	from, to int64
}

func (h *history) note(words ...any) {
	h.log = append(h.log, fmt.Sprint(len(h.log), " ", time.Now().Format("05.000"), " ", fmt.Sprintln(words...)))
}

// step performs one random action for the user.
func (h *history) step() {
	client := slices.Sorted(maps.Keys(subForms))[h.random.IntN(len(subForms))]
	choice, pick := h.random.IntN(30), h.random.IntN(3)
	t := h.recentToken(pick)

	switch {
	case h.disabled:
		if h.disabled = pick != 0; !h.disabled {
			h.note("enable")
			onAnn("PUT", "", `{"enabled":true}`)(h.scene)
		}
	case t == nil || choice < 3:
		h.enter(client, nil)
	case choice < 7:
		h.enter(client, t.browser)
	case choice < 10:
		if t.Refresh != "" {
			h.note("renew", t.step)
			h.add(h.grant(t.Azp, "grant_type", "refresh_token", "refresh_token", t.Refresh), t.browser, t.offline)
		}
	case choice < 17:
		kind := []string{"access_token", "access_token", "refresh_token"}[pick]
		h.note("exchange", t.step, "at", client, "for", kind)
		const urn = "urn:ietf:params:oauth:"
		h.add(h.grant(client, "grant_type", urn+"grant-type:token-exchange", "subject_token", t.Access,
			"subject_token_type", urn+"token-type:access_token", "requested_token_type", urn+"token-type:"+kind),
			t.browser, t.offline)
	case choice < 25:
		h.endSession(t)
	default:
		h.endUser(client)
	}
}

// recentToken returns one of the latest tokens that Keycloak accepts, or nil.
func (h *history) recentToken(skip int) (found *issuedToken) {
	for _, t := range slices.Backward(h.issued[max(0, len(h.issued)-4):]) {
		if skip >= 0 && !t.settled && h.active(t.keycloakTokens) {
			found, skip = t, skip-1
		}
	}
	return found
}

// enter logs in with a browser that may have a session. Without one it takes a new browser, or the password grant.
func (h *history) enter(client string, browser *http.Client) {
	scope := []string{"", "", "", "offline_access"}[h.random.IntN(4)]
	if browser == nil && h.random.IntN(2) == 0 {
		h.note("password grant", client, scope)
		h.add(h.password(client, h.username, scope), nil, scope != "")
		return
	}

	h.note("login", client, scope)
	if browser == nil {
		browser = h.newBrowser()
	}
	address := strings.Replace(h.authorize(client), "scope=openid", "scope=openid+"+scope, 1)
	h.add(h.exchange(client, h.login(browser, address, h.username)), browser, scope != "")
}

func (h *history) add(t keycloakTokens, browser *http.Client, offline bool) {
	if t.Access == "" { // Keycloak has refused
		return
	}
	step := len(h.log) - 1
	h.log[step] += fmt.Sprintf("    session %s, id %.6s\n", t.claims().Sid, t.claims().JTI)
	h.issued = append(h.issued,
		&issuedToken{keycloakTokens: t, keycloakClaims: t.claims(), step: step, offline: offline, browser: browser})
}

func (h *history) endSession(t *issuedToken) {
	from := time.Now().Unix()
	switch choice := h.random.IntN(10); {
	case choice < 6 && t.Refresh != "":
		h.note("revoke the refresh token of", t.step)
		h.form("revoke", t.Azp, "token", t.Refresh)
	case choice < 7 && t.Refresh != "":
		h.note("log out", t.step)
		h.form("logout", t.Azp, "refresh_token", t.Refresh)
	case choice == 8:
		h.note("an admin ends the session of", t.step)
		h.admin("DELETE", fmt.Sprint("/sessions/", t.Sid, "?isOffline=", t.offline), "")
	case choice == 9:
		h.note("the account console ends the session of", t.step)
		h.account("/sessions/" + t.Sid)
		for _, same := range h.issued {
			if h.old() && same.Sid == t.Sid && same.differs == "" {
				same.differs = accountConsole
			}
		}
	default:
		h.note("revoke the access token of", t.step)
		h.form("revoke", t.Azp, "token", t.Access)
		h.noteDetached(from)
	}
	h.ends = append(h.ends, ending{t.Sid, from, time.Now().Unix()})
}

// noteDetached marks the tokens of the clients that the revocation of an access token has removed from its session.
func (h *history) noteDetached(from int64) {
	var events []struct{ Details map[string]string }
	h.decode(h.admin("GET", "/events?max=1&type=REVOKE_GRANT&user="+h.user, ""), &events)
	clients := strings.Split(events[0].Details["token_exchange_revoked_clients"], ",")
	for _, t := range h.issued {
		t.detached = t.detached || slices.Contains(clients, t.Azp)
		if clients[0] != "" {
			h.ends = append(h.ends, ending{t.Sid, from, time.Now().Unix()})
		}
	}
}

func (h *history) endUser(client string) {
	from, differs := time.Now().Unix(), ""
	switch h.random.IntN(5) {
	case 0:
		h.note("an admin signs the user out")
		onAnn("POST", "/logout", "")(h.scene)
	case 1:
		h.note("disable")
		onAnn("PUT", "", `{"enabled":false}`)(h.scene)
		h.disabled, differs = true, beforeDisable
		h.ends = append(h.ends, ending{"", from, time.Now().Unix()})
	case 2:
		h.note("the user changes the password and signs out others")
		h.client, h.browser = client, h.newBrowser()
		h.action("UPDATE_PASSWORD", url.Values{
			"password-new": {keycloakPassword}, "password-confirm": {keycloakPassword}, "logout-sessions": {"on"},
		})
	default:
		h.note("an admin resets the password")
		onAnn("PUT", "/reset-password", newPassword)(h.scene)
		differs = beforeReset
	}

	for _, t := range h.issued {
		h.ends = append(h.ends, ending{t.Sid, from, time.Now().Unix()})
		if differs != "" {
			t.differs = differs
		}
	}
	if !h.disabled {
		h.enter(client, nil)
	}
}

// compare asks Keycloak and revokd about each token, and counts the outcomes.
func (h *history) compare(counts map[string]int) {
	var wrong []string
	for _, t := range h.issued {
		accepted := h.accepts(t.keycloakTokens)
		if t.settled && !accepted {
			continue
		}

		active := h.active(t.keycloakTokens)
		outcome := h.outcome(t, active, accepted)
		if outcome == "" {
			outcome = "wrong"
			wrong = append(wrong, fmt.Sprintf("token %d: Keycloak accepts: %t, revokd: %t", t.step, active, accepted))
		}
		counts[outcome]++
		t.settled = !active && !accepted
	}
	if wrong != nil {
		h.Errorf("seed %d, %s: %q\n%s", *keycloakSeed, h.username, wrong, strings.Join(h.log, ""))
	}
}

// outcome names the agreement or the permitted difference between two verdicts. It is empty if there is neither.
func (h *history) outcome(t *issuedToken, active, accepted bool) string {
	mustReject := t.differs == beforeReset || t.differs == beforeDisable
	ofSession := func(e ending) bool { return e.session == t.Sid }
	inSecond := func(e ending) bool { return (e.session == "" || ofSession(e)) && e.from <= t.IAT && t.IAT <= e.to }
	otherKind := func(o *issuedToken) bool { return o.Sid == t.Sid && o.offline != t.offline }

	switch {
	case accepted && (mustReject || t.settled):
	case accepted && active:
		return "both accept, sub " + t.Azp
	case !accepted && !active:
		return "both reject, sub " + t.Azp
	case accepted, mustReject:
		return t.differs
	case slices.ContainsFunc(h.issued, otherKind) && slices.ContainsFunc(h.ends, ofSession):
		return sharedID
	case t.detached:
		return exchanger
	case slices.ContainsFunc(h.ends, inSecond):
		return sameSecond
	}
	return ""
}
