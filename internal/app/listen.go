package app

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/internal/shared/platform"
)

// Names of the flags for listen addresses, for error messages.
const (
	apiFlag     = "--api-addr"
	redisFlag   = "--redis-addr"
	metricsFlag = "--metrics-addr"
)

// resolveFunc resolves a name, as [net.Resolver.LookupNetIP] does.
type resolveFunc func(ctx context.Context, network, host string) ([]netip.Addr, error)

// listen listens on addr, the value of flag. It rejects a non-loopback address unless allowRemote is set (TLS,
// --insecure or --app-network), because anybody who reached the port could revoke every token. A dev node is always
// limited to loopback, and falls back to a free port if its port is taken.
func listen(ctx context.Context, flag, addr string, dev, allowRemote bool, resolve resolveFunc) (net.Listener, error) {
	at, err := resolveListenAddr(ctx, flag, addr, dev, allowRemote, resolve)
	if err != nil {
		return nil, err
	}

	// Listen on the IP address that was checked, not on the name, which could resolve differently a second time.
	where := at.String()
	if at.Addr() == netip.IPv6Unspecified() { // an empty host also works on machines without IPv6
		where = net.JoinHostPort("", strconv.Itoa(int(at.Port())))
	}

	var lc net.ListenConfig
	ln, err := lc.Listen(ctx, "tcp", where)
	if dev && errors.Is(err, platform.ErrAddrInUse) {
		ln, err = lc.Listen(ctx, "tcp", netip.AddrPortFrom(at.Addr(), 0).String())
	}
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", flag, addr, err)
	}
	return ln, nil
}

// resolveListenAddr resolves addr, the value of flag. It must be a loopback address unless allowRemote is set and dev
// is not.
func resolveListenAddr(
	ctx context.Context, flag, addr string, dev, allowRemote bool, resolve resolveFunc,
) (netip.AddrPort, error) {
	check := resolveLoopback
	if allowRemote && !dev {
		check = resolveAny
	}
	at, err := check(ctx, addr, resolve)
	if err != nil {
		return at, fmt.Errorf("%s %s: %w", flag, addr, err)
	}
	return at, nil
}

// resolveHostPort resolves host:port to at least one IP address and the port. An empty host means all interfaces.
func resolveHostPort(ctx context.Context, addr string, resolve resolveFunc) (ips []netip.Addr, port uint16, err error) {
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, 0, errors.New("malformed: want host:port, such as " + DefaultAPIAddr)
	}
	host = strings.TrimSpace(host)
	n, err := strconv.ParseUint(strings.TrimSpace(text), 10, 16)
	if err != nil {
		return nil, 0, errors.New("malformed: the port must be a number up to 65535; 0 takes a free port")
	}

	if host == "" {
		return []netip.Addr{netip.IPv6Unspecified()}, uint16(n), nil
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		ips = append(ips, ip)
	} else if ips, err = resolve(ctx, "ip", host); err != nil {
		return nil, 0, fmt.Errorf("the name does not resolve: %w", err)
	}
	if len(ips) == 0 {
		return nil, 0, errors.New("the name does not resolve")
	}
	return ips, uint16(n), nil
}

// resolveAny resolves host:port without restrictions. If the host has several addresses, it returns the first.
func resolveAny(ctx context.Context, addr string, resolve resolveFunc) (netip.AddrPort, error) {
	ips, port, err := resolveHostPort(ctx, addr, resolve)
	if err != nil {
		return netip.AddrPort{}, err
	}
	return netip.AddrPortFrom(ips[0].Unmap(), port), nil
}

// resolveLoopback resolves host:port, and fails with errNotLoopback unless all of the host's addresses are loopback
// addresses.
func resolveLoopback(ctx context.Context, addr string, resolve resolveFunc) (netip.AddrPort, error) {
	ips, port, err := resolveHostPort(ctx, addr, resolve)
	if err != nil {
		return netip.AddrPort{}, err
	}

	for _, ip := range ips {
		ip = ip.Unmap()
		switch {
		case ip.IsUnspecified():
			return netip.AddrPort{}, notLoopbackError("all interfaces")
		case !ip.IsLoopback():
			return netip.AddrPort{}, notLoopbackError(ip.String())
		}
	}
	return netip.AddrPortFrom(ips[0].Unmap(), port), nil
}

// errNotLoopback means that a listen address is reachable from other machines although only loopback is allowed.
var errNotLoopback = errors.New("not allowed")

// notLoopbackError returns errNotLoopback with advice for the operator. what describes the address.
func notLoopbackError(what string) error {
	return fmt.Errorf("%w: this means %s. Without TLS, or with --dev, anybody who reached it could revoke every token. "+
		"Use --cluster-secret-file (revokd secret new makes the file) or a loopback address "+
		"(127.0.0.1, ::1, localhost). Use --tls-cert, --tls-key and --tls-ca for certificates of your own. "+
		"--insecure allows it without TLS, and "+
		"--app-network allows applications on a private network to check and revoke", errNotLoopback, what)
}

// redisValuesFile is where earlier releases kept the values of Redis keys. It is read only to migrate them.
const redisValuesFile = "redis-values.json"

// listenRedis listens on --redis-addr, if it is set. The same addresses are allowed as for the API.
func (a *agent) listenRedis(ctx context.Context) (err error) {
	if addr := a.cfg.Edge.Redis.Addr; addr != "" {
		a.redisListener,
			err = listen(ctx, redisFlag, addr, a.cfg.Dev, a.allowsRemote(), net.DefaultResolver.LookupNetIP)
	}
	return err
}

// serve answers callers of the API and clients of Redis until ctx ends.
func (a *agent) serve(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return a.edge.Serve(ctx, a.listener) })
	if a.redisListener != nil {
		g.Go(func() error { return a.edge.Redis.Serve(ctx, a.redisListener) })
	}
	return g.Wait()
}
