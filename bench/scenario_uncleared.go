package main

import (
	"bytes"
	"context"
	"fmt"
	"time"
)

// uncleared is a kind of good token for which the filter works in vain.
type uncleared struct {
	name    string
	warmUp  time.Duration
	payload func(login) []byte
}

var (
	// The last claim differs, so that a search reads the whole token with each stencil. A library needs 8 s to fill its
	// table of stencils.
	newLayouts = uncleared{"a new layout each", 9 * time.Second, func(l login) []byte {
		return fmt.Appendf(bytes.TrimSuffix(l.payload(), []byte("}")), `,"%s":true}`, l[tokenShape])
	}}
	// They fit a stencil, and all their hashes are computed.
	futureTokens = uncleared{"dated in the future", 2 * time.Second, func(l login) []byte {
		return l.payloadAt(time.Now().Add(30 * time.Second))
	}}
	unclearedKinds = []uncleared{newLayouts, futureTokens}
)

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

// measureUncleared shows what the filter costs where it gains nothing.
func measureUncleared(ctx context.Context, r *rig) error {
	fleets, err := r.startFleetServers(ctx, redisName, noFilterName, revokdName)
	if err != nil {
		return err
	}

	return r.forEachLibrary(func(r *rig, l library) error {
		if err := l.startFleets(ctx, r, 1, fleets...); err != nil {
			return err
		}
		if err := l.growHeaps(r, fleets...); err != nil {
			return err
		}
		for _, u := range unclearedKinds {
			run := tokensFrom(u.logins, l.inFlight)
			if err := r.compareTokens(ctx, l.unclearedTable(u), run, u.warmUp, fleets[0], fleets[1:]...); err != nil {
				return err
			}
		}
		return nil
	})
}
