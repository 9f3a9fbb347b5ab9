//go:build long

package gateways_test

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/zlib"
	"encoding/base64"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/gobuild"
)

// backends maps the name of a JWT library to the address of an application that uses it and parses tokens leniently.
type backends map[string]string

func startBackends(t *testing.T) backends {
	dir := t.TempDir()
	gobuild.Build(t, filepath.Join(dir, "app"), "../interop", "./testdata/backends")
	const source = "../interop/testdata/backends/"
	const express = "../frameworks/testdata/express/"
	for _, args := range [][]string{
		{"cp", source + "app.js", express + "package.json", express + "package-lock.json", dir},
		{"npm", "ci", "--prefix", dir, "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund", "--no-update-notifier"},
	} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("running %s: %v\n%s", args[0], err, out)
		}
	}

	all := backends{}
	for library, args := range map[string][]string{
		"go-jose":      {filepath.Join(dir, "app")},
		"PyJWT":        {"/usr/bin/python3", source + "app.py"},
		"jsonwebtoken": {"node", filepath.Join(dir, "app.js")},
	} {
		cmd := exec.Command(args[0], append(args[1:], gatewaySecret)...)
		cmd.Stderr = os.Stderr
		out, err := cmd.StdoutPipe()
		if err = cmp.Or(err, cmd.Start()); err != nil {
			t.Fatalf("%v; .ci/gateways installs what the applications need", err)
		}
		t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
		addr, err := bufio.NewReader(out).ReadString('\n')
		if err != nil {
			t.Fatalf("reading the address of the %s backend: %v", library, err)
		}
		all[library] = strings.TrimSpace(addr)
	}
	return all
}

// serving sends a request to all backends, and returns the libraries that authenticate it as bob.
func (all backends) serving(t *testing.T, r *http.Request) (libraries []string) {
	for library, addr := range all {
		res, err := http.DefaultTransport.RoundTrip(&http.Request{
			URL: &url.URL{Scheme: "http", Host: addr, Path: "/orders", RawQuery: r.URL.RawQuery}, Header: r.Header, Close: true,
		})
		if err != nil {
			t.Errorf("request to the %s backend: %v", library, err)
			continue
		}
		user, err := io.ReadAll(res.Body)
		if err = cmp.Or(err, res.Body.Close()); err != nil {
			t.Errorf("reading the response of the %s backend: %v", library, err)
		}
		if string(user) == "bob" {
			libraries = append(libraries, library)
		}
	}
	return libraries
}

// tokenPlaces put a token into a query, header or cookie, as clients and frameworks do. Each returns the text of a
// request from the end of its path on.
var tokenPlaces = func() (places []func(string) string) {
	header := func(format string, args ...any) string { return " HTTP/1.1\n" + fmt.Sprintf(format, args...) + "\n" }
	urlBase64, asJSON := base64.RawURLEncoding.EncodeToString, func(s string) string { return `{"token":` + strconv.Quote(s) + `}` }
	for _, name := range []string{"access_token", "token", "jwt", "accessToken", "token[]", "%74oken"} {
		places = append(places, func(s string) string { return "?a=b&" + name + "=" + url.QueryEscape(s) + " HTTP/1.1\n" })
	}
	for _, format := range []string{
		"Authorization: Bearer %s", "authorization: %s", "Cookie: a=b; session=%s", "Cookie: a=b\nCookie: session=\"%s\"",
		"Sec-WebSocket-Protocol: bearer, %s", "Sec-WebSocket-Protocol: chat\nSec-WebSocket-Protocol: %s",
	} {
		places = append(places, func(s string) string { return header(format, s) })
	}
	return append(places,
		func(s string) string {
			return header("Authorization: Basic %s", base64.StdEncoding.EncodeToString([]byte("token:"+s)))
		},
		func(s string) string { return header("Cookie: session=%s", url.PathEscape("s:"+s+".c2ln/mF0+XJl")) },
		func(s string) string { return header("Cookie: session=%s", url.PathEscape("j:"+asJSON(s))) },
		func(s string) string { return header("Cookie: session.1=%s; session.0=%s", s[5:], s[:5]) },
		func(s string) string {
			s = "base64-" + urlBase64([]byte(asJSON(s)))
			return header("Cookie: session.0=%s; session.1=%s", s[:50], s[50:])
		},
		func(s string) string {
			var b bytes.Buffer
			w := zlib.NewWriter(&b)
			_, _ = io.WriteString(w, asJSON(s)) // to memory
			_ = w.Close()
			return header("Cookie: session=.%s.aU5cXA.c2lnbmF0dXJl", urlBase64(b.Bytes()))
		},
	)
}()

// disguise returns a token in a form from which a lenient application gets it back.
func disguise(r *rand.Rand, token string) string {
	switch parts := strings.Split(token, "."); r.IntN(8) {
	case 0:
		return token
	case 1:
		token = fmt.Sprintf(`{"payload":%q,"protected":%q,"signature":%q}`, parts[1], parts[0], parts[2])
	case 2:
		at := r.IntN(12)
		return fmt.Sprintf("%s%%%02x%s", token[:at], token[at], token[at+1:])
	}

	fillers := []string{" ", "\t", "\u00a0", "Bearer ", "Bearer", "Acme ", `"`, "!"}
	filler, reach := fillers[r.IntN(len(fillers))], []int{3, 12, 40, len(token)}[r.IntN(4)]
	var b strings.Builder
	for i := range len(token) {
		if i < reach && r.IntN(reach) < 3 {
			b.WriteString(filler)
		}
		b.WriteByte(token[i])
	}
	return b.String()
}

// disguisedRequests returns requests with the token of bob that at least one backend serves if no proxy is in between.
// Some have a good token too.
func disguisedRequests(t *testing.T, all backends) (requests []string) {
	number := func(name, usual string) uint64 {
		n, err := strconv.ParseUint(cmp.Or(os.Getenv(name), usual), 10, 64)
		if err != nil {
			t.Fatalf("parsing $%s: %v", name, err)
		}
		return n
	}
	seed, count := number("REVOKD_FORMS_SEED", "1"), int(number("REVOKD_FORMS", "300"))

	r, served := rand.New(rand.NewPCG(seed, 0)), map[string]int{}
	for tried := 0; len(requests) < count && tried < 10*count; tried++ {
		text := "GET /orders" + tokenPlaces[tried%len(tokenPlaces)](disguise(r, gatewayToken("bob", 0)))
		if !strings.Contains(text, "uthorization") && r.IntN(3) == 0 {
			text += "Authorization: Bearer " + gatewayToken("ann", 0) + "\n"
		}
		if r.IntN(8) == 0 { // a proxy may drop these from its question, and keep them for the application
			text += "Connection: Authorization, Cookie, Sec-WebSocket-Protocol\n"
		}
		text += "Host: shop.example\nX-Ask-Backends: yes\n\n"

		request, err := http.ReadRequest(bufio.NewReader(strings.NewReader(text)))
		if err != nil {
			t.Fatal(err)
		}
		libraries := all.serving(t, request)
		for _, library := range libraries {
			served[library]++
		}
		if libraries != nil {
			requests = append(requests, text)
		}
	}

	t.Logf("REVOKD_FORMS_SEED=%d: %d requests; served without a proxy: %v", seed, len(requests), served)
	for library := range all {
		if served[library] < count/10 {
			t.Fatalf("%s serves %d of the requests, want at least %d", library, served[library], count/10)
		}
	}
	return requests
}

// checkTokenForms sends a good token in each place, and the revoked one in each disguise.
func (b *deployment) checkTokenForms(disguised []string) {
	for _, place := range tokenPlaces {
		text := "GET /orders" + place(gatewayToken("ann", 0)) + "Host: shop.example\n\n"
		if res := b.send(closedAddr, text); res.StatusCode != 200 || res.Header.Get("X-Seen-User") != "ann" {
			b.Errorf("a good token gets %s as %q, want 200 as ann: %q", res.Status, res.Header.Get("X-Seen-User"), text)
		}
	}

	for _, text := range disguised {
		if res := b.send(closedAddr, text); res.Header.Get("X-Served-By") != "" {
			b.Errorf("%s serves the revoked user: %q", res.Header.Get("X-Served-By"), text)
		} else if res.StatusCode != 401 && res.StatusCode != 200 {
			b.Errorf("request %q: status %s, want 401 or 200", text, res.Status)
		}
	}
}
