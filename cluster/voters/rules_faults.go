//go:build faults

package voters

// faulty reports whether tests can disable safety rules.
const faulty = true
