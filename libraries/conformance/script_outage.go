package main

import (
	"fmt"
	"time"
)

// eventually checks a token until it has the verdict of the step.
func (p *player) eventually(s step) error {
	return until(func() error {
		if ms := s.options["pass"]; ms != "" {
			if err := p.pass(number(ms)); err != nil {
				return err
			}
		}
		return p.check(s)
	})
}

// always checks a token again and again for the time of the step. Each verdict must be one of the step's.
func (p *player) always(s step) error {
	begin, length := time.Now(), time.Duration(number(s.word(3)))*time.Millisecond
	s.words = s.words[:3]
	for time.Since(begin) < length {
		if err := p.check(s); err != nil {
			return fmt.Errorf("after %v: %w", time.Since(begin).Round(time.Millisecond), err)
		}
		time.Sleep(20 * time.Millisecond)
	}
	return nil
}

// crowd begins n checks of new tokens, and waits until all but the given number have ended.
func (p *player) crowd(n, waiting int) error {
	for i := range n {
		p.crowded = append(p.crowded, p.service.send("check", object{"token": tokenOf(fmt.Sprint("M", i))}))
	}

	return until(func() error {
		open := 0
		for _, answer := range p.crowded {
			open += 1 - len(answer) // the channel holds one reply once the check has ended
		}
		if open > waiting {
			return differs("%d checks wait", open)
		}
		return nil
	})
}

// served waits for the checks that crowd has begun. Exactly want of them must be Active.
func (p *player) served(want int) error {
	active := 0
	for _, answer := range p.crowded {
		r, err := p.service.await(answer)
		if err != nil {
			return err
		}
		if r.Verdict == "active" {
			active++
		}
	}

	if active != want {
		return differs("%d checks are active", active)
	}
	return nil
}

// probes waits until the nodes have got n more calls of /v1/sync.
func (p *player) probes(n int) error {
	before, _ := p.seen()
	return until(func() error {
		if now, _ := p.seen(); now < before+n {
			return differs("the library made %d calls", now-before)
		}
		return nil
	})
}

// deadlineWithin checks that the latest write arrived between least and most milliseconds before its deadline.
func (p *player) deadlineWithin(least, most int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.deadline < least || p.deadline > most {
		return differs("the deadline is %d ms away", p.deadline)
	}
	return nil
}
