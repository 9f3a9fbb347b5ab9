package wire

import (
	"errors"

	"connectrpc.com/connect"

	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// Detail returns the first detail of the message type T in an error from a node, or nil.
func Detail[T any](err error) *T {
	if coded, ok := errors.AsType[*connect.Error](err); ok {
		for _, d := range coded.Details() {
			m, _ := d.Value() // nil for a type that only a later release knows
			if found, ok := any(m).(*T); ok {
				return found
			}
		}
	}
	return nil
}

// ItemError converts the protobuf error of one item to a *connect.Error with the same code, message and detail.
func ItemError(e *pb.ItemError) error {
	code := connect.CodeUnknown
	_ = code.UnmarshalText([]byte(e.GetCode())) // an unknown name leaves the code as it is
	coded := connect.NewWireError(code, errors.New(e.GetMessage()))
	if detail, err := connect.NewErrorDetail(e.GetDetail()); err == nil {
		coded.AddDetail(detail)
	}
	return coded
}

// Permanent reports whether e blames the item of a bulk write itself, so that sending it again is useless. Other
// errors, such as a full table, are worth a retry.
func Permanent(e *pb.ItemError) bool {
	switch e.GetCode() {
	case "invalid_argument", "not_found", "already_exists", "permission_denied", "unauthenticated",
		"failed_precondition", "out_of_range":
		return true
	}
	return false
}

// NodeTakesNoWrites reports whether a write was refused for a fault of the node itself, so that another may take it.
func NodeTakesNoWrites(err error) bool {
	kind := Detail[pb.ErrorDetail](err).GetKind()
	return kind == "disk" || kind == "disk_full" || kind == "audit" || kind == "not_ready"
}
