package client

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// Option changes a write.
type Option func(*writeOptions)

// writeOptions collects what the options of one call have set.
type writeOptions struct {
	reason         revocation.Reason
	comment        string
	ack            Ack
	ackTimeout     time.Duration
	issuedBefore   time.Time
	expiresAt      time.Time
	idempotencyKey string
	confirm        func(Confirmation) bool
	refreshToken   string
	keeps          []*revokdv1.Keep
	verified       []string
	grace          *durationpb.Duration
	noWait         bool            // only for the first logout of a password change
	due            <-chan struct{} // only for the second: closed when it may begin
}

// Because gives the reason by a constant, such as [revocation.ReasonPasswordChanged].
func Because(reason revocation.Reason) Option { return func(w *writeOptions) { w.reason = reason } }

// Comment adds free text to the node's audit log, at most 256 bytes.
func Comment(text string) Option { return func(w *writeOptions) { w.comment = text } }

// Ack says which voters must hold a write durably before the call returns.
type Ack uint8

// The levels. AckDefault means a majority of the voters. AckLocal means the node that takes the write, and is the only
// level at which the call may return before the checks of other processes see the write.
const (
	AckDefault Ack = iota
	AckLocal
	AckQuorum
	AckAll
)

// Acknowledged sets the [Ack] level of a write and the timeout for reaching it. A limit of 0 is the node's default.
// It does not limit the wait for leases.
func Acknowledged(level Ack, limit time.Duration) Option {
	return func(w *writeOptions) { w.ack, w.ackTimeout = level, limit }
}

// IssuedBefore sets the cutoff: tokens issued before it are revoked.
func IssuedBefore(t time.Time) Option { return func(w *writeOptions) { w.issuedBefore = t } }

// ExpiresAt sets the time when the node may evict the revocation.
func ExpiresAt(t time.Time) Option { return func(w *writeOptions) { w.expiresAt = t } }

// IdempotencyKey makes several calls count as one, if they have the same key and reach the same node within ten
// minutes. They then share the cutoff of the first one, so tokens issued in between stay valid. By default a call has
// no key.
func IdempotencyKey(key string) Option { return func(w *writeOptions) { w.idempotencyKey = key } }

// Keep exempts the sessions of signed tokens from a logout, or the tokens themselves if they name no session: "log out
// all other devices". If the refresh token is a JWT, pass it too.
func Keep(tokens ...string) Option {
	return func(w *writeOptions) {
		for _, token := range tokens {
			w.keeps = append(w.keeps, &revokdv1.Keep{Kept: &revokdv1.Keep_Token{Token: token}})
		}
	}
}

// Confirm lets a call revoke every token, every token of an issuer, or the tokens of later logins too. The node first
// describes the effect, and carries out the call if ask returns true. Without Confirm such a call fails with
// [ErrRefused] and the code FailedPrecondition, and nothing is revoked. ask is not called after the call has returned.
func Confirm(ask func(Confirmation) bool) Option { return func(w *writeOptions) { w.confirm = ask } }

// Confirmation describes the effect of a call that would revoke a large number of tokens.
type Confirmation struct {
	Effect  string   // a description for people
	Issuers []string // the issuers concerned, as far as the node knows them
	Held    int      // number of revocations that the node holds, of all kinds
}

// callWithConfirmation runs call. If the node demands a confirmation and the Confirm callback agrees, it runs call
// again with the node's confirmation code in o.
func (w *writeOptions) callWithConfirmation(o *revokdv1.WriteOptions, call func() (Receipt, error)) (Receipt, error) {
	r, err := call()
	if w.confirm == nil {
		return r, err
	}
	asked := wire.Detail[revokdv1.Confirmation](err)
	if asked == nil {
		return r, err
	}

	question := Confirmation{Effect: asked.GetEffect(), Issuers: asked.GetIssuers(), Held: int(asked.GetLiveRecords())}
	agreed := w.confirm(question)
	if !agreed {
		return r, err
	}
	o.Confirmation = asked.GetCode()
	return call()
}

// applyOptions converts options to the message that is sent. It adds no idempotency key: a node would answer a retry
// with the cutoff of the first attempt, and a token that was renewed in between would stay valid.
func applyOptions(list []Option) (w writeOptions, o *revokdv1.WriteOptions) {
	for _, apply := range list {
		apply(&w)
	}
	// The key is copied, because the write may outlive its caller.
	o = &revokdv1.WriteOptions{Ack: revokdv1.AckLevel(w.ack), IdempotencyKey: strings.Clone(w.idempotencyKey)}
	if w.ackTimeout > 0 {
		o.AckTimeout = durationpb.New(w.ackTimeout)
	}
	return w, o
}

// parseOptions is applyOptions for calls other than logouts. It also validates the reason.
func parseOptions(list []Option) (w writeOptions, o *revokdv1.WriteOptions, reason revokdv1.Reason, err error) {
	w, o = applyOptions(list)
	if w.refreshToken != "" {
		return w, nil, 0, fmt.Errorf("%w: RefreshToken is only for Logout and its variants", ErrConfig)
	}
	if reason, err = reasonOf(w.reason.String()); err != nil {
		return w, nil, 0, err
	}
	return w, o, reason, nil
}

// reasonOf converts a name such as "password-changed".
func reasonOf(name string) (revokdv1.Reason, error) {
	reason, err := revocation.ParseReason(name)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return revokdv1.Reason(reason), nil
}

func timestampOrNil(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}
