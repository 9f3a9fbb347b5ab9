package server

import (
	"bufio"
	"bytes"
	"net/http"
	"reflect"
	"testing"
)

const getLine, hostLine = "GET /get HTTP/1.1\r\n", "Host: localhost\r\n"

// unusualHeads are request heads that the fast path must leave to net/http.
var unusualHeads = func() (list []string) {
	for _, first := range []string{
		"", "HEAD /get HTTP/1.1", "get /get HTTP/1.1", "GET /get HTTP/1.0", "GET  /get HTTP/1.1", "GET /%67et HTTP/1.1",
		"GET /get /x HTTP/1.1", "GET http://localhost/get HTTP/1.1", "GET /get#a HTTP/1.1", "GET HTTP/1.1",
	} {
		list = append(list, first+"\r\n"+hostLine+"\r\n")
	}
	for _, line := range []string{
		"Host: b", "Transfer-Encoding: chunked", "Connection: close", "Connection: keep-alive, close", "TE: trailers",
		"Expect: 100-continue", "Trailer: a", "Pragma: no-cache", "Content-Length : 5", "Content-Length: +5",
		"Content-Length:", "Content-Length: 0\r\ncontent-length: 0", "Content-Length: 99999999999", " folded: x",
		"a: b\n c: d", "a: b\rContent-Length: 5", "no colon", ": x", "a: \x00", "a:\tb", "a: ä",
	} {
		list = append(list, getLine+hostLine+line+"\r\n\r\n")
	}
	return append(list, getLine+"\r\n", getLine+"Host: a b\r\n\r\n", getLine+hostLine+"\n")
}()

// A head is the request line and the headers. The parser reports each unusual head as unsupported, even if it has
// cached some of its lines from a plain one. It reports a truncated head as incomplete.
func TestHeadParserDeclinesUnusualAndPartialHeads(t *testing.T) {
	const plain = getLine + hostLine + "A: b\r\n\r\n"
	var h headParser
	for _, text := range unusualHeads {
		if size, result := h.read([]byte(plain), new(http.Request)); result != parseComplete || size != len(plain) {
			t.Fatalf("read(%q) = %d, %d, want %d, parseComplete", plain, size, result, len(plain))
		}
		for range 2 { // twice, to show that a refused line is not cached as valid
			if _, result := h.read([]byte(text), new(http.Request)); result != parseUnsupported {
				t.Errorf("read(%q) = %d, want parseUnsupported", text, result)
			}
		}
	}

	for n := range len(plain) {
		if _, result := h.read([]byte(plain[:n]), new(http.Request)); result != parseIncomplete {
			t.Errorf("read(%q) = %d, want parseIncomplete", plain[:n], result)
		}
	}
}

// Whenever headParser accepts a head, net/http parses it to the same request, whichever head the parser saw before.
func FuzzHead(f *testing.F) {
	const usual = "POST /a?b=%20 HTTP/1.1\r\nhost: [::1]:1\r\nx_a-b:  c \r\nX_A-B:\r\nContent-Length: 02\r\n\r\n{}"
	f.Add([]byte(getLine+hostLine+"Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\n\r\n"), []byte(usual))
	for _, text := range unusualHeads {
		f.Add([]byte(usual), []byte(text))
	}

	f.Fuzz(func(t *testing.T, one, two []byte) {
		h, got := new(headParser), new(http.Request)
		for _, b := range [][]byte{one, two, one} {
			size, result := h.read(b, got)
			if result != parseComplete {
				continue
			}

			rest := bufio.NewReaderSize(bytes.NewReader(b), len(b)+16)
			want, err := http.ReadRequest(rest)
			if err != nil {
				t.Fatalf("http.ReadRequest(%q) = %v, want success as with headParser", b, err)
			}
			parts := func(r *http.Request) []any {
				return []any{
					r.Method, r.RequestURI, r.URL.Path, r.URL.RawQuery, r.Host, r.Header, r.ContentLength, r.Close,
					r.TransferEncoding,
				}
			}
			if !reflect.DeepEqual(parts(got), parts(want)) || size != len(b)-rest.Buffered() {
				t.Fatalf("read(%q) = %v in %d bytes, want %v as from net/http", b, parts(got), size, parts(want))
			}
		}
	})
}
