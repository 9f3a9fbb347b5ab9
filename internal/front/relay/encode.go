package relay

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/service"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// This file encodes the writes of the Redis protocol as API requests. It encodes only the fields that this protocol
// sets, but never silently drops any other field: each function works on a copy of its input, clears every field that
// it encodes with [getAndClear], and fails if anything is left. A new field is therefore refused until it is encoded
// here.

// errNotEncoded reports a bug: a write has a field or a value that the node would not receive.
var errNotEncoded = errors.New("a sidecar cannot forward this part of a write")

// getAndClear returns the value of a field and clears the field.
func getAndClear[T any](field *T) (value T) {
	value, *field = *field, value
	return value
}

// checkAllEncoded returns an error that names the first non-zero field of the struct rest, or nil if there is none.
// Encoders clear each field that they encode, so a non-zero field is one that the node would not receive.
func checkAllEncoded(rest any) error {
	v := reflect.ValueOf(rest)
	if v.IsZero() {
		return nil
	}
	for _, field := range reflect.VisibleFields(v.Type()) {
		if !field.Anonymous && !v.FieldByIndex(field.Index).IsZero() {
			return fmt.Errorf("%w: %T.%s", errNotEncoded, rest, field.Name)
		}
	}
	return fmt.Errorf("%w: %T", errNotEncoded, rest)
}

// checkOptions refuses the options that [Front.Write] would not honour.
func checkOptions(o service.Options) error {
	o.FirstItem = 0                              // the node sets this itself for every batch
	o.WaitForRateLimit, o.NoAfter = false, false // Write uses them to choose between a batch and a stream
	o.GroupCommit = false                        // safe to ignore: it affects only performance
	return checkAllEncoded(o)
}

var protoScopes = map[service.Scope]pb.Scope{
	service.ScopeDefault: pb.Scope_SCOPE_UNSPECIFIED, service.ScopeToken: pb.Scope_SCOPE_TOKEN,
	service.ScopeSession: pb.Scope_SCOPE_SESSION, service.ScopeUser: pb.Scope_SCOPE_SUBJECT,
}

// encodeWrite encodes a write request as an item of a batch.
func encodeWrite(o service.WriteRequest) (m *pb.RevokeRequest, err error) {
	if o.Err != nil {
		return nil, o.Err
	}

	m = &pb.RevokeRequest{
		Reason: pb.Reason(getAndClear(&o.Reason)), Attachment: connectapi.Attachment(getAndClear(&o.Attachment)),
		ExpiresAt: timestampOf(getAndClear(&o.ExpiresAt)), IssuedBefore: timestampOf(getAndClear(&o.IssuedBefore)),
		Endless: getAndClear(&o.Endless),
	}
	o.WantsOutcome = false // the node tells it from the lack of an attachment
	if scope, ok := protoScopes[o.Scope]; ok {
		m.Scope = scope
		o.Scope = 0
	}

	switch getAndClear(&o.Target) {
	case service.ByToken:
		if !utf8.ValidString(o.Token) { // a protobuf string cannot carry it
			_, err := revocation.Clean("token", o.Token)
			return nil, cmp.Or(err, refusal.Bad("token", "malformed", "string", "must be valid UTF-8"))
		}
		m.Target = &pb.RevokeRequest_Token{Token: getAndClear(&o.Token)}
	case service.ByWho:
		target := &pb.RevokeRequest_Who{}
		target.Who, err = encodeWho(*getAndClear(&o.Who))
		m.Target = target
	case service.ByMatch:
		target := &pb.RevokeRequest_Match{}
		target.Match, err = encodeMatch(getAndClear(&o.Match))
		m.Target = target
	default:
		err = fmt.Errorf("%w: service.WriteRequest.Target", errNotEncoded)
	}
	return m, cmp.Or(err, checkAllEncoded(o))
}

// timestampOf converts Unix milliseconds, where 0 means "not set".
func timestampOf(ms int64) *timestamppb.Timestamp {
	if ms == 0 {
		return nil
	}
	return timestamppb.New(time.UnixMilli(ms))
}

// encodeMatch encodes a match. All of its values must be strings.
func encodeMatch(m revocation.Match) (*pb.Match, error) {
	claims := map[string]string{}
	for _, name := range m.Names() {
		v, _ := m.Get(name)
		s, ok := v.AsString()
		if !ok {
			return nil, fmt.Errorf("%w: a claim that is not a string", errNotEncoded)
		}
		claims[name] = s
	}
	return &pb.Match{Claims: claims}, nil
}

// encodeWho encodes the user, session, client and tenant whose tokens a write revokes. Each of these ids that is set
// must be a non-empty string.
func encodeWho(w revocation.Who) (m *pb.Who, err error) {
	id := func(v *revocation.Value) string {
		s, _ := v.AsString()
		// Leave an empty id in w, so that checkAllEncoded fails. If it were sent, the node would treat it as unset, and
		// might revoke a whole tenant instead of one user.
		if s != "" {
			getAndClear(v)
		}
		return s
	}

	m = &pb.Who{User: id(&w.User), Session: id(&w.Session), Client: id(&w.Client), Tenant: id(&w.Tenant)}
	if issuer, ok := w.Issuer.AsString(); ok {
		m.Issuer = &issuer
		w.Issuer = revocation.Value{}
	}
	if match := getAndClear(&w.Match); len(match.Names()) > 0 {
		m.Match, err = encodeMatch(match)
	}
	return m, cmp.Or(err, checkAllEncoded(w))
}

func encodeRenewal(r service.Renewal) (*pb.RotateRequest, error) {
	m := &pb.RotateRequest{
		Subject: &pb.RotateRequest_Token{Token: strings.ToValidUTF8(getAndClear(&r.Token), "?")},
		Grace:   durationpb.New(getAndClear(&r.Grace)),
	}
	return m, checkAllEncoded(r)
}

var protoLogoutScopes = map[service.LogoutScope]pb.LogoutScope{
	service.LogoutSession:      pb.LogoutScope_LOGOUT_SCOPE_SESSION,
	service.LogoutEverywhere:   pb.LogoutScope_LOGOUT_SCOPE_EVERYWHERE,
	service.LogoutOtherDevices: pb.LogoutScope_LOGOUT_SCOPE_OTHER_DEVICES,
}

func encodeLogout(l service.LogoutRequest) (m *pb.LogoutRequest, err error) {
	if l.Err != nil {
		return nil, l.Err
	}

	m = &pb.LogoutRequest{
		RefreshToken: strings.ToValidUTF8(getAndClear(&l.RefreshToken), "?"), Reason: pb.Reason(getAndClear(&l.Reason)),
	}
	if scope, ok := protoLogoutScopes[l.Scope]; ok {
		m.Scope = scope
		l.Scope = 0
	}

	if l.Who != nil {
		target := &pb.LogoutRequest_Who{}
		target.Who, err = encodeWho(*getAndClear(&l.Who))
		m.Target = target
	} else {
		m.Target = &pb.LogoutRequest_Token{Token: strings.ToValidUTF8(getAndClear(&l.Token), "?")}
	}
	return m, cmp.Or(err, checkAllEncoded(l))
}
