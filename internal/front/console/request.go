package console

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/revokd/revokd/internal/access"
	apirefusal "github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/wire"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Size limits of forms, in bytes. The longest field is an encrypted token. An unauthenticated visitor can only send the
// sign-in form.
const (
	maxFormBytes   = 160 << 10
	maxSignInBytes = 4 << 10
)

// request is the state of one HTTP request for a page.
type request struct {
	*Console
	w http.ResponseWriter
	r *http.Request

	page          *page // nil if the URL names no page
	caller        Caller
	credential    *access.Caller // nil for an admin who needs no credential
	authenticated bool           // the visitor is authenticated, and caller is set
	// hasSession is true if r carries the token from a session cookie. Otherwise the person has a client certificate,
	// or needs no credential.
	hasSession    bool
	cookieSession session    // the content of the cookie, if hasSession is true
	form          url.Values // the fields of a POST
	again         string     // see [request.showAgainBy]
	status        int        // HTTP status of the response; 0 means 200
}

// dispatch authenticates the visitor and runs the page's handler.
func (v *request) dispatch() {
	// Only the sign-in form may be submitted without authentication.
	limit := int64(maxFormBytes)
	if v.page != nil && v.page.path == signInPath && v.r.Method == http.MethodPost {
		limit = maxSignInBytes
	} else if why, ok := v.authenticateVisitor(); !ok {
		if v.r.Method == http.MethodPost {
			why = cmp.Or(why, "Nothing was done, because your session has ended.")
		}
		v.askToSignIn(formError{Problem: why})
		return
	}

	var err error
	switch {
	case v.page == nil:
		v.status = http.StatusNotFound
		err = v.show("error", "There is no such page.")
	case v.page.wholeNode && v.limited():
		err = outsideGrants(v.grants())
	case v.r.Method == http.MethodGet || v.r.Method == http.MethodHead:
		err = v.page.get(v)
	case v.r.Method == http.MethodPost && v.page.post != nil:
		if v.form, err = v.readForm(limit); err != nil {
			break
		}
		err = v.page.post(v)
	default:
		v.w.Header().Set("Allow", "GET, HEAD, POST")
		v.status = http.StatusMethodNotAllowed
		err = v.show("error", "This address does not take such a request.")
	}
	if err != nil {
		v.showErrorPage(err)
	}
}

// readForm returns the fields of a POST. They never come from the URL, which ends up in logs and the browser's history.
func (v *request) readForm(limit int64) (url.Values, error) {
	req := server.RequestOf(v.r.Context())
	req.Body.ReadCloser = http.MaxBytesReader(v.w, req.Body.ReadCloser, limit)
	form, err := req.Body.Form()
	switch {
	case errors.Is(err, apirefusal.ErrOverload):
		return nil, v.cfg.Server.Error(err, Path, "")
	case err != nil:
		return nil, userError(fmt.Sprintf("The form could not be read: it is too long, or did not arrive whole. "+
			"It may have at most %d KiB.", limit>>10))
	}
	return form, nil
}

// redirectHome redirects the browser to the console's home page.
func (v *request) redirectHome() error {
	http.Redirect(v.w, v.r, Path+"/", http.StatusSeeOther)
	return nil
}

// layoutData is the data of layout.html, which surrounds every page.
type layoutData struct {
	Menu   []menuItem
	Caller Caller
	// Known is true if the visitor is authenticated. Leaves is true if there is a session to sign out of.
	Known, Leaves bool
	Node, Version string
	Style, Script string
	Posted        bool   // the page is the answer to a form
	Again         string // see [request.showAgainBy]
	Data          any
}

type menuItem struct {
	Path, Text string
	Here       bool
}

// show renders the template pages/NAME.html with data as the response.
func (v *request) show(name string, data any) error {
	f := layoutData{
		Caller: v.caller, Known: v.authenticated, Leaves: v.hasSession, Node: v.cfg.Node, Version: v.cfg.Version,
		Data: data, Posted: v.r.Method == http.MethodPost, Again: v.again,
		Style: v.assets["/style.css"].url, Script: v.assets["/script.js"].url,
	}
	if v.authenticated {
		for i, p := range v.menu {
			if p.needsAuditRight && !v.caller.Audits || p.wholeNode && v.limited() ||
				p.needsBlockRight && !v.hasRights(admission.Block) && !v.hasRights(admission.Unblock) {
				continue
			}
			// Pages that are not in the menu highlight "Look up".
			here := p == v.page || i == 0 && v.page != nil && v.page.menuText == ""
			f.Menu = append(f.Menu, menuItem{Path: Path + p.path, Text: p.menuText, Here: here})
		}
	}

	var b bytes.Buffer
	if err := v.templates[name].Execute(&b, f); err != nil {
		return err
	}
	v.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	if v.status != 0 {
		v.w.WriteHeader(v.status)
	}
	_, _ = v.w.Write(b.Bytes()) // fails only if the browser has disconnected
	return nil
}

// revocationAPI returns an in-process client of the revocation API that uses the signed-in person's credential.
func (v *request) revocationAPI() revokdv1connect.RevocationServiceClient {
	return revokdv1connect.NewRevocationServiceClient(localClient{v}, "http://node")
}

// clusterAPI returns an in-process client of the cluster API that uses the signed-in person's credential.
func (v *request) clusterAPI() revokdv1connect.ClusterServiceClient {
	return revokdv1connect.NewClusterServiceClient(localClient{v}, "http://node")
}

// localClient is an HTTP client that calls the API in this process. Its requests look as if the browser had sent them,
// with the session's token.
type localClient struct{ request *request }

func (i localClient) Do(r *http.Request) (*http.Response, error) {
	from := i.request.r
	r.TLS = from.TLS
	r.RemoteAddr = from.RemoteAddr
	r.Host = from.Host
	r.RequestURI = r.URL.RequestURI()
	r.Header.Set(wire.HeaderPasted, "1")
	if credential, ok := from.Header["Authorization"]; ok {
		r.Header["Authorization"] = credential
	}

	a := responseRecorder{header: http.Header{}, status: http.StatusOK}
	i.request.cfg.Server.ServeHTTP(&a, r)
	return a.response(r), nil
}

// responseRecorder is an [http.ResponseWriter] that buffers the response to an in-process API call.
type responseRecorder struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (a *responseRecorder) Header() http.Header         { return a.header }
func (a *responseRecorder) WriteHeader(status int)      { a.status = status }
func (a *responseRecorder) Write(b []byte) (int, error) { return a.body.Write(b) }

func (a *responseRecorder) response(r *http.Request) *http.Response {
	return &http.Response{
		Status: http.StatusText(a.status), StatusCode: a.status, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: a.header, Body: io.NopCloser(&a.body), ContentLength: int64(a.body.Len()), Request: r,
	}
}
