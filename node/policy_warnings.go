package node

import (
	"strings"
)

// LifetimeWarnings describes the effects of the token lifetimes that an operator may not expect. For revokd's own
// packages only.
func (n *Node) LifetimeWarnings() []string {
	return append(n.tokenStats.all.CutShort(n.Policy(), n.Now()), n.longRecordWarnings()...)
}

// longRecordWarnings returns the warnings that concern long-lived records. Such records keep the origins of many past
// runs alive, and lifetimes above 400 days can revive revoked tokens or need an upgrade of other nodes.
func (n *Node) longRecordWarnings() []string {
	list := n.replicator.originWarnings()
	if !n.table.Long() {
		return list
	}
	list = append(list, n.Policy().Revivals(n.Now())...)
	if nodes, replicas := n.earlierReleases(); len(nodes)+len(replicas) > 0 {
		list = append(list, "lifetimes above 400 days need release 0.5, so revocations fail and older replicas "+
			"stop answering: upgrade "+strings.Join(append(nodes, replicas...), ", "))
	}
	return list
}

// logLongRecordWarnings logs the warnings of longRecordWarnings as one text, unless that equals last. It returns the
// text, for the next call.
func (n *Node) logLongRecordWarnings(last string) string {
	text := strings.Join(n.longRecordWarnings(), "; ")
	if text != last && text != "" {
		n.log.Warn(text)
	}
	return text
}
