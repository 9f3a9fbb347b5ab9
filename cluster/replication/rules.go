//go:build !faults

package replication

// mutantsEnabled reports whether tests can disable safety rules. It is constant false here, so the compiler removes the
// code for that from the program.
const mutantsEnabled = false
