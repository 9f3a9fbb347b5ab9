package edge

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/front/library"
	"github.com/revokd/revokd/internal/front/oauth"
	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/internal/front/redis"
	"github.com/revokd/revokd/internal/front/relay"
	"github.com/revokd/revokd/internal/front/rpc"
	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/metrics"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/token"
)

// SidecarConfig configures a [Sidecar]. The first group of fields is required.
type SidecarConfig struct {
	Replica  service.Replica
	Nodes    func() relay.Nodes // returns the client for calls to the nodes, or nil before the first contact
	Health   *health.Tracker    // NewSidecar registers the health checks of the protocols here
	Status   func() metrics.Replica
	Verifier *token.Verifier

	Gateway gateway.Settings
	Redis   redis.Settings
	Apps    func(local, remote netip.Addr) bool // reports whether a connection comes from an --app-network
	Linger  time.Duration
	Version string
	Process meter.Collector // the metrics of the process; nil: none
	Logger  hclog.Logger

	// AppFilter lets libraries have a filter.
	AppFilter bool
	// UserClaim returns the name of the claim that identifies the users of an issuer. known is false if the name is
	// only a guess.
	UserClaim func(issuer string) (claim string, known bool)
}

// Sidecar offers applications the API of a node. It answers checks from its own replica, and forwards writes and other
// calls to the nodes.
type Sidecar struct {
	*server.Server
	Redis *redis.Server

	relay *relay.Front
}

// NewSidecar returns a Sidecar. It starts no goroutine.
func NewSidecar(cfg SidecarConfig) (*Sidecar, error) {
	log := cmp.Or(cfg.Logger, hclog.NewNullLogger())
	now := time.Now
	began := now()
	e := new(Sidecar)
	c := service.NewChecker(cfg.Replica, cfg.Verifier, log.Named("gateway"))
	s, err := server.New(server.Config{
		Guard:  access.NewGuard(access.Config{Apps: cfg.Apps, AppFilter: cfg.AppFilter, Sidecar: true, Now: now}),
		Health: cfg.Health, Linger: cfg.Linger, Logger: log.Named("api"),
	})
	if err != nil {
		return nil, err
	}

	e.Server = s
	e.relay = relay.New(s, cfg.Nodes, now)
	c.OnSample = e.relay.Sample
	c.UserClaim = cfg.UserClaim

	e.Redis, err = redis.New(redis.Config{
		Settings: cfg.Redis, Server: s, Checker: c, Writer: e.relay, AnyPassword: true, Now: now,
		Logger: log.Named("redis"), Info: func() redis.Info {
			return redis.Info{
				Node: "sidecar", Version: cfg.Version, Ready: len(s.WaitingFor()) == 0,
				Records: cfg.Status().Records, Uptime: int64(now().Sub(began) / time.Second),
			}
		},
	})
	if err != nil {
		return nil, err
	}
	s.Health.Watch(s.Conditions, c.Conditions, e.relay.Conditions, e.Redis.Conditions)

	// Mount the protocols. A sidecar cannot write revocations itself, so they get a nil service.Writer, and every route
	// that writes must be forwarded to a node by e.relay.
	_, err = Mount(s, cfg.Version, []server.Front{
		e.relay,
		e.localRoutes(rpc.New(s, c, nil, nil)),
		gateway.New(cfg.Gateway, c),
		library.New(s, c),
		e.forwardWrites(oauth.New(s.Guard, c, nil), true),
		e.forwardWrites(provider.New(c, nil, now, s.Logger), false),
	}, c, e.Redis, metrics.Follower(cfg.Status), cfg.Process)
	return e, err
}

// routeList is a [server.Front] that consists of a fixed list of routes.
type routeList []server.Route

func (r routeList) Routes() []server.Route { return r }

// localRoutes returns the routes of f that the sidecar answers itself: read-only ones that e.relay does not serve.
func (e *Sidecar) localRoutes(f server.Front) routeList {
	passed := e.relay.Routes()
	return slices.DeleteFunc(f.Routes(), func(r server.Route) bool {
		return r.Audit != "" || slices.ContainsFunc(passed, func(p server.Route) bool { return p.Path == r.Path })
	})
}

// forwardWrites returns the routes of f, changed so that those which write are forwarded to a node. If credential is
// true, forwarded requests use the sidecar's credential. Otherwise they carry the caller's own authentication.
func (e *Sidecar) forwardWrites(f server.Front, credential bool) routeList {
	list := f.Routes()
	for i, r := range list {
		if r.Audit != "" {
			list[i] = e.relay.Pass(r, credential)
		}
	}
	return list
}

// Serve runs [server.Server.Serve] together with the relay's background work.
func (e *Sidecar) Serve(ctx context.Context, ln net.Listener) error {
	background, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { e.relay.Run(background) })
	return e.Server.Serve(ctx, ln)
}
