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
)

// Checker is the part of [service.Checker] that the front uses.
type Checker interface {
	Check(context.Context, service.Question) service.Answer
	Hint(*service.Answer) string
	Clocks() (wall, guarded int64)
}

// Writer is the part of [service.Writer] that the front uses.
type Writer interface {
	Write(context.Context, service.Call, []service.Order, service.Options) ([]service.Result, service.Receipt, error)
	Rotate(context.Context, service.Call, []service.Renewal) ([]service.Rotation, service.Receipt, error)
	Refused(context.Context, service.Call, error)
}

// Config of a [Server]. Except for Settings, ValuesFile and AnyPassword, everything is required.
type Config struct {
	Settings
	Server     *server.Server // its rules for connections, TLS and credentials apply
	Checker    Checker
	Writer     Writer
	Info       func() Info
	ValuesFile string           // keeps the values that are written. Empty: they are forgotten at the end
	Secret     [32]byte         // encrypts ValuesFile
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
	values   values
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
		conns: map[net.Conn]struct{}{}, values: values{stated: cfg.Value, file: valuesFile{cfg.ValuesFile, cfg.Secret}},
	}
	if err := s.values.load(); err != nil {
		cfg.Logger.Warn("keys have the default value until another one is written", "error", err)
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
	s.keepValues()
	var running sync.WaitGroup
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
	s.ending.Store(true)
	s.each(func(c net.Conn) { _ = c.SetReadDeadline(time.Unix(1, 0)) }) // an error means that the connection has ended
	kill := time.AfterFunc(s.cfg.Server.Drain, func() {
		stop()
		s.each(func(c net.Conn) { _ = c.Close() }) // its goroutine notices that
	})
	running.Wait()
	kill.Stop()
	s.keepValues()
	s.cfg.Logger.Info("stopped")
	return failed
}

func (s *Server) keepValues() {
	if err := s.values.flush(); err != nil {
		s.cfg.Logger.Warn("new values of keys will be forgotten at the next start", "error", err)
	}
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
	defer c.survive()
	c.serve()
}
