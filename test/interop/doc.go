// Package interop holds the long tests that need Go libraries which nothing else uses. It is a module of its own, so
// that a service which embeds revokd does not download them.
package interop
