package app

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Limits of the pprof server.
const (
	pprofWriteTimeout = 2 * time.Minute // for making and sending one profile
	pprofReadTimeout  = 5 * time.Second // for receiving a request
)

// pprofServer is the pprof server. Profiles contain no revocation data, but any local user can request them without
// credentials, and they cost CPU time. The server therefore has its own loopback address and is off by default.
type pprofServer struct {
	listener net.Listener
	server   *http.Server
}

// resolvePprofAddr resolves --pprof-addr, which must be a loopback address even if the node has TLS.
func resolvePprofAddr(ctx context.Context, addr string, resolve resolveFunc) (netip.AddrPort, error) {
	at, err := resolveLoopback(ctx, addr, resolve)
	if errors.Is(err, errNotLoopback) {
		return at, fmt.Errorf("--pprof-addr %s: %w: profiles need no credentials, "+
			"so the address must be on loopback (127.0.0.1, ::1, localhost). From another machine use ssh -L", addr,
			errNotLoopback)
	}
	if err != nil {
		return at, fmt.Errorf("--pprof-addr %s: %w", addr, err)
	}
	return at, nil
}

func listenPprof(
	ctx context.Context, addr string, h http.Handler, resolve resolveFunc, log hclog.Logger,
) (*pprofServer, error) {
	at, err := resolvePprofAddr(ctx, addr, resolve)
	if err != nil {
		return nil, err
	}
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", at.String())
	if err != nil {
		return nil, fmt.Errorf("--pprof-addr %s: %w", addr, err)
	}

	log.Warn("any local user can read profiles of this process", "address", "http://"+ln.Addr().String()+"/debug/pprof/")
	return &pprofServer{ln, &http.Server{
		Handler: h, ReadHeaderTimeout: pprofReadTimeout, ReadTimeout: pprofReadTimeout,
		WriteTimeout: pprofWriteTimeout, IdleTimeout: pprofReadTimeout,
		MaxHeaderBytes: 4 << 10, ErrorLog: log.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
	}}, nil
}

// serve answers until ctx ends. It interrupts a profile that is being made.
func (p *pprofServer) serve(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { _ = p.server.Close() })()
	if err := p.server.Serve(p.listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("profiles: %w", err)
	}
	return nil
}
