package rpc

import (
	"context"
	"math"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// mintToken signs a token with the issuer of a development node.
func (f *Front) mintToken(_ context.Context, _ *server.Request, m *pb.MintTokenRequest) (*pb.MintTokenResponse, error) {
	p := devissuer.Params{Sub: m.GetSub(), Sid: m.GetSid(), Alg: m.GetAlg()}
	if revocation.String(p.Sub).Kind() != revocation.KindString {
		return nil, refusal.Bad("sub", "too_large", "string", "at most 512 bytes")
	}
	if revocation.String(p.Sid).Kind() != revocation.KindString {
		return nil, refusal.Bad("sid", "too_large", "string", "at most 512 bytes")
	}
	switch p.Alg {
	case "", "EdDSA", "ES256", "RS256", "HS256":
	default:
		return nil, refusal.Bad("alg", "out_of_range", "string", "EdDSA, ES256, RS256 or HS256")
	}

	var err error
	if p.TTL, err = connectapi.Duration("ttl", m.GetTtl(), revocation.MaxCeiling); err != nil {
		return nil, err
	}
	iat, err := connectapi.Millis("iat", m.GetIat())
	if err != nil {
		return nil, err
	}
	if iat != 0 {
		p.IssuedAt = time.UnixMilli(iat)
	}

	if _, err := claimsOf(m.GetClaims()); err != nil { // only validates: refuse claims that a check would refuse
		return nil, err
	}
	if len(m.GetClaims().GetFields()) > 0 {
		p.Claims = floatsToInts(m.GetClaims().AsMap()).(map[string]any)
	}

	wall, _ := f.checker.Clocks()
	t, err := f.devIssuer.Mint(p, time.UnixMilli(wall))
	return &pb.MintTokenResponse{Token: t}, err
}

// floatsToInts converts the integral float64 values in v, which comes from a Struct, to int64. Otherwise a token could
// contain 7e0 instead of 7.
func floatsToInts(v any) any {
	switch v := v.(type) {
	case float64:
		if v == math.Trunc(v) && math.Abs(v) < maxExactInteger {
			return int64(v)
		}
	case map[string]any:
		for name, e := range v {
			v[name] = floatsToInts(e)
		}
	case []any:
		for i, e := range v {
			v[i] = floatsToInts(e)
		}
	}
	return v
}
