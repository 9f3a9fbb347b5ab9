package node

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/internal/settings"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// This file notices if the settings that decide verdicts differ from those of the data or of the peers. Most
// differences only cause warnings, so that a cluster can be changed one node at a time. The exceptions concern the
// claims that name user, session, client and tenant, because a logout under the wrong name revokes nobody:
//
//   - A node does not start if a name that its data was written with is simply missing.
//   - Nodes with different names form no first list of voters.
//   - A new node is not ready, and takes no writes, while no voter has its names.

const (
	compareEvery = 5 * time.Second // also how often a peer that differs is asked again
	changeShown  = 24 * time.Hour  // how long a node warns that it has started with other settings than its data had
)

// Digests returns the keyed digests of this node's issuers and keys, or nil without Config.Digests. Whoever also has
// the fingerprint key can test guesses of a secret with them. For revokd's own packages only.
func (n *Node) Digests() map[string]string {
	if n.cfg.Digests == nil {
		return nil
	}
	key := n.Secret("revokd settings")
	return n.cfg.Digests(key[:])
}

func isRole(d settings.Difference) bool { return d.Role }

func isDropped(d settings.Difference) bool { return d.Role && d.Unset }

// refuseDropped returns an error if one of the differences from the data is a claim name that was left out.
func refuseDropped(list []settings.Difference) error {
	i := slices.IndexFunc(list, isDropped)
	if i < 0 {
		return nil
	}
	d := list[i]
	return fmt.Errorf("%s, so logouts could revoke nobody. Set %s to %s again, or to %s if you mean to change it. "+
		"In a cluster, use the name that the other nodes have",
		d.Text("in the data"), d.Setting, d.Theirs, d.Ours)
}

// compareWithData compares the settings with those in the journal, whose policy is stored. It runs once, at the start.
func (n *Node) compareWithData(given revocation.Policy, stored *revocation.Policy) error {
	if _, newcomer := n.journal.Get(metaNewcomer); newcomer || n.cfg.Digests == nil {
		return nil // a newcomer has only copied the records of others
	}
	before := settings.Set{Policy: *stored}
	if b, ok := n.journal.Get(metaDigests); ok {
		if err := json.Unmarshal(b, &before.Digests); err != nil {
			return fmt.Errorf("the digests of the settings in the journal: %w", err)
		}
	}
	list := settings.Compare(settings.Set{Policy: given, Digests: n.Digests()}, before)
	if _, blank := n.journal.Get(metaBlank); blank { // nothing was written, so only a forgotten name is worth a word
		list = slices.DeleteFunc(list, func(d settings.Difference) bool { return !isDropped(d) })
	} else if err := refuseDropped(list); err != nil {
		return err
	}
	for _, d := range list {
		n.log.Warn("a setting has changed since the last run", "difference", d.Text("in the data"))
	}
	n.changed.Store(&list)
	return nil
}

// checkReload is compareWithData for a new policy, which must not be validated yet.
func (n *Node) checkReload(next revocation.Policy) error {
	if n.cfg.Digests == nil || n.Unused() {
		return nil
	}
	return refuseDropped(settings.Compare(settings.Set{Policy: next}, settings.Set{Policy: *n.Policy()}))
}

// unstoredDigests returns the encoded digests, or nil if the journal has them.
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

// changedAtStart returns the differences from the data that are still worth a warning.
func (n *Node) changedAtStart() []settings.Difference {
	if list := n.changed.Load(); list != nil && n.cfg.Clock.Mono()-n.started < changeShown {
		return *list
	}
	return nil
}

// differences has an entry for each connected peer that has sent its settings. It is immutable.
type differences map[string][]settings.Difference

// peerDifferences returns the result of the last comparison with the peers. m may be nil.
func (m *membership) peerDifferences() differences {
	if m == nil {
		return nil
	}
	return *m.differences.Load()
}

// compareSettings compares this node's settings with the latest ones of its peers, and returns the result.
func (m *membership) compareSettings(peers map[string]*settings.Set) differences {
	if m.n.cfg.Digests == nil {
		return nil
	}
	ours := settings.Set{Policy: *m.n.Policy(), Digests: m.n.Digests()}
	all := differences{}
	for name, theirs := range peers {
		all[name] = settings.Compare(ours, *theirs)
	}
	return all
}

// publishDifferences puts the result of a comparison in force, and logs what is new in it.
func (m *membership) publishDifferences(all differences) {
	before := *m.differences.Swap(&all)
	for name, list := range all {
		for _, d := range list {
			if !slices.Contains(before[name], d) {
				m.n.log.Warn("a setting differs between the nodes", "difference", d.Text("on "+name))
			}
		}
		if len(list) == 0 && len(before[name]) > 0 {
			m.n.log.Info("the settings agree again", "node", name)
		}
	}
}

// agreesWith reports whether all these nodes are known to have the same claim names as this one.
func (m *membership) agreesWith(nodes []voters.Voter) bool {
	if m.cfg.Policy == nil || m.n.cfg.Digests == nil {
		return true
	}
	all := m.peerDifferences()
	return !slices.ContainsFunc(nodes, func(v voters.Voter) bool {
		list, heard := all[v.Name]
		return v.Name != m.n.cfg.Name && (!heard || slices.ContainsFunc(list, isRole))
	})
}

// list returns the differences of all peers, in the order of their names.
func (all differences) list() (list []settings.Difference) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		list = append(list, all[name]...)
	}
	return list
}

// roles returns the differences in claim names.
func (all differences) roles() []settings.Difference {
	return slices.DeleteFunc(all.list(), func(d settings.Difference) bool { return !d.Role })
}

// againstVoters returns how the claim names differ from those of the connected voters. agreed is true if one of them
// has the same names, or if this node is the only voter.
func (m *membership) againstVoters() (list []settings.Difference, agreed bool) {
	all, config, of := m.peerDifferences(), m.status.Load().Config, differences{}
	for _, v := range config.Voters {
		theirs, heard := all[v.Name]
		if heard && !slices.ContainsFunc(theirs, isRole) || v.Name == m.n.cfg.Name && len(config.Voters) == 1 {
			return nil, true
		}
		of[v.Name] = theirs
	}
	return of.roles(), false
}

// heldBack returns the reason why this node, if it is new, must not serve yet, or "". m may be nil.
func (m *membership) heldBack() string {
	if m == nil || !m.newcomer.Load() {
		return ""
	}
	if list, _ := m.againstVoters(); len(list) > 0 {
		return "this new node has other claim names than the voters: " + settings.Names(list)
	}
	// A lost connection must not release the node: its view stays fresh for a while, and it would take logouts.
	if _, marked := m.n.journal.Get(metaNewcomer); marked && !m.status.Load().Config.IsZero() {
		return "this new node has other claim names than the voters had, and has not met one with its own since"
	}
	return ""
}

// beginNewcomer finds out whether this node is new to its cluster. A node without a journal never counts as new,
// because it would at each start, and its claim names could not be changed.
func (m *membership) beginNewcomer() {
	if j := m.n.journal; j != nil && m.n.cfg.Digests != nil {
		_, marked := j.Get(metaNewcomer)
		_, member := j.Get(metaVoters)
		m.newcomer.Store(marked || !member && m.n.blank.Load())
	}
}

// settleNewcomer ends the state of a newcomer once a voter agrees with it. Until then a difference is noted in the
// journal, so that a restart does not make the node count as an established one. The next call retries a failed write.
func (m *membership) settleNewcomer(ctx context.Context) {
	if !m.newcomer.Load() {
		return
	}
	_, agreed := m.againstVoters()
	_, marked := m.n.journal.Get(metaNewcomer)
	b := new(journal.Batch)
	switch {
	case agreed && marked:
		b.Put(metaNewcomer, nil)
	case !agreed && !marked && len(m.peerDifferences().roles()) > 0:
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

// settingsWarnings names the settings that differ, without values and names of nodes.
func (n *Node) settingsWarnings() (warnings []string) {
	if list := n.changedAtStart(); len(list) > 0 {
		warnings = append(warnings, "settings differ from those that the data was written with: "+settings.Names(list))
	}
	if list := n.members.peerDifferences().list(); len(list) > 0 {
		warnings = append(warnings, "settings differ between the nodes: "+settings.Names(list))
	}
	return warnings
}

// Differences describes each setting that differs from the data or from a peer, with both values unless they are keys.
// For revokd's own packages only.
func (n *Node) Differences() (texts []string) {
	for _, d := range n.changedAtStart() {
		texts = append(texts, d.Text("in the data of the last run"))
	}
	all := n.members.peerDifferences()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		for _, d := range all[name] {
			texts = append(texts, d.Text("on "+name))
		}
	}
	return texts
}
