package admission

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// ErrConfirm means that the request denies every token, or every token of an issuer. It must be repeated with the
// confirmation code in the [*ConfirmError].
var ErrConfirm = errors.New("to be confirmed")

// ConfirmTime is how long a confirmation code is valid.
const ConfirmTime = 2 * time.Minute

// ConfirmError asks for a confirmation. Its message does not contain the code, because the message may be logged.
type ConfirmError struct {
	Code    string
	Ends    time.Time
	Effect  string   // a description of what the request would deny
	Issuers []string // the configured issuers whose tokens the request would affect
	// Refusal, if not nil, replaces [ErrConfirm] as the error that this one wraps. It is [ErrWithdrawal] if the request
	// would undo a revocation.
	Refusal error
}

func (e *ConfirmError) Error() string { return e.Unwrap().Error() }
func (e *ConfirmError) Unwrap() error { return cmp.Or(e.Refusal, ErrConfirm) }

// codeSigner makes and checks confirmation codes. A code consists of its expiry, the request's times, and an HMAC of
// these, the caller and the request. So nothing needs to be stored, and every node of the cluster accepts the codes of
// the others. Until it expires, a code confirms any number of equal requests. The HMAC key is derived from Config.Key,
// which never changes, so codes survive a rotation of the cluster's keys.
type codeSigner struct{ key [sha256.Size]byte }

const (
	codeTimeBytes = 8  // bytes for a time in Unix milliseconds
	codeMACBytes  = 12 // bytes of the hash
)

var codeEncoding = base32.StdEncoding.WithPadding(base32.NoPadding)

func newCodeSigner(first revocation.Key) (c codeSigner) {
	h := hmac.New(sha256.New, first[:])
	h.Write([]byte("revokd confirmation"))
	h.Sum(c.key[:0])
	return c
}

// sign returns the confirmation code for a caller and a request. It expires at ends, in Unix milliseconds.
func (c *codeSigner) sign(caller string, r *revocation.Request, ends int64) (string, error) {
	content, err := json.Marshal(r)
	if err != nil {
		return "", fmt.Errorf("encode the request: %w", err)
	}

	b := binary.BigEndian.AppendUint64(nil, uint64(ends))
	for _, at := range timesOf(r) {
		b = binary.BigEndian.AppendUint64(b, uint64(*at))
	}
	h := hmac.New(sha256.New, c.key[:])
	h.Write(b)
	h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(caller))))
	h.Write([]byte(caller))
	h.Write(content)
	return codeEncoding.EncodeToString(append(b, h.Sum(nil)[:codeMACBytes]...)), nil
}

// timesOf returns the times that are set in r.
func timesOf(r *revocation.Request) []*int64 {
	return slices.DeleteFunc([]*int64{&r.IssuedBefore, &r.ExpiresAt}, func(at *int64) bool { return *at == 0 })
}

// verify reports whether a code belongs to the caller and the request and is still valid. The request's times may have
// moved on by up to [ConfirmTime], because a caller computes "in an hour" anew when it repeats the request.
func (c *codeSigner) verify(code, caller string, r *revocation.Request, now int64) bool {
	first := *r
	times := timesOf(&first)
	b, err := codeEncoding.DecodeString(code)
	if err != nil || len(b) != (1+len(times))*codeTimeBytes+codeMACBytes {
		return false
	}
	for i, at := range times {
		signed := int64(binary.BigEndian.Uint64(b[(1+i)*codeTimeBytes:]))
		if *at < signed || *at > signed+ConfirmTime.Milliseconds() {
			return false
		}
		*at = signed
	}

	ends := int64(binary.BigEndian.Uint64(b))
	want, err := c.sign(caller, &first, ends)
	return err == nil && hmac.Equal([]byte(want), []byte(code)) && now < ends
}

// checkConfirmation refuses requests[i] if it denies every token, or every token of an issuer, unless code is a valid
// confirmation code for it. A typing error must not log out everybody.
func (g *Gate) checkConfirmation(by *Caller, requests []revocation.Request, i int, code string) error {
	r := &requests[i]
	if narrowerThanIssuer(r) || r.Reported || r.Action == revocation.Unblock {
		return nil
	}

	// A call has one code, so a block and its logout are confirmed together.
	effect := describeEffect(r)
	if isBlockWithLogout(requests) {
		r = &requests[0]
		effect = describeEffect(r) + ", and for good those issued before now"
	}
	if g.isValidCode(code, by.ID, r) {
		return nil
	}
	return g.fillConfirmError(by.ID, r, &ConfirmError{Effect: effect})
}

// isBlockWithLogout reports whether the requests of a call are a block, and a cutoff for the same tokens.
func isBlockWithLogout(r []revocation.Request) bool {
	return len(r) == 2 && r[0].Action == revocation.Block && r[1].Action == revocation.Revoke && r[1].Cutoff &&
		r[1].Match.Contains(r[0].Match)
}

func (g *Gate) isValidCode(code, id string, r *revocation.Request) bool {
	return g.codes.verify(code, id, r, g.cfg.Now().UnixMilli())
}

// fillConfirmError fills in the code, the expiry and the issuers of a ConfirmError, and returns it.
func (g *Gate) fillConfirmError(id string, r *revocation.Request, asked *ConfirmError) (err error) {
	asked.Ends = g.cfg.Now().Add(ConfirmTime).Truncate(time.Millisecond)
	if asked.Code, err = g.codes.sign(id, r, asked.Ends.UnixMilli()); err != nil {
		return err
	}

	// List all configured issuers or, if the request is for one issuer, only that issuer and its aliases.
	iss, one := r.Match.Get("iss")
	text, _ := iss.AsString()
	policy := g.cfg.Table.Policy()
	asked.Issuers = policy.IssuerNames()
	if others := policy.OtherNames(text); one && (len(others) > 0 || slices.Contains(asked.Issuers, text)) {
		asked.Issuers = append([]string{text}, others...)
	} else if one {
		asked.Issuers = nil
	}
	return asked
}

// narrowerThanIssuer reports whether r matches on any claim other than iss.
func narrowerThanIssuer(r *revocation.Request) bool {
	return slices.ContainsFunc(r.Match.Names(), func(name string) bool { return name != "iss" })
}

// describeEffect describes what a request would deny. The text contains no values of the match.
func describeEffect(r *revocation.Request) string {
	tokens := "every token of every issuer"
	if narrowerThanIssuer(r) {
		tokens = "every matching token"
	} else if len(r.Match.Names()) > 0 {
		tokens = "every token of the issuer"
	}

	switch {
	case r.Action == revocation.Block && r.ExpiresAt != 0:
		return tokens + ", old or new, until " + time.UnixMilli(r.ExpiresAt).UTC().Format(time.RFC3339)
	case r.Action == revocation.Block:
		return tokens + ", old or new, until it is unblocked"
	case r.Below != nil:
		return fmt.Sprintf("%s whose claim %s is below %d, missing or not an integer",
			tokens, r.Below.Claim, r.Below.Value)
	case r.IssuedBefore != 0:
		return tokens + " issued before " + time.UnixMilli(r.IssuedBefore).UTC().Format(time.RFC3339Nano)
	}
	return tokens + " issued before now"
}

// ErrWithdrawal means that a request to withdraw (undo) a revocation must be repeated with the confirmation code in the
// [*ConfirmError].
var ErrWithdrawal = errors.New("the withdrawal is to be confirmed")

// ConfirmWithdrawal returns a [*ConfirmError] unless code confirms the withdrawal of a rule. effect describes the rule
// to the caller. The code covers that text too, so it stops working if the rule changes after the caller has read it.
func (t *Ticket) ConfirmWithdrawal(r *revocation.Request, effect, code string) error {
	if t.dryRun || t.caller == nil || !t.caller.Remote {
		return nil
	}
	id := "withdraw\x00" + t.caller.ID + "\x00" + effect
	if t.gate.isValidCode(code, id, r) {
		return nil
	}
	return t.gate.fillConfirmError(id, r, &ConfirmError{Effect: effect, Refusal: ErrWithdrawal})
}
