package node

import (
	"strings"

	"github.com/revokd/revokd/internal/shared/health"
)

// These released methods each show a part of the conditions as text.

// Warnings describes risks that do not affect readiness: too few voters, a quorum that one more failure would lose,
// many restarts, and settings that differ from those of the data or of a peer. The messages name no node and no value,
// because the readiness endpoint is unauthenticated.
func (n *Node) Warnings() []string {
	return n.health.List().Of(health.OneVoter, health.TwoVoters, health.QuorumAtRisk, health.ManyRestarts,
		health.SettingsChanged, health.SettingsDiffer).Lines()
}

// Obstacles returns the reasons why logouts fail although the node may be ready. The keys are always "full", "clock",
// "quorum" and "claims". Each value is a message with the remedy, or "" if there is no such problem.
//
// Deprecated: The conditions of the Status call have these and all other problems.
func (n *Node) Obstacles() map[string]string {
	found := map[string]string{"full": "", "clock": "", "quorum": "", "claims": ""}
	for _, c := range health.Gather(n.logoutConditions) {
		found[c.Cause] = strings.TrimPrefix(c.Line(c.Public), health.LogoutsFail)
	}
	return found
}

// LifetimeWarnings describes the effects of the token lifetimes that an operator may not expect.
//
// Deprecated: The conditions of the Status call have these and all other problems.
func (n *Node) LifetimeWarnings() (texts []string) {
	for _, c := range health.Gather(n.lifetimeConditions, n.replicator.originConditions) {
		texts = append(texts, c.Line(c.Private()))
	}
	return texts
}

// Differences describes each setting that differs from the data or from a peer, with both values unless they are keys.
//
// Deprecated: The conditions of the Status call have these and all other problems.
func (n *Node) Differences() (texts []string) {
	for _, c := range health.Gather(n.settingsConditions) {
		texts = append(texts, c.Detail)
	}
	return texts
}
