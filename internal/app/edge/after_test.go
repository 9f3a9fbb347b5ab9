package edge

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/front/oauth"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// send makes a request with headers and returns the answer and its body.
func (f *fixture) send(method, path, kind, body string, headers ...string) (*http.Response, string) {
	f.Helper()
	r, err := http.NewRequestWithContext(f.Context(), method, f.url+path, strings.NewReader(body))
	if err != nil {
		f.Fatal(err)
	}
	if kind != "" {
		r.Header.Set("Content-Type", kind)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Add(headers[i], headers[i+1])
	}
	res, err := f.http.Do(r)
	if err != nil {
		f.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		f.Fatal(err)
	}
	return res, string(b)
}

const revocationPath = "/" + revokdv1connect.RevocationServiceName + "/"

// Every write has a text in its answer. A node that has not got the write says Unknown to whoever sends the text.
func TestRevokdAfter(t *testing.T) {
	front := func(s *setup) { s.front = &gateway.Settings{} }
	writer, behind := start(t, front), start(t, front) // two clusters with one key are like two nodes that have lost each other
	user := writer.mint(devissuer.Params{Sub: "canary-ann"})
	other := writer.mint(devissuer.Params{Sub: "canary-bob"})
	match := fmt.Sprintf(`"match":{"claims":{"iss":%q,"sub":"canary-ann"}}`, devissuer.Name)
	var last string
	for _, write := range []struct{ method, body string }{
		{"Block", "{" + match + "}"},
		{"Unblock", "{" + match + "}"},
		{"RevokeBatch", `{"items":[{` + match + `}]}`},
		{"Revoke", `{"token":"` + user + `"}`},
		{"Revoke", `{"token":"` + user + `"}`}, // covered
	} {
		res, body := writer.send(http.MethodPost, revocationPath+write.method, "application/json", write.body)
		var m struct{ Receipt struct{ After string } }
		if err := json.Unmarshal([]byte(body), &m); err != nil {
			t.Fatal(err)
		}
		if last = res.Header.Get("Revokd-After"); last == "" || last != m.Receipt.After {
			t.Errorf("%s: %s: the header is %q", write.method, body, last)
		}
	}
	if res, body := writer.send(http.MethodPost, revocationPath+"Revoke", "application/json", `{`+match+`,"expiresAt":"2001-01-01T00:00:00Z","issuedBefore":"2000-06-01T00:00:00Z"}`); res.Header.Get("Revokd-After") != "" {
		t.Errorf("nothing was written, and there is a text: %s", body)
	}

	for _, token := range []string{user, other} {
		check := func(f *fixture, method, body, want string, headers ...string) {
			t.Helper()
			if _, got := f.send(http.MethodPost, revocationPath+method, "application/json", body, headers...); !strings.Contains(got, want) {
				t.Errorf("%s: %s, want %s", method, got, want)
			}
		}
		one, unknown := `{"token":"`+token+`"}`, `"verdict":"VERDICT_UNKNOWN","unknownCause":"after"`
		check(behind, "Check", one, `"VERDICT_ACTIVE"`)
		check(behind, "Check", one, `"VERDICT_ACTIVE"`, "Revokd-After", "anything else")
		check(behind, "Check", one, unknown, "Revokd-After", last)
		check(behind, "Check", one, unknown, "Revokd-After", "anything else", "revokd-after", `"`+last+`", anything`)
		check(behind, "CheckBatch", `{"items":[`+one+`,`+one+`]}`, unknown, "Revokd-After", last)
		check(behind, "Explain", one, unknown, "Revokd-After", last)
		check(behind, "Check", one, unknown, "Revokd-After", strings.Repeat(last+",", 100))
		if res, body := behind.send(http.MethodPost, oauth.IntrospectPath, "application/x-www-form-urlencoded", "token="+token, "Revokd-After", last); res.StatusCode != 503 {
			t.Errorf("introspection: %s %s", res.Status, body)
		}
		for _, method := range []string{http.MethodGet, http.MethodPost} { // the first is answered without net/http
			if res, _ := behind.send(method, "/gateway/check", "", "", "Authorization", "Bearer "+token, "Revokd-After", last); res.StatusCode != 503 || res.Header.Get("X-Revokd-Cause") != "after" {
				t.Errorf("the gateway, %s: %s %v", method, res.Status, res.Header)
			}
			if res, _ := behind.send(method, "/gateway/check", "", "", "Authorization", "Bearer "+token); res.StatusCode != 200 {
				t.Errorf("the gateway, %s, without the text: %s", method, res.Status)
			}
		}
	}
	if _, got := writer.send(http.MethodPost, revocationPath+"Check", "application/json", `{"token":"`+other+`"}`, "Revokd-After", last); !strings.Contains(got, "VERDICT_ACTIVE") {
		t.Errorf("a node that has the write: %s", got)
	}
	if res, _ := writer.send(http.MethodPost, oauth.RevokePath, "application/x-www-form-urlencoded", "token="+other); res.Header.Get("Revokd-After") == "" || !strings.Contains(res.Header.Get("Access-Control-Expose-Headers"), "Revokd-After") {
		t.Errorf("OAuth: %s %v", res.Status, res.Header)
	}
}

// gRPC has the text in the metadata: before the answer, or behind a stream.
func TestRevokdAfterGRPC(t *testing.T) {
	writer, behind := start(t), start(t)
	raw := writer.mint(devissuer.Params{Sub: "canary-ann"})
	api := func(f *fixture) revokdv1connect.RevocationServiceClient {
		return revokdv1connect.NewRevocationServiceClient(f.h2c(), f.url, connect.WithGRPC())
	}
	item := &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Token{Token: raw}}
	res, err := api(writer).Revoke(t.Context(), connect.NewRequest(item))
	if err != nil {
		t.Fatal(err)
	}
	stream := api(writer).RevokeStream(t.Context())
	if err := stream.Send(&revokdv1.RevokeStreamRequest{Items: []*revokdv1.RevokeRequest{item}}); err != nil {
		t.Fatal(err)
	}
	if err := stream.CloseRequest(); err != nil {
		t.Fatal(err)
	}
	var last *revokdv1.RevokeStreamResponse
	for err == nil {
		var m *revokdv1.RevokeStreamResponse
		if m, err = stream.Receive(); err == nil {
			last = m
		}
	}
	if !errors.Is(err, io.EOF) || last.GetReceipt().GetAfter() == "" || last.GetReceipt().GetAfter() != stream.ResponseTrailer().Get("revokd-after") {
		t.Errorf("%v, %v, trailer %v", last, err, stream.ResponseTrailer())
	}
	for name, after := range map[string]string{"Revoke": res.Header().Get("revokd-after"), "RevokeStream": stream.ResponseTrailer().Get("revokd-after")} {
		req := connect.NewRequest(&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: raw}})
		req.Header().Set("revokd-after", after)
		v, err := api(behind).Check(t.Context(), req)
		if err != nil || v.Msg.GetUnknownCause() != "after" {
			t.Errorf("%s: %q: %v %v", name, after, v, err)
		}
	}
}
