package gateway

import (
	"strings"

	"github.com/revokd/revokd/internal/server"
)

// question holds the parts of a proxied request that can affect the decision, for both HTTP and Envoy's gRPC.
type question struct {
	mode      mode
	untrusted bool // see [Gateway.untrusted]

	authorization  string
	authorizations int    // number of Authorization headers
	cookies        string // all Cookie headers, joined by semicolons
	urls           string // the request's URLs or queries, joined by ampersands
	protocols      string // WebSocket subprotocols
	origin         string
	after          []string // the consistency tokens in the Revokd-After headers
}

// part identifies a request header that the gateway reads.
type part int

const (
	partAuthorization part = iota
	partCookie
	partForwardedURI
	partOriginalURI
	partOriginalURL
	partProtocol
	partOrigin
	partAfter
)

// headerOf holds the canonical name of each header that the gateway reads. Proxies differ in which of three headers
// carries the URL. All three are searched, so a client cannot hide a token by sending one of them itself.
var headerOf = [...]string{
	"Authorization", "Cookie", "X-Forwarded-Uri", "X-Original-Uri", "X-Original-Url", "Sec-Websocket-Protocol",
	"Origin", server.HeaderAfter,
}

// partOf returns the index of a header name in headerOf, ignoring case, or -1.
func partOf(name string) part {
	for p := range headerOf {
		if len(name) == len(headerOf[p]) && strings.EqualFold(name, headerOf[p]) {
			return part(p)
		}
	}
	return -1
}

// add records the values of a header.
func (q *question) add(p part, values ...string) {
	if len(values) == 0 {
		return
	}

	switch p {
	case partAuthorization:
		q.authorization, q.authorizations = values[0], q.authorizations+len(values)
	case partCookie:
		q.cookies = join(q.cookies, values, ";")
	case partProtocol:
		q.protocols = join(q.protocols, values, ",")
	case partOrigin:
		q.origin = values[0]
	case partAfter:
		q.after = append(q.after, values...)
	case partForwardedURI, partOriginalURI, partOriginalURL:
		q.urls = join(q.urls, values, "&")
	}
}

func join(first string, more []string, separator string) string {
	if first == "" {
		return strings.Join(more, separator)
	}
	return first + separator + strings.Join(more, separator)
}

// inName reports whether a character is a letter, a digit, a hyphen or an underscore.
func inName(c rune) bool {
	return 'a' <= c|0x20 && c|0x20 <= 'z' || '0' <= c && c <= '9' || c == '-' || c == '_'
}
