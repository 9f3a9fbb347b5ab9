package client

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// A service that fails open starts while no node answers, and checks as soon as one does.
func TestOpenWithoutANode(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		cfg  Config
		want error
	}{
		"allow":      {Config{OnUnknown: Allow()}, nil},
		"filter":     {Config{OnUnknown: Allow(), Mode: Filter, AskTimeout: 10 * time.Second}, nil},
		"deny after": {Config{OnUnknown: DenyAfter(time.Hour)}, ErrUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newServer(t, "127.0.0.1:0")
			after := s.revoke(t, denyOldTokens(t, 0, 1)...)
			n := &network{to: s.addr}
			n.down.Store(threeNodes[0], true)
			var log logBuffer
			cfg := test.cfg
			cfg.Addrs, cfg.Dial, cfg.Logger = threeNodes[:1], n.dial, log.logger()
			cfg.MinBackoff, cfg.MaxBackoff = time.Millisecond, time.Millisecond
			c, err := Open(t.Context(), cfg)
			if err != nil {
				t.Fatalf("Open: %v", err)
			}
			defer c.Close()
			revoked, lasting := aliceClaims(t, "old0"), aliceClaims(t, "lasting")
			lasting.SetExpiresAt(time.Now().AddDate(5, 0, 0).UnixMilli()) // only the policy can tell if that is too long
			for _, v := range c.CheckBatch(nil, []*revocation.Claims{revoked, lasting}) {
				if err := c.Decide(v); v.Cause != revocation.CauseNotReady || !errors.Is(err, test.want) {
					t.Errorf("%+v: %v", v, err)
				}
			}
			if err := c.AllowContext(WithAfter(t.Context(), after), revoked); !errors.Is(err, ErrUnknown) {
				t.Errorf("after a revocation: %v", err)
			}
			if _, err := c.RevokeSubject(t.Context(), "i", "bob"); !errors.Is(err, ErrUnavailable) || c.Status().Ready {
				t.Errorf("a write: %v: %+v", err, c.Status())
			}
			waitFor(t, c, "the log names the cause", func() bool { return log.count("connection refused") == 1 })
			n.down.Clear()
			if _, err := c.RevokeAll(t.Context(), tokenItems(0, 1), nil); err != nil {
				t.Errorf("RevokeAll: %v", err)
			}
			if err := c.Ready(t.Context()); err != nil {
				t.Fatalf("Ready: %v", err)
			}
			wantStatus(t, c, "old0", revocation.Revoked)
			wantStatus(t, c, "good", revocation.Active)
		})
	}
}

func TestCloseWithoutANode(t *testing.T) {
	n := new(network)
	n.down.Store(threeNodes[0], true)
	c, err := Open(t.Context(), Config{Addrs: threeNodes[:1], Dial: n.dial, OnUnknown: Allow()})
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	if err := errors.Join(c.Close(), c.Ready(t.Context())); !errors.Is(err, ErrClosed) {
		t.Error(err)
	}
}

// A wrong credential does not turn the checks off in silence.
func TestOpenRefusedFailsClosed(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0", func(c *edge.Config) { c.Identity = nil })
	ctx, cancel := context.WithCancel(t.Context())
	var log logBuffer
	ended := make(chan error)
	go func() {
		_, err := Open(ctx, Config{Addrs: []string{s.addr}, OnUnknown: Allow(), Logger: log.logger()})
		ended <- err
	}()
	for log.count("is refused") == 0 {
		select {
		case err := <-ended:
			t.Fatalf("%v: %s", err, &log)
		case <-time.After(time.Millisecond): // between polls
		}
	}
	cancel()
	if err := <-ended; !errors.Is(err, ErrUnavailable) {
		t.Error(err)
	}
}

// A cluster that begins again can give the number of a later key to another one.
func TestClusterWithOtherKeys(t *testing.T) {
	t.Parallel()
	rotated := func(key revocation.Key) *server {
		s := newServer(t, "127.0.0.1:0")
		s.revoke(t, denyOldTokens(t, 0, 1)...)
		changeKeys(t, s, node.KeyChange{Add: key})
		changeKeys(t, s, node.KeyChange{Use: key.ID()})
		s.revoke(t, denyOldTokens(t, int(key[0]), 1)...)
		return s
	}
	before, after := rotated(revocation.Key{7}), rotated(revocation.Key{8})
	var gone atomic.Bool
	cfg := Config{Addrs: []string{before.addr, after.addr}, MaxStaleness: 300 * time.Millisecond}
	cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == after.addr && !gone.Load() {
			return nil, errors.New("connection refused")
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	c := openReady(t, cfg)
	before.stop()
	gone.Store(true)
	waitFor(t, c, "noticed", func() bool {
		return errors.Is(c.Status().LastError, ErrKeyChanged) && c.Check(aliceClaims(t, "old8")).Status == revocation.Unknown
	})
	wantStatus(t, c, "old7", revocation.Revoked)
}

// The status says so if the nodes have another first key. The gateway then makes a new replica.
func TestOtherFirstKey(t *testing.T) {
	t.Parallel()
	before := newServer(t, "127.0.0.1:0")
	c := openReady(t, Config{Addrs: []string{before.addr}, MaxStaleness: 300 * time.Millisecond})
	before.stop()
	newServerWith(t, before.addr, node.Config{Key: revocation.Key{9}})
	waitFor(t, c, "noticed", func() bool { return errors.Is(c.Status().LastError, ErrKeyChanged) })
}

// Open says why it waits, in the service's logger or else in slog's default one.
func TestOpenSaysWhyItWaits(t *testing.T) {
	defer slog.SetDefault(slog.Default())
	for name, set := range map[string]func(*Config, *logBuffer){
		"hclog":   func(c *Config, l *logBuffer) { c.Logger = l.logger() },
		"slog":    func(c *Config, l *logBuffer) { c.Slog = slog.New(slog.NewTextHandler(l, nil)) },
		"default": func(_ *Config, l *logBuffer) { slog.SetDefault(slog.New(slog.NewTextHandler(l, nil))) },
	} {
		var log logBuffer
		ctx, cancel := context.WithCancel(t.Context())
		cfg := Config{Addrs: threeNodes[:1], MinBackoff: time.Millisecond, MaxBackoff: time.Millisecond}
		cfg.openLogDelay = time.Millisecond
		cfg.Dial = func(context.Context, string, string) (net.Conn, error) {
			if log.count("waiting for a revokd node") > 0 {
				cancel()
			}
			return nil, errors.New("no route")
		}
		set(&cfg, &log)
		if _, err := Open(ctx, cfg); !errors.Is(err, ErrUnavailable) {
			t.Errorf("%s: %v", name, err)
		}
		for _, text := range []string{"WARN", "waiting for a revokd node", "addresses=" + threeNodes[0], "no route"} {
			if log.count(text) != 1 {
				t.Errorf("%s: want %q once in:\n%s", name, text, &log)
			}
		}
	}
	both := Config{Addrs: threeNodes, Slog: slog.Default(), Logger: new(logBuffer).logger()}
	if _, err := Open(t.Context(), both); !errors.Is(err, ErrConfig) {
		t.Errorf("two loggers: %v", err)
	}
}
