package service

import "github.com/revokd/revokd/node"

// Stored reports whether the revocation of an order is in force, whether or not the order has changed anything.
func Stored(r Result) bool { return r.Outcome != node.OutcomeAlreadyExpired }

// RefetchKeys has the key set of an issuer read soon, because its provider has reported a change.
func (c *Checker) RefetchKeys(issuer string) { c.verifier.Refetch(issuer) }
