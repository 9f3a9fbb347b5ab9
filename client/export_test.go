package client

import "testing"

// StartNode gives the external tests a node, and returns its address. It verifies tokens of the issuer "i" with
// [NodeSecret], whose id is "k".
func StartNode(t *testing.T) string { return newServer(t, "127.0.0.1:0").addr }

// NodeSecret is the HMAC key in newServerWith.
const NodeSecret = "0123456789abcdef0123456789abcdef"
