//go:build unix

package e2e_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/test/internal/harness"
)

// TestFronts sends the same tokens and the same writes through every front of the real program. Each cell compares
// the meaning of the answer, the new lines of the audit and the rise of the counters. The rows are in this file. A new
// front is one more value in checkFronts or writeFronts.
func TestFronts(t *testing.T) {
	t.Parallel()
	callers := newFrontCallers(t)
	// Each column has its own node, because a node answers "attempts" after ten wrong credentials.
	for _, f := range checkFronts {
		t.Run("check/"+f.name, func(t *testing.T) { t.Parallel(); f.run(t, startFrontNode(t, callers)) })
	}
	for _, f := range writeFronts {
		t.Run("write/"+f.name, func(t *testing.T) { t.Parallel(); f.run(t, startFrontNode(t, callers)) })
	}
	t.Run("sidecar", func(t *testing.T) { t.Parallel(); runOnSidecar(t, startFrontNode(t, callers)) })
}

// onSidecar has a column for each way that a request can take through a sidecar.
var onSidecar = []string{
	"JSON", "Explain", "gateway direct", "EXISTS", "introspection", "sync",
	"Revoke", "RevokeStream", "REVOKD.REVOKE", "OAuth", "Universal Logout",
}

// runOnSidecar sends columns through "revokd sidecar". Its callers show no credential, so they can share the node.
func runOnSidecar(t *testing.T, n *frontNode) {
	n.sidecars = map[string]sidecar{"writer": n.startSidecar(t, "writer"), "narrow": n.startSidecar(t, "narrow")}
	n.replicaURL = n.sidecars["writer"].URL
	for i, f := range checkFronts {
		n.column = fmt.Sprint("c", i, "-")
		if slices.Contains(onSidecar, f.name) {
			t.Run("check/"+f.name, func(t *testing.T) { f.run(t, n) })
		}
	}
	for i, f := range writeFronts {
		if f.method == "redis" {
			f.method = "RevokeBatch"
		}
		n.column = fmt.Sprint("w", i, "-")
		if slices.Contains(onSidecar, f.name) {
			t.Run("write/"+f.name, func(t *testing.T) { f.run(t, n) })
		}
	}
}

// skips reports whether a row makes no sense for a column.
func (n *frontNode) skips(in rowInput, lacks rowNeeds) bool {
	return in.needs&lacks != 0 || n.sidecars != nil && in.credential == wrongCredential.credential
}

// rowNeeds is a set of things that a row needs and that not every protocol has.
type rowNeeds uint

const (
	needsCredential rowNeeds = 1 << iota // a credential of the caller
	needsScheme                          // "Bearer " before the token
	needsLineEnd                         // a line end behind the token
	needsAnyText                         // a text that is no JWT in the place of the token
	needsWholeToken                      // the token itself, with its exp
	needsOneToken                        // the end of one token
	needsSession                         // the end of a session
	needsUser                            // the end of all tokens of a user
	needsVerifier                        // the node verifies the token
)

// rowInput is what a row sends.
type rowInput struct {
	claims     jwt.MapClaims // replace those of an ordinary token; nil removes a claim
	forged     bool          // the signature is made with another key
	text       string        // what is sent, with JWT in the place of the token; empty: the token alone
	credential string        // empty: that of a writer who may revoke everything
	needs      rowNeeds
}

type checkRow struct {
	name string
	rowInput
	revoked bool   // the token is revoked before the check
	want    string // the meaning; unknown is followed by its cause
	kind    string // the error by which the API says so; empty: the API answers with a verdict
}

var checkRows = []checkRow{
	{name: "active", want: "active"},
	{name: "revoked", revoked: true, want: "revoked"},
	{name: "expired", rowInput: expiredToken.and(needsVerifier), want: "expired", kind: "expired"},
	{name: "too old without exp", rowInput: oldToken, want: "expired"},
	{name: "not yet valid", rowInput: earlyToken.and(needsVerifier), want: "invalid", kind: "not_yet_valid"},
	{name: "forged", rowInput: rowInput{forged: true, needs: needsVerifier}, want: "invalid", kind: "signature"},
	{name: "unknown issuer", rowInput: foreignToken, want: "invalid", kind: "unknown_issuer"},
	{name: "no JWT", rowInput: noJWT, want: "invalid", kind: "malformed"},
	{name: "lives too long", rowInput: tokenWith("exp", fromStart(24*time.Hour)), want: "unknown lifetime"},
	{name: "no keys", rowInput: keylessToken, want: "unknown keys", kind: "keys_unavailable"},
	{name: "active with Bearer", rowInput: withScheme, want: "active"},
	{name: "active with bearer", rowInput: withSmallScheme, want: "active"},
	{name: "active with line end", rowInput: withLineEnd, want: "active"},
	{name: "revoked with Bearer", rowInput: withScheme, revoked: true, want: "revoked"},
	{name: "revoked with bearer", rowInput: withSmallScheme, revoked: true, want: "revoked"},
	{name: "revoked with line end", rowInput: withLineEnd, revoked: true, want: "revoked"},
	{name: "wrong credential", rowInput: wrongCredential, want: "unauthenticated", kind: "unauthenticated"},
}

type writeRow struct {
	name string
	rowInput
	target string // token, session or subject, as in the audit
	again  bool   // the same write was sent before
	want   string // the outcome, or the kind of the refusal
}

var writeRows = []writeRow{
	{name: "token", rowInput: rowInput{needs: needsOneToken}, target: "token", want: "revoked"},
	{name: "token again", rowInput: rowInput{needs: needsOneToken}, target: "token", again: true, want: "covered"},
	{name: "expired", rowInput: expiredToken, target: "token", want: "already_expired"},
	{name: "forged", rowInput: rowInput{forged: true}, target: "token", want: "signature"},
	{name: "no JWT", rowInput: noJWT, target: "token", want: "malformed"},
	{name: "token with Bearer", rowInput: withScheme.and(needsOneToken), target: "token", want: "revoked"},
	{name: "token with bearer", rowInput: withSmallScheme.and(needsOneToken), target: "token", want: "revoked"},
	{name: "token with line end", rowInput: withLineEnd.and(needsOneToken), target: "token", want: "revoked"},
	{name: "session", rowInput: rowInput{needs: needsSession}, target: "session", want: "revoked"},
	{name: "user", rowInput: rowInput{needs: needsUser}, target: "subject", want: "revoked"},
	{name: "user with bearer", rowInput: withSmallScheme.and(needsUser), target: "subject", want: "revoked"},
	{name: "outside of the grants", rowInput: otherGrants, target: "token", want: "grant"},
	{name: "wrong credential", rowInput: wrongCredential, target: "token", want: "unauthenticated"},
}

var (
	expiredToken    = tokenWith("iat", fromStart(-90*time.Minute), "exp", fromStart(-time.Hour)).and(needsWholeToken)
	oldToken        = tokenWith("iat", fromStart(-100*24*time.Hour), "exp", nil)
	earlyToken      = tokenWith("nbf", fromStart(20*time.Minute))
	foreignToken    = tokenWith("iss", "https://other.test").and(needsVerifier)
	keylessToken    = tokenWith("iss", harness.KeylessIssuer).and(needsVerifier)
	noJWT           = rowInput{text: "nothing", needs: needsAnyText}
	withScheme      = rowInput{text: "Bearer JWT", needs: needsScheme}
	withSmallScheme = rowInput{text: "bearer JWT", needs: needsScheme}
	withLineEnd     = rowInput{text: "JWT\r\n", needs: needsLineEnd}
	wrongCredential = rowInput{credential: "former", needs: needsCredential}
	otherGrants     = rowInput{credential: "narrow", needs: needsCredential}
)

// fromStart is a time in a claim, counted from the start of a node. Other tests may run for long before this one.
type fromStart time.Duration

// tokenWith returns the input for a token with other claims, given as names and values.
func tokenWith(pairs ...any) rowInput {
	in := rowInput{claims: jwt.MapClaims{}}
	for pair := range slices.Chunk(pairs, 2) {
		in.claims[pair[0].(string)] = pair[1]
	}
	return in
}

func (in rowInput) and(more rowNeeds) rowInput {
	in.needs |= more
	return in
}

// run sends each row of checkRows that applies through the front.
func (f checkFront) run(t *testing.T, n *frontNode) {
	for _, row := range checkRows {
		if row.revoked {
			revoke := n.cell(t, row.name, rowInput{})
			revoke.target = "token"
			revoke.expect(revokeByAPI(revoke), "revoked")
		}
	}

	process := "node"
	if f.onReplica {
		n.startReplica(t)
	}
	if n.replicaURL != "" {
		process = "replica"
	}

	for _, row := range checkRows {
		if n.skips(row.rowInput, f.lacks) {
			continue
		}
		t.Run(row.name, func(t *testing.T) {
			c, want, counters := n.cell(t, row.name, row.rowInput), row.want, map[string]int{}
			c.kind = row.kind
			switch {
			case f.gateway && row.needs&needsAnyText != 0:
				want = "none" // the application judges the request
			case !f.uncounted && want != "unauthenticated":
				counters[process+" checks "+want] = 1
			}

			c.begin()
			c.expect(f.ask(c), want)
			c.expectAudit()
			c.expectCounters(counters, "checks", "writes")
		})
	}
}

// run sends each row of writeRows that applies through the front.
func (f writeFront) run(t *testing.T, n *frontNode) {
	for _, row := range writeRows {
		if n.skips(row.rowInput, f.lacks) {
			continue
		}
		t.Run(row.name, func(t *testing.T) {
			c := n.cell(t, row.name, row.rowInput)
			c.target = row.target

			// This cell has the genuine token. Its first check also shows the node which claims tokens have.
			genuine, before := n.cell(t, row.name, rowInput{claims: row.claims}), "active"
			if row.want == "already_expired" {
				genuine.kind, before = "expired", "expired"
			}
			genuine.expect(checkByJSON(genuine), before)
			if row.again {
				c.expect(f.send(c), "revoked")
			}

			line, counters := f.records(row)
			lines := []frontAuditLine{line}
			if f.name == "OAuth" && row.target == "session" { // that is a logout, which also serves lookups by jti
				line.Target, line.Claims = "token", []string{"iss", "jti", "token.given"}
				lines = append(lines, line)
				counters["node writes revoked"]++
			}
			c.begin()
			c.expect(f.send(c), row.want)
			if f.provider && row.want == "covered" { // anybody can repeat a message, so repeats are only summed up
				c.expectAudit()
			} else {
				c.expectAudit(lines...)
			}
			c.expectCounters(counters, "checks", "writes", "api_refused")

			after := before
			if row.want == "revoked" || row.want == "covered" {
				after = "revoked"
			}
			if got := checkByJSON(genuine); !slices.Contains(got, after) {
				t.Errorf("afterwards the token is %q, want %q", got, after)
			}
		})
	}
}

// records returns the line that a write leaves in the audit, and the counters that rise.
func (f writeFront) records(row writeRow) (frontAuditLine, map[string]int) {
	refused := map[string]int{"node api_refused " + row.want: 1}
	line := frontAuditLine{Event: "write", Method: f.method, Target: row.target, Outcome: "refused", Error: row.want}
	access := line
	access.Event, access.Method, access.Target = "access", cmp.Or(f.accessMethod, f.method), ""
	if f.name == "OAuth" && (row.want == "grant" || row.want == "already_expired") { // a logout plans first
		line.Claims = []string{"iss", "jti"}
	}

	switch row.want {
	case "unauthenticated":
		return access, refused
	case "signature", "malformed":
		if f.provider { // the signature of a provider's message is its credential
			return access, refused
		}
		return line, refused
	case "grant":
		refused["node writes refused"] = 1
		return line, refused
	}

	line.Outcome, line.Error = row.want, ""
	switch {
	case row.want == "already_expired": // nothing is stored, so there is no rule
	case row.target == "token":
		line.Rule, line.Claims = "deny", []string{"iss", "jti"}
	case row.target == "session" && f.provider:
		line.Rule, line.Claims = "issued_before", []string{"iss", "sid"}
	case row.target == "session":
		line.Rule, line.Claims = "deny", []string{"iss", "sid"}
	default:
		line.Rule, line.Claims = "issued_before", []string{"iss", "sub"}
	}

	counters := map[string]int{"node writes " + row.want: 1}
	if f.name == "console" && row.want == "already_expired" { // the page looks the token up afterwards
		counters["node api_refused expired"] = 1
	}
	return line, counters
}

// frontCell is one request of a row to a front.
type frontCell struct {
	*frontNode
	t      *testing.T
	in     rowInput
	id     string // the jti and sid of the token, and the end of its sub
	text   string // the token as it is sent
	secret string // the caller's credential
	kind   string // of a check: see checkRow
	target string // of a write: see writeRow

	url, redisAddr string // of the node, or of the sidecar with the credential of the row

	lines    int            // of the audit, before the request
	counters map[string]int // before the request
}

func (n *frontNode) cell(t *testing.T, name string, in rowInput) *frontCell {
	c := &frontCell{frontNode: n, t: t, in: in, id: n.column + strings.ReplaceAll(name, " ", "-") + "-7c9e6679742540de"}
	c.url, c.redisAddr = n.url, n.redisAddr
	if s, ok := n.sidecars[cmp.Or(in.credential, "writer")]; ok {
		c.url, c.redisAddr = s.URL, s.redisAddr
	}
	claims := jwt.MapClaims{"jti": c.id, "sid": c.id, "sub": "user-" + c.id, "exp": fromStart(30 * time.Minute)}
	claims["iat"] = fromStart(-time.Minute)
	maps.Copy(claims, in.claims)
	c.text, c.secret = c.sign("JWT", claims), n.secrets[cmp.Or(in.credential, "writer")]
	return c
}

// begin records the audit log's length and the counters, as the baseline of expectAudit and expectCounters.
func (c *frontCell) begin() { c.lines, c.counters = len(c.audit(c.t)), c.scrape(c.t) }

func (c *frontCell) expect(got harness.Meanings, want string) {
	c.t.Helper()
	if !slices.Contains(got, want) {
		c.t.Errorf("answer: got %q, want %q", got, want)
	}
}

func (c *frontCell) expectAudit(want ...frontAuditLine) {
	c.t.Helper()
	if got, want := fmt.Sprintf("%+v", c.audit(c.t)[c.lines:]), fmt.Sprintf("%+v", want); got != want {
		c.t.Errorf("audit:\n got %s\nwant %s", got, want)
	}
}

// expectCounters compares the rise of all series of the named counters.
func (c *frontCell) expectCounters(want map[string]int, names ...string) {
	c.t.Helper()
	got := map[string]int{}
	for key, value := range c.scrape(c.t) {
		// A sidecar repeats some checks at the node at any time. Of a write, the node's counters are compared.
		if c.sidecars != nil && (strings.HasPrefix(key, "node checks") || strings.HasPrefix(key, "replica api_refused")) {
			continue
		}
		if rise := value - c.counters[key]; rise != 0 && slices.Contains(names, strings.Fields(key)[1]) {
			got[key] = rise
		}
	}
	if !maps.Equal(got, want) {
		c.t.Errorf("counters: got %v, want %v", got, want)
	}
}
