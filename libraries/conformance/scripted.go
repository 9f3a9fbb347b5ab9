package main

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	scriptedBearer = "rvk_bearer_token_of/the+scripts"
	scriptedAfter  = "text-of-the-write"          // the consistency token of a successful write
	unconfirmed    = "text-of-the-failed-attempt" // that of a write which no quorum has confirmed
	scriptedTime   = 1_000_000                    // a node's clock in milliseconds, until the script moves it
	lastSlot       = 1<<18 - 1
)

// stage holds the fake nodes of one script, and records the calls that they receive.
type stage struct {
	mu         sync.Mutex // guards the mutable fields of the stage and of its nodes
	nodes      []*scriptedNode
	asked      *scriptedNode // the node that got the latest call with tokens
	calls      int           // number of calls of /v1/sync, and of those that a single node has refused
	questions  int           // number of calls with tokens
	writes     int           // number of writes
	deadline   int           // the latest write's Revokd-Deadline, in milliseconds after its node's time
	late       int           // number of writes that were refused as late
	passed     int           // milliseconds by which the script has moved the clocks
	sent       string        // the body of the latest call with tokens, or of the latest write
	violations []string      // the library's protocol violations
	hold       *held         // if set, holds back the response to the next call with tokens
	moved      chan struct{} // closed and replaced by every change
	over       chan struct{} // closed when the script has ended

	leases   map[string]*lease // by id. The nodes share them, as real ones pass a release on.
	names    map[string]bool   // the values of Revokd-Name in polls with Revokd-Lease
	hadLease []bool            // whether each of them has had Revokd-Had-Lease
	polled   time.Time         // when the latest of those polls was answered
	prompt   int               // number of those that have followed such an answer at once
}

// held is a response that is computed at once but sent only when the script releases it.
type held struct{ made, release chan struct{} }

// scriptedNode is a fake node that serves /v1/sync. Like a real node it keeps a log of changed slots, the buckets by
// which a library invalidates cached verdicts. A script sets its verdicts and faults.
type scriptedNode struct {
	*stage
	server   *httptest.Server
	run      string            // the id of the log, which changes at a restart
	first    int               // log position of ring[0]
	ring     []int             // the changed slots, oldest first
	verdicts map[string]string // by the name of the token; the default is active
	settings map[string]int    // see the step "set" in scripts.txt
	fault    string            // how responses are damaged (see respond), or empty
	limit    string            // why its leases are short or withheld, or empty
	visited  bool              // it has got a call of /v1/sync

	holder    *lease // that of the latest poll which has confirmed changes of this run
	confirmed int    // the position of that poll
}

func newStage(nodes int) *stage {
	s := &stage{
		moved: make(chan struct{}), over: make(chan struct{}), leases: map[string]*lease{}, names: map[string]bool{},
	}
	for i := range nodes {
		n := &scriptedNode{
			stage: s, run: fmt.Sprint("a", i), first: 1000, verdicts: map[string]string{},
			settings: map[string]int{
				"fresh_ms": 30000, "keep_ms": 300000, "holds": 1, "lease_ms": 2500, "quorum_ms": 2500,
			},
		}
		n.server = httptest.NewServer(n)
		s.nodes = append(s.nodes, n)
	}
	return s
}

// url returns the REVOKD_URL for all nodes. Its password is scriptedBearer, which the library must percent-decode.
func (s *stage) url() string {
	var addresses []string
	for _, n := range s.nodes {
		addresses = append(addresses, n.server.Listener.Addr().String())
	}
	return "http://scripts:rvk_bearer_token_of%2Fthe%2Bscripts@" + strings.Join(addresses, ",")
}

func (s *stage) close() {
	close(s.over)
	for _, n := range s.nodes {
		n.server.CloseClientConnections()
		n.server.Close()
	}
}

// change runs fn under the lock, and wakes the long polls.
func (s *stage) change(fn func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn()
	close(s.moved)
	s.moved = make(chan struct{})
}

// seen returns s.calls and s.sent under the lock.
func (s *stage) seen() (calls int, sent string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.calls, s.sent
}

// claimsOf returns the claims of a script's token. Tokens differ only in a claim in the middle, so a library whose
// cache key is the jti, the user or the end of the JWT mixes them up. A name such as A+9000 adds 9000 bytes of padding.
func claimsOf(name string) object {
	name, size, _ := strings.Cut(name, "+")
	padding, _ := strconv.Atoi(size)
	return object{"jti": "j", "name": name, "padding": strings.Repeat("x", 48+padding), "sub": "ann"}
}

// tokenOf returns a JWT with claimsOf(name) and a dummy signature.
func tokenOf(name string) string {
	part := base64.RawURLEncoding.EncodeToString
	return part([]byte(`{"alg":"HS256"}`)) + "." + part(encode(claimsOf(name))) + "." + part(make([]byte, 32))
}

// slotsOf returns a token's three slots, which depend only on the first letter of its name. Those of A include
// lastSlot.
func slotsOf(name string) []int {
	n := int(name[0] - 'A')
	return []int{1 + n, 70000 + n, lastSlot - n}
}

// syncCall is the request body of /v1/sync.
type syncCall struct {
	Run      string
	Position int
	WaitMS   int `json:"wait_ms"`
	After    []string
	Tokens   []struct {
		Signed, Payload string
		KeyID           string `json:"key_id"`
	}
}

// ServeHTTP answers /v1/sync, and treats any other path as a write.
func (n *scriptedNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}

	// Record violations of the protocol, which fail the script at its end.
	n.mu.Lock()
	if r.Method != http.MethodPost || r.Header.Get("Authorization") != "Bearer "+scriptedBearer ||
		!strings.HasPrefix(r.Header.Get("Content-Type"), "application/json") {
		n.violations = append(n.violations, "a call is no POST of JSON with the bearer token of the URL")
	}
	demands, alone := r.Header.Get("Revokd-Cluster") == "1", n.settings["alone"]
	if alone == 0 && demands != (len(n.nodes) > 1) {
		n.violations = append(n.violations, "Revokd-Cluster belongs in all calls with several addresses, and no others")
	}

	if l := n.leaseOf(r, "Revokd-Release"); l != nil {
		l.released = true
	}

	// A single node refuses a call that demands a cluster.
	if alone != 0 && demands {
		n.calls++
		n.mu.Unlock()
		w.Header().Set("Revokd-Alone", strconv.Itoa(alone))
		http.Error(w, fmt.Sprint("words-of-single-node-", alone), http.StatusMisdirectedRequest)
		return
	}
	if n.refusesAsLate(w, r) {
		n.mu.Unlock()
		return
	}

	var answer object
	var hold *held
	var delay time.Duration
	if r.URL.Path == "/v1/sync" {
		answer, hold = n.sync(r, body)
		delay = time.Duration(n.settings["sync_ms"]) * time.Millisecond
	} else {
		n.sent = r.URL.Path + " " + string(body)
		n.writes++
		delay = time.Duration(n.settings["write_ms"]) * time.Millisecond
		if n.settings["keeps_writes"] == 1 {
			n.settings["holds"] = 1
		}
		w.Header().Set("Revokd-After", scriptedAfter)
		answer = object{
			"outcome": "OUTCOME_REVOKED", "receipt": object{"after": scriptedAfter},
			"notes": []object{{"kind": "needs_iat", "message": "words-of-the-note"}},
		}
		if strings.HasSuffix(r.URL.Path, "/Rotate") {
			answer = object{"outcome": "ROTATION_ROTATED", "next": object{"sid": "s", "gen": 1, "auth_time": 1}}
		}
	}

	// Choose the fault for this response.
	fault, once := strings.CutSuffix(n.fault, "-once")
	if once {
		n.fault = ""
	}
	answers, _ := answer["answers"].([]object)
	if r.URL.Path != "/v1/sync" && n.settings["refuses_writes"] == 1 ||
		len(answers) > 0 && n.settings["refuses_tokens"] == 1 {
		fault = "400"
	}
	n.holdBack(r, len(answers))
	n.mu.Unlock()

	// Wait without the lock, so that the script and other calls can go on.
	time.Sleep(delay)
	if hold != nil {
		close(hold.made)
		select {
		case <-hold.release:
		case <-n.over:
		}
	}
	if fault == "silent" {
		<-n.over
	}
	respond(w, fault, answer)
}

// refusesAsLate refuses a request whose deadline has passed, tells the library the node's time, and returns true. For a
// request that is in time it records how much time was left. The caller holds n.mu.
func (n *scriptedNode) refusesAsLate(w http.ResponseWriter, r *http.Request) bool {
	deadline, err := strconv.Atoi(r.Header.Get("Revokd-Deadline"))
	if err != nil || n.settings["tells_time"] == 0 {
		return false
	}
	if deadline > n.now()+n.settings["slow_ms"] {
		n.deadline = deadline - n.now()
		return false
	}

	n.late++
	w.Header().Set("Revokd-Time", strconv.Itoa(n.now()))
	http.Error(w, "the write is late", http.StatusGatewayTimeout)
	return true
}

func (n *scriptedNode) now() int { return scriptedTime + n.passed + n.settings["ahead_ms"] }

// hasQuorum reports whether the node's answers lack no_quorum. The caller holds n.mu.
func (n *scriptedNode) hasQuorum() bool { return n.settings["no_quorum"]+n.settings["behind"] == 0 }

// sync answers a call of /v1/sync. The caller holds n.mu, which sync releases during a long poll.
func (n *scriptedNode) sync(r *http.Request, body []byte) (answer object, hold *held) {
	var call syncCall
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&call); err != nil || len(call.Tokens) > 100 {
		n.violations = append(n.violations, fmt.Sprintf("a call with %d tokens: error %v", len(call.Tokens), err))
	}

	n.calls++
	n.visited = true
	if len(call.Tokens) > 0 {
		n.questions++
		n.asked, n.sent = n, string(body)
		hold, n.hold = n.hold, nil
	}

	// A long poll waits while the library is up to date and the node has no fault.
	leaseMS, longest := n.grant(r, call)
	limit := n.limit
	timeout := time.After(longest)
	wait := longest > 0 && len(call.Tokens)+len(call.After) == 0
	for wait && n.fault == "" && call.Run == n.run && call.Position == n.first+len(n.ring) {
		moved := n.moved
		n.mu.Unlock()
		select {
		case <-moved:
		case <-timeout:
			wait = false
		case <-r.Context().Done():
			wait = false
		}
		n.mu.Lock()
	}

	// If the library's position is not in the log, report slot 0, which invalidates all verdicts.
	changed := []int{0}
	if from := call.Position - n.first; call.Run == n.run && from >= 0 && from <= len(n.ring) {
		changed = append([]int{}, n.ring[from:]...)
	}

	holds := len(call.After) == 0 || n.settings["holds"] == 1
	answers := []object{}
	for _, t := range call.Tokens {
		answers = append(answers, n.judge(n.nameIn(t.Signed, t.Payload)+t.KeyID, holds))
	}

	// The unknown feature and the member "later" stand for additions of a later release, which a library must ignore.
	answer = object{
		"run": n.run, "position": n.first + len(n.ring), "changed": changed, "fresh_ms": n.settings["fresh_ms"],
		"holds": holds, "pause_ms": n.settings["pause_ms"], "features": []string{"of-a-later-version"}, "answers": answers,
		"later": object{"list": []any{1.5e-7, nil, true, "}\"\\ ë\u2028"}},
	}
	for _, name := range []string{"lagging", "cluster", "behind"} {
		if n.settings[name] == 1 {
			answer[name] = true
		}
	}
	if !n.hasQuorum() {
		answer["no_quorum"] = true
	}
	if l := n.leaseOf(r, "Revokd-Lease"); l != nil {
		n.polled = time.Now()
		if n.settings["recall"] == 1 && l.run == n.run {
			answer["recall"] = true
		} else if call.Run == n.run && n.hasQuorum() {
			if leaseMS > 0 {
				answer["lease_ms"] = leaseMS
			}
			if limit != "" {
				answer["limit"], answer["quorum_ms"] = limit, n.settings["quorum_ms"]
			}
		} else if call.Run == n.run && limit != "" {
			answer["limit"] = limit
		}
	}
	if n.settings["tells_time"] == 1 {
		answer["time_ms"] = n.now()
	}
	return answer, hold
}

// nameIn returns the script's name for a token that was sent as HEADER.PAYLOAD or as claims. The caller holds n.mu.
func (n *scriptedNode) nameIn(signed, payload string) string {
	if parts := strings.Split(signed, "."); len(parts) == 2 {
		decoded, _ := base64.RawURLEncoding.DecodeString(parts[1]) // bad base64 is recorded as a violation below
		payload = string(decoded)
	}

	var claims struct{ Name string }
	if json.Unmarshal([]byte(payload), &claims) != nil || claims.Name == "" {
		n.violations = append(n.violations,
			"a question has neither HEADER.PAYLOAD without the signature, nor the claims")
		return "Z"
	}
	return claims.Name
}

// judge returns the answer for the named token. holds says whether the node has the writes that the call waits for.
// The caller holds n.mu.
func (n *scriptedNode) judge(name string, holds bool) object {
	verdict, cause, _ := strings.Cut(cmp.Or(n.verdicts[name], "active"), ":")
	switch {
	case !holds:
		verdict, cause = "unknown", "after"
	case n.settings["behind"] == 1 && verdict == "active":
		verdict, cause = "unknown", "unanswered"
	case n.settings["fresh_ms"] == 0 && verdict == "active":
		verdict, cause = "unknown", "stale"
	}

	switch verdict {
	case "unknown":
		return object{"verdict": verdict, "cause": cause, "hint": "words-of-the-hint", "keep_ms": 0, "slots": []int{}}
	case "expired":
		return object{"verdict": verdict, "keep_ms": 0, "slots": []int{}}
	}
	slots := slotsOf(name)
	if extra := n.settings["slot"]; extra != 0 {
		slots = append(slots, extra)
	}
	return object{"verdict": verdict, "keep_ms": n.settings["keep_ms"], "slots": slots, "later": []int{1}}
}

// codes maps the HTTP statuses that are sent with a JSON body to their error codes. Other statuses get a plain text
// body.
var codes = map[int]string{
	400: "invalid_argument", 401: "unauthenticated", 429: "resource_exhausted", 503: "unavailable",
}

// respond sends a response, damaged or replaced as the named fault requires.
func respond(w http.ResponseWriter, fault string, answer object) {
	w.Header().Set("Content-Type", "application/json")
	if missing, ok := strings.CutPrefix(fault, "without-"); ok {
		delete(answer, missing)
	}
	if fault == "other_run" {
		answer["run"], answer["changed"] = "other", []int{0}
		delete(answer, "lease_ms")
	}
	body := encode(answer)

	status, _ := strconv.Atoi(fault)
	switch {
	case codes[status] != "":
		w.Header().Del("Revokd-After")
		w.WriteHeader(status)
		body = encode(object{"code": codes[status], "message": "words-of-the-refusal"})
	case status != 0:
		http.Error(w, "words-of-the-text", status)
		return
	case fault == "ack": // stored on this node, and not confirmed by a quorum
		w.Header().Set("Revokd-After", unconfirmed)
		w.WriteHeader(http.StatusGatewayTimeout)
		body = encode(object{
			"code": "deadline_exceeded", "message": "words-of-the-refusal",
			"details": []object{{"debug": object{"kind": "ack"}}},
		})
	case fault == "cut", fault == "silent":
		panic(http.ErrAbortHandler)
	case fault == "short": // complete JSON, but shorter than Content-Length
		w.Header().Set("Content-Length", strconv.Itoa(len(body)+1))
		_, _ = w.Write(body)
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	case fault == "half":
		body = body[:len(body)/2]
	case fault == "null":
		body = []byte("null")
	case fault == "twice":
		answers, _ := answer["answers"].([]object)
		answer["answers"] = append(answers, answers...)
		body = encode(answer)
	case fault == "chunks":
		for ; len(body) > 7; body = body[7:] {
			_, _ = w.Write(body[:7])
			_ = http.NewResponseController(w).Flush()
		}
	case fault == "close":
		w.Header().Set("Connection", "close")
	}

	_, _ = w.Write(body) // the library may have gone
}
