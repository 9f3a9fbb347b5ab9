package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"
)

// The functions of this file are what neighbours do until their context ends.

func crashLoop(ctx context.Context, s *site) error {
	for ctx.Err() == nil {
		due := time.Now().Add(killEvery)
		h, err := s.start(context.WithoutCancel(ctx), s.kind, s.url)
		if err != nil {
			return err
		}
		err = s.serve(h.accepts)
		rest(ctx, max(time.Until(due), time.Second)) // after a slow start it still gets its lease
		h.kill()
		if err != nil {
			return err
		}
	}
	return nil
}

// functions are not told that their host freezes them.
var functions = freeze(3, 300*time.Millisecond, 4*time.Second)

// freeze lets so many processes take turns. Each serves a request when it wakes.
func freeze(count int, awake, stopped time.Duration) func(context.Context, *site) error {
	return func(ctx context.Context, s *site) error {
		return allAtOnce(count, func(i int) error {
			rest(ctx, time.Duration(i)*(awake+stopped)/time.Duration(count))
			h, err := s.start(ctx, s.kind, s.url)
			if err != nil {
				return err
			}
			defer h.kill()

			for err == nil && ctx.Err() == nil {
				err = cmp.Or(h.signal(syscall.SIGCONT), s.serve(h.accepts))
				rest(ctx, awake)
				err = cmp.Or(err, h.signal(syscall.SIGSTOP))
				rest(ctx, stopped)
			}
			return err
		})
	}
}

// tasks gives a worker the same command back to back.
func tasks(command string) func(context.Context, *site) error {
	return func(ctx context.Context, s *site) error {
		w, err := s.openWorker(s.kind, s.url)
		if err != nil {
			return err
		}
		defer w.stop()

		for err == nil && ctx.Err() == nil {
			err = s.serve(w.says(command))
		}
		return err
	}
}

// neverConfirm polls twice a second with a credential of its own: under new ids, or always from the same position.
func neverConfirm(newIDs bool) func(context.Context, *site) error {
	return func(ctx context.Context, s *site) error {
		url, err := s.urlOf(ctx, readerName, s.addrs...)
		if err != nil {
			return err
		}
		c, err := newCredential(url)
		if err != nil {
			return err
		}

		var known, last syncAnswer
		for ticks := time.Tick(time.Second / 2); err == nil && ctx.Err() == nil; <-ticks {
			if newIDs || known.Run == "" {
				c.lease, known = fmt.Sprintf("%016x", rand.Uint64()), last
			}
			poll := syncRequest{Run: known.Run, Position: known.Position, Wait: 1000}
			err = c.post(s.addrs[0], "/v1/sync", poll, &last)
		}
		return err
	}
}

// deploy starts the old instances, and kills them one by one while the logouts count.
func deploy(ctx context.Context, s *site) error {
	var old []*holder
	for i := range int(s.span / killEvery) {
		url, err := s.urlOf(ctx, appName, s.addrs[i%len(s.addrs)])
		if err != nil {
			return err
		}
		h, err := s.start(ctx, s.kind, url)
		if err != nil {
			return err
		}
		defer h.kill()
		old = append(old, h)
	}

	for due := s.from; len(old) > 0 && ctx.Err() == nil; {
		for _, h := range old { // an idle library would release its lease
			if err := s.serve(h.accepts); err != nil {
				return err
			}
		}
		rest(ctx, min(time.Until(due), killEvery))
		if !time.Now().Before(due) {
			old[0].kill()
			old, due = old[1:], due.Add(killEvery)
		}
	}
	return nil
}

// stayFar is a healthy process that checks a token each second.
func stayFar(ctx context.Context, s *site) error {
	var relays []string
	for _, addr := range s.addrs {
		relay, err := s.fixedRelay(addr, 75*time.Millisecond)
		if err != nil {
			return err
		}
		relays = append(relays, relay)
	}
	url, err := s.urlOf(ctx, appName, relays...)
	if err != nil {
		return err
	}
	h, err := s.start(ctx, s.kind, url)
	if err != nil {
		return err
	}
	defer h.kill()

	for ; err == nil && ctx.Err() == nil; rest(ctx, time.Second) {
		err = s.serve(h.accepts)
	}
	return err
}
