package revokdhttp

import (
	"cmp"
	"net/http"

	"github.com/revokd/revokd/client"
)

// Transport returns a RoundTripper for calls to other services. It copies the consistency tokens in the context of a
// request (see client.WithAfter) to the header Revokd-After, so that the callee does not miss the revocations that they
// name. The middleware puts the tokens of an incoming request into its context. A nil base means http.DefaultTransport.
func Transport(base http.RoundTripper) http.RoundTripper {
	return transport{cmp.Or(base, http.DefaultTransport)}
}

type transport struct{ base http.RoundTripper }

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if client.After(r.Context()) != "" {
		// Merge with consistency tokens already in the header, as when a reverse proxy has copied its caller's.
		all := client.WithAfter(r.Context(), r.Header.Values(client.HeaderAfter)...)
		r = r.Clone(r.Context())
		r.Header.Set(client.HeaderAfter, client.After(all))
	}
	return t.base.RoundTrip(r)
}
