package edge

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// A value of the wrong type is refused with the name of its field and the type that it must have.
func TestWrongType(t *testing.T) {
	f := start(t)
	for _, c := range []struct{ method, body, want string }{
		{"Revoke", `{"token":7}`, "token must be a text in quotes"},
		{"Revoke", `{"reason":"REASON_LOGOUT","token":["canary"]}`, "token must be a text in quotes"},
		{"Revoke", `{"match":{"claims":{"iss":"i","canary":7}}}`, "match.claims must be an object, and each value in it a text in quotes"},
		{"Revoke", `{"match":{"claims":{"iss":"i"},"integers":{"canary":"x"}}}`, "match.integers must be an object, and each value in it an integer"},
		{"Revoke", `{"match":"canary"}`, "match must be an object"},
		{"Revoke", "{\"match\":\n{\"claims\":{\"Zoë\":\"Zoë\"}},\"scope\":\"canary\"}", "scope must be one of SCOPE_TOKEN, SCOPE_SESSION, SCOPE_SUBJECT at line 2"},
		{"Revoke", `{"expiresAt":1767225600}`, "expiresAt must be a time such as 2026-01-31T12:00:00Z, in quotes"},
		{"Revoke", `{"expires_at":"tomorrow"}`, "expiresAt must be a time"},
		{"Revoke", `{"below":{"claim":"ver","value":"seven"}}`, "below.value must be an integer"},
		{"Revoke", `{"options":{"ackTimeout":5}}`, "options.ackTimeout must be a duration"},
		{"RevokeBatch", `{"items":[{"token":"a"},{"token":true}]}`, "items.token must be a text in quotes"},
		{"RevokeBatch", `{"items":{"token":"a"}}`, "items must be a list, and each element an object"},
		{"Check", `{"claims":"canary"}`, "claims must be an object"},
		{"Check", `{"payload":{"sub":"canary"}}`, "payload must be bytes in base64"},
	} {
		r := f.post(c.method, c.body)
		if r.code != "invalid_argument" || !strings.Contains(r.text, c.want) || strings.Contains(r.text, "canary") {
			t.Errorf("%s: %s %s, want %q", c.body, r.code, r.text, c.want)
		}
	}
}

// A member that a message does not have is answered with those that it has.
func TestMembers(t *testing.T) {
	f := start(t)
	for _, c := range []struct{ method, body, want string }{
		{"Check", `{"jwt":"canary"}`, "at line 1, column 2; it has token, "},
		{"Check", `{"token":"canary","canary":{"a":[1]}}`, "; it has token, "},
		{"Revoke", `{"user":"canary"}`, ", who, "},
		{"Revoke", `{"who":{"sub":"canary"}}`, "; it has issuer, user, session, client, tenant, match"},
		{"Revoke", `{"match":{"sub":"canary"}}`, "; it has claims, integers, booleans"},
		{"RevokeBatch", `{"items":[{"token":"canary"},{"canary:":1}]}`, "no such member"},
		{"RevokeBatch", `{"items":[{"token":"canary"},{"user":1}]}`, ", who, "},
	} {
		r := f.post(c.method, c.body)
		if r.code != "invalid_argument" || !strings.Contains(r.text, c.want) || strings.Contains(r.text, "canary") {
			t.Errorf("%s: %s %s, want %q", c.body, r.code, r.text, c.want)
		}
	}
}

// What curl sends without a header is no JSON, and the answer says so.
func TestWithoutContentType(t *testing.T) {
	f := start(t)
	for _, kind := range []string{"application/x-www-form-urlencoded", "text/plain", ""} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.url+"/revokd.v1.RevocationService/Check", strings.NewReader(`{"token":"canary"}`))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", kind)
		res, text := f.do(r)
		if res.StatusCode != http.StatusUnsupportedMediaType || !strings.Contains(text, "content-type: application/json") {
			t.Errorf("%q: %d %s", kind, res.StatusCode, text)
		}
	}
}

// A field that a later client knows may narrow what is revoked: without it more would be.
func TestUnknownFields(t *testing.T) {
	f := start(t)
	later := func(m proto.Message) {
		b := protowire.AppendTag(m.ProtoReflect().GetUnknown(), 777, protowire.BytesType)
		m.ProtoReflect().SetUnknown(protowire.AppendString(b, "canary"))
	}
	match := func() *revokdv1.Match {
		return &revokdv1.Match{Claims: map[string]string{"iss": "https://dev.revokd.test", "tenant_id": "acme"}}
	}
	revoke := func(m *revokdv1.Match) *revokdv1.RevokeRequest {
		return &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: m}}
	}
	options := &revokdv1.WriteOptions{}
	later(options)
	narrower, top, unblock, check := match(), revoke(match()), &revokdv1.UnblockRequest{Match: match()}, &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Payload{Payload: []byte("{}")}}
	for _, m := range []proto.Message{narrower, top, unblock, check} {
		later(m)
	}
	c, ctx := f.client(), t.Context()
	stream := f.stream()
	_ = stream.Send(&revokdv1.RevokeStreamRequest{Items: []*revokdv1.RevokeRequest{revoke(match())}, Options: options})
	_, streamed := stream.Receive()
	for name, err := range map[string]error{
		"request":          errorOf(c.Revoke(ctx, connect.NewRequest(top))),
		"match":            errorOf(c.Revoke(ctx, connect.NewRequest(revoke(narrower)))),
		"match in a batch": errorOf(c.RevokeBatch(ctx, connect.NewRequest(&revokdv1.RevokeBatchRequest{Items: []*revokdv1.RevokeRequest{revoke(match()), revoke(narrower)}}))),
		"options":          errorOf(c.RevokeBatch(ctx, connect.NewRequest(&revokdv1.RevokeBatchRequest{Items: []*revokdv1.RevokeRequest{revoke(match())}, Options: options}))),
		"stream":           streamed,
		"block":            errorOf(c.Block(ctx, connect.NewRequest(&revokdv1.BlockRequest{Match: narrower}))),
		"unblock":          errorOf(c.Unblock(ctx, connect.NewRequest(unblock))),
		"rehearsal":        errorOf(c.Rehearse(ctx, connect.NewRequest(&revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Revoke{Revoke: revoke(narrower)}}))),
		"check":            errorOf(c.Check(ctx, connect.NewRequest(check))),
		"check in a batch": errorOf(c.CheckBatch(ctx, connect.NewRequest(&revokdv1.CheckBatchRequest{Items: []*revokdv1.CheckRequest{check}}))),
		"explanation":      errorOf(c.Explain(ctx, connect.NewRequest(check))),
	} {
		if r := f.connectError(err); r.code != "invalid_argument" || !strings.Contains(r.text, "field 777 of ") || strings.Contains(r.text, "canary") {
			t.Errorf("%s: %s %s", name, r.code, r.text)
		}
	}
	// Nothing was written, and what neither writes nor checks skips the field.
	status := &revokdv1.StatusRequest{}
	later(status)
	if s, err := c.Status(ctx, connect.NewRequest(status)); err != nil || s.Msg.GetRecords() != 0 {
		t.Errorf("%v, %v", s, err)
	}
}

// A token is found in what people and programs put around it.
func TestTokenWithSomethingAround(t *testing.T) {
	f := start(t)
	one := f.mintJSON(`{"sub":"ann"}`)
	for _, c := range []struct{ method, body, want string }{
		{"Check", `{"token":"Bearer ` + one + `"}`, "VERDICT_ACTIVE"},
		{"Check", `{"token":"Authorization: Bearer ` + one + `\r\n"}`, "VERDICT_ACTIVE"},
		{"Check", `{"token":"` + one + one + `"}`, "no signed JWT"},
		{"Check", `{"token":"` + one + `, ` + f.mintJSON(`{"sub":"bob"}`) + `"}`, "the text has several"},
		{"Check", `{"token":"undefined"}`, "missing value"},
		{"Revoke", `{"who":{"user":"ann"},"keeps":[{"token":"Bearer ` + one + `"}]}`, "OUTCOME_REVOKED"},
		{"Check", `{"token":"` + one + `"}`, "VERDICT_ACTIVE"},
		{"Revoke", `{"token":"\"` + one + `\""}`, "OUTCOME_REVOKED"},
		{"Check", `{"token":"` + one + `"}`, "VERDICT_REVOKED"},
	} {
		if r := f.post(c.method, c.body); !strings.Contains(fmt.Sprintf("%s %v", r.text, r.message), c.want) {
			t.Errorf("%s %s %v: want %s", c.method, r.text, r.message, c.want)
		}
	}
}
