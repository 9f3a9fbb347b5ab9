package client

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/logtest"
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
			inVirtualTime(t, func(t *testing.T) {
				s := newServer(t, anyPort)
				after := s.revoke(t, denyOldTokens(t, 0, 1)...)
				n := &network{to: s.addr}
				n.down.Store(threeNodes[0], true)

				var log logtest.Buffer
				cfg := test.cfg
				cfg.Addrs = threeNodes[:1]
				cfg.Dial = n.dial
				cfg.Logger = loggerTo(&log)
				cfg.MinBackoff, cfg.MaxBackoff = time.Millisecond, time.Millisecond
				c, err := openClient(t.Context(), cfg)
				if err != nil {
					t.Fatalf("Open: %v", err)
				}
				defer c.Close()

				// Without a node every verdict is Unknown. That includes a token of five years: only the node's policy
				// can tell whether it lives too long.
				revoked, lasting := aliceClaims(t, "old0"), aliceClaims(t, "lasting")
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
				waitFor(t, c, "the cause in the log", func() bool { return log.Count("connection refused") == 1 })

				// The node becomes reachable.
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
		})
	}
}

// A client that has never reached a node can be closed. Ready then returns ErrClosed instead of waiting.
func TestCloseWithoutANodeEndsReady(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		n := new(network)
		n.down.Store(threeNodes[0], true)
		c, err := openClient(t.Context(), Config{Addrs: threeNodes[:1], Dial: n.dial, OnUnknown: Allow()})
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
	inVirtualTime(t, func(t *testing.T) {
		s := newServer(t, anyPort, func(c *edge.Config) { c.Identity = nil }) // refuses the first call of Open

		ctx, cancel := context.WithCancel(t.Context())
		var log logtest.Buffer
		ended := make(chan error)
		go func() {
			_, err := openClient(ctx, Config{Addrs: []string{s.addr}, OnUnknown: Allow(), Logger: loggerTo(&log)})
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
	inVirtualTime(t, func(t *testing.T) {
		// rotated returns a node that has switched to key as its second one, and has then revoked the token
		// "old<key[0]>". So the two nodes have different keys under the same number, and have revoked old7 and old8.
		rotated := func(key revocation.Key) *server {
			s := newServer(t, anyPort)
			s.revoke(t, denyOldTokens(t, 0, 1)...)
			changeKeys(t, s, node.KeyChange{Add: key})
			changeKeys(t, s, node.KeyChange{Use: key.ID()})
			s.revoke(t, denyOldTokens(t, int(key[0]), 1)...)
			return s
		}
		before, after := rotated(revocation.Key{7}), rotated(revocation.Key{8})

		// The second node can be reached only once the first is gone.
		var gone atomic.Bool
		cfg := Config{Addrs: []string{before.addr, after.addr}, MaxStaleness: 300 * time.Millisecond}
		cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == after.addr && !gone.Load() {
				return nil, errors.New("connection refused")
			}
			return dialServer(ctx, network, addr)
		}
		c := openReady(t, cfg)

		before.stop()
		gone.Store(true)
		waitFor(t, c, "ErrKeyChanged and an Unknown verdict", func() bool {
			return errors.Is(c.Status().LastError, ErrKeyChanged) &&
				c.Check(aliceClaims(t, "old8")).Status == revocation.Unknown
		})
		wantStatus(t, c, "old7", revocation.Revoked)

		waitFor(t, c, "the key as the cause for the log", func() bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			return strings.Contains(c.unknownReason(), "another fingerprint key")
		})
	})
}

// If the node is replaced by one that was set up with another fingerprint key, Status reports ErrKeyChanged. A gateway
// relies on that to open a new client.
func TestStatusReportsChangedFirstKey(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		before := newServer(t, anyPort)
		c := openReady(t, Config{Addrs: []string{before.addr}, MaxStaleness: 300 * time.Millisecond})

		before.stop()
		newServerWith(t, before.addr, node.Config{Key: revocation.Key{9}})
		waitFor(t, c, "ErrKeyChanged", func() bool { return errors.Is(c.Status().LastError, ErrKeyChanged) })

		// Once the replica is stale, it surveys the nodes, and comes to the same result.
		waitFor(t, c, "a survey that finds the other key", func() bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.failover.keyMismatch
		})
	})
}

// While Open waits for a node, it logs one warning with the addresses and the cause. The warning goes to the configured
// logger, or else to the default logger of slog.
func TestOpenLogsWhyItWaits(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		defer slog.SetDefault(slog.Default())
		for name, set := range map[string]func(*Config, *logtest.Buffer){
			"hclog":   func(c *Config, l *logtest.Buffer) { c.Logger = loggerTo(l) },
			"slog":    func(c *Config, l *logtest.Buffer) { c.Slog = slog.New(slog.NewTextHandler(l, nil)) },
			"default": func(_ *Config, l *logtest.Buffer) { slog.SetDefault(slog.New(slog.NewTextHandler(l, nil))) },
		} {
			var log logtest.Buffer
			ctx, cancel := context.WithCancel(t.Context())
			cfg := Config{Addrs: threeNodes[:1], MinBackoff: time.Millisecond, MaxBackoff: time.Millisecond}
			cfg.openLogDelay = time.Millisecond

			// Every dial fails. Once the warning is there, the next dial ends Open.
			cfg.Dial = func(context.Context, string, string) (net.Conn, error) {
				if log.Count("waiting for a revokd node") > 0 {
					cancel()
				}
				return nil, errors.New("no route")
			}
			set(&cfg, &log)

			if _, err := openClient(ctx, cfg); !errors.Is(err, ErrUnavailable) {
				t.Errorf("%s: Open = %v, want ErrUnavailable", name, err)
			}
			wantOnce := []string{"WARN", "waiting for a revokd node", "addresses=" + threeNodes[0], "no route"}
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
	both := Config{Addrs: threeNodes, Slog: slog.Default(), Logger: loggerTo(new(logtest.Buffer))}
	if _, err := Open(t.Context(), both); !errors.Is(err, ErrConfig) {
		t.Errorf("Open with Slog and Logger = %v, want ErrConfig", err)
	}
}
