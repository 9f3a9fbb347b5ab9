//go:build !faults

package faults

// Value returns what the control file sets name to, empty if it does not.
func Value(string) string { return "" }
