package gateway

import (
	"bytes"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/server"
)

// Direct implements [server.Shortcut], because net/http takes longer than all the rest. It answers only one whole
// question as proxies ask it: GET in HTTP/1.1, without a body, on a connection that stays open. Everything unusual is
// left to net/http, so that the two never disagree about where a request ends.
func (g *Gateway) Direct(b, out []byte, now time.Time) (answer []byte, ok bool) {
	line, rest, _ := bytes.Cut(b, crlf)
	target, get := bytes.CutPrefix(line, []byte("GET "))
	target, version := bytes.CutSuffix(target, []byte(" HTTP/1.1"))
	if !get || !version || !bytes.HasSuffix(rest, []byte("\r\n\r\n")) || !all(target, &inTarget) ||
		g.settings.Verified {
		return out, false
	}
	path, query, _ := bytes.Cut(target, []byte("?"))
	m := slices.IndexFunc(paths[:], func(p string) bool { return server.Under(string(path), p) })
	if m < 0 {
		return out, false
	}
	q := question{mode: mode(m), urls: string(query)}
	hosts := 0
	for len(rest) > len(crlf) {
		line, rest, _ = bytes.Cut(rest, crlf)
		name, value, _ := bytes.Cut(line, []byte(":"))
		if len(name) == 0 || len(name) == len(line) || !all(name, &inName) || !all(value, &inValue) {
			return out, false // also if a request ends before the last byte
		}
		value = bytes.Trim(value, " ")
		switch p := partOf(name); {
		case p >= 0:
			if g.needs(p, value) {
				q.add(p, string(value))
			}
		case is(name, "host"):
			hosts++
		case is(name, "connection") && !is(value, "keep-alive"),
			slices.ContainsFunc(unusualHeaders[:], func(unusual string) bool { return is(name, unusual) }):
			return out, false
		}
	}
	if hosts != 1 {
		return out, false
	}
	d := g.judge(context.Background(), &q)
	out = append(out, forms[d.answer].line...)
	g.headers(d, func(name string, value []string) {
		out = append(append(append(append(out, name...), ": "...), value[0]...), crlf...)
	})
	out = now.UTC().AppendFormat(append(out, "Date: "...), http.TimeFormat)
	g.time(now)
	return append(out, "\r\nContent-Length: 0\r\n\r\n"...), true
}

// needs reports whether the value of a header can change the answer. Other values are not copied.
func (g *Gateway) needs(p part, value []byte) bool {
	switch p {
	case partCookie:
		return g.cookies != nil
	case partOrigin:
		return g.origins != nil
	case partForwardedURI, partOriginalURI, partOriginalURL:
		return bytes.IndexByte(value, '=') >= 0
	}
	return true
}

var crlf = []byte("\r\n")

var unusualHeaders = [...]string{"te", "expect", "upgrade", "trailer", "content-length", "transfer-encoding"}

// The characters that have no special meaning in each part of a request.
var inTarget, inName, inValue [256]bool

func init() {
	for c := range 128 {
		letter := 'a' <= c|0x20 && c|0x20 <= 'z' || '0' <= c && c <= '9' || c == '-' || c == '_'
		inName[c], inValue[c] = letter, ' ' <= c && c <= '~'
		inTarget[c] = letter || bytes.IndexByte([]byte("/?&=.,~+:@"), byte(c)) >= 0
	}
}

func all(b []byte, set *[256]bool) bool {
	for _, c := range b {
		if !set[c] {
			return false
		}
	}
	return true
}

// is compares two names and ignores the case of letters. want has only letters and hyphens.
func is[T string | []byte](have T, want string) bool {
	if len(have) != len(want) {
		return false
	}
	for i := range len(have) {
		if have[i]|0x20 != want[i]|0x20 { // a hyphen has the bit already
			return false
		}
	}
	return true
}
