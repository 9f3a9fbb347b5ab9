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

// Every write returns a consistency token in the header Revokd-After, with which a later check can demand to see that
// write. A node that lacks the write then answers Unknown, in the RPC API, in OAuth introspection and at the gateway.
func TestRevokdAfterGivesUnknownAtLaggingNode(t *testing.T) {
	t.Parallel()
	withGateway := func(s *apitest.Setup) { s.Gateway = &gateway.Settings{} }
	// Two single nodes with one key act like a partitioned cluster.
	writer, behind := apitest.Start(t, withGateway), apitest.Start(t, withGateway)
	user := writer.Mint(devissuer.Params{Sub: "canary-ann"})
	other := writer.Mint(devissuer.Params{Sub: "canary-bob"})
	match := fmt.Sprintf(`"match":{"claims":{"iss":%q,"sub":"canary-ann"}}`, devissuer.Name)

	// Each kind of write returns the token in its header and in its receipt.
	var last string
	for _, write := range []struct{ method, body string }{
		{"Block", "{" + match + "}"},
		{"Unblock", "{" + match + "}"},
		{"RevokeBatch", `{"items":[{` + match + `}]}`},
		{"Revoke", `{"token":"` + user + `"}`},
		{"Revoke", `{"token":"` + user + `"}`}, // already revoked
	} {
		res, body := writer.Send(http.MethodPost, apitest.RevocationPath+write.method, "application/json", write.body)
		var m struct{ Receipt struct{ After string } }
		if err := json.Unmarshal([]byte(body), &m); err != nil {
			t.Fatal(err)
		}
		last = res.Header.Get("Revokd-After")
		if last == "" || last != m.Receipt.After {
			t.Errorf("%s = %s with Revokd-After %q, want the receipt's token there", write.method, body, last)
		}
	}

	// A write that stores nothing returns no token.
	expired := `{` + match + `,"expiresAt":"2001-01-01T00:00:00Z","issuedBefore":"2000-06-01T00:00:00Z"}`
	res, body := writer.Send(http.MethodPost, apitest.RevocationPath+"Revoke", "application/json", expired)
	if got := res.Header.Get("Revokd-After"); got != "" {
		t.Errorf("Revoke of expired tokens = %s with Revokd-After %q, want none", body, got)
	}

	// Ask the node that lacks the writes. Each request with the token waits for view.AfterWait, so run them together.
	var waiting sync.WaitGroup
	for _, token := range []string{user, other} {
		checkBody := `{"token":"` + token + `"}`
		unknown := `"verdict":"VERDICT_UNKNOWN","unknownCause":"after"`
		check := func(method, body, want string, headers ...string) {
			f := ownConnection(behind)
			call := func(method, body, want string, headers ...string) {
				_, got := f.Send(http.MethodPost, apitest.RevocationPath+method, "application/json", body, headers...)
				if !strings.Contains(got, want) {
					t.Errorf("%s with %q: %s, want %s", method, headers, got, want)
				}
			}
			waiting.Go(func() {
				call("Check", checkBody, `"VERDICT_ACTIVE"`) // this also moves the connection to the HTTP/1.1 fast path
				call(method, body, want, headers...)
			})
		}
		// A value that is no consistency token is ignored. A real one counts even among other values.
		check("Check", checkBody, `"VERDICT_ACTIVE"`, "Revokd-After", "anything else")
		check("Check", checkBody, unknown, "Revokd-After", last)
		check("Check", checkBody, unknown, "Revokd-After", "anything else", "revokd-after", `"`+last+`", anything`)
		check("CheckBatch", `{"items":[`+checkBody+`,`+checkBody+`]}`, unknown, "Revokd-After", last)
		check("Explain", checkBody, unknown, "Revokd-After", last)
		check("Check", checkBody, unknown, "Revokd-After", strings.Repeat(last+",", 100))

		waiting.Go(func() {
			res, body := behind.Send(http.MethodPost, oauth.IntrospectPath, "application/x-www-form-urlencoded",
				"token="+token, "Revokd-After", last)
			if res.StatusCode != 503 {
				t.Errorf("introspection with the consistency token = %s %s, want 503", res.Status, body)
			}
		})
		for _, method := range []string{http.MethodGet, http.MethodPost} { // the second GET takes the fast path
			f, bearer := ownConnection(behind), "Bearer "+token
			waiting.Go(func() {
				if res, _ := f.Send(method, gateway.CheckPath, "", "", "Authorization", bearer); res.StatusCode != 200 {
					t.Errorf("%s at the gateway without the consistency token = %s, want 200", method, res.Status)
				}
				res, _ := f.Send(method, gateway.CheckPath, "", "", "Authorization", bearer, "Revokd-After", last)
				if res.StatusCode != 503 || res.Header.Get("X-Revokd-Cause") != "after" {
					t.Errorf("%s at the gateway = %s %v, want 503 with the cause after", method, res.Status, res.Header)
				}
			})
		}
	}
	waiting.Wait()

	// The node that has the writes gives a verdict.
	_, body = writer.Send(http.MethodPost, apitest.RevocationPath+"Check", "application/json", `{"token":"`+other+`"}`,
		"Revokd-After", last)
	if !strings.Contains(body, "VERDICT_ACTIVE") {
		t.Errorf("Check at the node that has the write = %s, want VERDICT_ACTIVE", body)
	}

	// An OAuth revocation returns the token too, and lets browsers read it.
	res, _ = writer.Send(http.MethodPost, oauth.RevokePath, "application/x-www-form-urlencoded", "token="+other)
	if res.Header.Get("Revokd-After") == "" ||
		!strings.Contains(res.Header.Get("Access-Control-Expose-Headers"), "Revokd-After") {
		t.Errorf("OAuth revocation = %s %v, want an exposed Revokd-After", res.Status, res.Header)
	}
}

// In gRPC, the consistency token is in the header of a unary write, and in the trailer of a stream.
func TestGRPCWritesReturnRevokdAfter(t *testing.T) {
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
	if !errors.Is(err, io.EOF) || last.GetReceipt().GetAfter() == "" ||
		last.GetReceipt().GetAfter() != stream.ResponseTrailer().Get("revokd-after") {
		t.Errorf("RevokeStream ends with %v, %v and the trailer %v, want EOF and the receipt's token there",
			last, err, stream.ResponseTrailer())
	}

	// Either token makes a node that lacks the write answer Unknown.
	for name, after := range map[string]string{
		"Revoke":       res.Header().Get("revokd-after"),
		"RevokeStream": stream.ResponseTrailer().Get("revokd-after"),
	} {
		req := connect.NewRequest(&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: raw}})
		req.Header().Set("revokd-after", after)
		v, err := api(behind).Check(t.Context(), req)
		if err != nil || v.Msg.GetUnknownCause() != "after" {
			t.Errorf("Check with the token of %s (%q) = %v, %v, want the cause after", name, after, v, err)
		}
	}
}

// If a node has a block but lacks the unblock that a consistency token names, a check gets Unknown instead of Revoked.
// Only the gateway still rejects the token, because a proxy may let Unknown pass.
func TestRevokdAfterOfMissingUnblockGivesUnknown(t *testing.T) {
	t.Parallel()
	withGateway := func(s *apitest.Setup) { s.Gateway = &gateway.Settings{} }
	writer, behind := apitest.Start(t, withGateway), apitest.Start(t, withGateway) // like a partitioned cluster
	token := writer.Mint(devissuer.Params{Sub: "canary-ann"})
	match := fmt.Sprintf(`{"match":{"claims":{"iss":%q,"sub":"canary-ann"}}}`, devissuer.Name)

	// Both nodes get the block, and only one the unblock.
	for _, f := range []*apitest.Fixture{writer, behind} {
		f.Send(http.MethodPost, apitest.RevocationPath+"Block", "application/json", match)
	}
	res, _ := writer.Send(http.MethodPost, apitest.RevocationPath+"Unblock", "application/json", match)
	after := res.Header.Get("Revokd-After")
	checkBody := `{"token":"` + token + `"}`

	var waiting sync.WaitGroup // the waits for the missing unblock overlap
	defer waiting.Wait()
	for method, body := range map[string]string{
		"Check": checkBody, "Explain": checkBody,
		"CheckBatch": `{"items":[` + checkBody + `]}`,
	} {
		waiting.Go(func() {
			for _, c := range []struct {
				at          *apitest.Fixture
				after, want string
			}{
				{writer, after, `"verdict":"VERDICT_ACTIVE"`},
				{behind, after, `"unknownCause":"after"`},
				{behind, strings.Repeat("x", 3000), `"verdict":"VERDICT_REVOKED"`}, // junk must not lift a block
			} {
				_, got := c.at.Send(http.MethodPost, apitest.RevocationPath+method, "application/json", body,
					"Revokd-After", c.after)
				if !strings.Contains(got, c.want) {
					t.Errorf("%s with Revokd-After %.20q = %s, want %s", method, c.after, got, c.want)
				}
			}
		})
	}
	waiting.Go(func() {
		res, _ := behind.Send(http.MethodGet, "/gateway/check", "", "", "Authorization", "Bearer "+token,
			"Revokd-After", after)
		if res.StatusCode != http.StatusUnauthorized { // a proxy may let 503 pass
			t.Errorf("GET /gateway/check = %s, want 401", res.Status)
		}
	})
	waiting.Go(func() {
		const form = "application/x-www-form-urlencoded"
		res, _ := behind.Send(http.MethodPost, oauth.IntrospectPath, form, "token="+token, "Revokd-After", after)
		if res.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("introspection = %s, want 503", res.Status)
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
