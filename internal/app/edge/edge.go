// Package edge puts the server, the service and all fronts around a node. It is apart from package app because the
// tests of the Go client need it, and app imports that client.
//
// Its tests call the fronts as users do.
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
	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/pflag"
	"go.opentelemetry.io/otel/trace"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/clock"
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
	"github.com/revokd/revokd/internal/metrics"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// Settings has the settings of all fronts. Each front declares its own flags.
type Settings struct {
	Gateway gateway.Settings
	Redis   redis.Settings

	AppActions admission.Actions // see [access.Config]
}

// Flags declares the flags of all fronts.
func (s *Settings) Flags(f *pflag.FlagSet) {
	s.Gateway.Flags(f)
	s.Redis.Flags(f)
	f.Var(&s.AppActions, "app-actions",
		"what callers without a credential on an --app-network may write, such as logout,block,unblock (default: all)")
}

// Validate returns an error that names the flag.
func (s *Settings) Validate() error { return cmp.Or(s.Gateway.Validate(), s.Redis.Validate()) }

// Config of an [Edge]. Zero fields mean the defaults. See also [server.Config], [access.Config] and
// [service.WriterConfig].
type Config struct {
	Settings
	admin.Agent
	Node        *node.Node        // required
	Verifier    *token.Verifier   // required
	Clock       clock.Clock       // that of the node
	Dev         *devissuer.Issuer // nil: there is no DevService
	Version     string            // of the program
	RedisValues string            // see [redis.Config.ValuesFile]

	TLS           *tls.Config
	Credentials   *access.Credentials
	Apps          func(local, remote netip.Addr) bool
	Insecure      bool // the address is beyond loopback and has no TLS, so the names that clients use are unknown
	Hosts         []string
	Limits        server.Limits
	Linger, Drain time.Duration
	Now           func() time.Time // for the end of credentials

	Rates                  Rates
	AnyIssuer              bool
	Audit                  *audit.Log // must run until Serve has returned
	AuditValues, AuditGoOn bool
	Tracer                 trace.Tracer
	Logger                 hclog.Logger
}

// Edge answers for a node.
type Edge struct {
	*server.Server
	Redis *redis.Server

	checker *service.Checker
	writer  *service.Writer
	admin   *admin.Front
	peer    *peer.Front
	logouts *provider.Front
	recent  *prometheus.Registry // the metrics that are sampled for the load
}

// New returns an Edge. It starts no goroutine.
func New(cfg Config) (_ *Edge, err error) {
	if cfg.Node == nil || cfg.Verifier == nil {
		return nil, fmt.Errorf("edge: %w: a node and a verifier are required", revocation.ErrInvalid)
	}
	cfg.Clock, cfg.Logger = cmp.Or(cfg.Clock, clock.System()), cmp.Or(cfg.Logger, hclog.NewNullLogger())
	if cfg.Version = cmp.Or(cfg.Version, cfg.Node.Status().Version); cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Insecure {
		cfg.Hosts = []string{"*"}
	}
	cfg.Rates.Apply(cfg.Node)
	e := new(Edge)
	rules := access.Config{TLS: cfg.TLS != nil, Credentials: cfg.Credentials, Apps: cfg.Apps, Now: cfg.Now}
	rules.AppActions = cfg.AppActions
	e.Server, err = server.New(server.Config{
		Guard: access.NewGuard(rules), TLS: cfg.TLS, Hosts: cfg.Hosts, Limits: cfg.Limits,
		Linger: cfg.Linger, Drain: cfg.Drain, Logger: cfg.Logger.Named("api"),
		Refused:  func(ctx context.Context, by access.Call, err error) { e.writer.Refused(ctx, by, err) },
		Warnings: cfg.Node.Warnings,
		Ready: func() []string {
			if e.writer.Ready() != nil {
				return append(cfg.Node.Ready(), "the audit cannot be written, so changes are refused: the log says why")
			}
			return cfg.Node.Ready()
		},
	})
	if err != nil {
		return nil, err
	}
	e.checker = service.NewChecker(service.OnNode(cfg.Node, cfg.Clock), cfg.Verifier, cfg.Logger.Named("gateway"))
	e.writer = service.NewWriter(e.checker, service.WriterConfig{
		LogoutToken: provider.LogoutToken, Deadline: e.Limits.Deadline, AnyIssuer: cfg.AnyIssuer || cfg.Dev != nil,
		Panicked: e.Panicked, Audit: cfg.Audit, AuditValues: cfg.AuditValues, AuditGoOn: cfg.AuditGoOn,
		Tracer: cfg.Tracer,
	})
	return e, e.addFronts(&cfg)
}

// addFronts has the list of all fronts.
func (e *Edge) addFronts(cfg *Config) error {
	s, c, w, n := e.Server, e.checker, e.writer, cfg.Node
	proxies, providers := gateway.New(cfg.Gateway, c), provider.New(c, w, cfg.Now, s.Logger)
	e.recent = prometheus.NewRegistry()
	e.recent.MustRegister(append(s.Collectors(), c, proxies, metrics.Process())...)
	e.peer, e.logouts = peer.New(s, n), providers
	e.admin = admin.New(admin.Config{
		Agent: cfg.Agent, Server: s, Checker: c, Writer: w, Node: n, Verifier: cfg.Verifier, Audit: cfg.Audit,
		Dev: cfg.Dev != nil, Recent: e.recent, Notes: func(add func(kind, format string, args ...any)) {
			providers.Notes(add)
			e.Redis.Notes(add)
		},
	})
	pages, err := console.New(console.Config{
		Node: n.Status().Name, Version: cfg.Version, Server: s, Checker: c, Writer: w,
		Secret: n.Secret("revokd console"), Now: cfg.Now,
	})
	var noRedis error
	e.Redis, noRedis = redis.New(redis.Config{
		Settings: cfg.Redis, Server: s, Checker: c, Writer: w, Now: time.Now, Logger: cfg.Logger.Named("redis"),
		ValuesFile: cfg.RedisValues, Secret: n.Secret("redis values"), DeniesEnd: n.DeniesEnd, Info: func() redis.Info {
			st := n.Status()
			return redis.Info{
				Node: st.Name, Version: cfg.Version, Ready: len(s.WaitingFor()) == 0,
				Records: st.Table.Items, Uptime: int64(st.Uptime / time.Second),
			}
		},
	})
	if err = errors.Join(err, noRedis); err != nil {
		return err
	}
	return Mount(s, cfg.Version, []server.Front{
		rpc.New(s, c, w, cfg.Dev),
		e.admin,
		e.peer,
		proxies,
		providers,
		oauth.New(s.Guard, c, w),
		library.New(s, c),
		pages,
	}, c, w.Rotations(), e.Redis, metrics.Node(n), metrics.Audit(cfg.Audit),
		metrics.Access(s.Guard, cfg.Insecure, cfg.CertificateEnds))
}

// Mount adds fronts to a server, and the page with their metrics and those of the other collectors.
func Mount(s *server.Server, version string, fronts []server.Front, others ...prometheus.Collector) error {
	for _, f := range fronts {
		if err := s.Mount(f); err != nil {
			return err
		}
		if c, ok := f.(prometheus.Collector); ok {
			others = append(others, c)
		}
	}
	return metrics.Serve(s, version, others...)
}

// Serve is [server.Server.Serve] with the work that the fronts do in the background.
func (e *Edge) Serve(ctx context.Context, ln net.Listener) error {
	background, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { e.admin.Run(background) })
	running.Go(func() { e.logouts.Run(background, func() bool { return len(e.WaitingFor()) == 0 }) })
	counting, sumUp := context.WithCancel(context.WithoutCancel(ctx)) // until the last request has been answered
	defer sumUp()
	running.Go(func() { e.writer.Run(counting) })
	return e.Server.Serve(ctx, ln)
}
