//go:build long

package oracle_test

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/oracle"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestOracleCareless holds each kind of logout, through each interface, to the three rules of [oracle.Issuer]. Each
// issuer has a node of its own. The seeds are set as for [TestOracle], and REVOKD_ORACLE_COMMIT names another commit
// whose program is to be tested.
func TestOracleCareless(t *testing.T) {
	program := harness.Program(t, "")
	if commit := os.Getenv("REVOKD_ORACLE_COMMIT"); commit != "" {
		program = harness.ProgramOf(t, commit, "")
	}
	first := harness.FromEnv(t, "REVOKD_ORACLE_SEED", 1)
	last := first + harness.FromEnv(t, "REVOKD_ORACLE_SEEDS", 1) - 1

	var wg sync.WaitGroup
	turns := make(chan struct{}, 4) // more than t.Parallel allows: a logout mostly sleeps
	for seed := uint64(first); seed <= uint64(last); seed++ {
		for i, issuer := range oracle.NewIssuers(seed) {
			turns <- struct{}{}
			wg.Go(func() {
				defer func() { <-turns }()
				t.Run(fmt.Sprintf("seed %d/%s", seed, issuer.Name), func(t *testing.T) {
					r := newCarelessRun(t, program, seed+uint64(i), issuer)
					defer func() {
						for _, kind := range slices.Sorted(maps.Keys(r.found)) {
							t.Errorf("the node differs from the model: %s\n%s", kind, r.found[kind])
						}
					}()
					r.play()
				})
			})
		}
	}
	wg.Wait()
}

// carelessRun is one issuer on one node.
type carelessRun struct {
	*oracleRun
	issuer  *oracle.Issuer
	node    *oracleNode
	sidecar *agentproc.Process
}

func newCarelessRun(t *testing.T, program string, seed uint64, issuer *oracle.Issuer) *carelessRun {
	h := oracle.NewHistory(seed, 0)
	if h.Model.Issuers != nil {
		h.Model.Issuers = []string{oracle.ShopIssuer}
	}
	c := newOracleCluster(t, program, h, 1)
	return &carelessRun{issuer: issuer, node: c.nodes[0], sidecar: c.follow("sidecar"), oracleRun: &oracleRun{
		oracleCluster: c, history: h, model: h.Model, random: rand.New(rand.NewPCG(seed, seed)),
		found: map[string]*oracleFinding{}, count: map[string]int{},
	}}
}

// carelessLogout is the logout of one account, with its answer.
type carelessLogout struct {
	*carelessRun
	*oracle.Account
	way   carelessWay
	notes []replica.Note
	err   error
}

func (l *carelessLogout) String() string {
	if l.Kind == "" {
		return "a bystander"
	}
	text := fmt.Sprintf("%s(%s) by %s: notes %v, error %v", l.Kind, l.ID, l.way.name, l.notes, l.err)
	for _, t := range []*oracle.Issued{l.Access, l.Refresh} {
		if t != nil {
			text += "\nsent " + oracleJSON(t.Claims)
		}
	}
	return text
}

// accounts returns bystanders, and a user for each way and kind of logout.
func (r *carelessRun) accounts() []*carelessLogout {
	now := time.Now()
	all := []*carelessLogout{{carelessRun: r, Account: r.issuer.Machines(now)}}
	add := func(way carelessWay, kind oracle.LogoutKind) *oracle.Account {
		all = append(all, &carelessLogout{carelessRun: r, Account: r.issuer.NewAccount(kind, now), way: way})
		return all[len(all)-1].Account
	}
	ways := carelessWays
	if r.issuer.HangsUp {
		ways = carelessHangUps
	}
	for _, i := range r.random.Perm(len(ways)) {
		add(ways[i], oracle.LogoutSession).Refresh = nil
		add(ways[i], oracle.LogoutEverywhere).Refresh = nil
		for _, kind := range slices.Sorted(maps.Keys(carelessScopes)) {
			add(ways[i], kind)
		}
		add(carelessWay{}, "")
	}
	add(carelessWay{name: "OAuth", send: (*carelessLogout).byOAuth, mute: true}, oracle.LogoutSession).Access = nil
	return all
}

// play logs all users out at the same time. So each of them is also a bystander of the other logouts.
func (r *carelessRun) play() {
	all := r.accounts()
	for _, l := range all {
		l.use()
	}

	var wg sync.WaitGroup
	returned := make([]time.Time, len(all))
	for i, l := range all {
		if l.Kind != "" {
			wg.Go(func() {
				l.err = l.way.send(l)
				returned[i] = time.Now()
			})
		}
	}
	wg.Wait()

	withdrawn := r.withdraw(all)
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second + r.issuer.Lag))) // iat has whole seconds
	r.after = r.mark(r.node)

	for i, l := range all {
		switch {
		case l.ID == "": // machines
		case l.Kind == "" || l.way.mute || withdrawn: // nobody has told this user when to log in
			l.Login(time.Now())
		default:
			l.Login(returned[i].Add(r.issuer.Lag))
		}
		l.judge()
	}
	r.t.Logf("%v", r.count)
}

// use shows the node the account's tokens, as an application does: refresh tokens that it rotates are never checked.
func (l *carelessLogout) use() {
	for _, t := range l.Tokens {
		if t.Refresh && l.issuer.Rotates {
			rotated, err := l.full.Rotate(l.t.Context(), t.Text)
			if err != nil {
				l.t.Fatalf("the rotation of %s: %v", oracleJSON(t.Claims), err)
			}
			next := rotated.Next
			l.Renew(t, oracle.Claims{"sid": next.SID, "gen": next.Gen, "auth_time": next.AuthTime}, time.Now())
		} else if got, _ := l.answer(oracleForms[0], t); got != "active" {
			l.t.Fatalf("before any logout, %s is %s, want active", oracleJSON(t.Claims), got)
		}
	}
}

// withdraw takes back the revocations of sessions, as an administrator does when users are locked out.
func (r *carelessRun) withdraw(all []*carelessLogout) (withdrawn bool) {
	api := r.api(r.node, oracle.Admin.Name, true)
	for _, l := range all {
		t := l.LockedOut(time.Now())
		if t == nil {
			continue
		}
		m := &revokdv1.WithdrawRequest{Token: t.Text}
		_, err := api.Withdraw(r.t.Context(), connect.NewRequest(m))
		if code := confirmationCode(err); code != "" {
			m.Options = &revokdv1.WriteOptions{Confirmation: code}
			_, err = api.Withdraw(r.t.Context(), connect.NewRequest(m))
		}
		if err != nil && harness.ErrorKind(err) != "no_rule" { // the next login shows whether there was none
			r.report("rule 2: a withdrawal is refused", "gRPC", fmt.Sprintf("%v\n%v", l, err))
		}
		withdrawn = withdrawn || err == nil
	}
	return withdrawn
}

// answer returns a verdict, and the ids if the form has asked by ids.
func (r *carelessRun) answer(form oracleForm, t *oracle.Issued) (got string, ids *oracle.IDs) {
	a := &oracleAsking{oracleRun: r.oracleRun, Question: form.tells, node: r.node}
	a.Token = &t.Token
	r.until(form.name+" answers", func() error {
		got = form.ask(a)
		if slices.Contains(transientAnswers, got) {
			return errors.New(got)
		}
		return nil
	})
	return got, a.IDs
}

func (l *carelessLogout) noted(kinds ...string) bool {
	return slices.ContainsFunc(l.notes, func(n replica.Note) bool { return slices.Contains(kinds, n.Kind) })
}

// judge compares the answer to the logout, and the verdicts on the account's tokens, with the model.
func (l *carelessLogout) judge() {
	warned := l.err != nil || l.noted("may_miss", "form_not_seen", "claim_not_seen", "needs_refresh_token")
	if (warned || l.issuer.Careful && len(l.notes) > 0) && !l.MayMiss() {
		l.report("a logout that can reach every token fails or warns", l.way.name, l.String())
	}

	noticed := l.way.mute || l.Kind == oracle.LogoutSession && l.noted("repeated_session")
	for _, t := range l.Tokens {
		forms := l.random.Perm(len(oracleForms))
		if t != l.Access || l.Kind != oracle.LogoutSession && l.Kind != "" {
			forms = forms[:2]
		}
		for _, i := range forms {
			got, ids := l.answer(oracleForms[i], t)
			demand, what := l.Demand(t), "a token"
			if ids != nil {
				demand, what = l.DemandByIDs(t, ids), "a lookup by ids"
			}
			if got == "" || demand == oracle.Anything {
				continue
			}

			l.count["answers"]++
			// Ids that repeat may not suffice for a verdict. The answer then says so.
			vague := ids != nil && !l.issuer.Careful && (got == "unknown text" || strings.HasPrefix(got, "REFUSED"))
			ok := map[oracle.Demand]bool{
				oracle.MustEnd:      got == "revoked" || vague,
				oracle.MustStay:     got == "active",
				oracle.StayOrNotice: got == "active" || got == "revoked" && noticed,
				oracle.EndOrWarn:    got == "revoked" || got == "active" && (warned || noticed),
			}[demand]
			if !ok {
				l.report(fmt.Sprintf("%s %s (%s)", demand, what, cmp.Or(l.Kind, "bystander")), oracleForms[i].name,
					fmt.Sprintf("%v\n%s is %s: %s", l, t.Name, got, oracleJSON(t.Claims)))
			}
		}
	}
}
