package app

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/front/redis"
)

// SidecarConfig configures [Sidecar]. Zero fields mean the defaults.
type SidecarConfig struct {
	GatewayConfig
	Redis redis.Settings
	Apps  AppNetworks

	AppFilter bool // libraries may have a filter
}

func (c *SidecarConfig) validate() error {
	if c.Insecure {
		return errors.New("--insecure: not allowed: anybody who reached a sidecar could write with its credential. " +
			"Name the network of your applications with --app-network")
	}
	_, _, err := c.Apps.parse()
	if err := errors.Join(c.GatewayConfig.validate(), c.Redis.Validate(), err); err != nil {
		return err
	}

	// Applications on --app-network cannot reach the default loopback address, so listen on all interfaces.
	if len(c.Apps) > 0 && c.APIAddr == DefaultAPIAddr {
		c.APIAddr = strings.TrimPrefix(DefaultAPIAddr, "127.0.0.1")
	}
	return nil
}

// listen listens on addr, the value of flag. An address beyond loopback requires --app-network.
func (c *SidecarConfig) listen(ctx context.Context, flag, addr string) (net.Listener, error) {
	ln, err := listen(ctx, flag, addr, false, len(c.Apps) > 0, net.DefaultResolver.LookupNetIP)
	if errors.Is(err, errNotLoopback) {
		err = fmt.Errorf("%s %s: %w: anybody who reached this address could write with the credential of the sidecar. "+
			"Use a loopback address, or name the network of your applications with --app-network", flag, addr,
			errNotLoopback)
	}
	return ln, err
}

// Sidecar is like [Gateway], but serves the application API of a single node. It answers checks from its replica, and
// forwards writes to the cluster with its own credential.
func Sidecar(ctx context.Context, cfg SidecarConfig) error {
	if err := cfg.validate(); err != nil {
		return err
	}

	f, err := newFollower(cfg.GatewayConfig)
	if err != nil {
		return err
	}
	e, err := edge.NewSidecar(edge.SidecarConfig{
		Replica: f, Nodes: f.nodes, Health: &f.health, Status: f.status, Verifier: f.verifier,
		Gateway: cfg.Gateway, Redis: cfg.Redis, Apps: cfg.Apps.matcher(), AppFilter: cfg.AppFilter,
		Linger: cfg.ShutdownDelay, Version: cfg.Version, Logger: cfg.Logger, Process: cfg.Process,
		UserClaim: f.userClaim,
	})
	if err != nil {
		return err
	}

	api, err := cfg.listen(ctx, apiFlag, cfg.APIAddr)
	if err != nil {
		return err
	}
	defer api.Close()
	banner := fmt.Sprintf("revokd %s, a sidecar\n  API          http://%s\n", cfg.Version, api.Addr())

	var redisListener net.Listener
	if cfg.Redis.Addr != "" {
		if redisListener, err = cfg.listen(ctx, redisFlag, cfg.Redis.Addr); err != nil {
			return err
		}
		defer redisListener.Close()
		banner += fmt.Sprintf("  Redis        %s\n", redisListener.Addr())
	}

	if len(cfg.Apps) > 0 {
		cfg.Logger.Info("applications on these networks may check and revoke without TLS", "networks", cfg.Apps)
	}
	return f.run(ctx, e.Server, banner, func(ctx context.Context) error {
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() error { return e.Serve(ctx, api) })
		if redisListener != nil {
			g.Go(func() error { return e.Redis.Serve(ctx, redisListener) })
		}
		return g.Wait()
	})
}
