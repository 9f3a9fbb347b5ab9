package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/tokenmix"
)

// filterCase begins after [filterLab.prepare], and uses tokens that have no cached verdict.
type filterCase struct {
	name  string
	finds []string // the rules without which the case fails
	play  func(l *filterLab) error
}

// filterCases has a case for each rule of the filter.
var filterCases = []filterCase{
	{"a deny in the pages", []string{"filter_bloom"}, func(l *filterLab) error {
		return cmp.Or(l.start(nil), l.refuses(l.token(claims{jti: "old"})))
	}},
	{"a cutoff in the pages", []string{"filter_cutoffs", "filter_floor"}, func(l *filterLab) error {
		return cmp.Or(l.start(nil), l.refuses(l.token(claims{sub: "old", iat: cutoff - 1})),
			l.clears(l.token(claims{sub: "old", iat: cutoff})))
	}},
	{"records that are added", []string{"filter_added"}, func(l *filterLab) error {
		return cmp.Or(l.start(nil), l.revoke("jti=new"), l.revoke("sub=new"), l.catchUp(),
			l.refuses(l.token(claims{jti: "new"})), l.refuses(l.token(claims{sub: "new"})), l.clears(l.token(claims{})))
	}},
	{"the key of the stencil's tokens is blocked", []string{"filter_tags"}, func(l *filterLab) error {
		return cmp.Or(l.start(nil), l.block("header.kid=k1"), l.catchUp(), l.refuses(l.token(claims{})))
	}},
	{"a token of another key", []string{"filter_context"}, func(l *filterLab) error {
		return cmp.Or(l.start(nil), l.refuses(l.token(claims{kid: "old"})))
	}},
	{"claims of another key", []string{"filter_context"}, func(l *filterLab) error {
		err := cmp.Or(l.start(nil), l.learn(true))
		_, judged := l.judge(l.token(claims{kid: "old"}), true, nil)
		return cmp.Or(err, judged)
	}},
	{"a new kind of revocation", []string{"slot_zero"}, func(l *filterLab) error {
		return cmp.Or(l.start(nil), l.revoke("sid=new"), l.catchUp(), l.refuses(l.token(claims{sid: "new"})),
			l.learn(false))
	}},
	{"a token that outlives its revocations", []string{"filter_life"}, func(l *filterLab) error {
		return cmp.Or(l.start(nil), l.clears(l.token(claims{iat: cutoff, exp: cutoff + 7200})),
			l.refuses(l.token(claims{iat: cutoff, exp: cutoff + 7201})))
	}},
	{"a token that has expired", []string{"filter_earliest"}, func(l *filterLab) error {
		return cmp.Or(l.start(nil), l.refuses(l.token(claims{iat: cutoff - 2000, exp: cutoff - 1000})))
	}},
	{"a token beyond the highest floor", []string{"filter_latest"}, func(l *filterLab) error {
		err := cmp.Or(l.start(nil), l.revoke("jti=new"), l.catchUp())
		l.set(proxyFaults{refuse: true}) // otherwise it needs a call anyway, because it is dated in the future
		return cmp.Or(err, l.says(l.token(claims{jti: "new", iat: 1 << 32, exp: 1<<32 + 1}), "unknown"))
	}},
	{"an answer has changes without their tags", []string{"filter_position"}, func(l *filterLab) error {
		err := l.start(nil)
		l.set(proxyFaults{holdPolls: true, header: func(string) string { return "other=1" }})
		return cmp.Or(err, l.revoke("jti=new"), l.catchUp(), l.refuses(l.token(claims{jti: "new"})))
	}},
	{"a stencil that does not give its example's tags", []string{"filter_example"}, func(l *filterLab) error {
		err := cmp.Or(l.start(nil), l.revoke("sid=new"), l.catchUp(), l.pass(learnGap))
		l.set(proxyFaults{answer: func(b []byte) []byte { return hashState.ReplaceAll(b, []byte("${1}0123456789")) }})
		_, judged := l.judge(l.token(claims{}), false, nil)
		return cmp.Or(err, judged, l.refuses(l.token(claims{sid: "new"})))
	}},
	{"another run finds a token revoked", []string{"filter_revoked"}, func(l *filterLab) error {
		err := l.start(nil)
		restarted := func(b []byte) []byte { return bytes.Replace(b, []byte(`"run":"`), []byte(`"run":"other-`), 1) }
		l.set(proxyFaults{holdPolls: true, answer: restarted})
		err = cmp.Or(err, l.revoke("jti=new"))
		t := l.token(claims{jti: "new"})
		_, judged := l.judge(t, false, object{"after": l.after})
		return cmp.Or(err, judged, l.refuses(t))
	}},
	{"the follower hangs", []string{"max_lag"}, func(l *filterLab) error {
		err := l.start(nil)
		l.set(proxyFaults{holdPolls: true})
		return cmp.Or(err, l.revoke("jti=new"), l.pass(maxLag*time.Millisecond), l.refuses(l.token(claims{jti: "new"})))
	}},
	{"there is neither a lease nor a stated max_lag", []string{"lease"}, func(l *filterLab) error {
		err := cmp.Or(l.create(object{"max_lag_ms": nil}, "on"), l.pass(learnGap), l.says(l.token(claims{}), "active"))
		l.set(proxyFaults{holdPolls: true})
		return cmp.Or(err, l.revoke("jti=new"), l.refuses(l.token(claims{jti: "new"})))
	}},
	{"a request names a write", []string{"after_header"}, func(l *filterLab) error {
		err := l.start(nil)
		l.set(proxyFaults{holdPolls: true})
		err = cmp.Or(err, l.revoke("jti=new"))
		_, judged := l.judge(l.token(claims{jti: "new"}), false, object{"after": l.after})
		return cmp.Or(err, judged)
	}},
	{"an outage follows a write of the library", []string{"after_write"}, func(l *filterLab) error {
		err := l.start(nil)
		l.set(proxyFaults{refuse: true})
		err = cmp.Or(err, l.revoke("sub=new"))
		_, written := l.library.do("write", object{"kind": "user", "user": "new", "issuer": "a"})
		return cmp.Or(err, written, l.says(l.token(claims{sub: "new"}), "unknown"))
	}},
	{"new tokens pass in an outage, until the filter is stale", []string{"fresh"}, func(l *filterLab) error {
		err := l.start(nil)
		l.set(proxyFaults{refuse: true})
		return cmp.Or(err, l.pass(20*time.Second), l.clears(l.token(claims{})),
			l.says(l.token(claims{jti: "old"}), "unknown"),
			l.pass(11*time.Second), l.says(l.token(claims{}), "unknown"))
	}},
	{"grace lets new tokens pass for longer", nil, func(l *filterLab) error {
		err := l.start(object{"grace_ms": 600_000})
		l.set(proxyFaults{refuse: true})
		return cmp.Or(err, l.pass(10*time.Minute), l.clears(l.token(claims{})),
			l.pass(time.Minute), l.says(l.token(claims{}), "unknown"))
	}},
	{"a stencil ends if it is not renewed", []string{"end"}, func(l *filterLab) error {
		err := l.start(nil)
		l.set(proxyFaults{header: func(h string) string { return strings.Replace(h, "stencil=", "other=", 1) }})
		err = cmp.Or(err, l.pass(301*time.Second), l.catchUp())
		l.set(proxyFaults{refuse: true})
		return cmp.Or(err, l.says(l.token(claims{}), "unknown"))
	}},
	{"a token from the future needs a call, but not in an outage", nil, func(l *filterLab) error {
		ahead := func() tokenmix.Token { return l.token(claims{iat: l.clock.Now().Unix() + 3}) }
		err := l.start(nil)
		if l.clears(ahead()) == nil {
			return errors.New("the filter clears a token that is dated in the future")
		}
		l.set(proxyFaults{refuse: true})
		return cmp.Or(err, l.clears(ahead()), l.clears(ahead()))
	}},
	{"stencils that clear nothing pause the learning", nil, (*filterLab).pausesLearning},
	{"a filter that clears nothing is seldom tried, but always in an outage", nil, (*filterLab).restsWhileUseless},
	{"the reason follows the tokens", nil, (*filterLab).explainsEachCause},
	{"the reason follows the revocations", nil, (*filterLab).explainsEachRevocation},
	{"a proxy that drops the header", nil, func(l *filterLab) error {
		l.set(proxyFaults{header: func(string) string { return "" }})
		return cmp.Or(l.create(nil, "unsupported"), l.says(l.token(claims{}), "active"),
			l.refuses(l.token(claims{jti: "old"})))
	}},
}

// hashState finds the first digits of the state of a hash.
var hashState = regexp.MustCompile(`("state":")[0-9a-f]{10}`)

// cutoff is the time of the cutoff that [filterLab.prepare] writes: a minute before the clocks start.
const cutoff = 1_800_000_000 - 60

// prepare revokes the token, the user and the signing key that are called "old".
func (l *filterLab) prepare() error {
	user, err := revocation.ParseMatch("iss=a,sub=old")
	return cmp.Or(err, l.revoke("jti=old"), l.block("header.kid=old"),
		l.write(revocation.Request{Match: user, IssuedBefore: cutoff*1000 - 500}))
}

func (l *filterLab) revoke(match string) error { return l.act(revocation.Revoke, match) }
func (l *filterLab) block(match string) error  { return l.act(revocation.Block, match) }

func (l *filterLab) act(action revocation.Action, match string) error {
	m, err := revocation.ParseMatch("iss=a," + match)
	return cmp.Or(err, l.write(revocation.Request{Action: action, Match: m}))
}

// claims are those of a case's token. The zero value is a good token with new ids.
type claims struct {
	sub, jti, sid, kid string
	iat, exp           int64
}

func (l *filterLab) token(c claims) tokenmix.Token {
	l.serial++
	id, now := fmt.Sprint("id-", l.serial), l.clock.Now().Unix()
	return tokenmix.Token{KeyID: cmp.Or(c.kid, "k1"), Payload: fmt.Sprintf(
		`{"iss":"a","sub":%q,"jti":%q,"sid":%q,"iat":%d,"exp":%d}`,
		cmp.Or(c.sub, id), cmp.Or(c.jti, id), cmp.Or(c.sid, id), cmp.Or(c.iat, now-10), cmp.Or(c.exp, now+500))}
}

// start makes a client with further members of create, and returns when it clears tokens.
func (l *filterLab) start(members object) error {
	if err := l.create(members, "on"); err != nil {
		return err
	}
	return l.learn(false)
}

// learn has the library learn the stencil of good tokens, or of their claims.
func (l *filterLab) learn(asClaims bool) error {
	err := l.pass(learnGap)
	_, judged := l.judge(l.token(claims{}), asClaims, nil)
	return cmp.Or(err, judged, l.expectCleared(func() error {
		_, err := l.judge(l.token(claims{}), asClaims, nil)
		return err
	}))
}

// clears fails unless the filter finds t active.
func (l *filterLab) clears(t tokenmix.Token) error {
	return l.expectCleared(func() error { return l.says(t, "active") })
}

func (l *filterLab) expectCleared(check func() error) error {
	before, err := l.library.do("status", nil)
	err = cmp.Or(err, check())
	after, failure := l.library.do("status", nil)
	err = cmp.Or(err, failure)
	if err == nil && after.clearedSince(before) != 1 {
		return errors.New("the filter does not clear a good token")
	}
	return err
}

// refuses fails unless the library agrees with the node that t is not active.
func (l *filterLab) refuses(t tokenmix.Token) error {
	verdict, err := l.judge(t, false, nil)
	if verdict == "active" {
		return fmt.Errorf("the case is wrong: the node finds %+v active", t)
	}
	return err
}

func (l *filterLab) says(t tokenmix.Token, verdict string) error {
	r, err := l.library.do("check", object{"token": t.Text()})
	return cmp.Or(err, expect(r, verdict, ""))
}
