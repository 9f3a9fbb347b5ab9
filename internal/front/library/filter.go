package library

import (
	"net/url"
	"strconv"
	"time"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/tagfilter"
)

// headerFilter has the requests of a library with a filter.
const headerFilter = "Revokd-Filter"

// The most changes whose listings one answer has, at about 22 bytes each. An answer that times out on a slow link would
// be asked for again and again. A check waits for its answer, so it leaves a burst to the follower.
const (
	maxAddedPerPoll  = 1024
	maxAddedPerCheck = 128
)

// maxCleared is more tokens than a process checks between two polls.
const maxCleared = 1 << 24

var errMalformedFilter = refusal.Bad(headerFilter, "malformed", "", "a URL query whose values are natural numbers")

// filterRequest is the decoded header. A field is nil if its parameter is missing.
type filterRequest struct {
	refusal  string  // why the caller may not have the filter, if so
	position *uint64 // that of the caller's filter
	offset   *uint64 // where the wanted page begins
	id       *uint64 // the filter that is being loaded
	calls    *uint64 // the new tokens that a library with an automatic filter has counted
	room     *uint64 // the most bytes that it takes
	cleared  *uint64 // the checks that the filter has answered since the last poll
	stencil  *uint64 // the index of the token whose stencil is wanted
	hasTurn  bool    // the call holds the turn of [pages]
}

// filterAnswer is the member "filter" of an answer.
type filterAnswer struct {
	Unavailable string `json:"unavailable,omitzero"`
	Message     string `json:"message,omitzero"`
	RetryMS     int64  `json:"retry_ms,omitzero"`

	From  *uint64  `json:"from,omitzero"`
	To    *uint64  `json:"to,omitzero"`
	Added []uint32 `json:"added,omitzero"`
	Page  *page    `json:"page,omitzero"`
	Needs uint64   `json:"needs,omitzero"`
	More  bool     `json:"more,omitzero"`
}

// Why a caller gets no filter.
const (
	lacksRole = "the filter needs a credential that may subscribe, such as one with the role subscriber,writer. " +
		"A sidecar, or a node that is called from an --app-network, needs the flag --app-filter"
	hasGrants = "a credential with grants loads the filter only with the setting filter, " +
		"because that has the revocations of all tenants"
)

// readFilterRequest decodes the header. It returns nil if there is none.
func (f *Front) readFilterRequest(req *server.Request) (*filterRequest, error) {
	header := req.Header[headerFilter]
	if header == nil {
		return nil, nil
	}
	query, err := url.ParseQuery(header[0])
	if err != nil {
		return nil, errMalformedFilter
	}

	q := new(filterRequest)
	fields := map[string]**uint64{
		"position": &q.position, "offset": &q.offset, "id": &q.id, "calls": &q.calls, "room": &q.room,
		"cleared": &q.cleared, "stencil": &q.stencil,
	}
	for name, field := range fields {
		if !query.Has(name) {
			continue
		}
		n, err := strconv.ParseUint(query.Get(name), 10, 64)
		if err != nil {
			return nil, errMalformedFilter
		}
		*field = &n
	}

	switch {
	case !f.server.Guard.AllowsFilter(req.Sender, req.Caller):
		q.refusal = lacksRole
	case q.calls != nil && req.Caller != nil && req.Caller.Grants != nil:
		q.refusal = hasGrants
	}
	return q, nil
}

// wantsPage reports whether the call should compete for the turn of [pages].
func (q *filterRequest) wantsPage() bool { return q != nil && q.refusal == "" && q.offset != nil }

// hasNews reports whether the answer is of use even if nothing has changed since the caller's position.
func (q *filterRequest) hasNews(position uint64) bool {
	return q != nil && (q.refusal != "" || q.hasTurn || q.position != nil && *q.position < position)
}

// answerFilter returns the member "filter" for the result s, and adds the wanted stencil to s.
func (f *Front) answerFilter(q *syncRequest, s *service.SyncResult) (a filterAnswer) {
	want := q.filter
	if want.refusal != "" {
		return filterAnswer{Unavailable: "role", Message: want.refusal, RetryMS: time.Minute.Milliseconds()}
	}
	if want.cleared != nil {
		f.checker.CountCleared(min(*want.cleared, maxCleared))
	}
	if want.stencil != nil && *want.stencil < uint64(len(q.tokens)) {
		f.checker.AddStencil(s, int(*want.stencil), &q.tokens[*want.stencil])
	}
	if q.from.FeedID != s.FeedID { // the caller's positions mean nothing here
		return a
	}

	limit := uint64(maxAddedPerPoll)
	if len(q.tokens) > 0 {
		limit = maxAddedPerCheck
	}
	s.WithTable(func(table tagfilter.Source) {
		// A node that is not ready may still be loading more records than a library could catch up with.
		if want.hasTurn && s.FreshFor > 0 {
			a = f.pages.serve(table, s.Cursor, want)
		}
		if want.position != nil && a.Unavailable == "" {
			a.addListings(table, *want.position, min(s.Position, *want.position+limit))
			a.More = a.More || a.To != nil && (*a.To < s.Position || *a.From < q.from.Position)
		}
	})
	return a
}

// addListings adds the records between two positions, if the table still knows them.
func (a *filterAnswer) addListings(table tagfilter.Source, from, to uint64) {
	a.From = &from
	list, ok := table.Added(from, to)
	if !ok {
		return
	}

	a.To, a.Added = &to, make([]uint32, 0, 2*len(list))
	for _, l := range list {
		a.Added = append(a.Added, l.Tag(), l.Floor())
	}
}
