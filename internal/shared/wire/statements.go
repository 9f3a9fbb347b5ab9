package wire

import (
	"google.golang.org/protobuf/proto"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// WithoutStatements returns what to send in place of req after err, if that is the refusal of a node before 0.8 for
// the statements that req's tokens are verified. Such a node has done nothing. Otherwise it returns nil.
func WithoutStatements(req proto.Message, err error) proto.Message {
	if d := Detail[revokdv1.ErrorDetail](err); d.GetKind() != "malformed" || d.GetField() != "body" {
		return nil
	}

	// Copy it by its encoding, because the client keeps the fields of a write as unknown ones.
	plain := req.ProtoReflect().New().Interface()
	encoded, _ := proto.Marshal(req) // cannot fail: it has just been sent
	if proto.Unmarshal(encoded, plain) != nil {
		return nil
	}

	size := proto.Size(plain)
	switch m := plain.(type) {
	case *revokdv1.LogoutRequest:
		m.Verified, m.RefreshTokenVerified = false, false
		m.VerifiedIfKeyless, m.RefreshTokenVerifiedIfKeyless = false, false
	case *revokdv1.RotateRequest:
		m.Verified, m.VerifiedIfKeyless = false, false
	case *revokdv1.RevokeRequest:
		m.Verified, m.VerifiedIfKeyless = false, false
		for _, k := range m.Keeps {
			k.Verified, k.VerifiedIfKeyless = false, false
		}
	}
	if proto.Size(plain) == size {
		return nil
	}
	return plain
}
