package view

import (
	"encoding/binary"
	"fmt"

	"github.com/revokd/revokd/internal/revocation"
)

// Keys is what a node tells its peers about its fingerprint keys, the secrets with which it hashes revoked claims.
type Keys struct {
	Ring revocation.Ring
	// LiveUntil is for key rotation, during which Ring has a second key besides the primary one. It is the last Unix
	// second at which the node may still hold records hashed with that second key, including the time that the table
	// keeps records past their expiry. It is 0 if there have been no such records.
	LiveUntil uint32
}

// keysVersion is the first byte of encoded Keys. LiveUntil (4 bytes), the length of the ring (1 byte) and the ring
// follow. Later versions may append data.
const keysVersion = 1

// Append appends the encoding of k to b. The encoding contains the secret keys.
func (k Keys) Append(b []byte) []byte {
	ring, _ := k.Ring.MarshalBinary()
	b = append(b, keysVersion)
	b = binary.BigEndian.AppendUint32(b, k.LiveUntil)
	return append(append(b, byte(len(ring))), ring...)
}

// ParseKeys decodes the output of [Keys.Append]. Errors match [revocation.ErrKey].
func ParseKeys(b []byte) (Keys, error) {
	if len(b) < 6 || b[0] != keysVersion || len(b) < 6+int(b[5]) {
		return Keys{}, fmt.Errorf("%w: malformed", revocation.ErrKey)
	}
	ring, err := revocation.ParseRing(b[6 : 6+int(b[5])])
	if err != nil {
		return Keys{}, err
	}
	return Keys{ring, binary.BigEndian.Uint32(b[1:])}, nil
}

// KeysOf returns the [Keys] that describe table.
func KeysOf(table *revocation.Table) Keys {
	k := Keys{Ring: table.Ring()}
	for _, key := range k.Ring.Keys() {
		if !key.Primary {
			k.LiveUntil = table.LiveUntil(key.Number)
		}
	}
	return k
}
