// Package revocation has the values that an application exchanges with package client: the [Claims] of a token, the
// [Verdict] on it, and the [Reason] for a revocation.
//
// The types are aliases of internal ones, so go doc finds their fields and methods only in the comment of each type, as
// with "go doc revocation Claims". Status, Cause, Class, Reason and Kind have a String method. Call it for a log in
// JSON, which otherwise shows numbers.
package revocation
