package main

import (
	"bytes"
	"context"
	"fmt"
	"time"
)

const (
	filterSuffix  = "-filter" // of a library's scenario
	filterName    = "revokd, with the filter"
	nodeRedisName = "node-redis with its cache"
)

func (l library) filterFleetTable(processes int) string {
	return fmt.Sprintf("A check in %s, 1 M revocations: a fleet of %d", l.language, processes)
}

func (l library) filterNewTable() string {
	return fmt.Sprintf("A new token in %s, 1 M revocations: %d in flight", l.language, l.inFlight[0])
}

func (l library) filterFarTable() string {
	return fmt.Sprintf("A new token in %s, 1 M revocations%s", l.language, farSuffix)
}

// uncleared is a kind of good token for which the filter works in vain.
type uncleared struct {
	name    string
	payload func(login) []byte
}

var unclearedKinds = []uncleared{
	// The last claim differs, so that a search reads the whole token with each stencil.
	{"a new layout each", func(l login) []byte {
		return fmt.Appendf(bytes.TrimSuffix(l.payload(), []byte("}")), `,"%s":true}`, l[tokenShape])
	}},
	// It fits a stencil, and all its hashes are computed.
	{"dated in the future", func(l login) []byte { return l.payloadAt(time.Now().Add(30 * time.Second)) }},
}

func (u uncleared) logins(count int) []string {
	logins := make([]string, count)
	for i := range logins {
		l := newLogin()
		logins[i] = l[tokenShape] + " " + sign(u.payload(l))
	}
	return logins
}

func (l library) unclearedTable(u uncleared) string {
	return fmt.Sprintf("A token in %s that the filter never clears: %s", l.language, u.name)
}

// measureFilter compares the library with and without its filter, and Redis. Each contender has a server of its own,
// because a logout wakes all that follow a node.
func (l library) measureFilter(ctx context.Context, r *rig) error {
	r.command = workerOf(r.command)
	names := []string{redisName, revokdName, filterName}
	if l.name == nodeLibrary.name {
		names = append(names, nodeRedisName)
	}
	rigs, fleets := make([]*rig, len(names)), make([]*fleet, len(names))
	for i := range rigs {
		var err error
		if rigs[i], err = r.branch(); err != nil {
			return err
		}
	}
	if err := inParallel(ctx, len(names), func(i int) (err error) {
		fleets[i], err = rigs[i].largeFleetServer(ctx, names[i])
		return err
	}); err != nil {
		return err
	}
	if err := l.startFleets(ctx, r, fleets...); err != nil {
		return err
	}

	peer, plain, filtered := fleets[0], fleets[1], fleets[2]
	if err := l.measureFleet(ctx, r, l.filterFleetTable(r.fleetSize()), peer, fleets[1:]...); err != nil {
		return err
	}
	for _, f := range fleets {
		f.shrink(1)
	}

	if err := l.growHeaps(r, peer, plain, filtered); err != nil {
		return err
	}
	table := l.filterNewTable()
	if err := r.countCalls(table, peer, []*fleet{plain, filtered}, func() error {
		return r.compareFleets(ctx, table, newTokenSpan, newTokens(l.inFlight[0]), peer, plain, filtered)
	}); err != nil {
		return err
	}
	if err := l.measureUncleared(ctx, r, peer, plain, filtered); err != nil {
		return err
	}
	return r.compareFar(ctx, l.filterFarTable(), peer, plain, filtered)
}

// measureUncleared compares the fleets' first workers with tokens that all need a call.
func (l library) measureUncleared(ctx context.Context, r *rig, peer, plain, filtered *fleet) error {
	// A library needs 8 s to fill its table of stencils, and the calls of a worker with a filter are not compiled yet.
	warmUp := time.Duration(r.scaled(9000)) * time.Millisecond
	for _, u := range unclearedKinds {
		table, run := l.unclearedTable(u), tokensFrom(u.logins, l.inFlight[0])
		for _, f := range []*fleet{plain, filtered} {
			if _, err := run(f, warmUp, false); err != nil {
				return err
			}
		}
		if err := r.countCalls(table, peer, []*fleet{plain, filtered}, func() error {
			return r.compareFleets(ctx, table, 2*newTokenSpan, run, peer, plain, filtered)
		}); err != nil {
			return err
		}
		warmUp /= 4
	}
	return nil
}

// largeFleetServer starts a contender's server with 1 M revocations, and returns its fleet without workers.
func (r *rig) largeFleetServer(ctx context.Context, name string) (*fleet, error) {
	if name == redisName || name == nodeRedisName {
		redis, err := r.filledRedis(ctx, r.scaled(largeStore))
		if err != nil {
			return nil, err
		}
		return redisFleet(ctx, name, redis), nil
	}

	n, err := r.filledNode(ctx, r.scaled(largeStore), len(shapes))
	if err != nil {
		return nil, err
	}
	return nodeFleet(name, n), nil
}

// compareFar moves the first worker of each fleet away from its server, and times new tokens. The code stays compiled.
func (r *rig) compareFar(ctx context.Context, table string, peer *fleet, others ...*fleet) error {
	delay, err := r.delayFor(distance, peer.addr)
	if err != nil {
		return err
	}

	var list []contender
	var far string // in the end, the address of Redis
	for _, f := range append(others, peer) {
		if far, err = r.fixedRelay(f.addr, delay); err != nil {
			return err
		}
		if err := f.workers[0].connect(ctx, f.name, far); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
		list = append(list, contender{f.name, f.workers[0].timeNewTokens})
	}

	pings, err := r.pinger(far)
	if err != nil {
		return err
	}
	briefly := func(span time.Duration) (sample, error) { return pings.turn(span / 5) }
	return r.takeTurns(ctx, table, 10, 150*time.Millisecond, append(list, contender{pings.name, briefly})...)
}
