package server

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// leanAnswer is the [http.ResponseWriter] of the lean path. It collects an answer, which is then written at once.
type leanAnswer struct {
	header     http.Header
	head, body []byte // head is empty until the status is set
	typed      bool   // the handler has set a content type

	date   []byte
	second int64 // of date
}

func (a *leanAnswer) Header() http.Header { return a.header }

func (a *leanAnswer) WriteHeader(status int) {
	if len(a.head) > 0 {
		return
	}
	b := strconv.AppendInt(append(a.head, "HTTP/1.1 "...), int64(status), 10)
	b = append(append(append(b, ' '), cmp.Or(http.StatusText(status), "status")...), "\r\n"...)
	for name, values := range a.header {
		if a.typed = a.typed || name == "Content-Type"; name == "Content-Length" {
			continue
		}
		for _, v := range values {
			if strings.IndexByte(v, '\n') >= 0 || strings.IndexByte(v, '\r') >= 0 {
				v = lineBreaks.Replace(v)
			}
			b = append(append(append(append(b, name...), ": "...), v...), "\r\n"...)
		}
	}
	a.head = b
}

var lineBreaks = strings.NewReplacer("\r", " ", "\n", " ")

func (a *leanAnswer) Write(p []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	a.body = append(a.body, p...)
	return len(p), nil
}

// finish returns the bytes of the answer, and makes room for the next one. last says that the connection ends.
func (a *leanAnswer) finish(now time.Time, last bool) []byte {
	a.WriteHeader(http.StatusOK)
	if now.Unix() != a.second {
		a.date, a.second = now.UTC().AppendFormat(a.date[:0], http.TimeFormat), now.Unix()
	}
	b := append(append(a.head, "Date: "...), a.date...)
	if !a.typed && len(a.body) > 0 {
		b = append(append(b, "\r\nContent-Type: "...), http.DetectContentType(a.body)...)
	}
	if last {
		b = append(b, "\r\nConnection: close"...)
	}
	b = strconv.AppendInt(append(b, "\r\nContent-Length: "...), int64(len(a.body)), 10)
	b = append(append(b, "\r\n\r\n"...), a.body...)
	clear(a.header)
	if a.head, a.body, a.typed = b[:0], a.body[:0], false; cap(b) > leanBytes { // an idle connection holds little
		a.head, a.body = nil, nil
	}
	return b
}
