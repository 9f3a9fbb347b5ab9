package node

import (
	"errors"

	"github.com/revokd/revokd/internal/notready"
	"github.com/revokd/revokd/internal/settings"
)

// Obstacles returns the reasons why logouts fail although the node may be ready. The keys are always "full", "clock",
// "quorum" and "claims". Each value is a message with the remedy, or "" if there is no such problem. The messages
// reveal no more than [Node.Ready] does, because the readiness endpoint is unauthenticated.
// For revokd's own packages only.
func (n *Node) Obstacles() map[string]string {
	found := map[string]string{"full": "", "clock": "", "quorum": "", "claims": ""}
	if !n.caughtUp.Load() { // Ready says why
		return found
	}

	if err := n.gate.Full(); err != nil {
		found["full"] = "the " + err.Error() + ". An admin can still block users"
	}
	if errors.Is(n.checkWritable(), ErrClock) || !n.canDateCutoffs(n.tick()) {
		found["clock"] = "the wall clock has jumped, or has not agreed with those of the other nodes: check NTP"
	}

	// There is no quorum if the node has not synced with a majority for longer than a write would wait. Even a healthy
	// node syncs only every ProbeEvery, so the limit allows for that.
	if f := n.freshness.Load(); n.members != nil && f != nil &&
		f.Age(n.elapsedClock.Mono(), false) > n.cfg.AckTimeout+2*n.cfg.ProbeEvery {
		found["quorum"] = "there is no quorum: start the voters that revokd members shows as down, " +
			"or run revokd voters accept-loss if they are lost"
		// Do not suggest accept-loss for a voter that still gossips: it is not lost, and giving it up would split the
		// cluster. Nor does accept-loss help before there are voters.
		if why := n.members.whyUnavailable(); why.Code == notready.NoStream || n.Voters().Config.IsZero() {
			found["quorum"] = "there is no quorum: " + why.Message
		}
	}

	// roles lists the settings in which nodes disagree on the claim that names the user, the session and so on.
	if list := n.members.peerDifferences().claimNameDifferences(); len(list) > 0 {
		found["claims"] = "some nodes log out by the wrong claim: give all the same " + settings.Names(list)
	}
	return found
}
