package edge_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/front/oauth"
	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Every write has a text in its answer. A node that has not got the write says Unknown to whoever sends the text.
func TestRevokdAfter(t *testing.T) {
	t.Parallel()
	front := func(s *apitest.Setup) { s.Gateway = &gateway.Settings{} }
	writer, behind := apitest.Start(t, front), apitest.Start(t, front) // two clusters with one key are like two nodes that have lost each other
	user := writer.Mint(devissuer.Params{Sub: "canary-ann"})
	other := writer.Mint(devissuer.Params{Sub: "canary-bob"})
	match := fmt.Sprintf(`"match":{"claims":{"iss":%q,"sub":"canary-ann"}}`, devissuer.Name)
	var last string
	for _, write := range []struct{ method, body string }{
		{"Block", "{" + match + "}"},
		{"Unblock", "{" + match + "}"},
		{"RevokeBatch", `{"items":[{` + match + `}]}`},
		{"Revoke", `{"token":"` + user + `"}`},
		{"Revoke", `{"token":"` + user + `"}`}, // covered
	} {
		res, body := writer.Send(http.MethodPost, apitest.RevocationPath+write.method, "application/json", write.body)
		var m struct{ Receipt struct{ After string } }
		if err := json.Unmarshal([]byte(body), &m); err != nil {
			t.Fatal(err)
		}
		last = res.Header.Get("Revokd-After")
		if last == "" || last != m.Receipt.After {
			t.Errorf("%s: %s: the header is %q", write.method, body, last)
		}
	}
	if res, body := writer.Send(http.MethodPost, apitest.RevocationPath+"Revoke", "application/json", `{`+match+`,"expiresAt":"2001-01-01T00:00:00Z","issuedBefore":"2000-06-01T00:00:00Z"}`); res.Header.Get("Revokd-After") != "" {
		t.Errorf("nothing was written, and there is a text: %s", body)
	}

	var waiting sync.WaitGroup // each request with the consistency token waits for view.AfterWait, so they overlap
	for _, token := range []string{user, other} {
		one, unknown := `{"token":"`+token+`"}`, `"verdict":"VERDICT_UNKNOWN","unknownCause":"after"`
		check := func(method, body, want string, headers ...string) {
			f := ownConnection(behind)
			call := func(method, body, want string, headers ...string) {
				_, got := f.Send(http.MethodPost, apitest.RevocationPath+method, "application/json", body, headers...)
				if !strings.Contains(got, want) {
					t.Errorf("%s with %q: %s, want %s", method, headers, got, want)
				}
			}
			waiting.Go(func() {
				call("Check", one, `"VERDICT_ACTIVE"`) // this also moves the connection to the HTTP/1.1 fast path
				call(method, body, want, headers...)
			})
		}
		check("Check", one, `"VERDICT_ACTIVE"`, "Revokd-After", "anything else")
		check("Check", one, unknown, "Revokd-After", last)
		check("Check", one, unknown, "Revokd-After", "anything else", "revokd-after", `"`+last+`", anything`)
		check("CheckBatch", `{"items":[`+one+`,`+one+`]}`, unknown, "Revokd-After", last)
		check("Explain", one, unknown, "Revokd-After", last)
		check("Check", one, unknown, "Revokd-After", strings.Repeat(last+",", 100))
		waiting.Go(func() {
			res, body := behind.Send(http.MethodPost, oauth.IntrospectPath, "application/x-www-form-urlencoded",
				"token="+token, "Revokd-After", last)
			if res.StatusCode != 503 {
				t.Errorf("introspection: %s %s", res.Status, body)
			}
		})
		for _, method := range []string{http.MethodGet, http.MethodPost} { // the second GET takes the fast path
			f, bearer := ownConnection(behind), "Bearer "+token
			waiting.Go(func() {
				if res, _ := f.Send(method, gateway.CheckPath, "", "", "Authorization", bearer); res.StatusCode != 200 {
					t.Errorf("the gateway, %s, without the consistency token: %s", method, res.Status)
				}
				res, _ := f.Send(method, gateway.CheckPath, "", "", "Authorization", bearer, "Revokd-After", last)
				if res.StatusCode != 503 || res.Header.Get("X-Revokd-Cause") != "after" {
					t.Errorf("the gateway, %s: %s %v", method, res.Status, res.Header)
				}
			})
		}
	}
	waiting.Wait()
	if _, got := writer.Send(http.MethodPost, apitest.RevocationPath+"Check", "application/json", `{"token":"`+other+`"}`, "Revokd-After", last); !strings.Contains(got, "VERDICT_ACTIVE") {
		t.Errorf("a node that has the write: %s", got)
	}
	if res, _ := writer.Send(http.MethodPost, oauth.RevokePath, "application/x-www-form-urlencoded", "token="+other); res.Header.Get("Revokd-After") == "" || !strings.Contains(res.Header.Get("Access-Control-Expose-Headers"), "Revokd-After") {
		t.Errorf("OAuth: %s %v", res.Status, res.Header)
	}
}

// gRPC has the text in the metadata: before the answer, or behind a stream.
func TestRevokdAfterGRPC(t *testing.T) {
	t.Parallel()
	writer, behind := apitest.Start(t), apitest.Start(t)
	raw := writer.Mint(devissuer.Params{Sub: "canary-ann"})
	api := func(f *apitest.Fixture) revokdv1connect.RevocationServiceClient {
		return revokdv1connect.NewRevocationServiceClient(f.H2C(), f.URL, connect.WithGRPC())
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
		m, err = stream.Receive()
		if err == nil {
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

// A node that holds a block, and lacks the unblock that the caller knows of, says Revoked only at the gateway.
func TestRevokdAfterUnblock(t *testing.T) {
	t.Parallel()
	front := func(s *apitest.Setup) { s.Gateway = &gateway.Settings{} }
	writer, behind := apitest.Start(t, front), apitest.Start(t, front) // like two nodes that have lost each other
	token := writer.Mint(devissuer.Params{Sub: "canary-ann"})
	match := fmt.Sprintf(`{"match":{"claims":{"iss":%q,"sub":"canary-ann"}}}`, devissuer.Name)
	for _, f := range []*apitest.Fixture{writer, behind} {
		f.Send(http.MethodPost, apitest.RevocationPath+"Block", "application/json", match)
	}
	res, _ := writer.Send(http.MethodPost, apitest.RevocationPath+"Unblock", "application/json", match)
	after, one := res.Header.Get("Revokd-After"), `{"token":"`+token+`"}`

	var waiting sync.WaitGroup // the waits for the missing unblock overlap
	defer waiting.Wait()
	for method, body := range map[string]string{"Check": one, "Explain": one, "CheckBatch": `{"items":[` + one + `]}`} {
		waiting.Go(func() {
			for _, c := range []struct {
				at          *apitest.Fixture
				after, want string
			}{
				{writer, after, `"verdict":"VERDICT_ACTIVE"`},
				{behind, after, `"unknownCause":"after"`},
				{behind, strings.Repeat("x", 3000), `"verdict":"VERDICT_REVOKED"`}, // anybody can send this
			} {
				_, got := c.at.Send(http.MethodPost, apitest.RevocationPath+method, "application/json", body, "Revokd-After", c.after)
				if !strings.Contains(got, c.want) {
					t.Errorf("%s: %s, want %s", method, got, c.want)
				}
			}
		})
	}
	waiting.Go(func() {
		res, _ := behind.Send(http.MethodGet, "/gateway/check", "", "", "Authorization", "Bearer "+token, "Revokd-After", after)
		if res.StatusCode != http.StatusUnauthorized { // a proxy may let 503 pass
			t.Errorf("the gateway: %s", res.Status)
		}
	})
	waiting.Go(func() {
		const form = "application/x-www-form-urlencoded"
		res, _ := behind.Send(http.MethodPost, oauth.IntrospectPath, form, "token="+token, "Revokd-After", after)
		if res.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("introspection: %s", res.Status)
		}
	})
}

// ownConnection returns a copy of f whose HTTP client shares no connection with other clients.
func ownConnection(f *apitest.Fixture) *apitest.Fixture {
	own := *f
	own.HTTP = &http.Client{Transport: new(http.Transport), Timeout: f.HTTP.Timeout}
	f.Cleanup(own.HTTP.CloseIdleConnections)
	return &own
}
