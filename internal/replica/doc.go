// Package replica keeps a live copy of a cluster's revocations in memory, and checks tokens against it. Package client
// and the sidecar are built on it.
//
// A check reads one immutable snapshot, whose phase says where the answer comes from:
//
//	empty   -a node has sent key and policy->   loading   checks wait, or in an outage are Unknown
//	loading -the copy takes over 100 ms->       remote    checks ask a node
//	loading -caught up->                        local     checks read memory
//	remote  -caught up, and a fresh read->      local
//
// A mirror is a table with the session that fills it. A [Replica] is one mirror, and during a long first sync a second
// one, the remote fallback. Package follow decides which node a mirror follows.
//
// # Files
//
//	replica.go, config.go     Open and Close
//	snapshot.go               the phases
//	check.go, consistency.go  checks; with consistency tokens, and fresh reads
//	lease.go                  checks without a lease, and its release
//	behind.go                 checks at a node, while the table catches up
//	start.go, fallback.go     checks before the first sync has ended
//	filter*.go, lookup.go     the filter: lookups for its hits, and its replacement
//	mirror.go, bootstrap.go   the replication state machine, and its first contact with a node
//	link.go, session.go       the actions of package follow, and the stream from one node
//	keys.go, policy.go        what the cluster may change beside its records
//	tick.go                   time, and periodic work
//	write.go                  calls to the nodes, and the wait until a write has arrived here
//	watch.go, report.go       callbacks on revocations; statistics of tokens for the nodes
//	table.go, host.go         what a sidecar needs; what a verifier with a cache needs
//	status*.go                Status and the log
//
// # Goroutines
//
// [Open] starts them, and [Replica.Close] waits for them. None may block while it holds mirror.mu, as do the methods
// whose names end in Locked. Each mirror has:
//
//   - tick, which runs the timers of both state machines ten times a second, or once while no checks come;
//   - sweep, which evicts expired records;
//   - while it catches up, one for each call to a node that checks share, and for each token of a CheckBatch;
//   - renewPolicy, which first builds the table if Open has reached no node;
//   - a reader and a writer for its session, and one for each probe and DNS lookup of a health check;
//   - with TLS, one that closes the connections to nodes whose CA has been removed.
//
// A Replica also has refreshFilter or runFallback, reporter.run, and watch.run with up to 16 goroutines for callbacks.
// The table can start a garbage collection in a goroutine, when much of its memory has been replaced.
package replica
