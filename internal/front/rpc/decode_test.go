package rpc_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

const tooManyLimit = "at most 4096 values, 100000 in a batch, nested at most 128 deep"

// Malformed JSON is refused with a message that says so or gives the position of the error. Malformed Protobuf is
// refused with a message that names the format.
func TestMalformedBodyIsRefused(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	for body, want := range map[string]string{
		``:                           "valid JSON of the message expected at line 1, column 1",
		"{\"token\":\n \"canary\"":   "valid JSON of the message expected at line 2, column 10",
		"{\n\"token\": \"can\xff\"}": "at line 2",
		"{\n\"token\": \"can\ary\"}": "at line 2",
		"{} {}":                      "at line 1, column 4",
		`canary`:                     "valid JSON of the message expected at line 1, column 1",
		"{\n\"token\": canary}":      "line 2, column 10",
		`{"token":"canary"`:          "valid JSON",
		`{"tokenn":"canary"}`:        "no such member at line 1, column 2",
		`{"token":7}`:                "valid JSON",
		`{"token":"a","token":"b"}`:  "valid JSON",
		`{"scope":"SCOPE_canary"}`:   "valid JSON",
		`{"expiresAt":"canary"}`:     "valid JSON",
		`[]`:                         "valid JSON",
		"\xff":                       "valid JSON",
		`{"token":"\ud800"}`:         "valid JSON",
	} {
		r := f.Post("Revoke", body)
		if r.Code != "invalid_argument" || r.Detail.GetKind() != "malformed" || r.Detail.GetField() != "body" ||
			!strings.Contains(r.Text, want) {
			t.Errorf("Revoke(%.60q) = %+v, want a malformed body, with %q in the message", body, r, want)
		}
	}

	// In binary Protobuf, send a field that claims to be longer than the message.
	for _, typ := range []string{"application/proto", "application/grpc-web+proto"} {
		body := "\x0a\xff\xff\xff\xff\x0fcanary"
		if typ != "application/proto" {
			// Prepend the frame header of gRPC: one byte of flags, and four of length.
			body = "\x00\x00\x00\x00" + string(rune(len(body))) + body
		}
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.URL+apitest.CheckPath, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", typ)
		res, text := f.Do(r)
		if !strings.Contains(text+res.Header.Get("Grpc-Message"), "format of Protobuf") {
			t.Errorf("Check as %s = %d %s %v, want an error about the format of Protobuf",
				typ, res.StatusCode, text, res.Header)
		}
	}
}

// The number of values in a message and their nesting are limited, so that a small message cannot take much memory once
// it is decoded.
func TestDecodingLimitsValuesAndDepth(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	list := func(n int) string { return `{"claims":{"a":[` + strings.Repeat(`1111111111111111,`, n) + `0]}}` }
	deep := func(n int) string {
		return `{"claims":` + strings.Repeat(`{"a":`, n) + `1` + strings.Repeat(`}`, n) + `}`
	}

	// In JSON. A request within the decoder's limits is decoded, and then refused for another reason. With its last
	// element and the values around it, list(4093) is the longest list within the limit of 4096 values.
	for _, c := range []struct{ name, method, body, limit string }{
		{"list", "Check", list(4093), "at most 65536 bytes as JSON"}, // decoded, and then too long for claims
		{"longer list", "Check", list(4094), tooManyLimit},
		{"list in a batch", "CheckBatch", `{"items":[` + strings.Repeat(`{},`, 50_001) + `{}]}`, tooManyLimit},
		{"deep", "Check", deep(20), "depth at most 8"},
		{"deeper", "Check", deep(128), tooManyLimit},
		{"much deeper", "Check", deep(4000), tooManyLimit},
		{"commas and brackets in strings", "Check", `{"token":"` + strings.Repeat(`,[{\"`, 1000) + `"}`, ""},
	} {
		if r := f.Post(c.method, c.body); r.Code != "invalid_argument" || r.Detail.GetLimit() != c.limit {
			t.Errorf("%s(%s) = %+v, want invalid_argument with the limit %q", c.method, c.name, r, c.limit)
		}
	}

	// The same in binary Protobuf. 3000 values are within the limit, and 6000 are not. Each nested list is two messages
	// deep, so 60 lists are within the depth of 128, and 63 with the request around them are not.
	listOf := func(v ...*structpb.Value) *structpb.Value {
		return structpb.NewListValue(&structpb.ListValue{Values: v})
	}
	values := make([]*structpb.Value, 3000)
	for i := range values {
		values[i] = structpb.NewStringValue("twenty-two characters!")
	}
	nested := structpb.NewNullValue()
	for range 60 {
		nested = listOf(nested)
	}
	claims := func(v *structpb.Value) *revokdv1.CheckRequest {
		return &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Claims{Claims: &structpb.Struct{Fields: map[string]*structpb.Value{"a": v}}}}
	}

	for name, c := range map[string]struct {
		m     *revokdv1.CheckRequest
		limit string
	}{
		"values":      {claims(listOf(values...)), "at most 65536 bytes as JSON"},
		"more values": {claims(listOf(append(values, values...)...)), tooManyLimit},
		"deep":        {claims(nested), "depth at most 8"},
		"deeper":      {claims(listOf(listOf(listOf(nested)))), tooManyLimit},
	} {
		_, err := f.Client().Check(t.Context(), connect.NewRequest(c.m))
		if r := f.ConnectError(err); r.Code != "invalid_argument" || r.Detail.GetLimit() != c.limit {
			t.Errorf("Check(%s) = %+v, want invalid_argument with the limit %q", name, r, c.limit)
		}
	}
}

// A request with Content-Encoding gzip gets 501, because the server does not decompress requests. The body here is only
// gzip's magic number.
func TestCompressedRequestIsRefused(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.URL+apitest.CheckPath, strings.NewReader("\x1f\x8b"))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Content-Encoding", "gzip")
	if res, body := f.Do(r); res.StatusCode != http.StatusNotImplemented {
		t.Errorf("Check with Content-Encoding gzip = %d %s, want 501", res.StatusCode, body)
	}
}

// A value of the wrong type is refused with the name of its field and the type that it must have.
func TestWrongTypeErrorNamesField(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	for _, c := range []struct{ method, body, want string }{
		{"Revoke", `{"token":7}`, "token must be a string in quotes"},
		{"Revoke", `{"reason":"REASON_LOGOUT","token":["canary"]}`, "token must be a string in quotes"},
		{"Revoke", `{"match":{"claims":{"iss":"i","canary":7}}}`, "match.claims must be an object, and each value in it a string in quotes"},
		{"Revoke", `{"match":{"claims":{"iss":"i"},"integers":{"canary":"x"}}}`, "match.integers must be an object, and each value in it an integer"},
		{"Revoke", `{"match":"canary"}`, "match must be an object"},
		{"Revoke", "{\"match\":\n{\"claims\":{\"Zoë\":\"Zoë\"}},\"scope\":\"canary\"}", "scope must be one of SCOPE_TOKEN, SCOPE_SESSION, SCOPE_SUBJECT at line 2"},
		{"Revoke", `{"expiresAt":1767225600}`, "expiresAt must be a time such as 2026-01-31T12:00:00Z, in quotes"},
		{"Revoke", `{"expires_at":"tomorrow"}`, "expiresAt must be a time"},
		{"Revoke", `{"below":{"claim":"ver","value":"seven"}}`, "below.value must be an integer"},
		{"Revoke", `{"options":{"ackTimeout":5}}`, "options.ackTimeout must be a duration"},
		{"RevokeBatch", `{"items":[{"token":"a"},{"token":true}]}`, "items.token must be a string in quotes"},
		{"RevokeBatch", `{"items":{"token":"a"}}`, "items must be a list, and each element an object"},
		{"Check", `{"claims":"canary"}`, "claims must be an object"},
		{"Check", `{"payload":{"sub":"canary"}}`, "payload must be bytes in base64"},
	} {
		r := f.Post(c.method, c.body)
		if r.Code != "invalid_argument" || !strings.Contains(r.Text, c.want) || strings.Contains(r.Text, "canary") {
			t.Errorf("%s(%s) = %+v, want invalid_argument with %q, and no value quoted", c.method, c.body, r, c.want)
		}
	}
}

// The error for an unknown JSON field lists the fields that the message has.
func TestUnknownJSONFieldErrorListsValidOnes(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	for _, c := range []struct{ method, body, want string }{
		{"Check", `{"jwt":"canary"}`, "at line 1, column 2; it has token, "},
		{"Check", `{"token":"canary","canary":{"a":[1]}}`, "; it has token, "},
		{"Revoke", `{"user":"canary"}`, ", who, "},
		{"Revoke", `{"who":{"sub":"canary"}}`, "; it has issuer, user, session, client, tenant, match"},
		{"Revoke", `{"match":{"sub":"canary"}}`, "; it has claims, integers, booleans"},
		{"RevokeBatch", `{"items":[{"token":"canary"},{"canary:":1}]}`, "no such member"},
		{"RevokeBatch", `{"items":[{"token":"canary"},{"user":1}]}`, ", who, "},
	} {
		r := f.Post(c.method, c.body)
		if r.Code != "invalid_argument" || !strings.Contains(r.Text, c.want) || strings.Contains(r.Text, "canary") {
			t.Errorf("%s(%s) = %+v, want invalid_argument with %q, and no value quoted", c.method, c.body, r, c.want)
		}
	}
}

// A request with a wrong content type, such as curl's default, gets an error that names the right one.
func TestWrongContentTypeErrorNamesJSON(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	for _, kind := range []string{"application/x-www-form-urlencoded", "text/plain", ""} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.URL+"/revokd.v1.RevocationService/Check", strings.NewReader(`{"token":"canary"}`))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", kind)
		res, text := f.Do(r)
		if res.StatusCode != http.StatusUnsupportedMediaType ||
			!strings.Contains(text, "content-type: application/json") {
			t.Errorf("Check as %q = %d %s, want 415 that names application/json", kind, res.StatusCode, text)
		}
	}
}

// Writes and checks refuse unknown Protobuf fields. A field of a newer client may narrow a revocation, so ignoring it
// could revoke too much.
func TestUnknownProtobufFieldsAreRefused(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	addUnknownField := func(m proto.Message) {
		b := protowire.AppendTag(m.ProtoReflect().GetUnknown(), 777, protowire.BytesType)
		m.ProtoReflect().SetUnknown(protowire.AppendString(b, "canary"))
	}
	match := func() *revokdv1.Match {
		return &revokdv1.Match{Claims: map[string]string{"iss": "https://dev.revokd.test", "tenant_id": "acme"}}
	}
	revoke := func(m *revokdv1.Match) *revokdv1.RevokeRequest {
		return &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: m}}
	}

	// Put the unknown field into the options, into a match, and at the top level of requests.
	options := &revokdv1.WriteOptions{}
	addUnknownField(options)
	narrower := match()
	top := revoke(match())
	unblock := &revokdv1.UnblockRequest{Match: match()}
	check := &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Payload{Payload: []byte("{}")}}
	for _, m := range []proto.Message{narrower, top, unblock, check} {
		addUnknownField(m)
	}

	c, ctx := f.Client(), t.Context()
	stream := f.Stream()
	_ = stream.Send(&revokdv1.RevokeStreamRequest{Items: []*revokdv1.RevokeRequest{revoke(match())}, Options: options})
	_, streamed := stream.Receive()
	for name, err := range map[string]error{
		"request":          apitest.ErrorOf(c.Revoke(ctx, connect.NewRequest(top))),
		"match":            apitest.ErrorOf(c.Revoke(ctx, connect.NewRequest(revoke(narrower)))),
		"match in a batch": apitest.ErrorOf(c.RevokeBatch(ctx, connect.NewRequest(&revokdv1.RevokeBatchRequest{Items: []*revokdv1.RevokeRequest{revoke(match()), revoke(narrower)}}))),
		"options":          apitest.ErrorOf(c.RevokeBatch(ctx, connect.NewRequest(&revokdv1.RevokeBatchRequest{Items: []*revokdv1.RevokeRequest{revoke(match())}, Options: options}))),
		"stream":           streamed,
		"block":            apitest.ErrorOf(c.Block(ctx, connect.NewRequest(&revokdv1.BlockRequest{Match: narrower}))),
		"unblock":          apitest.ErrorOf(c.Unblock(ctx, connect.NewRequest(unblock))),
		"rehearsal":        apitest.ErrorOf(c.Rehearse(ctx, connect.NewRequest(&revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Revoke{Revoke: revoke(narrower)}}))),
		"check":            apitest.ErrorOf(c.Check(ctx, connect.NewRequest(check))),
		"check in a batch": apitest.ErrorOf(c.CheckBatch(ctx, connect.NewRequest(&revokdv1.CheckBatchRequest{Items: []*revokdv1.CheckRequest{check}}))),
		"explanation":      apitest.ErrorOf(c.Explain(ctx, connect.NewRequest(check))),
	} {
		if r := f.ConnectError(err); r.Code != "invalid_argument" || !strings.Contains(r.Text, "field 777 of ") ||
			strings.Contains(r.Text, "canary") {
			t.Errorf("unknown field in %s: error = %+v, want invalid_argument that names field 777 but not its value",
				name, r)
		}
	}

	// Status ignores the field, and shows that nothing was written.
	status := &revokdv1.StatusRequest{}
	addUnknownField(status)
	if s, err := c.Status(ctx, connect.NewRequest(status)); err != nil || s.Msg.GetRecords() != 0 {
		t.Errorf("Status with an unknown field = %v, %v, want 0 records", s, err)
	}
}

// The field token may have a prefix such as "Bearer " or quotes around it, but must hold exactly one token.
func TestTokenIsExtractedFromSurroundingText(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	one := f.MintJSON(`{"sub":"ann"}`)

	// The calls run in order. The first Revoke exempts the token ("keeps"), and the second revokes it.
	for _, c := range []struct{ method, body, want string }{
		{"Check", `{"token":"Bearer ` + one + `"}`, "VERDICT_ACTIVE"},
		{"Check", `{"token":"Authorization: Bearer ` + one + `\r\n"}`, "VERDICT_ACTIVE"},
		{"Check", `{"token":"` + one + one + `"}`, "no signed JWT"},
		{"Check", `{"token":"` + one + `, ` + f.MintJSON(`{"sub":"bob"}`) + `"}`, "the string has several"},
		{"Check", `{"token":"undefined"}`, "missing value"},
		{"Revoke", `{"who":{"user":"ann"},"keeps":[{"token":"Bearer ` + one + `"}]}`, "OUTCOME_REVOKED"},
		{"Check", `{"token":"` + one + `"}`, "VERDICT_ACTIVE"},
		{"Revoke", `{"token":"\"` + one + `\""}`, "OUTCOME_REVOKED"},
		{"Check", `{"token":"` + one + `"}`, "VERDICT_REVOKED"},
	} {
		if r := f.Post(c.method, c.body); !strings.Contains(fmt.Sprintf("%s %v", r.Text, r.Message), c.want) {
			t.Errorf("%s(%s) = error %q, response %v, want %s", c.method, c.body, r.Text, r.Message, c.want)
		}
	}
}
