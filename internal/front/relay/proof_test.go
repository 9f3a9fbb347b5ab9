package relay

import (
	"net/http"
	"net/http/httptest"
	"reflect"
	"testing"

	"github.com/revokd/revokd/internal/nodepool"
)

// headerRecorder is a transport that keeps the headers of the last request.
type headerRecorder struct{ got http.Header }

func (h *headerRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	h.got = r.Header
	return &http.Response{StatusCode: http.StatusNoContent, Body: http.NoBody}, nil
}

// postTo forwards the headers that authenticate an identity provider's request, but not others such as Cookie.
func TestProofHeadersAreForwarded(t *testing.T) {
	r, node := httptest.NewRequest(http.MethodPost, "/logout/webhook", nil), new(headerRecorder)
	r.Header = http.Header{"New-Signature": {"a", "b"}, "Cookie": {"c"}}
	n := nodepool.Node{URL: "http://127.0.0.1", HTTP: new(http.Client), Bare: node}
	const withCredential = false // a provider's message is forwarded without the sidecar's credential
	proofHeaders := []string{"New-Signature"}
	if _, err := postTo(t.Context(), n, r, nil, withCredential, proofHeaders); err != nil {
		t.Fatal(err)
	}
	if want := (http.Header{"New-Signature": {"a", "b"}}); !reflect.DeepEqual(node.got, want) {
		t.Errorf("postTo sent the headers %v, want %v", node.got, want)
	}
}
