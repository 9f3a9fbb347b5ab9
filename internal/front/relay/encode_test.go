package relay

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
)

func claimMatch(t *testing.T, v revocation.Value) revocation.Match {
	t.Helper()
	m, err := revocation.NewMatch(map[string]revocation.Value{"role": v})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// setNonZero gives a field some value other than zero.
func setNonZero(t *testing.T, v reflect.Value) {
	t.Helper()
	switch {
	case v.Type() == reflect.TypeFor[revocation.Match]():
		v.Set(reflect.ValueOf(claimMatch(t, revocation.String("x"))))
	case v.Type() == reflect.TypeFor[revocation.Value]():
		v.Set(reflect.ValueOf(revocation.String("x")))
	case v.Type() == reflect.TypeFor[error]():
		v.Set(reflect.ValueOf(errors.New("x")))
	case v.Kind() == reflect.String:
		v.SetString("x")
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	default:
		t.Fatalf("setNonZero needs a case for %s", v.Type())
	}
}

// checkNoFieldDropped sets each field of base in turn, but for those in except, and encodes the result. Setting a field
// must change the encoded message or cause an error, and errNotEncoded must name the field.
func checkNoFieldDropped[T any, M proto.Message](t *testing.T, base T, encode func(T) (M, error), except ...string) {
	t.Helper()
	plain, err := encode(base)
	if err != nil {
		t.Fatal(err)
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[T]()) {
		if field.Anonymous || slices.Contains(except, field.Name) {
			continue
		}
		changed := base
		setNonZero(t, reflect.ValueOf(&changed).Elem().FieldByIndex(field.Index))
		m, err := encode(changed)
		if err == nil && proto.Equal(m, plain) {
			t.Errorf("encoding with %T.%s set gives the same message, want another or an error", base, field.Name)
		}
		if errors.Is(err, errNotEncoded) && !strings.HasSuffix(err.Error(), "."+field.Name) {
			t.Errorf("encoding with %T.%s set = %v, want an error that names the field", base, field.Name, err)
		}
	}
}

// Each field of a write either changes the forwarded message or causes an error. None is silently dropped.
func TestNoFieldIsDropped(t *testing.T) {
	// Target selects which other fields apply, so it is not varied but gets one call for each value.
	// The node derives WantsOutcome from the message.
	except := []string{"Target", "WantsOutcome"}
	checkNoFieldDropped(t, service.WriteRequest{Target: service.ByToken}, encodeWrite, except...)
	checkNoFieldDropped(t, service.WriteRequest{Target: service.ByMatch}, encodeWrite, except...)
	who := &revocation.Who{User: revocation.String("ann")}
	checkNoFieldDropped(t, service.WriteRequest{Target: service.ByWho, Who: who}, encodeWrite, except...)
	checkNoFieldDropped(t, revocation.Who{}, encodeWho)
	checkNoFieldDropped(t, service.Renewal{}, encodeRenewal)
	checkNoFieldDropped(t, revocation.Attachment{}, func(a revocation.Attachment) (proto.Message, error) {
		return encodeWrite(service.WriteRequest{Target: service.ByToken, Request: revocation.Request{Attachment: &a}})
	})
}

// A value or option that the sidecar cannot forward fails with errNotEncoded.
func TestUnencodedValuesAreRefused(t *testing.T) {
	number := claimMatch(t, revocation.Int(7))
	for name, o := range map[string]service.WriteRequest{
		"no target":       {},
		"logout":          {Target: service.ByPrepared},
		"records":         {Target: service.ByRecords},
		"scope":           {Target: service.ByToken, Scope: service.ScopeUser + 1},
		"number in match": {Target: service.ByMatch, Request: revocation.Request{Match: number}},
		"number in who":   {Target: service.ByWho, Who: &revocation.Who{Match: number}},
		"number as id":    {Target: service.ByWho, Who: &revocation.Who{User: revocation.Int(7)}},
		"empty id":        {Target: service.ByWho, Who: &revocation.Who{User: revocation.String("")}},
	} {
		if _, err := encodeWrite(o); !errors.Is(err, errNotEncoded) {
			t.Errorf("encodeWrite(%s) = %v, want %v", name, err, errNotEncoded)
		}
	}

	// The same holds for an option of the whole write. Write fails before it needs a node, so the Front has none.
	var o service.Options
	o.IdempotencyKey = "x"
	f := New(&server.Server{Config: server.Config{Logger: hclog.NewNullLogger()}}, nil, time.Now)
	if _, _, err := f.Write(t.Context(), service.Call{}, nil, o); !errors.Is(err, errNotEncoded) {
		t.Errorf("Write with an idempotency key = %v, want %v", err, errNotEncoded)
	}
}
