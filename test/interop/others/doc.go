// Package others tests revokd with programs and libraries that nobody here wrote, and that only these tests need. The module is its own, so that a service
// which embeds revokd does not download them.
//
// Its tests have the build tag long, and are stages of .ci/run.
package others
