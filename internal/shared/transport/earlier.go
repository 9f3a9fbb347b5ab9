package transport

import (
	"bytes"
	"io"
	"net/http"
)

// noRoleMarker tells an unknown method from a real denial in the body of a 403. With TLS or credentials, nodes of
// releases 0.1 to 0.4 answer an unknown method with 403 and say that "no role" may call it. A real denial lists the
// allowed roles instead.
var noRoleMarker = []byte(`"limit":"no role"`)

// MissingMethods is a transport that turns the 403 with which old nodes answer an unknown RPC method into a 404, which
// Connect reports as unimplemented.
type MissingMethods struct{ http.RoundTripper }

// RoundTrip implements [http.RoundTripper].
func (t MissingMethods) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := t.RoundTripper.RoundTrip(r)
	if err != nil || res.StatusCode != http.StatusForbidden {
		return res, err
	}

	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, 64<<10))
	if err != nil {
		return nil, err
	}
	if bytes.Contains(body, noRoleMarker) {
		res.StatusCode = http.StatusNotFound
		res.Status = "404 Not Found"
		res.ContentLength = 0
		body = nil
	}
	res.Body = io.NopCloser(bytes.NewReader(body))
	return res, nil
}

// CloseIdleConnections forwards [http.Client.CloseIdleConnections] to the base transport.
func (t MissingMethods) CloseIdleConnections() {
	(&http.Client{Transport: t.RoundTripper}).CloseIdleConnections()
}
