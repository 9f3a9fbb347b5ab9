package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"time"
)

// errMissing: the machine lacks a program or a privilege.
var errMissing = errors.New("not available")

func installed(programs ...string) error {
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil {
			return fmt.Errorf("%s is %w", p, errMissing)
		}
	}
	return nil
}

// server is a process other than a node.
type server struct {
	cmd  *exec.Cmd
	done chan struct{}
}

// launch starts a program in a directory, and waits until it is ready.
func (r *rig) launch(ctx context.Context, dir string, ready func() error, args ...string) (*server, error) {
	if err := errors.Join(installed(args[0]), os.MkdirAll(dir, 0o755)); err != nil {
		return nil, err
	}
	var log bytes.Buffer // it is only read after the process has ended
	s := &server{exec.Command(args[0], args[1:]...), make(chan struct{})}
	s.cmd.Dir, s.cmd.Stdout, s.cmd.Stderr, s.cmd.SysProcAttr = dir, &log, &log, dieWithParent()
	s.cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "JWT_SECRET=" + secret, "NODE_ENV=production"}
	s.cmd.WaitDelay = time.Second // a child of the server may keep the log open
	if err := s.cmd.Start(); err != nil {
		return nil, err
	}
	running, ended := context.WithCancel(ctx)
	go func() {
		defer close(s.done)
		defer ended()
		_ = s.cmd.Wait() // it is killed in the end
	}()
	r.onExit(s.kill)
	if err := until(running, ready); err != nil {
		s.kill()
		return nil, fmt.Errorf("%s: %w: %s", args[0], err, lastLines(log.String()))
	}
	return s, nil
}

func (s *server) kill() {
	_ = s.cmd.Process.Kill() // it may have ended
	<-s.done
}

func (s *server) pid() int { return s.cmd.Process.Pid }

func lastLines(s string) string {
	lines := strings.Split(strings.TrimSpace(s), "\n")
	return strings.Join(lines[max(0, len(lines)-8):], " | ")
}

// The ports lie below the kernel's ephemeral ones, which a connection could take before the server has started.
const firstPort, ports = 20_000, 12_000

var nextPort = rand.Uint32N(ports)

// freeAddr returns an address on loopback that is free now, and that no other call returns.
func freeAddr() (addr string, err error) {
	for range 100 {
		addr = fmt.Sprint("127.0.0.1:", firstPort+atomic.AddUint32(&nextPort, 1)%ports)
		var l net.Listener
		if l, err = net.Listen("tcp", addr); err == nil {
			return addr, l.Close()
		}
	}
	return "", err
}

func freeAddrs(n int) (addrs []string, err error) {
	addrs = make([]string, n)
	for i := 0; i < n && err == nil; i++ {
		addrs[i], err = freeAddr()
	}
	return addrs, err
}

func portOf(addr string) string { return addr[strings.LastIndexByte(addr, ':')+1:] }

// listening returns the condition that all addresses accept connections.
func listening(addrs ...string) func() error {
	return func() error {
		for _, addr := range addrs {
			c, err := net.Dial("tcp", addr)
			if err != nil {
				return err
			}
			_ = c.Close()
		}
		return nil
	}
}
