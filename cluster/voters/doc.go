// Package voters lets the nodes of a cluster agree, by Paxos, on which of them vote. They agree on a configuration: a
// numbered list of node names, each with the incarnation (the random id) of its data directory. A write is
// acknowledged, and a replica counts as fresh, by a majority of exactly one configuration, which its hash identifies.
//
// The package knows names, incarnations, and which node has caught up with which. It knows no records, sockets or
// clocks. A [Machine] is a deterministic state machine: [Machine.Step] takes one [Event] and returns the actions that
// the caller must carry out, in order.
//
// "List" is short for configuration. A node adopts a list when it starts to use it, and follows it from then on. A node
// has caught up with another when it durably holds all records that the other held at some moment: see [CaughtUp].
//
// Read config.go first, then machine.go (events and outputs), changes.go (which change may be proposed when), paxos.go
// (how it is decided) and lineage.go (restored directories). codec.go has the formats.
//
// # Guarantees
//
//   - At most one configuration is ever decided for a number, except after [AcceptLoss]. The voters of a configuration
//     decide its successor by single-decree Paxos. The first configuration is decided by all nodes that are in it.
//   - Successive configurations differ by one change: a name is added or removed, an incarnation is replaced, or the
//     new incarnation starts to vote. Every acceptor checks this.
//   - If a majority has acknowledged a record, every majority of this and every later configuration includes a voter
//     that holds it. This requires that the caller counts quorums with [Machine.Counts] and [Config.Quorum], and that
//     only a minority of the voters is lost at a time.
//   - Proposals are decided while a majority of the voters is connected and caught up, even if all other nodes are
//     dead.
//
// # Keeping records across changes
//
// Let n be the length of a list and W its majority. Records are replicated in no particular order, so it is not enough
// that the majorities of successive lists overlap: after two removals, a list might contain none of the voters that
// acknowledged a record. The invariant is therefore stronger: W voters of the list hold each acknowledged record.
// Silent voters (see [Voter]) count as holders.
//
//   - Add: the new node must have caught up with W voters that have adopted the list to which it is added.
//   - Add and Remove leave the list unsettled: a record may be one holder short. Either it was acknowledged under the
//     old list while the new node caught up, or a holder was removed from a list of odd length. The list settles when W
//     of its voters have each caught up with W of them, which takes one round of probes if no node lags. Only a settled
//     list can be changed. After a removal, the non-silent voters must still be a majority.
//   - A voter whose directory was wiped or repaired has a new incarnation. That incarnation is first recorded as
//     silent, and from then on no node counts the acknowledgements of the old one. The voter then catches up with n-W+1
//     voters that have recorded the new incarnation, and votes again. Both steps need no operator. A silent voter is
//     still a Paxos acceptor, because it has forgotten no promise of its current incarnation.
//   - Evidence of catching up belongs to one configuration. A voter that has adopted it gives no more acknowledgements
//     under an older one.
//
// Recording an incarnation takes W other voters. A list that has lost its majority, such as a list of two that has lost
// one, can continue only by [AcceptLoss]. That is an operator's override, not a consensus decision. It increments
// [Config].Losses, so that the new list outranks everything that the lost voters may still decide.
//
// # Unrelated lists and restored directories
//
// Numbers order only the lists of one cluster. A list that shares no incarnation with a node's own list may belong to
// another cluster: for example, a node that was down while all others were lost still knows the old list. A node adopts
// such a list only while a majority of that list follows it, and no majority follows the node's own. So a stray node
// cannot take away any other node's vote. The rule leaves no node behind, because a list that a majority follows can
// have only one later list, its direct successor.
//
// A node whose directory was restored or repaired (see [Open]) does not act as a voter of the list on its disk. It
// learns the current list from the others. If there is none, and [Bootstrap] allows it, the node starts a list with
// only itself that outranks the old one, and adds the former voters when they have caught up. A node that started a
// list alone gives it up for a larger list that a majority follows.
//
// # Trust
//
// The transport authenticates peers, and their messages are trusted once size and form have been checked. A node takes
// over an adopted configuration from any peer, even one that is not a voter. Two different lists with the same number
// are a conflict, and a node that is in both stops voting.
//
// # The caller's duties
//
// [Persist] must be durable before the caller carries out any later output. Each acknowledgement and each freshness
// answer carries [Machine.Hash] and the incarnation, and is given only while [Machine.Votes] returns true. [CaughtUp]
// is reported only for durable records. A directory needs a new incarnation if its state cannot be read, or if it was
// restored from a backup.
//
// [Bootstrap] is for a new cluster. Nodes that have lost all their directories and bootstrap again form another
// cluster. If a node loses its directory after some have accepted the first list, that list cannot be completed, and
// the nodes must start over with empty directories.
//
// # Concurrency
//
// A Machine is not safe for concurrent use, and starts no goroutine. The zero Machine is not usable. A [Config] is
// immutable. Its zero value means that there is no configuration yet, and that no node votes.
package voters
