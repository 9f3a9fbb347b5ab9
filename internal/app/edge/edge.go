// Package edge assembles the HTTP server, the service and all protocols (the packages under internal/front) around a
// node or a sidecar's replica. It is separate from package app because the tests of the Go client need it, and app
// imports that client.
//
// Its tests span several protocols. The tests of a single protocol are in that protocol's package.
package edge

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/pflag"
	"go.opentelemetry.io/otel/trace"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/admin"
	"github.com/revokd/revokd/internal/front/console"
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/front/library"
	"github.com/revokd/revokd/internal/front/oauth"
	"github.com/revokd/revokd/internal/front/peer"
	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/internal/front/redis"
	"github.com/revokd/revokd/internal/front/rpc"
	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/metrics"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/trust"
	"github.com/revokd/revokd/internal/token"
)

// Settings holds the settings of all protocols. Each protocol declares its own flags.
type Settings struct {
	Gateway gateway.Settings
	Redis   redis.Settings

	// AppActions limits the kinds of write that callers without a credential may make; see
	// [access.Config.AppActions].
	AppActions admission.Actions
	// AppFilter lets the libraries on an --app-network have a filter.
	AppFilter bool
}

// Flags declares the flags of all protocols.
func (s *Settings) Flags(f *pflag.FlagSet) {
	s.Gateway.Flags(f)
	s.Redis.Flags(f)
	f.Var(&s.AppActions, "app-actions",
		"what applications without a credential may write, such as logout,block,unblock (default: logout,block for "+
			"other accounts of this machine, all on an --app-network)")
	f.BoolVar(&s.AppFilter, "app-filter", false,
		"let libraries on an --app-network load the filter, which gives them the fingerprint key")
}

// Validate checks the settings. The error names the offending flag.
func (s *Settings) Validate() error { return cmp.Or(s.Gateway.Validate(), s.Redis.Validate()) }

// Config configures an [Edge]. Zero fields mean the defaults. See also [server.Config], [access.Config] and
// [service.WriterConfig].
type Config struct {
	Settings
	admin.Agent
	Node        *node.Node        // required
	Verifier    *token.Verifier   // required
	Clock       clock.Clock       // the node's clock
	Dev         *devissuer.Issuer // nil disables DevService
	Version     string            // the program's version
	RedisValues string            // file in which older releases kept the values of Redis keys; may be empty
	IssuerDir   string            // directory that records how far identity providers' events have been read

	TLS           *tls.Config
	Credentials   *access.Credentials
	Local         *access.Local
	Trusted       *trust.Set
	Apps          func(local, remote netip.Addr) bool
	Insecure      bool // the API is open to other machines without TLS, so accept any Host header
	Alone         func() bool
	PeerReady     func(context.Context) bool
	Hosts         []string
	Limits        server.Limits
	Linger, Drain time.Duration
	Now           func() time.Time // the clock by which credentials expire

	Rates                      Rates
	AnyIssuer                  bool
	Audit                      *audit.Log // must run until Serve has returned
	AuditValues, AuditFailOpen bool
	Tracer                     trace.Tracer
	Process                    meter.Collector // the metrics of the process; nil: none
	Logger                     hclog.Logger
}

// Edge serves all protocols of a node.
type Edge struct {
	*server.Server
	Redis *redis.Server

	Admin   *admin.Front
	Peer    *peer.Front
	Recent  meter.Collector // the metrics from which Admin samples its history of recent load
	Scraped meter.Collector // all metrics that /metrics serves

	Replayed func() bool // reports whether the node has read its journal

	checker   *service.Checker
	writer    *service.Writer
	providers *provider.Front
	lagging   func() bool // reports whether the node is behind its cluster; see [shedWhileLagging]
}

// New returns an Edge. It starts no goroutine.
func New(cfg Config) (_ *Edge, err error) {
	if cfg.Node == nil || cfg.Verifier == nil {
		return nil, fmt.Errorf("edge: %w: a node and a verifier are required", revocation.ErrInvalid)
	}

	cfg.Clock = cmp.Or(cfg.Clock, clock.System())
	cfg.Logger = cmp.Or(cfg.Logger, hclog.NewNullLogger())
	cfg.Version = cmp.Or(cfg.Version, cfg.Node.Status().Version)
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Insecure {
		cfg.Hosts = []string{"*"}
	}

	cfg.Rates.Apply(cfg.Node)
	e := &Edge{Replayed: cfg.Node.Replayed, lagging: cfg.Node.Lagging}
	rules := access.Config{TLS: cfg.TLS != nil, Credentials: cfg.Credentials, Apps: cfg.Apps, Now: cfg.Now}
	rules.AppActions, rules.AppFilter = cfg.AppActions, cfg.AppFilter
	rules.Trusted, rules.Local = cfg.Trusted, cfg.Local
	e.Server, err = server.New(server.Config{
		Guard: access.NewGuard(rules), TLS: cfg.TLS, Hosts: cfg.Hosts, Limits: cfg.Limits,
		Linger: cfg.Linger, Drain: cfg.Drain, Logger: cfg.Logger.Named("api"),
		Health: cfg.Node.Health(), Alone: cfg.Alone, PeerReady: cfg.PeerReady,
		Refused: func(ctx context.Context, by access.Call, err error) { e.writer.AuditRefusal(ctx, by, err) },
	})
	if err != nil {
		return nil, err
	}

	e.checker = service.NewChecker(service.NewNodeReplica(cfg.Node, cfg.Clock), cfg.Verifier,
		cfg.Logger.Named("gateway"))
	e.writer = service.NewWriter(e.checker, service.WriterConfig{
		ReadLogoutToken: provider.LogoutToken, WriteTimeout: e.Limits.Deadline,
		AllowAnyIssuer: cfg.AnyIssuer || cfg.Dev != nil,
		OnPanic:        e.Panicked, Audit: cfg.Audit, AuditValues: cfg.AuditValues, AuditFailOpen: cfg.AuditFailOpen,
		Tracer: cfg.Tracer, Logger: cfg.Logger.Named("api"),
	})
	return e, e.mountProtocols(&cfg)
}

// mountProtocols creates every protocol and mounts it on the server. A new protocol is added here.
func (e *Edge) mountProtocols(cfg *Config) error {
	s := e.Server
	c := e.checker
	w := e.writer
	n := cfg.Node
	proxies := gateway.New(cfg.Gateway, c)
	providers := provider.New(c, w, cfg.Now, s.Logger)
	e.Recent = meter.Group{s.Metrics(), c, proxies, cfg.Process}
	providers.StateDir = cfg.IssuerDir
	e.Peer = peer.New(s, n)
	e.providers = providers

	e.Admin = admin.New(admin.Config{
		Agent: cfg.Agent, Server: s, Checker: c, Writer: w, Node: n, Verifier: cfg.Verifier, Audit: cfg.Audit,
		Dev: cfg.Dev != nil, Recent: e.Recent, ProviderLogouts: providers.Summary,
	})
	pages, err := console.New(console.Config{
		Node: n.Status().Name, Version: cfg.Version, Server: s, Checker: c, Writer: w,
		Secret: n.Secret("revokd console"), Now: cfg.Now,
	})

	var redisErr error
	e.Redis, redisErr = redis.New(redis.Config{
		Settings: cfg.Redis, Server: s, Checker: c, Writer: w, Now: time.Now, Logger: cfg.Logger.Named("redis"),
		ValuesFile: cfg.RedisValues, Secret: n.Secret("redis values"),
		DeniesEnd: func() int64 { return deniesEnd(n) },
		Info: func() redis.Info {
			st := n.Status()
			return redis.Info{
				Node: st.Name, Version: cfg.Version, Ready: len(s.WaitingFor()) == 0,
				Records: st.Table.Items, Uptime: int64(st.Uptime / time.Second),
			}
		},
	})
	if err = errors.Join(err, redisErr); err != nil {
		return err
	}

	s.Health.Watch(s.Conditions, c.Conditions, w.Conditions, providers.Conditions, e.Redis.Conditions)
	e.Scraped, err = Mount(s, cfg.Version, []server.Front{
		rpc.New(s, c, w, cfg.Dev),
		e.Admin,
		e.Peer,
		proxies,
		providers,
		oauth.New(s.Guard, c, w),
		library.New(s, c),
		pages,
	}, c, w.RotationCollector(), e.Redis, metrics.Node(n), metrics.Audit(cfg.Audit),
		metrics.Access(s.Guard, cfg.Insecure, cfg.CertificateEnds), cfg.Process)
	return err
}

// Mount adds the routes of fronts (protocol handlers) to s. It also serves /conditions, and /metrics from the
// collectors in others and from each front that is itself a [meter.Collector]. It returns all that /metrics shows.
func Mount(
	s *server.Server, version string, fronts []server.Front, others ...meter.Collector,
) (meter.Collector, error) {
	for _, f := range fronts {
		if err := s.Mount(f); err != nil {
			return nil, err
		}
		if c, ok := f.(meter.Collector); ok {
			others = append(others, c)
		}
	}
	if err := s.Add(s.ConditionsRoute()); err != nil {
		return nil, err
	}
	return metrics.Serve(s, version, meter.Group(others))
}

// Serve runs [server.Server.Serve] together with the protocols' background work.
func (e *Edge) Serve(ctx context.Context, ln net.Listener) error {
	background, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()

	running.Go(func() { e.Admin.Run(background) })
	running.Go(func() { shedWhileLagging(background, e.lagging, e.Busy, e.Shed) })
	running.Go(func() { e.writer.RunOverlapChecks(background) })
	running.Go(func() { e.Redis.Migrate(background) })
	running.Go(func() { e.providers.Run(background, func() bool { return len(e.WaitingFor()) == 0 }) })

	// Keep writing audit summaries after ctx is canceled, so that they cover the requests served during shutdown.
	auditCtx, stopAudit := context.WithCancel(context.WithoutCancel(ctx))
	defer stopAudit()
	running.Go(func() { e.writer.RunAuditSummaries(auditCtx) })

	return e.Server.Serve(ctx, ln)
}

// deniesEnd returns when the last revocation of [revocation.ClassDeny] at n ends, or 0 if there is none. The time is an
// upper bound, in Unix milliseconds.
func deniesEnd(n *node.Node) (ms int64) {
	for _, c := range n.Table().LiveClasses(n.Now()) {
		if c.Class == revocation.ClassDeny {
			ms = max(ms, int64(c.Until)*1000-n.Slack().Milliseconds())
		}
	}
	return ms
}
