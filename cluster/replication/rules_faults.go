//go:build faults

package replication

// faulty reports whether tests can disable safety rules. See [Config.Mutant].
const faulty = true
