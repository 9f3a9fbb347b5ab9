package revocation

// Request is a write as its caller states it, before planning. Times are Unix milliseconds, and 0 means that the field
// is not set.
type Request struct {
	Action       Action  // the zero value is Revoke
	Match        Match   // the claims, with their values, that select the tokens
	Also         []Match // other matches for the same tokens, from [Policy.Find]
	Below        *Below  // revoke tokens whose claim is below the threshold, missing or malformed
	IssuedBefore int64   // the cutoff; if 0, the claims in Match decide between a deny and a cutoff at now
	Cutoff       bool    // use a cutoff even if the match allows a plain deny
	ExpiresAt    int64   // default: as long as a matching token can live, or no end if later ones match

	// Endless keeps the revocation for good, which is [Unlimited], unless ExpiresAt is set. That may then lie beyond
	// [Policy.Ceiling].
	Endless bool `json:",omitempty"`

	// Keep lists the exemptions from a cutoff: see [ClassKeep]. Each names a token or session that stays valid, by its
	// jti, token.sha256 or session claim, and may have iss.
	Keep []Match

	Reason Reason // why the tokens are revoked; stored in the record
	Within Match  // the claims, such as a tenant, to which the caller's credential is limited; Match has them too
	Notes  []Note // warnings so far, which [Table.Plan] copies to the plan

	// Reported is set if the tokens' issuer itself sent the request. IssuedBefore then comes from the issuer's clock,
	// and the request needs no confirmation.
	Reported bool `json:"-"`
	// Exact is set if the caller has named claims, and not a user. A block then reaches only tokens with these.
	Exact bool `json:"-"`
	// Stale is set if the table may lack acknowledged writes, such as an unblock. A block is then written even if the
	// table has a longer one.
	Stale bool `json:"-"`
	// Records selects the rules to unblock or withdraw by the fingerprints that a listing of [Standing] rules shows,
	// instead of by Match.
	Records []Fingerprint `json:",omitempty"`

	// Token is the verified token that the request was made from, if any. [Table.Plan] keeps the revocation for as
	// long as that token could be accepted, or adds a note of the kind [NoteOutlived].
	Token *Claims `json:"-"`

	Attachment *Attachment `json:",omitempty"` // stored with the revocation
}

// Action is the operation of a [Request].
type Action uint8

// The actions.
const (
	Revoke  Action = iota // write a deny, a cutoff or a threshold
	Block                 // reject all matching tokens, including later ones, until an Unblock
	Unblock               // lift a Block
	// Withdraw undoes a rule that also rejects later tokens. The effect depends on the
	// request:
	//   - The deny of a signing key is taken back.
	//   - A threshold is taken back. Request.Below has the threshold that remains, or [NoThreshold].
	//   - The denies of a session, of a jti or of Request.Token become cutoffs, so that later tokens are accepted.
	//   - For a user or another match of a cutoff, and for a Request.Token without a time of issue, tokens without a
	//     time of issue are accepted again.
	Withdraw
)

// Below is a threshold for an integer claim, such as a token version.
type Below struct {
	Claim string // the name of the claim
	Value int64  // the lowest value that is still accepted
}

// MaxKeeps is how many tokens or sessions a request may exempt. Each takes up to three matches in Request.Keep.
const MaxKeeps = 8

// Attachment is a value that is stored with a revocation, such as the value of a Redis key. [Table.Attached] reads it
// by its name.
//
// With a deny, the last write wins, and the value lasts as long as the deny. With a cutoff, the value of the highest
// cutoff wins. The two kinds have separate name spaces.
type Attachment struct {
	Name  string // the name by which the value is read, such as the Redis key
	Value string // at most [MaxAttachment] bytes

	// Provisional keeps the value and its deny for good, unless a write with Extend soon gives them an end.
	Provisional bool `json:",omitempty"`

	// These fields apply only with a deny. Names in one group can share one stored copy of a value.
	Group  string // the same for names that often have the same value; empty: the value is not shared
	Usual  string // the default value for the group's denies that have none; empty: leave it unchanged
	Extend bool   // keep the stored value, and extend its TTL to that of the deny

	// This field applies only with a cutoff.
	Until int64 // when the value expires, in Unix milliseconds; 0: after the longest token lifetime
}
