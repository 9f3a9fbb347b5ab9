package gateway

import (
	"strings"

	"github.com/revokd/revokd/internal/server"
)

// question has the parts of a request that matter, whatever its protocol is.
type question struct {
	mode     mode
	stranger bool

	authorization  string
	authorizations int    // how many of that header there are
	cookies        string // with semicolons between them
	urls           string // or their queries, with ampersands between them
	protocols      string // of a WebSocket
	origin         string
	after          []string
}

// part is a header that matters.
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

// headerOf has the names of the parts, as net/http spells them. Proxies differ in the header for the URL. All three are
// read, so a client gains nothing by sending one itself.
var headerOf = [...]string{
	"Authorization", "Cookie", "X-Forwarded-Uri", "X-Original-Uri", "X-Original-Url", "Sec-Websocket-Protocol",
	"Origin", server.HeaderAfter,
}

// partOf returns the part that a header is, or -1.
func partOf(name string) part {
	for p := range headerOf {
		if len(name) == len(headerOf[p]) && strings.EqualFold(name, headerOf[p]) {
			return part(p)
		}
	}
	return -1
}

// add adds the values of a header.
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
