package wire

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// refusalOf returns a node's error of a kind, for a field of the request.
func refusalOf(kind, field string) error {
	return ItemError(&pb.ItemError{Code: "invalid_argument", Detail: &pb.ErrorDetail{Kind: kind, Field: field}})
}

// errUnknownField is how a node before 0.8 refuses a statement.
var errUnknownField = refusalOf("malformed", "body")

// The request for an older node loses every statement and nothing else. The original keeps them, for a newer node.
func TestWithoutStatementsDropsOnlyStatements(t *testing.T) {
	keep := func(verified bool) *pb.Keep { return &pb.Keep{Verified: verified} }
	for _, c := range []struct{ req, want proto.Message }{
		{&pb.LogoutRequest{RefreshToken: "r", Verified: true}, &pb.LogoutRequest{RefreshToken: "r"}},
		{&pb.LogoutRequest{RefreshToken: "r", RefreshTokenVerified: true}, &pb.LogoutRequest{RefreshToken: "r"}},
		{&pb.RotateRequest{Verified: true}, &pb.RotateRequest{}},
		{&pb.RevokeRequest{Comment: "c", Verified: true}, &pb.RevokeRequest{Comment: "c"}},
		{
			&pb.RevokeRequest{Keeps: []*pb.Keep{keep(true), keep(false), keep(true)}},
			&pb.RevokeRequest{Keeps: []*pb.Keep{keep(false), keep(false), keep(false)}},
		},
	} {
		original := proto.Clone(c.req)
		if got := WithoutStatements(c.req, errUnknownField); !proto.Equal(got, c.want) {
			t.Errorf("WithoutStatements(%T{%v}) = %v, want {%v}", original, original, got, c.want)
		}
		if !proto.Equal(c.req, original) {
			t.Errorf("WithoutStatements(%T{%v}) changed its argument to {%v}", original, original, c.req)
		}
	}
}

// A write is not repeated after any other outcome, when it may have been carried out, nor if it states nothing.
func TestWithoutStatementsRepeatsNothingElse(t *testing.T) {
	stated := &pb.LogoutRequest{Verified: true}
	for name, c := range map[string]struct {
		req proto.Message
		err error
	}{
		"success":         {stated, nil},
		"lost connection": {stated, errors.New("connection reset")},
		"malformed token": {stated, refusalOf("malformed", "token")},
		"large body":      {stated, refusalOf("too_large", "body")},
		"no statement":    {&pb.LogoutRequest{RefreshToken: "r"}, errUnknownField},
	} {
		if got := WithoutStatements(c.req, c.err); got != nil {
			t.Errorf("%s: WithoutStatements() = {%v}, want nil", name, got)
		}
	}
}
