// Package replication makes all replicas of a set of records converge. It is a deterministic state machine without
// goroutines, clock, network or randomness of its own. The program around it, called the host, passes each event and
// the time to [Replica.Step] and carries out the result. [Replica.Fill] writes the next message for a peer. So a test
// can run a thousand replicas from one seed and get the same trace each time.
//
// To see the protocol at work, read the five traces in testdata/traces.
//
// # Terms
//
//   - A record has [RecordSize] bytes, with a key, an expiry deadline and the id of a definition (a schema that a
//     replica needs before the record). The [Store] decides how two records with one key are joined.
//   - An origin is one run of one node in one lane, urgent or bulk. It numbers its records 1, 2, 3 and so on.
//   - A dot is a record's origin and sequence number. It identifies one exact content.
//   - A version vector, or vector, says for each origin up to which number a replica holds every record.
//   - A view of a peer is a time at which the peer held nothing that this replica lacks now. Its age is the staleness.
//
// # Guarantees
//
//   - A version vector never claims records that the replica does not hold. It rises over numbers that arrived without
//     a gap, and at the end of a complete scan to the vector that the scan's server had before the scan began.
//   - The durable vector covers only records that the host has reported as durable. It rises in the order in which the
//     host received them.
//   - A record arrives if any connected peer holds it, whatever messages were lost. Vectors show which records are
//     missing, and logs and scans deliver them.
//   - A view of a peer dates from when this replica sent the probe that the peer answered. Only the local clock counts.
//   - Memory is bounded. All peers share one log of LogBytes. Each peer has cursors and vectors, but no queue of
//     records.
//
// # How records travel
//
//   - Push (send.go, receive.go, log.go): a node sends the records of its own origins to every peer as they are
//     written. They come from the in-memory log, in which each peer has a cursor.
//   - Gossip (datagram.go, gossip_send.go, gossip_receive.go): a node also hands its urgent records to the host as
//     signed datagrams, which may be lost, repeated, reordered or forged. A receiver merges only whole writes that
//     continue its vector. A datagram answers no probe and acknowledges nothing, so it makes no replica fresh.
//   - Pull (pull.go): if a peer's vector shows records that this replica lacks, and their writer does not send them,
//     the replica requests them from that peer. A client is pushed everything, so it first makes sure that they are
//     not merely slow.
//   - Scan (scan.go, scan_serve.go, scan_shared.go): records that no log has any more are copied from a peer's store in
//     key order, without those that the requester's vector covers. Several peers can serve parts of the key space. The
//     vector rises when all parts have arrived. An empty client that needs a scan is pushed nothing until then.
//   - Anti-entropy (antientropy.go, antientropy_clients.go): two replicas compare Merkle trees of the records that both
//     vectors cover, or of all records if the vectors have long been equal, and exchange the records that differ. This
//     repairs damage that vectors cannot show. A client compares with its node at the start of each session, and in
//     rounds that the node runs for all its clients at once.
//
// Records are sent at once. Vectors and fsyncs are batched unless a peer or a write waits for them: see [Await]
// (await.go) and [SetMembers] (pace.go).
//
// The host chooses the peers with which it has sessions (topology.go). A small cluster is a full mesh. In a large one
// each node has a few peers, and pulls relay the records.
//
// # Other files
//
//   - replica.go, types.go, peer.go, origin.go, stats.go: the state machine, its API and its state.
//   - durable.go: journal writes and the durable vector.
//   - freshness.go, read.go: staleness and quorum reads.
//   - reissue.go: new dots for joined records, and fencing of cloned nodes.
//   - quota.go: limits on each node's writes and claims.
//   - wire.go: the wire format.
//
// # Concurrency
//
// A Replica is not safe for concurrent use. The host holds a lock around its methods, and never blocks while it holds
// that lock. The zero Replica is not usable: see [New].
package replication
