// Package revocation has the values that an application exchanges with package client: the [Claims] of a token, the
// [Verdict] on it, and the [Reason] for a revocation.
package revocation
