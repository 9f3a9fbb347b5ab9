package edge_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// A grant restricts a credential to revocations with certain claims. A writer with a grant for one tenant can write
// only within that tenant, by any method, whether it authenticates with a certificate or a token. Each attempt is
// audited.
func TestGrantsLimitWrites(t *testing.T) {
	t.Parallel()
	const grants = "grants: [{iss: https://dev.revokd.test, tenant_id: acme}]"
	s := apitest.StartTLS(t, func(c *apitest.Setup) {
		c.API.Dev = nil
		c.API.Now = func() time.Time { return apitest.Noon }
		c.API.Credentials = apitest.ParseCredentials(t,
			"tokens: [{name: till, sha256: $WRITER, role: writer, expires: 2026-12-01T00:00:00Z, "+grants+"}]\n"+
				"certificates: [{name: shop, "+grants+"}]")
	})
	shop := s.Source(t, pki.RoleWriter, "shop").ClientConfig("n1")
	inside := s.Mint(devissuer.Params{Sub: "canary-a", Sid: "canary-s", Claims: map[string]any{"tenant_id": "acme"}})
	insideByOrgID := s.Mint(devissuer.Params{
		Sub: "canary-c", Sid: "canary-u",
		Claims: map[string]any{"org_id": "acme"},
	})
	outside := s.Mint(devissuer.Params{
		Sub: "canary-b", Sid: "canary-t",
		Claims: map[string]any{"tenant_id": "canary-other"},
	})

	match := func(claims string) string { return `{"match":{"claims":{` + claims + `}}}` }
	const iss, tenant, sub = `"iss":"https://dev.revokd.test"`, `"tenant_id":"acme"`, `"sub":"canary-x"`
	// want is "ok", or "grant" for a write that must be refused because it reaches beyond the grant.
	rows := []struct{ method, body, want string }{
		{"Revoke", match(iss + "," + tenant + "," + sub), "ok"},
		{"Revoke", match(iss + "," + tenant), "ok"},
		{"Revoke", match(iss + "," + sub), "grant"},
		{"Revoke", match(iss), "grant"},
		{"Revoke", match(`"iss":"https://other.example",` + tenant), "grant"},
		{"Revoke", match(iss + `,"tenant_id":"canary-other"`), "grant"},
		{"Revoke", `{"match":{"claims":{` + iss + `},"integers":{"tenant_id":"7"}}}`, "grant"},
		{"Revoke", `{"match":{}}`, "grant"},
		{"Block", match(iss + "," + tenant + "," + sub), "ok"},
		{"Block", match(iss + "," + sub), "grant"},
		{"Unblock", match(iss + "," + tenant + "," + sub), "ok"},
		{"Unblock", match(iss + "," + sub), "grant"},
		// For a raw token, the tenant comes from the token, under any of the usual claim names.
		{"Revoke", `{"token":"` + insideByOrgID + `"}`, "ok"},
		{"Revoke", `{"token":"` + inside + `","scope":"SCOPE_SUBJECT"}`, "ok"},
		{"Revoke", `{"token":"` + inside + `"}`, "ok"},
		{"Revoke", `{"token":"` + outside + `"}`, "grant"},
		{"Revoke", `{"token":"` + outside + `","scope":"SCOPE_SESSION"}`, "grant"},
		// An exemption only narrows a revocation, so it needs no grant of its own.
		{
			"Revoke",
			`{"match":{"claims":{` + iss + "," + tenant + `,"sub":"canary-y"}},"keep":{"session":"canary-z"}}`,
			"ok",
		},
		{
			"Revoke", `{"match":{"claims":{` + iss + "," + tenant + `,"sub":"canary-y"}},"keep":{"jti":"canary-z"}}`,
			"ok",
		},
		{"Revoke", `{"match":{"claims":{` + iss + "," + tenant + `,"sub":"canary-y"}},"keep":{"token":"` + outside + `"}}`, "ok"},
	}

	// Each key is how the audit log names the caller.
	for who, authenticate := range map[string]func(){
		"revokd://prod/writer/shop": func() { s.As(shop) },
		"token:till/": func() {
			s.As(s.Source(t, pki.RoleReader, "bare").ClientConfig("n1"))
			s.UseToken(apitest.TokenOf("writer"))
		},
	} {
		authenticate()
		for _, row := range rows {
			before := strings.Count(s.AuditText(), `"who":"`+who)
			r := s.Post(row.method, row.body)
			asWanted := r.Code == "ok"
			if row.want != "ok" {
				asWanted = r.Code == "permission_denied" && r.Detail.GetKind() == row.want
			}
			if !asWanted {
				t.Errorf("as %s: %s %s = %+v, want %s", who, row.method, row.body, r, row.want)
			}
			if added := strings.Count(s.AuditText(), `"who":"`+who) - before; added != 1 {
				t.Errorf("as %s: %s adds %d audit lines, want 1", who, row.method, added)
			}
		}

		// In a batch or a stream, only the item outside the grant is refused. The stream repeats the batch, so its
		// other item is "covered", which means already revoked.
		items := []*revokdv1.RevokeRequest{
			{Target: &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{Claims: map[string]string{"iss": "https://dev.revokd.test", "tenant_id": "acme", "sub": "canary-q" + who[:5]}}}},
			{Target: &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{Claims: map[string]string{"iss": "https://dev.revokd.test", "sub": "canary-q"}}}},
		}
		batch, err := s.Client().RevokeBatch(t.Context(),
			connect.NewRequest(&revokdv1.RevokeBatchRequest{Items: items}))
		if err != nil || batch.Msg.GetResults()[0].GetError() != nil ||
			batch.Msg.GetResults()[1].GetError().GetDetail().GetKind() != "grant" {
			t.Errorf("as %s: RevokeBatch = %v, %v, want only the second item refused, with grant", who, batch, err)
		}
		stream := s.Client().RevokeStream(t.Context())
		if err := errors.Join(stream.Send(&revokdv1.RevokeStreamRequest{Items: items}),
			stream.CloseRequest()); err != nil {
			t.Error(err)
		}
		answer, err := stream.Receive()
		if err != nil || answer.GetRefused() != 1 || answer.GetCovered() != 1 ||
			answer.GetErrors()[0].GetError().GetDetail().GetKind() != "grant" {
			t.Errorf("as %s: RevokeStream = %v, %v, want one item covered and one refused, with grant",
				who, answer, err)
		}
		if err := stream.CloseResponse(); err != nil {
			t.Error(err)
		}
	}

	// The permitted writes have taken effect.
	s.As(shop)
	if r := s.Post("Check", `{"token":"`+inside+`"}`); r.Code != "ok" ||
		r.Message.(*revokdv1.CheckResponse).GetVerdict() != revokdv1.Verdict_VERDICT_REVOKED {
		t.Errorf("Check of the tenant's token = %+v, want VERDICT_REVOKED", r)
	}
}

// A caller may have two bearer tokens at once. When one is removed or expires, it is refused and its open streams end.
func TestRemovedOrExpiredBearerTokenIsRefused(t *testing.T) {
	t.Parallel()
	apiClock := clocktest.New(apitest.Noon)
	// These select two of apitest's tokens. Despite their labels, both get the same name and role here.
	const oldToken, newToken = "writer", "reader"
	entry := func(role, expires string) string {
		return "{name: login, sha256: $" + strings.ToUpper(role) + ", role: 'subscriber,writer', expires: '" + expires + "'}"
	}
	const farExpiry = "2026-12-01T00:00:00Z"
	both := apitest.ParseCredentials(t, "tokens: ["+entry(oldToken, farExpiry)+","+entry(newToken, farExpiry)+"]")
	s := apitest.StartTLS(t, func(c *apitest.Setup) {
		c.API.Credentials = both
		c.API.Now = apiClock.Now
	})
	s.As(s.Source(t, pki.RoleReader, "bare").ClientConfig("n1"))
	statusWith := func(token string) string {
		s.UseToken(apitest.TokenOf(token))
		return s.Post("Status", "{}").Code
	}
	openStream := func(token string) *connect.BidiStreamForClient[revokdv1.RevokeStreamRequest,
		revokdv1.RevokeStreamResponse] {
		s.UseToken(apitest.TokenOf(token))
		stream := s.Client().RevokeStream(t.Context())
		err := stream.Send(&revokdv1.RevokeStreamRequest{Items: []*revokdv1.RevokeRequest{{
			Target: &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{Claims: map[string]string{"iss": "https://dev.revokd.test", "sid": "canary"}}},
		}}})
		if _, received := stream.Receive(); err != nil || received != nil {
			t.Fatalf("RevokeStream: Send() = %v, Receive() = %v, want no errors", err, received)
		}
		return stream
	}

	if withOld, withNew := statusWith(oldToken), statusWith(newToken); withOld != "ok" || withNew != "ok" {
		t.Errorf("Status = %s with the old token and %s with the new one, want ok for both", withOld, withNew)
	}

	// Remove one token while both have a stream open.
	old, fresh := openStream(oldToken), openStream(newToken)
	s.Server.Guard.SetCredentials(apitest.ParseCredentials(t, "tokens: ["+entry(newToken, farExpiry)+"]"))
	s.Server.Guard.Trusted().Recheck()
	if _, err := old.Receive(); connect.CodeOf(err) != connect.CodeUnauthenticated {
		t.Errorf("Receive() on the removed token's stream = %v, want unauthenticated", err)
	}
	if statusWith(oldToken) != "unauthenticated" || statusWith(newToken) != "ok" {
		t.Errorf("Status = %s with the removed token and %s with the other, want unauthenticated and ok",
			statusWith(oldToken), statusWith(newToken))
	}
	// The other token's stream still works.
	if err := fresh.CloseRequest(); err != nil {
		t.Error(err)
	}
	if _, err := fresh.Receive(); err != nil {
		t.Errorf("Receive() on the remaining token's stream = %v, want no error", err)
	}
	_ = fresh.CloseResponse()
	_ = old.CloseResponse()

	// Let the remaining token expire.
	s.Server.Guard.SetCredentials(apitest.ParseCredentials(t, "tokens: ["+entry(newToken, "2026-11-02T12:00:01Z")+"]"))
	ending := openStream(newToken) // half a second is left
	if _, err := ending.Receive(); connect.CodeOf(err) != connect.CodeUnauthenticated {
		t.Errorf("Receive() on the expired token's stream = %v, want unauthenticated", err)
	}
	_ = ending.CloseResponse()
	apiClock.Advance(time.Second / 2)
	if statusWith(newToken) != "unauthenticated" {
		t.Errorf("Status with the expired token = %s, want unauthenticated", statusWith(newToken))
	}

	// Without a credentials file, the client certificate authenticates the caller.
	s.Server.Guard.SetCredentials(nil)
	if statusWith(newToken) != "ok" {
		t.Errorf("Status without a credentials file = %s, want ok", statusWith(newToken))
	}

	// None of this has put a bearer token in the log.
	for _, role := range pki.ClientRoles() {
		if strings.Contains(s.Logs.String(), apitest.TokenOf(string(role))) {
			t.Errorf("the log has the token of a %s, want no tokens there", role)
		}
	}
}

// An address gets the same 401 for ten wrong tokens a minute, and 429 for further ones. Valid tokens and other
// addresses are not affected.
func TestFailedAuthenticationsAreLimited(t *testing.T) {
	t.Parallel()
	apiClock := clocktest.New(apitest.Noon)
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.API.Credentials = apitest.Tokens(t)
		c.API.Now = apiClock.Now
	})
	statusFrom := func(addr, header string) (int, http.Header, string) {
		r := httptest.NewRequest(http.MethodPost, "http://localhost"+revokdv1connect.RevocationServiceStatusProcedure,
			strings.NewReader("{}"))
		r.RemoteAddr = addr
		r.Header.Set("Content-Type", "application/json")
		if header != "" {
			r.Header.Set("Authorization", header)
		}
		w := httptest.NewRecorder()
		f.Server.ServeHTTP(w, r)
		return w.Code, w.Header(), w.Body.String()
	}

	// Use up the attempts of address a.
	const a, b = "127.0.0.1:1", "127.0.0.2:1"
	_, _, wantBody := statusFrom(b, "") // the response without any token
	wrong := []string{
		"Bearer " + apitest.TokenOf("nobody"), "Bearer x", "Basic dXNlcjpwYXNz", "Bearer",
		"bearer " + strings.Repeat("a", 4000),
	}
	for i := range access.FailuresPerMinute {
		code, header, text := statusFrom(a, wrong[i%len(wrong)])
		if code != http.StatusUnauthorized || text != wantBody ||
			header.Get("WWW-Authenticate") != `Bearer realm="revokd"` {
			t.Errorf("wrong token %d gets %d %s, want 401 with WWW-Authenticate and %s", i+1, code, text, wantBody)
		}
	}
	if code, header, text := statusFrom(a, wrong[0]); code != http.StatusTooManyRequests ||
		header.Get("Retry-After") == "" ||
		!strings.Contains(text, `"kind":"attempts"`) {
		t.Errorf("the eleventh wrong token gets %d %v %s, want 429 attempts with Retry-After", code, header, text)
	}

	if code, _, text := statusFrom(a, "Bearer "+apitest.TokenOf("reader")); code != http.StatusOK {
		t.Errorf("a valid token from the same address gets %d %s, want 200", code, text)
	}
	if code, _, _ := statusFrom(b, wrong[0]); code != http.StatusUnauthorized {
		t.Errorf("a wrong token from another address gets %d, want 401", code)
	}
	if code, _, _ := statusFrom(a, ""); code != http.StatusUnauthorized {
		t.Errorf("a request without a token gets %d, want 401", code)
	}

	// The address gets a new attempt after six seconds.
	apiClock.Advance(6*time.Second - time.Millisecond)
	if code, _, _ := statusFrom(a, wrong[0]); code != http.StatusTooManyRequests {
		t.Errorf("a wrong token after 5.999 s gets %d, want 429", code)
	}
	apiClock.Advance(time.Millisecond)
	if code, _, _ := statusFrom(a, wrong[0]); code != http.StatusUnauthorized {
		t.Errorf("a wrong token after 6 s gets %d, want 401", code)
	}

	// Without TLS, even a valid token is accepted only from loopback.
	for addr, want := range map[string]int{
		"10.0.0.1:1": http.StatusForbidden, "[::1]:1": http.StatusOK,
		"[::ffff:10.0.0.1]:1": http.StatusForbidden, "nonsense": http.StatusForbidden,
	} {
		code, _, text := statusFrom(addr, "Bearer "+apitest.TokenOf("reader"))
		wrongReason := code != http.StatusOK && !strings.Contains(text, `"kind":"plaintext"`)
		if code != want || wrongReason {
			t.Errorf("a valid token from %s gets %d %s, want %d", addr, code, text, want)
		}
	}
}

// Each writer has a rate limit, and all writers of an issuer share another. Admins have none.
func TestWriteRateIsLimitedPerWriterAndIssuer(t *testing.T) {
	t.Parallel()
	s := apitest.StartTLS(t, func(c *apitest.Setup) {
		c.API.Rates.Writer = 1000
		c.API.Rates.Bulk = 100_000
		c.API.Rates.Issuer = 2500
		c.API.Credentials = apitest.ParseCredentials(t, "certificates: [{name: slow, rate: 50}]")
	})
	items := func(n int, iss string) *connect.Request[revokdv1.RevokeBatchRequest] {
		m := &revokdv1.RevokeBatchRequest{}
		for i := range n {
			m.Items = append(m.Items,
				&revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{
					Claims:   map[string]string{"iss": iss, "sid": "canary"},
					Integers: map[string]int64{"n": int64(i % 8)},
				}}})
		}
		return connect.NewRequest(m)
	}
	const issuerA, issuerB = "https://dev.revokd.test", "https://other.example"
	as := func(role pki.Role, name string) { s.As(s.Source(t, role, name).ClientConfig("n1")) }

	// write sends n items. It returns "ok", or the field that names the exceeded limit and the Retry-After.
	write := func(n int, iss string) (field, retry string) {
		t.Helper()
		_, err := s.Client().RevokeBatch(t.Context(), items(n, iss))
		if err == nil {
			return "ok", ""
		}
		r := s.ConnectError(err)
		if r.Code != "resource_exhausted" || r.Detail.GetKind() != "rate" {
			t.Fatalf("RevokeBatch = %+v, want ok or the refusal rate", r)
		}
		return r.Detail.GetField(), r.Retry
	}
	// checkWrite sends n items. field is "ok", or the limit that must refuse them: "writer" or "match.iss" (the
	// issuer's). retry is the expected Retry-After, in seconds.
	checkWrite := func(what string, n int, iss, field, retry string) {
		t.Helper()
		if f, after := write(n, iss); f != field || after != retry {
			t.Errorf("%s: RevokeBatch = %s with Retry-After %q, want %s with %q", what, f, after, field, retry)
		}
	}

	// One writer may write 1000 records a second.
	as(pki.RoleWriter, "w1")
	checkWrite("exactly the writer's limit", 1000, issuerA, "ok", "")
	checkWrite("one more", 1, issuerA, "writer", "1")
	s.Clock.Advance(time.Second / 2)
	checkWrite("half a second later, too many", 501, issuerA, "writer", "1")
	checkWrite("half a second later", 500, issuerA, "ok", "")

	// Several writers together reach the issuer's limit of 2500.
	as(pki.RoleWriter, "w2")
	checkWrite("another writer", 1000, issuerA, "ok", "")
	as(pki.RoleWriter, "w3")
	checkWrite("still within the issuer's limit", 1000, issuerA, "ok", "")
	as(pki.RoleWriter, "w4")
	checkWrite("beyond the issuer's limit", 1000, issuerA, "match.iss", "1")
	as(pki.RoleWriter, "w5")
	checkWrite("another issuer", 1000, issuerB, "ok", "")

	// A credential may set a lower rate, which still allows one full batch.
	as(pki.RoleWriter, "slow")
	checkWrite("one full batch", 1000, issuerB, "ok", "")
	checkWrite("beyond the lower rate", 100, issuerB, "writer", "3") // 100 at 50/s take 2 s, reported as 3

	as(pki.RoleAdmin, "root")
	for range 4 {
		checkWrite("an admin", 1000, issuerA, "ok", "")
	}
}

// A writer that is restricted to one tenant stores its revocations with that tenant. A Redis check by id that names no
// tenant cannot tell whether they apply to it, so it must fail instead of answering "active".
func TestCheckWithoutTenantFailsForTenantRevocation(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.API.Dev = nil
		c.API.Now = func() time.Time { return apitest.Noon }
		c.API.Credentials = apitest.ParseCredentials(t,
			"tokens: [{name: app, sha256: $WRITER, role: writer, expires: 2026-12-01T00:00:00Z, "+
				"grants: [{iss: '"+devissuer.Name+"', tenant_id: canary-acme}]}]")
	})
	f.UseToken(apitest.TokenOf("writer"))
	raw := f.MintJSON(`{"sub":"canary-ann","claims":{"jti":"canary-1","tenant_id":"canary-acme"}}`)
	f.Post("Revoke", `{"token":"`+raw+`"}`)
	f.Post("Block", `{"who":{"user":"canary-bob","tenant":"canary-acme"}}`)

	redis := apitest.DialRedis(t, f.ServeRedis())
	redis.Do("AUTH", apitest.TokenOf("writer"))
	wantReply := func(command, want string) {
		t.Helper()
		if got := redis.Do(strings.Fields(command)...); !strings.Contains(got, want) {
			t.Errorf("Redis command %s = %q, want %q", command, got, want)
		}
	}

	// canary-1 and canary-bob are revoked only within their tenant. Without it, the verdict is unknown with the cause
	// "text".
	wantReply("EXISTS blacklist:canary-1", "cannot judge: text")
	wantReply("EXISTS blacklist:canary-2", "0")
	wantReply("REVOKD.CHECK USER canary-bob", "text")
	wantReply("REVOKD.CHECK USER canary-bob TENANT canary-zeta", "active")
	wantReply("REVOKD.CHECK ID x USER canary-bob SESSION s CLIENT c TENANT canary-acme ISSUER "+devissuer.Name,
		"revoked")

	// Once the block is lifted, the tenant no longer matters.
	f.Post("Unblock", `{"who":{"user":"canary-bob","tenant":"canary-acme"}}`)
	wantReply("REVOKD.CHECK USER canary-bob", "active")
}
