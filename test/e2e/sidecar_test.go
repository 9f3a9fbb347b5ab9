//go:build unix

package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/gomodule/redigo/redis"

	goclient "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/token"
	"github.com/revokd/revokd/test/internal/harness"
)

// sidecarRotates: rotations go to the node, and the sidecar knows of a reuse when it answers.
func sidecarRotates(t *testing.T, n *frontNode, s sidecar) {
	token := func(gen int) string {
		return n.cell(t, fmt.Sprint("rotates", gen), rowInput{claims: jwt.MapClaims{"sid": "family", "gen": gen}}).text
	}
	redis, err := redis.Dial("tcp", s.redisAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer redis.Close()
	for text, want := range map[string]string{token(0): "outcome rotated reason  sid family", "a.b.c": "outcome invalid"} {
		if got, err := redis.Do("REVOKD.ROTATE", text); err != nil || !strings.Contains(fmt.Sprintf("%s", got), want) {
			t.Errorf("REVOKD.ROTATE = %s, %v; want %s", got, err, want)
		}
	}

	now := func(text string) string { return `{"token":"` + text + `","freshness":"FRESHNESS_NOW"}` }
	other := n.cell(t, "fresh", rowInput{}).text
	for _, step := range []struct{ url, method, body, want string }{
		{s.URL, "RotateBatch", `{"items":[{"token":"` + token(1) + `"}]}`, "ROTATION_ROTATED"},
		{s.URL, "Rotate", `{"token":"` + token(0) + `"}`, "ROTATION_REUSED"},
		{s.URL, "Check", `{"token":"` + token(2) + `"}`, "VERDICT_REVOKED"},
		{s.URL, "CheckBatch", `{"items":[` + now(other) + `]}`, "VERDICT_ACTIVE"},
		{n.url, "Revoke", `{"token":"` + other + `"}`, "OUTCOME_REVOKED"},
		{s.URL, "Check", now(other), "VERDICT_REVOKED"},
	} {
		authorization := ""
		if step.url == n.url {
			authorization = "Bearer " + n.secrets["writer"]
		}
		if _, body := callAPI(t, step.url, step.method, step.body, authorization); !strings.Contains(body, step.want) {
			t.Errorf("%s returned %s, want %s", step.method, body, step.want)
		}
	}
}

// A sidecar answers as its node does, offers no administration, and fails safely without the node. TestFronts covers
// plain checks and writes.
func TestSidecar(t *testing.T) {
	t.Parallel()
	n := startFrontNode(t, newFrontCallers(t))
	s := n.startSidecar(t, "writer")
	t.Run("the nodes learn what tokens look like", func(t *testing.T) { sidecarTeaches(t, n, s) })
	t.Run("API", func(t *testing.T) { sidecarAnswersAlike(t, n, s) })
	narrow := n.startSidecar(t, "narrow") // its credential is for one issuer, so keys need not name that
	t.Run("Redis", func(t *testing.T) { sidecarRedisAlike(t, n, s, narrow) })
	t.Run("rotation", func(t *testing.T) { sidecarRotates(t, n, s) })
	t.Run("pipeline", func(t *testing.T) { sidecarPipeline(t, narrow) })
	t.Run("no administration", func(t *testing.T) {
		for _, path := range []string{"/backup", "/filter", "/console/", "/revokd.v1.ClusterService/Identity"} {
			if res, _ := frontRequest(t, http.MethodPost, s.URL+path, "application/json", "{}", ""); res.StatusCode != 404 {
				t.Errorf("POST %s = %s, want 404", path, res.Status)
			}
		}
	})
	t.Run("a gateway takes no writes", func(t *testing.T) {
		n.startReplica(t)
		if res, _ := callAPI(t, n.replicaURL, "Revoke", `{"who":{"user":"ann"}}`, ""); res.StatusCode != 404 {
			t.Errorf("Revoke at a gateway = %s, want 404", res.Status)
		}
	})
	t.Run("the node is away", func(t *testing.T) { sidecarAlone(t, n, s) })
}

func callAPI(t *testing.T, base, method, body, authorization string) (*http.Response, string) {
	t.Helper()
	address := base + "/revokd.v1.RevocationService/" + method
	return frontRequest(t, http.MethodPost, address, "application/json", body, authorization)
}

// claimsOfUser returns a check of a token of a user.
func claimsOfUser(user string) string {
	now := time.Now().Unix()
	return fmt.Sprintf(`{"claims":{"iss":%q,"sub":%q,"jti":"j","iat":%d,"exp":%d}}`, harness.ProtocolIssuer, user, now-60, now+600)
}

// No token has reached the node, and yet it warns of a revocation by a claim that the tokens lack.
func sidecarTeaches(t *testing.T, n *frontNode, s sidecar) {
	rehearsal := fmt.Sprintf(`{"revoke":{"who":{"issuer":%q,"session":"s"}}}`, harness.ProtocolIssuer)
	if _, body := callAPI(t, s.URL, "Rehearse", rehearsal, ""); strings.Contains(body, "claim_not_seen") {
		t.Fatalf("Rehearse before any check = %s, want no claim_not_seen", body)
	}

	token := n.cell(t, "teacher", rowInput{claims: jwt.MapClaims{"sid": nil}}).text
	if _, body := callAPI(t, s.URL, "Check", `{"token":"`+token+`"}`, ""); !strings.Contains(body, "VERDICT_ACTIVE") {
		t.Fatalf("Check = %s, want VERDICT_ACTIVE", body)
	}
	harness.WaitFor(t, "the node warns", func() error {
		if _, body := callAPI(t, s.URL, "Rehearse", rehearsal, ""); !strings.Contains(body, "claim_not_seen") {
			return fmt.Errorf("%s", body)
		}
		return nil
	})
}

// varying matches what differs between two calls: times, positions and codes.
var varying = regexp.MustCompile(
	`"(expiresAt|issuedBefore|usableAfter|since|after|number|age|value|code|liveRecords)":\s*"[^"]*"|\s`)

// sidecarAnswersAlike sends the same API calls to a sidecar and to its node, and compares the responses.
func sidecarAnswersAlike(t *testing.T, n *frontNode, s sidecar) {
	who := fmt.Sprintf(`{"issuer":%q,"user":"USER"}`, harness.ProtocolIssuer)
	for _, step := range []struct{ method, body, want string }{
		{"Check", claimsOfUser("USER"), "VERDICT_ACTIVE"},
		{"Block", `{"who":` + who + `}`, "RULE_KIND_BLOCK"},
		{"Check", claimsOfUser("USER"), "VERDICT_REVOKED"},
		{"Unblock", `{"who":` + who + `}`, "OUTCOME_UNBLOCKED"},
		{"Revoke", `{"who":` + who + `}`, "usableAfter"},
		{"CheckBatch", `{"items":[` + claimsOfUser("USER") + `,{}]}`, "VERDICT_REVOKED"},
		{"Revoke", `{"who":{"issuer":"` + harness.ProtocolIssuer + `","session":"USER"}}`, "claim_not_seen"},
		{"RevokeBatch", `{"items":[{"who":` + who + `,"reason":99},{}]}`, "out_of_range"},
		{"Revoke", `{"who":{"user":"USER"}}`, "several issuers"},
		{"Revoke", `{"whom":{}}`, "no such member"},
		{"Revoke", `{"match":{"claims":{"iss":"` + harness.ProtocolIssuer + `"}}}`, "revokd.v1.Confirmation"},
	} {
		answer := func(base, user, authorization string) string {
			res, body := callAPI(t, base, step.method, strings.ReplaceAll(step.body, "USER", user), authorization)
			if !strings.Contains(body, step.want) || !json.Valid([]byte(body)) {
				t.Errorf("%s %s at %s: %s, want %s", step.method, step.body, user, body, step.want)
			}
			return fmt.Sprint(res.StatusCode, len(res.Header["Revokd-After"]), varying.ReplaceAllString(body, "$1"))
		}
		if got, want := answer(s.URL, "sidecar", ""), answer(n.url, "node", "Bearer "+n.secrets["writer"]); got != want {
			t.Errorf("%s %s:\n got %s\nwant %s", step.method, step.body, got, want)
		}
	}

	// A write that went past the sidecar is seen by a check that names it. The id of a request is that of the audit.
	res, _ := callAPI(t, n.url, "Revoke", `{"who":`+who+`}`, "Bearer "+n.secrets["writer"])
	conn := dialSidecar(t, s.redisAddr, "any password")
	got, err := redis.Values(conn.Do("REVOKD.CHECK", "ISSUER", harness.ProtocolIssuer, "USER", "USER", "ISSUED", time.Now().Unix()-60,
		"AFTER", res.Header.Get("Revokd-After")))
	if err != nil || fmt.Sprintf("%s", got[1]) != "revoked" {
		t.Errorf("REVOKD.CHECK with AFTER = %s, %v; want revoked", got, err)
	}
	res, _ = callAPI(t, s.URL, "Revoke", `{"who":`+who+`}`, "")
	if len(res.Header["X-Request-Id"]) != 1 {
		t.Errorf("X-Request-Id = %q, want one value", res.Header["X-Request-Id"])
	}
}

func dialSidecar(t *testing.T, addr, password string) redis.Conn {
	t.Helper()
	conn, err := redis.Dial("tcp", addr, redis.DialPassword(password), redis.DialReadTimeout(harness.Patience))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// sidecarRedisAlike sends the same Redis commands to a sidecar and to its node, and compares the replies.
func sidecarRedisAlike(t *testing.T, n *frontNode, s, narrow sidecar) {
	end := fmt.Sprint(time.Now().Unix() + 600)
	for _, part := range []struct {
		sidecar
		credential string
		lines      [][2]string
	}{{narrow, "narrow", [][2]string{
		{"EXISTS blacklist:KEY", "0"},
		{"SET blacklist:KEY yes EXAT " + end, "OK"},
		{"GET blacklist:KEY", "yes"},
		{"SET blacklist:KEY its-own EXAT " + end, "OK"},
		{"GET blacklist:KEY", "its-own"},
		{"EXPIRETIME blacklist:KEY", end},
		{"SETNX blacklist:KEY yes", "0"},
		{"SET blacklist:KEY-2 yes", "OK"},
		{"TTL blacklist:KEY-2", "-1"},
		{"EXPIREAT blacklist:KEY-2 " + end, "1"},
		{"EXPIRETIME blacklist:KEY-2", end},
		{"SADD blacklist KEY-3", "1"},
		{"TTL blacklist:KEY-3", "-1"},
		{"SET blacklist:undefined yes", "REFUSED"},
		{"REVOKD.REVOKE ISSUER " + harness.ProtocolIssuer + " USER KEY", "NOPERM"},
	}}, {s, "writer", [][2]string{
		{"REVOKD.REVOKE USER KEY", "several issuers"},
		{"REVOKD.REVOKE ISSUER " + harness.ProtocolIssuer + " SESSION KEY EXAT " + end, "claim_not_seen"},
		{"REVOKD.CHECK ISSUER " + harness.ProtocolIssuer + " SESSION KEY", "revoked"},
		{"REVOKD.REVOKE ISSUER " + harness.ProtocolIssuer + " ID KEY EXAT " + end + " REASON logout", end},
		{"REVOKD.CHECK ISSUER " + harness.ProtocolIssuer + " ID KEY", "logout"},
		{"REVOKD.REVOKE TOKEN \xff", "UTF-8"},
		{"REVOKD.REVOKE ISSUER " + harness.ProtocolIssuer, "has to be confirmed"},
	}}} {
		conns := map[string]redis.Conn{
			"sidecar": dialSidecar(t, part.redisAddr, ""), "node": dialSidecar(t, n.redisAddr, n.secrets[part.credential]),
		}

		for _, line := range part.lines {
			answers := map[string]string{}
			for name, conn := range conns {
				words := strings.Fields(strings.ReplaceAll(line[0], "KEY", "key-of-"+name))
				reply, err := conn.Do(words[0], redis.Args{}.AddFlat(words[1:])...)
				if list, ok := reply.([]any); ok && len(list) == 10 && len(list[9].([]byte)) > 0 {
					list[9] = "the text for AFTER"
				}
				answers[name] = strings.NewReplacer("%!s(int64=", "", "%!s(<nil>)", "").Replace(fmt.Sprintf("%s %v", reply, err))
			}
			if got := answers["sidecar"]; got != answers["node"] || !strings.Contains(got, line[1]) {
				t.Errorf("%q: got %q, want %q with %q", line[0], got, answers["node"], line[1])
			}
		}
	}
}

// A pipeline waits for the rate of its writer, as at a node.
func sidecarPipeline(t *testing.T, s sidecar) {
	const keys = 3000 // more than a writer may write at once
	conn := dialSidecar(t, s.redisAddr, "")
	for i := range keys {
		_ = conn.Send("SET", fmt.Sprint("blacklist:", i), "1", "EX", 600) // Do has the error
	}
	replies, err := redis.Values(conn.Do(""))
	for i, r := range replies {
		if r != "OK" {
			t.Fatalf("SET blacklist:%d = %v, want OK", i, r)
		}
	}
	if n, _ := redis.Int(conn.Do("EXISTS", "blacklist:0", fmt.Sprint("blacklist:", keys-1))); err != nil || n != 2 {
		t.Errorf("EXISTS(first and last key) = %d, pipeline error %v; want 2, nil", n, err)
	}
}

// Without the node, checks work within the staleness limit of the process or of the call, and all writes fail.
func sidecarAlone(t *testing.T, n *frontNode, s sidecar) {
	strict := n.startSidecar(t, "writer", "--max-staleness", "1s")
	service, err := goclient.Open(t.Context(), goclient.Config{
		Addrs: []string{strings.TrimPrefix(n.url, "http://")}, TokenFile: filepath.Join(n.Home, "writer.token"),
		MaxStaleness: time.Second,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer service.Close()
	good, err := token.ParseUnverified(n.cell(t, "good", rowInput{}).text)
	if err = errors.Join(err, service.Ready(t.Context())); err != nil {
		t.Fatal(err)
	}
	harness.WaitFor(t, "the Go client has a view", func() error { return service.Allow(good) })

	n.process.Kill()
	harness.WaitFor(t, "the view is too old for the process", func() error {
		if _, got := callAPI(t, strict.URL, "Check", claimsOfUser("somebody"), ""); !strings.Contains(got, `"stale"`) {
			return fmt.Errorf("%s", got)
		}
		if !errors.Is(service.Allow(good), goclient.ErrUnknown) {
			return errors.New("the Go client still answers")
		}
		return nil
	})

	// A call can allow more staleness than its process does.
	if err := service.Decide(service.CheckFresh(good, goclient.CheckOptions{MaxStaleness: 10 * time.Minute})); err != nil {
		t.Errorf("Decide(CheckFresh with 10 minutes) = %v, want nil", err)
	}
	const lenient = `{"maxStaleness":"600s",`
	for body, want := range map[string]string{
		lenient + claimsOfUser("somebody")[1:]: "VERDICT_ACTIVE",
		lenient + claimsOfUser("sidecar")[1:]:  "VERDICT_REVOKED",
		claimsOfUser("sidecar"):                "VERDICT_REVOKED",
	} {
		if _, got := callAPI(t, strict.URL, "Check", body, ""); !strings.Contains(got, want) {
			t.Errorf("Check(%s) = %s, want %s", body, got, want)
		}
	}

	_, err = dialSidecar(t, strict.redisAddr, "").Do("EXISTS", "blacklist:x")
	if !strings.HasPrefix(fmt.Sprint(err), "LOADING") {
		t.Errorf("EXISTS at a stale sidecar = %v, want LOADING", err)
	}

	for name, failed := range map[string]func(*testing.T) (got, want string){
		"API": func(t *testing.T) (string, string) {
			res, body := callAPI(t, s.URL, "Revoke", `{"who":{"user":"ann"}}`, "")
			return fmt.Sprint(res.StatusCode, strings.Contains(body, "no_node")), "503 true"
		},
		"OAuth": func(t *testing.T) (string, string) {
			form := url.Values{"token": {n.cell(t, "late", rowInput{}).text}}
			res, _ := frontRequest(t, http.MethodPost, s.URL+"/oauth2/revoke", harness.FormType, form.Encode(), "")
			return res.Status, "503"
		},
		"Redis": func(t *testing.T) (string, string) {
			_, err := dialSidecar(t, s.redisAddr, "").Do("SET", "blacklist:late", "1")
			return fmt.Sprint(err), "TRYAGAIN no node"
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got, want := failed(t); !strings.HasPrefix(got, want) {
				t.Errorf("a write without a node = %q, want %q", got, want)
			}
		})
	}
}
