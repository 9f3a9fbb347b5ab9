//go:build nextversion

package main

// The tag nextversion builds a simulated future release for upgrade tests. Package revocation describes how it differs.
func init() { version = "next" }
