//go:build faults

package voters

// canDisableRules reports whether tests can disable safety rules.
const canDisableRules = true
