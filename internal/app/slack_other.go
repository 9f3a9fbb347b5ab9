//go:build !linux

package app

// RelaxTimers does nothing, because only Linux has a timer slack.
func RelaxTimers() {}
