// Package client keeps a live copy of a cluster's revocations inside a service. It answers "is this token revoked?" from its own memory in well under a
// microsecond, and it knows how old the answer can be.
//
//	revoked, err := client.Open(ctx, client.Config{Addrs: []string{"127.0.0.1:7950"}})
//	if err != nil {
//		return err
//	}
//	defer revoked.Close()
//	if err := revoked.Ready(ctx); err != nil {
//		return err
//	}
//	err = revoked.Allow(claims) // nil, client.ErrRevoked or client.ErrUnknown
//
// The claims are those of a verified token. Packages revokdhttp, revokdgrpc and revokdjwt, below this one, connect a Client to net/http, gRPC and golang-jwt.
//
// [Rows] caches the rows of API keys, and reads a row again when it is revoked.
//
// # What it knows
//
// [Open] connects to any of the given nodes, takes the fingerprint key and the policy from it, copies the records and follows their changes. When that node goes
// away or loses touch with the majority, the client follows another one. It keeps its records and receives only the difference. Among healthy nodes it prefers
// a near one.
//
// # What it promises
//
//   - [Client.Check] reads memory: no network, no lock, no allocation. In [Filter] mode the replica does not have all records, and a check that the filter
//     cannot answer asks a node.
//   - Once a majority of the voters holds a revocation, the client stops answering Active for its tokens within MaxStaleness. A replica that cannot show
//     that its view is fresh answers Unknown, and so does a new one. [Config.OnUnknown] says what Unknown means for a request. The default is to refuse it.
//   - The age of the view depends on the client's own clock only: it counts from the moment when the client asked the node.
//   - When a write through the client returns, checks of the same client see it. Checks in other services do if they get the text of the receipt: see
//     [WithAfter] and [Client.AllowContext].
//
// # Memory
//
// The memory per record, for 1 million and for 10 million records:
//
//	Full     54 bytes, outside the Go heap             54 MB    530 MB
//	Filter   2.1 bytes, and 60 for each recent one    2.2 MB     22 MB
//
// Recent records are those that came after the filter was made. The client fetches a new filter when there are more than 65 536 recent records and more than a
// sixteenth of those in the filter. They take at most 8 MB beside 1 million records and 42 MB beside 10 million, unless they come faster than nodes make
// filters. During a replacement the client holds both filters.
//
// The filter cannot answer 1 in 3 000 lookups of something that was never revoked. With three kinds of revocations that is about 1 in 1 000 checks, whatever
// the number of records. The client then asks a node about the fingerprint. It also asks about each token whose revocation is older than the filter. It keeps
// an answer for 5 seconds or half of MaxStaleness, whichever is shorter, and drops it when a record with that fingerprint arrives. The verdict is as old as the
// older of two views: the client's and the node's. If no node answers within AskTimeout, the verdict is Unknown.
//
// A registration with [Client.OnRevoked] takes about 500 bytes, without its claims.
//
// # Concurrency
//
// All methods of [Client] may be called concurrently. The zero Client is not usable.
//
// # Goroutines
//
// [Open] starts the goroutines that keep the replica. [Client.Close] ends them and returns when they have ended. None
// of them may wait while it holds the lock of the client.
//
//   - The follower first makes the replica, if Open has reached no node. It keeps a session with a node and reads it.
//     Each session has a writer, which ends with the session.
//   - The ticker advances the time and the state machine, ends a silent session, and frees expired records.
//   - The scout asks all nodes how old their views are, each in a goroutine, and moves the session to a better node.
//   - The reader of the policy asks the node about once a minute. The client must not judge by a policy that it has not
//     read.
//   - In [Filter] mode, the refresher fetches the next filter.
//   - The lookout checks the tokens that were registered with [Client.OnRevoked]. It must not take the lock of the
//     client while it holds its own. It starts up to 16 goroutines for the callbacks, and Close waits for running
//     callbacks.
//
// A call to the nodes starts a goroutine for each attempt, and waits for their end before it returns.
// [Client.RevokeAll] starts a sender for each stream, and waits for its end before it goes on.
//
// The table of the replica can start a garbage collection of the whole process in a goroutine, when much of its memory
// has been replaced. Close runs one itself if the table is large.
package client
