// Package client lets a Go service reject revoked JWTs and log users out. It keeps a live replica of all revocations in
// the service's memory, so a check needs no network.
//
//	Task                                      Call
//	check behind your own JWT middleware      revokdhttp.Check, revokdgrpc.Check
//	verify and check every request            revokdhttp.Protect, revokdgrpc.Protect
//	check verified claims                     Client.AllowContext
//	check before you issue a new token        Client.AllowNow
//	exchange a single-use refresh token       Client.Rotate with Verified
//	close a WebSocket on revocation           Client.OnRevoked
//	log out this device                       revokdauth.Logout, or Client.Logout with Verified
//	log out all devices                       the same with LogoutEverywhere
//	log out all devices but this one          the same with LogoutOtherDevices
//	log out a user whose token you lack       Client.LogoutUser
//	save a new password, and log out          revokdauth.ChangePassword, Client.ResetPassword
//	suspend a user, and lift that             Client.BlockWho, Client.UnblockWho
//	revoke a long list                        Client.RevokeAll
//
// In a protected handler, revokdauth.Claims returns the claims that the checks take. The other ways to check and to
// revoke are rarely needed. Each says when to prefer it.
//
// # Protect
//
// Open one client for each process, and put the middleware of package revokdhttp or revokdgrpc in front of the
// handlers. It verifies the token and checks it. It answers 401 for a bad or revoked token, and 503 if it cannot tell.
//
//	revoked, err := client.Open(ctx, client.Config{}) // the nodes are in REVOKD_URL
//	...
//	protect, err := revokdhttp.Protect(revoked, revokdauth.Config{Secret: secret})
//	...
//	mux.HandleFunc("POST /login", login) // open to all
//	mux.Handle("GET /orders", protect(orders))
//
// A service that already has JWT middleware calls revokdhttp.Check behind it.
//
// # Log out
//
// A handler needs only the context of its request. Without a request, name the user.
//
//	user := revokdauth.User(ctx)
//	_, err = revokdauth.Logout(ctx) // or LogoutEverywhere, or LogoutOtherDevices
//	_, err = revoked.LogoutUser(ctx, client.User(42))
//
// revokdhttp.LogoutHandler makes a whole route of each of the first three. A password change takes your function that
// saves the password, and logs out before and after it:
//
//	_, err = revokdauth.ChangePassword(ctx, save)
//	_, err = revoked.ResetPassword(ctx, client.User(42), save)
//
// A node without a key (revokd agent --no-issuer) cannot verify a token. The logouts of revokdauth need nothing more
// for the request's token. For any other, verify its signature yourself, and then mark it with [Verified]:
//
//	_, err = revoked.Logout(ctx, refresh, client.Verified(refresh))
//	rotation, err := revoked.Rotate(ctx, refresh, client.Verified(refresh))
//
// Give a logout a deadline of about 10 s. It takes up to a second, or up to about 5 s if a node or another replica has
// just died. If all nodes hang, a logout without a deadline blocks for about 30 s. Call [Client.Close] when the process
// exits, or the writes of the next 2.6 s wait for it.
//
// # Errors
//
// Each error of this package, of those below it and of package embedded matches a row. If it matches several, the first
// one counts. revokdhttp.RefusalOf and revokdgrpc.RefusalOf return the response.
//
//	Sentinel                                      A retry helps         HTTP   gRPC
//	ErrRevoked, with ErrExpired and ErrReused     no: log in again      401    Unauthenticated
//	ErrNoToken of any package                     no: log in            401    Unauthenticated
//	revokdhttp.ErrRequest                         no                    400    Unauthenticated
//	ErrInvalidToken of any package                no: log in again      401    Unauthenticated
//	ErrUnknown, ErrNotDecided of any package      unless ErrRefused     503    Unavailable
//	ErrInvalid                                    no: log in again      401    Unauthenticated
//	ErrRefused, ErrKeyChanged, any ErrConfig      no: see the message   500    Internal
//	ErrUnavailable, ErrNotConfirmed               yes                   503    Unavailable
//	ErrClosed, embedded.ErrStopped                on another instance   503    Unavailable
//	token.ErrKeysUnavailable, a context's error   yes                   503    Unavailable
//
// A wrong credential, for example, is both ErrRefused and ErrUnavailable. A token that lacks a claim such as exp is
// both ErrRefused and ErrUnknown, and at the first such token the client logs what is missing.
//
// Only the errors of your own functions, such as [RowsConfig.Load], are returned as they are.
//
// # Test
//
// Package revokdtest gives a test a real node and its client, in memory.
//
//	node := revokdtest.New(t, revokdtest.WithNoIssuer()) // without the option, the node has the key
//	service := newService(node.Client, node.Secret)
//	token := node.Token("alice")
//
// That is all most services need. [Rows] caches API keys, and package embedded runs the nodes inside the service. The
// rest of this comment describes how the client works.
//
// # What it knows
//
// [Open] connects to any of the given nodes, fetches the fingerprint key and the policy, copies the records and follows
// their changes. When that node goes down or is partitioned from the majority, the client fails over to another one. It
// keeps its records and receives only the difference. Among healthy nodes it prefers a near one.
//
// It leaves a silent node after about 1.6 s. If that node has many replicas or is only slow, or after recent timeouts,
// it waits up to 15 s longer, because new connections would add to an overload. It retries failed writes on the next
// node. A retried logout gets a later cutoff, unless the caller sets the time.
//
// During a long first sync, each token costs a call to a node every 5 s, and the nodes list the service twice. If that
// node is too busy to answer within 5 s, the token is rejected even if the client fails open: see [Open].
//
// # What it promises
//
//   - A check that begins after a write has returned, in any process, sees that write. The client holds a lease for
//     that, and writes wait for its holders. The exception is an outage, in which the client reaches no quorum at any
//     address. [AckLocal] and [Any] give this promise up.
//   - With a lease, [Client.Check] reads memory: no network, no lock, no allocation. In [Filter] mode the replica does
//     not have all records, and a check that the filter cannot answer asks a node. So does every check during a long
//     first sync.
//   - Without a lease, as after a pause, a check asks the nodes, for at most 5 s or half of the time that its context
//     has left. It then answers from memory only with evidence of an outage, and is otherwise Unknown, which no
//     [Policy] accepts. A running client has that evidence after 2.5 s, when a full lease ends, and one that has just
//     woken after 2 s. [Status] says whether the lease is full, short or withheld, and why.
//   - Even in an outage, the client stops answering Active for tokens that a majority of the voters has revoked, within
//     MaxStaleness. A replica that cannot show that it is fresh answers Unknown, and so does a new one that loses
//     all nodes during its first sync. [Config.OnUnknown] says what Unknown means for a request. The default is to
//     refuse it.
//   - Staleness depends on the client's own clock only: it counts from the moment when the client probed the node.
//   - Checks of the client that has made a write see it at any level. For other services, see [WithAfter].
//
// # Cancellation
//
// The context of a logout, a revocation or a block limits only how long the caller waits. If it ends, or has ended
// before the call, the error matches both [ErrUnavailable] and the context's error, and the write goes on for up to
// 15 s. If it then fails, that is logged. [Client.Close] waits for it. Beyond 4096 concurrent writes, and once Close
// has begun, a new write ends with its context. Unblocks, [Client.Rotate] and [Client.RevokeAll] always do.
//
// # Memory
//
// The memory per record, for 1 million and for 10 million records:
//
//	Full     54 bytes, outside the Go heap             54 MB    530 MB
//	Filter   2.1 bytes, and 60 for each recent one    2.2 MB     22 MB
//
// Recent records are those received since the filter was built. The client fetches a new filter when the recent records
// exceed 65 536 plus a sixteenth of those in the filter. They take at most 8 MB beside 1 million records and 42 MB
// beside 10 million, unless they arrive faster than nodes build filters. During a replacement the client holds both
// filters.
//
// The filter has a false positive rate of 1 in 3 000 lookups. With three kinds of revocations that is about 1 in 1 000
// checks, whatever the number of records. On a hit the client asks a node about the fingerprint, so it also asks about
// each token whose revocation is older than the filter, and about all later tokens of a user with such a cutoff. It
// caches an answer for 5 seconds or half of MaxStaleness, whichever is shorter, and invalidates it when a record with
// that fingerprint arrives. The verdict is as stale as the client or the node, whichever is worse. If no node answers
// within AskTimeout, or a stale one, the verdict is Unknown, and the token is refused even if the client fails open.
//
// To release more than 8 MiB after a resize or [Client.Close], the client calls runtime.GC, even with GOGC=off.
//
// A registration with [Client.OnRevoked] takes about 500 bytes, without its claims.
//
// # Concurrency
//
// All methods of [Client] may be called concurrently. The zero Client is not usable.
//
// Nil claims, as of a request without a token, count as revoked in every check. A nil context may panic, but only in
// the caller: the replica goes on. A panic in [Config.Dial] or in a callback of [Client.OnRevoked] is logged. Loggers,
// connections, transports and the callbacks of a tls.Config also run in the background, and must not panic.
package client

// The rest is for contributors, so go doc does not show it. The replica is package internal/replica, and calls to nodes
// go through internal/nodepool. This package has the configuration, the errors, and the writes.
//
// # Files
//
//   - Setup: client.go (Client, Open, Close, errors), config.go, config_url.go (REVOKD_URL) and status.go.
//   - Checks: check.go, after.go (consistency tokens and fresh reads) and rows.go (the cache for API keys).
//   - Writes: logout.go and write.go have the calls, as do password.go, bulk.go (RevokeAll), dryrun.go and rotate.go
//     (refresh tokens). Their arguments are in write_target.go, ids.go, verified.go and write_options.go, and their
//     results in write_receipt.go.
//   - Steps of a write: detach.go lets it outlive its caller, and coalesce*.go batch concurrent revocations and
//     rotations.
//
// # Goroutines
//
// A logout, a revocation or a block runs in a goroutine that may outlive the call. Close waits for it.
// A batch of rotations has a goroutine that sends it, which ends at most 10 ms after its callers.
// [Client.RevokeAll] starts a sender for each stream, and waits for its end before it goes on.
