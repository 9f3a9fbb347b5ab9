package node

import (
	"context"
	"maps"
	"slices"

	"github.com/revokd/revokd/internal/revocation"
)

// This file guards against a token lifetime that was omitted or lowered by mistake. The node keeps an omitted lifetime
// as it was, and for a week still keeps revocations as long as before a lifetime was lowered. The rules are those of
// [revocation.Policy.Inherit].

// inheritLifetimes returns the configured policy with the lifetimes that it takes over from old, and logs those. from
// names the source of old for the log.
func (n *Node) inheritLifetimes(configured revocation.Policy, old *revocation.Policy, from string) revocation.Policy {
	next, notes := configured.Inherit(old, n.oldLimitsUntil())
	for _, note := range notes {
		n.log.Warn(note, "from", from)
	}
	return next
}

// applyLoweredLifetimes makes new revocations use a lowered token lifetime, once the week is over in which they are
// still kept for the former one.
func (n *Node) applyLoweredLifetimes(ctx context.Context) {
	n.policyMu.Lock()
	defer n.policyMu.Unlock()

	// The week ends by the current time. Peers judge it by oldLimitsUntil, which is an hour ahead, so they adopt the
	// lower lifetime as a limit before this node writes the first revocation with it.
	at := n.Now()
	current := n.Policy()

	isOver := func(s revocation.Settings) bool { return s.Lowered.IssuedBefore != 0 && s.Lowered.IssuedBefore <= at }
	if slices.ContainsFunc(append(slices.Collect(maps.Values(current.Issuers)), current.Default), isOver) {
		configured, _ := n.givenPolicy.Load().Inherit(current, at)
		_ = n.replacePolicy(ctx, configured) // Ready reports a failure of the disk, and the next call retries
	}
}
