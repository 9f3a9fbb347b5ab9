package edge_test

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Every write gets an audit line with its request id, whether it succeeds or is refused. A check gets none. The
// fixture's cleanup also verifies that no line has a token or the value of a claim.
func TestEveryWriteIsAudited(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	token := f.Mint(devissuer.Params{Sub: apitest.Canary, Sid: apitest.Canary})

	// want is the first new line: method|outcome|target|rule|claims|compared|reason|error|field|comment|.
	for _, tc := range []struct{ method, body, want string }{
		{
			"Revoke", `{"token":"` + token + `","reason":"REASON_LOGOUT","comment":"ticket 7"}`,
			"Revoke|revoked|token|deny|[iss jti]||logout|||ticket 7|",
		},
		{"Revoke", `{"token":"` + token + `"}`, "Revoke|covered|token|deny|[iss jti]||||||"},
		{
			"Revoke", `{"token":"` + token + `","scope":"SCOPE_SUBJECT"}`,
			"Revoke|revoked|subject|issued_before|[iss sub]|iat|||||",
		},
		{
			"Revoke", `{"match":{"claims":{"iss":"i","jti":"canary"}},"expiresAt":"2026-01-01T00:00:00Z"}`,
			"Revoke|already_expired|match||[iss jti]||||||",
		},
		{
			"Revoke", `{"match":{"claims":{"iss":"i","sub":"canary"}},"below":{"claim":"ver","value":"7"}}`,
			"Revoke|revoked|match|below|[iss sub]|ver|||||",
		},
		{
			"Block", `{"match":{"claims":{"iss":"i","sub":"canary"}},"reason":"REASON_USER_SUSPENDED"}`,
			"Block|revoked|match|block|[iss sub]||user-suspended||||",
		},
		{
			"Unblock", `{"match":{"claims":{"iss":"i","sub":"canary"}}}`,
			"Unblock|unblocked|match|unblock|[iss sub]||||||",
		},
		{"Revoke", `{"token":"` + token + `x"}`, "Revoke|refused|token|||||malformed|token||"},
		{
			"Revoke", `{"match":{"claims":{"iss":"i","sub":"canary"}},"comment":"` + strings.Repeat("a", 300) + `"}`,
			"Revoke|refused|match||[iss sub]|||too_large|comment|" + strings.Repeat("a", 256) + "|",
		},
		{
			"Revoke", `{"match":{"claims":{"a":"canary","b":"","c":"","d":"","e":""}}}`,
			"Revoke|refused|match||[(too many)]|||too_large|match||",
		},
		{"Block", `{"match":{"claims":{"iss":"","sub":"canary"}}}`, "Block|revoked|match|block|[iss sub]||||||"},
		{"Unblock", `canary`, "Unblock|refused|match|unblock||||malformed|body||"},
		{
			"RevokeBatch", `{"items":[{"token":"` + token + `"},{"token":"` + token + `"},{"token":"canary"}]}`,
			"RevokeBatch|covered|token|deny|[iss jti]||||||",
		},
		{"RevokeBatch", `{"items":[]}`, "RevokeBatch|refused||||||out_of_range|items||"},
		{"Check", `{"token":"` + token + `"}`, ""},
	} {
		before, _ := f.AuditLines()
		r := f.Post(tc.method, tc.body)
		after, ids := f.AuditLines()
		after, ids = after[len(before):], ids[len(before):]
		switch {
		case tc.want == "" && len(after) == 0:
		case len(after) == 0 || after[0] != tc.want:
			t.Errorf("%s %.80s adds the audit lines %q, want %q", tc.method, tc.body, after, tc.want)
		case r.Request != ids[0] || len(ids[0]) != 16:
			t.Errorf("%s has the request id %q and is audited with %q, want the same 16 characters",
				tc.method, r.Request, ids[0])
		}
	}

	// The last line is that of the empty batch. The line before it is the last item of the first batch.
	if lines, _ := f.AuditLines(); !strings.HasPrefix(lines[len(lines)-2],
		"RevokeBatch|refused|token|||||malformed|token||") {
		t.Errorf("the audit line of the batch's malformed item is %q, want a refusal", lines[len(lines)-2])
	}
}

// Each attempt to change the cluster is audited with the name of the node or the id of the key, but never the key
// itself. Calls that only read are not audited.
func TestClusterChangesAreAuditedWithoutKeys(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.Paired = true })
	service := revokdv1connect.NewClusterServiceClient(f.HTTP, f.URL)

	// Make changes, of which some are refused. A request without a Change only reads.
	changeVoters := func(r *revokdv1.ChangeVotersRequest) {
		_, _ = service.ChangeVoters(t.Context(), connect.NewRequest(r)) // the outcome is checked in the audit log
	}
	gossipKeys := func(r *revokdv1.GossipKeysRequest) { _, _ = service.GossipKeys(t.Context(), connect.NewRequest(r)) }
	secret := base64.StdEncoding.EncodeToString(make([]byte, 32))
	changeVoters(&revokdv1.ChangeVotersRequest{Change: &revokdv1.ChangeVotersRequest_Add{Add: "n1"}})
	changeVoters(&revokdv1.ChangeVotersRequest{Change: &revokdv1.ChangeVotersRequest_Remove{Remove: "n1"}})
	changeVoters(&revokdv1.ChangeVotersRequest{Change: &revokdv1.ChangeVotersRequest_AcceptLoss{AcceptLoss: "n7"}})
	gossipKeys(&revokdv1.GossipKeysRequest{})
	gossipKeys(&revokdv1.GossipKeysRequest{Change: &revokdv1.GossipKeysRequest_Install{Install: secret}})
	fingerprintKeys := func(r *revokdv1.FingerprintKeysRequest) *revokdv1.FingerprintKeysResponse {
		res, err := service.FingerprintKeys(t.Context(), connect.NewRequest(r))
		if err != nil {
			return nil
		}
		return res.Msg
	}
	first := fingerprintKeys(&revokdv1.FingerprintKeysRequest{}).GetKeys()[0]
	fingerprintKeys(&revokdv1.FingerprintKeysRequest{Change: &revokdv1.FingerprintKeysRequest_Add{Add: true}})
	fingerprintKeys(&revokdv1.FingerprintKeysRequest{Change: &revokdv1.FingerprintKeysRequest_Use{Use: first.GetId()}})
	if _, err := service.Join(t.Context(),
		connect.NewRequest(&revokdv1.JoinRequest{Addresses: []string{"127.0.0.1:9"}})); err != nil {
		t.Errorf("Join() = %v, want no error", err)
	}
	if _, err := service.Forget(t.Context(), connect.NewRequest(&revokdv1.ForgetRequest{Name: "n1"})); connect.CodeOf(err) != connect.CodeFailedPrecondition {
		t.Errorf("Forget() of a live member = %v, want failed_precondition", err)
	}

	var got []string
	for _, l := range f.AuditOf("cluster") {
		kind := ""
		if l["error"] != nil {
			kind = fmt.Sprint(l["error"])
		}
		got = append(got, fmt.Sprint(l["method"], " ", l["change"], " ", l["name"], " ", l["outcome"], " ", kind))
	}
	want := []string{
		"ChangeVoters add n1 done ", "ChangeVoters remove n1 refused voters",
		"ChangeVoters accept_loss n7 refused voters",
		"GossipKeys install " + cluster.KeyID(make([]byte, 32)) + " refused no_cluster",
		"FingerprintKeys add <nil> done ", "FingerprintKeys use " + first.GetId() + " refused conflict",
		"Join join 127.0.0.1:9 done ",
		"Forget forget n1 refused member",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the audit log has %q, want %q", got, want)
	}
	if strings.Contains(f.Logs.String()+f.AuditText(), secret) {
		t.Error("the log or the audit log has the gossip key, want only its id")
	}
}

// Each item of a stream gets an audit line with the stream's request id, and the stream gets one receipt.
func TestEveryStreamItemIsAudited(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)

	// Stream three valid items and a malformed one.
	s := f.Stream()
	var items []*revokdv1.RevokeRequest
	for i := range 3 {
		items = append(items, &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{Claims: map[string]string{"iss": "i", "jti": fmt.Sprint(apitest.Canary, i)}}}})
	}
	items = append(items, &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Token{Token: apitest.Canary}})
	if err := s.Send(&revokdv1.RevokeStreamRequest{Items: items}); err != nil {
		t.Fatal(err)
	}
	if err := s.CloseRequest(); err != nil {
		t.Fatal(err)
	}
	for {
		if _, err := s.Receive(); err != nil {
			break
		}
	}
	_ = s.CloseResponse()

	lines, ids := f.AuditLines()
	if len(lines) != 4 {
		t.Fatalf("AuditLines() = %q, want one line for each of the 4 items", lines)
	}
	wantLast := []string{
		"RevokeStream|revoked|match|deny|[iss jti]||||||",
		"RevokeStream|refused|token|||||malformed|token||",
	}
	if !slices.Equal(lines[2:], wantLast) {
		t.Errorf("AuditLines() = %q, want it to end with %q", lines, wantLast)
	}
	if streamID := s.ResponseHeader().Get(server.HeaderRequestID); ids[0] != streamID || ids[3] != streamID {
		t.Errorf("AuditLines() has the request ids %q, want the stream's id %q", ids, streamID)
	}

	// The receipt says how many items there were, and which nodes had to acknowledge them.
	receipt := f.AuditOf("receipt")
	ackLevels := []any{"all", "quorum", "local"}
	if len(receipt) != 1 || receipt[0]["count"] != 4.0 || !slices.Contains(ackLevels, receipt[0]["ack"]) {
		t.Errorf("the audited receipts are %v, want one with the count 4 and an ack level", receipt)
	}
}

// An audit line has the caller's address, the fingerprint, the expiry and the durability of a write. It has the values
// of the claims only with AuditValues.
func TestAuditLineHasClaimValuesOnlyIfEnabled(t *testing.T) {
	t.Parallel()
	for _, values := range []bool{false, true} {
		f := apitest.Start(t, func(c *apitest.Setup) { c.API.AuditValues = values })
		body := `{"match":{"claims":{"iss":"i","sub":"canary"}},"expiresAt":"2027-01-01T00:00:00Z"}`
		f.Post("Block", body)
		f.Post("RevokeBatch", `{"items":[{"token":"x"},`+body+`]}`)

		lines := f.AuditOf("write")
		if len(lines) != 3 {
			t.Fatalf("the audit log has %v, want 3 lines", lines)
		}
		// Check the block (line 0) and the valid item of the batch (line 2). Line 1 is the malformed item.
		for i, l := range []map[string]any{lines[0], lines[2]} {
			from, _ := l["from"].(string)
			match, _ := l["match"].(string)
			if !strings.HasPrefix(from, "127.0.0.1:") || len(match) != 32 || l["durability"] != "memory" ||
				l["expires"] != "2027-01-01T00:00:00Z" || fmt.Sprint(l["confirmed"]) != "[n1]" {
				t.Errorf("the audit line is %v, want the write's address, fingerprint, durability, expiry and node", l)
			}
			if got := fmt.Sprint(l["values"]); values != (got == "map[iss:i sub:canary]") {
				t.Errorf("line %d has the values %s, want iss and sub shown: %v", i, got, values)
			}
		}
		if lines[2]["item"] != 2.0 || lines[0]["match"] == lines[2]["match"] {
			t.Errorf("the audit log has %v, want the last line to be item 2, with its own fingerprint", lines)
		}
	}
}

// While the audit log cannot be written, the node refuses writes and is not ready, unless AuditFailOpen is set.
// Afterwards the audit log records how many lines were lost.
func TestAuditFailureStopsWritesUnlessFailOpen(t *testing.T) {
	t.Parallel()
	for _, failOpen := range []bool{false, true} {
		disk := &apitest.FaultyFS{FS: journal.OS()}
		dir := t.TempDir()
		f := apitest.Start(t, func(c *apitest.Setup) {
			var err error
			if c.Audit, err = audit.Open(audit.Config{Dir: dir, FS: disk}); err != nil {
				t.Fatal(err)
			}
			c.API.AuditFailOpen = failOpen
		})
		f.AuditDir = dir
		body := `{"match":{"claims":{"iss":"i","jti":"canary-%d"}}}`
		if r := f.Post("Revoke", fmt.Sprintf(body, 0)); r.Code != "ok" {
			t.Fatalf("Revoke with a working disk = %+v, want ok", r)
		}

		// The disk fails.
		disk.On.Store(true)
		for i := 1; i <= 2; i++ {
			r := f.Post("Revoke", fmt.Sprintf(body, i))
			_, page := f.Get("/readyz")
			ready := !strings.Contains(page, "waitingFor")
			if !strings.Contains(page, "the audit log cannot be written") || ready != failOpen {
				t.Errorf("fail open %t, write %d: /readyz = %s, want the audit failure, and ready only if failing open",
					failOpen, i, page)
			}
			refusedForAudit := r.Code != "ok" && r.Detail.GetKind() == "audit"
			if failOpen && r.Code != "ok" || !failOpen && !refusedForAudit {
				t.Errorf("fail open %t: Revoke %d = %+v, want ok if failing open, or else the refusal audit",
					failOpen, i, r)
			}

			claims := new(revocation.Claims)
			for name, v := range map[string]string{"iss": "i", "jti": fmt.Sprintf("canary-%d", i)} {
				if err := claims.Set(name, revocation.String(v)); err != nil {
					t.Fatal(err)
				}
			}
			// The first write takes effect before its audit line fails. The second is refused beforehand.
			if revoked := f.Node.Check(claims).Status == revocation.Revoked; revoked != (failOpen || i == 1) {
				t.Errorf("fail open %t: token %d is revoked: %t, want %t", failOpen, i, revoked, !revoked)
			}
		}
		if r := f.Post("Check", `{"claims":{"iss":"i","jti":"canary-0"}}`); r.Code != "ok" {
			t.Errorf("Check during the failure = %+v, want ok", r)
		}

		// The disk recovers.
		disk.On.Store(false)
		apitest.Eventually(t, "the audit goes on", func() bool { return f.Config.Audit.Failed() == nil })
		if res, page := f.Get("/readyz"); res.StatusCode != 200 {
			t.Errorf("fail open %t: /readyz after the recovery = %s, want 200", failOpen, page)
		}
		if r := f.Post("Revoke", fmt.Sprintf(body, 3)); r.Code != "ok" {
			t.Errorf("Revoke after the recovery = %+v, want ok", r)
		}
		if lost := f.AuditOf("lost"); len(lost) != 1 || lost[0]["count"].(float64) < 1 {
			t.Errorf("the audit log reports the losses %v, want one line with a positive count", lost)
		}
	}
}

// Rehearse is a dry run: it is validated and audited like the write, and predicts its effect, but changes nothing.
func TestRehearsePredictsWithoutWriting(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	token := f.Mint(devissuer.Params{Sub: apitest.Canary, Sid: apitest.Canary})
	client := revokdv1connect.NewRevocationServiceClient(f.HTTP, f.URL)
	check := func() revokdv1.Verdict {
		res, err := client.Check(t.Context(),
			connect.NewRequest(&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: token}}))
		if err != nil {
			t.Fatal(err)
		}
		return res.Msg.GetVerdict()
	}

	// The prediction counts the recent checks that the write would have refused, so make one.
	check()
	revoke := &revokdv1.RevokeRequest{
		Target:  &revokdv1.RevokeRequest_Token{Token: token},
		Options: &revokdv1.WriteOptions{IdempotencyKey: "k"},
	}
	res, err := client.Rehearse(t.Context(),
		connect.NewRequest(&revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Revoke{Revoke: revoke}}))
	if err != nil {
		t.Fatal(err)
	}
	// ShapeLive would mean that a stored revocation already uses the same combination of claim names.
	m := res.Msg
	if m.GetResult().GetOutcome() != revokdv1.Outcome_OUTCOME_REVOKED || m.GetResult().GetReceipt() != nil ||
		m.GetShapeLive() || m.GetChecks() != 1 || m.GetWouldRefuse() != 1 || m.GetChecksSince() == nil {
		t.Errorf("Rehearse() = %v, want revoked, no receipt, a new shape, and 1 of 1 checks refused", m)
	}
	if v := check(); v != revokdv1.Verdict_VERDICT_ACTIVE {
		t.Errorf("Check after Rehearse = %v, want VERDICT_ACTIVE", v)
	}

	// Empty and malformed requests are refused.
	for _, req := range []*revokdv1.RehearseRequest{
		{},
		{Request: &revokdv1.RehearseRequest_Revoke{Revoke: &revokdv1.RevokeRequest{}}},
		{Request: &revokdv1.RehearseRequest_Block{Block: &revokdv1.BlockRequest{Match: &revokdv1.Match{Integers: map[string]int64{"iss": 1}}}}},
		{Request: &revokdv1.RehearseRequest_Unblock{}},
	} {
		if _, err := client.Rehearse(t.Context(),
			connect.NewRequest(req)); connect.CodeOf(err) != connect.CodeInvalidArgument {
			t.Errorf("Rehearse(%v) = %v, want invalid_argument", req, err)
		}
	}

	// All five dry runs are audited as rehearsals, and none as a write.
	var got []string
	for _, l := range f.AuditOf("rehearsal", "write") {
		got = append(got, fmt.Sprint(l["event"], " ", l["outcome"], " ", l["rule"], " ", l["error"], " ",
			l["durability"]))
	}
	want := []string{
		"rehearsal revoked deny <nil> <nil>", "rehearsal refused <nil> missing <nil>",
		"rehearsal refused <nil> missing <nil>",
		"rehearsal refused block malformed <nil>", "rehearsal refused unblock missing <nil>",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the audit log has %q, want %q", got, want)
	}

	// The dry run has not used up the idempotency key.
	if res, err := client.Revoke(t.Context(), connect.NewRequest(revoke)); err != nil ||
		res.Msg.GetOutcome() != revokdv1.Outcome_OUTCOME_REVOKED {
		t.Errorf("Revoke after Rehearse = %v, %v, want OUTCOME_REVOKED", res, err)
	}
}

// A write that a protocol refuses before it reaches the service gets one audit line. A refused read gets none.
func TestWritesRefusedByProtocolAreAudited(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := apitest.DialRedis(t, f.ServeRedis())
	redis := func(command string) func() { return func() { c.Do(strings.Fields(command)...) } }
	http := func(method, path, kind string) func() {
		return func() { f.ServeFrom(method, apitest.LocalAddr, "localhost", path, "{}", "Content-Type", kind) }
	}

	for i, x := range []struct {
		send func()
		want string // the method and the field in the new "access" line; empty: there is none
	}{
		{redis("SETEX blacklist:canary 3599.5 1"), "redis command"},
		{redis("SETEX blacklist:canary 0 1"), "redis command"},
		{redis("SET blacklist:canary false"), "redis command"},
		{redis("SET session:canary 1"), "redis command"},
		{redis("SET blacklist:canary"), "redis command"},
		{redis("REVOKD.REVOKE USER canary REASON x"), "redis command"},
		{redis("GET session:canary"), ""},
		{redis("SETEX blacklist:undefined 10 1"), ""}, // reaches the service, so it is audited as "write"
		{http("POST", revokdv1connect.RevocationServiceRevokeProcedure, "text/plain"), "Revoke content-type"},
		{http("POST", apitest.CheckPath, "text/plain"), ""},
		{http("GET", "/oauth2/revoke", apitest.FormType), "/oauth2/revoke method"},
		{http("GET", "/ssf/push", apitest.FormType), "/ssf/push method"},
	} {
		before, got := len(f.AuditOf("access")), ""
		x.send()
		for _, l := range f.AuditOf("access")[before:] {
			got += fmt.Sprint(l["method"], " ", l["field"])
		}
		if got != x.want {
			t.Errorf("request %d adds the audit line %q, want %q", i, got, x.want)
		}
	}
}
