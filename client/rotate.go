package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/shared/jwtpart"
	"github.com/revokd/revokd/internal/shared/keyless"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

var (
	// ErrReused: the refresh token was spent earlier, so its session is revoked now. Answer 401. It matches ErrRevoked.
	ErrReused = fmt.Errorf("%w: it was spent earlier, and its session is revoked", ErrRevoked)
	// ErrInvalid: the token has no valid signature, is not valid yet, or has a claim that cannot be read. Answer 401.
	ErrInvalid = errors.New("client: the token is invalid")
)

// Next has the claims that go into the new refresh token. The new access token needs at least sid.
type Next struct {
	SID      string `json:"sid"`
	Gen      int    `json:"gen"`
	AuthTime int64  `json:"auth_time"` // Unix seconds
}

// Rotation is the answer of [Client.Rotate].
type Rotation struct {
	Outcome string // rotated, repeated, reused, revoked or unknown; empty if no node checked the token
	Next    Next   // set if the error is nil
	// Receipt says which nodes know of the outcome. Its Ack is AckLocal if no majority has confirmed in time.
	Receipt Receipt
}

// Grace sets how long a spent refresh token may be presented again and get the same answer, without counting as reuse:
// 1 s to 400 days. It ends early when the token's successor is spent. The default is 30 s.
func Grace(d time.Duration) Option { return func(w *writeOptions) { w.grace = durationpb.New(d) } }

// Rotate is called instead of a check when a refresh token is exchanged. The node marks the token as spent. It verifies
// the token first, which needs the key, unless the caller has done so and says it with [Verified]. The caller must make
// sure that it is a refresh token. Only the options [Grace] and [Verified] count.
//
// If the error is nil, issue new tokens with the claims in Next. Concurrent calls for one token all get the same Next.
// Answer 401 only if the error matches [ErrRevoked] or [ErrInvalid]. [Config.OnUnknown] does not apply.
//
// Concurrent rotations share one call to the node, except those whose deadline is within a second.
func (c *Client) Rotate(ctx context.Context, token string, o ...Option) (Rotation, error) {
	if !utf8.ValidString(token) {
		return Rotation{}, errNoJWT
	}
	return c.rotate(ctx, &revokdv1.RotateRequest{Subject: &revokdv1.RotateRequest_Token{Token: token}}, o)
}

var errNoJWT = fmt.Errorf("%w: it is no signed JWT in compact form", ErrInvalid)

// RotateVerified is [Client.Rotate] for a token that the caller has verified. It sends only the payload and the key
// id, so the node needs no key of the issuer. Unlike the option [Verified], it cannot tell apart two tokens without a
// jti that have the same user and times.
func (c *Client) RotateVerified(ctx context.Context, token string, o ...Option) (Rotation, error) {
	payload := jwtpart.Payload(token)
	var fields map[string]any // not a struct, whose field would match "KID" as well as "kid"
	err := json.Unmarshal(jwtpart.Header(token), &fields)
	if err != nil || len(payload) == 0 || strings.Count(token, ".") != 2 {
		return Rotation{}, errNoJWT
	}

	req := &revokdv1.RotateRequest{Subject: &revokdv1.RotateRequest_Payload{Payload: payload}}
	if kid, _ := fields["kid"].(string); kid != "" {
		req.KeyId = &kid
	}
	return c.rotate(ctx, req, o)
}

func (c *Client) rotate(ctx context.Context, req *revokdv1.RotateRequest, options []Option) (Rotation, error) {
	var w writeOptions
	for _, apply := range options {
		apply(&w)
	}
	req.Grace = w.grace
	req.Verified = w.isVerified(req.GetToken())

	var retry atomic.Bool // attempts can overlap
	type response = revokdv1.RotateResponse
	o := nodepool.Call(ctx, c.r.Pool(), nodepool.Write, func(
		ctx context.Context, n nodepool.Node, _ func(),
	) (*response, error) {
		if !retry.Swap(true) && c.mayCoalesceRotation(ctx, req) {
			return c.coalesceRotation(ctx, n, req)
		}
		return c.rotateAlone(ctx, n, req)
	})
	if o.Err != nil {
		return Rotation{}, rotationError(o.Err)
	}

	m := o.Value
	r := Rotation{Receipt: receiptOf(m.GetReceipt())}
	r.Outcome = strings.ToLower(strings.TrimPrefix(m.GetOutcome().String(), "ROTATION_"))
	switch m.GetOutcome() {
	case revokdv1.Rotation_ROTATION_ROTATED, revokdv1.Rotation_ROTATION_REPEATED:
		r.Next = Next{m.GetNext().GetSid(), int(m.GetNext().GetGen()), int64(m.GetNext().GetAuthTime())}
		return r, nil
	case revokdv1.Rotation_ROTATION_REUSED:
		// Wait, so that the next check refuses the session's access tokens.
		return r, errors.Join(ErrReused, c.awaitWrite(ctx, r.Receipt, o.Node))
	case revokdv1.Rotation_ROTATION_REVOKED:
		return r, ErrRevoked
	}
	return r, c.cfg.reword(unknownError(m.GetUnknownCause(), m.GetHint()))
}

// rotateAlone is one attempt of a rotation, in a call of its own.
func (c *Client) rotateAlone(
	ctx context.Context, n nodepool.Node, req *revokdv1.RotateRequest,
) (*revokdv1.RotateResponse, error) {
	res, err := c.service(n).Rotate(ctx, connect.NewRequest(req))
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// rotationError wraps a failed rotation's error in the matching error of this package. A fault of the caller or of the
// node must not look like an invalid token, because that would log users out.
func rotationError(err error) error {
	detail, cause := wire.Detail[revokdv1.ErrorDetail](err), errors.Unwrap(err) // cause does not match ErrRefused
	switch code := connect.CodeOf(err); {
	case errors.Is(err, ErrUnavailable):
	case detail.GetKind() == "expired":
		return fmt.Errorf("%w: %w", ErrExpired, cause)
	case detail.GetField() == "grace", detail.GetValueKind() == keyless.ValueKind:
		return fmt.Errorf("%w: %w", ErrConfig, cause)
	case code == connect.CodeInvalidArgument, detail.GetKind() == "not_yet_valid":
		return fmt.Errorf("%w: %w", ErrInvalid, cause)
	}
	return err
}
