// Package console serves the pages under [Path], on which people see why somebody is logged out, log somebody out, and
// see how the cluster is.
//
// It is a client of the API that runs in the same process. Each call carries the credential of the person who is signed
// in, so the API decides who may do what, asks for confirmations, and writes the audit. The package knows how to show
// answers, and how to stay signed in. It keeps nothing but the last answers of the other nodes: a session is a sealed
// cookie, which every node of the cluster can open. Signing out revokes it. Any number of goroutines may use a
// [Console]; the zero value is not usable.
//
// # To add a page
//
//  1. A file in pages/, such as pages/live.html, that defines the templates "title" and "main". Both get the data of the page. The functions of [Console.functions]
//     are there.
//  2. A method of [visit] that collects the data and ends with v.show("live", data). An error that it returns is shown in words. v.revocations and v.cluster
//     call the API, and v.form has the fields of a POST.
//     A page with a form has a [refusal] in its data, beside everything that was typed. It shows the template "problem", and each field has its Mark.
//  3. A row in [Console.table]. A row with a menu text is in the navigation.
//
// Data that the API does not have comes from the service; see service.go.
//
// The content policy allows no inline scripts and no style attributes: looks belong into style.css, and the size of a
// bar into the attributes of an SVG. An element with an id and data-refresh="5" is fetched again every 5 seconds, from
// the address of the page or from that in data-from. A page must read without that.
package console

import (
	"crypto/cipher"
	"html/template"
	"net/http"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
)

// Path is the address of the first page.
const Path = "/console"

// Config of a [Console]. All fields are required.
type Config struct {
	Node, Version string
	Server        *server.Server // answers the calls of the API as it answers those from the network
	Checker       *service.Checker
	Writer        *service.Writer
	Secret        [32]byte // seals sessions; the same on all nodes of the cluster
	Now           func() time.Time
}

// Caller is a person who is signed in. Name and Role are empty if callers need no credential.
type Caller struct {
	Name, Role string
	Writes     bool // may revoke
	Audits     bool // may read the audit
	Admin      bool // may withdraw, and lift what has no name
}

// Console answers requests for pages. See the package comment.
type Console struct {
	cfg       Config
	seal      cipher.AEAD
	cookie    string // name of the cookie
	pages     map[string]*page
	menu      []*page
	templates map[string]*template.Template
	assets    map[string]asset
	others    others
	followed  others // the same with the lists of followers, which can be long
}

// page is a row of the table of pages.
type page struct {
	path string // below Path
	menu string // text in the navigation; empty: not there
	// audit, write: only those who may read the audit, or may write, find it in the navigation.
	audit, write bool
	// outage: the page says nothing about users. A node shows it also while it cannot tell who has signed out.
	outage bool
	get    func(*visit) error
	post   func(*visit) error
}

// table returns all pages. Those of the navigation are in its order.
func (c *Console) table() []*page {
	return []*page{
		{path: "/", menu: "Look up", get: (*visit).lookup, post: (*visit).found},
		{path: blocksPath, menu: "Blocks", write: true, get: (*visit).blocks},
		{path: "/cluster", menu: "Cluster", outage: true, get: (*visit).nodes},
		{path: "/followers", menu: "Followers", outage: true, get: (*visit).followers},
		{path: "/live", menu: "Live", outage: true, get: (*visit).live},
		{path: historyPath, menu: "History", audit: true, get: (*visit).history, post: (*visit).search},
		{path: "/act", get: (*visit).home, post: (*visit).act},
		{path: "/receipt", outage: true, get: (*visit).receipt},
		{path: signInPath, get: (*visit).home, post: (*visit).signIn},
		{path: signOutPath, outage: true, get: (*visit).home, post: (*visit).signOut},
	}
}

// New returns a Console. It starts no goroutine. An error means that a template in this package is wrong.
func New(cfg Config) (*Console, error) {
	c := &Console{cfg: cfg, cookie: cookieName(cfg.Secret), pages: map[string]*page{}}
	var err error
	if c.seal, err = newSeal(cfg.Secret); err != nil {
		return nil, err
	}
	for _, p := range c.table() {
		c.pages[p.path] = p
		if p.menu != "" {
			c.menu = append(c.menu, p)
		}
	}
	return c, c.readFiles()
}

// Routes implements [server.Front].
func (c *Console) Routes() []server.Route {
	return []server.Route{{Path: Path, Subtree: true, Open: server.SignIn, Handler: c.serve}}
}

// policy is the content policy. All files come from the node, and nothing in a page is a script or a style.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// serve answers a request for a page. The server has refused cross-site requests and foreign hosts.
func (c *Console) serve(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	path := strings.TrimPrefix(r.URL.Path, Path)
	if a, ok := c.assets[path]; ok {
		a.serve(w, r)
		return
	}
	if path == "" {
		http.Redirect(w, r, Path+"/", http.StatusSeeOther)
		return
	}
	v := &visit{Console: c, w: w, r: r, page: c.pages[path]}
	v.answer()
}
