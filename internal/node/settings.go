package node

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/settings"
)

// This file notices if the settings that decide verdicts differ from those of the data or of the peers. Most
// differences only cause warnings, so that a cluster can be changed one node at a time. The exceptions concern the
// claims that name user, session, client and tenant, because a logout under the wrong name revokes nobody:
//
//   - A node does not start if a claim name that its data was written with is left out of its settings.
//   - Nodes with different names form no first list of voters.
//   - A node that is new to its cluster (a newcomer) is not ready, and takes no writes, while no voter has its names.

const (
	// compareSettingsInterval is how often the settings are compared, and a peer that differs is asked again.
	compareSettingsInterval = 5 * time.Second
	// settingChangeWarningDuration is how long a node warns that it has started with other settings than its data had.
	settingChangeWarningDuration = 24 * time.Hour
)

// Digests returns keyed hashes of this node's issuers and signing keys, by which nodes compare these settings without
// revealing them. It returns nil without Config.Digests. Whoever also has the fingerprint key can use the hashes to
// test guesses of a secret.
func (n *Node) Digests() map[string]string {
	if n.cfg.Digests == nil {
		return nil
	}
	key := n.Secret("revokd settings")
	return n.cfg.Digests(key[:])
}

// isClaimNameDifference reports whether d concerns the name of the claim for the user, session, client or tenant.
func isClaimNameDifference(d settings.Difference) bool { return d.Role }

// isOmittedClaimName reports whether d concerns the name of the claim for the user, session, client or tenant, and this
// node's settings leave that name out.
func isOmittedClaimName(d settings.Difference) bool { return d.Role && d.Unset }

// refuseOmittedClaimName returns an error if the settings leave out a claim name that the stored data was written with.
// list has the differences between the two.
func refuseOmittedClaimName(list []settings.Difference) error {
	i := slices.IndexFunc(list, isOmittedClaimName)
	if i < 0 {
		return nil
	}
	d := list[i]
	return fmt.Errorf("%s, so logouts could revoke nobody. Set %s to %s again, or to %s if you mean to change it. "+
		"In a cluster, use the name that the other nodes have",
		d.Text("in the data"), d.Setting, d.Theirs, d.Ours)
}

// compareWithStoredSettings compares the configured settings with those that the journal was written with; stored is
// the journal's policy. It keeps the differences, and returns an error if a claim name was left out. It runs once, at
// the start.
func (n *Node) compareWithStoredSettings(configured revocation.Policy, stored *revocation.Policy) error {
	if err := n.checkLifetimesInStats(configured, stored); err != nil {
		return err
	}
	if _, newcomer := n.journal.Get(metaNewcomer); newcomer || n.cfg.Digests == nil {
		return nil // a newcomer has only copied the records of others
	}

	before := settings.Set{Policy: *stored}
	if b, ok := n.journal.Get(metaDigests); ok {
		if err := json.Unmarshal(b, &before.Digests); err != nil {
			return fmt.Errorf("the digests of the settings in the journal: %w", err)
		}
	}

	list := settings.Compare(settings.Set{Policy: configured, Digests: n.Digests()}, before)
	// If no record was ever written, only a claim name that was left out deserves a warning.
	if _, blank := n.journal.Get(metaNeverUsed); blank {
		list = slices.DeleteFunc(list, func(d settings.Difference) bool { return !isOmittedClaimName(d) })
	} else if err := refuseOmittedClaimName(list); err != nil {
		return err
	}

	n.changedSettings.Store(&list)
	return nil
}

// checkLifetimesInStats returns an error if the configured policy would refuse tokens that the node has accepted under
// the stored one. The operator should learn that at the start, and not from the users.
func (n *Node) checkLifetimesInStats(configured revocation.Policy, stored *revocation.Policy) error {
	stats := revocation.NewTokenStats()
	b, _ := n.getLargeValue(metaTokenStats)
	stats.Unmarshal(b)
	return cmp.Or(configured.Validate(), stats.NewlyRefused(stored, &configured))
}

// checkReloadedClaimNames returns an error if a reloaded policy leaves out a claim name that is in use, as
// compareWithStoredSettings does at the start. next must not be validated yet, because validation fills in the default
// names.
func (n *Node) checkReloadedClaimNames(next revocation.Policy) error {
	if n.cfg.Digests == nil || n.isUnused() {
		return nil
	}
	return refuseOmittedClaimName(settings.Compare(settings.Set{Policy: next}, settings.Set{Policy: *n.Policy()}))
}

// unstoredDigests returns the encoded [Node.Digests], or nil if the journal already has them or there are none.
func (n *Node) unstoredDigests() []byte {
	if n.cfg.Digests == nil {
		return nil
	}
	b, _ := json.Marshal(n.Digests()) // cannot fail for a map of strings
	if stored, _ := n.journal.Get(metaDigests); bytes.Equal(b, stored) {
		return nil
	}
	return b
}

// recentSettingChanges returns how the settings differed from those of the stored data when the node started. After
// settingChangeWarningDuration it returns nil.
func (n *Node) recentSettingChanges() []settings.Difference {
	if list := n.changedSettings.Load(); list != nil && n.cfg.Clock.Mono()-n.startedAt < settingChangeWarningDuration {
		return *list
	}
	return nil
}

// differencesByPeer maps the name of each connected peer that has sent its settings to how they differ from this
// node's. A published map is never modified.
type differencesByPeer map[string][]settings.Difference

// peerDifferences returns the result of the last comparison with the peers. m may be nil.
func (m *membership) peerDifferences() differencesByPeer {
	if m == nil {
		return nil
	}
	return *m.differences.Load()
}

// compareSettings compares this node's settings with the latest ones of its peers, and returns the result.
func (m *membership) compareSettings(peers map[string]*settings.Set) differencesByPeer {
	if m.n.cfg.Digests == nil {
		return nil
	}
	ours := settings.Set{Policy: *m.n.Policy(), Digests: m.n.Digests()}
	all := differencesByPeer{}
	for name, theirs := range peers {
		all[name] = settings.Compare(ours, *theirs)
	}
	return all
}

// sameClaimNamesAs reports whether all these nodes are known to use the same claims for the user, session, client and
// tenant as this one. It is true if this node does not compare settings.
func (m *membership) sameClaimNamesAs(nodes []voters.Voter) bool {
	if m.cfg.Policy == nil || m.n.cfg.Digests == nil {
		return true
	}
	all := m.peerDifferences()
	return !slices.ContainsFunc(nodes, func(v voters.Voter) bool {
		list, heard := all[v.Name]
		return v.Name != m.n.cfg.Name && (!heard || slices.ContainsFunc(list, isClaimNameDifference))
	})
}

// flatten returns the differences of all peers, in the order of their names.
func (all differencesByPeer) flatten() (list []settings.Difference) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		list = append(list, all[name]...)
	}
	return list
}

// claimNameDifferences returns the differences in the names of the claims for the user, session, client and tenant.
func (all differencesByPeer) claimNameDifferences() []settings.Difference {
	return slices.DeleteFunc(all.flatten(), func(d settings.Difference) bool { return !d.Role })
}

// haveOtherClaimNames reports whether there are claimNameDifferences. It is cheap enough for every write.
func (all differencesByPeer) haveOtherClaimNames() bool {
	for _, list := range all {
		if slices.ContainsFunc(list, isClaimNameDifference) {
			return true
		}
	}
	return false
}

// compareClaimNamesWithVoters returns how the claim names differ from those of the connected voters. agreed is true if
// one of them has the same names, or if this node is the only voter.
func (m *membership) compareClaimNamesWithVoters() (list []settings.Difference, agreed bool) {
	all := m.peerDifferences()
	config := m.status.Load().Config
	ofVoters := differencesByPeer{}
	for _, v := range config.Voters {
		theirs, heard := all[v.Name]
		if heard && !slices.ContainsFunc(theirs, isClaimNameDifference) ||
			v.Name == m.n.cfg.Name && len(config.Voters) == 1 {
			return nil, true
		}
		ofVoters[v.Name] = theirs
	}
	return ofVoters.claimNameDifferences(), false
}

// newcomerBlockReason says why this node must not serve yet, if it is new to its cluster and no voter has the same
// claim names. Otherwise it returns "". m may be nil.
func (m *membership) newcomerBlockReason() string {
	if m == nil || !m.newcomer.Load() {
		return ""
	}
	if list, _ := m.compareClaimNamesWithVoters(); len(list) > 0 {
		return "this new node has other claim names than the voters: " + settings.Names(list)
	}

	// Losing the connection to the voters must not lift the block: the node counts as fresh for a while longer, and
	// would take logouts.
	if _, flagged := m.n.journal.Get(metaNewcomer); flagged && !m.status.Load().Config.IsZero() {
		return "this new node has other claim names than the voters had, and has not met one with its own since"
	}
	return ""
}

// initNewcomer finds out whether this node is new to its cluster, and so must have the claim names of a voter. A node
// without a journal never counts as new: it would do so at every start, and its claim names could never be changed.
func (m *membership) initNewcomer() {
	if j := m.n.journal; j != nil && m.n.cfg.Digests != nil {
		_, flagged := j.Get(metaNewcomer)
		_, member := j.Get(metaVoters)
		m.newcomer.Store(flagged || !member && m.n.neverUsed.Load())
	}
}

// updateNewcomer ends the newcomer state once a voter has the same claim names. Until then a difference is recorded in
// the journal, so that a restart does not make the node count as an established one. The next call retries a failed
// write.
func (m *membership) updateNewcomer(ctx context.Context) {
	if !m.newcomer.Load() {
		return
	}

	_, agreed := m.compareClaimNamesWithVoters()
	_, flagged := m.n.journal.Get(metaNewcomer)
	b := new(journal.Batch)
	switch {
	case agreed && flagged:
		b.Put(metaNewcomer, nil)
	case !agreed && !flagged && m.peerDifferences().haveOtherClaimNames():
		b.Put(metaNewcomer, []byte{1})
	}
	if len(b.Meta) > 0 && m.n.journal.Append(ctx, b) != nil {
		return
	}

	if len(b.Meta) > 0 && !agreed {
		m.n.log.Warn("this node is new, and is not ready until a voter has the same claim names")
	}
	m.newcomer.Store(!agreed)
}

// settingsConditions reports each setting that differs from that of the stored data or of a peer.
func (n *Node) settingsConditions(l *health.List) {
	changes := n.recentSettingChanges()
	changed := health.SettingsChanged.New(settings.Names(changes))
	for _, d := range changes {
		l.Add(changed.Detailed(d.Text("in the data of the last run")))
	}

	all := n.members.peerDifferences()
	differ := health.SettingsDiffer.New(settings.Names(all.flatten()))
	for _, name := range slices.Sorted(maps.Keys(all)) {
		for _, d := range all[name] {
			l.Add(differ.Detailed(d.Text("on " + name)))
		}
	}
}
