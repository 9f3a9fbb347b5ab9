package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/testkit/oracle"
)

// waitLimit is the timeout for anything that must happen.
const waitLimit = 60 * time.Second

// object is a JSON object.
type object = map[string]any

// reply is the test service's response to a command.
type reply struct {
	ID                             int
	Error, Verdict, Message, After string
	Can, Notes                     []string
	Filter, Reason                 string
	Hits, Cleared                  int
	Following                      bool

	at time.Time // when it was read
}

// clearedSince returns the checks that the filter has answered between two replies to status. That is unknown, and so
// 0, if one of them shows no filter.
func (r reply) clearedSince(before reply) int {
	if r.Filter == "" || before.Filter == "" {
		return 0
	}
	return r.Cleared - before.Cleared
}

// service is the running test service of a library.
type service struct {
	cmd   *exec.Cmd
	ended chan struct{} // closed when no more replies will be read
	err   error         // the reason for that; valid once ended is closed

	mu      sync.Mutex         // guards last and waiting
	in      io.WriteCloser     // the service's standard input
	last    int                // the id of the latest command
	waiting map[int]chan reply // the commands without a reply so far, by id
}

func startService(command []string) (*service, error) {
	s := &service{cmd: exec.Command(command[0], command[1:]...), ended: make(chan struct{})}
	s.cmd.Stderr, s.waiting = &logs, map[int]chan reply{}
	s.cmd.WaitDelay = time.Second
	out, err := s.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if s.in, err = s.cmd.StdinPipe(); err != nil {
		return nil, err
	}

	if err := s.cmd.Start(); err != nil {
		return nil, err
	}
	go s.read(out)
	return s, nil
}

// read passes each reply to the sender of its command, until the output ends or is malformed.
func (s *service) read(out io.Reader) {
	defer close(s.ended)
	s.err = errors.New("the service has ended")
	for lines := bufio.NewScanner(out); lines.Scan(); {
		r := reply{at: time.Now()}
		if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
			s.err = fmt.Errorf("the service wrote %.200q: %w", lines.Text(), err)
			return
		}

		s.mu.Lock()
		if waiter := s.waiting[r.ID]; waiter != nil {
			waiter <- r
			delete(s.waiting, r.ID)
		}
		s.mu.Unlock()
	}
}

// send sends a command and does not wait for its answer. A member that is nil is left out.
func (s *service) send(do string, members object) <-chan reply {
	s.mu.Lock()
	s.last++
	command, answer := object{"id": s.last, "do": do}, make(chan reply, 1)
	s.waiting[s.last] = answer
	s.mu.Unlock()

	if do == "create" && *withFilter && members["follower"] == true {
		command["filter"] = true
	}
	maps.Copy(command, members)
	maps.DeleteFunc(command, func(_ string, value any) bool { return value == nil })
	_, _ = s.in.Write(append(encode(command), '\n')) // await reports a service that has exited
	return answer
}

// await waits for a reply. An error of the library is returned in reply.Error, not as an error.
func (s *service) await(answer <-chan reply) (reply, error) {
	select {
	case r := <-answer:
		return r, nil
	case <-s.ended:
		return reply{}, s.err
	case <-time.After(waitLimit):
		return reply{}, errors.New("the service does not answer")
	}
}

// do sends a command and waits for the reply. An error of the library is returned as an error.
func (s *service) do(do string, members object) (reply, error) {
	r, err := s.await(s.send(do, members))
	if err == nil && r.Error != "" {
		err = fmt.Errorf("%s: %s", do, r.Error)
	}
	return r, err
}

// says returns an error unless the library's verdict on t is one of verdicts.
func (s *service) says(t *oracle.Token, verdicts string) error {
	r, err := s.do("check", object{"token": t.Text})
	return cmp.Or(err, expect(r, verdicts, ""))
}

// pass advances the library's monotonic clock and wall clock.
func (s *service) pass(ms int) error {
	_, err := s.do("clock", object{"monotonic_ms": ms, "wall_ms": ms})
	return err
}

// stop closes the service's input and waits for it to exit. A library must not keep its process alive, even with a
// client open.
func (s *service) stop() error {
	_ = s.in.Close() // the service may have ended
	select {
	case <-s.ended:
		return s.cmd.Wait()
	case <-time.After(waitLimit):
		_ = s.cmd.Process.Kill() // Wait reports the result
		return errors.Join(errors.New("the service does not end with its input"), s.cmd.Wait())
	}
}

func encode(value any) []byte {
	b, err := json.Marshal(value)
	if err != nil {
		panic(err) // cannot happen for strings, numbers, lists and maps
	}
	return b
}

// logs holds the last 4 KiB of the services' standard error. It is shown only after a failure, because the suite
// provokes many warnings.
var logs tail

// tail is an io.Writer that keeps the last 4 KiB. It is safe for concurrent use.
type tail struct {
	mu   sync.Mutex
	text []byte
}

func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = append(t.text, p...)
	t.text = t.text[max(0, len(t.text)-4096):]
	return len(p), nil
}

func (t *tail) show() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.text) > 0 {
		fmt.Fprintf(os.Stderr, "The last lines of the service:\n%s\n", t.text)
	}
}

// until repeats try until it succeeds, and returns its last error if it never does.
func until(try func() error) error {
	for deadline := time.Now().Add(waitLimit); ; time.Sleep(5 * time.Millisecond) {
		if err := try(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

// signal sends the service a signal by its name.
func (s *service) signal(name string) error { return sendSignal(s.cmd.Process.Pid, name) }

// sendSignal has the shell send a signal, because package syscall lacks SIGSTOP on Windows.
func sendSignal(pid int, name string) error {
	return exec.Command("sh", "-c", fmt.Sprintf("kill -%s %d", name, pid)).Run()
}
