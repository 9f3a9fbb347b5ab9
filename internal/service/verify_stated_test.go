package service

import (
	"cmp"
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/token"
)

// statedNow is the fixed time of these tests. It is the end of a second, because a logout waits for the next one.
var statedNow = time.Date(2026, 11, 2, 12, 0, 0, 999e6, time.UTC)

// A node with a key has knownKey. No node has unknownKey from the start.
var (
	knownKey   = ed25519.NewKeyFromSeed([]byte("the key that the node has had..."))
	unknownKey = ed25519.NewKeyFromSeed([]byte("a key that only the caller has.."))
)

// The verifiers of a node with knownKey, and of one with --no-issuer.
var (
	withKey    = token.Config{Issuers: []token.Issuer{{Name: "i", PublicKey: knownKey.Public()}}, Remember: 1 << 20}
	withoutKey = token.Config{Issuers: []token.Issuer{{NoKeys: true}}, Together: true, Remember: 1 << 20}
)

// Ids that are long enough to count as unique.
const (
	annSession   = `"sub":"ann","sid":"3f2a9c41d7e8b605"`
	otherSession = `"sub":"ann","sid":"944be07fc1f90ae7"`
)

// startWriterAt returns the Writer of a node whose clock stands at statedNow.
func startWriterAt(t *testing.T, keys token.Config) *Writer {
	t.Helper()
	v, err := token.NewVerifier(keys)
	if err != nil {
		t.Fatalf("token.NewVerifier: %v", err)
	}
	return startWriterWith(t, v, node.Config{Durability: node.DurabilityMemory, Clock: clocktest.New(statedNow)}, nil)
}

// sign returns a token of the issuer "i" with the given members. It was issued a minute ago, and lives for an hour.
func sign(t *testing.T, key ed25519.PrivateKey, members string) string {
	t.Helper()
	return signAt(t, key, members, statedNow.Add(-time.Minute))
}

func signAt(t *testing.T, key ed25519.PrivateKey, members string, iat time.Time) string {
	t.Helper()
	payload := fmt.Sprintf(`{"iss":"i","iat":%d,"exp":%d,%s}`, iat.Unix(), iat.Add(time.Hour).Unix(), members)
	return signPayload(t, key, payload)
}

func signPayload(t *testing.T, key ed25519.PrivateKey, payload string) string {
	t.Helper()
	encode := base64.RawURLEncoding.EncodeToString
	input := encode([]byte(`{"alg":"EdDSA","kid":"k"}`)) + "." + encode([]byte(payload))

	signature, err := jwt.SigningMethodEdDSA.Sign(input, key)
	if err != nil {
		t.Fatalf("Sign: %v", err)
	}
	return input + "." + encode(signature)
}

// callerWith returns a writer's credential with these grants.
func callerWith(t *testing.T, grants ...string) *access.Caller {
	t.Helper()
	by := &access.Caller{Caller: admission.Caller{Name: "app", Remote: true}}
	for _, text := range grants {
		g, err := revocation.ParseMatch(text)
		if err != nil {
			t.Fatalf("ParseMatch(%s): %v", text, err)
		}
		by.Grants = append(by.Grants, g)
	}
	return by
}

// statusOf returns what a service that verifies tokens itself is told about raw.
func statusOf(t *testing.T, w *Writer, raw string) Status {
	t.Helper()
	claims, err := token.ParseUnverified(raw)
	if err != nil {
		t.Fatalf("ParseUnverified: %v", err)
	}
	return w.checker.Check(t.Context(), CheckRequest{Claims: claims}).Status
}

// These functions make one call, and return the error of the call or of its only item.

func writeOne(t *testing.T, w *Writer, by *access.Caller, req WriteRequest) error {
	results, _, err := w.Write(t.Context(), Call{Caller: by}, []WriteRequest{req}, Options{})
	return cmp.Or(err, results[0].Err)
}

func logOut(t *testing.T, w *Writer, by *access.Caller, req LogoutRequest) error {
	_, _, err := w.Logout(t.Context(), Call{Caller: by}, req, Options{})
	return err
}

func rotateOne(t *testing.T, w *Writer, by *access.Caller, r Renewal) error {
	r.Grace = cmp.Or(r.Grace, DefaultGrace)
	results, _, err := w.Rotate(t.Context(), Call{Caller: by}, []Renewal{r})
	return cmp.Or(err, results[0].Err)
}

// revokeFunc revokes the token raw, among others, and says whether the caller has verified it.
type revokeFunc func(t *testing.T, w *Writer, by *access.Caller, raw string, stated bool) error

func writeWith(scope Scope) revokeFunc {
	return func(t *testing.T, w *Writer, by *access.Caller, raw string, stated bool) error {
		return writeOne(t, w, by, WriteRequest{Target: ByToken, Scope: scope, Token: raw, Verified: stated})
	}
}

func logoutWith(scope LogoutScope) revokeFunc {
	return func(t *testing.T, w *Writer, by *access.Caller, raw string, stated bool) error {
		return logOut(t, w, by, LogoutRequest{Scope: scope, Token: raw, Verified: stated})
	}
}

var revocationsByToken = map[string]revokeFunc{
	"Write(token)":       writeWith(ScopeToken),
	"Write(session)":     writeWith(ScopeSession),
	"Write(user)":        writeWith(ScopeUser),
	"Logout(session)":    logoutWith(LogoutSession),
	"Logout(everywhere)": logoutWith(LogoutEverywhere),
}

// A token that no key of the node verifies is revoked with a statement, and not without one.
func TestStatementStandsInForAKey(t *testing.T) {
	t.Parallel()
	raw := sign(t, unknownKey, annSession)
	for keyErr, keys := range map[error]token.Config{token.ErrSignature: withKey, token.ErrUnknownIssuer: withoutKey} {
		for name, revoke := range revocationsByToken {
			w := startWriterAt(t, keys)
			err := revoke(t, w, nil, raw, false)
			if got := statusOf(t, w, raw); !errors.Is(err, keyErr) || got != Active {
				t.Errorf("%s without the statement = %v, and the token is %v; want %v and active",
					name, err, got, keyErr)
			}

			err = revoke(t, w, nil, raw, true)
			if got := statusOf(t, w, raw); err != nil || got != Revoked {
				t.Errorf("%s with the statement = %v, and the token is %v; want nil and revoked", name, err, got)
			}
		}
	}
}

// A statement excuses only the signature, and only in its own call.
func TestStatementInACheck(t *testing.T) {
	t.Parallel()
	w := startWriterAt(t, withKey)
	raw, expired := sign(t, unknownKey, annSession), signAt(t, unknownKey, annSession, statedNow.Add(-2*time.Hour))
	text := Text{Value: raw, IsBareToken: true, Verified: true}
	untrusted, cookie := text, text
	untrusted.Untrusted, cookie.IsBareToken = true, false

	for _, step := range []struct {
		name string
		req  CheckRequest
		want Status
	}{
		{"stated", CheckRequest{Token: raw, Verified: true}, Active},
		{"no longer stated", CheckRequest{Token: raw}, Invalid},
		{"stated, but expired", CheckRequest{Token: expired, Verified: true}, Expired},
		{"stated, but malformed", CheckRequest{Token: "a.b.c", Verified: true}, Invalid},
		{"stated by a proxy", CheckRequest{Text: text}, Active},
		{"stated by an untrusted proxy", CheckRequest{Text: untrusted}, Unknown},
		{"stated by a proxy, for more than a token", CheckRequest{Text: cookie}, NoToken},
		{"not stated by a proxy", CheckRequest{Text: Text{Value: raw, IsBareToken: true}}, Invalid},
	} {
		if got := w.checker.Check(t.Context(), step.req); got.Status != step.want {
			t.Errorf("Check(%s) = %v with the error %v, want %v", step.name, got.Status, got.Err, step.want)
		}
	}
}

// Each of a logout's two tokens needs a statement of its own.
func TestStatementCoversOneTokenOfALogout(t *testing.T) {
	t.Parallel()
	raw, refresh := sign(t, unknownKey, annSession), sign(t, unknownKey, otherSession)
	for _, c := range []struct {
		stated, refreshStated bool
		refused               string // the field that the error names
		want                  [2]Status
	}{
		{true, true, "", [2]Status{Revoked, Revoked}},
		{true, false, "refresh_token", [2]Status{Revoked, Active}},
		{false, true, "token", [2]Status{Active, Revoked}},
	} {
		w := startWriterAt(t, withKey)
		err := logOut(t, w, nil, LogoutRequest{
			Token: raw, Verified: c.stated, RefreshToken: refresh, RefreshVerified: c.refreshStated,
		})
		got := [2]Status{statusOf(t, w, raw), statusOf(t, w, refresh)}
		if (err == nil) != (c.refused == "") || refusal.Of(err).Field != c.refused || got != c.want {
			t.Errorf("Logout(Verified: %t, RefreshVerified: %t) = %v, and the tokens are %v; want the field %q and %v",
				c.stated, c.refreshStated, err, got, c.refused, c.want)
		}
	}
}

// A token is exempted from a cutoff only with a key or a statement. Otherwise a forged one could save any session.
func TestExemptionNeedsAKeyOrAStatement(t *testing.T) {
	t.Parallel()
	kept, other := sign(t, unknownKey, annSession), sign(t, knownKey, otherSession)
	for stated, want := range map[bool]Status{true: Active, false: Revoked} {
		w := startWriterAt(t, withKey)
		err := writeOne(t, w, nil, WriteRequest{
			Target: ByToken, Scope: ScopeUser, Token: other, Verified: true,
			Exemptions: []Exemption{{Kind: ExemptToken, Value: kept, Verified: stated}},
		})
		if got := statusOf(t, w, kept); err != nil || got != want || statusOf(t, w, other) != Revoked {
			t.Errorf("Write(user, exemption with Verified: %t) = %v, and that token is %v; want nil and %v, "+
				"and the other one revoked", stated, err, got, want)
		}
	}
}

// The user of a token without a time of issue can be revoked by a threshold, but not by a cutoff, which would reject
// the next login too.
func TestUserOfAnUndatedTokenNeedsAThreshold(t *testing.T) {
	t.Parallel()
	undated := signPayload(t, unknownKey, `{"iss":"i","sub":"ann","ver":1}`)
	req := WriteRequest{Target: ByToken, Scope: ScopeUser, Token: undated, Verified: true}
	w := startWriterAt(t, withKey)

	err := writeOne(t, w, nil, req)
	if !errors.Is(err, node.ErrLockout) {
		t.Errorf("Write(user of a token without iat) = %v, want ErrLockout", err)
	}

	req.Below = &revocation.Below{Claim: "ver", Value: 2}
	err = writeOne(t, w, nil, req)
	if got := statusOf(t, w, undated); err != nil || got != Revoked {
		t.Errorf("Write(user, ver below 2) = %v, and the token is %v; want nil and revoked", err, got)
	}
}

// A caller with a grant for one tenant revokes that tenant's tokens by a statement, and no others. If it makes up the
// tenant, the real token with the same ids stays valid.
func TestStatedRevocationStaysWithinTheTenant(t *testing.T) {
	t.Parallel()
	by := callerWith(t, "iss=i,tenant_id=acme")
	own := sign(t, unknownKey, annSession+`,"tenant_id":"acme"`)
	foreign := sign(t, knownKey, annSession+`,"tenant_id":"other"`)

	for name, revoke := range revocationsByToken {
		w := startWriterAt(t, withKey)
		if err := revoke(t, w, by, foreign, true); !errors.Is(err, admission.ErrGrant) {
			t.Errorf("%s for another tenant = %v, want ErrGrant", name, err)
		}
		err := revoke(t, w, by, own, true)
		if got := statusOf(t, w, own); err != nil || got != Revoked {
			t.Errorf("%s for the caller's tenant = %v, and the token is %v; want nil and revoked", name, err, got)
		}
		if got := statusOf(t, w, foreign); got != Active {
			t.Errorf("after %s, the other tenant's token is %v, want active", name, got)
		}
	}
}

// A token without jti and session is also revoked by its issuer, user and times. That match has room for one more
// claim, so it cannot be narrowed to shopGrant, and it covers the user's tokens of any tenant.
const (
	shopGrant    = "iss=i,tenant_id=acme,azp=shop"
	annInTheShop = `"sub":"ann","tenant_id":"acme","azp":"shop"`
)

// Where a match cannot be narrowed to the caller's grant, the node itself must verify the token. The caller gets the
// key's error, and nothing is written.
func TestStatementIsConfinedToTheGrants(t *testing.T) {
	t.Parallel()
	admin := callerWith(t, shopGrant)
	admin.Admin = true

	for _, c := range []struct {
		name string
		by   *access.Caller
		key  ed25519.PrivateKey
		want error
	}{
		{"no room for the grant", callerWith(t, shopGrant), unknownKey, token.ErrSignature},
		{"no room, but the node has the key", callerWith(t, shopGrant), knownKey, nil},
		{"no room, but an admin", admin, unknownKey, nil},
		{"room for the grant", callerWith(t, "iss=i,tenant_id=acme"), unknownKey, nil},
		{"the whole issuer", callerWith(t, "iss=i"), unknownKey, nil},
		{"no grants", callerWith(t), unknownKey, nil},
		{"another tenant", callerWith(t, "iss=i,tenant_id=other"), unknownKey, admission.ErrGrant},
	} {
		for _, call := range []string{"Write(token)", "Logout(session)"} {
			w := startWriterAt(t, withKey)
			err := revocationsByToken[call](t, w, c.by, sign(t, c.key, annInTheShop), true)
			stored := w.node.Status().Table.Items
			if !errors.Is(err, c.want) || (stored > 0) != (c.want == nil) {
				t.Errorf("%s: %s = %v with %d records, want %v, and records only with nil",
					c.name, call, err, stored, c.want)
			}
		}
	}
}

// A logout is confined to the grants if either of its tokens rests on a statement, although a key verifies the other.
func TestEitherStatedTokenConfinesALogout(t *testing.T) {
	t.Parallel()
	signed := sign(t, knownKey, annSession+`,"tenant_id":"acme","azp":"shop"`)
	madeUp := sign(t, unknownKey, annInTheShop)

	for field, tokens := range map[string][2]string{"token": {madeUp, signed}, "refresh_token": {signed, madeUp}} {
		w := startWriterAt(t, withKey)
		err := logOut(t, w, callerWith(t, shopGrant), LogoutRequest{
			Token: tokens[0], Verified: true, RefreshToken: tokens[1], RefreshVerified: true,
		})
		if !errors.Is(err, token.ErrSignature) || refusal.Of(err).Field != field {
			t.Errorf("Logout(a made-up %s) = %v, want ErrSignature for that field", field, err)
		}
		if got := [2]Status{statusOf(t, w, signed), statusOf(t, w, madeUp)}; got != [2]Status{Revoked, Active} {
			t.Errorf("after Logout(a made-up %s), the signed token and that one are %v, want revoked and active",
				field, got)
		}
	}
}

// The mark of a rotation names no tenant, so made-up claims could spend another tenant's refresh token. A statement
// therefore needs a grant for the whole issuer. A refused rotation writes no mark.
func TestStatedRotationNeedsTheWholeIssuer(t *testing.T) {
	t.Parallel()
	const members = annSession + `,"tenant_id":"acme"`
	signed, unsigned := sign(t, knownKey, members), sign(t, unknownKey, members)
	stated := Renewal{Token: unsigned, Verified: true}
	claims, err := token.ParseUnverified(unsigned)
	if err != nil {
		t.Fatalf("ParseUnverified: %v", err)
	}
	tenant, blocker := callerWith(t, "iss=i,tenant_id=acme"), callerWith(t)
	blocker.Actions = admission.Block

	for _, c := range []struct {
		name    string
		by      *access.Caller
		renewal Renewal
		want    error
	}{
		{"no statement", nil, Renewal{Token: unsigned}, token.ErrSignature},
		{"no credential", nil, stated, nil},
		{"no grants", callerWith(t), stated, nil},
		{"the whole issuer", callerWith(t, "iss=i"), stated, nil},
		{"a tenant and the whole issuer", callerWith(t, "iss=i,tenant_id=acme", "iss=i"), stated, nil},
		{"a tenant", tenant, stated, token.ErrSignature},
		{"a tenant, and the node has the key", tenant, Renewal{Token: signed, Verified: true}, nil},
		{"a tenant, with claims in place of the token", tenant, Renewal{Claims: claims}, admission.ErrGrant},
		{"another tenant", callerWith(t, "iss=i,tenant_id=other"), stated, admission.ErrGrant},
		{"no right to log out", blocker, stated, admission.ErrAction},
	} {
		w := startWriterAt(t, withKey)
		err := rotateOne(t, w, c.by, c.renewal)
		if marks := w.node.Status().Table.Items; !errors.Is(err, c.want) || (marks > 0) != (c.want == nil) {
			t.Errorf("%s: Rotate = %v with %d marks, want %v, and a mark only with nil", c.name, err, marks, c.want)
		}
	}
}

// A rotation accepts exactly the grace periods from MinGrace to MaxGrace.
func TestRotationLimitsTheGrace(t *testing.T) {
	t.Parallel()
	raw := sign(t, knownKey, annSession)
	w := startWriterAt(t, withKey)
	for grace, want := range map[time.Duration]error{
		MinGrace - 1: ErrGraceOutOfRange, MinGrace: nil, MaxGrace: nil, MaxGrace + 1: ErrGraceOutOfRange,
	} {
		if err := rotateOne(t, w, nil, Renewal{Token: raw, Grace: grace}); !errors.Is(err, want) {
			t.Errorf("Rotate(grace %v) = %v, want %v", grace, err, want)
		}
	}
}

// startWriterWithOutdatedKey returns a Writer that has fetched knownKey, which the issuer has since replaced by
// unknownKey with the id "k". oldID is the id that knownKey had. fetches counts the requests for the key set.
func startWriterWithOutdatedKey(t *testing.T, oldID string) (w *Writer, fetches *atomic.Int32) {
	t.Helper()
	fetches = new(atomic.Int32)
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		key, id := unknownKey, "k"
		if fetches.Add(1) == 1 {
			key, id = knownKey, oldID
		}
		fmt.Fprintf(w, `{"keys":[{"kty":"OKP","crv":"Ed25519","kid":%q,"x":%q}]}`,
			id, base64.RawURLEncoding.EncodeToString(key.Public().(ed25519.PublicKey)))
	}))
	t.Cleanup(issuer.Close)

	w = startWriterAt(t, token.Config{
		Issuers: []token.Issuer{{Name: "i", JWKSURL: issuer.URL}}, HTTPClient: issuer.Client(),
	})
	if err := w.checker.verifier.Fetch(t.Context()); err != nil {
		t.Fatalf("Fetch: %v", err)
	}
	return w, fetches
}

// A stated call waits for a new key only if its caller's statement may not suffice.
func TestOnlyLimitedCallersWaitForANewKey(t *testing.T) {
	t.Parallel()
	stated := Renewal{Token: sign(t, unknownKey, annSession+`,"tenant_id":"acme"`), Verified: true}
	for grant, want := range map[string]int32{"iss=i": 1, "iss=i,tenant_id=acme": 2, "tenant_id=acme": 2} {
		for _, oldID := range []string{"k", "old"} {
			w, fetches := startWriterWithOutdatedKey(t, oldID)
			if err := rotateOne(t, w, callerWith(t, grant), stated); err != nil || fetches.Load() != want {
				t.Errorf("Rotate with the grant %s and the former key id %q = %v after %d fetches, want nil after %d",
					grant, oldID, err, fetches.Load(), want)
			}
		}
	}
}

// A batch waits for no key. If a statement does not suffice there, the refusal must be one that callers retry.
func TestInsufficientStatementInABatchIsRetried(t *testing.T) {
	t.Parallel()
	w, _ := startWriterWithOutdatedKey(t, "k")
	req := WriteRequest{Target: ByToken, Token: sign(t, unknownKey, annInTheShop), Verified: true}

	results, _, err := w.Write(t.Context(), Call{Caller: callerWith(t, shopGrant)}, []WriteRequest{req, req}, Options{})
	err = cmp.Or(err, results[0].Err)
	if !errors.Is(err, token.ErrKeysUnavailable) {
		t.Errorf("Write(two tokens of a new key) = %v, want ErrKeysUnavailable", err)
	}
}

// Withdrawals and diagnoses take no statement. They take a token at its word only on a node that has no key.
func TestOnlyKeylessNodeTakesAnAdminsTokenUnverified(t *testing.T) {
	t.Parallel()
	raw := sign(t, unknownKey, annSession)

	for _, keys := range []token.Config{withKey, withoutKey} {
		w := startWriterAt(t, keys)
		keyless := w.checker.Keyless()
		if req := w.WithdrawalRequest(t.Context(), raw); (req.Err == nil) != keyless {
			t.Errorf("keyless = %t: WithdrawalRequest() has the error %v, want one only with a key", keyless, req.Err)
		}

		d, err := w.Diagnose(t.Context(), Call{}, []string{raw}, "")
		works := slices.ContainsFunc(d.Logouts, func(l DiagnosedLogout) bool { return l.Name == "session" && !l.Fails })
		rejected := slices.ContainsFunc(d.Problems, func(p Problem) bool { return p.Kind == "signature" })
		if err != nil || works != keyless || rejected == keyless || rejected && len(d.Logouts) > 0 {
			t.Errorf("keyless = %t: Diagnose() = %+v, %v; want a working logout without a key, "+
				"and with one a wrong signature and no logout", keyless, d, err)
		}
	}
}

// The confirmation code of a withdrawal is bound to its matches, so these must name the token's session and user.
func TestWithdrawalNamesTheIDsOfItsToken(t *testing.T) {
	t.Parallel()
	req := startWriterAt(t, withoutKey).WithdrawalRequest(t.Context(), sign(t, unknownKey, annSession))

	var got []string
	for _, m := range req.Also {
		got = append(got, m.Names()...)
	}
	if want := []string{"sid", "sub"}; req.Err != nil || !slices.Equal(got, want) {
		t.Errorf("WithdrawalRequest() has the error %v and further matches by %q, want nil and %q", req.Err, got, want)
	}
}

// Logouts that rest on a statement do not hide that the node's key fails all others. On a node without a key, they show
// that the set-up works, so that rejected tokens are taken for a visitor's.
func TestStatedLogoutsHideNoWrongKey(t *testing.T) {
	t.Parallel()
	raw := sign(t, unknownKey, annSession)
	logouts := map[rune]LogoutRequest{
		'-': {Token: raw},
		's': {Token: raw, Verified: true},
		'k': {Token: sign(t, knownKey, annSession)},
	}

	for _, c := range []struct {
		keys  token.Config
		calls string // keys of logouts
		want  []*health.Kind
	}{
		{withKey, "----s-", []*health.Kind{health.LogoutsRefused}},
		{withKey, "----k-", nil},
		{withoutKey, "-----", []*health.Kind{health.LogoutsRefused}},
		{withoutKey, "s-----", []*health.Kind{health.ForeignTokens}},
		{withoutKey, "----s-", nil},
	} {
		w := startWriterAt(t, c.keys)
		for _, call := range c.calls {
			_ = logOut(t, w, nil, logouts[call]) // the conditions show the failures
		}

		got := health.Gather(w.Conditions)
		if len(got) != len(c.want) || len(got.Of(c.want...)) != len(c.want) {
			t.Errorf("keyless = %t: after the logouts %s, the conditions are %s; want %v",
				w.checker.Keyless(), c.calls, strings.Join(got.Lines(), ", "), c.want)
		}
	}
}
