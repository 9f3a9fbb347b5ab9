package client

import (
	"runtime"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// writeTime estimates the time of the nodes, in Unix milliseconds. It is the later of this machine's clock and the cluster's guarded time, so that a slow clock
// does not make a cutoff miss the latest tokens.
func (c *Client) writeTime() int64 { return max(c.cfg.clock.Now().UnixMilli(), c.now.Load()) }

// statedAhead is how far ahead of the cluster's time the client states a cutoff. A second is left for nodes whose clocks differ.
const statedAhead = revocation.MaxAhead - time.Second

// fixCutoff sets the cutoff that a node would have chosen at a given time. The first node may have carried out the request before it failed. A second node
// should not move the cutoff, which would revoke tokens issued meanwhile. The idempotency key goes, because it belongs to the original request.
//
// In doubt the request stays as it is. A cutoff that moves revokes too much, but a wrong one may revoke too little.
func (c *Client) fixCutoff(req *revokdv1.RevokeRequest, at int64) *revokdv1.RevokeRequest {
	if req.GetIssuedBefore() != nil || req.GetBelow() != nil || req.GetMatch() == nil && req.GetWho() == nil {
		return req
	}
	h := c.held.Load()
	defer runtime.KeepAlive(h)
	place, err := placeOf(h.table.Policy(), req)
	if err != nil {
		return req // the node says what is wrong
	}
	if !slices.ContainsFunc(place.Match.Names(), func(name string) bool { return name != "iss" }) {
		return req // it needs a code, which confirms only an equal request
	}
	plan, err := h.table.Spell(revocation.Request{
		Match: place.Match, Also: place.Also, Cutoff: req.GetKeep() != nil || len(req.GetKeeps()) > 0,
		ExpiresAt: req.GetExpiresAt().AsTime().UnixMilli(), // 0 if there is none
	}, at, at)
	if err != nil || plan.AlreadyExpired || slices.ContainsFunc(plan.Revocations, func(r revocation.Revocation) bool { return r.Class != revocation.ClassIssuedBefore }) {
		return req
	}
	cutoff := plan.Main().Value
	if cutoff > c.now.Load()+statedAhead.Milliseconds() {
		return req // nodes would refuse it
	}
	fixed := proto.CloneOf(req)
	fixed.IssuedBefore = timestamppb.New(time.UnixMilli(cutoff))
	if fixed.GetOptions() != nil {
		fixed.Options.IdempotencyKey = ""
	}
	return fixed
}

// placeOf returns the matches that a node would make of a request.
func placeOf(policy *revocation.Policy, req *revokdv1.RevokeRequest) (revocation.Place, error) {
	if req.GetWho() == nil {
		m, err := wire.Match(req.GetMatch())
		return revocation.Place{Match: m}, err
	}
	who, err := wire.Who(req.GetWho())
	if err != nil {
		return revocation.Place{}, err
	}
	return policy.Find(who)
}
