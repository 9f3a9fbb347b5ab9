// Package revocation defines what a revocation is, which tokens it matches and how two of them merge. Its [Table] holds the live revocations and answers "is
// this token revoked?".
//
// # What it knows
//
// A [Revocation] has a [Match] (zero to four claims with their values), a rule, and the time ExpiresAt until which it must be kept. These are the rules:
//
//   - deny revokes every matching token.
//   - issued-before and below revoke matching tokens whose iat, or another integer claim, is less than a threshold.
//   - block revokes every matching token, whenever it was issued, until an unblock.
//   - keep exempts tokens from one issued-before cutoff, the one that it was made with.
//
// A deny of a signing key and a below can be taken back: see [Withdraw].
//
// The [Shape] of a revocation is the list of claim names in its match, with the claim that the rule compares. A check computes one keyed [Fingerprint] for each
// list of names that has live records. Shapes need no configuration, and unused shapes cost nothing. Records contain the fingerprints only, never the
// identifiers.
//
//	table, err := revocation.NewTable(revocation.TableConfig{Key: key}) // the secret key of the cluster
//	claims, err := revocation.ParseClaims(payload)                      // of a token whose signature is verified
//	verdict := table.Check(claims, time.Now().UnixMilli())              // Active, Revoked or Unknown
//
// # What it promises
//
//   - A token is Revoked if a deny or an active block matches, or if its claim is below a threshold and no keep belongs to that threshold. No record can hide another.
//   - A token that cannot be judged is Unknown, never Active. The zero [Verdict] is Unknown.
//   - [Join] is commutative, associative and idempotent. Nodes with the same records therefore agree, whatever the order of arrival. A join never weakens a deny or a cutoff, and never
//     shortens its life. What a join forgets is in parts, which [Table.Spell] adds to a plan.
//   - A request that exceeds a limit is refused with a [*FieldError]. Limits never change a value silently: a shortened deadline would let a revoked token pass.
//   - A check finds a record until its ExpiresAt plus the slack of the table, by the time that the caller passes.
//
// # Time
//
// The package reads no clock. Callers pass times as Unix milliseconds (int64), and records store Unix seconds (uint32, rounded up). The table takes guarded
// time, and [Table.Plan] also takes the wall clock.
//
// # Concurrency
//
// [Table.Check], [Table.Begin] and [Pending.End] never wait for writers and allocate nothing. All methods of Table may be called concurrently. Values such as Claims, Match and Record must not
// change while a check reads them.
package revocation
