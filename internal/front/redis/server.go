package redis

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/time/rate"

	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
)

// Checker is the part of [service.Checker] that a Server uses.
type Checker interface {
	Check(context.Context, service.CheckRequest) service.CheckResult
	Hint(*service.CheckResult) string
	Attached(*service.AttachmentLookup) revocation.Attached
	Clocks() (wall, guarded int64)
	Issuers() []string
	CatchUp(context.Context) bool
}

// Writer is the part of [service.Writer] that a Server uses.
type Writer interface {
	Write(
		context.Context, service.Call, []service.WriteRequest, service.Options,
	) ([]service.Result, service.Receipt, error)
	Logout(
		context.Context, service.Call, service.LogoutRequest, service.Options,
	) (service.Result, service.Receipt, error)
	Rotate(context.Context, service.Call, []service.Renewal) ([]service.Rotation, service.Receipt, error)
	AuditRefusal(context.Context, service.Call, error)
}

// Config configures a [Server]. Settings, AnyPassword and ValuesFile are optional. Secret and DeniesEnd are needed only
// with ValuesFile. All other fields are required.
type Config struct {
	Settings
	Server     *server.Server // the API server, whose connection limits, TLS and credentials apply here too
	Checker    Checker
	Writer     Writer
	Info       func() Info
	ValuesFile string   // an older release's file of values, to migrate; may be empty
	Secret     [32]byte // decrypts ValuesFile
	// DeniesEnd returns the time by which all existing keys will have expired, in Unix milliseconds. The values from
	// ValuesFile are kept until then.
	DeniesEnd func() int64
	Now       func() time.Time // the clock of the system, for the deadlines of connections
	Logger    hclog.Logger
	// AnyPassword makes AUTH accept any user and password if the server requires no credentials. An application can
	// then switch from a node to a local sidecar proxy without removing its password.
	AnyPassword bool
}

// Info describes the node for INFO and similar commands.
type Info struct {
	Node, Version string
	Ready         bool
	Records       int
	Uptime        int64 // seconds
}

// Server serves the Redis protocol. Setting a denylist key revokes its token, and reading the key checks that token.
type Server struct {
	cfg              Config
	counters         *counters
	refusals         *refusalTracker
	legacy           atomic.Pointer[legacyValues] // nil if there is nothing left to migrate
	reservedBytes    atomic.Int64                 // total bytes reserved for transactions and watched keys
	keys             *denylist.Keys
	warningLimiter   *rate.Limiter // limits log lines about invalid tokens, which anybody can send
	locks            *idLocks      // for conditional writes
	watchLocks       *idLocks      // for transactions, which may contain conditional writes
	extraBufferBytes atomic.Int64  // total bytes by which the read buffers exceed smallBuffer
	unsentBytes      atomic.Int64  // bytes in all backlogs
	lastConnID       atomic.Int64  // the last connection id
	shuttingDown     atomic.Bool   // shutdown has begun: no more commands are read

	mu    sync.Mutex
	conns map[net.Conn]struct{} // the open connections; guarded by mu
}

// New returns a Server. It starts nothing. It fails only if a key layout is malformed.
func New(cfg Config) (*Server, error) {
	keys, err := denylist.NewKeys(cfg.Keys...)
	if err != nil {
		return nil, err
	}

	s := &Server{
		cfg: cfg, keys: keys, counters: newCounters(), locks: newIDLocks(), warningLimiter: rate.NewLimiter(10, 100),
		conns: map[net.Conn]struct{}{}, refusals: newRefusals(cfg.Now), watchLocks: newIDLocks(),
	}

	if cfg.ValuesFile != "" {
		file, err := readLegacyValues(cfg.ValuesFile, cfg.Secret, max(cfg.Checker.Clocks()))
		s.legacy.Store(file)
		if err != nil {
			const warning = "the keys of an earlier release have lost their values: state --redis-value, and remove the file"
			cfg.Logger.Warn(warning, "file", cfg.ValuesFile, "error", err)
		}
	}
	return s, nil
}

// acceptBackoff is the backoff after a failed Accept, as when file descriptors have run out.
const acceptBackoff = 100 * time.Millisecond

// Serve accepts connections on ln. Once the context is canceled, it keeps serving for the API server's Linger period.
// Then it closes ln, executes the commands that have already arrived, and returns nil when all connections are closed.
// Serve may be called only once.
func (s *Server) Serve(until context.Context, ln net.Listener) error {
	defer s.cfg.Server.Beside()()
	commands, stop := context.WithCancel(context.WithoutCancel(until))
	defer stop()
	ctx, stopAccepting := context.WithCancel(commands)
	defer stopAccepting()
	ln = s.cfg.Server.Limit(ln)
	defer context.AfterFunc(until, func() { time.AfterFunc(s.cfg.Server.Linger, stopAccepting) })()
	defer context.AfterFunc(ctx, func() { _ = ln.Close() })() // unblocks Accept
	s.cfg.Logger.Info("listening", "address", ln.Addr().String())

	var running sync.WaitGroup
	var failed error
	for ctx.Err() == nil && failed == nil {
		c, err := ln.Accept()
		switch {
		case err == nil:
			s.mu.Lock()
			s.conns[c] = struct{}{}
			s.mu.Unlock()
			running.Go(func() { s.serveConn(commands, c) })
		case ctx.Err() != nil:
		case errors.Is(err, net.ErrClosed):
			failed = err
		default:
			s.cfg.Logger.Warn("a connection was not accepted", "error", err)
			select {
			case <-ctx.Done():
			case <-time.After(acceptBackoff):
			}
		}
	}

	// Shut down. An expired read deadline ends each connection after the commands that it has received. Those that
	// are still open after the drain period are closed.
	stopAccepting()
	s.shuttingDown.Store(true)
	s.forEachConn(func(c net.Conn) { _ = c.SetReadDeadline(time.Unix(1, 0)) }) // fails only if c is closed
	kill := time.AfterFunc(s.cfg.Server.Drain, func() {
		stop()
		s.forEachConn(func(c net.Conn) { _ = c.Close() })
	})
	running.Wait()
	kill.Stop()
	s.cfg.Logger.Info("stopped")
	return failed
}

// forEachConn calls fn for every connection. It does not hold mu meanwhile, because Close may wait for a command that
// needs mu.
func (s *Server) forEachConn(fn func(net.Conn)) {
	s.mu.Lock()
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		fn(c)
	}
}

// numConns returns the number of connections.
func (s *Server) numConns() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// serveConn serves one connection, and closes it.
func (s *Server) serveConn(ctx context.Context, raw net.Conn) {
	defer func() {
		s.mu.Lock()
		delete(s.conns, raw)
		s.mu.Unlock()
		_ = raw.Close() // an error changes nothing at this point
	}()

	connCtx, opened, sender, err := s.cfg.Server.Open(ctx, raw)
	if err != nil {
		return
	}
	defer opened.Close() // sends the close_notify of TLS

	c := &conn{
		server: s, ctx: ctx, net: opened, identity: identity{connCtx: connCtx, sender: sender}, id: s.lastConnID.Add(1),
	}
	c.in.totalExtraBytes = &s.extraBufferBytes
	c.backlog.server = s
	defer func() { c.backlog.close(c.in.authenticated) }()
	defer c.in.release()
	defer c.resetTransaction()
	defer c.reportNoLogin()
	defer c.recoverPanic()
	c.serve()
}
