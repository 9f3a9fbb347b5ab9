package revocation

import (
	"errors"
	"fmt"
)

// The errors of this package. Each calls for a different reaction from the caller. Match them with errors.Is.
var (
	// ErrInvalid: the request can never be accepted as it is. The [*FieldError] gives the reason.
	ErrInvalid = errors.New("invalid")
	// ErrDuplicateClaim: a JSON object has a claim twice, and parsers would disagree about its value.
	ErrDuplicateClaim = errors.New("claim named twice")
	// ErrFull: the table has no room for a new revocation. No record was dropped to make room. Retry when some have
	// expired.
	ErrFull = errors.New("table is full")
	// ErrShapes: the revocation needs a new [Shape], and the limit on the number of live shapes has been reached.
	ErrShapes = errors.New("too many combinations of claim names")
	// ErrWriterShapes: one writer has used up its quota of live shapes. It matches [ErrShapes].
	ErrWriterShapes = fmt.Errorf("%w of one writer", ErrShapes)
	// ErrUnknownShape: a record names a shape for which the table has no definition.
	ErrUnknownShape = errors.New("shape is not defined")
	// ErrShapeConflict: the definition of a shape has the id of a different shape.
	ErrShapeConflict = errors.New("shape id names another shape")
	// ErrRecord: the bytes are not a valid record.
	ErrRecord = errors.New("malformed record")
	// ErrKey: a record was made with a fingerprint key that is not in the table's [Ring]. It is also the error for a
	// new ring that is malformed or is not a successor of the current one.
	ErrKey = errors.New("fingerprint key is not in the ring")
)

// FieldError says which field of a request was refused, what kind of value it had and which limit applies. It never
// contains the value itself. It matches [ErrInvalid].
type FieldError struct {
	Field     string // such as "expires_at", "match", or the name of a claim
	Kind      string // "out_of_range", "malformed", "too_large", "missing", "conflict" or "not_allowed"
	ValueKind string // such as "string", "integer", "object" or "milliseconds"; may be empty
	Limit     string // in words, such as "at most 512 bytes"
}

func (e *FieldError) Error() string {
	s := fmt.Sprintf("%s: %s", e.Field, e.Kind)
	if e.ValueKind != "" && e.ValueKind != e.Kind { // both are "missing" for an absent claim
		s += " (" + e.ValueKind + ")"
	}
	if e.Limit != "" {
		s += ": " + e.Limit
	}
	return s
}

// Is makes every FieldError match [ErrInvalid].
func (e *FieldError) Is(target error) bool { return target == ErrInvalid }
