package client_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/rig"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// With Config.OnUnknown set to Allow or DenyAfter, Open succeeds while no node can be reached. The client gives real
// verdicts as soon as a node answers.
func TestFailOpenClientStartsWithoutANode(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		cfg  Config
		want error // of Decide while there is no node
	}{
		"allow":      {Config{OnUnknown: Allow()}, nil},
		"filter":     {Config{OnUnknown: Allow(), Mode: Filter, AskTimeout: 10 * time.Second}, nil},
		"deny after": {Config{OnUnknown: DenyAfter(time.Hour)}, ErrUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				s := rig.NewServer(t, rig.AnyPort)
				after := s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
				n := &rig.Network{To: s.Addr}
				n.Down.Store(rig.ThreeNodes[0], true)

				var log logtest.Buffer
				cfg := test.cfg
				cfg.Addrs = rig.ThreeNodes[:1]
				cfg.Dial = n.Dial
				cfg.Logger = rig.LoggerTo(&log)
				cfg.MinBackoff, cfg.MaxBackoff = time.Millisecond, time.Millisecond
				c, err := OpenClient(t.Context(), cfg)
				if err != nil {
					t.Fatalf("Open: %v", err)
				}
				defer c.Close()

				// Without a node every verdict is Unknown. That includes a token of five years: only the node's policy
				// can tell whether it lives too long.
				revoked, lasting := rig.AliceClaims(t, "old0"), rig.AliceClaims(t, "lasting")
				lasting.SetExpiresAt(time.Now().AddDate(5, 0, 0).UnixMilli())
				for _, v := range c.CheckBatch(nil, []*revocation.Claims{revoked, lasting}) {
					if err := c.Decide(v); v.Cause != revocation.CauseNotReady || !errors.Is(err, test.want) {
						t.Errorf("CheckBatch = %+v and Decide = %v, want CauseNotReady and %v", v, err, test.want)
					}
				}

				// Failing open does not extend to a check that names a write, to writes, or to the status.
				if err := c.AllowContext(WithAfter(t.Context(), after), revoked); !errors.Is(err, ErrUnknown) {
					t.Errorf("AllowContext with a consistency token = %v, want ErrUnknown", err)
				}
				if _, err := c.Revoke(t.Context(), Match{"iss": "i", "sub": "bob"}); !errors.Is(err, ErrUnavailable) {
					t.Errorf("Revoke without a node = %v, want ErrUnavailable", err)
				}
				if st := c.Status(); st.Ready {
					t.Errorf("Status() without a node = %+v, want not ready", st)
				}
				WaitFor(t, c, "the cause in the log", func() bool { return log.Count("connection refused") == 1 })

				// The node becomes reachable.
				n.Down.Clear()
				if _, err := c.RevokeAll(t.Context(), TokenItems(0, 1), nil); err != nil {
					t.Errorf("RevokeAll: %v", err)
				}
				if err := c.Ready(t.Context()); err != nil {
					t.Fatalf("Ready: %v", err)
				}
				WantStatus(t, c, "old0", revocation.Revoked)
				WantStatus(t, c, "good", revocation.Active)
			})
		})
	}
}

// A client that has never reached a node can be closed. Ready then returns ErrClosed instead of waiting.
func TestCloseWithoutANodeEndsReady(t *testing.T) {
	rig.InVirtualTime(t, func(t *testing.T) {
		n := new(rig.Network)
		n.Down.Store(rig.ThreeNodes[0], true)
		c, err := OpenClient(t.Context(), Config{Addrs: rig.ThreeNodes[:1], Dial: n.Dial, OnUnknown: Allow()})
		if err != nil {
			t.Fatalf("Open: %v", err)
		}

		if err := errors.Join(c.Close(), c.Ready(t.Context())); !errors.Is(err, ErrClosed) {
			t.Errorf("Close, then Ready = %v, want ErrClosed", err)
		}
	})
}

// If a node refuses the client, Open keeps trying and finally fails, even with the policy Allow. A wrong credential
// must not silently turn the checks off.
func TestOpenDoesNotFailOpenWhenRefused(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort, func(c *edge.Config) { c.Identity = nil }) // refuses the first call of Open

		ctx, cancel := context.WithCancel(t.Context())
		var log logtest.Buffer
		ended := make(chan error)
		go func() {
			_, err := OpenClient(ctx, Config{Addrs: []string{s.Addr}, OnUnknown: Allow(), Logger: rig.LoggerTo(&log)})
			ended <- err
		}()

		// Open must still be waiting when the refusal is logged.
		wait.For(t, 30*time.Second, "Open logs the refusal", func() bool {
			select {
			case err := <-ended:
				t.Fatalf("Open = %v before it has logged the refusal, want it to keep waiting; log:\n%s", err, &log)
			default:
			}
			return log.Count("is refused") > 0
		})

		cancel()
		if err := <-ended; !errors.Is(err, ErrUnavailable) {
			t.Errorf("Open = %v, want ErrUnavailable", err)
		}
	})
}

// A cluster that was restored from a backup can give an existing key number to a different fingerprint key. The client
// would miss the records under that key, so it reports ErrKeyChanged and answers Unknown. It keeps the revocations that
// it has.
func TestReusedKeyNumberMakesReplicaUnknown(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		// rotated returns a node that has switched to key as its second one, and has then revoked the token
		// "old<key[0]>". So the two nodes have different keys under the same number, and have revoked old7 and old8.
		rotated := func(key revocation.Key) *rig.Server {
			s := rig.NewServer(t, rig.AnyPort)
			s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
			rig.ChangeKeys(t, s, node.KeyChange{Add: key})
			rig.ChangeKeys(t, s, node.KeyChange{Use: key.ID()})
			s.Revoke(t, rig.DenyOldTokens(t, int(key[0]), 1)...)
			return s
		}
		before, after := rotated(revocation.Key{7}), rotated(revocation.Key{8})

		// The second node can be reached only once the first is gone.
		var gone atomic.Bool
		var log logtest.Buffer
		cfg := Config{Addrs: []string{before.Addr, after.Addr}, MaxStaleness: time.Second}
		cfg.Logger = rig.LoggerTo(&log)
		cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == after.Addr && !gone.Load() {
				return nil, errors.New("connection refused")
			}
			return rig.Dial(ctx, network, addr)
		}
		c := OpenReady(t, cfg)

		gone.Store(true)
		before.Stop()
		WaitFor(t, c, "ErrKeyChanged and an Unknown verdict", func() bool {
			return errors.Is(c.Status().LastError, ErrKeyChanged) &&
				c.Check(rig.AliceClaims(t, "old8")).Status == revocation.Unknown
		})
		WantStatus(t, c, "old7", revocation.Revoked)

		WaitFor(t, c, "the cause in the log", func() bool { return log.Count("another fingerprint key") > 0 })

		// However well its node answers, the replica stays stale, and its fresh reads fail.
		if err := c.AllowNow(t.Context(), rig.AliceClaims(t, "good")); !errors.Is(err, ErrUnknown) {
			t.Errorf("AllowNow = %v, want ErrUnknown", err)
		}
		WantStatus(t, c, "good", revocation.Unknown)
	})
}

// If the node is replaced by one that was set up with another fingerprint key, Status reports ErrKeyChanged. A gateway
// relies on that to open a new client.
func TestStatusReportsChangedFirstKey(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		before := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{before.Addr}, MaxStaleness: 300 * time.Millisecond})

		before.Stop()
		rig.NewServerWith(t, before.Addr, node.Config{Key: revocation.Key{9}})
		WaitFor(t, c, "ErrKeyChanged", func() bool { return errors.Is(c.Status().LastError, ErrKeyChanged) })

		time.Sleep(time.Second) // the replica becomes stale, and makes a health check
		if err := c.Status().LastError; !errors.Is(err, ErrKeyChanged) {
			t.Errorf("Status().LastError after a health check = %v, want ErrKeyChanged", err)
		}
	})
}

// While Open waits for a node, it logs one warning with the addresses and the cause. The warning goes to the configured
// logger, or else to the default logger of slog.
func TestOpenLogsWhyItWaits(t *testing.T) {
	rig.InVirtualTime(t, func(t *testing.T) {
		defer slog.SetDefault(slog.Default())
		for name, set := range map[string]func(*Config, *logtest.Buffer){
			"hclog":   func(c *Config, l *logtest.Buffer) { c.Logger = rig.LoggerTo(l) },
			"slog":    func(c *Config, l *logtest.Buffer) { c.Slog = slog.New(slog.NewTextHandler(l, nil)) },
			"default": func(_ *Config, l *logtest.Buffer) { slog.SetDefault(slog.New(slog.NewTextHandler(l, nil))) },
		} {
			var log logtest.Buffer
			ctx, cancel := context.WithCancel(t.Context())
			cfg := Config{Addrs: rig.ThreeNodes[:1], MinBackoff: time.Millisecond, MaxBackoff: time.Millisecond}

			// Every dial fails. Once the warning is there, the next dial ends Open.
			cfg.Dial = func(context.Context, string, string) (net.Conn, error) {
				if log.Count("waiting for a revokd node") > 0 {
					cancel()
				}
				return nil, errors.New("no route")
			}
			set(&cfg, &log)

			if _, err := OpenClient(ctx, cfg); !errors.Is(err, ErrUnavailable) {
				t.Errorf("%s: Open = %v, want ErrUnavailable", name, err)
			}
			wantOnce := []string{"WARN", "waiting for a revokd node", "addresses=" + rig.ThreeNodes[0], "no route"}
			for _, text := range wantOnce {
				if log.Count(text) != 1 {
					t.Errorf("%s: the log has %q %d times, want once:\n%s", name, text, log.Count(text), &log)
				}
			}
		}
	})
}

// A configuration with both Slog and Logger is invalid.
func TestOpenRejectsTwoLoggers(t *testing.T) {
	both := Config{Addrs: rig.ThreeNodes, Slog: slog.Default(), Logger: rig.LoggerTo(new(logtest.Buffer))}
	if _, err := Open(t.Context(), both); !errors.Is(err, ErrConfig) {
		t.Errorf("Open with Slog and Logger = %v, want ErrConfig", err)
	}
}
