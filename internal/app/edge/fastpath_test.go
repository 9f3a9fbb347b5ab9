package edge_test

import (
	"bufio"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/front/library"
	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// nodeTime differs between any two responses, as Date does.
var nodeTime = regexp.MustCompile(`"time_ms":\d{13}`)

// rawPost returns the text of a POST request with a JSON body. Each line of headers must end with CRLF.
func rawPost(path, headers, body string) string {
	const form = "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n" +
		"%sContent-Length: %d\r\n\r\n%s"
	return fmt.Sprintf(form, path, headers, len(body), body)
}

func rawGet(path, headers string) string {
	return "GET " + path + " HTTP/1.1\r\nHost: localhost\r\n" + headers + "\r\n"
}

// counters returns the counters of the server, the checks and the gateway.
func counters(c meter.Collector) map[string]float64 {
	all := map[string]float64{}
	for _, family := range meter.Gather(c) {
		name := family.GetName()
		for _, m := range family.GetMetric() {
			if strings.HasPrefix(name, "revokd_") && name != "revokd_gateway_answer_seconds" { // that one is sampled
				timed := float64(m.GetHistogram().GetSampleCount())
				all[fmt.Sprint(name, m.GetLabel())] = m.GetCounter().GetValue() + timed
			}
		}
	}
	return all
}

// The fast path is the server's own HTTP/1.1 implementation for frequent calls. A request gets the same response and
// changes the same metrics there as through net/http and Connect: without TLS, with a client certificate, and with a
// bearer token.
func TestFastPathMatchesNetHTTPAndConnect(t *testing.T) {
	t.Parallel()
	const reader = "tokens: [{name: shop, sha256: $READER, role: reader, expires: 2026-12-01T00:00:00Z}]"
	limits := func(c *apitest.Setup) {
		c.API.Limits.Message = 3000
		c.API.Now = func() time.Time { return apitest.Noon }
		c.Gateway = &gateway.Settings{Cookie: "session", UserHeader: "X-User", Origins: "https://app.example"}
	}

	t.Run("plain", func(t *testing.T) {
		f := apitest.Start(t, limits)
		compareFastPath(f, t, "", func(addr string) (net.Conn, error) { return net.Dial("tcp", addr) })
	})

	for name, credential := range map[string]string{"certificate": "", "token": apitest.TokenOf("reader")} {
		t.Run(name, func(t *testing.T) {
			s := apitest.StartTLS(t, limits,
				func(c *apitest.Setup) { c.API.Credentials = apitest.ParseCredentials(t, reader) })
			cfg := s.Source(t, pki.RoleWriter, "till").ClientConfig("n1")
			s.As(cfg.Clone())
			cfg.NextProtos = []string{"http/1.1"}
			if credential != "" {
				cfg.Certificates = nil
				cfg.GetClientCertificate = nil
				credential = "Authorization: Bearer " + credential + "\r\n"
			}
			compareFastPath(s.Fixture, t, credential,
				func(addr string) (net.Conn, error) { return tls.Dial("tcp", addr, cfg) })
		})
	}
}

// compareFastPath sends many requests over both paths, and compares the results. credential is a header line, or empty.
func compareFastPath(f *apitest.Fixture, t *testing.T, credential string, dial func(addr string) (net.Conn, error)) {
	const check, fastCount = apitest.RevocationPath + "Check", "revokd_api_lean_requests_total[]"
	good := f.Mint(devissuer.Params{Sub: "canary-a"})
	revoked := f.Mint(devissuer.Params{Sub: "canary-b"})
	f.LogOut(t, revoked)

	// Check valid, revoked and malformed tokens in each protocol.
	var requests []string
	for _, token := range []string{good, revoked, good[:len(good)-4], "a.YQ.b"} {
		payload, _ := base64.RawURLEncoding.DecodeString(strings.Split(token, ".")[1])
		for _, body := range []string{
			`{"token":"` + token + `"}`, `{"payload":"` + base64.StdEncoding.EncodeToString(payload) + `","keyId":"k"}`,
			`{"claims":` + string(payload) + `}`, `{"token":"` + token + `","freshness":"FRESHNESS_QUORUM"}`,
		} {
			requests = append(requests, rawPost(check, credential, body))
		}
		requests = append(requests, rawPost(library.Path, credential, `{"run":"a"`+apitest.SyncTokens(token)+`}`),
			rawGet(gateway.CheckPath+"/orders?a=b", "Authorization: Bearer "+token+"\r\n"),
			rawGet(gateway.RequirePath, "Cookie: a=b\r\ncookie: session="+token+"\r\nOrigin: https://app.example\r\n"),
			rawGet(gateway.OpenPath+"?token="+token, ""))
	}

	// Add bad bodies and unusual headers.
	usual := map[string]string{
		check:        `{"token":"` + good + `"}`,
		library.Path: `{"run":""` + apitest.SyncTokens(good) + `}`,
	}
	for path, body := range usual {
		for _, wrong := range []string{`{}`, `{`, `{"tokn":1}`, `{"wait_ms":99999}`, body + strings.Repeat(" ", 3000)} {
			requests = append(requests, rawPost(path, credential, wrong))
		}
		for _, header := range []string{
			"Connect-Timeout-Ms: 60000", "Connect-Timeout-Ms: 0", "Connect-Timeout-Ms: x",
			"Connect-Protocol-Version: 1",
			"Connect-Protocol-Version: 2", "Accept-Encoding: gzip", "Content-Encoding: gzip", "Revokd-After: nonsense",
			"Origin: https://other.example", "Authorization: Bearer wrong",
		} {
			requests = append(requests, rawPost(path, header+"\r\n"+credential, body))
		}
		requests = append(requests, rawPost(path, "", body),
			strings.Replace(rawPost(path, credential, body), "localhost", "other.example", 1),
			strings.Replace(rawPost(path, credential, body), "/json", "/json; charset=utf-8", 1))
	}

	// None of these writes changes anything, so that both paths can give the same answer.
	message := func(token string) string {
		return fmt.Sprintf("\x0a%s%s", binary.AppendUvarint(nil, uint64(len(token))), token)
	}
	for _, method := range []string{"Check", "Revoke", "RevokeBatch", "Logout", "Rotate"} {
		path := apitest.RevocationPath + method
		// In Protobuf: a malformed token, a truncated message, an unknown field, and a body above the size limit.
		bodies := []string{message("a.YQ.b"), "\x0a", "\xf8\x07\x01", message(strings.Repeat("a", 3000))}
		if method == "Check" {
			bodies = append(bodies, message(good), message(revoked))
		}
		for _, body := range bodies {
			requests = append(requests, strings.Replace(rawPost(path, credential, body), "/json", "/proto", 1))
		}
		requests = append(requests, rawPost(path, credential, `{"tokn":1}`))
	}

	_, addr, _ := strings.Cut(f.URL, "://")
	// connect returns a function that sends a request on one connection, and returns the response and the increase of
	// each counter.
	connect := func() func(request string) (string, map[string]float64) {
		c, err := dial(addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		in := bufio.NewReader(c)
		return func(request string) (string, map[string]float64) {
			before := counters(f.Server.Recent)
			_, _ = io.WriteString(c, request) // the read fails too
			res, err := http.ReadResponse(in, nil)
			if err != nil {
				t.Fatalf("ReadResponse() for %.200q = %v, want a response", request, err)
			}
			defer res.Body.Close()
			body, err := io.ReadAll(res.Body)
			body = nodeTime.ReplaceAll(body, []byte(`"time_ms":now`))
			res.Header.Del("Date")
			if res.Header.Get("X-Request-Id") != "" {
				res.Header.Set("X-Request-Id", "random")
			}
			increase := counters(f.Server.Recent)
			for name := range increase {
				increase[name] -= before[name]
				if increase[name] == 0 {
					delete(increase, name)
				}
			}
			return fmt.Sprintln(res.Status, res.Header, string(body), err), increase
		}
	}

	// The first request moves a connection to the fast path.
	fast, general := connect(), connect()
	plainCheck := rawPost(check, credential, `{"token":"`+good+`"}`)
	if answer, _ := fast(plainCheck); !strings.Contains(answer, "VERDICT_ACTIVE") {
		t.Fatalf("the first Check = %s, want VERDICT_ACTIVE", answer)
	}
	for _, request := range requests {
		got, gotCounts := fast(request)
		// These headers do not change the response, but TE forces net/http, and Content-Encoding forces Connect.
		other := strings.Replace(request, "\r\n", "\r\nTE: trailers\r\n", 1)
		if !strings.Contains(other, "Content-Encoding") {
			other = strings.Replace(other, "\r\n", "\r\nContent-Encoding: identity\r\n", 1)
		}
		want, wantCounts := general(other)
		wantCounts[fastCount]++
		if got != want || !maps.Equal(gotCounts, wantCounts) {
			t.Errorf("%.200q on the fast path:\n%s%v\nwant as with net/http and Connect:\n%s%v",
				request, got, gotCounts, want, wantCounts)
		}
	}

	// Explain hands the connection back to net/http, which must still know its caller. After one more check there, the
	// connection returns to the fast path.
	explain := strings.Replace(plainCheck, "/Check", "/Explain", 1)
	wantFast := []int{0, 0, 1}
	for i, request := range []string{explain, plainCheck, plainCheck} {
		answer, gotCounts := fast(request)
		if !strings.Contains(answer, "VERDICT_ACTIVE") || gotCounts[fastCount] != float64(wantFast[i]) {
			t.Errorf("request %d = %s%v, want VERDICT_ACTIVE and %d on the fast path", i, answer, gotCounts,
				wantFast[i])
		}
	}
}
