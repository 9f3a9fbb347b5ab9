//go:build !faults

package voters

// canDisableRules reports whether tests can disable safety rules. It is constant false here, so the compiler removes
// the code for that from the program.
const canDisableRules = false
