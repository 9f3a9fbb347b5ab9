package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/clock"
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/metrics"
	"github.com/revokd/revokd/internal/nodeurl"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// GatewayConfig configures [Gateway]. Zero fields mean the defaults.
type GatewayConfig struct {
	Version string

	Follow    []string  // API addresses of nodes: see client.Config.Addrs. Empty: REVOKD_URL
	TLS       TLSConfig // for calls to nodes; the certificate must be that of a client, and can be missing if there is a TokenFile
	TokenFile string    // file with a bearer token, in place of a certificate
	// MaxStaleness is the largest age of the view that a majority of the nodes shares. Default 30 s.
	MaxStaleness time.Duration

	APIAddr  string // address to listen on; default DefaultAPIAddr
	Insecure bool   // allow addresses beyond loopback; tokens then cross the network unencrypted

	IssuersFile string // either this or Domain is required
	Domain      DomainConfig
	Gateway     gateway.Settings

	ShutdownDelay time.Duration    // see [AgentConfig]
	Reload        <-chan os.Signal // each signal makes it reload its issuers; nil: never
	Supervisor    Supervisor
	Logger        hclog.Logger // nil: no log
	Stdout        io.Writer    // for the address; nil: not printed
}

func (c *GatewayConfig) validate() error {
	if c.APIAddr == "" {
		c.APIAddr = DefaultAPIAddr
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.Stdout == nil {
		c.Stdout = io.Discard
	}
	switch {
	case len(c.Follow) == 0 && !nodeurl.IsSet():
		return errors.New("--follow: missing: the address of a node, host:port, whose revocations are copied; or REVOKD_URL")
	case c.TLS.enabled() && c.TLS.CA == "":
		return errors.New("--tls-ca: missing: the file with the authority of the nodes, to verify their certificates")
	case c.ShutdownDelay < 0 || c.ShutdownDelay > maxShutdownDelay:
		return fmt.Errorf("--shutdown-delay: out of range: 0 to %s", maxShutdownDelay)
	case c.Gateway.Validate() != nil:
		return c.Gateway.Validate()
	}
	return c.Domain.validate(c.IssuersFile, false)
}

// follower is the replica of a gateway or a sidecar.
type follower struct {
	cfg      GatewayConfig
	replicas client.Config
	replica  atomic.Pointer[client.Client] // nil until a node has answered
	verifier *token.Verifier
}

// newFollower returns a follower without a replica.
func newFollower(cfg GatewayConfig) (f *follower, err error) {
	f = &follower{cfg: cfg, replicas: client.Config{
		Addrs: cfg.Follow, TokenFile: cfg.TokenFile, MaxStaleness: cfg.MaxStaleness, Logger: cfg.Logger,
	}}
	if f.verifier, err = newVerifier(&cfg.Domain, cfg.IssuersFile, cfg.Logger); err != nil {
		return nil, err
	}
	if cfg.TLS.enabled() {
		if f.replicas.TLS, err = client.LoadTLS(cfg.TLS.Cert, cfg.TLS.Key, cfg.TLS.CA); err != nil {
			return nil, fmt.Errorf("--tls-cert, --tls-key, --tls-ca: %w", err)
		}
	}
	return f, nil
}

// Gateway answers a proxy on this machine until ctx ends. It has a replica that follows the nodes, so an answer does not need the network. It starts and ends
// like [Agent], even if no node can be reached.
func Gateway(ctx context.Context, cfg GatewayConfig) error {
	if err := cfg.validate(); err != nil {
		return err
	}
	f, err := newFollower(cfg)
	if err != nil {
		return err
	}
	s, err := server.New(server.Config{
		Guard: access.NewGuard(access.Config{Now: clock.System().Now}), Ready: f.Ready, Linger: cfg.ShutdownDelay,
		Hosts: []string{"*"}, Logger: cfg.Logger.Named("api"),
	})
	if err != nil {
		return err
	}
	checker := service.NewChecker(f, f.verifier, cfg.Logger.Named("gateway"))
	fronts := []server.Front{gateway.New(cfg.Gateway, checker)}
	root := server.Route{Path: "/", Open: server.Anybody, Handler: http.NotFound} // a proxy that asks here gets 421
	if err := cmp.Or(s.Add(root), edge.Mount(s, cfg.Version, fronts, checker, metrics.Follower(f.status))); err != nil {
		return err
	}
	listener, err := listen(ctx, apiFlag, cfg.APIAddr, false, cfg.Insecure, net.DefaultResolver.LookupNetIP)
	if err != nil {
		return err
	}
	fmt.Fprintf(cfg.Stdout, "revokd %s, beside a gateway\n  API          http://%s\n", cfg.Version, listener.Addr())
	return f.run(ctx, s, func(ctx context.Context) error { return s.Serve(ctx, listener) })
}

// run calls serve, and keeps the replica and the keys up to date until serve returns.
func (f *follower) run(ctx context.Context, s *server.Server, serve func(context.Context) error) error {
	cfg := &f.cfg
	below, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	g, below := errgroup.WithContext(below)
	serving, stopFront := context.WithCancel(ctx)
	defer stopFront()
	defer context.AfterFunc(below, stopFront)()
	g.Go(func() error { return f.follow(below) })
	g.Go(func() error { return f.verifier.Run(below) })
	g.Go(func() error {
		reloads(below, cfg.Reload, cfg.Logger, f.reload, func() []any { return []any{"issuers", len(f.verifier.Keys())} })
		return nil
	})
	g.Go(func() error {
		supervise(below, cfg.Supervisor.watchdog, followerPulse{s, f}, func(lines ...string) bool { return cfg.Supervisor.told(cfg.Logger, lines...) })
		return nil
	})
	g.Go(func() error {
		defer stop()
		return serve(serving)
	})
	return g.Wait()
}

// followerPulse is the [pulse] of a process without a journal.
type followerPulse struct {
	server *server.Server
	*follower
}

func (followerPulse) Replayed() bool    { return true }
func (p followerPulse) Ready() []string { return p.server.WaitingFor() }

// Ready returns the reasons why checks do not get real answers.
func (f *follower) Ready() []string {
	c := new(revocation.Claims) // a token that was issued just now
	c.SetIssuedAt(f.Now())
	c.SetExpiresAt(f.Now() + 1000)
	switch v := f.CheckAfter(context.Background(), c, service.Freshness{}, nil); v.Cause {
	case revocation.CauseNotReady:
		return []string{"no node has answered yet, or the revocations are being copied"}
	case revocation.CauseStale:
		return []string{fmt.Sprintf("the view of a majority of the nodes is %s old", v.Age.Round(time.Second))}
	}
	return nil
}

// CheckAfter implements [service.Replica]. The freshness is that of the client.
func (f *follower) CheckAfter(
	ctx context.Context, c *revocation.Claims, _ service.Freshness, after []string,
) revocation.Verdict {
	replica := f.replica.Load()
	if replica == nil {
		return revocation.Verdict{Cause: revocation.CauseNotReady}
	}
	return replica.CheckContext(client.WithAfter(ctx, after...), c)
}

func (f *follower) Wall() (ms int64, believed bool) { return f.Now(), true }
func (*follower) Now() int64                        { return clock.System().Now().UnixMilli() }
func (f *follower) Policy() *revocation.Policy      { return new(f.verifier.Policy()) }

func (f *follower) status() metrics.Replica {
	replica := f.replica.Load()
	if replica == nil {
		return metrics.Replica{QuorumAge: math.MaxInt64, AllAge: math.MaxInt64}
	}
	st := replica.Status()
	return metrics.Replica{Records: st.Records, Bytes: st.Bytes, QuorumAge: st.QuorumAge, AllAge: st.AllAge}
}

func (f *follower) reload(context.Context) error {
	next, err := newVerifier(&f.cfg.Domain, f.cfg.IssuersFile, f.cfg.Logger)
	if err == nil {
		f.verifier.Replace(next)
	}
	return err
}

// Intervals and limits for a replica whose cluster has a new key.
const (
	lookEvery  = 10 * time.Second
	renewAfter = 3 // failed looks in a row
	renewTime  = time.Minute
)

// follow keeps a replica until ctx ends. If no node accepts the replica any more, because the cluster has a new key, follow replaces it.
func (f *follower) follow(ctx context.Context) error {
	replica, err := client.Open(ctx, f.replicas)
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return fmt.Errorf("--follow or REVOKD_URL: %w", err)
	}
	f.replica.Store(replica)
	defer func() { _ = f.replica.Load().Close() }() // an error would concern only memory that the process returns anyway
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for alone := 0; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-look.C:
		}
		// A new replica lacks what the nodes have lost, so nothing but another key is a reason for one.
		if alone++; !errors.Is(replica.Status().LastError, client.ErrKeyChanged) {
			alone = 0
		}
		if alone < renewAfter {
			continue
		}
		alone = 0
		if next := f.renew(ctx); next != nil {
			f.replica.Store(next)
			_ = replica.Close() // as above
			replica = next
		}
	}
}

// renew returns a replica that has caught up with a node, or nil if there is none.
func (f *follower) renew(ctx context.Context) *client.Client {
	ctx, cancel := context.WithTimeout(ctx, renewTime)
	defer cancel()
	next, err := client.Open(ctx, f.replicas)
	if err != nil {
		return nil
	}
	if next.Ready(ctx) != nil {
		_ = next.Close()
		return nil
	}
	return next
}
