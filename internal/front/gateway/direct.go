package gateway

import (
	"bytes"
	"context"
	"net/http"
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
	path, _, _ := bytes.Cut(target, []byte("?"))
	a := question{require: server.Under(string(path), RequirePath)}
	if !a.require && !server.Under(string(path), CheckPath) {
		return out, false
	}
	hosts := 0
	for len(rest) > len(crlf) {
		line, rest, _ = bytes.Cut(rest, crlf)
		name, value, _ := bytes.Cut(line, []byte(":"))
		if len(name) == 0 || len(name) == len(line) || !all(name, &inName) || !all(value, &inValue) {
			return out, false // also if a request ends before the last byte
		}
		value = bytes.Trim(value, " ")
		switch len(name) { // most names differ in length
		case len("te"), len("expect"), len("upgrade"), len("content-length"), len("transfer-encoding"):
			if is(name, "cookie") && g.settings.Cookie != "" {
				a.cookies = append(a.cookies, string(value))
			}
			for _, unusual := range unusualHeaders {
				if is(name, unusual) {
					return out, false
				}
			}
		case len("connection"):
			if is(name, "connection") && !is(value, "keep-alive") {
				return out, false
			}
		case len("revokd-after"):
			if is(name, "revokd-after") {
				a.after = append(a.after, string(value))
			}
		case len("authorization"):
			if is(name, "authorization") {
				a.authorization = append(a.authorization, string(value))
			}
		case len("host"):
			if is(name, "host") {
				hosts++
			}
		}
	}
	if hosts != 1 {
		return out, false
	}
	d := g.judge(context.Background(), a)
	out = append(out, forms[d.answer].line...)
	g.headers(d, func(name string, value []string) {
		out = append(append(append(append(out, name...), ": "...), value[0]...), crlf...)
	})
	out = now.UTC().AppendFormat(append(out, "Date: "...), http.TimeFormat)
	g.time(now)
	return append(out, "\r\nContent-Length: 0\r\n\r\n"...), true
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

// is compares two names and ignores the case of letters. want has only small letters and hyphens.
func is(have []byte, want string) bool {
	if len(have) != len(want) {
		return false
	}
	for i, c := range have {
		if c|0x20 != want[i] { // a hyphen has the bit already
			return false
		}
	}
	return true
}
