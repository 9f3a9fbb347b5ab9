// Package apitest runs a node with all protocols in the test process, and has the clients that call it. The tests of
// each protocol use it from an external test package, because it imports every protocol.
//
// [Start] and [StartTLS] return a [Fixture] whose node has a fake clock. At the end of the test the fixture verifies
// the hash chain of the audit log, and fails the test if a log contains a token or [Canary].
//
//	fixture.go      the node and its options
//	credentials.go  TLS, client certificates and bearer tokens
//	tokens.go       JWTs and their issuers
//	http.go         plain HTTP requests
//	rpc.go          calls as JSON and Connect
//	redis.go        a Redis client
//	console.go      a browser for the console
//	audit.go        the lines of the audit log
//	cluster.go      a second node, connected in memory
//	disk.go         a file system that fails
//
// It does not import grpc-go, which every test binary would then have to link.
//
// # Goroutines
//
// A fixture runs the node, the audit log and the servers until the cleanup of its test.
package apitest
