// Package revocation defines what a revocation is, which tokens it matches and how two of them merge. Its [Table] holds
// the live revocations and answers "is this token revoked?".
//
// # Revocations
//
// A [Revocation] has a [Match] (zero to four claims with their values), a rule, and the time ExpiresAt until which it
// must be kept. These are the rules:
//
//   - deny revokes every matching token.
//   - issued-before and below revoke matching tokens whose iat, or another integer claim, is less than a threshold.
//   - block revokes every matching token, whenever it was issued, until an unblock.
//   - keep is an exemption. It exempts tokens from one issued-before cutoff, the one that it was made with.
//
// The [Class] of a revocation says which of these rules it has; an unblock has a class of its own. A [Withdraw] request
// undoes the deny of a signing key, or a below rule.
//
// The [Shape] of a revocation is the list of claim names in its match, with the claim that the rule compares. The table
// stores a revocation as a [Record], which has a keyed hash of the match, its [Fingerprint], and never the identifiers.
// A check computes one fingerprint for each list of names that has live records. Shapes need no configuration, and
// unused shapes cost nothing.
//
//	table, err := revocation.NewTable(revocation.TableConfig{Key: key}) // the secret key of the cluster
//	claims, err := revocation.ParseClaims(payload)                      // of a token whose signature is verified
//	verdict := table.Check(claims, time.Now().UnixMilli())              // Active, Revoked or Unknown
//
// The public package revocation has aliases of the types that applications see. Their exported methods and fields are
// therefore public too: whatever only revokd needs of [Claims], [Rule] or [Shape] is a function.
//
// A node is a revokd server. A replica is a client's own copy of the table. The actors of a token
// are the parties that act for its user, as listed in its act claim.
//
// # Guarantees
//
//   - A token is Revoked if a deny or an active block matches, or if its claim is below a threshold and it has no
//     exemption from that threshold. No record can hide another.
//   - A token that cannot be decided is Unknown, never Active. The zero [Verdict] is Unknown.
//   - [Join] is commutative, associative and idempotent. Nodes with the same records therefore agree, whatever the
//     order of arrival. A join never weakens a deny or a cutoff, and never shortens its life. The history that a join
//     discards is kept in parts, auxiliary records that [Table.Plan] adds to a plan.
//   - A request that exceeds a limit is refused with a [*FieldError]. Limits never change a value silently: a shortened
//     deadline would let a revoked token be accepted.
//   - A check finds a record until its ExpiresAt plus [TableConfig.Slack], by the time that the caller passes.
//
// # Time
//
// The package reads no clock. Callers pass times as Unix milliseconds (int64), and records store Unix seconds (uint32,
// rounded up). The table takes the time of the jump-filtered clock. That is the wall clock, except that it does not
// follow a sudden jump ahead, so that no record is evicted early. [Table.Plan] also takes the wall clock.
//
// # Concurrency
//
// [Table.Check], [Table.Begin] and [Pending.End] take a lock only if writers keep changing the shard of a record that
// they have found, and allocate only for the first tokens of an issuer. All methods of Table may be called
// concurrently. Values such as Claims, Match and Record must not change while a check reads them.
//
// # Reading order
//
// The files form four layers, and the files of one job share a prefix. A file uses only names of its own layer and of
// earlier ones; TestLayers checks that. Begin each job with the file that has no suffix. Two of these open with their
// algorithm in plain form: check.go says how a token is checked, and identity.go how its user and session are found.
//
// 1. What a token says:
//
//	claims*       a token's claims: values, names and times, the JSON parser
//	match.go      the claims and values that select tokens
//	identity*     whom a token names: roles, fallback claims, actors, and the matches for them
//	policy*       the settings of issuers, and the token lifetimes that follow from them
//	note.go       warnings that accompany a result
//	errors.go     sentinel errors and FieldError
//
// 2. What is requested and stored:
//
//	record*       records and their join, shapes, requests, plans
//	fingerprint*  the keyed hash of a match: SipHash, the key ring
//
// 3. Statistics of tokens:
//
//	tokenstats*   what valid tokens have looked like, and the warnings that follow for a write
//
// 4. Reads and writes:
//
//	table*        the live records: merging, the snapshot of the shapes, scans and listings
//	check*        the read path: the algorithm, its shortcuts, the effect of each rule, Explain
//	plan*         the write path: from a request to the revocations that it stores; dry runs; witnesses
//	parts*        auxiliary records: exemptions, the wildcard index, withdrawals
//	attachment*   the values of Redis keys
//	cache*        how long libraries may cache a verdict, the invalidation log, and the source of their filter
//	rotation*     refresh token rotation
package revocation
