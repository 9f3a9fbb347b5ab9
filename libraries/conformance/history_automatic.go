package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/revokd/revokd/internal/testkit/oracle"
)

// judgeUnseen does nothing unless the client has the automatic filter. Cached verdicts answer for the tokens of a
// story, so it judges copies: those that the filter may have cleared before the latest write, and new ones. Then the
// filter must be on, and learns the stencils of the good tokens, in time for the next write.
func (h *history) judgeUnseen(tokens []*oracle.Token) error {
	if !h.client.automatic {
		return nil
	}
	if err := cmp.Or(h.judge(h.copies), h.judgeCopies(tokens), h.keepBusy(h.library, h.advance)); err != nil {
		return err
	}

	good := slices.DeleteFunc(slices.Clone(tokens), func(t *oracle.Token) bool {
		return !h.model.Ask(oracle.Question{Token: t}).Active
	})
	for range 3 {
		if err := cmp.Or(h.library.pass(int(learnGap.Milliseconds())), h.judgeCopies(good)); err != nil {
			return err
		}
	}
	return nil
}

// judgeCopies judges new copies of the tokens, and counts the good ones and those that the filter clears.
func (h *history) judgeCopies(tokens []*oracle.Token) error {
	h.copies = nil
	for _, t := range tokens {
		h.copies = append(h.copies, copyOf(t))
	}

	active := h.count.active
	before, err := h.library.do("status", nil)
	err = cmp.Or(err, h.judge(h.copies))
	after, failure := h.library.do("status", nil)

	h.count.goodCopies += h.count.active - active
	h.count.clearedCopies += after.clearedSince(before)
	return cmp.Or(err, failure)
}

// admitsNoCopy fails if an automatic filter clears a new copy of t in an outage, once the lease has ended.
func (h *history) admitsNoCopy(t *oracle.Token) error {
	if !h.client.automatic {
		return nil
	}
	if err := cmp.Or(h.library.pass(int(pastLease.Milliseconds())), h.library.says(copyOf(t), "unknown")); err != nil {
		return fmt.Errorf("a new token in an outage: %w", err)
	}
	return nil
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
