// Package tagfilter has the data with which a library for another language clears tokens that it has never seen.
// docs/contributing/sync.md specifies the formats.
//
// A tag is 32 bits of the hash of a record's claims. A [Filter] lists the tags of all records, and a [Stencil] says how
// to compute the tags of a token. This package knows nothing about claims: package revocation is its [Source].
package tagfilter

import "math"

// Listing is a record as a library sees it. It has the tag in its high half and the floor in its low half, so listings
// sort by tag. The zero Listing stands for a record that revokes nothing.
type Listing uint64

// NoFloor is the floor of a record that concerns its tokens whenever they were issued. A [Stencil] admits only earlier
// times.
const NoFloor = math.MaxUint32

// List returns the listing for a tag. floor is the earliest time of issue, in Unix seconds, that the record surely lets
// pass.
func List(tag uint32, floor int64) Listing {
	return Listing(tag)<<32 | Listing(min(max(floor, 1), NoFloor))
}

// Tag returns the tag of l.
func (l Listing) Tag() uint32 { return uint32(l >> 32) }

// Floor returns the floor of l.
func (l Listing) Floor() uint32 { return uint32(l) }

// MaxAdded is the number of changes for which a [Source] keeps listings. A library that falls further behind must load
// the filter again.
const MaxAdded = 1 << 16

// Source is a table of revocations. Its positions are those of its revocation.Changes.
type Source interface {
	// Begin returns the current position. Every record is found by a Scan that starts later, or by Added.
	Begin() uint64
	// Scan lists about budget records, starting at the cursor from, which is 0 at first. fn must be fast.
	Scan(from uint64, budget int, fn func(Listing)) (next uint64, more bool)
	// Added lists the records between two positions. ok is false if the table no longer knows them.
	Added(from, to uint64) (list []Listing, ok bool)
	// Stencil returns the stencil of a token, or an error that says why it has none. claims is the *revocation.Claims
	// of payload. wall is the wall clock and now the jump-filtered clock, in Unix milliseconds.
	Stencil(payload string, claims any, wall, now int64) (*Stencil, error)
}

// SourceOf returns the table behind a *revocation.Changes, or nil if there is none. Package revocation sets it, because
// every name that it exported instead would be frozen by the next release.
var SourceOf func(changes any) Source

// Stencil describes the tokens that differ from one example only in their values. They have the example's header, claim
// names, kinds of values and issuer, so a check would look up the same claims in each.
type Stencil struct {
	Pattern string   `json:"pattern"` // matches the whole payload, read as Latin-1
	Tags    []uint32 `json:"tags"`    // the tags that all these tokens have
	Hashes  []Hash   `json:"hashes"`  // how to compute the others

	Issued   int   `json:"issued"`   // the group with the time of issue, or 0 if that counts as 0
	End      int   `json:"end"`      // the group with exp, or else with the time of issue
	Life     int64 `json:"life"`     // the most seconds between the two
	Earliest int64 `json:"earliest"` // the limits of End in Unix seconds; Earliest advances with time
	Latest   int64 `json:"latest"`

	// NewestMS is the latest time of issue, or else end, of a token that is not dated in the future. It is in Unix
	// milliseconds and advances with time. A node must see the later tokens, to warn of the issuer's fast clock.
	NewestMS int64 `json:"newest_ms,omitzero"`

	KeepMS int64 `json:"keep_ms"`
}

// Hash is a SipHash that has been begun. Anybody who has it can compute the fingerprint key.
type Hash struct {
	State string `json:"state"` // v0 to v3 as little-endian bytes, in hex
	Size  uint32 `json:"size"`  // the number of bytes that State has absorbed
	// Parts is the rest of the message. A part is a string of hex digits, a *Hole, or 0 for the token's SHA-256.
	Parts []any  `json:"parts"`
	Tag   uint32 `json:"tag"` // the result for the example, with which a library tests itself
}
