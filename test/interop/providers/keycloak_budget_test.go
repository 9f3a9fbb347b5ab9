//go:build long && nightly

package providers_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// cost is what events have cost so far. Queries are those beyond the regular polls.
type cost struct{ queries, records, auditLines int }

func (c cost) minus(o cost) cost {
	return cost{c.queries - o.queries, c.records - o.records, c.auditLines - o.auditLines}
}

func (c cost) exceeds(limit cost, events int) bool {
	return c.queries > events*limit.queries || c.records > events*limit.records ||
		c.auditLines > events*limit.auditLines
}

// budget is the most that an event may cost.
type budget struct {
	name  string
	do    func(s *scene)
	limit cost
}

// budgets has the budget of each event. Its user has logged in once a day for a year, and has an online session and an
// offline one from a year ago. Yesterday's session may have a valid token too. The cutoff for a user takes four
// records, that for each of these three sessions two, and the issuer needs one.
var budgets = []budget{
	{"a logout", func(s *scene) {
		s.form("logout", "pairwise", "refresh_token", s.tokens["online"].Refresh)
	}, cost{0, 2, 1}},
	{"a revoked refresh token", revokeOnline, cost{1, 5, 2}}, // three records for its client, and two for its session
	{"a disabled user", onAnn("PUT", "", `{"enabled":false}`), cost{1, 11, 4}},
	{"a deleted user", onAnn("DELETE", "", ""), cost{1, 11, 4}},
	{"a sign-out", onAnn("POST", "/logout", ""), cost{2, 11, 5}},
}

func revokeOnline(s *scene) { s.form("revoke", "pairwise", "token", s.tokens["online"].Refresh) }

// longHistory is a realm with a year of saved events, and a node that reads it.
type longHistory struct {
	*keycloakRealm
	database []string // the variables for psql
	queries  atomic.Int64
	users    int
}

// checkBudget compares revokd with Keycloak's introspection in a realm with a long history, and limits what each event
// costs. Then it measures how long logouts take while searches lack their index.
func checkBudget(r *keycloakRealm, database []string) {
	h := &longHistory{keycloakRealm: r, database: database}
	r.admin("PUT", "", `{"accessTokenLifespan":1500,"sslRequired":"none"}`)
	r.addClient("other", false)
	r.addSubForms()
	h.countQueries()
	node := r.readingAgent()

	began := h.settledCost()
	for _, b := range budgets {
		h.checkCost(b)
	}

	// A restarted node reads the events again, but has nothing to add.
	before := h.settledCost()
	node.Kill()
	node = r.readingAgent()
	spent := h.settledCost().minus(before)
	r.Logf("budget: a restart: %+v", spent)
	if limit := (cost{queries: before.minus(began).queries}); spent.exceeds(limit, 1) {
		r.Errorf("a restart has cost %+v, want at most %+v", spent, limit)
	}

	node.Kill()
	r.sparing = true
	r.readingAgent()
	h.checkCost(budget{"a revoked refresh token with spare_unsaved_logins", revokeOnline, cost{1, 3, 1}})

	h.withoutIndex()
}

// checkCost causes the event of b for some new users, and checks the verdicts on their tokens and what it has cost.
func (h *longHistory) checkCost(b budget) {
	const usersPerEvent = 5
	var scenes []*scene
	for range usersPerEvent {
		scenes = append(scenes, h.newUser())
	}

	before := h.settledCost()
	for _, s := range scenes {
		b.do(s)
	}
	for _, s := range scenes {
		for name, t := range s.tokens {
			active := h.active(t)
			h.until(b.name+": the verdicts agree on "+name, func() bool { return h.accepts(t) == active })
		}
	}

	spent := h.settledCost().minus(before)
	h.Logf("budget: %s, %d times: %+v", b.name, usersPerEvent, spent)
	if spent.exceeds(b.limit, usersPerEvent) || spent.records == 0 || spent.auditLines == 0 {
		h.Errorf("%s, %d times, has cost %+v, want at most %+v each", b.name, usersPerEvent, spent, b.limit)
	}
}

// withoutIndex logs how long logouts take while the searches for disabled users must read millions of rows.
func (h *longHistory) withoutIndex() {
	h.sql(`DROP INDEX idx_event_entity_user_id_type`)
	h.sql(`INSERT INTO event_entity (id, realm_id, event_time, type, client_id, user_id, session_id, details_json)
		SELECT gen_random_uuid(), realm_id, event_time - 2 * 86400000 - n * 7919 % 2000000 * 15000,
			CASE n % 10 WHEN 0 THEN 'LOGOUT' ELSE type END, client_id,
			md5((n % 50000)::text), gen_random_uuid(), repeat('-', 250)
		FROM generate_series(1, 2000000::bigint) n,
			(SELECT * FROM event_entity WHERE type = 'LOGIN' ORDER BY event_time DESC LIMIT 1) latest`)
	h.sql(`ANALYZE event_entity`)

	var disabled []keycloakTokens
	var took []time.Duration
	for range 5 {
		for range 4 {
			name := h.createUser()
			disabled = append(disabled, h.password("pairwise", name, ""))
			h.admin("PUT", "/users/"+h.id("/users?exact=true&username="+name, name), `{"enabled":false}`)
		}

		t := h.password("usual", "bob", "")
		h.form("logout", "usual", "refresh_token", t.Refresh)
		loggedOut := time.Now()
		h.until("bob's logout is read", func() bool { return !h.accepts(t) })
		took = append(took, time.Since(loggedOut).Round(100*time.Millisecond))
	}
	h.Logf("budget: among 2 million events without the index, logouts took %v", took)

	guide := h.read("docs/guide/identity-providers.md")
	h.sql(regexp.MustCompile(`CREATE INDEX [^;]+`).FindString(guide))
	h.sql(`SELECT 'idx_event_entity_user_id_type'::regclass`)
	h.until("the disabled users' tokens are rejected", func() bool { return !slices.ContainsFunc(disabled, h.accepts) })
}

// countQueries makes the next node reach Keycloak through a proxy that counts its searches.
func (h *longHistory) countQueries() {
	forward := &httputil.ReverseProxy{Transport: h.transport, Rewrite: func(r *httputil.ProxyRequest) {
		q := r.In.URL.Query()
		if strings.HasSuffix(r.In.URL.Path, "/events") && !q.Has("first") && !q.Has("dateFrom") {
			h.queries.Add(1)
		}
	}}
	server := httptest.NewServer(forward)
	h.Cleanup(server.Close)
	h.proxy = &url.URL{Scheme: "http", Host: server.Listener.Addr().String()}
}

func (h *longHistory) createUser() (name string) {
	h.users++
	name = fmt.Sprint("user", h.users)
	h.admin("POST", "/users", keycloakUser(name))
	return name
}

// newUser returns a user as described at budgets. The tokens have a pairwise sub, so only their session revokes them.
func (h *longHistory) newUser() *scene {
	s := &scene{keycloakRealm: h.keycloakRealm, username: h.createUser()}
	s.user = h.id("/users?exact=true&username="+s.username, s.username)
	s.tokens = map[string]keycloakTokens{"offline": h.password("pairwise", s.username, "offline_access")}
	h.sql(`UPDATE event_entity SET event_time = event_time - 366 * 86400000::bigint WHERE user_id = '` + s.user + `'`)

	// Copy the events of a real login to each earlier day.
	code := s.login(h.newBrowser(), s.authorize("pairwise"), s.username)
	s.tokens["online"] = s.exchange("pairwise", code)
	h.sql(`INSERT INTO event_entity
			(id, realm_id, event_time, type, client_id, user_id, session_id, details_json, details_json_long_value)
		SELECT gen_random_uuid(), realm_id, event_time - day * 86400000, type, client_id, user_id,
			md5(session_id || day), details_json, details_json_long_value
		FROM generate_series(1, 365::bigint) day, event_entity WHERE session_id = '` + s.sid("online") + `'`)
	return s
}

func (h *longHistory) sql(statement string) {
	h.Helper()
	cmd := exec.Command("psql", "-c", statement)
	cmd.Env = append(os.Environ(), h.database...)
	if out, err := cmd.CombinedOutput(); err != nil {
		h.Fatalf("psql -c %q: %v: %s", statement, err, out)
	}
}

// settledCost returns the cost so far, once it has not changed for two polls.
func (h *longHistory) settledCost() (c cost) {
	since := time.Now()
	h.until("the node is idle", func() bool {
		if now := h.cost(); now != c {
			c, since = now, time.Now()
		}
		return time.Since(since) > 5*time.Second
	})
	return c
}

var recordsMetric = regexp.MustCompile(`(?m)^revokd_records (\d+)$`)

func (h *longHistory) cost() cost {
	c := cost{queries: int(h.queries.Load())}
	c.records, _ = strconv.Atoi(recordsMetric.FindStringSubmatch(h.body(http.Get("http://" + h.node + "/metrics")))[1])

	files, _ := filepath.Glob(filepath.Join(h.home, "audit", "*.jsonl"))
	for _, name := range files {
		b, err := os.ReadFile(name)
		if err != nil {
			h.Fatal(err)
		}
		for line := range strings.Lines(string(b)) {
			// Leave out the summary of repeated writes, which the node adds once a minute.
			if strings.Contains(line, "keycloak-events") && !strings.Contains(line, `"count"`) {
				c.auditLines++
			}
		}
	}
	return c
}
