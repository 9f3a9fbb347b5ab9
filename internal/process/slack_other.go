//go:build !linux

package process

// RelaxTimers does nothing, because only Linux has a timer slack.
func RelaxTimers() {}
