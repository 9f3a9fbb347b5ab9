//go:build !linux

package embedded

import (
	"testing"
	"time"
)

// timerSlack returns 0, because only Linux has a timer slack.
func timerSlack(*testing.T) time.Duration { return 0 }
