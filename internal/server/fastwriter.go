package server

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// fastWriter is the [http.ResponseWriter] of the fast path. It buffers a response, so that one write can send it.
type fastWriter struct {
	header          http.Header
	head, body      []byte // head is empty until the status is set
	hasContentType  bool   // the handler has set a content type
	closeAfterReply bool   // the handler has set "Connection: close"

	// The Date header is formatted once a second.
	date     []byte
	dateUnix int64 // Unix time of date
}

func (a *fastWriter) Header() http.Header { return a.header }

func (a *fastWriter) WriteHeader(status int) {
	if len(a.head) > 0 {
		return
	}

	b := strconv.AppendInt(append(a.head, "HTTP/1.1 "...), int64(status), 10)
	b = append(append(append(b, ' '), cmp.Or(http.StatusText(status), "status")...), "\r\n"...)
	for name, values := range a.header {
		a.hasContentType = a.hasContentType || name == "Content-Type"
		a.closeAfterReply = a.closeAfterReply || name == "Connection"
		if name == "Content-Length" || name == "Connection" {
			continue // finish writes these
		}
		for _, v := range values {
			if strings.IndexByte(v, '\n') >= 0 || strings.IndexByte(v, '\r') >= 0 {
				v = lineBreaksToSpaces.Replace(v)
			}
			b = append(append(append(append(b, name...), ": "...), v...), "\r\n"...)
		}
	}
	a.head = b
}

var lineBreaksToSpaces = strings.NewReplacer("\r", " ", "\n", " ")

func (a *fastWriter) Write(p []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	a.body = append(a.body, p...)
	return len(p), nil
}

// finish returns the complete response, which is valid until the next one begins, and resets the writer. last adds
// "Connection: close".
func (a *fastWriter) finish(now time.Time, last bool) []byte {
	if now.Unix() != a.dateUnix {
		a.date = now.UTC().AppendFormat(a.date[:0], http.TimeFormat)
		a.dateUnix = now.Unix()
	}

	b := append(append(a.head, "Date: "...), a.date...)
	if !a.hasContentType && len(a.body) > 0 {
		b = append(append(b, "\r\nContent-Type: "...), http.DetectContentType(a.body)...)
	}
	if last {
		b = append(b, "\r\nConnection: close"...)
	}
	b = strconv.AppendInt(append(b, "\r\nContent-Length: "...), int64(len(a.body)), 10)
	b = append(append(b, "\r\n\r\n"...), a.body...)

	clear(a.header)
	a.head = b[:0]
	a.body = a.body[:0]
	a.hasContentType = false
	if cap(b) > maxFastRequestBytes { // an idle connection must not keep a large buffer
		a.head, a.body = nil, nil
	}
	return b
}
