package nodeurl

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/pki"
)

// token contains the word "canary", which the tests look for to detect a leak.
const token = "rvk_canary-0123456789abcdef"

func newCACert(t *testing.T) []byte {
	t.Helper()
	dir := t.TempDir()
	if _, err := pki.Create(dir, "test", time.Hour, false, time.Now()); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(filepath.Join(dir, pki.AuthorityCert))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// URL.Secret returns the complete URL, including its token. Parse reads it back, and it needs no quotes in an env file.
// The token appears neither in a printed URL nor in an error.
func TestSecretRoundTripsWithoutLeakingToken(t *testing.T) {
	want := URL{
		TLS: true, Addrs: []string{"10.0.0.1:7950", "[::1]:1", "n3.example:443"}, Name: "shop", Token: token + "+/=",
		Authorities: append(newCACert(t), newCACert(t)...),
	}
	text := want.Secret()
	if got, err := Parse(text); err != nil || !reflect.DeepEqual(*got, want) {
		t.Errorf("Parse(Secret()) = %v, %v; want %v with its token and CAs", got, err, want)
	}
	if strings.ContainsAny(text, "&;$#'\" ") {
		t.Errorf("Secret() = %q, want no character that needs quotes in an env file", text)
	}
	if shown := fmt.Sprintf("%v %+v %#v %s", want, &want, want, &want); strings.Contains(shown, "canary") {
		t.Errorf("the formatted URL = %q, want it without the token", shown)
	}

	// A truncated URL is refused, or is valid with fewer parts. The token never becomes a host name.
	for n := range len(text) {
		u, err := Parse(text[:n])
		leaksToken := strings.Contains(fmt.Sprint(u, err), "canary")
		damagedCA := err == nil && !bytes.HasPrefix(want.Authorities, u.Authorities)
		if leaksToken || damagedCA {
			t.Errorf("Parse(first %d bytes) = %v, %v; want no token in either, and no damaged CA", n, u, err)
		}
	}
}

// Parse normalizes a valid URL, and explains an invalid one without quoting it. The table has the normalized URL or a
// part of the error.
func TestParseNormalizesURLOrExplainsError(t *testing.T) {
	for text, want := range map[string]string{
		"http://127.0.0.1:7950":                    "http://127.0.0.1:7950",
		" \"HTTP://localhost/\"\r\n":               "http://localhost:7950",
		"https://a,b:1,[::1],a:7950":               "https://a:7950,b:1,[::1]:7950",
		"https://" + token + "@a":                  "https://:" + token + "@a:7950",
		"127.0.0.1:7950":                           "must begin with http",
		token:                                      "must begin with http",
		"https://" + token:                         "address 1: malformed",
		"https://a,":                               "address 2: malformed",
		"https://a,https://b":                      "address 2: malformed",
		"https://a:70000":                          "address 1: malformed",
		"https://a/canary":                         "address 1: malformed",
		"https://shop:canary@a":                    "the token before the @",
		"https://a\nb":                             "one line",
		"https://a?token=" + token:                 "the only parameter is ca",
		"https://a?ca=canary":                      "ca: malformed",
		"http://a?ca=canary":                       "http has no TLS",
		"http://" + strings.Repeat("a,", 64) + "a": "1 to 64 addresses",
		strings.Repeat("a", MaxBytes+1):            "too large",
	} {
		u, err := Parse(text)
		normalized := err == nil && u.Secret() == want
		explained := err != nil && strings.Contains(err.Error(), want) && !strings.Contains(err.Error(), "canary")
		if !normalized && !explained {
			t.Errorf("Parse(%.40q) = %v, %v; want %q", text, u, err, want)
		}
	}
}

// FromEnv takes the URL from one of the two variables, and refuses both at once. Its errors never contain the token.
func TestFromEnvReadsURLOrFileButNotBoth(t *testing.T) {
	path := filepath.Join(t.TempDir(), "revokd.url")
	if err := os.WriteFile(path, []byte("\ufeffhttp://file\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	// want is a part of FromEnv's two results, the URL and the error, as Println prints them.
	for _, c := range []struct{ url, file, want string }{
		{want: "<nil> <nil>"},
		{url: "http://text", want: "http://text:7950 <nil>"},
		{file: path, want: "http://file:7950 <nil>"},
		{url: "http://text", file: path, want: "set only one"},
		{file: path + "x", want: "REVOKD_URL_FILE: "}, // the file does not exist
		{file: "https://" + token + "@a", want: "the URL itself belongs in REVOKD_URL"},
	} {
		env := map[string]string{Variable: c.url, FileVariable: c.file}
		got := fmt.Sprintln(FromEnv(func(name string) string { return env[name] }))
		if !strings.Contains(got, c.want) || strings.Contains(got, "canary") {
			t.Errorf("FromEnv(URL %q, file %q) = %q, want %q and no token", c.url, c.file, got, c.want)
		}
	}
}
