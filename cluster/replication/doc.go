// Package replication copies each revocation from the node that wrote it to all other nodes and clients.
//
// A revocation is a record. Its writer numbers its records 1, 2, 3 and so on, and each replica keeps a version vector,
// which says for each writer up to which number it holds them all. Without its optimizations, the protocol is this:
//
//	when this node has written record n:                          // Replica.handleWritten
//	    append it to the log in memory and to the journal on disk
//	    stream it to every peer                                   // Replica.fillPush
//	    gossip it in a signed datagram                            // Replica.runGossip
//	when record n of a writer arrives, by stream or by gossip:    // Replica.mergeConsecutive
//	    merge it into the store, and journal it
//	    if vector[writer] == n-1: vector[writer] = n
//	when the vector has changed, send it to every peer            // Replica.fillVector
//	when a peer's vector is ahead of ours:                        // Replica.fetchMissingRecords
//	    pull the missing records from its log, or scan its store
//	about once a minute, run anti-entropy with one peer:          // Replica.runComparison
//	    compare Merkle trees, and exchange the records that differ
//
// Merging is commutative, associative and idempotent, so a record may arrive in any order and more than once.
//
// # How one revocation reaches a peer
//
// Suppose that node a writes its record 7, and that node b holds records 1 to 6 of a.
//
// By stream. The two have a session, which is an ordered, reliable connection. Node a sends record 7 on it at once,
// while its own disk is still writing. Node b merges the record and raises its vector to 7. After its fsync, b reports
// 7 as durable, and that report is the acknowledgement. If the session is down, b sees 7 in the vector of a third node,
// and pulls the record from that node's log. If no log has it any more, b copies what it lacks from a peer's store,
// which is called a scan.
//
// By gossip. One lost packet stalls a stream until it is retransmitted. So a millisecond after the write, unless all
// peers have reported the record, node a also broadcasts it in a signed datagram, which other nodes relay. The datagram
// repeats earlier records that some peer has not reported, and so makes up for lost datagrams. Node b verifies the
// signature, and merges the record because it continues b's vector. Gossip only shortens the delay: it leaves out bulk
// records, and a busy node gossips only what its sessions have failed to deliver.
//
// By anti-entropy. If b later loses record 7 to a damaged disk, its vector still says 7, so it never asks for the
// record. But when a and b next compare their Merkle trees, the hashes of one leaf differ, and they exchange the
// records of that leaf. A client compares with its node in the same way, but only receives records.
//
// # Invariants
//
//  1. A version vector never claims records that the replica has not merged. It rises over numbers that arrived without
//     a gap, and at the end of a complete scan to the vector that the scan's server had before the scan began.
//  2. The durable vector covers only records that the host has reported as durable. It rises in the order in which the
//     host received them.
//  3. A record arrives if any connected peer holds it, whatever messages were lost. Vectors show which records are
//     missing, and logs and scans deliver them.
//  4. A datagram acknowledges nothing and answers no probe. It may be lost, repeated, reordered or forged, so a replica
//     merges only signed, whole writes that continue its vector.
//  5. A view of a peer dates from when this replica sent the probe that the peer answered. Only the local clock counts.
//  6. A replica that holds a lease has every record that a majority of the voters has approved.
//  7. Memory is bounded. All peers share one log of LogBytes. Each peer has cursors and vectors, but no queue of
//     records.
//
// # Reading order
//
//  1. testdata/traces: five short, commented runs that show the messages of the cases above.
//  2. types.go, replica.go: the API and the event loop. origin.go and peer.go have the state per writer and session.
//     peer_lists.go keeps the clients apart from the nodes, so that a step costs the same however many follow.
//  3. durable.go, log.go, send.go, receive.go: a write and its way through the stream. wire.go lists the frames.
//  4. gossip_send.go, datagram.go, gossip_receive.go: gossip.
//  5. pull.go, scan.go, scan_serve.go: catching up.
//  6. antientropy.go, antientropy_clients.go: anti-entropy between nodes, and with clients.
//  7. freshness.go, read.go: staleness and quorum reads.
//  8. lease.go, grant.go, confirm.go, approve.go: leases, by which a write that has returned is seen everywhere.
//     term.go chooses their length, by what process.go and lapse.go have observed.
//
// The other files can wait:
//
//   - await.go, pace.go: fsyncs and vectors are batched, unless a write or a peer waits for them.
//   - scan_shared.go: clients that start together share one scan.
//   - topology.go: a small cluster is a full mesh. In a large one each node has a few peers, and pulls relay records.
//   - reissue.go: new dots for joined records, and fencing of cloned nodes.
//   - quota.go, stats.go: limits on each node's writes and claims; counters.
//
// # The host
//
// A [Replica] is a deterministic state machine without goroutines, clock, network or randomness of its own. The program
// around it, called the host, passes each event and the time to [Replica.Step], and carries out the [Outputs].
// [Replica.Fill] writes the next message for a peer. So a test can run a thousand replicas from one seed and get the
// same trace each time.
//
// # Terms
//
//   - A record has [RecordSize] bytes, with a key, an expiry deadline and the id of a definition (a schema that a
//     replica needs before the record). The [Store] decides how two records with one key are joined.
//   - An origin is what the text above calls a writer: one run of one node in one lane, urgent or bulk.
//   - A dot is a record's origin and sequence number. It identifies one exact content.
//   - A probe is a request for a peer's version vector.
//   - A view of a peer is a time at which the peer held nothing that this replica lacks now. Its age is the staleness.
//
// # Concurrency
//
// A Replica is not safe for concurrent use. The host holds a lock around its methods, and never blocks while it holds
// that lock. The zero Replica is not usable: see [New].
package replication
