package relay

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"sync/atomic"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
)

// httpReply is a node's response to a plain HTTP request.
type httpReply struct {
	status int
	header http.Header
	body   []byte
}

// statusError converts an HTTP error status to an error for [Front.recordWriteOutcome]. It returns nil if r is nil or
// successful. Unlike API errors, these responses have no field that names the kind of error, so the status serves as
// the kind.
func (r *httpReply) statusError() error {
	if r == nil || r.status < http.StatusBadRequest {
		return nil
	}
	code := refusal.InvalidArgument
	if r.status >= http.StatusTooManyRequests && r.header[server.HeaderBadInput] == nil {
		code = refusal.Unavailable
	}
	return refusal.Passed(refusal.Refusal{Code: code, Kind: strconv.Itoa(r.status)})
}

var errNodeUnavailable = connect.NewError(connect.CodeUnavailable, errors.New("the node has answered 503"))

// Pass replaces the handler of an OAuth or identity provider route with one that forwards to a node. If credential is
// true, requests are sent under the sidecar's credential. Otherwise they are sent without it, and carry the caller's
// own authentication, in the headers that route.ProofHeaders lists.
func (f *Front) Pass(route server.Route, credential bool) server.Route {
	route.Audit = ""
	route.Handler = func(w http.ResponseWriter, r *http.Request) {
		ctx := r.Context()
		req := server.RequestOf(r.Context())
		body, err := io.ReadAll(r.Body)
		if err != nil {
			req.Done(err)
			server.JSON(w, http.StatusBadRequest, map[string]string{"error": "invalid_request"})
			return
		}

		answer, err := f.postWithFailover(ctx, r, body, credential, route.ProofHeaders)
		f.recordWriteOutcome(route.Path, cmp.Or(err, answer.statusError()))
		if req.Done(err) != nil {
			if credential { // allow CORS, as a node does
				w.Header().Set("Access-Control-Allow-Origin", "*")
			}
			server.JSON(w, http.StatusServiceUnavailable, map[string]string{"error": "temporarily_unavailable"})
			return
		}

		for name, values := range answer.header {
			w.Header()[name] = values
		}
		w.WriteHeader(answer.status)
		_, _ = w.Write(answer.body) // fails only if the client has gone
	}
	return route
}

// postWithFailover forwards a request until a node answers with a status other than 503. If none does, it returns the
// last 503.
func (f *Front) postWithFailover(
	ctx context.Context, r *http.Request, body []byte, credential bool, proof []string,
) (*httpReply, error) {
	var last503 atomic.Pointer[httpReply]
	o := f.forward(ctx, asWrite, func(ctx context.Context, n nodepool.Node, _ func()) (any, error) {
		answer, err := postTo(ctx, n, r, body, credential, proof)
		if err == nil && answer.status == http.StatusServiceUnavailable {
			last503.Store(answer)
			err = errNodeUnavailable
		}
		return answer, err
	})
	if o.Err != nil {
		if answer := last503.Load(); answer != nil {
			return answer, nil
		}
		return nil, o.Err
	}

	// If the request carried the sidecar's credential, a 401 rejects the sidecar and not the caller. A Revokd-After
	// header means that the node has stored a write, so wait until the sidecar's replica has it too.
	answer := o.Value.(*httpReply)
	switch after := answer.header[server.HeaderAfter]; {
	case credential && answer.status == http.StatusUnauthorized:
		return nil, refusal.ErrSidecarRefused
	case len(after) > 0 && f.nodes().Await(ctx, o.Node, nil, after) != nil:
		return nil, refusal.ErrNotHere
	}
	return answer, nil
}

// postTo forwards r to one node. If credential is false, it sends the caller's headers that proof names instead of
// the sidecar's credential.
func postTo(
	ctx context.Context, n nodepool.Node, r *http.Request, body []byte, credential bool, proof []string,
) (*httpReply, error) {
	req, err := http.NewRequestWithContext(ctx, r.Method, n.URL+r.URL.Path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	copyHeaders(req.Header, r.Header, []string{"Content-Type", "Traceparent"})
	transport := n.HTTP.Transport
	if !credential {
		copyHeaders(req.Header, r.Header, proof)
		transport = n.Bare
	}

	res, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(io.LimitReader(res.Body, server.MaxForm))
	return &httpReply{res.StatusCode, res.Header, text}, err
}
