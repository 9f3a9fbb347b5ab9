package node

import (
	"context"
	"maps"
	"math"
	"slices"

	"github.com/revokd/revokd/revocation"
)

// This file applies [revocation.Policy.Inherit] at a start, a reload, and when a lowered lifetime is due.

// inheritLifetimes returns the configured policy with the lifetimes that it takes over from old, and logs those. from
// names the source of old for the log.
func (n *Node) inheritLifetimes(configured revocation.Policy, old *revocation.Policy, from string) revocation.Policy {
	next, notes := configured.Inherit(old, n.oldLimitsUntil())
	for _, note := range notes {
		n.log.Warn(note, "from", from)
	}
	return next
}

// endLoweredLifetimes ends the period after a lifetime was lowered, during which revocations are still kept for the
// former lifetime. It ends that period early if a node or replica of an earlier release could not hold such long
// records, because lowering the lifetime is the remedy for that.
func (n *Node) endLoweredLifetimes(ctx context.Context) {
	n.policyMu.Lock()
	defer n.policyMu.Unlock()

	// Peers count from oldLimitsUntil, an hour ahead, so they have adopted the lower lifetime an hour before this time.
	at := n.Now()
	current := n.Policy()
	if n.table.Long() && !n.Upgraded() {
		at = math.MaxInt64 / 2
	}

	isOver := func(s revocation.Settings) bool { return s.Lowered.IssuedBefore != 0 && s.Lowered.IssuedBefore <= at }
	if slices.ContainsFunc(append(slices.Collect(maps.Values(current.Issuers)), current.Default), isOver) {
		configured, _ := n.givenPolicy.Load().Inherit(current, at)
		_ = n.replacePolicy(ctx, configured) // Ready reports a failure of the disk, and the next call retries
	}
}
