package edge_test

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/ttlstore"
)

// Settings of FuzzFronts. Lifetimes are short, so that tokens and rules expire within one program.
const (
	frontIssuer   = "https://id.example"
	frontAddress  = "https://shop.example/global-token-revocation"
	frontLifetime = time.Hour
	frontSession  = 2 * time.Hour
	maxFrontSteps = 20
	maxFrontToken = 6
	// programsPerNode is the number of programs after which the node is replaced, because blocks pile up for 400 days.
	programsPerNode = 1000
)

// The operations of a program, in the low three bits of a step's op.
const (
	opIssueToken = iota
	opRevokeToken
	opRevokeSession
	opRevokeUser
	opBlock
	opUnblock
	opAdvanceTime
	opCheckAll
)

// timeSteps are the durations by which a step can advance the clock. They aim at the edges of seconds, lifetimes and
// the slack.
var timeSteps = []time.Duration{
	time.Millisecond, 499 * time.Millisecond, time.Second, 30 * time.Second, time.Minute, revocation.DefaultSlack,
	10 * time.Minute, 31 * time.Minute, time.Hour, 2 * time.Hour,
}

// rpcClient is a client for one of the RPC protocols.
type rpcClient struct {
	name   string
	client revokdv1connect.RevocationServiceClient
}

// handlerTransport calls a handler as if over HTTP/2, which gRPC insists on.
type handlerTransport struct{ handle http.HandlerFunc }

func (d handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Proto, r.ProtoMajor, r.ProtoMinor = "HTTP/2.0", 2, 0
	w := httptest.NewRecorder()
	d.handle(w, r)
	return w.Result(), nil
}

// frontsFixture is a node in memory, with a client for each RPC protocol.
type frontsFixture struct {
	node   *node.Node
	server *edge.Edge
	clock  *clocktest.Fake
	list   []rpcClient
	stop   func() error
}

func newFronts(t testing.TB) *frontsFixture {
	t.Helper()
	secret := filepath.Join(t.TempDir(), "secret.txt")
	if err := os.WriteFile(secret, []byte(apitest.AppSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	issuer := token.Issuer{
		Name: frontIssuer, SecretFiles: []string{secret}, MaxTokenLifetime: frontLifetime,
		MaxSessionLifetime: frontSession, LogoutAddress: frontAddress,
	}
	verifier, err := token.NewVerifier(token.Config{Issuers: []token.Issuer{issuer}})
	if err != nil {
		t.Fatal(err)
	}

	f := &frontsFixture{clock: clocktest.New(apitest.Noon)}
	f.node, err = node.New(node.Config{
		Name: "n1", Durability: node.DurabilityMemory, Key: revocation.Key{1}, Clock: f.clock,
		Policy: verifier.Policy(), Store: ttlstore.Config{Heap: true, MaxItems: 100_000},
	})
	if err != nil {
		t.Fatal(err)
	}
	f.server, err = edge.New(edge.Config{
		Node: f.node, Verifier: verifier, Now: f.clock.Now, Clock: f.clock,
		Rates: edge.Rates{Writer: 1e9, Issuer: 1e9},
	})
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	ran := make(chan error, 1)
	go func() { ran <- f.node.Run(ctx) }()
	apitest.Eventually(t, "the node is ready", func() bool { return len(f.node.Ready()) == 0 })

	caller := &http.Client{Transport: handlerTransport{f.server.ServeHTTP}}
	for _, by := range []struct {
		name    string
		options []connect.ClientOption
	}{
		{"connect", nil},
		{"json", []connect.ClientOption{connect.WithProtoJSON()}},
		{"grpc", []connect.ClientOption{connect.WithGRPC()}},
		{"grpc-web", []connect.ClientOption{connect.WithGRPCWeb()}},
	} {
		f.list = append(f.list,
			rpcClient{by.name, revokdv1connect.NewRevocationServiceClient(caller, "http://localhost", by.options...)})
	}
	f.stop = func() error {
		cancel()
		return errors.Join(<-ran, f.node.Close())
	}
	return f
}

// advance moves the clock. It then makes a dry run, so that the node reads the new time at once.
func (f *frontsFixture) advance(t *testing.T, d time.Duration, any revocation.Match) {
	t.Helper()
	f.clock.Advance(d)
	if _, err := f.node.Rehearse(revocation.Request{Action: revocation.Unblock, Match: any}, nil); err != nil {
		t.Fatal(err)
	}
	if got, want := f.node.Now(), f.clock.Now().UnixMilli(); got != want {
		t.Fatalf("Node.Now() = %d, want %d", got, want)
	}
}

// frontToken is a token that somebody has verified. Times are Unix milliseconds.
type frontToken struct {
	jti, sub, sid string
	iat, exp      int64
}

func (k frontToken) request(payload bool) *revokdv1.CheckRequest {
	if payload {
		return &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Payload{Payload: k.payload()}}
	}
	return &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Claims{Claims: &structpb.Struct{Fields: map[string]*structpb.Value{
		"iss": structpb.NewStringValue(frontIssuer), "jti": structpb.NewStringValue(k.jti),
		"sub": structpb.NewStringValue(k.sub), "sid": structpb.NewStringValue(k.sid),
		"iat": structpb.NewNumberValue(float64(k.iat) / 1000), "exp": structpb.NewNumberValue(float64(k.exp) / 1000),
	}}}}
}

func (k frontToken) payload() []byte {
	return fmt.Appendf(nil, `{"iss":%q,"jti":%q,"sub":%q,"sid":%q,"iat":%d.%03d,"exp":%d.%03d}`, frontIssuer, k.jti,
		k.sub, k.sid, k.iat/1000, k.iat%1000, k.exp/1000, k.exp%1000)
}

// frontRule is a rule in the model.
type frontRule struct {
	at     int64  // the cutoff, in Unix milliseconds
	until  int64  // the expiry, in Unix seconds
	lifted bool   // the rule is an unblock
	keeps  string // the session that a cutoff spares
}

// frontModel is the reference model: plain lists of what was revoked, without fingerprints, records or merging.
type frontModel struct {
	denied  map[[2]string][]frontRule // by claim and value
	cutoffs map[string][]frontRule    // by sub, or by sid for the logouts of providers
	blocks  map[string]frontRule      // the latest, or what lifted it, by sub
}

// isStored reports whether the node still stores r, which it does until the slack after its expiry has passed.
func (r frontRule) isStored(now int64) bool {
	return r.until != 0 && r.until+int64(revocation.DefaultSlack/time.Second) >= now/1000
}

// deny reports false if the tokens have expired so long ago that nothing is stored.
func (m *frontModel) deny(claim, value string, until, now int64) bool {
	if until+revocation.DefaultSlack.Milliseconds() <= now {
		return false
	}
	key := [2]string{claim, value}
	m.denied[key] = append(m.denied[key], frontRule{until: ceilSeconds(until)})
	return true
}

func (m *frontModel) cutOff(sub string, at int64, keeps string) {
	until := ceilSeconds(at + frontLifetime.Milliseconds())
	m.cutoffs[sub] = append(m.cutoffs[sub], frontRule{at: at, until: until, keeps: keeps})
}

func (m *frontModel) denies(claim, value string, now int64) bool {
	for _, r := range m.denied[[2]string{claim, value}] {
		if r.isStored(now) {
			return true
		}
	}
	return false
}

func (m *frontModel) revokes(k frontToken, now int64) bool {
	if m.denies("jti", k.jti, now) || m.denies("sid", k.sid, now) {
		return true
	}
	if b := m.blocks[k.sub]; !b.lifted && b.until >= now/1000 {
		return true
	}
	return slices.ContainsFunc(slices.Concat(m.cutoffs[k.sub], m.cutoffs[k.sid]), func(r frontRule) bool {
		return r.isStored(now) && k.iat < r.at && r.keeps != k.sid
	})
}

func (m *frontModel) verdict(k frontToken, now int64) revokdv1.Verdict {
	switch {
	case m.revokes(k, now):
		return revokdv1.Verdict_VERDICT_REVOKED
	case k.exp+revocation.DefaultSlack.Milliseconds() < now: // its revocations may have been dropped
		return revokdv1.Verdict_VERDICT_UNKNOWN
	}
	return revokdv1.Verdict_VERDICT_ACTIVE
}

// frontProgram is a running program. Its users, sessions and tokens start with id, because programs share a node.
type frontProgram struct {
	*testing.T
	*frontsFixture
	id     string
	model  frontModel
	tokens []frontToken
	seen   map[string]bool // the outcomes that any program has reached
}

func (p *frontProgram) now() int64 { return p.clock.Now().UnixMilli() }

func (p *frontProgram) sub(arg byte) string { return fmt.Sprintf("%s-u%d", p.id, arg&1) }
func (p *frontProgram) sid(arg byte) string { return fmt.Sprintf("%s-s%d", p.id, arg>>1&1) }

func matchOfFront(claim, value string) *revokdv1.Match {
	return &revokdv1.Match{Claims: map[string]string{"iss": frontIssuer, claim: value}}
}

func ceilSeconds(ms int64) int64 { return (ms + 999) / 1000 }

// step carries out one step, and then compares the node with the model. From its lowest bit, op has three bits for the
// operation, two for the RPC protocol, one for batching, and two for a provider's protocol. arg selects the user,
// session, token or duration.
func (p *frontProgram) step(op, arg byte) {
	if !p.stepByProvider(op, arg) {
		p.stepByAPI(op, arg)
	}
	for i, k := range p.tokens {
		if got, want := p.nodeVerdict(k.payload()), p.model.verdict(k, p.now()); got.GetVerdict() != want {
			p.Fatalf("Node.Check() of token %d = %v, want %s as in the model", i, got, want)
		}
	}
}

// stepByAPI carries out a step that calls the API, issues a token or advances the clock.
func (p *frontProgram) stepByAPI(op, arg byte) {
	by, batch := p.list[op>>3&3], op>>5&1 == 1
	now := p.now()
	switch op & 7 {
	case opIssueToken:
		if len(p.tokens) == maxFrontToken {
			return
		}
		k := frontToken{
			jti: fmt.Sprintf("%s-%d", p.id, len(p.tokens)), sub: p.sub(arg), sid: p.sid(arg),
			iat: now / 1000 * 1000,
		}
		if arg>>2&1 == 1 {
			k.iat = now // some issuers have milliseconds
		}
		k.exp = k.iat + frontLifetime.Milliseconds()
		if arg>>3&1 == 1 {
			k.exp = k.iat + time.Minute.Milliseconds()
		}
		p.tokens = append(p.tokens, k)
	case opRevokeToken:
		if len(p.tokens) == 0 {
			return
		}
		k, ends := p.tokens[int(arg>>1)%len(p.tokens)], int64(0)
		if arg&1 == 1 {
			ends = k.exp
		}
		p.deny(by, batch, "jti", k.jti, ends, now+frontLifetime.Milliseconds())
	case opRevokeSession:
		ends := int64(0)
		if arg&1 == 1 {
			ends = now + time.Minute.Milliseconds()
		}
		p.deny(by, batch, "sid", p.sid(arg), ends, now+frontSession.Milliseconds())
	case opRevokeUser:
		p.cutoff(by, batch, p.sub(arg), p.sid(arg), arg>>2&1 == 1)
	case opBlock:
		m := &revokdv1.BlockRequest{Match: matchOfFront("sub", p.sub(arg))}
		until := now + revocation.MaxCeiling.Milliseconds()
		if arg>>2&1 == 1 {
			until = now + time.Minute.Milliseconds()
			m.ExpiresAt = apitest.Timestamp(until)
		}
		_, err := by.client.Block(p.Context(), connect.NewRequest(m))
		p.checkErr(by, "block", err, false)
		p.model.blocks[p.sub(arg)] = frontRule{until: ceilSeconds(until)}
	case opUnblock:
		_, err := by.client.Unblock(p.Context(),
			connect.NewRequest(&revokdv1.UnblockRequest{Match: matchOfFront("sub", p.sub(arg))}))
		p.checkErr(by, "unblock", err, false)
		p.model.blocks[p.sub(arg)] = frontRule{lifted: true}
	case opAdvanceTime:
		any, err := revocation.ParseMatch("iss=" + frontIssuer + ",sub=" + p.sub(arg))
		if err != nil {
			p.Fatal(err)
		}
		p.advance(p.T, timeSteps[int(arg)%len(timeSteps)], any)
	case opCheckAll:
		p.checkAll()
	}
}

// nodeVerdict asks the node itself.
func (p *frontProgram) nodeVerdict(payload []byte) *revokdv1.CheckResponse {
	c, err := revocation.ParseClaims(payload)
	if err != nil {
		p.Fatal(err)
	}
	v := p.node.Check(c)
	status := map[revocation.Status]service.Status{
		revocation.Active:  service.Active,
		revocation.Revoked: service.Revoked,
	}
	return connectapi.Verdict(p.server.Checker(), &service.CheckResult{Status: status[v.Status], Verdict: v})
}

func (p *frontProgram) checkErr(by rpcClient, what string, err error, refused bool) {
	p.Helper()
	if (err != nil) != refused {
		p.Fatalf("%s by %s: %v, want an error: %v", what, by.name, err, refused)
	}
}

// revoke sends a request alone or in a batch of one, which is decoded in another way.
func (p *frontProgram) revoke(by rpcClient, batch bool, m *revokdv1.RevokeRequest) (revokdv1.Outcome, error) {
	if !batch {
		res, err := by.client.Revoke(p.Context(), connect.NewRequest(m))
		if err != nil {
			return 0, err
		}
		return res.Msg.GetOutcome(), nil
	}
	res, err := by.client.RevokeBatch(p.Context(),
		connect.NewRequest(&revokdv1.RevokeBatchRequest{Items: []*revokdv1.RevokeRequest{m}}))
	if err != nil {
		return 0, err
	}
	r := res.Msg.GetResults()[0]
	if e := r.GetError(); e != nil {
		return 0, fmt.Errorf("%s: %s", e.GetCode(), e.GetMessage())
	}
	return r.GetResponse().GetOutcome(), nil
}

// deny denies a token or a session, until a stated time or else until natural, in Unix milliseconds.
func (p *frontProgram) deny(by rpcClient, batch bool, claim, value string, stated, natural int64) {
	m := &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: matchOfFront(claim, value)}}
	until := natural
	if stated != 0 {
		until, m.ExpiresAt = stated, apitest.Timestamp(stated)
	}
	outcome, err := p.revoke(by, batch, m)
	p.checkErr(by, claim, err, false)
	past := !p.model.deny(claim, value, until, p.now())
	if got := outcome == revokdv1.Outcome_OUTCOME_ALREADY_EXPIRED; got != past {
		p.Fatalf("Revoke of a %s by %s until %d, at %d = %s, want already expired: %v",
			claim, by.name, until, p.now(), outcome, past)
	}
	if past {
		p.seen["already expired"] = true
	}
}

// cutoff logs a user out. If keep is set it exempts the session sid, which has no effect if that session is revoked.
func (p *frontProgram) cutoff(by rpcClient, batch bool, sub, sid string, keep bool) {
	m := &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: matchOfFront("sub", sub)}}
	if keep {
		m.Keep = &revokdv1.Keep{Kept: &revokdv1.Keep_Session{Session: sid}}
	}
	_, err := p.revoke(by, batch, m)
	p.checkErr(by, "cutoff", err, false)
	if keep && p.model.denies("sid", sid, p.now()) {
		p.seen["keep ignored"], keep = true, false
	}
	if !keep {
		sid = ""
	}
	p.model.cutOff(sub, p.now(), sid)
}

// checkAll checks every token through every protocol. Each response must equal the node's own verdict in all fields.
func (p *frontProgram) checkAll() {
	if len(p.tokens) == 0 {
		return
	}
	for i, by := range p.list {
		m := new(revokdv1.CheckBatchRequest)
		for j, k := range p.tokens {
			m.Items = append(m.Items, k.request((i+j)%2 == 0))
		}
		res, err := by.client.CheckBatch(p.Context(), connect.NewRequest(m))
		p.checkErr(by, "check", err, false)
		for j, k := range p.tokens {
			// In claims, a time in whole seconds is an integer, whereas the payload writes it as a float. Floats are
			// looked up last, so the two forms may name different rules if several revoke the token.
			payload := k.payload()
			if m.Items[j].GetClaims() != nil {
				payload = bytes.ReplaceAll(payload, []byte(".000"), nil)
			}

			got, want := res.Msg.GetResults()[j], p.nodeVerdict(payload)
			if got.GetError() != nil || !proto.Equal(got.GetResponse(), want) {
				p.Fatalf("CheckBatch of token %d by %s = %v, want %v", j, by.name, got, want)
			}
			if model := p.model.verdict(k, p.now()); want.GetVerdict() != model {
				p.Fatalf("CheckBatch of token %d by %s = %v, want %s as in the model", j, by.name, got, model)
			}
			p.seen[want.GetVerdict().String()] = true
		}

		// A single check gives the same response as the batch.
		one, err := by.client.Check(p.Context(), connect.NewRequest(m.GetItems()[0]))
		p.checkErr(by, "check", err, false)
		if !proto.Equal(one.Msg, res.Msg.GetResults()[0].GetResponse()) {
			p.Fatalf("Check by %s = %v, want %v as in the batch", by.name, one.Msg, res.Msg.GetResults()[0])
		}
	}
	for _, k := range p.tokens {
		p.introspect(k)
	}
}

// All protocols give the same verdicts as the node and as a simple model. The input is a short program that issues
// tokens, revokes them and advances the clock, with two bytes for each step; see [frontProgram.step].
//
//fuzz:executions 2000
func FuzzFronts(f *testing.F) {
	for _, program := range []string{
		"\x00\x00\x01\x00\x07\x00",                         // a token is revoked
		"\x00\x00\x00\x03\x0b\x00\x06\x02\x00\x00\x07\x00", // a cutoff, and a token issued after it
		"\x00\x00\x00\x02\x00\x01\x33\x06\x07\x00",         // a cutoff that exempts a session, in a batch
		"\x00\x00\x02\x00\x1b\x04\x07\x00",                 // the exempted session is already revoked
		"\x00\x00\x14\x00\x07\x00\x1d\x00\x07\x00",         // a block and an unblock
		"\x00\x00\x0c\x04\x06\x04\x06\x02\x07\x00",         // a block expires
		"\x00\x00\x41\x00\x01\x00\x07\x00",                 // two rules revoke a token, and one of them names exp
		"\x00\x08\x06\x09\x07\x00",                         // long expired
		"\x00\x08\x01\x01\x06\x04\x06\x05\x29\x01\x06\x00\x29\x01\x07\x00",
		"\x00\x00\x0b\x04\x06\x00\x2b\x00\x07\x00\x06\x08\x06\x05\x06\x02\x07\x00",
		"\x00\x04\x00\x00\x03\x00\x07\x00\x06\x00\x00\x04\x07\x00",
		"\x00\x00\x00\x03\x41\x00\x07\x00\x43\x01\x07\x00",                         // an application revokes its token, and a provider logs the other user out
		"\x00\x00\x00\x02\x42\x00\x07\x00\x82\x02\x07\x00",                         // the provider ends a session, and an event another
		"\x00\x04\x00\x01\x83\x00\x00\x04\x07\x00\xc3\x01\x06\x02\x00\x00\x07\x00", // Universal Logout, an event about a user, and a login afterwards
		"\x00\x00\x42\x00\x06\x02\x00\x00\x07\x00\x06\x09\x07\x00",                 // a sid comes back after a provider has ended it
	} {
		f.Add([]byte(program))
	}

	w := newFronts(f)
	programs, seen := 0, map[string]bool{}
	f.Cleanup(func() {
		// The seeds together must reach all five outcomes. A fuzzing worker or a single input need not.
		if flag.Lookup("test.fuzz").Value.String() == "" && programs > 5 && len(seen) != 5 {
			f.Errorf("%d programs reached the outcomes %v, want 5", programs, seen)
		}
		if err := w.stop(); err != nil {
			f.Error(err)
		}
	})

	f.Fuzz(func(t *testing.T, program []byte) {
		programs++
		if programs%programsPerNode == 0 {
			if err := w.stop(); err != nil {
				t.Error(err)
			}
			w = newFronts(t)
		}
		p := &frontProgram{T: t, frontsFixture: w, id: fmt.Sprint(programs), seen: seen, model: frontModel{
			denied: map[[2]string][]frontRule{}, cutoffs: map[string][]frontRule{}, blocks: map[string]frontRule{},
		}}
		for i := 0; i+1 < min(len(program), 2*maxFrontSteps); i += 2 {
			p.step(program[i], program[i+1])
		}
		p.checkAll()
	})
}
