// Package replication brings every replica of a set of records to the same content. It is a state machine without goroutines, clock, network or randomness of
// its own. [Replica.Step] takes an event with the time, and returns what the host must do. [Replica.Fill] writes the next message for a peer. Therefore a test
// can run a thousand replicas from one seed, and gets the same trace each time.
//
// # What it knows
//
// The package knows records of [RecordSize] bytes. A record has a key, a deadline and the id of a definition. The [Store] decides how two records join.
//
// An origin is one run of one node in one lane. It numbers its records 1, 2, 3 and so on, without gaps. The origin and the number of a record form its dot,
// which stands for one exact content. A vector tells, for each origin, up to which number a replica holds everything.
//
// # What it promises
//
//   - A vector never claims records that the replica does not hold. It rises over numbers that arrived without a gap. It also rises at the end of a complete
//     scan, to what the server of the scan held before the scan began.
//   - The durable vector covers only what the host has reported as durable. It rises in the order in which the host received the records.
//   - A record arrives if any connected peer holds it, whatever was lost on the way. Vectors show what is missing, and logs and scans bring it.
//   - A view of a peer is as old as the question that the peer answered with its vector. Only the clock of this replica counts.
//   - Memory is bounded. All peers share one log of LogBytes. Each peer has cursors and vectors, but no queue of records.
//
// # How records travel
//
//   - Push: a node sends the records of its own origins to every peer as they are written. They come from the log, in which each peer has a cursor.
//   - Pull: a replica may see in a peer's vector that it lacks records. If the node of their origin does not send them, the replica asks that peer.
//   - Scan: records that no log has any more come from the store, in the order of keys. The server leaves out what the vector of the asking replica covers.
//     Several peers can serve parts of the key space. The vector rises when all parts have arrived.
//   - Comparison: two replicas compare sums over the records that both vectors cover. If the vectors have been equal for long, the sums cover all records. The
//     replicas exchange the records that differ, because vectors cannot show such differences. A client compares with its node at the start of each session, and
//     in rounds that the node makes for all its clients at once.
//
// Records leave at once. Vectors and syncs hurry only for whoever waits: see [Await] and [SetMembers].
//
// The host chooses the peers with which it has sessions. In a small cluster these are all nodes. In a large cluster they are a few, and pulls relay the
// records.
//
// # Concurrency
//
// Only one goroutine at a time may use a Replica. The host holds a lock around its methods, and never waits while it holds that lock. The zero Replica is not
// usable: see [New].
package replication
