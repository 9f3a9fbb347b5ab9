package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/tagfilter"
	"github.com/revokd/revokd/internal/testkit/oracle"
	"github.com/revokd/revokd/internal/testkit/tokenmix"
)

const (
	// busy is a number of new tokens after which a library loads a small filter.
	busy = 300

	// pastLease outlasts a lease, which also covers the time for which its poll was held.
	pastLease = leaseTime + 1500*time.Millisecond
)

// automaticCases are those of a client whose setting filter is not stated, and which holds a lease.
var automaticCases = []filterCase{
	{"a short job loads no filter", nil, func(l *filterLab) error {
		err := cmp.Or(l.createAutomatic(nil), l.work(100), l.shows(""))
		if n := l.headers.Load(); err == nil && n > 0 {
			return fmt.Errorf("%d calls have the header Revokd-Filter", n)
		}
		return err
	}},
	{"a busy process loads the filter", nil, func(l *filterLab) error {
		return cmp.Or(l.startAutomatic(nil), l.refuses(l.token(claims{jti: "old"})),
			l.revoke("jti=new"), l.refuses(l.token(claims{jti: "new"})), l.clears(l.token(claims{})))
	}},
	{"a larger filter needs more calls", nil, func(l *filterLab) error {
		return cmp.Or(l.fill(30_000), l.createAutomatic(nil), l.work(260), l.getsNothing(""),
			l.work(100), l.awaitState("on"), l.learn(false))
	}},
	{"a reader gets no automatic filter", nil, func(l *filterLab) error {
		return cmp.Or(l.actAs("reader", nil), l.createAutomatic(nil), l.work(busy), l.getsNothing("role"))
	}},
	{"a credential with grants gets no automatic filter", nil, func(l *filterLab) error {
		return cmp.Or(l.actAs("subscriber,writer", oracle.Claims{"iss": "a"}), l.createAutomatic(nil), l.work(busy),
			l.getsNothing("role"))
	}},
	{"the node sends no filter above room", nil, func(l *filterLab) error {
		return cmp.Or(l.fill(5000), l.createAutomatic(object{"memory": 16 << 10}), l.work(busy),
			l.getsNothing("too_large"))
	}},
	{"the library takes no filter above room", nil, func(l *filterLab) error {
		l.set(proxyFaults{header: func(h string) string { return strings.Replace(h, "room=", "other=", 1) }})
		err := cmp.Or(l.fill(5000), l.createAutomatic(object{"memory": 16 << 10}), l.work(busy), l.settle())
		if err == nil && (l.pages.Load() == 0 || l.learn(false) == nil) {
			return fmt.Errorf("after %d pages, want one that the library does not use", l.pages.Load())
		}
		return err
	}},
	{"an outage admits only tokens in use", []string{"auto_lease", "auto_seen"}, func(l *filterLab) error {
		t := l.token(claims{})
		return cmp.Or(l.startAutomatic(nil), l.clears(t), l.outage(), l.says(t, "active"), l.admitsNoNewToken(),
			l.pass(stale*time.Millisecond), l.says(t, "unknown"))
	}},
	{"a stated max_lag admits no new token", []string{"auto_lease", "auto_seen"}, func(l *filterLab) error {
		t := l.token(claims{})
		return cmp.Or(l.startAutomatic(object{"max_lag_ms": 20_000}), l.clears(t), l.outage(), l.says(t, "active"),
			l.admitsNoNewToken())
	}},
	{"a token in use is revoked before an outage", []string{"filter_added"}, func(l *filterLab) error {
		t := l.token(claims{jti: "new"})
		return cmp.Or(l.startAutomatic(nil), l.clears(t), l.revoke("jti=new"), l.outage(), l.says(t, "unknown"))
	}},
	{"tokens in use outlast a new stencil", []string{"auto_seen"}, func(l *filterLab) error {
		t, revoked := l.token(claims{}), l.token(claims{sid: "new"})
		return cmp.Or(l.startAutomatic(nil), l.clears(t), l.clears(revoked), l.revoke("sid=new"), l.learn(false),
			l.outage(), l.says(t, "active"), l.says(revoked, "unknown"), l.admitsNoNewToken())
	}},
	{"tokens in use outlast a reload", []string{"auto_seen"}, (*filterLab).outlastsReload},
	{"tokens in use outlast an evicted stencil", []string{"auto_seen"}, (*filterLab).outlastsEviction},
	{"a token is in use for five minutes", nil, func(l *filterLab) error {
		t, later := l.token(claims{}), l.token(claims{})
		return cmp.Or(l.startAutomatic(nil), l.clears(t), l.idle(290*time.Second), l.learn(false), l.clears(later),
			l.outage(), l.pass(10*time.Second), l.says(later, "active"), l.says(t, "unknown"))
	}},
}

// outlastsReload clears two tokens just before a reload is due. Only the new pages list the revocation of one.
func (l *filterLab) outlastsReload() error {
	t, revoked := l.token(claims{}), l.token(claims{jti: "new"})
	err := cmp.Or(l.startAutomatic(nil), l.idle(290*time.Second), l.learn(false), l.clears(t), l.clears(revoked),
		l.revoke("jti=new"), l.fill(tagfilter.MaxAdded/2), l.idle(11*time.Second)) // the node then builds a new filter

	pages := l.pages.Load()
	if err = cmp.Or(err, l.work(busy+100)); err != nil {
		return err
	}
	err = until(func() error {
		if l.pages.Load() == pages {
			return errors.New("the library loads no new filter")
		}
		return nil
	})
	return cmp.Or(err, l.settle(), l.learn(false), l.outage(),
		l.says(t, "active"), l.says(revoked, "unknown"), l.admitsNoNewToken())
}

// outlastsEviction clears a token of each of more layouts than a library keeps stencils for.
func (l *filterLab) outlastsEviction() error {
	err := l.startAutomatic(nil)
	var used []tokenmix.Token
	for i := 0; i < 40 && err == nil; i++ {
		layout := claims{kid: fmt.Sprint("key-", i)}
		used = append(used, l.token(layout))
		err = cmp.Or(l.pass(learnGap), l.settle(), l.says(l.token(layout), "active"), l.clears(used[i]))
	}

	err = cmp.Or(err, l.outage())
	for _, t := range used {
		err = cmp.Or(err, l.says(t, "active"))
	}
	return err
}

// createAutomatic makes a client with default settings and further members of create, and waits for its lease.
func (l *filterLab) createAutomatic(members object) error {
	l.leases.Store(true)
	defaults := object{"filter": nil, "max_lag_ms": nil}
	maps.Copy(defaults, members)
	return cmp.Or(l.create(defaults, ""), l.settle())
}

// startAutomatic also keeps the client busy, and returns when it clears tokens.
func (l *filterLab) startAutomatic(members object) error {
	if err := cmp.Or(l.createAutomatic(members), l.work(busy)); err != nil {
		return err
	}
	return cmp.Or(l.awaitState("on"), l.learn(false))
}

// work has the library check n new tokens, and lets its follower act on that.
func (l *filterLab) work(n int) error {
	for range n {
		if err := l.says(l.token(claims{}), "active"); err != nil {
			return err
		}
	}
	return l.settle()
}

// settle returns when the follower has taken the answers of several new polls, and asks for no further page.
func (l *filterLab) settle() error {
	polls := l.polls.Load()
	return until(func() error {
		if l.loading.Swap(false) {
			polls = l.polls.Load()
		}
		if l.polls.Load() >= polls+4 {
			return nil
		}
		return cmp.Or(l.fill(1), errors.New("the follower does not poll, or keeps loading")) // a write ends a poll
	})
}

// idle advances the clocks without a new token, in steps that keep the follower running.
func (l *filterLab) idle(d time.Duration) (err error) {
	for ; d > 0 && err == nil; d -= 25 * time.Second {
		err = cmp.Or(l.pass(min(d, 25*time.Second)), l.catchUp(), l.settle())
	}
	return err
}

// fill revokes n further users, in steps that are too small to change slot 0.
func (l *filterLab) fill(n int) error {
	for ; n > 0; n -= 1000 {
		list := make([]revocation.Request, min(n, 1000))
		for i := range list {
			l.serial++
			list[i].Match, _ = revocation.ParseMatch(fmt.Sprint("iss=a,sub=other-", l.serial)) // or the write fails
		}
		if err := l.write(list...); err != nil {
			return err
		}
	}
	return nil
}

// outage cuts every call off, for longer than a lease.
func (l *filterLab) outage() error {
	l.set(proxyFaults{refuse: true})
	return l.pass(pastLease)
}

// admitsNoNewToken checks a new token twice, because a check in an outage must not make it a token in use.
func (l *filterLab) admitsNoNewToken() error {
	t := l.token(claims{})
	return cmp.Or(l.says(t, "unknown"), l.says(t, "unknown"))
}

// getsNothing fails unless the filter has that state, the verdicts are right, and no page or stencil was sent.
func (l *filterLab) getsNothing(state string) error {
	err := cmp.Or(l.pass(learnGap), l.says(l.token(claims{}), "active"), l.refuses(l.token(claims{jti: "old"})),
		l.shows(state))
	if pages, stencils := l.pages.Load(), l.stencils.Load(); err == nil && pages+stencils > 0 {
		return fmt.Errorf("the library has got %d pages and %d stencils, want none", pages, stencils)
	}
	return err
}

// actAs has the proxy call the node with a credential of this role and grant, through a server that demands one.
func (l *filterLab) actAs(role string, grant oracle.Claims) (err error) {
	w := oracle.Writer{Name: oracle.Application.Name, Grant: grant}
	file := encode(object{"tokens": []object{credentialOf(w, role, l.clock.Now())}})
	l.guarded, err = l.node.Guarded(l.clock, file)
	return err
}
