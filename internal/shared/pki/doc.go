// Package pki identifies the members and clients of a cluster. It has a private certificate authority, the identities
// in its certificates, and TLS configurations that check them.
//
//	authority, err := pki.Create("ca", "prod", 0, false, now)
//	issued, err := authority.Issue(".", pki.Request{Role: pki.RoleNode, Name: "n1"}, false, now)
//	source, err := pki.Load(pki.Config{CA: issued.Root, Cert: issued.Cert, Key: issued.Key, Clock: clock.System()})
//	config := source.ClientConfig("n2") // accepts only node n2 of the same cluster
//
// # Identities
//
// An [Identity] is a cluster, a role and a name. A certificate contains it as a URI, such as revokd://prod/node/n1.
// Nodes call each other by address and check this identity, not a DNS name. The names and addresses in a node's
// certificate are for other clients. [Create], [Open] and [Authority.Issue] write the files, and [Load] makes a
// [Source] of TLS configurations from them. With a cluster secret there are no files: [Derive] makes the CA from a key,
// and the Source issues and renews its own certificate.
//
// # Guarantees
//
//   - Only TLS 1.3 is used. Sessions are not resumed, so certificates are checked for every connection.
//   - A certificate is accepted only if a trusted CA has issued it, if it is valid now and allowed for its use, and if
//     it has exactly one well-formed identity of this cluster. A server must be a node. A client can require a certain
//     node.
//   - VerifyConnection may be called again for an open connection, as package trust does. It then refuses a
//     certificate whose CA has been removed.
//   - Changed files are used together or not at all. If they are unusable, the former ones stay in use.
//   - Issued files are durable, have mode 0600, and replace existing files only on request.
//
// The package cannot revoke a single certificate. That needs a new CA. A connection also does not end when its
// certificate expires.
//
// # Concurrency
//
// A Source and an Authority may be used concurrently. The package does not read the clock. The zero Source and the zero
// Authority are not usable. The zero Identity is nobody.
//
// # Goroutines
//
// The package starts no goroutine.
package pki
