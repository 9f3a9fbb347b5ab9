package token

import (
	"sync/atomic"

	"github.com/revokd/revokd/internal/revocation"
)

// Decoder reads tokens like [ParseUnverified], for a caller that verifies the signature itself and so needs all parts.
// The zero Decoder is ready, and may be used concurrently.
type Decoder struct {
	lastHeader atomic.Pointer[header] // the last header parsed; the next token often has the same one
}

// Unverified is a token that a [Decoder] has read.
type Unverified struct {
	Claims          *revocation.Claims // as [ParseUnverified] returns them
	Header, Members revocation.Object  // the decoded JSON objects of the header and of the payload
	Signature       []byte
	Signed          string // the text that the signature covers: the token up to its second dot
	Payload         []byte
}

// Decode reads a token. It does not verify the signature.
func (d *Decoder) Decode(raw string) (Unverified, error) {
	last := d.lastHeader.Load()
	p := parsedToken{wantObjects: true, header: last}
	if err := p.read(raw); err != nil {
		return Unverified{}, err
	}
	if p.header != last {
		d.lastHeader.Store(p.header)
	}
	return Unverified{
		Claims: p.claims, Header: p.header.members, Members: p.members,
		Signature: p.signature, Signed: p.signingInput, Payload: p.payload,
	}, nil
}
