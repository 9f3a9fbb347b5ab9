package main

import (
	"cmp"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/tokenmix"
)

// recentTokens is the number of new tokens from which a library takes its reason.
const recentTokens = 100

// edited returns a good token whose payload has the text to in place of from.
func (l *filterLab) edited(from, to string) tokenmix.Token {
	t := l.token(claims{})
	t.Payload = strings.Replace(t.Payload, from, to, 1)
	return t
}

// oddLayout returns a good token with a claim name of its own.
func (l *filterLab) oddLayout() tokenmix.Token {
	return l.edited("}", fmt.Sprintf(`,"n%d":1}`, l.serial))
}

// explains has the library check a series of tokens, or of their claims. It fails unless the reason then has the words
// want, or is empty as they are.
func (l *filterLab) explains(want string, asClaims bool, next func() tokenmix.Token) error {
	const learning = 50 // tokens that may each get a stencil
	for i := range learning + recentTokens + 1 {
		var err error
		if i < learning {
			err = l.pass(learnGap)
		}
		if _, judged := l.judge(next(), asClaims, nil); cmp.Or(err, judged) != nil {
			return cmp.Or(err, judged)
		}
	}

	r, err := l.library.do("status", nil)
	if err == nil && (!strings.Contains(r.Reason, want) || want == "" && r.Reason != "") {
		return fmt.Errorf("the reason is %q, want %q", r.Reason, want)
	}
	return err
}

// explainsEachCause checks one kind of token after the other. Each reason replaces the one before.
func (l *filterLab) explainsEachCause() error {
	later := func(seconds int64) int64 { return l.clock.Now().Unix() + seconds }
	good := func() tokenmix.Token { return l.token(claims{}) }
	return cmp.Or(l.start(nil),
		l.explains("act claim", false, func() tokenmix.Token { return l.edited("}", `,"act":{"sub":"x"}}`) }),
		l.explains("8 KiB", false, func() tokenmix.Token { return l.token(claims{sid: strings.Repeat("x", 9000)}) }),
		l.explains("", false, good),
		l.explains("future", false, func() tokenmix.Token { return l.token(claims{iat: later(20)}) }),
		l.explains("lately had", false, func() tokenmix.Token {
			t := l.token(claims{exp: later(3600)})
			t.Payload = strings.Replace(t.Payload, `"a"`, `"raised"`, 1)
			return t
		}),
		l.explains("lowest lifetime", false, func() tokenmix.Token { return l.token(claims{exp: later(9000)}) }),
		l.explains("more than 32 layouts", false, l.oddLayout))
}

// explainsEachRevocation makes the kinds of revocations that send all tokens to the node.
func (l *filterLab) explainsEachRevocation() error {
	revoke := func(match string, below *revocation.Below) error {
		m, err := revocation.ParseMatch(match)
		return cmp.Or(err, l.write(revocation.Request{Match: m, Below: below}), l.catchUp())
	}
	with := func(members string) func() tokenmix.Token {
		return func() tokenmix.Token { return l.edited("}", ","+members+"}") }
	}
	withoutJTI := func() tokenmix.Token { return l.edited(`"jti"`, `"other"`) }
	c, err := revocation.ParseClaims([]byte(withoutJTI().Payload))
	if err != nil {
		return err
	}
	place, err := new(tokenmix.Policy()).Token(c)

	return cmp.Or(err, l.start(nil),
		l.write(revocation.Request{Match: place.Match}), l.catchUp(), l.explains("without jti", true, withoutJTI),
		revoke("iss=a,admin:=true", nil), l.explains(`["admin" "iss"]`, false, with(`"admin":false`)),
		revoke("iss=a,roles=old", nil),
		l.explains("more than 16", false, with(`"roles":["r"`+strings.Repeat(`,"r"`, 20)+`]`)),
		revoke("iss=a", &revocation.Below{Claim: "ver", Value: 2}),
		l.explains("minimum version", false, with(`"ver":2`)))
}

// restsWhileUseless sends good tokens after series of tokens that the filter does not clear.
func (l *filterLab) restsWhileUseless() error {
	series := func(tokens int) (err error) {
		for i := 0; i < tokens && err == nil; i++ {
			err = l.says(l.token(claims{iat: l.clock.Now().Unix() + 20}), "active")
		}
		return err
	}
	err := l.start(nil)

	// Each request has a good token and another. Whichever comes first, the filter soon clears the good ones again.
	for _, length := range []int{recentTokens, recentTokens + 1} {
		err = cmp.Or(err, series(length))
		asked := 0
		for err == nil && asked < 40 && l.clears(l.token(claims{})) != nil {
			asked, err = asked+1, series(1)
		}
		if err == nil && (asked == 0 || asked == 40) {
			return fmt.Errorf("%d good tokens have needed a call before the filter cleared one, want 1 to 39", asked)
		}
	}

	// Meanwhile a rare layout gets its stencil at once, and every token tries the filter in an outage.
	err = cmp.Or(err, series(2*recentTokens), l.pass(learnGap), l.says(l.token(claims{kid: "k2"}), "active"),
		series(recentTokens))
	l.set(proxyFaults{refuse: true})
	return cmp.Or(err, l.clears(l.token(claims{})), l.clears(l.token(claims{kid: "k2"})))
}

// pausesLearning sends tokens of ever new layouts, and counts the requests for stencils.
func (l *filterLab) pausesLearning() error {
	err := l.start(nil)
	var requests atomic.Int64
	l.set(proxyFaults{header: func(h string) string {
		requests.Add(int64(strings.Count(h, "stencil=")))
		return h
	}})

	// 31 fill the library's table. The next eight are on trial for 1, 2, 4 and at last 128 tokens.
	for i := 0; i < 200 && err == nil; i++ {
		err = cmp.Or(l.pass(learnGap), l.says(l.oddLayout(), "active"))
	}
	if n := requests.Load(); err == nil && n != 39 {
		return fmt.Errorf("the library has asked for %d stencils that clear nothing, want 39", n)
	}

	// A new signing key gets its stencil after a minute at the latest, and the next one at once.
	learns := func(kid string) error {
		return cmp.Or(l.pass(learnGap), l.says(l.token(claims{kid: kid}), "active"),
			l.clears(l.token(claims{kid: kid})))
	}
	return cmp.Or(err, l.clears(l.token(claims{})), l.pass(time.Minute), l.catchUp(), learns("k2"), learns("k3"))
}
