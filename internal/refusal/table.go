package refusal

import (
	"context"
	"errors"
	"fmt"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/keyless"
	"github.com/revokd/revokd/internal/token"
)

// The errors of the API server and its protocols. The other errors in the table come from imported packages.
var (
	ErrHost          = errors.New("host is not one of ours")
	ErrCrossSite     = errors.New("cross-site request")
	ErrAnyIssuer     = errors.New("match without iss")
	ErrTooLarge      = errors.New("message is too large")
	ErrSlow          = errors.New("request did not arrive in time")
	ErrBody          = errors.New("request could not be read")
	ErrOverload      = errors.New("too many bytes of requests")
	ErrStreams       = errors.New("too many streams")
	ErrIdle          = errors.New("stream is idle")
	ErrRole          = errors.New("the caller's role may not")
	ErrBackups       = errors.New("a backup is being made")
	ErrStaleBackup   = errors.New("a backup may lack acknowledged revocations")
	ErrFilters       = errors.New("too many filters are being sent")
	ErrOtherKey      = errors.New("the caller has another fingerprint key")
	ErrStopping      = errors.New("server stops")
	ErrPanic         = errors.New("handler panicked")
	ErrNoCredential  = errors.New("no credential")
	ErrOutside       = errors.New("the address is on no network of applications")
	ErrAccount       = errors.New("not for other accounts of the machine")
	ErrNotForApps    = errors.New("not over the network of applications")
	ErrPlaintext     = errors.New("a token without TLS")
	ErrFailures      = errors.New("too many tokens that are not ours")
	ErrConfirmInList = errors.New("a global deny among others")
	ErrAudit         = errors.New("the audit log cannot be written")
	ErrUnaudited     = errors.New("the call could not be recorded")
	ErrNoIdentity    = errors.New("no secrets are handed out")
	ErrVoid          = errors.New("the write matches no token")
	ErrIncomplete    = errors.New("the write may miss tokens")
	ErrNextLogin     = errors.New("a new login does not work yet")
	ErrSilent        = errors.New("another node does not answer")

	ErrLogoutTokenKey = errors.New("a logout token needs a key")
	ErrNoTokens       = fmt.Errorf("%w: the node lists no valid token", ErrNoCredential)
)

// row maps a sentinel error to the refusal that callers see.
type row struct {
	err error
	Refusal
}

// is returns a table row that maps err to a refusal with the given fields.
func is(err error, code Code, kind, field, message string) row {
	return row{err, Refusal{Code: code, Kind: kind, Field: field, Message: message}}
}

func (r row) limit(text string) row { r.Limit = text; return r }
func (r row) retry(seconds int) row { r.RetryAfter = seconds; return r }

// internalRefusal is the refusal for an error without a row.
var internalRefusal = Refusal{Code: Internal, Kind: "internal", Message: "internal error"}

// table has a row for every error that can reach a caller. The first match counts.
var table = []row{
	is(token.ErrMalformed, InvalidArgument, "malformed", "token",
		"the token is no signed JWT in compact form, or exceeds a limit"),
	is(token.ErrTooLarge, InvalidArgument, "too_large", "token", "the token is too long"),
	is(token.ErrUnsigned, InvalidArgument, "unsigned", "token", "the token is not signed"),
	is(token.ErrAlgorithm, InvalidArgument, "algorithm", "token", "the token's algorithm is not one of its issuer's"),
	is(ErrLogoutTokenKey, InvalidArgument, "unknown_issuer", "token",
		"a logout token counts only if the node verifies it: name its user or session instead, or replace "+
			"--no-issuer by "+token.KeyFlags),
	is(token.ErrKeyless, InvalidArgument, "unknown_issuer", "token",
		"there is no key to verify the token: "+keyless.IfAccepted+keyless.Mark+
			". Or name its ids instead, or replace --no-issuer by "+token.KeyFlags),
	is(token.ErrNoIssuer, InvalidArgument, "unknown_issuer", "token",
		"the token has no iss, and this node has no issuer for such tokens: start it with --jwt-secret-file, or "+
			"add an entry with \"issuer\": \"\" to the file of --issuers"),
	is(token.ErrUnknownIssuer, InvalidArgument, "unknown_issuer", "token",
		"the token's issuer is not configured on this node"),
	is(token.ErrUnknownKey, InvalidArgument, "unknown_key", "token",
		"the token's key is not in its issuer's key set: none there has its kid and is for its alg"),
	is(token.ErrSignature, InvalidArgument, "signature", "token",
		"the token's signature is wrong: the token was changed, or signed with another key or secret than this "+
			"node has"),
	is(token.ErrType, InvalidArgument, "type", "token",
		"the token is of a type that its issuer's settings do not accept"),
	is(token.ErrKind, InvalidArgument, "type", "token",
		"the token reports an event or proves something else, and is none of a user").
		limit("an access token or ID token. A logout token says whose session has ended, " +
			"and can be revoked in its place"),
	is(token.ErrAudience, InvalidArgument, "audience", "token", "the token is for another audience"),
	is(token.ErrDuplicateClaim, InvalidArgument, "duplicate_claim", "token", "the token names a claim twice"),
	is(token.ErrNotYetValid, FailedPrecondition, "not_yet_valid", "token", "the token is not valid yet"),
	is(token.ErrExpired, FailedPrecondition, "expired", "token", "the token has expired"),
	is(token.ErrKeysUnavailable, Unavailable, "keys_unavailable", "token",
		"the issuer's keys cannot be loaded, or not again so soon").retry(5),

	is(revocation.ErrDuplicateClaim, InvalidArgument, "duplicate_claim", "payload", "a claim is named twice"),
	is(revocation.ErrFull, ResourceExhausted, "full", "", "the limit of live records is reached; nothing was dropped").
		retry(30).limit("--max-memory, --max-records or --max-node-records: revokd health says which"),
	is(revocation.ErrWriterShapes, ResourceExhausted, "shapes", "",
		"this writer has made too many combinations of claim names").retry(30).
		limit("at most 16 combinations of claim names with live records that one writer was the first to use"),
	is(revocation.ErrShapes, ResourceExhausted, "shapes", "", "too many combinations of claim names").retry(30).
		limit("at most 64 combinations of claim names with live records, 8 of them for admins only"),

	is(node.ErrQuota, ResourceExhausted, "quota", "match",
		"the quota of live revocations of this issuer, or of this grant, is used up; nothing was dropped").retry(30),
	is(node.ErrLockout, FailedPrecondition, "lockout", "match",
		"nothing was revoked, because the next login would be refused too").limit(revocation.UndatedAdvice(0)),
	is(ErrVoid, FailedPrecondition, "void", "who", "the write was stored, but matches no token"),
	is(ErrIncomplete, FailedPrecondition, "incomplete", "token", "the write was stored, but may miss tokens"),
	is(ErrNextLogin, FailedPrecondition, "next_login", "",
		"the logout was stored, but a new login may be rejected too"),
	is(node.ErrNotReady, Unavailable, "not_ready", "", "the node is not ready").retry(1),
	is(node.ErrClock, Unavailable, "clock", "",
		"the node's wall clock is not trusted, and the request or its token depends on it; check NTP").retry(5).
		limit("wait, or state issued_before and expires_at"),
	is(node.ErrNoMajority, Unavailable, "no_majority", "",
		"the node reaches no majority of the voters; the token is not spent").retry(1),
	is(node.ErrBusy, ResourceExhausted, "busy", "", "too many writes are waiting").retry(1),
	is(node.ErrNoJournal, FailedPrecondition, "not_allowed", "",
		"the node has no journal: there is nothing to back up").limit("durability disk"),
	is(node.ErrNoVoters, DeadlineExceeded, "ack", "options.ack",
		"the write is durable on this node and will reach the others; none can confirm it, because this node has no "+
			"list of voters yet: revokd health says why"),
	is(node.ErrAck, DeadlineExceeded, "ack", "options.ack",
		"the write is durable on this node and will reach the others; fewer than asked for have confirmed it in "+
			"time, see the receipt"),
	is(node.ErrSuperseded, Aborted, "superseded", "",
		"opposite calls for the same match have won each time: this one is not in force"),
	is(admission.ErrLate, Aborted, "late", "",
		"the deadline of Revokd-Deadline has passed, and nothing was written; Revokd-Time has the node's time"),
	is(node.ErrNoCluster, FailedPrecondition, "no_cluster", "", "the node does not belong to a cluster"),
	is(voters.ErrNoConfig, FailedPrecondition, "voters", "", "there are no voters yet"),
	is(voters.ErrPresent, FailedPrecondition, "voters", "add",
		"the node is a voter already, with another data directory: it looks after that itself"),
	is(voters.ErrFull, FailedPrecondition, "voters", "add", "there are too many voters").limit("at most 64 voters"),
	is(voters.ErrLast, FailedPrecondition, "voters", "remove", "the last voter cannot be removed"),
	is(voters.ErrUnknown, FailedPrecondition, "voters", "accept_loss", "no voter has that name"),
	is(voters.ErrNotVoter, FailedPrecondition, "voters", "accept_loss",
		"the node that is asked would not be a voter: ask one that is"),
	is(voters.ErrName, InvalidArgument, "malformed", "change", "no node can have that name").limit("1 to 64 bytes"),
	is(voters.ErrBusy, ResourceExhausted, "busy", "", "too many changes of the voters are waiting").retry(5),
	is(voters.ErrTimeout, FailedPrecondition, "voters", "",
		"the voters were not changed in time; the change may still come into force"),
	is(node.ErrVoters, FailedPrecondition, "voters", "", "the voters were not changed, or not yet"),
	is(node.ErrKeys, FailedPrecondition, "fingerprint_keys", "",
		"the fingerprint keys were not changed, or not everywhere yet"),
	is(node.ErrSession, Aborted, "session", "", "the replication session is closed"),
	is(replication.ErrIncompatible, PermissionDenied, "incompatible", "",
		"the peer belongs to another cluster, has another fingerprint key or needs an upgrade"),
	is(replication.ErrProtocol, InvalidArgument, "malformed", "frames", "the message is malformed"),
	is(replication.ErrRefused, InvalidArgument, "refused", "frames", "a record was refused"),
	is(replication.ErrQuota, ResourceExhausted, "quota", "frames", "the node has written more than one node may").
		retry(30).limit("--max-node-records, --max-node-rate"),
	is(replication.ErrDefinition, Aborted, "session", "frames",
		"the definition of a record is missing: begin another session"),
	is(cluster.ErrSeed, InvalidArgument, "malformed", "addresses", "an address cannot be used").
		limit("host:port, dns+name:port or dnssrv+name"),
	is(cluster.ErrKeySize, InvalidArgument, "malformed", "install", "a gossip key has 16, 24 or 32 bytes").
		limit("16, 24 or 32 bytes in base64"),
	is(cluster.ErrKeyLimit, ResourceExhausted, "full", "install", "too many gossip keys: remove one first").retry(1).
		limit("at most 8 keys"),
	is(cluster.ErrUnknownKey, InvalidArgument, "unknown_key", "id", "no such gossip key on this node"),
	is(cluster.ErrPrimaryKey, FailedPrecondition, "conflict", "remove",
		"the gossip key in use cannot be removed: use another one first"),
	is(cluster.ErrKeysUnchanged, FailedPrecondition, "gossip_keys", "", "the gossip keys were not changed on any node"),
	is(cluster.ErrNotForgotten, FailedPrecondition, "member", "",
		"the member was not forgotten, or not everywhere yet"),
	is(cluster.ErrPresent, FailedPrecondition, "member", "", "the member is alive"),
	is(cluster.ErrNoKey, FailedPrecondition, "no_cluster", "change", "gossip is not encrypted on this node"),
	is(cluster.ErrNotRunning, Unavailable, "not_ready", "", "gossip is not running").retry(1),
	is(ErrSilent, Unavailable, "member", "node", "the other node does not answer").retry(1),
	is(ErrNoIdentity, PermissionDenied, "not_allowed", "", "this node hands out no secrets: it is not for development"),
	is(node.ErrTooMany, InvalidArgument, "out_of_range", "items", "1 to 1000 items in one message").limit("1 to 1000"),
	is(node.ErrIdempotencyConflict, AlreadyExists, "conflict", "options.idempotency_key",
		"the idempotency key was used for another request"),
	is(journal.ErrFull, ResourceExhausted, "disk_full", "", "the disk is full; free space on it; checks continue").retry(30),
	is(journal.ErrDisk, Unavailable, "disk", "", "the disk refuses writes; see the log; checks continue").retry(30),

	is(ErrHost, PermissionDenied, "host", "host", "this server does not answer to that Host").
		limit("localhost, a loopback address or a configured name"),
	is(ErrCrossSite, PermissionDenied, "cross_site", "origin", "cross-site requests are refused").
		limit("requests of the same origin"),
	is(ErrNoTokens, Unauthenticated, "unauthenticated", "authorization",
		"the node accepts no caller, because its --credentials file has no valid token: add one with "+
			"revokd credentials new"),
	is(ErrNoCredential, Unauthenticated, "unauthenticated", "certificate",
		"this needs a client certificate or a valid bearer token").
		limit("of the cluster's CA, or of --credentials"),
	is(ErrOutside, PermissionDenied, "network", "address",
		"your address is on none of the networks whose applications may call this node").
		limit("the networks of --app-network, or a loopback address"),
	is(ErrNotForApps, PermissionDenied, "network", "address",
		"without TLS applications on the network may check and revoke; keys, replicas and administration need "+
			"TLS, or a caller on the node's machine or in its container").
		limit("over TLS, or from a loopback address"),
	is(ErrAccount, PermissionDenied, "not_allowed", "authorization",
		"this needs an admin: call as the node's account or root, without a proxy, or send the token in the node's "+
			"file admin.token (--token-file)"),
	is(ErrPlaintext, PermissionDenied, "plaintext", "authorization",
		"a bearer token was sent where others could read it: replace it").
		limit("over TLS only, or from a loopback address"),
	is(admission.ErrRate, ResourceExhausted, "rate", "",
		"this writer, or all writers of the issuer together, write more than they may").retry(1).
		limit("--writer-rate, --bulk-rate, --issuer-rate, or the rate of the credential"),
	is(admission.ErrRotations, ResourceExhausted, "rate", "",
		"this node, or this credential, rotates more tokens than it may; the token is not spent").retry(1).
		limit("half of --max-node-rate, or the rate of the credential"),
	is(ErrFailures, ResourceExhausted, "attempts", "authorization",
		"too many attempts with unknown or expired bearer tokens").retry(6).
		limit("10 unknown or expired tokens a minute, from one address"),
	is(admission.ErrAction, PermissionDenied, "action", "match", "the caller is limited to other actions"),
	is(admission.ErrGrant, PermissionDenied, "grant", "match",
		"the caller is limited to certain issuers or tenants, and the request is outside of them"),
	is(admission.ErrConfirm, FailedPrecondition, "confirm", "options.confirmation",
		"nothing was done: this would deny every token there is, or of an issuer; the same request with the code"+
			" does it").limit("the code of the Confirmation in the details, within 2 minutes"),
	is(admission.ErrWithdrawal, FailedPrecondition, "withdrawal", "options.confirmation",
		"nothing was done: this would accept tokens again; the same request with the code does it").
		limit("the code of the Confirmation in the details, within 2 minutes"),
	is(ErrConfirmInList, InvalidArgument, "confirm", "match",
		"what denies every token, or every token of an issuer, has to be confirmed, which many at once cannot be").
		limit("in a call of its own"),
	is(ErrRole, PermissionDenied, "not_allowed", "certificate", "the caller's role may not do this"),
	is(ErrAnyIssuer, PermissionDenied, "not_allowed", "match.iss",
		"this node knows several issuers: say whose tokens are meant").limit("an issuer"),
	is(revocation.ErrNoRule, FailedPrecondition, "no_rule", "match", "nothing was taken back: no such rule is in force").
		limit("the match that the rule was made with, and the threshold that is to remain, not the wrong one"),
	is(ErrTooLarge, InvalidArgument, "too_large", "body", "the request's message is too large"),
	is(ErrSlow, DeadlineExceeded, "timeout", "body", "the request did not arrive in time"),
	is(ErrBody, Canceled, "canceled", "body", "the request could not be read to its end"),
	is(ErrOverload, ResourceExhausted, "busy", "", "too many requests at once").retry(1),
	is(ErrStreams, ResourceExhausted, "busy", "", "too many streams at once").retry(5),
	is(ErrBackups, ResourceExhausted, "busy", "", "another backup is being made").retry(5),
	is(ErrStaleBackup, Unavailable, "not_ready", "",
		"the node reaches no quorum, is starting or has a failed disk, so a backup may lack revocations: "+
			"back up another node, or use --force").retry(5),
	is(ErrFilters, ResourceExhausted, "busy", "", "too many filters are being sent").retry(5),
	is(ErrOtherKey, PermissionDenied, "incompatible", "key_id", "the caller has another fingerprint key"),
	is(ErrIdle, DeadlineExceeded, "timeout", "", "no message came for too long; resume at acknowledged"),
	is(ErrStopping, Unavailable, "not_ready", "", "the node is stopping; resume at acknowledged on another").retry(1),

	is(ErrAudit, Unavailable, "audit", "", "nothing was changed: this node's audit log is unwritable").retry(1),
	is(ErrUnaudited, Unavailable, "audit", "", "it was carried out, but the audit log of this node could not be written").
		retry(1),

	{ErrPanic, internalRefusal},

	is(context.Canceled, Canceled, "canceled", "", "the call was canceled; it may or may not have been applied"),
	is(context.DeadlineExceeded, DeadlineExceeded, "timeout", "",
		"the call took too long; it may or may not have been applied"),
}
