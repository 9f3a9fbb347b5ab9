package transport

import (
	"io"
	"net/http"
	"sync/atomic"
)

// NoteReads is a transport that sets Read whenever bytes of a response body arrive. So the receiver of a stream can
// tell a large message on a slow link from silence.
type NoteReads struct {
	Base http.RoundTripper
	Read *atomic.Bool
}

// RoundTrip implements [http.RoundTripper].
func (t NoteReads) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := t.Base.RoundTrip(r)
	if err != nil {
		return nil, err
	}

	body := notingBody{res.Body, t.Read}
	if conn, upgraded := res.Body.(io.Writer); upgraded {
		res.Body = struct {
			notingBody
			io.Writer
		}{body, conn}
	} else {
		res.Body = body
	}
	return res, nil
}

type notingBody struct {
	io.ReadCloser
	read *atomic.Bool
}

func (b notingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		b.read.Store(true)
	}
	return n, err
}
