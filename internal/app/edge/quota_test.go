package edge_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// matchItems returns items whose matches have these claims, and a jti each.
func matchItems(claims map[string]string, names ...string) (items []*revokdv1.RevokeRequest) {
	for _, jti := range names {
		m := &revokdv1.Match{Claims: map[string]string{"jti": jti}}
		for k, v := range claims {
			m.Claims[k] = v
		}
		items = append(items, &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: m}})
	}
	return items
}

// A grant (the claims to which a credential is restricted) and an issuer each have a quota of unexpired revocations,
// which applies to every write method. A refusal names the quota, and is counted and audited. Repeated writes, checks
// and admins are not limited.
func TestQuotasLimitGrantsAndIssuers(t *testing.T) {
	t.Parallel()
	const grant = "grants: [{iss: https://dev.revokd.test, tenant_id: canary-acme}], records: 4"
	s := apitest.StartTLS(t, func(c *apitest.Setup) {
		c.API.Now = func() time.Time { return apitest.Noon }
		c.Node.IssuerRecords = 6
		c.API.Credentials = apitest.ParseCredentials(t,
			"tokens: [{name: till, sha256: $WRITER, role: writer, expires: 2026-12-01T00:00:00Z, "+grant+"}]\n"+
				"certificates: [{name: shop, "+grant+"}]")
	})
	const iss = `"iss":"https://dev.revokd.test"`
	shop := s.Source(t, pki.RoleWriter, "shop").ClientConfig("n1")
	withoutGrant := s.Source(t, pki.RoleWriter, "free").ClientConfig("n1")
	root := s.Source(t, pki.RoleAdmin, "root").ClientConfig("n1")
	bare := s.Source(t, pki.RoleReader, "bare").ClientConfig("n1")
	useTillToken := func() { s.As(bare); s.UseToken(apitest.TokenOf("writer")) }
	acme := func(jti string) string {
		return `{"match":{"claims":{` + iss + `,"tenant_id":"canary-acme","jti":"canary-` + jti + `"}}}`
	}
	other := func(jti string) string { return `{"match":{"claims":{` + iss + `,"jti":"canary-` + jti + `"}}}` }
	wantOK := func(what string, r apitest.Reply) {
		t.Helper()
		if r.Code != "ok" {
			t.Errorf("%s: the write returns %+v, want ok", what, r)
		}
	}
	wantOverQuota := func(what string, r apitest.Reply, field, limit string) {
		t.Helper()
		if d := r.Detail; r.Code != "resource_exhausted" || d.GetKind() != "quota" || d.GetField() != field ||
			d.GetLimit() != limit || r.Retry != "30" {
			t.Errorf("%s: the write returns %+v, want the refusal quota for %s: %s", what, r, field, limit)
		}
	}
	const grantLimit = "at most 4 live revocations for one {iss,tenant_id}: records of the credential"
	const issuerLimit = "at most 6 live revocations for one {iss}: --issuer-records"

	// The certificate shop and the token till have the same grant, and so share its quota of 4.
	s.As(shop)
	wantOK("the first", s.Post("Revoke", acme("a")))
	wantOK("the second", s.Post("Block", `{"match":{"claims":{`+iss+`,"tenant_id":"canary-acme","sub":"canary-b"}}}`))
	wantOK("the same user",
		s.Post("Unblock", `{"match":{"claims":{`+iss+`,"tenant_id":"canary-acme","sub":"canary-b"}}}`))
	useTillToken()
	wantOK("the third, with a token", s.Post("Revoke", acme("c")))
	wantOK("the fourth", s.Post("Revoke", acme("d")))
	wantOverQuota("the fifth", s.Post("Revoke", acme("e")), "match", grantLimit)
	wantOverQuota("a block",
		s.Post("Block", `{"match":{"claims":{`+iss+`,"tenant_id":"canary-acme","sub":"canary-f"}}}`),
		"match", grantLimit)
	wantOK("a repeat of the first", s.Post("Revoke", acme("a")))
	s.As(shop)
	wantOverQuota("the fifth, with a certificate", s.Post("Revoke", acme("e")), "match", grantLimit)

	// The quota also applies to gRPC and to a dry run.
	fifth := matchItems(map[string]string{"iss": "https://dev.revokd.test", "tenant_id": "canary-acme"}, "canary-e")[0]
	r := s.ConnectError(apitest.ErrorOf(s.Client(connect.WithGRPC()).Revoke(t.Context(), connect.NewRequest(fifth))))
	if r.Detail.GetKind() != "quota" || r.Code != "resource_exhausted" {
		t.Errorf("Revoke over gRPC = %+v, want the refusal quota", r)
	}
	dryRun := &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Revoke{Revoke: fifth}}
	_, err := s.Client().Rehearse(t.Context(), connect.NewRequest(dryRun))
	if connect.CodeOf(err) != connect.CodeResourceExhausted {
		t.Errorf("Rehearse = %v, want resource_exhausted", err)
	}

	// A writer without a grant uses up the issuer's quota of 6.
	s.As(withoutGrant)
	wantOK("the fifth of the issuer", s.Post("Revoke", other("a")))
	items := matchItems(map[string]string{"iss": "https://dev.revokd.test"}, "canary-a", "canary-b", "canary-c")
	batch, err := s.Client().RevokeBatch(t.Context(), connect.NewRequest(&revokdv1.RevokeBatchRequest{Items: items}))
	if err != nil || batch.Msg.GetResults()[1].GetResponse() == nil ||
		batch.Msg.GetResults()[2].GetError().GetDetail().GetLimit() != issuerLimit {
		t.Errorf("RevokeBatch = %v, %v, want the second item stored and the third over the issuer's quota", batch, err)
	}
	stream := s.Client().RevokeStream(t.Context())
	if err := errors.Join(stream.Send(&revokdv1.RevokeStreamRequest{Items: items}), stream.CloseRequest()); err != nil {
		t.Error(err)
	}
	answer, err := stream.Receive()
	if err != nil || answer.GetCovered() != 2 || answer.GetRefused() != 1 ||
		answer.GetErrors()[0].GetError().GetDetail().GetKind() != "quota" {
		t.Errorf("RevokeStream = %v, %v, want two items covered and one over the quota", answer, err)
	}
	if err := stream.CloseResponse(); err != nil {
		t.Error(err)
	}
	wantOverQuota("beyond the issuer's", s.Post("Revoke", other("c")), "match.iss", issuerLimit)
	wantOK("another issuer", s.Post("Revoke", `{"match":{"claims":{"iss":"https://other.example","jti":"canary-a"}}}`))
	if r := s.Post("CheckBatch", `{"items":[{"claims":{`+iss+`,"jti":"canary-b","iat":1793620000,"exp":1793630000}}]}`); r.Field("results.0.response.verdict") != "VERDICT_REVOKED" {
		t.Errorf("CheckBatch = %s, want VERDICT_REVOKED", r.Field("results.0"))
	}

	s.As(root)
	for i := range 10 {
		wantOK("an admin", s.Post("Revoke", acme(fmt.Sprint("root", i))))
	}

	// Revoke was refused four times above, and Block, Rehearse, RevokeBatch and RevokeStream once each.
	if _, text := s.Get("/metrics"); !strings.Contains(text,
		`revokd_api_refused_total{kind="quota",method="/revokd.v1.RevocationService/Revoke"} 4`) {
		t.Error("/metrics has another count of quota refusals for Revoke, want 4")
	}
	if n := strings.Count(s.AuditText(), `"outcome":"refused","error":"quota"`); n != 8 {
		t.Errorf("the audit log has %d quota refusals, want 8", n)
	}
}

// A shape is the combination of claim names in a revocation, and is live while a stored revocation has it. One writer
// may introduce only 16 of the 64 live shapes, and the last 8 are reserved for admins.
func TestClaimCombinationsAreLimitedPerWriter(t *testing.T) {
	t.Parallel()
	s := apitest.StartTLS(t)
	shape := func(i int) string {
		return fmt.Sprintf(`{"match":{"claims":{"iss":"https://dev.revokd.test","claim%d":"canary"}}}`, i)
	}
	next := 0
	// addShapes writes count new shapes as the given caller.
	addShapes := func(count int, role pki.Role, name string) {
		t.Helper()
		s.As(s.Source(t, role, name).ClientConfig("n1"))
		for range count {
			if r := s.Post("Revoke", shape(next)); r.Code != "ok" {
				t.Fatalf("Revoke with shape %d as %s = %+v, want ok", next, name, r)
			}
			next++
		}
	}
	refused := func(limit string) {
		t.Helper()
		if r := s.Post("Revoke", shape(next)); r.Code != "resource_exhausted" || r.Detail.GetKind() != "shapes" ||
			!strings.HasPrefix(r.Detail.GetLimit(), limit) {
			t.Errorf("Revoke with a further shape = %+v, want the refusal shapes: %s", r, limit)
		}
	}

	addShapes(revocation.WriterShapes, pki.RoleWriter, "w1")
	refused("at most 16 combinations")

	// A writer at its limit may still use a shape that is live.
	addShapes(revocation.WriterShapes, pki.RoleWriter, "w2")
	if r := s.Post("Revoke", strings.Replace(shape(0), "canary", "canary2", 1)); r.Code != "ok" {
		t.Errorf("Revoke with a live shape = %+v, want ok", r)
	}

	// Use up the shapes of all writers, and then those of admins.
	addShapes(revocation.WriterShapes, pki.RoleWriter, "w3")
	addShapes(revocation.MaxLiveShapes-revocation.AdminShapes-3*revocation.WriterShapes, pki.RoleWriter, "w4")
	refused("at most 64 combinations of claim names with live records, 8 of them for admins")
	addShapes(revocation.AdminShapes, pki.RoleAdmin, "root")
	refused("at most 64 combinations")
}
