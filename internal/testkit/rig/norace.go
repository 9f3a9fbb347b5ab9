//go:build !race

package rig

// Race reports whether the race detector is on, so that [InVirtualTime] runs in real time.
const Race = false
