// Package refusal translates errors for callers of the API: their kind, the field, the limit, and whether a retry may
// succeed. Each protocol maps a [Refusal] to its own codes.
//
// No refusal contains a token, a key or the value of a claim. The package has no state.
package refusal

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/keyless"
	"github.com/revokd/revokd/internal/token"
)

// Code is the class of a refusal, as metrics and traces name it. The names are those of gRPC.
type Code string

// The codes.
const (
	OK                 Code = "ok"
	Aborted            Code = "aborted"
	AlreadyExists      Code = "already_exists"
	Canceled           Code = "canceled"
	DeadlineExceeded   Code = "deadline_exceeded"
	FailedPrecondition Code = "failed_precondition"
	Internal           Code = "internal"
	InvalidArgument    Code = "invalid_argument"
	PermissionDenied   Code = "permission_denied"
	ResourceExhausted  Code = "resource_exhausted"
	Unauthenticated    Code = "unauthenticated"
	Unavailable        Code = "unavailable"
)

// Refusal is the part of an error that a caller may see.
type Refusal struct {
	Code      Code
	Kind      string // one of the kinds in docs/api/refusals.md
	Field     string // the request field at fault, if any
	ValueKind string // what kind of value the field had, such as "string"; never the value itself
	Limit     string // what would be accepted, or another remedy
	// Message describes the refusal. It never has the text of an unknown error, because that may contain secrets.
	Message string
	// RetryAfter is how many seconds the caller should wait before a retry, or 0 if there is no such advice.
	RetryAfter int
	Cause      error // the sentinel error in the table that matched; nil if none did
}

// Final reports whether the same request would be refused again. Otherwise it may succeed later.
func (r Refusal) Final() bool {
	return r.RetryAfter == 0 && r.Code != DeadlineExceeded && r.Code != Canceled && r.Code != Internal
}

// Unexpected reports whether r stands for an error that this package does not know. The API caller sees only "internal
// error", so the server should log the original.
func (r Refusal) Unexpected() bool { return r.Code == Internal && r.Cause == nil }

// BadInput reports whether the request or its token is at fault. Anybody can cause such a refusal on a healthy node.
func (r Refusal) BadInput() bool {
	return r.Code == InvalidArgument || r.Kind == "expired" || r.Kind == "not_yet_valid" ||
		r.Kind == "keys_unavailable" && r.ValueKind == valueKindUnknownKey
}

// valueKindUnknownKey is the ValueKind of a "keys_unavailable" refusal whose token names an unknown key, which may be
// forged. It distinguishes that case from an identity provider that is down.
const valueKindUnknownKey = "unknown_key"

// Of returns the refusal for an error. Of(nil) is a Refusal with the code OK and no other field set.
func Of(err error) (r Refusal) {
	if err == nil {
		return Refusal{Code: OK}
	}
	if r, ok := asForwarded(err); ok {
		return r
	}

	for i := range table {
		if errors.Is(err, table[i].err) {
			r = table[i].Refusal
			r.Cause = table[i].err
			break
		}
	}

	// If err matched a row of the table, a FieldError in it only adds details. Otherwise the refusal is built from the
	// FieldError alone.
	if e, ok := errors.AsType[*revocation.FieldError](err); ok {
		if r.Cause == nil {
			r = Refusal{Code: InvalidArgument, Kind: e.Kind, Field: e.Field, Message: e.Error()}
		}
		// The row's message says that the token is not a JWT, which would mislead if only its exp is malformed.
		if e.Field == "exp" && errors.Is(err, token.ErrMalformed) {
			r.Message = "the token's " + e.Error()
		}
		if r.Limit == "" {
			r.Limit = e.Limit
			r.ValueKind = e.ValueKind
		}
	}

	if r.Code == "" {
		return internalRefusal
	}
	r.addDetails(err)
	return r
}

// addDetails fills in details from the typed errors that err wraps. If several set the same field, the last one wins.
func (r *Refusal) addDetails(err error) {
	if errors.Is(err, token.ErrRefetchPending) {
		r.ValueKind = valueKindUnknownKey
	}
	if errors.Is(err, token.ErrKeyless) {
		r.ValueKind = keyless.ValueKind
	}

	// Errors that bring their own explanation or remedy.
	if e, ok := errors.AsType[*voters.WaitError](err); ok {
		r.Limit = "it waits for " + e.For
	}
	if e, ok := errors.AsType[health.VotersDown](err); ok {
		r.Message = "the voter was not removed, because no quorum would remain"
		r.Limit = e.Error() + "; start or replace them first"
	}
	if e, ok := errors.AsType[node.SessionError](err); ok {
		r.Message = e.Error()
	}
	if e, ok := errors.AsType[*node.KeysError](err); ok {
		r.Limit = e.Why
	}
	if e, ok := errors.AsType[*explainedError](err); ok {
		r.Limit = e.why
	}
	if e, ok := errors.AsType[*cluster.ReasonError](err); ok {
		r.Limit = e.Why
	}

	// For rate limits and quotas, say whose limit was reached.
	if e, ok := errors.AsType[*admission.RateError](err); ok {
		r.RetryAfter = int(e.Wait/time.Second) + 1
		r.Field = "writer"
		if e.Issuer {
			r.Field = "match.iss"
		}
	}
	if e, ok := errors.AsType[*node.QuotaError](err); ok {
		r.Limit = fmt.Sprintf("at most %d live revocations for one {%s}: ", e.Limit, strings.Join(e.Claims, ","))
		if e.Grant {
			r.Limit += "records of the credential"
		} else {
			r.Field = "match.iss"
			r.Limit += "--issuer-records"
		}
	}

	// These wrappers come last, because they override or use the fields set above.
	if e, ok := errors.AsType[*inFieldError](err); ok {
		r.Field = e.field
	}
	if _, ok := errors.AsType[*verboseError](err); ok && !strings.Contains(r.Message, r.Limit) {
		r.Message += ": " + r.Limit
	}
}

// Bad returns an error for an invalid request field. The arguments become the [Refusal] fields of the same names.
func Bad(field, kind, valueKind, limit string) error {
	return &revocation.FieldError{Field: field, Kind: kind, ValueKind: valueKind, Limit: limit}
}

// InField wraps an error with the name of the request field that caused it. It returns nil for nil.
func InField(field string, err error) error {
	if err == nil {
		return nil
	}
	return &inFieldError{field, err}
}

type inFieldError struct {
	field string
	err   error
}

func (e *inFieldError) Error() string { return e.field + ": " + e.err.Error() }
func (e *inFieldError) Unwrap() error { return e.err }

// Because wraps an error with an explanation, which becomes [Refusal.Limit].
func Because(err error, why string) error { return &explainedError{err, why} }

type explainedError struct {
	err error
	why string
}

func (e *explainedError) Error() string { return e.err.Error() + ": " + e.why }
func (e *explainedError) Unwrap() error { return e.err }

// Verbose wraps an error so that [Refusal.Limit], which often names the remedy, is appended to [Refusal.Message]. Many
// applications log only the message. It returns nil for nil.
func Verbose(err error) error {
	if err == nil {
		return nil
	}
	return &verboseError{err}
}

type verboseError struct{ error }

func (e *verboseError) Unwrap() error { return e.error }

// All returns the refusal for each sentinel error that [Of] knows.
func All() (list []Refusal) {
	for _, row := range table {
		list = append(list, row.Refusal)
	}
	return list
}
