package transport

import (
	"bytes"
	"io"
	"net/http"
)

// noRoleMarker is in the error with which a node of releases 0.1 to 0.4 refuses a method that it lacks, if it has TLS
// or credentials. For a method that it has, it names the roles that may call it.
var noRoleMarker = []byte(`"limit":"no role"`)

// MissingMethods is a transport that reports a method that a node lacks as 404, as Connect expects, also if a node of
// an earlier release has answered 403.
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
