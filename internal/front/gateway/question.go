package gateway

import (
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/server"
)

// authRequest holds the parts of a proxied request that can affect the decision, for both HTTP and Envoy's gRPC.
type authRequest struct {
	mode      mode
	untrusted bool // --gateway-verified is set, but the proxy is remote and has no client certificate

	authorization      string
	authorizationCount int    // number of Authorization headers
	cookies            string // all Cookie headers, joined by semicolons
	urls               string // the request's URLs or queries, joined by ampersands
	protocols          string // WebSocket subprotocols
	origin             string
	awaitedWrites      []string // the Revokd-After headers, which name writes that the check must see
	others             []string // the values of all other headers that may hold a token

	// These only say how to delete a cookie.
	forwardedHost, forwardedURI string
	forwardedMethod             bool
	nginxHost, originalURI      string
	fetchMode, accept           string
}

// headerID identifies a request header with a meaning of its own.
type headerID int

const (
	headerAuthorization headerID = iota
	headerCookie
	headerForwardedURI
	headerOriginalURI
	headerOriginalURL
	headerProtocol
	headerOrigin
	headerAfter
	headerForwardedHost // from here on, they are searched like any other header
	headerForwardedMethod
	headerNginxHost
	headerFetchMode
	headerAccept
)

// headerNames holds the canonical name for each [headerID]. Proxies differ in which of three headers carries the
// client's URL. All three are searched, so that a client cannot hide the real URL by sending one of the other two
// itself.
var headerNames = [...]string{
	"Authorization", "Cookie", "X-Forwarded-Uri", "X-Original-Uri", "X-Original-Url", "Sec-Websocket-Protocol",
	"Origin", server.HeaderAfter, "X-Forwarded-Host", "X-Forwarded-Method", "X-Revokd-Host", "Sec-Fetch-Mode",
	"Accept",
}

// headerIDOf returns the index of a header name in headerNames, ignoring case, or -1.
func headerIDOf(name string) headerID {
	for p := range headerNames {
		if len(name) == len(headerNames[p]) && strings.EqualFold(name, headerNames[p]) {
			return headerID(p)
		}
	}
	return -1
}

// addHeader records the values of a header, at least one.
func (q *authRequest) addHeader(name string, values ...string) {
	id := headerIDOf(name)
	switch id {
	case headerAuthorization:
		q.authorization = values[0]
		q.authorizationCount = q.authorizationCount + len(values)
	case headerCookie:
		q.cookies = appendJoined(q.cookies, values, ";")
	case headerProtocol:
		q.protocols = appendJoined(q.protocols, values, ",")
	case headerOrigin:
		q.origin = values[0]
	case headerAfter:
		q.awaitedWrites = append(q.awaitedWrites, values...)
	case headerForwardedURI:
		q.urls, q.forwardedURI = appendJoined(q.urls, values, "&"), values[0]
	case headerOriginalURI, headerOriginalURL:
		q.urls, q.originalURI = appendJoined(q.urls, values, "&"), values[0]
	case headerForwardedHost:
		q.forwardedHost = values[0]
	case headerForwardedMethod:
		q.forwardedMethod = true
	case headerNginxHost:
		q.nginxHost = values[0]
	case headerFetchMode:
		q.fetchMode = values[0]
	case headerAccept:
		q.accept = values[0]
	}

	for _, v := range values {
		if (id < 0 || id >= headerForwardedHost) && len(v) >= minTokenLength && !hasEarlierURL(name) {
			q.others = append(q.others, v)
		}
	}
}

// hasEarlierURL reports whether a header has the URL of an earlier request, such as a mail link that is used up now.
func hasEarlierURL(name string) bool {
	return slices.ContainsFunc(earlierURLHeaders, func(h string) bool { return strings.EqualFold(name, h) })
}

// earlierURLHeaders are sent by browsers, htmx, Turbo and Next.js. The scripts in examples/gateway that fold all
// headers into one must leave out the same.
var earlierURLHeaders = []string{
	"Referer", "Ping-From", "HX-Current-URL", "Turbo-Referrer", "Next-Url", "Next-Router-State-Tree",
}

func appendJoined(first string, more []string, separator string) string {
	if first == "" {
		return strings.Join(more, separator)
	}
	return first + separator + strings.Join(more, separator)
}

// isBase64URLChar reports whether a character is a letter, a digit, a hyphen or an underscore.
func isBase64URLChar(c rune) bool {
	return 'a' <= c|0x20 && c|0x20 <= 'z' || '0' <= c && c <= '9' || c == '-' || c == '_'
}
