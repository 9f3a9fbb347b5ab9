package transport

import "net/http"

// HeaderHedged marks the calls of a client that sees its writes through by itself. Such a client cancels a call when
// another node has answered it, so the node may drop it. A frozen node would otherwise repeat each logout when it
// resumes, and end the logins since.
const HeaderHedged = "Revokd-Hedged"

// Hedged adds [HeaderHedged] to requests.
type Hedged struct{ http.RoundTripper }

// RoundTrip implements [http.RoundTripper].
func (t Hedged) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set(HeaderHedged, "1")
	return t.RoundTripper.RoundTrip(r)
}

// CloseIdleConnections forwards [http.Client.CloseIdleConnections] to the base transport.
func (t Hedged) CloseIdleConnections() {
	(&http.Client{Transport: t.RoundTripper}).CloseIdleConnections()
}
