// Package agentproc runs a revokd agent as a child process, for tests and benchmarks. It reads the API address from the
// agent's output, so the agent can choose a free port.
package agentproc

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"sync"
	"syscall"
	"time"
)

// Config configures [Start].
type Config struct {
	Args []string             // the program and its arguments
	Env  []string             // the whole environment
	Dir  string               // working directory
	Sys  *syscall.SysProcAttr // optional
	HTTP *http.Client         // polls /readyz; nil means http.DefaultClient
	// Unready makes Start return as soon as the agent listens, without waiting for readiness.
	Unready bool
}

// Process is a running agent. It is safe for concurrent use.
type Process struct {
	URL string // base URL of the API

	cmd            *exec.Cmd
	client         *http.Client
	stdout, stderr outputBuffer
	ended          chan struct{} // closed when the process has ended and its output has been read
}

// outputBuffer collects the output of a process. It is safe for concurrent use.
type outputBuffer struct {
	mu      sync.Mutex
	b       bytes.Buffer
	onWrite func() // called after each write; may be nil
}

func (b *outputBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n, err := b.b.Write(p)
	if b.onWrite != nil {
		b.onWrite()
	}
	return n, err
}

func (b *outputBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// apiURLPattern matches the API address in the agent's startup banner, in text or JSON.
var apiURLPattern = regexp.MustCompile(`(?m)(?:^  API +|"api":")(https?://[^\s"]+)(?:$|")`)

// Start starts an agent and waits until it is ready or ctx ends. On failure it kills the agent, and the error includes
// the agent's output. Args may begin with a wrapper that execs the agent, such as ip netns exec.
func Start(ctx context.Context, cfg Config) (*Process, error) {
	p := &Process{client: cfg.HTTP, ended: make(chan struct{})}
	if p.client == nil {
		p.client = http.DefaultClient
	}

	p.cmd = exec.Command(cfg.Args[0], cfg.Args[1:]...)
	p.cmd.Env = cfg.Env
	p.cmd.Dir = cfg.Dir
	p.cmd.SysProcAttr = cfg.Sys

	// Signal new output, so that the banner is seen without polling.
	newOutput := make(chan struct{}, 1)
	p.stdout.onWrite = func() {
		select {
		case newOutput <- struct{}{}:
		default:
		}
	}
	p.cmd.Stdout, p.cmd.Stderr = &p.stdout, &p.stderr

	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		defer close(p.ended)
		_ = p.cmd.Wait() // ExitCode reports the result
	}()

	err := p.awaitStartup(ctx, newOutput, cfg.Unready)
	if err != nil {
		p.Kill()
		return nil, fmt.Errorf("%w; stdout:\n%s\nstderr:\n%s", err, p.Stdout(), p.Stderr())
	}
	return p, nil
}

// awaitStartup waits until the agent prints its address, and sets p.URL. Unless unready is set, it then waits for
// readiness.
func (p *Process) awaitStartup(ctx context.Context, newOutput <-chan struct{}, unready bool) error {
	for p.URL == "" {
		select {
		case <-newOutput:
			if m := apiURLPattern.FindStringSubmatch(p.stdout.String()); m != nil {
				p.URL = m[1]
			}
		case <-p.ended:
			return fmt.Errorf("the agent ended with exit code %d", p.ExitCode())
		case <-ctx.Done():
			return fmt.Errorf("the agent does not say where it listens: %w", ctx.Err())
		}
	}
	if unready {
		return nil
	}

	poll := time.NewTicker(5 * time.Millisecond)
	defer poll.Stop()
	for !p.Ready(ctx) {
		select {
		case <-poll.C:
		case <-p.ended:
			return fmt.Errorf("the agent ended with exit code %d", p.ExitCode())
		case <-ctx.Done():
			return fmt.Errorf("the agent is not ready: %w", ctx.Err())
		}
	}
	return nil
}

// Ready reports whether /readyz answers 200.
func (p *Process) Ready(ctx context.Context) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.URL+"/readyz", nil)
	if err != nil {
		return false
	}
	req.Close = true

	res, err := p.client.Do(req)
	if err != nil {
		return false
	}
	return res.Body.Close() == nil && res.StatusCode == http.StatusOK
}

// Pid returns the process id.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Signal sends a signal.
func (p *Process) Signal(s os.Signal) error { return p.cmd.Process.Signal(s) }

// Kill sends SIGKILL and waits for the process to exit.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // it may have exited already
	<-p.ended
}

// Wait waits for the process to exit and returns its exit code, or -1 if a signal killed it.
func (p *Process) Wait(ctx context.Context) (code int, err error) {
	select {
	case <-p.ended:
		return p.ExitCode(), nil
	case <-ctx.Done():
		return 0, fmt.Errorf("the agent does not end: %w", ctx.Err())
	}
}

// ExitCode returns the exit code of a process that has ended.
func (p *Process) ExitCode() int { return p.cmd.ProcessState.ExitCode() }

// Stdout returns what the process has written to its standard output.
func (p *Process) Stdout() string { return p.stdout.String() }

// Stderr returns what the process has logged.
func (p *Process) Stderr() string { return p.stderr.String() }
