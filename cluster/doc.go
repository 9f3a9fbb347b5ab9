// Package cluster maintains cluster membership by gossip. It runs hashicorp/memberlist, which detects failures and
// spreads a few hundred bytes of metadata per node, and it retries joins until all expected nodes are members. It also
// broadcasts small messages, with which package replication gossips new records. Broadcasts may be lost, so that
// package has streams too.
//
//	members, err := cluster.New(cluster.Config{Name: "n1", Bind: "10.0.0.1:7956", Keys: keys, Seeds: seeds, Meta: meta})
//	go members.Run(ctx)
//	members.Members() // this node and the others, with their status
//
// # How it works
//
// memberlist implements SWIM. Each node pings one member per second. If neither it nor a few other members get an
// answer, it gossips that the member is suspect, and after a timeout that it is dead. Both messages are accusations. A
// member refutes one by gossiping that it is alive, with a higher incarnation number. That number is a counter of
// memberlist, and unrelated to Meta.Incarnation. To join, two nodes exchange their whole member lists over TCP, which
// memberlist calls push/pull.
//
// This package sits on both sides of memberlist. A received message takes this path:
//
//	network -> transport (decrypts) -> filter (validates) -> memberlist -> memberTable -> Config.OnChange
//
// The subpackages do the rest: replication copies records between the members, and voters decides which members count
// towards a quorum.
//
// # Guarantees
//
//   - A node never stops trying to join. In each round, about every two seconds, it resolves the seeds again and
//     contacts up to 16 seeds and 16 remembered peers that are not live members. memberlist alone would not heal a
//     partition that lasts longer than it remembers dead members.
//   - Gossip never crosses a network unencrypted. Without a key, [New] accepts only loopback addresses. With keys, a
//     node drops everything that is not encrypted with one of them. Membership has memberlist's wire format.
//   - Only membership messages and broadcasts are accepted. User state and compression are rejected. So are incarnation
//     numbers near the end of their 32 bits, with which a single message could remove a member permanently.
//   - A node is admitted by its name, address, metadata, cluster id and [Kin], before anything else about it is known.
//   - Suspect and Dead are only this node's opinion of a member. They are reported, and close no connection.
//
// # Limits
//
// Whoever holds a gossip key is trusted, and can announce any name, accuse any member and replay old messages. An
// eavesdropper without a key can also replay an encrypted packet. Therefore broadcasts need a signature. A key
// holder cannot remove a member permanently, but can spread forged or outdated metadata about it, which lasts until the
// member has been down for a minute. Rotate a key that has leaked.
//
// # Keys
//
// A node has a keyring of up to eight keys. It encrypts with the first (the primary key) and decrypts with all. To
// rotate a key, install the new one, then use it, then remove the old one, and complete each step on every node before
// the next. Keys are identified by a hash. A key can safely encrypt 2^32 messages; [Stats] counts those of this node,
// including earlier runs. Broadcasts use derived keys and do not count. memberlist's metrics are dropped unless the
// program sets a global sink for them.
//
// # Files
//
// In reading order:
//
//   - members.go, meta.go: configuration, life cycle and the metadata of a node.
//   - table.go: the member list, which is also memberlist's delegate.
//   - kin.go: keeping apart two clusters that have the same keys.
//   - broadcast.go: sending and relaying the messages of the program.
//   - rejoin.go, nameconflict.go, diagnose.go: the rejoin loop, duplicate node names, and explanations of failed joins.
//   - transport.go, seal.go, filter.go, advertise.go: encryption, validation of messages, and the advertised address.
//   - keyring.go, coordinator.go: gossip keys, and changes that involve all members.
//   - log.go: the rate limit for memberlist's log.
//
// # Concurrency
//
// All methods of [Members] are safe for concurrent use. The zero Members is not usable.
//
// # Goroutines
//
// [New] starts no goroutine. [Members.Run] must be called once. It ends when its context ends, the node leaves, or
// another node has its name. It returns when everything that it started has ended, except memberlist's timers, which
// expire within seconds and do nothing. Run starts these goroutines:
//
//   - memberlist's goroutines run until the leave has been announced. They must never block on this package: memberlist
//     calls the delegates while it holds its lock, so the delegates take only one short lock of their own.
//   - Two goroutines receive packets and streams from the transport and pass the valid ones to memberlist. They end
//     when the transport is shut down.
//   - The rejoin loop joins the seeds and the remembered peers, and maintains the peers file. It starts a goroutine for
//     each lookup and each join, and waits for them. It must never give up.
//   - The publisher announces changed metadata.
//   - The notifier calls Config.OnChange.
//
// A [Council] calls each member in a goroutine of its own, for at most ten seconds. These goroutines end before its
// method returns.
package cluster
