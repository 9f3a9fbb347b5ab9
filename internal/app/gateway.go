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
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/metrics"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
	"github.com/revokd/revokd/internal/token"
)

// GatewayConfig configures [Gateway]. Zero fields mean the defaults.
type GatewayConfig struct {
	Version string

	Client client.Config // configures the local replica; without Addrs, the nodes come from REVOKD_URL
	TLS    TLSConfig     // for calls to nodes; a client certificate is optional if Client.TokenFile is set

	APIAddr  string // address to listen on; default DefaultAPIAddr
	Insecure bool   // allow addresses beyond loopback; tokens then cross the network unencrypted

	// MetricsAddr, if set, is the address of an extra port that serves /metrics without authentication.
	MetricsAddr string

	IssuersFile string // either this or Domain is required
	Domain      DomainConfig
	Gateway     gateway.Settings

	ShutdownDelay time.Duration    // how long to keep serving after shutdown begins, while /readyz fails
	Reload        <-chan os.Signal // each signal reloads the issuers and the TLS files at once; may be nil
	Supervisor    Supervisor
	Process       meter.Collector // the metrics of the process; nil: none
	Logger        hclog.Logger    // nil: no log
	Stdout        io.Writer       // gets the listen address at startup; nil: not printed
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
	// The environment may be shared with a node that has no key, beside which this process can still have one.
	c.Domain.NoIssuer = c.Domain.NoIssuer && len(c.Domain.issuerFlags()) == 1 && c.IssuersFile == ""

	switch {
	case len(c.Client.Addrs) == 0 && !nodeurl.IsSet():
		return errors.New("--follow: missing: the address of a node, host:port, to replicate from; or REVOKD_URL")
	case c.TLS.enabled() && c.TLS.CA == "":
		return errors.New("--tls-ca: missing: the file with the cluster's CA certificate, to verify the nodes")
	case c.ShutdownDelay < 0 || c.ShutdownDelay > maxShutdownDelay:
		return fmt.Errorf("--shutdown-delay: out of range: 0 to %s", maxShutdownDelay)
	case c.Gateway.Validate() != nil:
		return c.Gateway.Validate()
	}
	return c.Domain.validate(c.IssuersFile, false)
}

// follower holds the replica and the token verifier of a gateway or sidecar.
type follower struct {
	cfg      GatewayConfig
	replica  atomic.Pointer[replica.Replica] // nil until a node has answered
	reloader *reloader
	tls      *pki.Source // nil without TLS files
	verifier *token.Verifier
	// localPolicy holds the issuer settings from this process's own flags or file. The nodes may have different ones.
	localPolicy atomic.Pointer[revocation.Policy]
	health      health.Tracker
}

// newFollower loads the issuers and TLS files. The replica is opened later, by follow.
func newFollower(cfg GatewayConfig) (f *follower, err error) {
	f = &follower{cfg: cfg, health: health.Tracker{Log: cfg.Logger}}
	f.cfg.Client.Logger = cfg.Logger
	// The callback after a TLS reload is empty, because the client itself closes connections that it no longer trusts.
	f.reloader = newReloader(cfg.Logger,
		issuerFileGroup(&cfg.Domain, cfg.IssuersFile, f.loadIssuers),
		tlsFileGroup(cfg.TLS, func() *pki.Source { return f.tls }, func() {}))

	if f.verifier, err = newVerifier(&cfg.Domain, cfg.IssuersFile, "", cfg.Logger); err != nil {
		return nil, err
	}
	f.setPolicy(f.verifier)

	if c := cfg.TLS; c.enabled() {
		f.tls, err = pki.Load(pki.Config{
			CA: c.CA, Cert: c.Cert, Key: c.Key, Clock: clock.System(), Logger: cfg.Logger.Named("tls"),
		})
		if err != nil {
			return nil, fmt.Errorf("--tls-cert, --tls-key, --tls-ca: %w", err)
		}
		f.cfg.Client.TLS = f.tls.ClientConfig("")
	}

	f.health.Watch(f.replicaConditions, f.settingsConditions, f.reloader.conditions)
	return f, nil
}

// Gateway serves the auth subrequests of a reverse proxy until ctx ends. It checks tokens against a local replica, so a
// check needs no network round trip. It starts even if no node is reachable, and shuts down like [Agent].
func Gateway(ctx context.Context, cfg GatewayConfig) error {
	if err := cfg.validate(); err != nil {
		return err
	}
	if cfg.Domain.NoIssuer && !cfg.Gateway.Verified {
		return errors.New("--no-issuer: not allowed: a gateway without a key would reject every token. Replace it by " +
			token.KeyFlags + ". If your proxy verifies the tokens itself, add --gateway-verified")
	}
	f, err := newFollower(cfg)
	if err != nil {
		return err
	}

	s, err := server.New(server.Config{
		Guard: access.NewGuard(access.Config{Now: clock.System().Now}), Health: &f.health,
		Hosts: []string{"*"}, Linger: cfg.ShutdownDelay, Logger: cfg.Logger.Named("api"),
	})
	if err != nil {
		return err
	}
	checker := service.NewChecker(f, f.verifier, cfg.Logger.Named("gateway"))
	checker.UserClaim = f.userClaim
	f.health.Watch(s.Conditions, checker.Conditions)

	fronts := []server.Front{gateway.New(cfg.Gateway, checker)}
	// A proxy may be misconfigured to send its auth subrequests to "/". The gateway handler answers those with 421, but
	// it can intercept only requests for routes that are open to anybody. So register "/" as such a route.
	root := server.Route{Path: "/", Open: server.Anybody, Handler: http.NotFound}
	_, err = edge.Mount(s, cfg.Version, fronts, checker, metrics.Follower(f.status), cfg.Process)
	if err := cmp.Or(err, s.Add(root)); err != nil {
		return err
	}

	listener, err := listen(ctx, apiFlag, cfg.APIAddr, false, cfg.Insecure, net.DefaultResolver.LookupNetIP)
	if err != nil {
		return err
	}
	defer listener.Close()
	banner := fmt.Sprintf("revokd %s, beside a gateway\n  API          http://%s\n", cfg.Version, listener.Addr())
	return f.run(ctx, s, banner, func(ctx context.Context) error { return s.Serve(ctx, listener) })
}

// run prints the banner and calls serve. Until serve returns, it keeps the replica and the issuers' signing keys up to
// date, and serves the metrics of s on MetricsAddr.
func (f *follower) run(ctx context.Context, s *server.Server, banner string, serve func(context.Context) error) error {
	cfg := &f.cfg

	// The background work stops only after serve has returned, because draining requests still need the replica. If
	// it fails, serving stops too.
	background, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	g, background := errgroup.WithContext(background)
	serving, stopServing := context.WithCancel(background)
	defer stopServing()
	defer context.AfterFunc(ctx, func() {
		if r := f.replica.Load(); r != nil && r.HasLibraries() { // they need the API to release their leases
			r.Resign()
		}
		stopServing()
	})()

	if cfg.MetricsAddr != "" {
		metricsServer, err := edge.NewMetricsServer(s)
		if err != nil {
			return err
		}
		ln, err := listen(ctx, metricsFlag, cfg.MetricsAddr, false, true, net.DefaultResolver.LookupNetIP)
		if err != nil {
			return err
		}
		banner += fmt.Sprintf("  metrics      http://%s/metrics\n", ln.Addr())
		g.Go(func() error { return metricsServer.Serve(background, ln) })
	}
	fmt.Fprint(cfg.Stdout, banner, bannerKeyLines(f.verifier))

	g.Go(func() error { return f.follow(background) })
	g.Go(func() error { return f.verifier.Run(background) })
	g.Go(func() error { return pollVerifiedKeys(background, f.verifier, &f.health, f.allNodeClients, true) })
	g.Go(func() error { return f.health.Run(background) })
	g.Go(func() error {
		f.reloader.run(background, cfg.Reload, func() []any { return []any{"issuers", len(f.verifier.Keys())} })
		return nil
	})
	g.Go(func() error {
		supervise(background, cfg.Supervisor.watchdog, supervisedFollower{s, f}, func(lines ...string) bool {
			return cfg.Supervisor.tryNotify(cfg.Logger, lines...)
		})
		return nil
	})
	g.Go(func() error {
		defer stop()
		return serve(serving)
	})
	return g.Wait()
}

// supervisedFollower reports the state of a gateway or sidecar to systemd. Neither has a journal to replay.
type supervisedFollower struct {
	server *server.Server
	*follower
}

func (supervisedFollower) Replayed() bool    { return true }
func (p supervisedFollower) Ready() []string { return p.server.WaitingFor() }

// replicaConditions reports why checks yield Unknown, or soon will.
func (f *follower) replicaConditions(l *health.List) {
	c := new(revocation.Claims) // probe with a token that was issued just now
	c.SetIssuedAt(f.Now())
	c.SetExpiresAt(f.Now() + 1000)
	switch v := f.CheckAfter(context.Background(), c, service.Freshness{Synthetic: true}, nil); v.Cause {
	case revocation.CauseNotReady:
		l.Add(health.NotReady.New("no node has answered yet, or the revocations are being copied"))
	case revocation.CauseStale:
		l.Add(health.NotReady.New(
			fmt.Sprintf("the replica is stale: it last heard from a quorum %s ago", v.Age.Round(time.Second))))
		fallthrough
	default:
		health.Figures{Staleness: v.Age}.Conditions(l)
	}
}

func (f *follower) setPolicy(v *token.Verifier) {
	p := v.Policy()
	_ = p.Validate() // fills in the defaults; token.NewVerifier has rejected an invalid policy
	f.localPolicy.Store(&p)
}

func (f *follower) status() metrics.Replica {
	r := f.replica.Load()
	if r == nil {
		return metrics.Replica{QuorumAge: math.MaxInt64, AllAge: math.MaxInt64}
	}
	st := r.Status()
	return metrics.Replica{
		Records: st.Records, Bytes: st.Bytes, QuorumAge: st.QuorumAge, AllAge: st.AllAge,
		Leased: st.Leased, Replication: st.Replication,
	}
}

func (f *follower) loadIssuers(bool) (applyFunc, error) {
	next, err := newVerifier(&f.cfg.Domain, f.cfg.IssuersFile, "", f.cfg.Logger)
	return func(context.Context) error {
		// Set the policy first. Replace empties the token cache, and the entries added after that must already use the
		// new user claim.
		f.setPolicy(next)
		f.verifier.Replace(next)
		return nil
	}, err
}

// Timing for replacing a replica after the cluster's fingerprint key has changed.
const (
	keyPollInterval   = 10 * time.Second
	pollsBeforeReopen = 3 // consecutive polls that must report the changed key
	reopenTimeout     = time.Minute
)

// follow opens the replica and owns it until ctx ends. If the nodes keep rejecting it because the cluster has a new
// fingerprint key, follow replaces it with a fresh one.
func (f *follower) follow(ctx context.Context) error {
	current, err := f.openReplica(ctx)
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return fmt.Errorf("--follow or REVOKD_URL: %w", err)
	}
	f.replica.Store(current)
	defer func() { _ = f.replica.Load().Close() }() // the process is exiting

	ticker := time.NewTicker(keyPollInterval)
	defer ticker.Stop()
	keyChangedPolls := 0
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}

		// Replace the replica only if the fingerprint key has changed. After other errors the old replica is safer,
		// because it may hold revocations that the nodes have lost.
		keyChangedPolls++
		if !errors.Is(current.Status().LastError, client.ErrKeyChanged) {
			keyChangedPolls = 0
		}
		if keyChangedPolls < pollsBeforeReopen {
			continue
		}

		keyChangedPolls = 0
		if next := f.reopenReplica(ctx); next != nil {
			f.replica.Store(next)
			_ = current.Close() // it can fail only to free memory
			current = next
		}
	}
}

// openReplica opens a replica that is configured like that of a Go client.
func (f *follower) openReplica(ctx context.Context) (*replica.Replica, error) {
	cfg := f.cfg.Client
	replica.HooksOf(&cfg).NoFallback = true
	c, err := client.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return replica.Of(c), nil
}

// reopenReplica opens a new replica and waits until it has caught up. It returns nil if that fails or exceeds
// reopenTimeout.
func (f *follower) reopenReplica(ctx context.Context) *replica.Replica {
	ctx, cancel := context.WithTimeout(ctx, reopenTimeout)
	defer cancel()
	next, err := f.openReplica(ctx)
	if err != nil {
		return nil
	}
	if next.Ready(ctx) != nil {
		_ = next.Close()
		return nil
	}
	return next
}
