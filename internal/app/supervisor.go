package app

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Supervisor is the connection to systemd for a service with Type=notify; see sd_notify(3). The zero value means that
// there is no service manager.
type Supervisor struct {
	socket   string        // the path of the Unix datagram socket on which systemd receives notifications
	watchdog time.Duration // how long systemd waits for a ping before it kills the process, or 0 if it expects none
}

// SupervisorFromEnv returns the supervisor that NOTIFY_SOCKET, WATCHDOG_USEC and WATCHDOG_PID name; see sd_notify(3).
func SupervisorFromEnv(getenv func(string) string, pid int) (Supervisor, error) {
	s := Supervisor{socket: getenv("NOTIFY_SOCKET")}
	if s.socket == "" {
		return s, nil
	}
	if s.socket[0] != '/' && s.socket[0] != '@' { // @ starts the name of a Linux abstract socket
		return Supervisor{}, errors.New("NOTIFY_SOCKET: malformed: want an absolute path, or @ and a name")
	}

	// The watchdog applies only if it is enabled, and not meant for another process.
	usec := getenv("WATCHDOG_USEC")
	if other := getenv("WATCHDOG_PID"); usec == "" || other != "" && other != strconv.Itoa(pid) {
		return s, nil
	}
	n, err := strconv.ParseInt(usec, 10, 64)
	if err != nil || n < 1000 || n > int64(24*time.Hour/time.Microsecond) {
		return Supervisor{}, errors.New("WATCHDOG_USEC: out of range: 1 ms to a day, in microseconds")
	}
	s.watchdog = time.Duration(n) * time.Microsecond
	return s, nil
}

// notify sends sd_notify assignments such as READY=1 in one datagram.
func (s Supervisor) notify(lines ...string) error {
	if s.socket == "" {
		return nil
	}
	c, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: s.socket, Net: "unixgram"})
	if err != nil {
		return fmt.Errorf("tell the service manager: %w", err)
	}
	_, err = c.Write([]byte(strings.Join(lines, "\n")))
	return errors.Join(err, c.Close())
}

// tryNotify is like notify, but logs an error and reports whether it succeeded.
func (s Supervisor) tryNotify(log hclog.Logger, lines ...string) bool {
	err := s.notify(lines...)
	if err != nil {
		log.Warn("the service manager cannot be reached", "error", err)
	}
	return err == nil
}

func (a *agent) notifySystemd(lines ...string) bool {
	return a.cfg.Supervisor.tryNotify(a.cfg.Logger, lines...)
}

// supervisedServer is the state of a server that supervise reports to systemd.
type supervisedServer interface {
	Ready() []string // reasons why the server is not ready; empty if it is
	Replayed() bool
	Now() int64 // the server's clock, which stands still if the server hangs
}

// maxClockStall is how long a server's clock may stand still before the watchdog pings stop. A healthy node advances it
// ten times a second.
const maxClockStall = 2 * time.Second

// supervise reports to systemd until ctx ends. It sends READY=1 once the journal is replayed, without waiting for
// readiness, which depends on other nodes. It keeps STATUS up to date, and pings the watchdog as long as the node's
// clock advances and calls into the node return.
func supervise(ctx context.Context, watchdog time.Duration, node supervisedServer, notify func(...string) bool) {
	interval := time.Second
	if watchdog > 0 {
		interval = min(interval, watchdog/3)
	}
	t := time.NewTicker(interval)
	defer t.Stop()

	sentReady := false
	sentStatus := ""
	lastNow := int64(0)
	stalledFor := time.Duration(0)
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}

		var lines []string
		status := "ready"
		if waiting := node.Ready(); len(waiting) > 0 {
			status = strings.ReplaceAll(strings.Join(waiting, "; "), "\n", " ")
		}
		if status != sentStatus {
			lines = append(lines, "STATUS="+status)
		}
		replayed := node.Replayed()
		if !sentReady && replayed {
			lines = append(lines, "READY=1")
		}

		// Withhold the ping if the node's clock has stalled, so that systemd restarts the process.
		if now := node.Now(); now != lastNow {
			lastNow = now
			stalledFor = 0
		} else {
			stalledFor += interval
		}
		if watchdog > 0 && stalledFor < maxClockStall {
			lines = append(lines, "WATCHDOG=1")
		}

		// Record the state only once it is sent, so that a failed notification is repeated.
		if len(lines) == 0 {
			continue
		}
		if notify(lines...) {
			sentStatus = status
			sentReady = sentReady || replayed
		}
	}
}
