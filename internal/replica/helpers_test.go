package replica

import (
	"cmp"
	"context"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/backoff"
	"github.com/revokd/revokd/internal/testkit/leaktest"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// The tests of package client show how a replica behaves. These pin what cannot be seen from there.

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

// withDefaults completes cfg as package client does.
func withDefaults(cfg Config, addrs ...string) Config {
	cfg.Nodes = nodepool.Config{
		Addrs: addrs, Dial: rig.Dial, Clock: rig.Clock(), Logger: hclog.NewNullLogger(),
		Authorize: func(next http.RoundTripper) http.RoundTripper { return next },
		Reword:    func(err error) error { return err },
		Backoff:   backoff.Exponential{Min: 100 * time.Millisecond, Max: 5 * time.Second},
	}
	cfg.Name, cfg.Advice, cfg.AskTimeout = "test", cfg.Nodes.Logger, 10*time.Second
	cfg.MaxStaleness = cmp.Or(cfg.MaxStaleness, 30*time.Second)
	cfg.ProbeEvery = min(time.Second, cfg.MaxStaleness/3)
	return cfg
}

// openReady opens a replica of s, waits until it is ready, and closes it when the test ends.
func openReady(t *testing.T, s *rig.Server, cfg Config) *Replica {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	r, err := Open(ctx, withDefaults(cfg, s.Addr))
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	t.Cleanup(func() { _ = r.Close() })
	if err := r.Ready(ctx); err != nil {
		t.Fatalf("Ready: %v", err)
	}
	return r
}

// unopened returns a replica that runs nothing. It belongs to a cluster with the key of an empty mirror.
func unopened(t testing.TB, cfg Config, addrs ...string) *Replica {
	t.Helper()
	r, err := newReplica(t.Context(), withDefaults(cfg, addrs...))
	if err != nil {
		t.Fatalf("newReplica: %v", err)
	}
	r.publishLocked(func(s *snapshot) { s.cluster = &cluster{ringID: r.tableConfig.Ring.Name()} })
	return r
}

// verdictOn checks alice's token with this id.
func verdictOn(t *testing.T, r *Replica, jti string) (v revocation.Verdict) {
	r.Check(context.Background(), rig.AliceClaims(t, jti), r.Options(), &v)
	return v
}
