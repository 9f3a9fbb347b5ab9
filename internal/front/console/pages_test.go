package console

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/server"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

var noon = time.Date(2026, 11, 2, 12, 0, 0, 0, time.UTC)

// fakeAPI is a fake cluster API that returns the responses in its fields.
type fakeAPI struct {
	revokdv1connect.UnimplementedClusterServiceHandler
	nodes            *revokdv1.NodesResponse
	members          *revokdv1.MembersResponse // nil for a standalone node
	load             []*revokdv1.LoadSample
	audit            *revokdv1.AuditResponse
	lastAuditRequest *revokdv1.AuditRequest
	emptyAuditPages  int // how many empty pages Audit returns before audit
	now              time.Time
	unreachableNode  string       // the node for which Load fails
	nodesErr         error        // if not nil, Nodes returns it
	allNodesCalls    atomic.Int32 // counts the calls of Nodes that ask for all nodes
}

func (a *fakeAPI) Nodes(
	_ context.Context, r *connect.Request[revokdv1.NodesRequest],
) (*connect.Response[revokdv1.NodesResponse], error) {
	if a.nodesErr != nil {
		return nil, a.nodesErr
	}
	if r.Msg.GetLocal() {
		return connect.NewResponse(&revokdv1.NodesResponse{Nodes: a.nodes.GetNodes()[:1]}), nil
	}
	a.allNodesCalls.Add(1)
	return connect.NewResponse(a.nodes), nil
}

func (a *fakeAPI) Members(
	context.Context, *connect.Request[revokdv1.MembersRequest],
) (*connect.Response[revokdv1.MembersResponse], error) {
	if a.members == nil {
		return nil, connect.NewError(connect.CodeFailedPrecondition,
			errors.New("the node does not belong to a cluster"))
	}
	return connect.NewResponse(a.members), nil
}

func (a *fakeAPI) Load(
	_ context.Context, r *connect.Request[revokdv1.LoadRequest],
) (*connect.Response[revokdv1.LoadResponse], error) {
	if a.unreachableNode != "" && r.Msg.GetNode() == a.unreachableNode {
		return nil, connect.NewError(connect.CodeUnavailable, errors.New("the other node does not answer"))
	}
	return connect.NewResponse(&revokdv1.LoadResponse{Node: r.Msg.GetNode(), Samples: a.load}), nil
}

func (a *fakeAPI) Audit(
	_ context.Context, r *connect.Request[revokdv1.AuditRequest],
) (*connect.Response[revokdv1.AuditResponse], error) {
	a.lastAuditRequest = r.Msg
	if a.emptyAuditPages > 0 {
		a.emptyAuditPages--
		return connect.NewResponse(&revokdv1.AuditResponse{
			Next: fmt.Sprint("part ", a.emptyAuditPages),
			Back: timestamppb.New(noon),
		}), nil
	}
	if a.audit == nil {
		return nil, connect.NewError(connect.CodePermissionDenied, errors.New("the caller's role may not do this"))
	}
	return connect.NewResponse(a.audit), nil
}

// startConsole starts a console on the fake API, and returns a function that requests a page from it: with POST if form
// is not nil, and otherwise with GET.
func (a *fakeAPI) startConsole(t *testing.T) func(path string, form url.Values) (status int, text, to string) {
	t.Helper()
	mux := http.NewServeMux()
	mux.Handle(revokdv1connect.NewClusterServiceHandler(a))
	a.now = noon
	s, err := server.New(server.Config{
		Guard: access.NewGuard(access.Config{}), Hosts: []string{"*"}, Logger: hclog.NewNullLogger(),
	})
	if err != nil {
		t.Fatal(err)
	}
	c, err := New(Config{
		Node: "n1", Version: "v1", Server: s, Secret: [32]byte{1},
		Now: func() time.Time { return a.now },
	})
	if err != nil {
		t.Fatal(err)
	}

	calls := server.Route{
		Path: "/" + revokdv1connect.ClusterServiceName, Subtree: true, Roles: access.Readers, MaxBody: 1 << 20,
		Handler: mux.ServeHTTP,
	}
	if err := s.Add(append(c.Routes(), calls)...); err != nil {
		t.Fatal(err)
	}

	return func(path string, form url.Values) (int, string, string) {
		t.Helper()
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil)
		if form != nil {
			r = httptest.NewRequestWithContext(t.Context(), http.MethodPost, path, strings.NewReader(form.Encode()))
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		}
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		if w.Code == http.StatusOK {
			checkWellFormed(t, w.Body.String())
		}
		return w.Code, w.Body.String(), w.Header().Get("Location")
	}
}

// checkWellFormed checks that elements are closed, ids are unique, and every referenced id exists.
func checkWellFormed(t *testing.T, page string) {
	t.Helper()
	d := xml.NewDecoder(strings.NewReader(page))
	d.Strict, d.AutoClose, d.Entity = false, xml.HTMLAutoClose, xml.HTMLEntity
	ids, wanted := map[string]bool{}, []string{}

	for {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatalf("parsing the page: %v, want well-formed HTML:\n%s", err, page)
		}
		e, ok := token.(xml.StartElement)
		if !ok {
			continue
		}

		for _, a := range e.Attr {
			switch a.Name.Local {
			case "id":
				if ids[a.Value] {
					t.Errorf("two elements have the id %s, want unique ids", a.Value)
				}
				ids[a.Value] = true
			case "for", "aria-labelledby", "aria-describedby":
				wanted = append(wanted, strings.Fields(a.Value)...)
			case "style":
				t.Errorf("<%s> has a style attribute, want none: the content policy forbids it", e.Name.Local)
			}
		}
	}

	for _, id := range wanted {
		if !ids[id] {
			t.Errorf("the page refers to the id %s, want an element that has it", id)
		}
	}
}

func wantInPage(t *testing.T, page string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(page, text) {
			t.Errorf("want %q in the page, got:\n%s", text, page)
		}
	}
}

// The Cluster page shows memory and evictions for the nodes that report them, and no row for the others.
func TestClusterPageShowsEviction(t *testing.T) {
	a := &fakeAPI{}
	a.nodes, a.members = threeNodes(noon)
	s := a.nodes.Nodes[0].Status // the others report nothing

	// Guarded is the node's time, from which "in 7 minutes" is computed. The 1,200 records come from threeNodes.
	s.Guarded, s.MemoryBytes = timestamppb.New(noon), 11<<20
	s.Store = &revokdv1.StoreStatus{
		FilterBytes: 300 << 10, Evicted: 4321, NextEviction: timestamppb.New(noon.Add(7 * time.Minute)),
	}

	_, page, _ := a.startConsole(t)("/console/cluster", nil)
	_, section, _ := strings.Cut(page, "Memory and eviction")
	wantInPage(t, section, "1,200", "11.0 MiB", "300.0 KiB", "4,321", "in 7 minutes")
	if rows := strings.Count(section, `scope="row"`); rows != 1 {
		t.Errorf("the table of evictions has %d rows, want 1", rows)
	}
}

// The Cluster page says what is wrong and how many nodes vote, as the cluster shrinks from three nodes to one.
func TestClusterPageDescribesHealthAndQuorum(t *testing.T) {
	a := &fakeAPI{}
	a.nodes, a.members = threeNodes(noon)
	a.nodes.Nodes[1].Status.Notes = []*revokdv1.Note{{Kind: "keys", Message: "the keys <b>cannot</b> be read"}}
	get := a.startConsole(t)

	// A healthy cluster.
	_, page, _ := get("/console/cluster", nil)
	wantInPage(t, page, "Nothing is wrong", "3 nodes vote", `"Gossip">alive`, "1,200", "300 ms", "in 300 days",
		"The keys &lt;b&gt;cannot&lt;/b&gt; be read.")

	// One node is down.
	a.nodes.Nodes[2] = &revokdv1.NodeStatus{Name: "n3", Error: "it cannot be reached"}
	a.now = a.now.Add(peerCacheTTL)
	_, page, _ = get("/console/cluster", nil)
	wantInPage(t, page, "n3 does not answer: it cannot be reached", "<code>revokd voters remove n3</code>")
	if wrong, nodes := strings.Index(page, "What is wrong"), strings.Index(page, ">Nodes<"); wrong < 0 ||
		wrong > nodes {
		t.Errorf("the problems begin at offset %d and the nodes at %d, want the problems first", wrong, nodes)
	}

	// Only two voters are left.
	a.members.Members[2].Voter = false
	_, page, _ = get("/console/cluster", nil)
	wantInPage(t, page, "Two nodes vote", "lose the quorum")

	// A standalone node.
	a.nodes.Nodes, a.members = a.nodes.GetNodes()[:1], nil
	a.now = a.now.Add(peerCacheTTL)
	_, page, _ = get("/console/cluster", nil)
	wantInPage(t, page, "This node is ready", "revokd secret new --key-file")
}

// Concurrent visitors share one query to the other nodes. A visitor without permission does not get the cached result.
func TestClusterPageCachesPeerStatus(t *testing.T) {
	a := &fakeAPI{}
	a.nodes, a.members = threeNodes(noon)
	get := a.startConsole(t)

	// In each round, 20 visitors load the page at once. Then the cache expires.
	for round := range int32(3) {
		var open sync.WaitGroup
		for range 20 {
			open.Go(func() {
				if status, page, _ := get("/console/cluster", nil); status != http.StatusOK ||
					!strings.Contains(page, ">n3") {
					t.Errorf("GET /console/cluster = %d %s, want 200 with n3", status, page)
				}
			})
		}
		open.Wait()
		if n := a.allNodesCalls.Load(); n != round+1 {
			t.Fatalf("20 pages have asked all nodes %d times, want 1", n-round)
		}
		a.now = a.now.Add(peerCacheTTL)
	}

	// Fill the cache, and then have the node refuse the caller.
	get("/console/cluster", nil)
	a.nodesErr = connect.NewError(connect.CodePermissionDenied, errors.New("the caller's role may not do this"))
	if status, page, _ := get("/console/cluster", nil); status != http.StatusForbidden || strings.Contains(page, "n3") {
		t.Errorf("GET /console/cluster without permission = %d %s, want 403 without n3", status, page)
	}
}

// The Live page of an unreachable or unknown node says so, and links to the other nodes.
func TestLivePageReportsAbsentNodeAndLinksOthers(t *testing.T) {
	a := &fakeAPI{unreachableNode: "n3"}
	_, a.members = threeNodes(noon)
	absent := a.members.GetMembers()[2]
	get := a.startConsole(t)

	// Load fails for n3. The message depends on the status that gossip reports for it.
	for _, c := range []struct {
		status, want string
		since        *timestamppb.Timestamp
	}{
		{status: "alive", want: "Node n3 does not answer.", since: timestamppb.New(noon.Add(-time.Hour))},
		{
			status: "dead",
			want: "Node n3 has been unreachable since " +
				"<time datetime=\"2026-11-02T11:55:00Z\">2 Nov 2026, 11:55:00 UTC</time>, 5 minutes ago.",
			since: timestamppb.New(noon.Add(-5 * time.Minute)),
		},
		{status: "unseen", want: "Node n3 does not answer."},
	} {
		absent.Status, absent.Since = c.status, c.since
		status, page, _ := get("/console/live?node=n3", nil)
		wantInPage(t, page, c.want, "Choose another node", `href="/console/live?node=n2"`)
		if status != http.StatusOK || strings.Contains(page, `?node=n3"`) {
			t.Errorf("Live page of the %s node n3 = %d %s, want 200 without a link to n3", c.status, status, page)
		}
	}

	// n7 is no member of the cluster.
	a.unreachableNode = "n7"
	_, page, _ := get("/console/live?node=n7", nil)
	wantInPage(t, page, "There is no node n7 in this cluster.", `href="/console/live?node=n2"`)
}

// The Live page plots a node's load samples, and states the current values and the period that they cover.
func TestLivePagePlotsLoadSamples(t *testing.T) {
	a := &fakeAPI{}
	_, a.members = threeNodes(noon)
	get := a.startConsole(t)

	// Without samples, the page says that the node has just started.
	_, page, _ := get("/console/live?node=n2", nil)
	wantInPage(t, page, "Node n2 has just started", `href="/console/live?node=n3"`)

	// An hour of 10 s samples. The later ones have 20,000 checks each, or 2,000 a second, of which 0.5 % are refused.
	for i := range 360 {
		s := &revokdv1.LoadSample{
			Until:  timestamppb.New(noon.Add(time.Duration(i-359) * 10 * time.Second)),
			Period: durationpb.New(10 * time.Second), Records: int64(i), MemoryBytes: 64 << 20,
		}
		if i > 100 {
			s.Checks, s.Refused, s.CheckP50, s.CheckP99 = 20_000, 100, durationpb.New(25*time.Microsecond),
				durationpb.New(time.Millisecond)
		}
		a.load = append(a.load, s)
	}
	_, page, _ = get("/console/live?node=n2", nil)
	wantInPage(t, page, "now <strong>2,000</strong>", "rejected: now <strong>0.5 %</strong>",
		"p99: now <strong>1 ms</strong>", "now <strong>64 MiB</strong>", "60 min ago", "revocations")
	if n := strings.Count(page, "<figure"); n != 7 {
		t.Errorf("the Live page has %d plots, want 7", n)
	}
	wantInPage(t, page, "p50: now <strong>25", "The last 60 min of node")

	// A node that has just started, and whose checks have stopped.
	a.load = a.load[:2]
	a.load[0].Checks, a.load[0].Refused = 5, 2
	_, page, _ = get("/console/live?node=n2", nil)
	wantInPage(t, page, "The last 5 min of node", "5 min ago", "rejected: none now, at most 40 %")
}

// A plot's line has a gap for NaN, and stays within the plot's area.
func TestPlotLeavesGapsForMissingValues(t *testing.T) {
	s := series{name: "a"}
	for i, v := range []float64{4, math.NaN(), 3, 1} {
		s.times, s.values = append(s.times, noon.Add(time.Duration(i-3)*100*time.Second)), append(s.values, v)
	}

	// The plot is 600 units wide for 300 s, and 120 high for the values 5 down to 0. So the points are (0, 24), (400,
	// 48) and (600, 96). After the gap, the line starts 4 units early.
	p := newPlot("x", "X", noon, formatCompact, s)
	if want := "M0.0 24.0L0.0 24.0M396.0 48.0L400.0 48.0L600.0 96.0"; p.Lines[0].Path != want || p.Top != "5" ||
		p.Lines[0].Last != "1" || p.Lines[0].Most != "4" || p.Span != "5 min" {
		t.Errorf("newPlot = %+v, want the path %s, top 5, last 1, most 4 and a span of 5 min", p, want)
	}
}

// The top of a plot is rounded up to 1, 2 or 5 times a power of ten.
func TestRoundUpPicksOneTwoOrFive(t *testing.T) {
	for in, want := range map[float64]float64{0: 1, 0.03: 0.05, 1: 1, 1.1: 2, 2000: 2000, 5001: 10_000} {
		if got := roundUp(in); got < want*0.999 || got > want*1.001 {
			t.Errorf("roundUp(%v) = %v, want %v", in, got, want)
		}
	}
}

// Numbers are shown with about three digits, and large ones with a suffix.
func TestFormatCompactAbbreviatesLargeNumbers(t *testing.T) {
	for v, want := range map[float64]string{
		0: "0", 0.125: "0.125", 12.34: "12.3", 1234: "1,234", 12_345: "12.3 k", 2.5e6: "2.5 M", 3e9: "3 G",
	} {
		if got := formatCompact(v); got != want {
			t.Errorf("formatCompact(%v) = %q, want %q", v, got, want)
		}
	}
}

// Durations are shown in a unit that suits their size.
func TestFormatDurationPicksSuitableUnit(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "0 µs", 250 * time.Microsecond: "250 µs", 2500 * time.Microsecond: "2.5 ms", 12 * time.Second: "12 s",
		5 * time.Hour: "5 h",
	} {
		if got := formatDuration(d); got != want {
			t.Errorf("formatDuration(%s) = %q, want %q", d, got, want)
		}
	}
}

// The History page says of each entry only what the entry shows.
func TestHistoryPageWordsRareEntries(t *testing.T) {
	for members, want := range map[string]string{
		`"event":"cluster","method":"backup","change":"backup","outcome":"done"`:        "Made a backup",
		`"event":"cluster","method":"Forget","change":"forget","name":"n2"`:             "cluster: Forget n2",
		`"event":"cluster","method":"GossipKeys","outcome":"refused"`:                   "Tried to manage the cluster",
		`"event":"receipt","count":2,"outcome":"unconfirmed","error":"ack"`:             "Ended a list of 2",
		`"event":"write","outcome":"unconfirmed","error":"ack"`:                         "by enough nodes</td>",
		`"event":"access","method":"Logout","outcome":"refused"`:                        "Tried to log somebody out",
		`"event":"access","who":"revokd://cluster-secret/admin/ann"`:                    "<td>ann</td>",
		`"event":"access","count":7,"outcome":"refused"`:                                "7 more requests that were",
		`"event":"write","claims":["sub"],"outcome":"failed","error":"disk"`:            "may be in force",
		`"event":"write","claims":["sub"],"rule":"issued_before","outcome":"withdrawn"`: "without iat for a user",
		`"event":"write","target":"subject","outcome":"refused","error":"lockout"`:      `class="bad">refused`,
	} {
		line := &revokdv1.AuditLine{Node: "n1", Time: timestamppb.New(noon), Line: "{" + members + "}"}
		a := &fakeAPI{audit: &revokdv1.AuditResponse{Lines: []*revokdv1.AuditLine{line}}}
		_, page, _ := a.startConsole(t)("/console/history", nil)
		wantInPage(t, page, want)
	}
}

// The History page puts audit entries into words, and passes a valid search on to the API. It refuses invalid searches,
// skips empty result pages, and is closed to people who may not read the log.
func TestHistoryPageShowsAndSearchesAuditLog(t *testing.T) {
	line := func(members string) *revokdv1.AuditLine {
		return &revokdv1.AuditLine{Node: "n2", Time: timestamppb.New(noon), Line: `{"n":1,` + members + `,"hash":"00"}`}
	}
	a := &fakeAPI{audit: &revokdv1.AuditResponse{
		Next: "later", Silent: []*revokdv1.NodeStatus{{Name: "n3", Error: "it cannot be reached"}},
		Lines: []*revokdv1.AuditLine{
			line(`"event":"write","who":"token:login/3f","comment":"<script>alert(1)</script>","claims":["iss","sub"],"rule":"issued_before","outcome":"revoked"`),
			line(`"event":"write","target":"match","rule":"block","claims":["sub"],"expires":"2026-12-01T00:00:00Z","outcome":"revoked"`),
			line(`"event":"rehearsal","target":"subject","rule":"issued_before","outcome":"revoked"`),
			line(`"event":"write","target":"match","claims":["iss"],"rule":"issued_before","outcome":"refused","error":"confirm"`),
			line(`"event":"cluster","method":"ChangeVoters","change":"accept_loss","name":"n3","outcome":"done"`),
			line(`"event":"lost","count":1200`),
			{Node: "n1", Time: timestamppb.New(noon), Line: "{"},
		},
	}}

	// Each kind of entry is put into words.
	get := a.startConsole(t)
	_, page, _ := get("/console/history", nil)
	wantInPage(t, page, "Logged out a user", "Blocked a user until <time", "1 Dec 2026, 00:00:00 UTC",
		"Asked what it would do to log the user of a token out on all", "Tried to log out all tokens of an issuer",
		"a second confirmation was asked for",
		"ChangeVoters accept loss n3", "1,200 lines could not be written", "cannot be read", "&lt;script&gt;alert(1)&lt;/script&gt;", "What n3 has recorded is missing here", "Type the whole id", "Search on")
	if strings.Contains(page, "<script>alert") {
		t.Error("the page has a comment's <script> tag, want it escaped")
	}
	if _, asked, _ := strings.Cut(page, "Asked what it would do"); !strings.Contains(strings.Split(asked, "</tr>")[0], "nothing was changed") {
		t.Errorf("the row of a dry run is %.300s, want it to say that nothing was changed", asked)
	}

	// A search is encrypted in the URL, and carries over to the next page.
	_, _, to := get("/console/history",
		url.Values{
			"kind": {"user"}, "name": {" alice "}, "from": {"2026-11-01T08:30"}, "until": {"2026-11-02"},
			"caller": {"login"}, "outcome": {"failed"},
		})
	if !strings.HasPrefix(to, "/console/history?q=") || strings.Contains(to, "alice") {
		t.Fatalf("the search redirects to %q, want /console/history?q= without the user id", to)
	}
	to, _ = strings.CutSuffix(to, "#found")
	_, page, _ = get(to, nil)
	m := a.lastAuditRequest
	if m.GetWho().GetUser() != "alice" || m.GetCaller() != "login" ||
		fmt.Sprint(m.GetOutcomes()) != "[failed unconfirmed]" || m.GetFrom().AsTime().Hour() != 8 ||
		m.GetUntil() == nil || m.GetBefore() != "" {
		t.Errorf("the search calls Audit(%v), want the form's values and no cursor", m)
	}
	wantInPage(t, page, `value="alice"`, `value="2026-11-01T08:30"`, "Show everything")
	_, older, _ := strings.Cut(page, `<a class="button" href="/console/history?q=`)
	older, _, _ = strings.Cut(older, "#found")
	get("/console/history?q="+older, nil)
	if a.lastAuditRequest.GetBefore() != "later" || a.lastAuditRequest.GetWho().GetUser() != "alice" {
		t.Errorf("the next page calls Audit(%v), want the user alice and the cursor \"later\"", a.lastAuditRequest)
	}

	// A damaged URL, a pasted token and an overlong value are refused.
	for name, c := range map[string]struct {
		path string
		form url.Values
	}{
		"another address": {"/console/history?q=abc", nil},
		"a token": {
			"/console/history",
			url.Values{"kind": {"user"}, "name": {"eyJhbGciOiJub25lIn0.eyJzdWIiOiJhIn0.c2ln"}},
		},
		"the token of a caller": {
			"/console/history",
			url.Values{"caller": {"eyJhbGciOiJub25lIn0.eyJzdWIiOiJhIn0.c2ln"}},
		},
		"a long text": {"/console/history", url.Values{"caller": {strings.Repeat("a", 20_000)}}},
	} {
		if status, page, _ := get(c.path, c.form); status != http.StatusBadRequest {
			t.Errorf("search with %s = %d %s, want 400", name, status, page)
		}
	}

	// A dry run does not count as done.
	_, _, to = get("/console/history", url.Values{"outcome": {"done"}})
	to, _ = strings.CutSuffix(to, "#found")
	_, page, _ = get(to, nil)
	if strings.Contains(page, "Asked what it would do") {
		t.Error("a search for the outcome \"done\" lists a dry run, want it left out")
	}
	wantInPage(t, page, "Blocked a user")

	// A refused form keeps what was typed, and shows which field is wrong.
	for _, c := range []struct{ field, text, says string }{
		{"from", "yesterday", "From: a time looks like 2026-12-31 23:59"},
		{"until", "2026-13-01T00:00", "Until: a time looks like 2026-12-31 23:59"},
		{"until", "2026-11-01T08:30", "must be later"},
		{"name", "undefined", "This is no id of a client"},
	} {
		form := url.Values{
			"from": {"2026-11-01T08:30"}, "until": {"2026-11-02T08:30"}, "caller": {"login"}, "outcome": {"failed"},
			"kind": {"client"}, "name": {"shop"},
		}
		form.Set(c.field, c.text)
		status, page, _ := get("/console/history", form)
		if status != http.StatusBadRequest {
			t.Errorf("search with %s=%q = %d, want 400", c.field, c.text, status)
		}
		wantInPage(t, page, c.says, `value="failed" selected`, `value="client" selected`)
		for _, name := range []string{"from", "until", "caller", "name"} {
			_, field, _ := strings.Cut(page, `<input id="`+name+`"`)
			field, _, _ = strings.Cut(field, ">")
			if !strings.Contains(field, `value="`+form.Get(name)+`"`) ||
				strings.Contains(field, "aria-invalid") != (name == c.field) {
				t.Errorf("with %s=%q, the input %s has%s; want its value kept, and invalid: %t",
					c.field, c.text, name, field, name == c.field)
			}
		}
	}

	// Empty result pages are skipped. Their cursors count down from "part 2" to "part 0".
	a.emptyAuditPages = 3
	_, page, _ = get("/console/history", nil)
	wantInPage(t, page, "Logged out a user")
	if a.lastAuditRequest.GetBefore() != "part 0" {
		t.Errorf("the last call is Audit(%v), want the cursor \"part 0\"", a.lastAuditRequest)
	}

	// An empty log, and an empty search.
	a.audit = &revokdv1.AuditResponse{}
	_, page, _ = get("/console/history", nil)
	wantInPage(t, page, "Nobody has changed anything yet")
	_, _, to = get("/console/history", url.Values{"name": {""}, "kind": {"user"}})
	if to != "/console/history#found" {
		t.Errorf("an empty search redirects to %q, want /console/history#found", to)
	}

	// The API refuses a person who may not read the audit log.
	a.audit = nil
	if status, page, _ := get("/console/history", nil); status != http.StatusForbidden ||
		!strings.Contains(page, "role") {
		t.Errorf("GET /console/history as a reader = %d %s, want 403 that mentions the role", status, page)
	}
}
