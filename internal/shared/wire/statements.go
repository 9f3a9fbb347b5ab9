package wire

import (
	"google.golang.org/protobuf/proto"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// HeaderVerifiedIfKeyless lists the tokens of a request that an adapter has verified, with commas between them:
// "token", "refreshToken", "keeps.0" and so on. Only a node without a key relies on it, because such a token may be a
// gateway's or a partner's. It is a header because nodes before 0.8 ignore that, and refuse an unknown field.
const HeaderVerifiedIfKeyless = "Revokd-Verified-If-Keyless"

// HeaderCommand is in the requests of revokd's commands. Their tokens, and that they mark them as verified, show
// nothing about the applications.
const HeaderCommand = "Revokd-Command"

// HeaderPasted is in the console's requests. Without a key it marks tokens as verified that a person has merely pasted.
const HeaderPasted = "Revokd-Pasted"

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
	case *revokdv1.RotateRequest:
		m.Verified = false
	case *revokdv1.RevokeRequest:
		m.Verified = false
		for _, k := range m.Keeps {
			k.Verified = false
		}
	}
	if proto.Size(plain) == size {
		return nil
	}
	return plain
}
