package cluster

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

// memberlist's warnings about a normal restart or shutdown are not logged as warnings. Its other warnings are.
func TestNormalRestartLogsNoWarning(t *testing.T) {
	for line, want := range map[string]bool{
		"Refuting an alive message for 'n3' (127.0.0.1:7958) meta:([1] VS [2])": false,
		"Failed to send ping: use of closed network connection":                 false,
		"Refuting a suspect message (from: n1)":                                 true,
	} {
		var log strings.Builder
		l := newLogLimiter(hclog.New(&hclog.LoggerOptions{Output: &log}), func() time.Duration { return 0 })
		fmt.Fprintln(l, "[WARN] memberlist:", line)
		if got := strings.Contains(log.String(), "[WARN]"); got != want {
			t.Errorf("%q: warns = %t, want %t", line, got, want)
		}
	}
}

// memberlist's log is limited to a burst, and then to one line per interval, which says how many were dropped.
func TestMemberlistLogIsRateLimited(t *testing.T) {
	var out bytes.Buffer
	fake := clocktest.New(time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC))
	l := newLogLimiter(hclog.New(&hclog.LoggerOptions{Output: &out, Level: hclog.Info}), fake.Mono)
	write := func(line string) {
		t.Helper()
		if _, err := l.Write([]byte(line)); err != nil {
			t.Fatal(err)
		}
	}

	// Of 1000 errors, only the first logBurst are logged, and the newline in them must not start a forged log line. The
	// other two lines are always suppressed, and must not count against the limit.
	for range 1000 {
		write("[ERROR] memberlist: Decrypt packet failed: from=1.2.3.4\n[INFO] forged\n")
		write("[DEBUG] memberlist: Stream connection\n")
		write("[WARN]  memberlist: Binding to public address without encryption!\n")
	}
	if n := strings.Count(out.String(), "Decrypt"); n != logBurst {
		t.Errorf("logged %d of 1000 errors, want %d", n, logBurst)
	}
	for _, unwanted := range []string{"Stream", "Binding", "\n[INFO] forged"} {
		if strings.Contains(out.String(), unwanted) {
			t.Errorf("log = %q, want no %q in it", out.String(), unwanted)
		}
	}

	// After one interval, one more line passes, and reports the 1000 - logBurst = 980 dropped lines. The line after it
	// is the 981st to be dropped.
	out.Reset()
	fake.Advance(logInterval)
	write("[ERROR] memberlist: again\n")
	write("[ERROR] memberlist: again\n")
	if got := out.String(); !strings.Contains(got, "left_out_before=980") || strings.Count(got, "again") != 1 {
		t.Errorf("log = %q, want one line, with left_out_before=980", got)
	}
	if got := l.droppedLines(); got != 981 {
		t.Errorf("droppedLines() = %d, want 981", got)
	}
}
