package main

import (
	"cmp"
	"fmt"
	"maps"

	"github.com/revokd/revokd/internal/testkit/oracle"
)

// judgeUnseen does nothing unless the client has the automatic filter. Cached verdicts answer for the tokens of a
// story, so it judges copies that the library has never seen, and those of the last time again. Then the filter must
// be on, in time for the next write.
func (h *history) judgeUnseen(tokens []*oracle.Token) error {
	if !h.client.automatic {
		return nil
	}

	err := h.judgeCopies()
	for i := 0; i < 3 && err == nil; i++ { // the library may learn a stencil each time
		h.copies = nil
		for _, t := range tokens {
			h.copies = append(h.copies, copyOf(t))
		}
		err = cmp.Or(h.judgeCopies(), h.library.pass(int(learnGap.Milliseconds())))
	}
	if err != nil {
		return err
	}
	return h.keepBusy(h.library, h.advance)
}

// judgeCopies judges the latest copies, and counts those that the filter clears.
func (h *history) judgeCopies() error {
	before, err := h.library.do("status", nil)
	err = cmp.Or(err, h.judge(h.copies))
	after, failure := h.library.do("status", nil)

	h.count.copies += len(h.copies)
	h.count.clearedCopies += after.clearedSince(before)
	return cmp.Or(err, failure)
}

// copyOf returns a new token with the claims of t, and one that no write names.
func copyOf(t *oracle.Token) *oracle.Token {
	tokensMade++
	c := *t
	c.Claims = maps.Clone(t.Claims)
	c.Claims["copy"] = fmt.Sprint("copy-", tokensMade)
	c.Text = oracle.Sign("JWT", c.Claims)
	return &c
}
