package bearer

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// A new token is the prefix and 256 random bits in base64.
func TestNewMakesDistinctValidTokens(t *testing.T) {
	a, b := New(), New()
	const encodedLen = 43 // 256 bits at 6 bits per character
	if a == b || !Valid(a) || !strings.HasPrefix(a, "rvk_") || len(a) != len("rvk_")+encodedLen {
		t.Errorf("New() = %q and %q, want distinct valid tokens of rvk_ and 43 characters", a, b)
	}
}

// A token has MinBytes to MaxBytes characters, without spaces or non-ASCII letters.
func TestValidChecksLengthAndAlphabet(t *testing.T) {
	for text, want := range map[string]bool{
		"": false, strings.Repeat("a", MinBytes-1): false, strings.Repeat("a", MinBytes): true,
		strings.Repeat("a", MaxBytes): true, strings.Repeat("a", MaxBytes+1): false,
		strings.Repeat("a", 30) + " ": false, strings.Repeat("a", 30) + "\n": false, strings.Repeat("ä", 30): false,
		strings.Repeat("a", 30) + "-._~+/=": true,
	} {
		if Valid(text) != want {
			t.Errorf("Valid(%q) = %t, want %t", text, !want, want)
		}
	}
}

// FromHeader accepts only the scheme Bearer in any case, one space and a valid token.
func TestFromHeaderNeedsBearerScheme(t *testing.T) {
	a := New()
	for header, want := range map[string]string{
		"Bearer " + a: a, "bearer " + a: a, "Basic " + a: "", a: "", "Bearer": "", "": "", "Bearer  " + a: "",
		"Bearer " + a + " ": "", "Bearer x": "",
	} {
		if got := FromHeader(header); got != want {
			t.Errorf("FromHeader(%q) = %q, want %q", header, got, want)
		}
	}
}

// headerRecorder is a transport that sends nothing, and keeps the Authorization header of the last request.
type headerRecorder struct{ header string }

func (s *headerRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	s.header = r.Header.Get("Authorization")
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody, Request: r}, nil
}

// Transport adds the token to a copy of a request that uses TLS or goes to a loopback address. A request that would
// carry the token in plain text to another machine fails with ErrPlaintext.
func TestTokenIsSentOnlyOverTLSOrLoopback(t *testing.T) {
	token := New()
	for url, want := range map[string]bool{
		"https://10.0.0.1:7950/": true, "http://127.0.0.1:7950/": true, "http://[::1]:7950/": true,
		"http://localhost/":     true,
		"http://10.0.0.1:7950/": false, "http://localhost.example/": false, "http://0.0.0.0/": false,
		"http://[::ffff:10.0.0.1]/": false,
	} {
		base := &headerRecorder{}
		tr := &Transport{Base: base, Token: token}
		r := httptest.NewRequest(http.MethodPost, url, strings.NewReader("x"))
		res, err := tr.RoundTrip(r)
		if err == nil {
			res.Body.Close()
		}
		wantErr := ErrPlaintext
		if want {
			wantErr = nil
		}
		if sent := base.header == "Bearer "+token; sent != want || !errors.Is(err, wantErr) {
			t.Errorf("RoundTrip(%s) = %v with header %q, want the token sent: %t", url, err, base.header, want)
		}
		if r.Header.Get("Authorization") != "" {
			t.Errorf("RoundTrip(%s) added a header to the caller's request, want it unchanged", url)
		}
	}

	// Without a token, any address is allowed.
	base := &headerRecorder{}
	res, err := (&Transport{Base: base}).RoundTrip(httptest.NewRequest(http.MethodGet, "http://10.0.0.1/", nil))
	if err != nil || base.header != "" {
		t.Errorf("RoundTrip without a token = %v with header %q, want neither", err, base.header)
	}
	res.Body.Close()
}

// A Transport picks up a new token from its file after five seconds, and keeps the former one if the file is unusable.
func TestTransportRereadsTokenFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	base, now := &headerRecorder{}, time.Duration(0)
	tr := &Transport{Base: base, File: path, Mono: func() time.Duration { return now }}

	// send makes a request, and returns the token that it carried or else the text of the error.
	send := func() string {
		t.Helper()
		res, err := tr.RoundTrip(httptest.NewRequest(http.MethodGet, "https://n1/", nil))
		if err != nil {
			return err.Error()
		}
		res.Body.Close()
		return strings.TrimPrefix(base.header, "Bearer ")
	}
	put := func(text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	// Requests fail until the file has had a valid token.
	if got := send(); !strings.Contains(got, syscall.ENOENT.Error()) {
		t.Errorf("request without the file = %q, want ENOENT", got)
	}
	put("short")
	if got := send(); !strings.Contains(got, "malformed") || strings.Contains(got, "short") {
		t.Errorf("request with a short token = %q, want \"malformed\" without the token", got)
	}

	a, b := New(), New()
	put(a + "\n")
	if got := send(); got != a {
		t.Errorf("request with a valid file = %q, want %q", got, a)
	}

	put(b)
	if got := send(); got != a {
		t.Errorf("request right after the change = %q, want the former %q", got, a)
	}
	now += rereadEvery
	if got := send(); got != b {
		t.Errorf("request five seconds after the change = %q, want %q", got, b)
	}

	put("")
	now += rereadEvery
	if got := send(); got != b {
		t.Errorf("request after the file was emptied = %q, want the former %q", got, b)
	}
}
