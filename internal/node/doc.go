// Package node combines the table of revocations, the clock and the journal into a running node. It starts their
// goroutines, and defines the steps that a write takes before it is acknowledged.
//
//	n, err := node.New(node.Config{Name: "n1", Dir: "data", Key: key})
//	go n.Run(ctx) // reads the journal; until then a check never answers Active
//	results, receipt, err := n.Write(ctx, []revocation.Request{{Match: match}}, node.WriteOptions{})
//	verdict := n.Check(claims)
//
// # Files
//
// The node's life cycle is in node.go, its settings in config.go, and the limit of its records in limit.go. The other
// files are grouped by job:
//
//	checks       check.go, check_after.go (consistency tokens), check_quorum.go (quorum reads),
//	             check_summary.go (cached tokens), query.go (other reads of the table),
//	             check_ways.go (how applications check)
//	writes       write.go (the steps), write_plan.go, write_commit.go (sequence numbers, merge, fsync),
//	             write_ack.go (quorum), write_options.go, write_result.go, write_buffers.go, write_progress.go and
//	             write_idempotency.go (retries), write_dryrun.go and write_sandbox.go (dry runs),
//	             write_safeguards.go (warnings), token_stats.go (what tokens look like)
//	rotation     refresh.go (refresh tokens)
//	disk         journal.go, journal_meta.go, journal_replay.go (startup), journal_records.go (batches),
//	             journal_backfill.go (after a disk failure), journal_origins*.go, journal_maintenance.go,
//	             journal_backup.go, journal_tools.go (describe, repair)
//	replication  replicator.go (drives the state machine), replicator_session.go, replicator_send.go (the fan-out),
//	             replicator_gossip.go (datagrams), replicator_filter.go (for client replicas),
//	             replicator_load.go (overload)
//	leases       lease.go (checks without one, restarts and stops)
//	membership   cluster.go, cluster_dial.go, cluster_voters*.go, cluster_first.go (the first voters),
//	             cluster_siblings.go (data under another name)
//	keys         keyring*.go (fingerprint keys)
//	time         clock*.go (jumps and skew), policy*.go (token lifetimes)
//	settings     settings.go (differences from the data and from peers)
//	monitoring   readiness*.go, lag.go (for load balancers), conditions*.go (what is wrong), status*.go
//
// # Terms
//
//   - A lane is a priority of replication. Records in the urgent lane, such as logouts, overtake the bulk lane.
//   - An origin is one run of one node, from start to exit, in one lane. It gives its records sequence numbers.
//   - A dot is an origin with a sequence number. It identifies a record for replication.
//   - The version vector says, for each origin, up to which number a node holds all records.
//   - A replica is a client's copy of the table. The replicator is the part of a node that drives replication.
//   - A voter is a node that counts for a majority (a quorum).
//   - A write is covered if the table already has a record that revokes at least as much.
//   - A shape is the set of claim names that a revocation matches on, such as {iss, sub}: see [revocation.Shape].
//   - The jump-filtered clock follows the wall clock, but not its sudden jumps ahead: see [Node.Now].
//   - The policy has the token lifetimes and claim names of the issuers. A node that has started empty in a cluster is
//     joining until its lifetimes count for its peers: see policy_join.go.
//
// # What it promises
//
//   - If a write returns no error, every later check on this node applies it, and it has the durability in its receipt.
//     Unless it has asked for [AckLocal], so does each check at a replica that is current: see [Node.Current].
//     A revocation is applied and replicated while it is fsynced. A block, unblock or withdrawal is fsynced first.
//   - If a write returns an error of the disk or of a context, it may or may not be in force.
//     Repeating the call makes it durable. A retry with the same idempotency key does not move a cutoff.
//   - A check never waits for a writer, a disk or a sweep. While the journal is read after a start, a check answers
//     Revoked or Unknown, but never Active.
//   - When memory or disk is full, writes fail and checks continue. Live revocations are never dropped to make room.
//   - Records expire by the jump-filtered clock, so a jump of the wall clock does not evict them early.
//
// # The steps of a write
//
//	validate, plan -> record -> already covered? -> number, merge -> send and fsync, in parallel -> receipt
//
// A record in the table may be on no disk yet. So a write that is covered also waits until the record that covers it is
// durable.
//
// # Concurrency
//
// All methods of [Node] may be called concurrently. [New] takes the lock of the data directory. The zero Node is not
// usable.
//
// # Goroutines
//
// [New] starts no goroutine. [Node.Run] must be called once. It ends when its context ends or the start fails, and
// returns when everything that it has started has ended. Run starts these goroutines on every node:
//
//   - The ticker advances the jump-filtered clock every 100 ms. It must not wait for the disk or the network.
//   - The reader of the journal feeds one merger for each processor. The mergers end when everything is read. No check
//     may answer Active before that. The goroutines below start afterwards.
//   - The sweeper frees expired records, counts the others, and evicts old results from the idempotency cache. It
//     must not hold a shard of the table for long.
//   - One goroutine ticks the state machine of replication and closes sessions that have timed out. It must not wait
//     while it holds the lock of the replicator.
//   - The fan-out writes new records to the sockets of all client replicas. It must not wait for the network.
//   - One goroutine reissues merged and repaired records as bulk writes of this node, so that they get a dot.
//   - The settler makes the records of Redis keys endless that have been given no TTL.
//   - One goroutine adopts the fingerprint keys that peers offer: first in the file, then in the table. It must not
//     hold the lock of the replicator meanwhile.
//   - One goroutine logs each condition when it begins and when it ends.
//
// With a journal, Run also starts these:
//
//   - The committer is [journal.Journal.Run]. It wakes the writes whose records are durable.
//   - The housekeeper stores the time and the policy, and removes the definitions of shapes without records.
//   - One goroutine makes revocations use a lowered token lifetime, a week after it was lowered.
//   - One goroutine retries the metadata and backfills the records that the disk has refused.
//   - One goroutine removes expired records from the disk. It must not delay an append.
//   - The compactor removes replaced records of refresh tokens from the disk.
//
// In a cluster, Run also starts these:
//
//   - One goroutine drives the voters' state machine. It must not answer before that state is on disk.
//   - One goroutine compares the wall clock with those of the peers. Another one logs why their records are refused.
//   - One goroutine asks the connected nodes for their policies once a minute. The node must not become ready before
//     they were asked. It also compares their settings with this node's.
//   - One goroutine asks them at once when a joining node gets records, each in a goroutine that it waits for.
//   - One goroutine tells the connected nodes what tokens look like, each in a goroutine that it waits for.
//   - If the seeds name the first voters, one goroutine resolves them until there are voters. It waits for its lookups.
//   - Gossip is [cluster.Members.Run].
//   - One goroutine signs, sends and verifies datagrams. It must not hold the lock of the replicator meanwhile.
//   - The dialer starts a goroutine for each session that this node begins. It must never give up on a member.
//
// [Node.Session] reads the stream in the goroutine of its caller, and has one writer while there is something to send.
// Both end with the session. The reader must pause while the disk is far behind.
//
// A write at a node that is still joining stores the policy in a goroutine, which ends with that journal write.
package node
