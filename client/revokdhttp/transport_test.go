package revokdhttp

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
)

// The consistency token of a request reaches the check and the handler, and Transport passes it on to the next service.
// The check of both services fails without it, which gives 503.
func TestConsistencyTokenReachesNextService(t *testing.T) {
	after := strings.Repeat("x", 60) // stands for a consistency token, which names writes that a check must see
	cfg := fakeConfig()
	cfg.Allow = nil
	cfg.AllowContext = func(ctx context.Context, _ *revocation.Claims) error {
		if client.After(ctx) != after {
			return errors.New("the check lacks the consistency token")
		}
		return nil
	}
	protect, err := New(cfg)
	if err != nil {
		t.Fatalf("New: %v", err)
	}

	// The first service calls the next one, and responds with its status.
	next := httptest.NewServer(protect(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})))
	defer next.Close()
	calls := &http.Client{Transport: Transport(next.Client().Transport)}
	first := httptest.NewServer(protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		call, err := http.NewRequestWithContext(r.Context(), http.MethodGet, next.URL, nil)
		if err != nil {
			t.Errorf("http.NewRequestWithContext: %v", err)
			return
		}
		call.Header.Set("Authorization", r.Header.Get("Authorization"))
		res, err := calls.Do(call)
		if err != nil {
			t.Errorf("calling the next service: %v", err)
			return
		}
		defer res.Body.Close()
		if len(call.Header[client.HeaderAfter]) != 0 {
			t.Errorf("Transport has changed the caller's headers to %v, want them unchanged", call.Header)
		}
		w.WriteHeader(res.StatusCode)
	})))
	defer first.Close()

	// Send the consistency token in the right header, and in one that the middleware ignores.
	for name, want := range map[string]int{
		client.HeaderAfter: http.StatusOK,
		"X-Other":          http.StatusServiceUnavailable,
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, first.URL, nil)
		if err != nil {
			t.Fatalf("http.NewRequestWithContext: %v", err)
		}
		r.Header.Set("Authorization", "Bearer ok")
		r.Header.Set(name, after)
		res, err := first.Client().Do(r)
		if err != nil {
			t.Fatalf("calling the first service: %v", err)
		}
		res.Body.Close()
		if res.StatusCode != want {
			t.Errorf("status with the token in %s = %s, want %d", name, res.Status, want)
		}
	}
}

// Transport sends a consistency token once, even if both the context and the header have it, as in a proxy that copies
// headers. Repeats would count against the limit on the size of all tokens.
func TestTransportSendsEachConsistencyTokenOnce(t *testing.T) {
	a, b, c := strings.Repeat("a", 60), strings.Repeat("b", 60), strings.Repeat("c", 60)
	var got []string
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		got = r.Header.Values(client.HeaderAfter)
	}))
	defer s.Close()

	// Of the three made-up consistency tokens, the context has a and b, and the header has a and c.
	r, err := http.NewRequestWithContext(client.WithAfter(t.Context(), a, b), http.MethodGet, s.URL, nil)
	if err != nil {
		t.Fatalf("http.NewRequestWithContext: %v", err)
	}
	r.Header.Add(client.HeaderAfter, a)
	r.Header.Add(client.HeaderAfter, c)
	res, err := Transport(nil).RoundTrip(r)
	if err != nil {
		t.Fatalf("RoundTrip: %v", err)
	}
	res.Body.Close()
	if !slices.Equal(got, []string{a + ", " + b + ", " + c}) {
		t.Errorf("the server got %q, want one header with a, b and c once each", got)
	}
}
