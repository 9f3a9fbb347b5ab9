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

	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/revocation"
)

// Checker is the part of [service.Checker] that the front uses.
type Checker interface {
	Check(context.Context, service.Question) service.Answer
	Hint(*service.Answer) string
	Attached(*service.Wanted) revocation.Attached
	Clocks() (wall, guarded int64)
	Issuers() []string
}

// Writer is the part of [service.Writer] that the front uses.
type Writer interface {
	Write(context.Context, service.Call, []service.Order, service.Options) ([]service.Result, service.Receipt, error)
	Rotate(context.Context, service.Call, []service.Renewal) ([]service.Rotation, service.Receipt, error)
	Refused(context.Context, service.Call, error)
}

// Config of a [Server]. Except for Settings, the file and AnyPassword, everything is required.
type Config struct {
	Settings
	Server     *server.Server // its rules for connections, TLS and credentials apply
	Checker    Checker
	Writer     Writer
	Info       func() Info
	ValuesFile string           // of earlier releases, which is moved into the records; may be empty
	Secret     [32]byte         // opens ValuesFile
	DeniesEnd  func() int64     // with ValuesFile: when the last key can end, in Unix milliseconds
	Now        func() time.Time // the clock of the system, for the deadlines of connections
	Logger     hclog.Logger
	// AnyPassword lets every login succeed if no credential is needed. A client can then keep the password that it
	// had for a node.
	AnyPassword bool
}

// Info is what INFO and similar commands tell about the node.
type Info struct {
	Node, Version string
	Ready         bool
	Records       int
	Uptime        int64 // seconds
}

// Server answers clients of Redis. See the package comment.
type Server struct {
	cfg      Config
	counters *counters
	refusals *refusals
	earlier  atomic.Pointer[earlierValues] // nil when they are in the records
	wrapped  atomic.Bool                   // a cache library has written a value
	kept     atomic.Int64                  // bytes for transactions and watched keys
	keys     *Keys
	warnings *rate.Limiter // about tokens, which anybody can make up
	locks    *idLocks
	buffers  atomic.Int64 // see reader.shared
	unsent   atomic.Int64 // bytes in all backlogs
	ids      atomic.Int64 // of connections
	ending   atomic.Bool  // no more commands are read

	mu    sync.Mutex
	conns map[net.Conn]struct{}
}

// New returns a Server. It starts nothing. An error concerns the layouts of keys.
func New(cfg Config) (*Server, error) {
	keys, err := NewKeys(cfg.Keys...)
	if err != nil {
		return nil, err
	}
	s := &Server{
		cfg: cfg, keys: keys, counters: newCounters(), locks: newIDLocks(), warnings: rate.NewLimiter(10, 100),
		conns: map[net.Conn]struct{}{}, refusals: newRefusals(cfg.Logger, cfg.Now),
	}
	if cfg.ValuesFile != "" {
		file, err := readEarlier(cfg.ValuesFile, cfg.Secret, max(cfg.Checker.Clocks()))
		if s.earlier.Store(file); err != nil {
			const warning = "the keys of an earlier release have lost their values: state --redis-value, and remove the file"
			cfg.Logger.Warn(warning, "file", cfg.ValuesFile, "error", err)
		}
	}
	return s, nil
}

// acceptPause follows an error of the listener, which may have no file descriptor left.
const acceptPause = 100 * time.Millisecond

// Serve answers on a listener until ctx has ended and the server has lingered. Then it carries out the commands that
// have arrived, and returns nil when all connections have ended. It closes ln. Serve may be called once.
func (s *Server) Serve(until context.Context, ln net.Listener) error {
	commands, stop := context.WithCancel(context.WithoutCancel(until))
	defer stop()
	ctx, stopAccepting := context.WithCancel(commands)
	defer stopAccepting()
	ln = s.cfg.Server.Limit(ln)
	defer context.AfterFunc(until, func() { time.AfterFunc(s.cfg.Server.Linger, stopAccepting) })()
	defer context.AfterFunc(ctx, func() { _ = ln.Close() })() // ends Accept
	s.cfg.Logger.Info("listening", "address", ln.Addr().String())
	var running sync.WaitGroup
	running.Go(func() { s.migrate(ctx) })
	var failed error
	for ctx.Err() == nil && failed == nil {
		c, err := ln.Accept()
		switch {
		case err == nil:
			s.mu.Lock()
			s.conns[c] = struct{}{}
			s.mu.Unlock()
			running.Go(func() { s.answer(commands, c) })
		case ctx.Err() != nil:
		case errors.Is(err, net.ErrClosed):
			failed = err
		default:
			s.cfg.Logger.Warn("a connection was not accepted", "error", err)
			select {
			case <-ctx.Done():
			case <-time.After(acceptPause):
			}
		}
	}
	stopAccepting()
	s.ending.Store(true)
	s.each(func(c net.Conn) { _ = c.SetReadDeadline(time.Unix(1, 0)) }) // an error means that the connection has ended
	kill := time.AfterFunc(s.cfg.Server.Drain, func() {
		stop()
		s.each(func(c net.Conn) { _ = c.Close() }) // its goroutine notices that
	})
	running.Wait()
	kill.Stop()
	s.cfg.Logger.Info("stopped")
	return failed
}

// each calls fn without the lock, because Close may wait for a command that needs it.
func (s *Server) each(fn func(net.Conn)) {
	s.mu.Lock()
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		fn(c)
	}
}

// open returns the number of connections.
func (s *Server) open() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// answer carries out the commands of a connection.
func (s *Server) answer(ctx context.Context, raw net.Conn) {
	defer func() {
		s.mu.Lock()
		delete(s.conns, raw)
		s.mu.Unlock()
		_ = raw.Close() // the client has gone, or is sent away
	}()
	marking, opened, sender, err := s.cfg.Server.Open(ctx, raw)
	if err != nil {
		return
	}
	defer opened.Close() // with TLS it says good-bye
	c := &conn{server: s, ctx: ctx, net: opened, identity: identity{marking: marking, sender: sender}, id: s.ids.Add(1)}
	c.in.shared, c.backlog.server = &s.buffers, s
	defer func() { c.backlog.close(c.in.known) }()
	defer c.in.release()
	defer c.forget()
	defer c.survive()
	c.serve()
}
