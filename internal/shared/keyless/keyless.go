// Package keyless has the words by which callers of the API recognise the refusal of a node without a key.
package keyless

// ValueKind is the value_kind of the refusal. It tells clients that the fault is not the token's.
const ValueKind = "unverified"

// The advice in the refusal. The commands and the Go client put it in their own words.
const (
	IfAccepted = "only if your own verifier has accepted it, "
	Mark       = "mark it as verified"
)
