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
)

// Settings are those of whoever runs the node. The zero Settings are the defaults.
type Settings struct {
	Keys *Keys // nil: the keys that most applications write
	// Value is that of keys under a prefix that nobody has written. Default: the last one that was written under any prefix, or "1".
	Value string
	// ValuesFile keeps the values that are written. Empty: they are forgotten at the end.
	ValuesFile string
}

// Config of a [Server]. Except for Settings, everything is required.
type Config struct {
	Settings
	// Open returns the access of a new connection. It may wait for a handshake, and returns the connection to use.
	Open func(context.Context, net.Conn) (net.Conn, Client, error)
	Info func() Info
	// Secret encrypts ValuesFile.
	Secret [32]byte
	Clock  func() (wall, guarded int64) // Unix milliseconds
	// Now is the clock of the system, for the deadlines of connections.
	Now func() time.Time
	// Panicked is told of a panic, which ends only its connection.
	Panicked func(command string, value any)
	// Drain is how long commands may go on after the context of Serve has ended.
	Drain  time.Duration
	Logger hclog.Logger
}

// Server answers clients of Redis. See the package comment.
type Server struct {
	cfg      Config
	counters *counters
	values   values
	streaks  streaks
	locks    *idLocks
	buffers  atomic.Int64 // see reader.shared
	unsent   atomic.Int64 // bytes in all backlogs
	ids      atomic.Int64 // of connections
	ending   atomic.Bool  // no more commands are read

	mu    sync.Mutex
	conns map[net.Conn]struct{}
}

// New returns a Server. It starts nothing.
func New(cfg Config) *Server {
	if cfg.Keys == nil {
		cfg.Keys = new(Keys)
	}
	s := &Server{cfg: cfg, counters: newCounters(), locks: newIDLocks(), conns: map[net.Conn]struct{}{}, values: values{stated: cfg.Value, file: valuesFile{cfg.ValuesFile, cfg.Secret}}}
	if err := s.values.load(); err != nil {
		cfg.Logger.Warn("keys have the default value until another one is written", "error", err)
	}
	return s
}

// acceptPause follows an error of the listener, which may have no file descriptor left.
const acceptPause = 100 * time.Millisecond

// Serve answers on a listener until ctx ends. Then it carries out the commands that have arrived, and returns nil when all connections have ended. It closes ln. Serve may be
// called once.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error {
	commands, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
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
	kill := time.AfterFunc(s.cfg.Drain, func() {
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
	opened, client, err := s.cfg.Open(ctx, raw)
	if err != nil {
		return
	}
	defer opened.Close() // with TLS it says good-bye
	c := &conn{server: s, ctx: ctx, net: opened, client: client, id: s.ids.Add(1)}
	c.in.shared, c.backlog.server = &s.buffers, s
	defer func() { c.backlog.close(c.in.known) }()
	defer c.in.release()
	defer c.survive()
	c.serve()
}
