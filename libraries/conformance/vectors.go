package main

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/app/edge/edgetest"
	revokd "github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

// vectors replays the test vectors of package revocation through the library. The vectors have exact times, so each
// case runs a real node in this process, with a fake clock.
func (s *suite) vectors() (string, error) {
	text, err := os.ReadFile(*vectorsFile)
	if err != nil {
		return "", err
	}

	var count counts
	cases := strings.Split(string(text), "\ncase ")[1:]
	for _, c := range cases {
		lines := strings.Split(c, "\n")
		if err := s.replay(lines[1:], &count); err != nil {
			return "", fmt.Errorf("vectors: case %s: %w", lines[0], err)
		}
	}

	// A run proves little unless both verdicts and cache hits are frequent.
	result := fmt.Sprintf("%d cases; %d active and %d revoked verdicts, %d from memory",
		len(cases), count.active, count.revoked, count.hits)
	if min(count.active, count.revoked, count.hits) < len(cases) || len(cases) == 0 {
		return "", fmt.Errorf("too few verdicts could have been wrong: %s", result)
	}
	return result, nil
}

// nodeVerdicts overrides the verdicts in which a node differs from the vectors. The vectors describe single records,
// but a node writes one record for each equivalent form of an id: the number 2, and the string "2".
var nodeVerdicts = map[string]string{`{"iss":"i","sid":"2","iat":1799999000,"exp":1800003600}`: "revoked"}

// replay is one case of the vectors.
type replay struct {
	library *service
	clock   *clocktest.Fake
	node    *edgetest.Node
	tokens  []string // all tokens of the case
	count   *counts
}

// replay plays the lines of one case with a new node and a new client.
func (s *suite) replay(lines []string, count *counts) (err error) {
	var start int64
	if _, err := fmt.Sscanf(lines[0], "now %d", &start); err != nil {
		return err
	}

	r := &replay{library: s.library, clock: clocktest.New(time.UnixMilli(start)), count: count}
	r.node, err = edgetest.Start(r.clock, revocation.Policy{ // as the head of the file states
		Issuers: map[string]revocation.Settings{"ahead": {Skew: 2 * time.Second}, "family": {SessionClaim: "fam"}},
	})
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, r.node.Close()) }()

	create := object{"url": r.node.URL, "frozen": true, "follower": false, "timeout_ms": 20000}
	create["max_lag_ms"] = statedLag
	if *ruleOff != "" {
		create["off"] = *ruleOff
	}
	if _, err := s.library.do("create", create); err != nil {
		return err
	}
	defer func() {
		status, _ := s.library.do("status", nil) // close reports a service that has exited
		count.hits += status.Hits
		_, closing := s.library.do("close", nil)
		err = cmp.Or(err, closing)
	}()

	// Collect the tokens first, because each write needs those of later lines too.
	for _, line := range lines {
		if rest, ok := strings.CutPrefix(line, "token "); ok {
			payload, _, _ := strings.Cut(rest, " = ")
			r.tokens = append(r.tokens, tokenWith(payload))
		}
	}

	for i, line := range lines {
		switch word, rest, _ := strings.Cut(line, " "); word {
		case "now":
			err = r.advance(rest)
		case "write":
			err = r.write(rest, strings.HasPrefix(lines[i+1], "refused"))
		case "token":
			err = r.judge(rest)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", line, err)
		}
	}
	return nil
}

// advance sets the clocks, and waits until the node is ready and has read them.
func (r *replay) advance(text string) error {
	var now int64
	if _, err := fmt.Sscan(text, &now); err != nil {
		return err
	}
	step := time.UnixMilli(now).Sub(r.clock.Now())
	return cmp.Or(r.node.Advance(r.clock, step), r.library.pass(int(step.Milliseconds())))
}

// write performs a write of the vectors. First it has the library cache all tokens of the case, so that the write has
// verdicts to invalidate.
func (r *replay) write(text string, refused bool) error {
	for _, token := range r.tokens {
		if _, err := r.library.do("check", object{"token": token}); err != nil {
			return err
		}
	}

	var w struct {
		Action       string
		Match        revocation.Match
		Below        *revocation.Below
		Keep         []revocation.Match
		IssuedBefore int64 `json:"issued_before"`
		ExpiresAt    int64 `json:"expires_at"`
	}
	if err := json.Unmarshal([]byte(text), &w); err != nil {
		return err
	}

	actions := map[string]revocation.Action{"block": revocation.Block, "unblock": revocation.Unblock}
	results, _, err := r.node.Write(context.Background(), []revocation.Request{{
		Action: actions[w.Action], Match: w.Match, Below: w.Below, Keep: w.Keep,
		IssuedBefore: w.IssuedBefore, ExpiresAt: w.ExpiresAt,
	}}, revokd.WriteOptions{})
	if err == nil && (results[0].Err != nil) != refused {
		return fmt.Errorf("refused should be %v, and the node says: %v", refused, results[0].Err)
	}
	return err
}

// judge checks a token twice, the second time from the cache. It first checks another token to fetch the changed slots,
// so that only those can invalidate an older verdict.
func (r *replay) judge(text string) error {
	payload, want, _ := strings.Cut(text, " = ")
	verdict, cause, _ := strings.Cut(cmp.Or(nodeVerdicts[payload], want), " ")
	_, err := r.library.do("check", object{"token": tokenWith("{}")}) // never cached: it has no times
	for range 2 {
		got, failure := r.library.do("check", object{"token": tokenWith(payload)})
		err = cmp.Or(err, failure, expect(got, verdict, cause))
	}

	switch verdict {
	case "active":
		r.count.active += 2
	case "revoked":
		r.count.revoked += 2
	}
	return err
}

// tokenWith returns a JWT with this payload and a dummy signature.
func tokenWith(payload string) string {
	encode := base64.RawURLEncoding.EncodeToString
	return encode([]byte(`{"alg":"HS256"}`)) + "." + encode([]byte(payload)) + ".c2lnbmF0dXJl"
}
