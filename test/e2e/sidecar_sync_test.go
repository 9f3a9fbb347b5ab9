//go:build unix

package e2e_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/test/internal/harness"
)

// A library that asks a sidecar learns of writes at the node, and the node learns what the library's tokens look like.
func TestSyncOnSidecar(t *testing.T) {
	t.Parallel()
	n := startFrontNode(t, newFrontCallers(t))
	c := n.cell(t, "ann", rowInput{claims: jwt.MapClaims{"sub": "ann", "sid": nil}})
	writer := "Bearer " + n.secrets["writer"]
	c.url = n.startSidecar(t, "writer").URL

	var s struct {
		Run      string
		Position int
		Changed  []int
		FreshMS  int `json:"fresh_ms"`
		Holds    bool
		Answers  []struct {
			Verdict string
			Slots   []int
		}
	}
	sync := func(members string) {
		t.Helper()
		_, body := c.syncCall(fmt.Sprintf(`{"run":%q,"position":%d,%s}`, s.Run, s.Position, members))
		if err := json.Unmarshal([]byte(body), &s); err != nil || !s.Holds || s.FreshMS == 0 {
			t.Fatalf("POST /v1/sync = %s, want holds and fresh_ms", body)
		}
	}

	// Both logouts end together. Otherwise the second may prolong a marker that they share, which has a slot too.
	end := time.Now().Add(48 * time.Hour).UTC().Format(time.RFC3339)
	logOut := func(user string) (after string) {
		request := fmt.Sprintf(`{"who":{"issuer":%q,"user":%q},"expiresAt":%q}`, harness.ProtocolIssuer, user, end)
		res, body := callAPI(t, n.url, "Revoke", request, writer)
		if res.StatusCode != http.StatusOK {
			t.Fatalf("Revoke(%s) = %s, %s; want 200", user, res.Status, body)
		}
		return res.Header.Get("Revokd-After")
	}
	token := fmt.Sprintf(`"tokens":[{"signed":%q}]`, strings.TrimSuffix(c.text, path.Ext(c.text)))

	after := logOut("bob")
	harness.WaitFor(t, "the sidecar has the first logout", func() error {
		if _, body := c.syncCall(fmt.Sprintf(`{"after":[%q]}`, after)); !strings.Contains(body, `"holds":true`) {
			return fmt.Errorf("%s", body)
		}
		return nil
	})
	sync(token)
	first := s.Answers[0]
	first.Slots = slices.Clone(first.Slots) // later answers are read into the same memory
	if first.Verdict != "active" || len(first.Slots) != 1 {
		t.Fatalf("sync before the logout = %+v, want active with one slot", s)
	}

	harness.WaitFor(t, "the node knows that the tokens have no session", func() error {
		rehearsal := fmt.Sprintf(`{"revoke":{"who":{"issuer":%q,"session":"s"}}}`, harness.ProtocolIssuer)
		if _, body := callAPI(t, n.url, "Rehearse", rehearsal, writer); !strings.Contains(body, "claim_not_seen") {
			return fmt.Errorf("%s", body)
		}
		return nil
	})

	logOut("ann")
	for s.Answers[0].Verdict == "active" { // the parts of a logout may come before it
		sync(`"wait_ms":10000`)
		if !slices.Equal(s.Changed, first.Slots) {
			t.Fatalf("sync = %+v, want the token's slots %v as changed", s, first.Slots)
		}
		sync(token)
	}
	if s.Answers[0].Verdict != "revoked" {
		t.Errorf("sync after the logout = %+v, want revoked", s)
	}

	// The second and third request on a connection take the fast path.
	conn, err := net.Dial("tcp", strings.TrimPrefix(c.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	const post = "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
	check := fmt.Sprintf(`{"token":%q}`, c.text)
	fmt.Fprintf(conn, post+post+post+"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n", "/v1/sync", 2, "{}",
		"/v1/sync", len(token)+2, "{"+token+"}", "/revokd.v1.RevocationService/Check", len(check), check)
	all, err := io.ReadAll(conn)
	for _, want := range []string{`"revoked"`, `"VERDICT_REVOKED"`, "\nrevokd_api_lean_requests_total 2\n"} {
		if !strings.Contains(string(all), want) {
			t.Errorf("the responses lack %q (read error: %v): %.1000s", want, err, all)
		}
	}
}
