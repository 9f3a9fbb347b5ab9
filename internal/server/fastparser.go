package server

import (
	"bytes"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

type parseResult uint8

const (
	parseComplete    parseResult = iota
	parseIncomplete              // more bytes are needed
	parseUnsupported             // the request must be left to net/http
)

// headParser parses the request heads (request line and headers) on one connection. It accepts only the plainest form
// of HTTP/1.1, so that it never disagrees with net/http about what a request says or where it ends.
//
// A client repeats most lines in every request, so the parser caches them. A repeated line is neither validated nor
// copied again.
type headParser struct {
	requestLine string // the last request line parsed; method, target and url come from it
	method      string
	target      string
	url         url.URL

	fields []headerField // the header lines of the previous request, by position
	header http.Header
}

type headerField struct {
	line, name string
	value      []string // has one element; shared between requests, so handlers must not change it
}

// maxFastHeaderLines is the most header lines that a request on the fast path may have.
const maxFastHeaderLines = 64

// read parses the head at the start of b into r, and returns its size in bytes. r is valid until the next call.
func (h *headParser) read(b []byte, r *http.Request) (size int, result parseResult) {
	line, rest, result := cutLine(b)
	if result != parseComplete {
		return 0, result
	}
	if (h.requestLine == "" || h.requestLine != string(line)) && !h.parseRequestLine(string(line)) {
		return 0, parseUnsupported
	}

	// Read the header lines up to the empty one. Parse only those that differ from the previous request.
	count := 0
	for ; ; count++ {
		line, rest, result = cutLine(rest)
		if result != parseComplete {
			return 0, result
		}
		if len(line) == 0 {
			break
		}
		if count == len(h.fields) {
			h.fields = append(h.fields, headerField{})
		}
		if f := &h.fields[count]; count == maxFastHeaderLines || f.line != string(line) && !f.read(string(line)) {
			return 0, parseUnsupported
		}
	}

	clear(h.fields[count:]) // free the cached lines that this request does not have
	if !h.fillRequest(r, h.fields[:count]) {
		return 0, parseUnsupported
	}
	return len(b) - len(rest), parseComplete
}

// cutLine splits b after its first line, which must end in CRLF. line does not include the CRLF.
func cutLine(b []byte) (line, rest []byte, result parseResult) {
	switch end := bytes.IndexByte(b, '\n'); {
	case end < 0:
		return nil, nil, parseIncomplete
	case end == 0 || b[end-1] != '\r':
		return nil, nil, parseUnsupported
	default:
		return b[:end-1], b[end+1:], parseComplete
	}
}

// parseRequestLine parses and caches a request line. It reports whether the fast path supports it.
func (h *headParser) parseRequestLine(line string) bool {
	method, target, _ := strings.Cut(line, " ")
	target, version := strings.CutSuffix(target, " HTTP/1.1")
	path, query, asks := strings.Cut(target, "?")
	if method != http.MethodGet && method != http.MethodPost || !version || !strings.HasPrefix(path, "/") ||
		!pathChars.containsAll(path) || !queryChars.containsAll(query) {
		return false
	}
	h.requestLine = line
	h.method = method
	h.target = target
	h.url = url.URL{Path: path, RawQuery: query, ForceQuery: asks && query == ""}
	return true
}

// read parses a header line into f. It reports whether the fast path supports it.
func (f *headerField) read(line string) bool {
	name, value, found := strings.Cut(line, ":")
	if !found || name == "" || !headerNameChars.containsAll(name) || !headerValueChars.containsAll(value) {
		return false
	}

	value = strings.Trim(value, " ")
	if !strings.EqualFold(name, f.name) {
		name = http.CanonicalHeaderKey(name)
	} else {
		name = f.name
	}

	// Leave the request to net/http if it has a header that net/http rejects or treats specially.
	switch name {
	case "Transfer-Encoding", "Te", "Trailer", "Expect", "Pragma":
		return false
	case "Host":
		if !hostChars.containsAll(value) {
			return false
		}
	case "Connection": // Java's client offers an HTTP/2 upgrade in every request; net/http ignores it too
		if !strings.EqualFold(value, "keep-alive") && value != "Upgrade, HTTP2-Settings" {
			return false
		}
	}

	*f = headerField{line, name, []string{value}}
	return true
}

// fillRequest sets the fields of r as net/http would. It returns false if Host is missing or repeated, or if
// Content-Length is repeated or invalid.
func (h *headParser) fillRequest(r *http.Request, fields []headerField) bool {
	if h.header == nil {
		h.header = http.Header{}
	}
	clear(h.header)
	r.Method = h.method
	r.RequestURI = h.target
	r.URL = &h.url
	r.Header = h.header
	r.ContentLength = 0

	hosts, lengths := 0, 0
	for i := range fields {
		f := &fields[i]
		switch f.name {
		case "Host":
			r.Host = f.value[0]
			hosts++
			continue
		case "Content-Length":
			n, err := strconv.ParseUint(f.value[0], 10, 31)
			if err != nil {
				return false
			}
			r.ContentLength = int64(n)
			lengths++
		}
		if earlier := h.header[f.name]; earlier != nil {
			h.header[f.name] = append(earlier[:len(earlier):len(earlier)], f.value...)
		} else {
			h.header[f.name] = f.value
		}
	}
	return hosts == 1 && lengths <= 1
}

// charset is the set of bytes that the fast path accepts in one part of a request, because they need no decoding.
type charset [256]bool

var (
	headerNameChars  = alphanumericAnd("-_")
	hostChars        = alphanumericAnd("-_.:[]")
	pathChars        = alphanumericAnd("-_/&=.,~+:@")
	queryChars       = alphanumericAnd("-_/&=.,~+:@?%")
	headerValueChars = alphanumericAnd(" !\"#$%&'()*+,-./:;<=>?@[\\]^_`{|}~")
)

// alphanumericAnd returns the set of the ASCII letters and digits, and of the bytes in more.
func alphanumericAnd(more string) *charset {
	var s charset
	for c := range byte(128) {
		s[c] = 'a' <= c|0x20 && c|0x20 <= 'z' || '0' <= c && c <= '9' || strings.IndexByte(more, c) >= 0
	}
	return &s
}

func (s *charset) containsAll(text string) bool {
	for i := range len(text) {
		if !s[text[i]] {
			return false
		}
	}
	return true
}
