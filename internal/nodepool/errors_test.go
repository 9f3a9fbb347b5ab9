package nodepool

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/shared/pki"
)

// The log says which side has rejected what. Only a refused credential gets the advice to find another.
func TestAdviceFitsTheRefusal(t *testing.T) {
	t.Parallel()
	cause := errors.New("no")
	for _, c := range []struct {
		err  error
		want string
	}{
		{unavailableError("incompatible"), "another fingerprint key or release"},
		{pki.ErrUntrusted, "does not trust the node's certificate"},
		{&tls.CertificateVerificationError{Err: cause}, "does not trust the node's certificate"},
		{&net.OpError{Op: "remote error", Err: cause}, "may need a new certificate"},
		{connect.NewWireError(connect.CodeUnauthenticated, cause), "needs a credential"},
		{connect.NewWireError(connect.CodePermissionDenied, cause), "needs a credential"},
	} {
		p, log := newPool(t, "a:1"), new(strings.Builder)
		p.cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
		for range 2 {
			_ = p.Explain(t.Context(), "a:1", c.err) // only the log matters
		}
		if strings.Count(log.String(), c.want) != 1 {
			t.Errorf("Explain(%v) logged %q, want %q once", c.err, log, c.want)
		}
	}
}

// Only silence is a timeout. Its node may just be busy.
func TestIsTimeout(t *testing.T) {
	t.Parallel()
	late, down := connect.NewError(connect.CodeDeadlineExceeded, errors.New("late")), unavailableError("")
	for err, want := range map[error]bool{ErrSilent: true, context.DeadlineExceeded: true, late: true, down: false} {
		if got := IsTimeout(err); got != want {
			t.Errorf("IsTimeout(%v) = %v, want %v", err, got, want)
		}
	}
}

// A refusal is reported until its own node serves the caller again. A node that is down has not refused.
func TestRefusalLastsUntilItsNodeServes(t *testing.T) {
	t.Parallel()
	p := newPool(t, "a:1", "b:1")
	want := func(after string, cause error) {
		t.Helper()
		if err := p.Refusal(); !errors.Is(err, cause) {
			t.Errorf("after %s: Refusal() = %v, want %v", after, err, cause)
		}
	}

	_ = p.Explain(t.Context(), "a:1", connect.NewWireError(connect.CodeUnavailable, errors.New("down")))
	want("a failure", nil)
	_ = p.Explain(t.Context(), "a:1", pki.ErrUntrusted)
	want("a refusal", pki.ErrUntrusted)
	p.ForgetRefusals("b:1")
	want("another node has served", pki.ErrUntrusted)
	p.ForgetRefusals("a:1")
	want("its node has served", nil)
	_ = p.Explain(t.Context(), "a:1", &net.OpError{Op: "read", Err: errors.New("reset")})
	want("a broken connection", nil)
	_ = p.Explain(t.Context(), "a:1", unavailableError("incompatible"))
	want("a refusal of the key", ErrKeyChanged)
}

// A handshake to learn why a call has failed costs the node time, so it is made only if the cause is unknown.
func TestExplainDialsOnlyForUnknownCause(t *testing.T) {
	t.Parallel()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for name, tt := range map[string]struct {
		ctx  context.Context
		err  error
		want int64
	}{
		"a broken connection":     {t.Context(), io.ErrUnexpectedEOF, 1},
		"an answer of the node":   {t.Context(), connect.NewWireError(connect.CodeUnavailable, errors.New("busy")), 0},
		"a rejected certificate":  {t.Context(), pki.ErrUntrusted, 0},
		"a caller that has ended": {ended, io.ErrUnexpectedEOF, 0},
	} {
		var dials atomic.Int64
		cfg := newPool(t, "a:1").cfg
		cfg.TLS = new(tls.Config)
		cfg.Dial = func(context.Context, string, string) (net.Conn, error) {
			dials.Add(1)
			return nil, errors.New("down")
		}
		p := New(cfg, Owner{})
		_ = p.Explain(tt.ctx, "a:1", tt.err) // only the dials matter
		_ = p.Close()
		if got := dials.Load(); got != tt.want {
			t.Errorf("after %s: Explain has dialed %d times, want %d", name, got, tt.want)
		}
	}
}
