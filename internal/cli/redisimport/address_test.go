package redisimport

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/shared/textfile"
)

// A CA, certificate or key file above maxPEMFileBytes is an error.
func TestOversizedTLSFilesAreRejected(t *testing.T) {
	dir := t.TempDir()
	small, large := filepath.Join(dir, "small"), filepath.Join(dir, "large")
	err := errors.Join(os.WriteFile(small, nil, 0o600), os.WriteFile(large, make([]byte, maxPEMFileBytes+1), 0o600))
	if err != nil {
		t.Fatal(err)
	}

	for _, query := range []url.Values{
		{"ssl_ca_certs": {large}}, {"ssl_certfile": {large}}, {"ssl_certfile": {small}, "ssl_keyfile": {large}},
	} {
		if _, err := parseAddress("rediss://h?" + query.Encode()); !errors.Is(err, textfile.ErrTooLarge) {
			t.Errorf("parseAddress with %v = %v, want ErrTooLarge", query, err)
		}
	}
}

// parseAddress accepts the URL forms of common Redis clients, and fills in the default host and port.
func TestParseAddressAcceptsCommonURLForms(t *testing.T) {
	for text, want := range map[string]address{
		"redis://":                       {network: "tcp", host: "127.0.0.1", port: "6379"},
		"127.0.0.1:7000":                 {network: "tcp", host: "127.0.0.1", port: "7000"},
		"redis":                          {network: "tcp", host: "redis", port: "6379"},
		"redis://h:1/2":                  {network: "tcp", host: "h", port: "1", database: 2},
		"redis://h?db=3":                 {network: "tcp", host: "h", port: "6379", database: 3},
		"redis://:p%2Fw@h":               {network: "tcp", host: "h", port: "6379", password: "p/w"},
		"redis://ann:pw@[::1]:7":         {network: "tcp", host: "::1", port: "7", user: "ann", password: "pw"},
		"redis://pw@h":                   {network: "tcp", host: "h", port: "6379", password: "pw"},
		"VALKEY://h":                     {network: "tcp", host: "h", port: "6379"},
		"unix:///run/redis.sock?db=1":    {network: "unix", host: "/run/redis.sock", database: 1},
		"unix://:pw@/run/redis.sock":     {network: "unix", host: "/run/redis.sock", password: "pw"},
		"redis+socket:///run/redis.sock": {network: "unix", host: "/run/redis.sock"},
	} {
		if got, err := parseAddress(text); err != nil || *got != want {
			t.Errorf("parseAddress(%q) = %+v, %v; want %+v", text, got, err, want)
		}
	}
}

// rediss:// turns on TLS, and verifies the server's certificate unless ssl_cert_reqs is none.
func TestTLSAddressVerifiesCertificateByDefault(t *testing.T) {
	a, err := parseAddress("rediss://h:1?ssl_cert_reqs=none")
	if err != nil || a.tls == nil || !a.tls.InsecureSkipVerify {
		t.Errorf("parseAddress with ssl_cert_reqs=none = %+v, %v; want TLS without verification", a, err)
	}

	a, err = parseAddress("rediss://h:1")
	if err != nil || a.tls == nil || a.tls.InsecureSkipVerify {
		t.Errorf("parseAddress(rediss://h:1) = %+v, %v; want TLS with verification", a, err)
	}
}

// The error for a malformed address says what is wrong, and never quotes the password.
func TestParseAddressErrorsHidePassword(t *testing.T) {
	_, err := parseAddress("redis://:p@x/y@h/1")
	if err == nil || !strings.Contains(err.Error(), "write / as %2F") {
		t.Errorf("parseAddress with a slash in the password = %v, want the advice to escape it", err)
	}

	// These addresses are malformed, or name the missing file none.pem. No error may contain the word "secret".
	for _, text := range []string{
		"http://:secret@h", "redis://:secret/x@h", "redis://:secret#x@h", "redis://:se@x/secret@h", "redis://h/secret",
		"redis://:se%cret@h", "rediss://:secret@h?ssl_ca_certs=none.pem", "rediss://:secret@h?ssl_certfile=none.pem",
	} {
		_, err := parseAddress(text)
		message := fmt.Sprint(err)
		namesCause := errors.Is(err, ErrAddress) || strings.Contains(message, "none.pem")
		if !namesCause || strings.Contains(message, "secret") {
			t.Errorf("parseAddress(%q) = %v, want ErrAddress or the missing file, without the password", text, err)
		}
	}
}
