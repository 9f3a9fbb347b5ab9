package rpc_test

import (
	"errors"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// confirmationIn returns the request for a confirmation in the details of err, or nil.
func confirmationIn(err error) *revokdv1.Confirmation {
	if e, ok := errors.AsType[*connect.Error](err); ok {
		for _, d := range e.Details() {
			if v, err := d.Value(); err == nil {
				if c, ok := v.(*revokdv1.Confirmation); ok {
					return c
				}
			}
		}
	}
	return nil
}

func revokeByClaims(claims map[string]string, options *revokdv1.WriteOptions) *revokdv1.RevokeRequest {
	return &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{Claims: claims}}, Options: options}
}

// Revoking all tokens, or all tokens of an issuer, takes a second call with the confirmation code from the first. It
// must come from the same caller, with the same request, before the code expires.
func TestWideRevocationNeedsConfirmation(t *testing.T) {
	t.Parallel()
	s := apitest.StartTLS(t)
	admin, other := s.Source(t, pki.RoleAdmin, "root").ClientConfig("n1"), s.Source(t, pki.RoleAdmin, "toor").ClientConfig("n1")
	s.As(admin)
	iss := map[string]string{"iss": "https://dev.revokd.test"}
	// revoke calls Revoke with a confirmation code and an idempotency key, either of which may be empty. It returns the
	// response, or else the node's request for a confirmation.
	revoke := func(claims map[string]string, code, key string) (*revokdv1.RevokeResponse, *revokdv1.Confirmation) {
		t.Helper()
		r, err := s.Client().Revoke(t.Context(),
			connect.NewRequest(revokeByClaims(claims, &revokdv1.WriteOptions{Confirmation: code, IdempotencyKey: key})))
		if err == nil {
			return r.Msg, nil
		}
		c := confirmationIn(err)
		if c == nil || connect.CodeOf(err) != connect.CodeFailedPrecondition {
			t.Fatalf("Revoke(%v) = %v, want success, or failed_precondition with a confirmation code", claims, err)
		}
		return nil, c
	}
	recordCount := func() int { return s.Node.Status().Table.Items }

	for name, claims := range map[string]map[string]string{"{}": nil, "{iss}": iss} {
		// The first call describes the effect, and stores nothing.
		before := recordCount()
		_, c := revoke(claims, "", "")
		wantEffect := map[string]string{"{}": "every token of every issuer", "{iss}": "every token of the issuer"}[name]
		hasFreshCode := c.GetCode() != "" && c.GetExpiresAt().AsTime().Equal(s.Clock.Now().Add(admission.ConfirmTime))
		describesEffect := c.GetLiveRecords() == int64(before) && len(c.GetIssuers()) == 1 &&
			strings.HasPrefix(c.GetEffect(), wantEffect)
		if !hasFreshCode || !describesEffect {
			t.Errorf("first Revoke(%s) = %v, want a code, its expiry, %d live records, one issuer and the effect",
				name, c, before)
		}
		if recordCount() != before {
			t.Errorf("first Revoke(%s) leaves %d records, want %d as before", name, recordCount(), before)
		}

		// The code confirms only the same request of the same caller.
		if _, challenge := revoke(claims, c.GetCode()+"x", ""); challenge == nil {
			t.Errorf("Revoke(%s) with a wrong code succeeded, want a refusal", name)
		}
		swapped := iss
		if claims != nil {
			swapped = nil
		}
		if _, challenge := revoke(swapped, c.GetCode(), ""); challenge == nil {
			t.Errorf("Revoke of another match with the code for %s succeeded, want a refusal", name)
		}
		s.As(other)
		if _, challenge := revoke(claims, c.GetCode(), ""); challenge == nil {
			t.Errorf("Revoke(%s) with another caller's code succeeded, want a refusal", name)
		}
		s.As(admin)
		if _, err := s.Client().Block(t.Context(), connect.NewRequest(&revokdv1.BlockRequest{
			Match: &revokdv1.Match{Claims: claims}, Options: &revokdv1.WriteOptions{Confirmation: c.GetCode()},
		})); confirmationIn(err) == nil || !strings.Contains(confirmationIn(err).GetEffect(), "old or new, until it is unblocked") {
			t.Errorf("Block(%s) with the code of Revoke = %v, want a request to confirm the block", name, err)
		}

		// The same request of the same caller succeeds with the code.
		if r, challenge := revoke(claims, c.GetCode(), ""); challenge != nil ||
			r.GetOutcome() != revokdv1.Outcome_OUTCOME_REVOKED || recordCount() == before {
			t.Errorf("Revoke(%s) with its code = %v, want OUTCOME_REVOKED and a new record", name, r)
		}

		// The code stays valid for retries, whatever their idempotency key is.
		_, c = revoke(claims, "", "k"+name)
		for _, key := range []string{"k" + name, "k" + name, "k2" + name, ""} {
			if _, challenge := revoke(claims, c.GetCode(), key); challenge != nil {
				t.Errorf("repeated Revoke(%s) with the idempotency key %q = %v, want success", name, key, challenge)
			}
		}

		// The code expires after exactly ConfirmTime.
		_, c = revoke(claims, "", "")
		s.Advance(admission.ConfirmTime)
		if _, challenge := revoke(claims, c.GetCode(), ""); challenge == nil {
			t.Errorf("Revoke(%s) with an expired code succeeded, want a refusal", name)
		}
	}

	// A batch refuses such items. A narrower revocation and an unblock need no confirmation.
	batch, err := s.Client().RevokeBatch(t.Context(), connect.NewRequest(&revokdv1.RevokeBatchRequest{
		Items: []*revokdv1.RevokeRequest{revokeByClaims(iss, nil), revokeByClaims(nil, nil)},
	}))
	if err != nil || batch.Msg.GetResults()[0].GetError().GetDetail().GetKind() != "confirm" ||
		batch.Msg.GetResults()[1].GetError().GetDetail().GetKind() != "confirm" {
		t.Errorf("RevokeBatch = %v, %v, want the error kind confirm for both items", batch, err)
	}
	for method, body := range map[string]string{
		"Revoke": `{"match":{"claims":{"iss":"https://dev.revokd.test","client_id":"canary"}}}`, "Unblock": `{"match":{}}`,
	} {
		if r := s.Post(method, body); r.Code != "ok" {
			t.Errorf("%s(%s) = %+v, want ok", method, body, r)
		}
	}

	// The first call is audited as a refusal. Its code is in no log.
	_, c := revoke(nil, "", "")
	if !strings.Contains(s.AuditText(), `"error":"confirm"`) ||
		strings.Contains(s.Logs.String()+s.AuditText(), c.GetCode()) {
		t.Errorf("audit log = %s, want the error confirm, and the code %s in no log", s.AuditText(), c.GetCode())
	}

	// A call in JSON needs the confirmation too.
	if r := s.Post("Revoke", `{"match":{}}`); r.Code != "failed_precondition" || r.Detail.GetKind() != "confirm" {
		t.Errorf("Revoke({}) as JSON = %+v, want failed_precondition of the kind confirm", r)
	}
}
