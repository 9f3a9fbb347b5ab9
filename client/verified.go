package client

import (
	"slices"
	"strings"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/shared/keyless"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Verified marks these tokens as verified by the caller, so that the node needs no key for them. It applies where the
// same call passes one of them: as its token, or in [RefreshToken] or [Keep]. The node verifies the call's other tokens
// itself. [Client.RevokeAll] ignores it, and has [Item.Verified] instead.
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

// stateLogout adds the statements of the option to req. It returns the fields with the other tokens that login has
// verified, for [wire.HeaderVerifiedIfKeyless].
func (w *writeOptions) stateLogout(req *revokdv1.LogoutRequest, login clientapi.Login) (ifKeyless []string) {
	state := func(field, token string) bool {
		if token != "" && !w.isVerified(token) && login != nil && login(token) {
			ifKeyless = append(ifKeyless, field)
		}
		return w.isVerified(token)
	}
	req.Verified = state("token", req.GetToken())
	req.RefreshTokenVerified = state("refreshToken", req.RefreshToken)
	return ifKeyless
}

// logoutRequest wraps req, with the fields that [writeOptions.stateLogout] has returned.
func logoutRequest(req *revokdv1.LogoutRequest, ifKeyless []string) *connect.Request[revokdv1.LogoutRequest] {
	r := connect.NewRequest(req)
	if len(ifKeyless) > 0 {
		r.Header().Set(wire.HeaderVerifiedIfKeyless, strings.Join(ifKeyless, ","))
	}
	return r
}

// unmarkedError is the refusal of a token by a node without a key, with the advice for a caller of this package.
type unmarkedError struct{ error }

func (e unmarkedError) Unwrap() error { return e.error }

func (e unmarkedError) Error() string {
	return strings.Replace(e.error.Error(), keyless.Mark, "add the option client.Verified(token)", 1)
}

// reword rewrites a node's error to name the settings as the application knows them, as for an embedded node.
func (c *Config) reword(err error) error {
	if wire.Detail[revokdv1.ErrorDetail](err).GetValueKind() == keyless.ValueKind {
		err = unmarkedError{err}
	}
	if reword := replica.HooksOf(c).Reword; reword != nil {
		return reword(err)
	}
	return err
}
