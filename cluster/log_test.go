package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestRestartIsNoWarning(t *testing.T) {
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
