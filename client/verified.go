package client

import (
	"context"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Verified states that the caller has verified the signatures of these tokens, so that the node needs no key for them.
// It applies where the same call passes one of them: as its token, or in [RefreshToken] or [Keep]. The node verifies
// the call's other tokens itself, and so do nodes before 0.8. [Client.RevokeAll] ignores it.
//
// Never pass a token that your verifier has not accepted, such as a refresh token straight from a cookie: anybody could
// then log anybody out. An expired token with a valid signature may be passed.
func Verified(tokens ...string) Option {
	return func(w *writeOptions) { w.verified = append(w.verified, tokens...) }
}

// isVerified reports whether [Verified] has named token.
func (w *writeOptions) isVerified(token string) bool {
	return token != "" && slices.Contains(w.verified, token)
}

// callStating sends req, which may state that its tokens are verified. A node before 0.8 refuses such a request before
// it does anything, and then gets it again without the statements.
func callStating[Q, A any](
	ctx context.Context, call func(context.Context, *connect.Request[Q]) (*connect.Response[A], error), req *Q,
) (*connect.Response[A], error) {
	res, err := call(ctx, connect.NewRequest(req))
	if d := wire.Detail[revokdv1.ErrorDetail](err); d.GetKind() != "malformed" || d.GetField() != "body" {
		return res, err
	}

	// Other attempts share req, and its fields may be readable only after encoding: see detach.
	plain := new(Q)
	m := any(plain).(proto.Message)
	encoded, _ := proto.Marshal(any(req).(proto.Message)) // cannot fail: it has just been sent
	if proto.Unmarshal(encoded, m) != nil || !dropStatements(m) {
		return res, err
	}
	return call(ctx, connect.NewRequest(plain))
}

// dropStatements clears what [Verified] has set in a request, and reports whether there was any.
func dropStatements(req proto.Message) bool {
	size := proto.Size(req)
	switch m := req.(type) {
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
	return proto.Size(req) < size
}
