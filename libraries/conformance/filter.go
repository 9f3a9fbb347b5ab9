package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/tokenmix"
	"github.com/revokd/revokd/internal/token"
)

// mixesPerSeed is the number of mixes that have all layouts and all kinds of revocations.
const mixesPerSeed = 10

// filter is the differential test of a library's filter.
func (s *suite) filter() (string, error) {
	if !s.filters() {
		return "this style has none", nil
	}

	var count counts
	for mix := *firstSeed * mixesPerSeed; mix < (*firstSeed+*seeds)*mixesPerSeed; mix++ {
		err := s.inFilterLab(*ruleOff, func(l *filterLab) error { return l.playMix(mix, &count) })
		if err != nil {
			return "", fmt.Errorf("-parts filter -seed %d: %w", mix/mixesPerSeed, err)
		}
	}

	// A run proves little unless both revoked and cleared tokens are frequent.
	result := fmt.Sprintf("%d writes; %d active and %d revoked verdicts, %d from the filter",
		count.writes, count.active, count.revoked, count.cleared)
	if min(count.revoked, count.cleared) < (count.active+count.revoked)/10 {
		return "", fmt.Errorf("too few verdicts could have been wrong: %s", result)
	}

	cases := slices.DeleteFunc(slices.Concat(filterCases, automaticCases), func(c filterCase) bool {
		return !strings.Contains(c.name, *only)
	})
	bugs, err := s.playFilterCases(cases)
	return fmt.Sprintf("%s; %d cases, %d bugs found", result, len(cases), bugs), err
}

// playFilterCases plays each case, and again with each bug that it must find. A crash does not count as finding one.
func (s *suite) playFilterCases(cases []filterCase) (bugs int, err error) {
	for _, c := range cases {
		play := func(l *filterLab) error { return cmp.Or(l.prepare(), c.play(l)) }
		if failure := s.inFilterLab("", play); failure != nil {
			err = errors.Join(err, fmt.Errorf("filter: %s: %w", c.name, failure))
			continue
		}

		for _, rule := range c.finds {
			switch failure := s.inFilterLab(rule, play); {
			case errors.As(failure, new(difference)):
				bugs++
			case failure == nil:
				err = errors.Join(err, fmt.Errorf("the rule %s is off, and this case passes: %s", rule, c.name))
			default:
				err = errors.Join(err, fmt.Errorf("the rule %s is off: %w", rule, failure))
			}
		}
	}
	return bugs, err
}

// playMix checks rounds of new tokens, each after writes that concern some of them. The filter is loaded after the
// first rounds, so that some records come in its pages and some are added.
func (l *filterLab) playMix(seed uint64, count *counts) error {
	const rounds, unchecked, size = 6, 2, 100
	mix := tokenmix.New(seed)
	for round := range rounds {
		var tokens []tokenmix.Token
		for range size {
			tokens = append(tokens, mix.Token(l.clock.Now()))
		}
		for _, t := range tokens[:8] {
			if l.write(mix.Requests(t, l.clock.Now())...) == nil { // odd values may be refused
				count.writes++
			}
		}
		if round < unchecked {
			continue
		}

		if round == unchecked {
			if err := l.create(nil, "on"); err != nil {
				return err
			}
		}
		if err := l.catchUp(); err != nil {
			return err
		}
		for i := size - 1; i >= 0; i-- { // the tokens of the writes come last, when there are stencils
			if err := l.judgeMixed(tokens[i], seed%3 == 2, i%4 == 0, count); err != nil {
				return err
			}
		}
	}

	status, err := l.library.do("status", nil)
	count.cleared += status.Cleared
	return err
}

// changedByParsing finds the values that may not survive a library's JSON parser and encoder.
var changedByParsing = regexp.MustCompile(`5\.0|5e0|\d{16}|"u1","sub"`)

// judgeMixed judges a token, or its claims. With learn, the library may first ask for another stencil.
func (l *filterLab) judgeMixed(t tokenmix.Token, claims, learn bool, count *counts) error {
	if learn {
		if err := l.pass(learnGap); err != nil {
			return err
		}
	}
	if claims && (!json.Valid([]byte(t.Payload)) || changedByParsing.MatchString(t.Payload)) {
		return nil
	}

	verdict, err := l.judge(t, claims, nil)
	switch verdict {
	case "active":
		count.active++
	case "revoked":
		count.revoked++
	}
	return err
}

// judge has the library check t or its claims, and fails unless it gives the verdict of the node's Check.
func (l *filterLab) judge(t tokenmix.Token, claims bool, command object) (verdict string, err error) {
	if command == nil {
		command = object{}
	}
	var c *revocation.Claims
	if claims {
		if c, err = revocation.ParseClaims([]byte(t.Payload)); err != nil {
			return "", nil // a library's encoder might mend it
		}
		command["claims"] = json.RawMessage(t.Payload)
	} else {
		c, err = token.ParseUnverified(t.Text())
		command["token"] = t.Text()
	}
	if claims && t.KeyID != "" {
		command["key_id"] = t.KeyID
		c.SetHeaderKID(t.KeyID)
	}

	want := "unknown"
	if err == nil {
		v := l.node.Check(c)
		want = v.Status.String()
		if v.Cause == revocation.CauseExpired {
			want = "expired"
		}
	}

	r, err := l.library.do("check", command)
	if err = cmp.Or(err, expect(r, want, "")); err != nil {
		return "", fmt.Errorf("%w, and Check says %s\ntoken %+v", err, want, t)
	}
	return want, nil
}

// learnGap is a little more than the time between two requests for a stencil.
const learnGap = 260 * time.Millisecond
