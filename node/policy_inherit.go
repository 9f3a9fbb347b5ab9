package node

import (
	"context"
	"maps"
	"math"
	"slices"

	"github.com/revokd/revokd/revocation"
)

// This file applies [revocation.Policy.Inherit] at a start, a reload, and when a lowered lifetime is due.

// inherit returns given with the lifetimes that it takes over from old, and logs them. from says whose policy old is.
func (n *Node) inherit(given revocation.Policy, old *revocation.Policy, from string) revocation.Policy {
	next, notes := given.Inherit(old, n.raisedAt())
	for _, note := range notes {
		n.log.Warn(note, "from", from)
	}
	return next
}

// endLowered stops writing revocations for a former lifetime when its time is over. It does so at once if a node or
// replica could not hold them, because lowering the lifetime is a remedy for that.
func (n *Node) endLowered(ctx context.Context) {
	n.settings.Lock()
	defer n.settings.Unlock()
	at, held := n.Now(), n.Policy() // peers go by raisedAt, so they have taken the lower lifetime over an hour before
	if n.table.Long() && !n.Upgraded() {
		at = math.MaxInt64 / 2
	}
	due := func(s revocation.Settings) bool { return s.Lowered.IssuedBefore != 0 && s.Lowered.IssuedBefore <= at }
	if slices.ContainsFunc(append(slices.Collect(maps.Values(held.Issuers)), held.Default), due) {
		given, _ := n.given.Load().Inherit(held, at)
		_ = n.replacePolicy(ctx, given) // Ready reports a failure of the disk, and the next call retries
	}
}
