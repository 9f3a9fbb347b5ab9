package console

import (
	"bytes"
	"cmp"
	"net/http"
	"net/url"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// The largest sizes of forms. The longest field is a sealed token. Strangers can only sign in.
const (
	maxForm   = 160 << 10
	maxSignIn = 4 << 10
)

// visit is a request of a person for a page.
type visit struct {
	*Console
	w http.ResponseWriter
	r *http.Request

	page       *page // nil if there is none
	caller     Caller
	credential *access.Caller // nil if callers need none
	known      bool           // caller is valid
	// session: r carries the token of a session. Otherwise the certificate counts, or no credential is needed.
	session  bool
	sealedIn session    // if session is set
	form     url.Values // of a POST
	status   int        // 0: 200
}

// answer finds the person and the page.
func (v *visit) answer() {
	limit := int64(maxForm)
	if v.page != nil && v.page.path == signInPath && v.r.Method == http.MethodPost {
		limit = maxSignIn
	} else if why, ok := v.identify(); !ok {
		if v.r.Method == http.MethodPost {
			why = cmp.Or(why, "Nothing was done, because your session has ended.")
		}
		v.askToSignIn(refusal{Problem: why})
		return
	}
	var err error
	switch {
	case v.page == nil:
		v.status = http.StatusNotFound
		err = v.show("error", "There is no such page.")
	case v.r.Method == http.MethodGet || v.r.Method == http.MethodHead:
		err = v.page.get(v)
	case v.r.Method == http.MethodPost && v.page.post != nil:
		v.r.Body = http.MaxBytesReader(v.w, v.r.Body, limit)
		if err = v.r.ParseForm(); err != nil {
			err = say("The form could not be read: it is too long, or did not arrive whole.")
			break
		}
		v.form = v.r.PostForm // the address has no fields, because it would be in logs and in the history of the browser
		err = v.page.post(v)
	default:
		v.w.Header().Set("Allow", "GET, HEAD, POST")
		v.status = http.StatusMethodNotAllowed
		err = v.show("error", "This address does not take such a request.")
	}
	if err != nil {
		v.fail(err)
	}
}

// home sends the browser to the first page.
func (v *visit) home() error {
	http.Redirect(v.w, v.r, Path+"/", http.StatusSeeOther)
	return nil
}

// frame is what the layout shows around a page.
type frame struct {
	Menu          []item
	Caller        Caller
	Known, Leaves bool // somebody is signed in, and can sign out
	Node, Version string
	Style, Script string
	Data          any
}

type item struct {
	Path, Text string
	Here       bool
}

// show answers with a page. The name is that of its file.
func (v *visit) show(name string, data any) error {
	f := frame{
		Caller: v.caller, Known: v.known, Leaves: v.session, Node: v.cfg.Node, Version: v.cfg.Version, Data: data,
		Style: v.assets["/style.css"].address, Script: v.assets["/script.js"].address,
	}
	if v.known {
		for i, p := range v.menu {
			if p.audit && !v.caller.Audits || p.write && !v.caller.Writes {
				continue
			}
			here := p == v.page || i == 0 && v.page != nil && v.page.menu == "" // pages without a place of their own follow a look-up
			f.Menu = append(f.Menu, item{Path: Path + p.path, Text: p.menu, Here: here})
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
	_, _ = v.w.Write(b.Bytes()) // the browser may have gone away
	return nil
}

// revocations calls the API in the name of the person.
func (v *visit) revocations() revokdv1connect.RevocationServiceClient {
	return revokdv1connect.NewRevocationServiceClient(inside{v}, "http://node")
}

// cluster does the same for the methods about the cluster.
func (v *visit) cluster() revokdv1connect.ClusterServiceClient {
	return revokdv1connect.NewClusterServiceClient(inside{v}, "http://node")
}

// inside carries calls to the API in this process. They look as if the browser had sent them, with the token of the
// session.
type inside struct{ visit *visit }

func (i inside) Do(r *http.Request) (*http.Response, error) {
	from := i.visit.r
	r.TLS, r.RemoteAddr, r.Host, r.RequestURI = from.TLS, from.RemoteAddr, from.Host, r.URL.RequestURI()
	if credential, ok := from.Header["Authorization"]; ok {
		r.Header["Authorization"] = credential
	}
	a := answer{header: http.Header{}, status: http.StatusOK}
	i.visit.cfg.Server.ServeHTTP(&a, r)
	return a.response(r), nil
}
