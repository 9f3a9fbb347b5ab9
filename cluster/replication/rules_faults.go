//go:build faults

package replication

// mutantsEnabled reports whether tests can disable safety rules. See [Config.Mutant].
const mutantsEnabled = true
