package main

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/revokd/revokd/internal/testkit/oracle"
)

const (
	stories = 4     // per client; a story is a set of tokens with a series of writes and logins
	maxLag  = 2600  // ms, a little more than statedLag, and than a lease
	stale   = 31000 // ms, a little more than the nodes' --max-staleness
	retry   = 600   // ms, a little more than the library's pause after a failure
)

// history plays one seeded history of the model on real nodes. As soon as a write has returned, each verdict must equal
// the model's, whether it is cached or not. A client without a follower states max_lag, and its clocks first advance by
// that.
type history struct {
	*cluster
	*suite
	random  *rand.Rand
	proxies []*proxy // proxies[i] is between the library and nodes[i]
	after   string   // consistency token of the latest write
	count   *counts

	client client
	copies []*oracle.Token // see [history.judgeUnseen]
	passed time.Time       // the real time to which its frozen clocks have advanced
}

// client is one of the clients that play a history, one after the other.
type client struct {
	follower  bool
	automatic bool // it may have the filter, and is kept busy enough to load it
	faults    faults
}

// faults has the fault of each story.
type faults [stories]func(*history) error

// counts tallies the writes, verdicts and cache hits of a run, to show that it has tested enough of each.
type counts struct {
	writes, active, revoked, hits, cleared int

	goodCopies, clearedCopies int // see [history.judgeUnseen]
}

// histories plays the histories that -seed and -seeds choose.
func (s *suite) histories() (string, error) {
	// The automatic filter has a history of its own, because a cluster takes only one new key and one new policy. The
	// other clients lack the role for it.
	none := func(*history) error { return nil }
	cut, cutNode, kill, newKey := (*history).cutConnections, (*history).cutNode, (*history).killNode, (*history).newKey
	var count, automatic counts
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		err := s.history(seed, &count, client{faults: faults{none, cut, kill, newKey}},
			client{faults: faults{none, cut, cutNode, cut}, follower: s.follows()})
		if err == nil && s.filters() {
			err = s.history(seed, &automatic,
				client{faults: faults{cut, kill, newKey, cutNode}, follower: true, automatic: true})
		}
		if err != nil {
			return "", fmt.Errorf("-parts nodes -seed %d: %w", seed, err)
		}
	}

	// A run proves little unless both verdicts and cache hits are frequent.
	all := count.active + count.revoked
	result := fmt.Sprintf("%d writes; %d active and %d revoked verdicts, %d from memory",
		count.writes, count.active, count.revoked, count.hits)
	if *withFilter {
		result += fmt.Sprintf(", %d of them from the filter", count.cleared)
	}
	if s.filters() {
		result += fmt.Sprintf("; automatic filter: %d writes, %d revoked verdicts, %d of %d good copies cleared",
			automatic.writes, automatic.revoked, automatic.clearedCopies, automatic.goodCopies)
	}
	if min(count.active, count.revoked, count.hits) < all/10 || *withFilter && s.filters() && count.cleared == 0 ||
		s.filters() && min(automatic.revoked, automatic.clearedCopies) <= automatic.goodCopies/10 {
		return "", fmt.Errorf("too few verdicts could have been wrong: %s", result)
	}
	return result, nil
}

// history plays the history of one seed on a new cluster.
func (s *suite) history(seed uint64, count *counts, clients ...client) error {
	// The model's last story may revoke all tokens, which would hide later mistakes. Ask for one more, and skip it.
	model := oracle.NewHistory(seed, len(clients)*stories+1)
	c, err := startCluster(model, nil)
	defer c.close()
	if err != nil {
		return err
	}

	h := &history{cluster: c, suite: s, random: rand.New(rand.NewPCG(seed, 33)), count: count}
	var addresses []string
	for _, n := range c.nodes {
		api := n.api
		p, err := startProxy(n.host, func() string { return api })
		if err != nil {
			return err
		}
		defer p.close()
		h.proxies, addresses = append(h.proxies, p), append(addresses, p.listener.Addr().String())
	}

	for i, client := range clients {
		create := object{"url": c.url(addresses), "frozen": true, "follower": client.follower, "timeout_ms": 20000}
		if !client.follower {
			create["max_lag_ms"] = statedLag
		}
		if client.automatic {
			create["url"], create["filter"] = c.urlOf(subscriber, addresses), nil
		}
		if *ruleOff != "" {
			create["off"] = *ruleOff
		}
		if _, err := s.library.do("create", create); err != nil {
			return err
		}

		h.client, h.passed = client, time.Now()
		err := h.playClient(model, i)
		if err == nil && i == len(clients)-1 && h.model.Issuers != nil {
			err = h.newPolicy()
		}
		status, _ := s.library.do("status", nil) // close reports a service that has exited
		count.hits += status.Hits
		count.cleared += status.Cleared
		if _, closing := s.library.do("close", nil); err != nil || closing != nil {
			return fmt.Errorf("follower %v, automatic filter %v: %w", client.follower, client.automatic,
				cmp.Or(err, closing))
		}
	}
	return nil
}

// playClient plays the stories of the client with this number. Each story has one fault, which begins once the story's
// tokens are cached.
func (h *history) playClient(model *oracle.History, number int) error {
	var all []*oracle.Token
	for i, fault := range h.client.faults {
		tokens, err := h.play(model.Story(number*stories+i, time.Now()), fault)
		all = append(all, tokens...)
		if err = cmp.Or(err, h.heal()); err != nil {
			return fmt.Errorf("story %d: %w", number*stories+i, err)
		}
	}

	for _, part := range []func() error{
		func() error { return h.judgeLater(all) },
		func() error { return h.writeItself(fmt.Sprint("own-user-", number)) },
		h.outage,
	} {
		if err := part(); err != nil {
			return err
		}
	}
	return nil
}

// play caches a story's tokens, starts the fault, and judges all tokens after each step. It returns the tokens,
// including those of the story's logins.
func (h *history) play(s oracle.Story, fault func(*history) error) ([]*oracle.Token, error) {
	tokens := s.Tokens
	if err := h.judgeLater(tokens); err != nil {
		return nil, err
	}
	if err := fault(h); err != nil {
		return nil, err
	}

	for _, step := range s.Steps {
		if step.Login != nil {
			tokens = append(tokens, step.Login(time.Now()))
		} else if err := h.carryOut(step); err != nil {
			return nil, err
		}
		if err := h.judgeLater(tokens); err != nil {
			return nil, err
		}
	}
	return tokens, nil
}

// carryOut sends a step's write to a random node. Events of identity providers are sent as writes of the admin.
func (h *history) carryOut(step *oracle.Step) error {
	if !h.model.Granted(step.Request) {
		return nil
	}

	as, nodes := step.Writer, h.running()
	if step.Provider != "" {
		as = oracle.Admin
	}
	err := h.record(step.Request, func() (string, error) {
		return h.write(nodes[h.random.IntN(len(nodes))], as, step.Request)
	})

	// A withdrawal may have nothing to take back. Nothing is written then.
	if refused, ok := errors.AsType[*refusal](err); ok && len(refused.Details) > 0 &&
		refused.Details[0].Debug.Kind == "no_rule" {
		return nil
	}
	return err
}

// record calls send, and on success adds the request to the model with the time span of the call.
func (h *history) record(r *oracle.Request, send func() (string, error)) error {
	r.Made.From = time.Now().Add(-time.Millisecond) // nodes count in milliseconds
	after, err := send()
	if err != nil {
		return fmt.Errorf("%v: %w", r, err)
	}

	h.after, r.Made.To = after, time.Now().Add(time.Millisecond)
	h.model.Requests = append(h.model.Requests, r)
	h.count.writes++
	return nil
}

// judgeLater advances the library's clocks, and judges the tokens.
func (h *history) judgeLater(tokens []*oracle.Token) error {
	if err := cmp.Or(h.advance(), h.judge(tokens)); err != nil {
		return err
	}
	return h.judgeUnseen(tokens)
}

// advance advances the library's clocks. With a follower they only catch up with real time, in which the nodes count
// its lease.
func (h *history) advance() error {
	ms := maxLag
	if h.client.follower {
		ms = int(time.Since(h.passed).Milliseconds())
		h.passed = h.passed.Add(time.Duration(ms) * time.Millisecond)
	}
	return h.library.pass(ms)
}

// judge compares the library's verdicts with the model's. A wrong verdict fails at once; Unknown is retried.
func (h *history) judge(tokens []*oracle.Token) error {
	for _, i := range h.random.Perm(len(tokens)) {
		// A library sends no signature, so a node cannot tell the key of a token without kid.
		question := oracle.Question{Token: tokens[i], NoKey: tokens[i].Claims[oracle.KeyClaim] == nil}
		want := h.model.Ask(question)
		got, err := h.verdict(tokens[i], want.Unknown)
		switch {
		case err != nil:
			return err
		case got.Verdict == "active" && want.Active:
			h.count.active++
		case got.Verdict == "revoked" && want.Revoked:
			h.count.revoked++
		case got.Verdict == "unknown" && want.Unknown:
		default:
			direct, _ := h.check(h.running()[0], tokens[i].Text, h.after) // only for the report
			text := fmt.Sprintf("the library says %s, the model %v and Check %s\ntoken %v", got.Verdict, want, direct, tokens[i])
			for _, r := range h.model.Concerning(question) {
				text += fmt.Sprintf("\n- %v: %v", r.Made, r)
			}
			return errors.New(text)
		}
	}
	return nil
}

// verdict repeats a check until the verdict is not Unknown. If needsKey is set, it also accepts an Unknown that asks
// for the key id.
func (h *history) verdict(t *oracle.Token, needsKey bool) (r reply, err error) {
	never := until(func() error {
		r, err = h.library.do("check", object{"token": t.Text})
		if err != nil || r.Verdict != "unknown" || needsKey && strings.Contains(r.Message, "key_id") {
			return nil
		}
		return cmp.Or(h.library.pass(retry), fmt.Errorf("the verdict stays unknown: %s\ntoken %v", r.Message, t))
	})
	return r, cmp.Or(err, never)
}

// cutConnections closes the library's connections, and lets it reconnect.
func (h *history) cutConnections() error {
	for _, p := range h.proxies {
		p.cut(false)
	}
	return nil
}

// inUse returns the index of the node that the library used last.
func (h *history) inUse() (latest int) {
	for i, p := range h.proxies {
		if p.busy.Load() > h.proxies[latest].busy.Load() {
			latest = i
		}
	}
	return latest
}

// killNode kills the node that the library is using.
func (h *history) killNode() error {
	h.kill(h.nodes[h.inUse()])
	return nil
}

// cutNode keeps the library from reaching the node that it is using, until heal.
func (h *history) cutNode() error {
	h.proxies[h.inUse()].cut(true)
	return nil
}

// heal ends a story's fault.
func (h *history) heal() error {
	for i, n := range h.nodes {
		h.proxies[i].open()
		if n.process == nil {
			return h.restart(n)
		}
	}
	return nil
}

// keyID finds the id of a key that is not yet in use in the output of "revokd keys fingerprint add".
var keyID = regexp.MustCompile(`(?m)^([0-9a-f]{16}) +- `)

// newKey rotates the fingerprint key. That changes the slots (invalidation buckets) of the cached tokens.
func (h *history) newKey() error {
	keys := func(args ...string) (string, error) {
		return h.run(append(append([]string{"keys", "fingerprint"}, args...),
			"--addr", "https://"+h.nodes[0].api, "--tls-ca", "ca/ca.crt", "--token-file", "admin.token")...)
	}

	out, err := keys("add")
	id := keyID.FindStringSubmatch(out)
	if id == nil {
		return errors.Join(fmt.Errorf("no new key in %q", out), err)
	}
	return until(func() error { // the command fails until all nodes have the key
		_, err := keys("use", id[1])
		return err
	})
}

// writeItself writes through the library, which must see its own writes while its clocks stand still.
func (h *history) writeItself(user string) error {
	tokens, writes := h.ownWrites(user)
	if err := h.judgeLater(tokens); err != nil {
		return err
	}

	for _, w := range writes {
		err := h.record(w.request, func() (string, error) {
			r, err := h.library.do("write", w.command)
			return r.After, err
		})
		if err = cmp.Or(err, h.judge(tokens)); err != nil {
			return fmt.Errorf("after the library's write of the kind %s: %w", w.command["kind"], err)
		}
	}
	return nil
}

// outage revokes a cached token while the library can reach no node.
func (h *history) outage() error {
	t := h.newToken("cut-off", "s")
	if err := h.judgeLater([]*oracle.Token{t}); err != nil {
		return err
	}

	for _, p := range h.proxies {
		p.cut(true)
	}
	err := h.carryOut(&oracle.Step{Writer: oracle.Admin, Request: &oracle.Request{Action: oracle.Revoke, Token: t}})
	if err = cmp.Or(err, h.admitsNoCopy(t), h.library.pass(stale)); err != nil {
		return err
	}

	r, err := h.library.do("check", object{"token": t.Text})
	if err = cmp.Or(err, expect(r, "unknown", "")); err != nil {
		return fmt.Errorf("without a node for longer than --max-staleness: %w", err)
	}
	return cmp.Or(h.heal(), h.judgeLater([]*oracle.Token{t}))
}

// newPolicy lowers the maximum token lifetime below that of a cached token. The model has no policies, so the library
// is compared with the nodes' Check.
func (h *history) newPolicy() error {
	t := h.newToken("long-lived", "s")

	// Check twice, because the library may still change nodes during the first check, which would empty its cache.
	err := cmp.Or(h.judgeLater([]*oracle.Token{t}), h.judgeLater([]*oracle.Token{t}), h.saveIssuers(oracle.Lifetime/2))
	for _, n := range h.nodes {
		err = cmp.Or(err, n.process.Signal(syscall.SIGHUP), until(func() error {
			if verdict, err := h.check(n, t.Text, ""); verdict != "unknown" {
				return errors.Join(fmt.Errorf("%s does not take the new policy: the verdict is %q", n.name, verdict), err)
			}
			return nil
		}))
	}
	if err = cmp.Or(err, h.library.pass(maxLag)); err != nil {
		return err
	}

	// Checking another token fetches the changed slots, and only those may invalidate the cached verdict.
	_, err = h.library.do("check", object{"token": h.newToken("other", "s").Text})
	r, failure := h.library.do("check", object{"token": t.Text})
	if err = cmp.Or(err, failure, expect(r, "unknown", "")); err != nil {
		return fmt.Errorf("after a new policy: %w", err)
	}
	return nil
}
