//go:build long

package oracle_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/oracle"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestOracle plays seeded histories on three nodes, and holds every answer of every front against the model of the
// manual. REVOKD_ORACLE_SEED is the first seed, and REVOKD_ORACLE_SEEDS their number.
func TestOracle(t *testing.T) {
	first := harness.FromEnv(t, "REVOKD_ORACLE_SEED", 1)
	for seed := first; seed < first+harness.FromEnv(t, "REVOKD_ORACLE_SEEDS", 2); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := newOracleRun(t, harness.Program(t, ""), uint64(seed), 20)
			defer func() {
				for _, kind := range slices.Sorted(maps.Keys(r.found)) {
					t.Errorf("REVOKD_ORACLE_SEED=%d REVOKD_ORACLE_SEEDS=1: %s\n%s", seed, kind, r.found[kind])
				}
			}()
			r.play()
			// A history in which nearly every token has the same verdict shows little.
			if all := r.count["answers"]; r.count["only active"] < all/5 || r.count["only revoked"] < all/5 {
				t.Errorf("counts = %v, want a fifth of the answers each for only active and only revoked", r.count)
			}
		})
	}
}

// TestOracleFindsFaults plays a history on a program with a known bug. The seed is one that meets it in few stories: a
// change of the histories may need another one.
func TestOracleFindsFaults(t *testing.T) {
	r := newOracleRun(t, harness.Mutant(t, "wide-keep", ""), 301, 4)
	r.play()
	if r.found[oracleForeignKeep] == nil {
		t.Errorf("the oracle missed the known bug wide-keep: %s", oracleForeignKeep)
	}
}

// Kinds of differences.
const (
	oracleForeignKeep   = "a token passes a cutoff because another request has kept it"
	oracleLimitedMissed = "a form of question misses what a limited writer has revoked"
	oracleLongList      = "a token with a long list is Unknown, although no request names it"
)

// oracleRun is one history on one cluster.
type oracleRun struct {
	*oracleCluster
	history *oracle.History
	model   *oracle.Model
	random  *rand.Rand // chooses nodes and fronts
	after   string     // the Revokd-After values of the last writes
	sent    map[*oracle.Request]*oracleWriting
	found   map[string]*oracleFinding // by kind
	count   map[string]int
}

// oracleFinding has the differences of one kind: how often each front showed one, and the shortest example.
type oracleFinding struct {
	fronts  map[string]int
	example string
}

func (f *oracleFinding) String() string {
	return fmt.Sprintf("%s\nseen at: %s", f.example, strings.TrimPrefix(fmt.Sprint(f.fronts), "map"))
}

func newOracleRun(t *testing.T, program string, seed uint64, stories int) *oracleRun {
	t.Helper()
	h := oracle.NewHistory(seed, stories)
	return &oracleRun{
		oracleCluster: newOracleCluster(t, program, h, 3), history: h, model: h.Model,
		random: rand.New(rand.NewPCG(seed, seed)), sent: map[*oracle.Request]*oracleWriting{},
		found: map[string]*oracleFinding{}, count: map[string]int{},
	}
}

// play plays the history. One node misses the writes of every eighth story, and all are started again at the end.
func (r *oracleRun) play() {
	var all []*oracle.Token
	for n := range r.history.Len() {
		var down *oracleNode
		if n%8 == 3 {
			down = r.anyNode()
			r.kill(down)
		}
		tokens := r.tell(r.history.Story(n, time.Now()))
		if down != nil {
			r.restart(down)
		}
		r.askAll(tokens, len(oracleForms))
		all = append(all, tokens...)
	}

	for _, n := range r.nodes {
		r.kill(n)
	}
	r.restart(r.nodes...)
	r.askAll(all, 4)
	r.openClients()
	r.settle()
	r.askAll(all, 4)
	r.t.Logf("%v", r.count)
}

func (r *oracleRun) anyNode() *oracleNode {
	nodes := r.running()
	return nodes[r.random.IntN(len(nodes))]
}

func (r *oracleRun) restart(nodes ...*oracleNode) {
	for _, n := range nodes {
		r.start(n)
	}
	for _, n := range r.nodes {
		r.awaitReady(n)
	}
	r.settle()
	r.count["restarts"] += len(nodes)
}

// tell plays the steps of a story, and returns its tokens.
func (r *oracleRun) tell(s oracle.Story) []*oracle.Token {
	tokens := s.Tokens
	r.askAll(tokens, 1)
	var writes []*oracleWriting
	for _, step := range s.Steps {
		if step.Login != nil {
			tokens = append(tokens, step.Login(time.Now()))
			// A token that is shown ahead of its iat moves its issuer's cutoffs, which the model does not imitate.
			time.Sleep(time.Until(tokens[len(tokens)-1].Issued.To))
			r.askAll(tokens[len(tokens)-1:], 2)
			continue
		}
		writes = append(writes, r.prepare(step))
		if step.AtOnce {
			continue
		}
		r.write(writes)
		// These questions race with the replication: only Revokd-After makes them right.
		for _, t := range tokens {
			if form := oracleForms[r.random.IntN(len(oracleForms))]; !form.noAfter {
				r.ask(form, t)
			}
		}
		r.settle()
		r.askAll(tokens, 1)
		writes = nil
	}
	return tokens
}

// prepare chooses the node and the front for a step.
func (r *oracleRun) prepare(step *oracle.Step) *oracleWriting {
	w := &oracleWriting{oracleRun: r, Request: step.Request, step: step, node: r.anyNode(), grpc: r.random.IntN(2) == 0}
	ways := oracleWays
	if step.Provider != "" {
		ways = oracleProviderWays
	}
	ways = slices.DeleteFunc(slices.Clone(ways), func(way oracleWay) bool { return !way.takes(w) })
	// The later ways take fewer requests, so they get more of those.
	w.way = ways[max(r.random.IntN(len(ways)), r.random.IntN(len(ways)))]
	if step.Repeats != nil {
		first := r.sent[step.Repeats.Request]
		w.way, w.event = first.way, first.event
	}
	r.sent[step.Request] = w
	return w
}

// write sends requests at the same time, and gives the model those that were acknowledged.
func (r *oracleRun) write(writes []*oracleWriting) {
	var wg sync.WaitGroup
	for _, w := range writes {
		wg.Go(func() {
			w.Made.From = time.Now().Add(-time.Millisecond) // nodes count in milliseconds
			w.err = w.way.send(w)
			w.Made.To = time.Now().Add(time.Millisecond)
		})
	}
	wg.Wait()

	var texts []string
	for _, w := range writes {
		granted, void := r.model.Granted(w.Request), w.Action == oracle.Withdraw && !r.model.Withdraws(w.Request)
		switch {
		case w.err == nil && void:
			r.report("a withdrawal of nothing is accepted", w.way.name, w.String())
		case w.err == nil && !granted:
			r.report("a write outside of the grants is accepted", w.way.name, w.String())
		case errors.Is(w.err, errOracleGrant) && !granted,
			w.err != nil && harness.ErrorKind(w.err) == "no_rule" && void,
			// A history can name more combinations of claims than docs/operations/sizing.md allows.
			w.err != nil && strings.Contains(w.err.Error(), "combinations of claim names"):
			r.count["refusals"]++
		case w.err != nil:
			r.report(fmt.Sprintf("a write is refused: %.70s", w.err), w.way.name, fmt.Sprintf("%v\n%v", w, w.err))
		default:
			r.model.Requests = append(r.model.Requests, w.Request)
			r.count[string(w.Action)]++
			if w.text == "" {
				w.text = r.mark(w.node)
			}
			texts = append(texts, w.text)
		}
	}
	if texts != nil {
		r.after = strings.Join(texts, ",")
	}
}

func (w *oracleWriting) String() string {
	return fmt.Sprintf("%v by %s on %s: %v", w.Made, w.way.name, w.node.name, w.Request)
}

// mark returns a text for Revokd-After that includes what a node has written so far. It revokes an id of no token.
func (r *oracleRun) mark(n *oracleNode) string {
	r.count["marks"]++
	w := &oracleWriting{oracleRun: r, node: n, step: &oracle.Step{Writer: oracle.Admin}, Request: &oracle.Request{
		Action: oracle.Revoke, Match: oracle.Claims{"jti": fmt.Sprint("mark-", r.count["marks"])},
	}}
	if err := w.byAPI(); err != nil {
		r.t.Fatal(err)
	}
	return w.text
}

// settle waits until every replica has the last writes, by checking an unrevoked token with their Revokd-After.
func (r *oracleRun) settle() {
	now := time.Now().Unix()
	claims := oracle.Claims{"sub": "bystander", oracle.KeyClaim: "spare", "iat": now, "exp": now + 600}
	a := &oracleAsking{oracleRun: r, Question: oracle.Question{Token: &oracle.Token{Text: oracle.Sign("JWT", claims)}}}
	await := func(replica string, ask func() string) {
		r.until(replica+" has the last write", func() error {
			if answer := ask(); answer != "active" {
				return errors.New(answer)
			}
			return nil
		})
	}
	for _, a.node = range r.running() {
		await(a.node.name, func() string { return a.check(a.byToken(), false) })
	}
	await("revokd gateway", func() string { return a.asGateway(r.gateway.URL, "") })
	await("the Go client", func() string { return a.inClient(r.full) })
	await("the Go client with a filter", func() string { return a.inClient(r.filter) })
}

// askAll asks about each token in so many of the forms.
func (r *oracleRun) askAll(tokens []*oracle.Token, forms int) {
	for _, t := range tokens {
		for _, i := range r.random.Perm(len(oracleForms))[:forms] {
			r.ask(oracleForms[i], t)
		}
	}
}

// transientAnswers are the answers of a replica that is waiting for other nodes. They are allowed, but must not last.
var transientAnswers = []string{"unknown after", "unknown stale", "unknown not_ready", "unknown unanswered"}

// ask asks one question, and judges the answer.
func (r *oracleRun) ask(form oracleForm, t *oracle.Token) {
	a := &oracleAsking{oracleRun: r, Question: form.tells, node: r.anyNode()}
	a.Token = t
	var got string
	r.until(form.name+" answers", func() error {
		got = form.ask(a)
		if got == "unknown" { // the front does not tell the cause, which may have been one that passes
			r.settle()
			got = form.ask(a)
		}
		if slices.Contains(transientAnswers, got) {
			return errors.New(got)
		}
		return nil
	})
	if got == "" {
		return
	}

	want := r.model.Ask(a.Question)
	r.count["answers"]++
	if only := want.String(); only == "active" || only == "revoked" {
		r.count["only "+only]++
	}
	if got == "active" && want.Active || got == "revoked" && want.Revoked || got == "unknown text" && want.Unknown {
		return
	}

	concerning := r.model.Concerning(a.Question)
	text := fmt.Sprintf("%v %s on %s: %s, want %v\ntoken %v", oracle.At(time.Now()), form.name, a.node.name, got, want, t)
	for _, request := range concerning {
		text += fmt.Sprintf("\n- %v", r.sent[request])
	}
	r.report(r.kindOf(a.Question, got, want, concerning), form.name, text)
}

// kindOf names a difference, so that a report has one example of each fault.
func (r *oracleRun) kindOf(q oracle.Question, got string, want oracle.Answers, concerning []*oracle.Request) string {
	groups, _ := q.Token.Claims["groups"].([]string)
	all := func(is func(*oracle.Request) bool) bool {
		return !slices.ContainsFunc(want.Because, func(request *oracle.Request) bool { return !is(request) })
	}
	kept := slices.ContainsFunc(concerning, func(request *oracle.Request) bool { return r.model.Keeps(request, q.Token) })
	switch {
	case got == "active" && q.IDs == nil && kept && all((*oracle.Request).Cutoff):
		return oracleForeignKeep
	case got == "active" && (q.IDs != nil || q.NoText) && all(func(b *oracle.Request) bool { return b.Grant != nil }):
		return oracleLimitedMissed
	case strings.HasPrefix(got, "unknown") && q.IDs == nil && !q.NoKey && len(groups) > 16 && concerning == nil:
		return oracleLongList
	}

	if !slices.Contains([]string{"active", "revoked", "unknown text"}, got) {
		return fmt.Sprintf("the answer is %.60q", got)
	}
	told := "a token"
	if q.IDs != nil {
		told = "ids"
	} else if q.NoText {
		told = "claims"
	}
	if kept {
		told += " that a request has kept"
	}
	return fmt.Sprintf("%s in the place of %v, for %s", got, want, told)
}

func (r *oracleRun) report(kind, front, text string) {
	f := r.found[kind]
	if f == nil {
		f = &oracleFinding{fronts: map[string]int{}, example: text}
		r.found[kind] = f
	}
	f.fronts[front]++
	if len(text) < len(f.example) {
		f.example = text
	}
}
