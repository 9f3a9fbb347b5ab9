// Package bearer defines the bearer tokens of the API and sends them.
//
// A token is sent only over TLS or to a loopback address, and no error contains one. A [Transport] picks up a replaced
// token file within five seconds, and may be used concurrently. Its zero value sends no token. Package access decides
// what the owner of a token may do.
package bearer

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/shared/textfile"
)

// The shortest and longest length of a bearer token. It takes 22 characters of base64 to hold 128 random bits.
const (
	MinBytes = 22
	MaxBytes = 256

	// Prefix begins the tokens that [New] makes. It lets scanners for secrets recognise them.
	Prefix = "rvk_"
)

// The errors of this package.
var (
	ErrMalformed = errors.New("malformed: a token has 22 to 256 letters, digits and -._~+/=")
	ErrPlaintext = errors.New("a token can be sent only with TLS or to a loopback address")
)

// New makes a token of 256 random bits.
func New() string {
	var b [32]byte
	rand.Read(b[:])
	return Prefix + base64.RawURLEncoding.EncodeToString(b[:])
}

// Valid reports whether text has the length and the characters of a token.
func Valid(text string) bool {
	const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~+/="
	return len(text) >= MinBytes && len(text) <= MaxBytes && strings.Trim(text, letters) == ""
}

// FromHeader returns the token in an Authorization header, or "" if there is none.
func FromHeader(value string) string {
	if token, ok := CutScheme(value); ok && Valid(token) {
		return token
	}
	return ""
}

// CutScheme returns an Authorization header without the scheme Bearer, and reports whether the header has it. The case
// of a scheme does not matter (RFC 9110, section 11.1).
func CutScheme(value string) (rest string, found bool) {
	if scheme, rest, _ := strings.Cut(value, " "); strings.EqualFold(scheme, "Bearer") {
		return rest, true
	}
	return value, false
}

// ReadFile reads a file that contains only a token, with optional blanks around it. Errors match [ErrMalformed] or are
// those of [textfile.ReadSecret].
func ReadFile(path string) (string, error) {
	b, err := textfile.ReadSecret(path, 4096)
	if err != nil {
		return "", err
	}
	token := strings.TrimSpace(string(b))
	if !Valid(token) {
		return "", fmt.Errorf("%s: %w", path, ErrMalformed)
	}
	return token, nil
}

// rereadEvery is the interval at which a token file is read again.
const rereadEvery = 5 * time.Second

// Transport adds a token to each request. It must not be copied.
type Transport struct {
	Base  http.RoundTripper    // required
	Token string               // a fixed token; ignored if File is set
	File  string               // a file with the token, which is read again every five seconds
	Mono  func() time.Duration // required with File: a monotonic clock
	// Read reads the token from File. If it is nil, [ReadFile] is used.
	Read func(path string) (string, error)

	mu          sync.Mutex    // guards the fields below
	cachedToken string        // the last valid token in File
	readAt      time.Duration // when File was last read, by Mono
}

// RoundTrip implements [http.RoundTripper]. Errors match [ErrPlaintext] or [ErrMalformed], or are those of the file or
// of Base.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	token, err := t.token()
	if err == nil && token != "" {
		if r.URL.Scheme != "https" && !Loopback(r.URL.Hostname()) {
			err = ErrPlaintext
		} else {
			r = r.Clone(r.Context())
			r.Header.Set("Authorization", "Bearer "+token)
		}
	}
	if err != nil {
		if r.Body != nil {
			_ = r.Body.Close() // the contract of RoundTrip requires this
		}
		return nil, err
	}
	return t.Base.RoundTrip(r)
}

// CloseIdleConnections closes the idle connections of Base.
func (t *Transport) CloseIdleConnections() {
	if c, ok := t.Base.(interface{ CloseIdleConnections() }); ok {
		c.CloseIdleConnections()
	}
}

// token returns the token to send. If the file is unusable, the former token stays in use, because another program may
// be rewriting the file.
func (t *Transport) token() (string, error) {
	if t.File == "" {
		return t.Token, nil
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if now := t.Mono(); t.cachedToken == "" || now-t.readAt >= rereadEvery {
		read := t.Read
		if read == nil {
			read = ReadFile
		}
		token, err := read(t.File)
		if err != nil && t.cachedToken == "" {
			return "", err
		}
		if err == nil {
			t.cachedToken = token
		}
		t.readAt = now
	}
	return t.cachedToken, nil
}

// Loopback reports whether a host, without a port, is this machine. It does not ask the resolver.
func Loopback(host string) bool {
	if strings.EqualFold(host, "localhost") {
		return true
	}
	addr, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil && addr.Unmap().IsLoopback()
}
