// Package console serves the web console under [Path], where people see why a user is logged out, log users out, and
// check the health of the cluster.
//
// It is an in-process client of the API. Each call carries the credential of the person who is signed in, so the API
// authorizes it, asks for confirmations and writes the audit log. This package only renders responses and manages
// sessions. Its only state is the other nodes' status and its recent receipts: a session is an encrypted cookie, which
// every node of the cluster can read. Signing out revokes it. A [Console] is safe for concurrent use; the zero value is
// not usable.
//
// # Files
//
//   - console.go, request.go, session.go, errors.go, templates.go: routing, sign-in, error messages and rendering.
//   - lookup.go, found.go, questions.go, rule.go, subjects.go: looking up a token or an id.
//   - actions.go, act.go, execute.go: the writes that a page offers, their preview, and their execution.
//   - undo.go, receipt.go, resubmit.go: undoing a write, its receipt, and a form that is sent twice.
//   - rights.go: which data, buttons and advice a person gets.
//   - blocks.go, followers.go, cluster.go, symptoms.go, live.go, plot.go, history.go, audit.go: the other pages.
//   - service.go: calls to the service, for data that the API does not have.
//
// # To add a page
//
//  1. Add a file in pages/, such as pages/live.html, that defines the templates "title" and "main". Both get the data
//     of the page, and can call [Console.templateFuncs].
//  2. Add a method of [request] that collects the data and ends with v.show("live", data). An error that it returns is
//     shown to the person. v.revocationAPI and v.clusterAPI call the API, and v.form has the fields of a POST. A page
//     with a form embeds a [formError] in its data, beside the submitted values. It includes the template "problem",
//     and calls Mark for each field.
//  3. Add a row to [Console.pageTable]. A row with a menu text appears in the navigation.
//
// The Content-Security-Policy forbids inline scripts and style attributes: styles belong in style.css, and the size of
// a bar in the attributes of an SVG. An element with an id and data-refresh="5" is reloaded every 5 seconds, from the
// page's URL or from the one in data-from. A page must also work without JavaScript.
package console

import (
	"crypto/cipher"
	"crypto/sha256"
	"html/template"
	"net/http"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
)

// Path is the URL path of the console's home page.
const Path = "/console"

// Config configures a [Console]. All fields are required.
type Config struct {
	Node, Version string
	Server        *server.Server // serves the console's in-process API calls like those from the network
	Checker       *service.Checker
	Writer        *service.Writer
	Secret        [32]byte // encrypts session cookies; the same on all nodes of the cluster
	Now           func() time.Time
}

// Caller is the person who is signed in. Name and Role are empty if the node requires no credentials.
type Caller struct {
	Name, Role string
	Writes     bool // may revoke
	Audits     bool // may read the audit log
	// Admin is true for an administrator, who may undo every rule on the Blocks page.
	Admin bool
}

// Console serves the pages of the web console. It is safe for concurrent use.
type Console struct {
	cfg        Config
	aead       cipher.AEAD // encrypts cookies, hidden form fields and search URLs
	cookieName string      // name of the session cookie
	pages      map[string]*page
	menu       []*page
	templates  map[string]*template.Template
	assets     map[string]asset
	peers      peerCache
	// peersWithReplicas is like peers, but includes the client replicas of each node. Those lists can be long, so only
	// the Replicas page fetches them.
	peersWithReplicas peerCache
	submissions       submissions
}

// page describes a URL of the console and its handlers. [Console.pageTable] lists all pages.
type page struct {
	path     string // URL path, relative to Path
	menuText string // text in the navigation; empty for a page that is not listed
	// If needsAuditRight or needsBlockRight is set, the navigation lists the page only for people who may read the
	// audit log, or who may make or lift blocks, respectively.
	needsAuditRight, needsBlockRight bool
	// wholeNode marks a page about all users of a node, which a person with grants does not get.
	wholeNode bool
	// allowedWhileStale marks a page that is shown even if the node is out of date, and so cannot know whether the
	// visitor has signed out on another node. Only pages without data about users have it.
	allowedWhileStale bool
	get               func(*request) error
	post              func(*request) error
}

// pageTable returns all pages, in the order of the navigation.
func (c *Console) pageTable() []*page {
	return []*page{
		{path: "/", menuText: "Look up", get: (*request).serveLookupForm, post: (*request).serveLookupResult},
		{path: blocksPath, menuText: "Blocks", needsBlockRight: true, get: (*request).serveBlocks},
		{path: "/cluster", menuText: "Cluster", allowedWhileStale: true, get: (*request).serveCluster},
		{
			path: "/followers", menuText: "Replicas", wholeNode: true, allowedWhileStale: true,
			get: (*request).serveFollowers,
		},
		{path: "/live", menuText: "Live", wholeNode: true, allowedWhileStale: true, get: (*request).serveLive},
		{
			path: historyPath, menuText: "History", needsAuditRight: true, get: (*request).serveHistory,
			post: (*request).serveHistorySearch,
		},
		{path: "/act", get: (*request).redirectHome, post: (*request).serveAction},
		{path: "/receipt", allowedWhileStale: true, get: (*request).serveReceipt},
		{path: signInPath, get: (*request).redirectHome, post: (*request).signIn},
		{path: signOutPath, allowedWhileStale: true, get: (*request).redirectHome, post: (*request).signOut},
	}
}

// New returns a Console. It starts no goroutine. An error means that a template in this package is wrong.
func New(cfg Config) (*Console, error) {
	c := &Console{cfg: cfg, cookieName: cookieName(cfg.Secret), pages: map[string]*page{}}
	c.submissions.byForm = map[[sha256.Size]byte]*submission{}
	var err error
	if c.aead, err = newAEAD(cfg.Secret); err != nil {
		return nil, err
	}

	for _, p := range c.pageTable() {
		c.pages[p.path] = p
		if p.menuText != "" {
			c.menu = append(c.menu, p)
		}
	}
	return c, c.loadTemplatesAndAssets()
}

// Routes implements [server.Front].
func (c *Console) Routes() []server.Route {
	return []server.Route{{Path: Path, Subtree: true, Open: server.SignIn, MaxBody: maxFormBytes, Handler: c.serve}}
}

// contentSecurityPolicy is the Content-Security-Policy: all resources come from the node, and inline scripts and styles
// are forbidden.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; " +
	"connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// serve answers a request for a page or a static file. The server has already refused cross-site requests and foreign
// Host names.
func (c *Console) serve(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentSecurityPolicy)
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

	v := &request{Console: c, w: w, r: r, page: c.pages[path]}
	v.dispatch()
}
