// Package cluster maintains the list of members. It runs hashicorp/memberlist, which detects failures and distributes a few hundred bytes about each node,
// and it keeps joining until all expected nodes are members. It does not carry records, because memberlist
// loses broadcasts and cannot exchange large states. Records travel with package replication.
//
//	members, err := cluster.New(cluster.Config{Name: "n1", Bind: "10.0.0.1:7956", Keys: keys, Seeds: seeds, Meta: meta})
//	go members.Run(ctx)
//	members.Members() // this node and the others, with their status
//
// # What it promises
//
//   - A node never stops joining. In each round, about every two seconds, it resolves the seeds again. It asks up to 16 seeds and 16 remembered peers that are not live members. memberlist alone would not end a partition that lasts longer than it remembers dead members.
//   - Gossip does not cross a network unencrypted. Without a key [New] accepts only loopback addresses. With keys a node drops everything that is not encrypted with one of them. The format is that of memberlist.
//   - Only messages about membership are accepted. User messages, user state and compression are refused. So are incarnation numbers near the end of their 32 bits, with which a single message could remove a member for good.
//   - A node is admitted by its name, address, metadata and cluster id, before anything else about it is known.
//   - Suspect and Dead are opinions about a member. They are reported, and do not close any connection.
//
// # What it does not promise
//
// The owner of a gossip key is trusted. With a key it is possible to announce any name, to accuse any member and to repeat old messages. A listener without a
// key can also repeat an encrypted packet. Therefore no verdict may depend on gossip. The owner of a key cannot remove a
// member for good, but can spread false metadata about it, or metadata from before its last restart. That lasts until the member has been away for a minute.
// If a key has leaked, change it.
//
// # Keys
//
// A node has a ring of up to eight keys. It encrypts with the first and decrypts with all. To rotate a key, install the new one on every node, then use it on
// every node, and then remove the old one from every node. Complete each step everywhere before the next. Keys are
// identified by a hash. A key can encrypt at most 2^32 messages. [Stats] counts those of this node, including earlier runs. The metrics of memberlist are
// dropped, unless a program sets a global sink for them.
//
// # Concurrency
//
// All methods of [Members] may be called concurrently. The zero Members is not usable.
//
// # Goroutines
//
// [New] starts no goroutine. [Members.Run] must be called once. It ends when its context ends, the node leaves, or its
// name is taken. It returns when everything that it has started has ended, except timers of memberlist, which expire
// within seconds and do nothing. Run starts these goroutines:
//
//   - The goroutines of memberlist run until the departure is announced. They must never have to wait for this package.
//     memberlist calls the delegates while it holds its lock, so they take only one short lock of their own.
//   - Two goroutines take packets and streams from the transport, and hand to memberlist what may pass. They end when
//     the transport is shut down.
//   - One goroutine joins the seeds and the remembered peers, and keeps the file of peers. It starts a goroutine for
//     each lookup and each join, and waits for them. It must never give up.
//   - The publisher announces changed metadata.
//   - The notifier calls Config.OnChange.
//
// A [Council] asks each member in a goroutine of its own, for at most ten seconds. These goroutines end before the call
// returns.
package cluster
