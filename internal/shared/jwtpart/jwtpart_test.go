package jwtpart

import "testing"

// Header and Payload decode their part with or without padding, and return nothing if it is missing or damaged.
func TestHeaderAndPayloadDecodeTheirPartOrReturnNothing(t *testing.T) {
	for name, c := range map[string]struct{ token, header, payload string }{
		"signed":          {"e30.eyJhIjoxfQ.c2ln", `{}`, `{"a":1}`},
		"padded":          {"e30=.eyJhIjoxfQ==.c2ln", `{}`, `{"a":1}`},
		"no signature":    {"e30.eyJhIjoxfQ", `{}`, `{"a":1}`},
		"no payload":      {"e30", `{}`, ""},
		"damaged payload": {"e30.eyJhIjox!Q.c2ln", `{}`, ""},
		"empty":           {"", "", ""},
	} {
		header, payload := Header(c.token), Payload(c.token)
		if string(header) != c.header || string(payload) != c.payload {
			t.Errorf("%s: Header() = %q and Payload() = %q, want %q and %q", name, header, payload, c.header, c.payload)
		}
	}
}
