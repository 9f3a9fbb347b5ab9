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

// confirmationIn returns what an error asks to be confirmed; nil if nothing.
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

func wideRequest(claims map[string]string, options *revokdv1.WriteOptions) *revokdv1.RevokeRequest {
	return &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{Claims: claims}}, Options: options}
}

// What denies everything, or everything of an issuer, needs a second call with the code of the first: of the same caller, with the same content, in time.
func TestConfirm(t *testing.T) {
	t.Parallel()
	s := apitest.StartTLS(t)
	admin, other := s.Source(t, pki.RoleAdmin, "root").ClientConfig("n1"), s.Source(t, pki.RoleAdmin, "toor").ClientConfig("n1")
	s.As(admin)
	iss := map[string]string{"iss": "https://dev.revokd.test"}
	revoke := func(claims map[string]string, code, key string) (*revokdv1.RevokeResponse, *revokdv1.Confirmation) {
		t.Helper()
		r, err := s.Client().Revoke(t.Context(), connect.NewRequest(wideRequest(claims, &revokdv1.WriteOptions{Confirmation: code, IdempotencyKey: key})))
		if err == nil {
			return r.Msg, nil
		}
		c := confirmationIn(err)
		if c == nil || connect.CodeOf(err) != connect.CodeFailedPrecondition {
			t.Fatalf("%v", err)
		}
		return nil, c
	}
	live := func() int { return s.Node.Status().Table.Items }
	for name, claims := range map[string]map[string]string{"{}": nil, "{iss}": iss} {
		before := live()
		_, c := revoke(claims, "", "")
		if c.GetCode() == "" || !c.GetExpiresAt().AsTime().Equal(s.Clock.Now().Add(admission.ConfirmTime)) || c.GetLiveRecords() != int64(before) || len(c.GetIssuers()) != 1 ||
			!strings.HasPrefix(c.GetEffect(), map[string]string{"{}": "every token of every issuer", "{iss}": "every token of the issuer"}[name]) {
			t.Errorf("%s: %v", name, c)
		}
		if live() != before {
			t.Errorf("%s: the first call has done something", name)
		}
		// Nothing but the same does it.
		if _, again := revoke(claims, c.GetCode()+"x", ""); again == nil {
			t.Error("another code")
		}
		swapped := iss
		if claims != nil {
			swapped = nil
		}
		if _, again := revoke(swapped, c.GetCode(), ""); again == nil {
			t.Error("another match")
		}
		s.As(other)
		if _, again := revoke(claims, c.GetCode(), ""); again == nil {
			t.Error("another caller")
		}
		s.As(admin)
		if _, err := s.Client().Block(t.Context(), connect.NewRequest(&revokdv1.BlockRequest{
			Match: &revokdv1.Match{Claims: claims}, Options: &revokdv1.WriteOptions{Confirmation: c.GetCode()},
		})); confirmationIn(err) == nil || !strings.Contains(confirmationIn(err).GetEffect(), "old or new, until it is unblocked") {
			t.Errorf("another method: %v", err)
		}
		if r, again := revoke(claims, c.GetCode(), ""); again != nil || r.GetOutcome() != revokdv1.Outcome_OUTCOME_REVOKED || live() == before {
			t.Errorf("%s: the second call: %v", name, r)
		}
		// It may repeat the request, with a key of the call or without one.
		_, c = revoke(claims, "", "k"+name)
		for _, key := range []string{"k" + name, "k" + name, "k2" + name, ""} {
			if _, again := revoke(claims, c.GetCode(), key); again != nil {
				t.Errorf("again, with the key %q", key)
			}
		}
		// In time, to the millisecond.
		_, c = revoke(claims, "", "")
		s.Advance(admission.ConfirmTime)
		if _, again := revoke(claims, c.GetCode(), ""); again == nil {
			t.Error("too late")
		}
	}
	// Many at once cannot be confirmed; what names more than an issuer need not be, nor what lifts.
	batch, err := s.Client().RevokeBatch(t.Context(), connect.NewRequest(&revokdv1.RevokeBatchRequest{Items: []*revokdv1.RevokeRequest{wideRequest(iss, nil), wideRequest(nil, nil)}}))
	if err != nil || batch.Msg.GetResults()[0].GetError().GetDetail().GetKind() != "confirm" || batch.Msg.GetResults()[1].GetError().GetDetail().GetKind() != "confirm" {
		t.Errorf("a batch: %v, %v", batch, err)
	}
	for method, body := range map[string]string{
		"Revoke": `{"match":{"claims":{"iss":"https://dev.revokd.test","client_id":"canary"}}}`, "Unblock": `{"match":{}}`,
	} {
		if r := s.Post(method, body); r.Code != "ok" {
			t.Errorf("%s: %+v", method, r)
		}
	}
	// The audit has the first call as a refusal, and nobody's log has a code.
	_, c := revoke(nil, "", "")
	if !strings.Contains(s.AuditText(), `"error":"confirm"`) || strings.Contains(s.Logs.String()+s.AuditText(), c.GetCode()) {
		t.Error("the audit has no refusal, or a log the code")
	}
	if r := s.Post("Revoke", `{"match":{}}`); r.Code != "failed_precondition" || r.Detail.GetKind() != "confirm" {
		t.Errorf("%+v", r)
	}
}
