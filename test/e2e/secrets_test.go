//go:build unix

package e2e_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/types/known/structpb"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/revocation"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/harness"
)

// pages collects all output of a cluster, with one page for each source.
type pages struct {
	*testing.T
	mu    sync.Mutex
	texts map[string]*bytes.Buffer
}

func (p *pages) add(where string, text []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.texts[where] == nil {
		p.texts[where] = new(bytes.Buffer)
	}
	p.texts[where].Write(text)
	p.texts[where].WriteByte('\n')
}

// pageWriter writes to one page.
type pageWriter struct {
	to    *pages
	where string
}

func (w pageWriter) Write(b []byte) (int, error) {
	w.to.add(w.where, b)
	return len(b), nil
}

// addResult records the result of a call, and checks that the call failed exactly if fails is set.
func (p *pages) addResult(where string, answer any, err error, fails bool) {
	p.Helper()
	if (err != nil) != fails {
		p.Errorf("%s: error = %v, want an error: %t", where, err, fails)
	}
	p.add(where, fmt.Appendf(nil, "%+v %v %+v", answer, err, err))
	if coded, ok := errors.AsType[*connect.Error](err); ok {
		p.add(where, fmt.Appendf(nil, "%v", coded.Meta()))
		for _, d := range coded.Details() {
			v, err := d.Value()
			p.add(where, fmt.Appendf(nil, "%v %v", v, err))
		}
	}
}

// has reports whether a page contains a text. Clients go on writing their log until the test ends.
func (p *pages) has(where, text string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.texts[where] != nil && bytes.Contains(p.texts[where].Bytes(), []byte(text))
}

// find returns "name in page" for each page that contains secret.
func (p *pages) find(name, secret string) (where []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for at, text := range p.texts {
		if bytes.Contains(text.Bytes(), []byte(secret)) {
			where = append(where, name+" in "+at)
		}
	}
	return where
}

// No output of a cluster with TLS shows a claim value, a token or a key: not its trace log, metrics, spans, audit log,
// journal, backup, status or errors. The script secrets.txtar in internal/cli does the same for a development node.
func TestSecrets(t *testing.T) {
	t.Parallel()
	out := &pages{T: t, texts: map[string]*bytes.Buffer{}}
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		out.add("spans", b)
	}))
	defer collector.Close()

	minter, err := devissuer.New()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	keep := func(name string, b []byte) string {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	keep("jwks.json", minter.JWKS())
	sealing := strings.Repeat("0badc0de", 8)
	s := harness.NewSecured(t, 2, "--log-level", "trace", "--log-format", "json", "--trace-endpoint", collector.URL, "--trace-sample", "1",
		"--issuers", keep("issuers.json", fmt.Appendf(nil, `{"issuers":[{"issuer":%q,"keys_file":"jwks.json"}]}`, harness.Issuer)),
		"--audit-key-file", keep("audit.key", []byte(sealing+"\n")))
	token := func(jti string) string {
		t.Helper()
		raw, err := minter.Mint(devissuer.Params{Sub: "canary-sub", Sid: "canary-sid", Claims: map[string]any{"jti": jti, "client_id": "canary-client"}}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return raw
	}

	// List the secrets, and the encodings in which each could leak.
	const stranger = "rvk_canary-of-a-stranger-who-is-not-known-here"
	s.Must("credentials", "new", "--name", "wide", "--role", "writer", "--out", s.Path("wide.token"))
	secrets := map[string]string{ // name: what nothing may show
		"an identifier": "canary", "the same in base64": "Y2FuYXJ5", "the same in hex": hex.EncodeToString([]byte("canary")),
		"a signed token": "eyJ", "the prefix of a bearer token": "rvk_", "the key of the audit": sealing,
	}
	addEncodings := func(name string, b []byte) {
		secrets[name+", in base64"] = strings.TrimRight(base64.StdEncoding.EncodeToString(b), "=")
		secrets[name+", in base64 for URLs"] = base64.RawURLEncoding.EncodeToString(b)
		secrets[name+", in hex"] = hex.EncodeToString(b)
		secrets[name+", as it is"] = string(b)
		secrets[name+", as Go prints it"] = strings.Trim(fmt.Sprint(b[:8]), "[]")
	}
	bearerToken := strings.TrimPrefix(*harness.TokenOf(t, s, "login.token"), "rvk_")
	secrets["a bearer token"] = bearerToken
	addEncodings("the key of the audit", decodeHex(t, sealing))
	addEncodings("the fingerprint key", decodeHex(t, *harness.TokenOf(t, s, "nodes/n1/fingerprint.key")))
	gossip, err := base64.StdEncoding.DecodeString(*harness.TokenOf(t, s, "nodes/n1/gossip.key"))
	if err != nil {
		t.Fatal(err)
	}
	addEncodings("the key of gossip", gossip)
	for _, who := range []string{"nodes/n1/n1.key", "admin/admin.key", "ca/ca.key"} {
		secrets["the private key "+who] = strings.Split(harness.ReadFile(t, s.Path(who)), "\n")[1]
	}

	// Call the API with each credential.
	n := s.Nodes[0]
	clients := map[string]*http.Client{"certificate": n.HTTP}
	for name, text := range map[string]string{"bearer": *harness.TokenOf(t, s, "login.token"), "stranger": stranger} {
		clients[name] = &http.Client{Transport: harness.Bearer{RoundTripper: harness.HTTPSClient(t, s.WithoutCertificate()).Transport, Token: func() string { return text }}}
	}
	for name, c := range clients {
		// The two protocols have separate decoders.
		for protocol, options := range map[string][]connect.ClientOption{"gRPC": {connect.WithGRPC()}, "JSON": {connect.WithProtoJSON()}} {
			api := revokdv1connect.NewRevocationServiceClient(c, n.Proc.URL, options...)
			callMethods(out, name+" over "+protocol, api, token, name == "stranger")
		}
		for _, body := range []string{`{"canary":"canary"}`, `{"token":"canary`, `{"match":{"claims":{"iss":"canary","":"canary"}}}`} {
			out.add(name+", by hand",
				postWithCanaries(t, c, n.Proc.URL+revokdv1connect.RevocationServiceRevokeProcedure, body))
		}
		out.add(name+", a path", postWithCanaries(t, c, n.Proc.URL+"/canary?canary=canary", ""))
	}
	useGoClient(t, out, s, token)

	// Run an operator's commands with each credential.
	admin := []string{"--addr", n.Host(), "--tls-ca", s.Path("admin/ca.crt"), "--tls-cert", s.Path("admin/admin.crt"), "--tls-key", s.Path("admin/admin.key")}
	commands := [][]string{
		{"status", "--output", "json"},
		{"members", "--output", "json"},
		{"keys", "list", "--output", "json"},
		{"voters", "list", "--output", "json"},
		{"check", "--token", token("canary-cli")},
		{"explain", "--token", token("canary-cli")},
		{"revoke", "--token", token("canary-cli")},
		{"revoke", "--token", "canary"},
		{"revoke", "--issuer", harness.Issuer, "--user", "canary-sub", "--dry-run"},
	}
	for _, args := range commands {
		for who, flags := range map[string][]string{"certificate": admin, "bearer": {"--addr", n.Host(), "--tls-ca", s.Path("admin/ca.crt"), "--token-file", s.Path("login.token")}} {
			text, _ := s.Try(append(append([]string{}, args...), flags...)...) // some are refused
			out.add("revokd "+args[0]+", "+who, text)
		}
	}
	text, err := s.Try(append([]string{"config", "print"}, n.Args[2:]...)...)
	out.addResult("revokd config print", string(text), err, false)
	text, err = s.Try(append([]string{"backup", "copy"}, admin...)...)
	out.addResult("revokd backup", string(text), err, false)
	out.add("the backup", []byte(harness.ReadFile(t, filepath.Join(s.Home, "copy"))))

	for _, m := range s.Nodes {
		for _, path := range []string{"/metrics", "/readyz", "/"} {
			res, err := m.HTTP.Get(m.Proc.URL + path)
			if err != nil {
				t.Fatal(err)
			}
			b, err := io.ReadAll(res.Body)
			if err = errors.Join(err, res.Body.Close()); err != nil {
				t.Fatal(err)
			}
			out.add(m.Name+path, b)
		}
	}
	s.Reload() // a reload logs too

	// Stop the nodes, and collect their logs and files.
	for _, m := range s.Nodes {
		if err := m.Proc.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	for _, m := range s.Nodes {
		if code, err := m.Proc.Wait(ctx); code != 0 || err != nil {
			t.Fatalf("%s: Wait = %d, %v; want exit code 0; log:\n%s", m.Name, code, err, m.Proc.Stderr())
		}
		out.add("log of "+m.Name, []byte(m.Proc.Stderr()))
		out.add("standard output of "+m.Name, []byte(m.Proc.Stdout()))
		for _, args := range [][]string{{"journal", "dump"}, {"journal", "stat"}} {
			text, err := s.Try(append(args, "--data-dir", filepath.Join(s.Home, "data"), "--node-name", m.Name)...)
			out.addResult(strings.Join(args, " "), string(text), err, false)
		}
		root := filepath.Join(s.Home, "data", m.Name)
		if err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			name := strings.TrimPrefix(path, root)
			if name == "/gossip.keys" { // this file exists to store keys
				return nil
			}
			out.add("file "+m.Name+name, []byte(harness.ReadFile(t, path)))
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	}

	for name, secret := range secrets {
		for _, where := range out.find(name, secret) {
			t.Errorf("found %s, want it nowhere", where)
		}
	}

	// A caller's comment belongs only in the audit log.
	for _, where := range out.find("a comment", "remark-of-a-caller") {
		if !strings.Contains(where, "/audit/") {
			t.Errorf("found %s, want it only in the audit log", where)
		}
	}

	// Check the test itself: the output was collected, and a leak would be found.
	for what, where := range map[string]string{
		"journal commit": "spans", `"@level":"trace"`: "log of n1", "revokd_writes_total": "n1/metrics", `"who":"token:login/`: "file n1/audit/audit-0000000000000001.jsonl",
		"remark-of-a-caller": "file n1/audit/audit-0000000000000001.jsonl", "credentials.yaml": "revokd config print", "session": "log of the client",
	} {
		if !out.has(where, what) {
			t.Errorf("no %q in %s", what, where)
		}
	}
	out.add("planted", []byte("--canary--"))
	if found := out.find("an identifier", "canary"); len(found) == 0 {
		t.Error("find misses a planted secret")
	}
}

func decodeHex(t *testing.T, text string) []byte {
	t.Helper()
	b, err := hex.DecodeString(text)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// postWithCanaries posts body with the canary in many headers, and returns the response's body and headers.
func postWithCanaries(t *testing.T, c *http.Client, url, body string) []byte {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	for name, v := range map[string]string{
		"traceparent": "canary", "tracestate": "v=canary", "baggage": "user=canary", "X-Request-Id": "canary", "User-Agent": "canary", "Cookie": "canary=canary",
	} {
		req.Header.Set(name, v)
	}
	res, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(res.Body)
	if err = errors.Join(err, res.Body.Close()); err != nil {
		t.Fatal(err)
	}
	return fmt.Appendf(b, "\n%v", res.Header)
}

// callMethods sends valid and invalid requests to RevocationService. If refused is set, all of them must fail.
func callMethods(
	out *pages, where string, api revokdv1connect.RevocationServiceClient, token func(jti string) string, refused bool,
) {
	ctx := out.Context()
	match := func(claims ...string) *revokdv1.Match {
		m := &revokdv1.Match{Claims: map[string]string{}}
		for i := 0; i < len(claims); i += 2 {
			m.Claims[claims[i]] = claims[i+1]
		}
		return m
	}
	byMatch := func(m *revokdv1.Match) *revokdv1.RevokeRequest {
		return &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: m}, Comment: "remark-of-a-caller"}
	}
	byToken := func(raw string, scope revokdv1.Scope) *revokdv1.RevokeRequest {
		return &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Token{Token: raw}, Scope: scope, Options: &revokdv1.WriteOptions{IdempotencyKey: "canary-" + where}}
	}
	jti := "canary-" + where

	revokes := map[string]struct {
		m     *revokdv1.RevokeRequest
		fails bool
	}{
		"token":           {byToken(token(jti), revokdv1.Scope_SCOPE_TOKEN), false},
		"session":         {byMatch(match("iss", harness.Issuer, "sid", jti)), false},
		"kept":            {&revokdv1.RevokeRequest{Target: byMatch(match("iss", harness.Issuer, "sub", jti)).Target, Keep: &revokdv1.Keep{Kept: &revokdv1.Keep_Session{Session: "canary-kept"}}}, false},
		"another issuer":  {byMatch(match("iss", "https://canary.example", "sub", jti)), strings.HasPrefix(where, "bearer")},
		"no token":        {byToken("canary", revokdv1.Scope_SCOPE_TOKEN), true},
		"a bad signature": {byToken(token(jti)+"canary", revokdv1.Scope_SCOPE_TOKEN), true},
		"an odd claim":    {byMatch(match("iss", harness.Issuer, "", jti)), true},
		"a long value":    {byMatch(match("iss", harness.Issuer, "sub", strings.Repeat("canary", 200))), true},
		"too many claims": {byMatch(match("iss", harness.Issuer, "sub", jti, "a", jti, "b", jti, "c", jti)), true},
	}
	for name, c := range revokes {
		res, err := api.Revoke(ctx, connect.NewRequest(c.m))
		out.addResult(where+", revoke "+name, res, err, c.fails || refused)
	}

	batch, err := api.RevokeBatch(ctx, connect.NewRequest(&revokdv1.RevokeBatchRequest{Items: []*revokdv1.RevokeRequest{revokes["token"].m, revokes["no token"].m, revokes["session"].m}}))
	out.addResult(where+", batch", batch, err, refused)
	stream := api.RevokeStream(ctx)
	for _, name := range []string{"session", "no token", "a bad signature", "an odd claim"} {
		if stream.Send(&revokdv1.RevokeStreamRequest{Items: []*revokdv1.RevokeRequest{revokes[name].m}}) != nil {
			break // Receive says why
		}
	}
	_ = stream.CloseRequest() // Receive reports the error
	for err = nil; err == nil; {
		var res *revokdv1.RevokeStreamResponse
		res, err = stream.Receive()
		if errors.Is(err, io.EOF) && !refused {
			break
		}
		out.addResult(where+", stream", res, err, err != nil && refused)
	}
	if err := stream.CloseResponse(); err != nil {
		out.add(where+", stream", []byte(err.Error()))
	}

	rehearsed, err := api.Rehearse(ctx, connect.NewRequest(&revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Revoke{Revoke: byMatch(match("iss", harness.Issuer, "sub", jti))}}))
	out.addResult(where+", rehearse", rehearsed, err, refused)
	blocked, err := api.Block(ctx, connect.NewRequest(&revokdv1.BlockRequest{Match: match("iss", harness.Issuer, "sub", jti), Comment: "remark-of-a-caller"}))
	out.addResult(where+", block", blocked, err, refused)
	lifted, err := api.Unblock(ctx, connect.NewRequest(&revokdv1.UnblockRequest{Match: match("iss", harness.Issuer, "sub", jti), Comment: "remark-of-a-caller"}))
	out.addResult(where+", unblock", lifted, err, refused)

	claims, err := structpb.NewStruct(map[string]any{"iss": harness.Issuer, "sub": "canary", "jti": map[string]any{"canary": "canary"}})
	if err != nil {
		out.Fatal(err)
	}
	fresh := token("canary-fresh" + where)
	checks := map[string]struct {
		m     *revokdv1.CheckRequest
		fails bool
	}{
		"token":    {&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: fresh}}, false},
		"claims":   {&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Claims{Claims: claims}}, false},
		"payload":  {&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Payload{Payload: []byte("canary")}}, true},
		"no token": {&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: "canary.canary.canary"}}, true},
	}
	var all []*revokdv1.CheckRequest
	for name, c := range checks {
		res, err := api.Check(ctx, connect.NewRequest(c.m))
		out.addResult(where+", check "+name, res, err, c.fails || refused)
		all = append(all, c.m)
	}
	several, err := api.CheckBatch(ctx, connect.NewRequest(&revokdv1.CheckBatchRequest{Items: all}))
	out.addResult(where+", check a batch", several, err, refused)
	explained, err := api.Explain(ctx, connect.NewRequest(checks["token"].m))
	out.addResult(where+", explain", explained, err, refused)
	status, err := api.Status(ctx, connect.NewRequest(&revokdv1.StatusRequest{}))
	out.addResult(where+", status", status, err, refused)
}

// useGoClient uses the client library as a service does, with each credential and each mode.
func useGoClient(t *testing.T, out *pages, s *harness.Secured, token func(jti string) string) {
	t.Helper()
	authority, err := replica.LoadTLS("", "", s.Path("admin/ca.crt"))
	if err != nil {
		t.Fatal(err)
	}
	log := hclog.New(&hclog.LoggerOptions{Level: hclog.Trace, Output: pageWriter{out, "log of the client"}})

	foreign := filepath.Join(t.TempDir(), "foreign.token")
	if err := os.WriteFile(foreign, []byte("rvk_canary-of-a-stranger-who-is-not-known-here"), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // Open retries a rejected credential until then
	defer cancel()
	_, err = replica.Open(ctx, replica.Config{Addrs: []string{s.Nodes[0].Host()}, TLS: authority, TokenFile: foreign, Logger: log})
	out.addResult("client of a stranger", nil, err, true)

	for where, cfg := range map[string]replica.Config{
		"client, full": {TLS: s.Admin}, "client, filter": {TLS: authority, TokenFile: s.Path("login.token"), Mode: replica.Filter},
	} {
		cfg.Addrs, cfg.Logger, cfg.Name = []string{s.Nodes[0].Host()}, log, "service"
		c := harness.OpenReplica(t, cfg)
		jti := "canary-" + where
		called := make(chan revocation.Verdict, 1)
		claims := harness.ClaimsOf(jti, time.Now())
		c.OnRevoked(claims, func(v revocation.Verdict) { called <- v })
		out.addResult(where, c.Check(claims), c.Allow(claims), false)
		remark := replica.Comment("remark-of-a-caller")
		receipt, err := c.Revoke(t.Context(), replica.Match{"iss": harness.Issuer, "jti": jti}, remark)
		out.addResult(where, receipt, err, false)
		select {
		case v := <-called:
			out.add(where, fmt.Appendf(nil, "%+v", v))
		case <-time.After(harness.Patience):
			t.Errorf("%s: the callback of OnRevoked was not called", where)
		}
		out.addResult(where, c.Check(claims), c.Allow(claims), true)

		receipt, err = c.RevokeToken(t.Context(), token(jti+"-2"), remark)
		out.addResult(where, receipt, err, false)
		receipt, err = c.RevokeSession(t.Context(), token(jti+"-3")+"canary", remark)
		out.addResult(where, receipt, err, true)
		receipt, err = c.Revoke(t.Context(), replica.Match{"iss": harness.Issuer, "sub": "canary-sub"},
			replica.Keep("canary"), remark)
		out.addResult(where, receipt, err, false) // with a note about the keep
		tooLong := replica.Match{"iss": harness.Issuer, "sub": strings.Repeat("canary", 200)}
		receipt, err = c.Revoke(t.Context(), tooLong, remark)
		out.addResult(where, receipt, err, true)
		receipt, err = c.Block(t.Context(), replica.Match{"iss": harness.Issuer, "sub": "canary-blocked"}, remark)
		out.addResult(where, receipt, err, false)
		receipt, err = c.Unblock(t.Context(), replica.Match{"iss": harness.Issuer, "sub": "canary-blocked"}, remark)
		out.addResult(where, receipt, err, false)
		rehearsal, err := c.RehearseRevoke(t.Context(), replica.Match{"iss": harness.Issuer, "sub": "canary-rehearsed"}, remark)
		out.addResult(where, rehearsal, err, false)
		_, err = c.Revoke(t.Context(), replica.Match{"iss": harness.Issuer, "canary": 1.5})
		out.addResult(where, nil, err, true)
		bulk, err := c.RevokeAll(t.Context(), func(yield func(replica.Item) bool) {
			_ = yield(replica.Item{Match: replica.Match{"iss": harness.Issuer, "jti": jti + "-4"}}) && yield(replica.Item{Token: "canary"}) && yield(replica.Item{Token: token(jti + "-5")})
		}, func(b replica.Bulk) { out.add(where, fmt.Appendf(nil, "%+v", b)) }, remark)
		out.addResult(where, bulk, err, false)
		out.add(where, fmt.Appendf(nil, "%+v", c.Status()))
	}
}
