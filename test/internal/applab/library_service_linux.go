//go:build long

package applab

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// LibraryServices returns the commands in REVOKD_SERVICES, which has a line from "libraries/LANGUAGE/check service" for
// each library. It skips the test if there are fewer than least.
func LibraryServices(t *testing.T, least int) []string {
	t.Helper()
	commands := strings.FieldsFunc(os.Getenv("REVOKD_SERVICES"), func(r rune) bool { return r == '\n' })
	if len(commands) < least {
		t.Skipf("REVOKD_SERVICES: want at least %d lines", least)
	}
	return commands
}

// RuntimeOf returns the name of the program that runs a service, such as python.
func RuntimeOf(command string) string { return filepath.Base(strings.Fields(command)[0]) }

// LibraryService is a process with a library; libraries/conformance/README.md has its commands. It is safe for
// concurrent use.
type LibraryService struct {
	cmd   *exec.Cmd
	ended chan struct{}

	mu      sync.Mutex // guards what follows
	in      io.Writer
	last    int                        // the id of the latest command
	waiting map[int]chan libraryAnswer // by the id of the command
}

type libraryAnswer struct {
	ID                      int
	Verdict, Message, Error string
}

// StartLibrary runs one of the commands of [LibraryServices] on a host, until the test ends.
func StartLibrary(t *testing.T, h *netlab.Host, command string, log io.Writer) *LibraryService {
	t.Helper()
	args := append(h.Command(), strings.Fields(command)...)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stderr = log
	in, err := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(err, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}

	l := &LibraryService{cmd: cmd, ended: make(chan struct{}), in: in, waiting: map[int]chan libraryAnswer{}}
	go l.read(out)
	t.Cleanup(l.Kill)
	return l
}

// read passes each answer to the command that waits for it, until the output ends or is malformed.
func (l *LibraryService) read(out io.Reader) {
	defer close(l.ended)
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var answer libraryAnswer
		if json.Unmarshal(lines.Bytes(), &answer) != nil {
			break
		}
		l.mu.Lock()
		if waiter := l.waiting[answer.ID]; waiter != nil {
			waiter <- answer
			delete(l.waiting, answer.ID)
		}
		l.mu.Unlock()
	}

	// Commands that still wait report that the service has ended.
	_ = l.cmd.Process.Kill()
	_ = l.cmd.Wait()
}

// Kill kills the process and waits for its end.
func (l *LibraryService) Kill() {
	_ = l.cmd.Process.Kill() // it may have ended
	<-l.ended
}

func (l *LibraryService) signal(t *testing.T, signal os.Signal) {
	if err := l.cmd.Process.Signal(signal); err != nil {
		t.Error(err)
	}
}

// Send sends a command, and returns a function that waits for the verdict in its answer.
func (l *LibraryService) Send(command map[string]any) func() (verdict string, err error) {
	answered := make(chan libraryAnswer, 1)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last++
	command["id"] = l.last
	l.waiting[l.last] = answered
	_ = json.NewEncoder(l.in).Encode(command) // fails only if the service has ended

	return func() (string, error) {
		select {
		case answer := <-answered:
			if problem := answer.Error + answer.Message; problem != "" {
				return "", errors.New(problem)
			}
			return answer.Verdict, nil
		case <-l.ended:
			return "", errors.New("the service has ended")
		case <-time.After(2 * harness.Patience):
			return "", errors.New("the service does not answer")
		}
	}
}

// Do sends a command and waits for its answer.
func (l *LibraryService) Do(command map[string]any) error {
	_, err := l.Send(command)()
	return err
}
