//go:build !faults

package faults

// Value always returns "", because this build has no faults.
func Value(string) string { return "" }
