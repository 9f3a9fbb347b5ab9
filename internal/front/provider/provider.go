// Package provider receives the logouts that identity providers report. Each kind of message has a file with a
// [receiver]: OpenID Connect Back-Channel Logout 1.0, Universal Logout, Shared Signals events, Keycloak's admin
// actions, and webhooks. [Front.Run] polls the events of Keycloak: realm.go says what is read and what was missed,
// keycloak_events.go which tokens an event ends, and keycloak_sessions.go and keycloak_lookups.go what it takes from
// saved logins, which keycloak_search.go fetches. signals_stream.go tracks whether a transmitter of Shared Signals has
// stopped its stream.
//
// # What it promises
//
//   - The message alone determines who is logged out, since when, and for how long. Handling it is therefore
//     idempotent: no replay cache is needed, and a retry is as good as the first attempt.
//   - A message may lack the fields that real providers omit: typ, and exp while the message is recent. A token of
//     another type is refused.
//   - A logout token must be for one of the issuer's audiences, if it has any. Universal Logout names the user outside
//     of its token, so there the audience must be this endpoint.
//   - The end of a session also revokes its user's tokens that name no session, if the message names the user.
//     Refresh tokens and long-lived tokens stay if the issuer's logins are seen to name their session.
//   - A provider may log out its own users, and those of the issuers that the configuration names.
//   - Success means that the logout is as durable as any write. A transient failure gets 503, because some providers
//     retry. A logout that may leave tokens valid is stored, but is not reported as a success.
//   - An event of a webhook that can never be used is counted as refused, and the others are carried out.
//   - Errors contain no claim values.
//
// # Goroutines
//
// [Front.Run] has one for each Keycloak realm that it polls, and one for each running search of saved events.
package provider

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
)

var receivers = []receiver{
	{BackchannelPath, server.MaxForm, (*Front).readBackchannel, answerBackchannel},
	{UniversalPath, server.MaxForm, (*Front).readUniversal, answerNoContent},
	{SignalsPath, server.MaxForm, (*Front).readSignals, answerSignals},
	{KeycloakPath + "/k_logout", server.MaxForm, (*Front).readKeycloakAction, answerNoContent},
	{KeycloakPath + "/k_push_not_before", server.MaxForm, (*Front).readKeycloakAction, answerNoContent},
	{WebhookPath, maxWebhookBytes, (*Front).readWebhook, answerNoContent},
}

// authHeaders are the request headers that authenticate a message. A sidecar proxy forwards only these to the node. The
// node also hides all other headers from a [receiver], so that a header missing from this list is noticed even without
// a sidecar.
var authHeaders = func() []string {
	names := []string{"Authorization"}
	for _, scheme := range signatureSchemes {
		names = append(names, scheme.id, scheme.timestamp, scheme.list)
	}
	return names
}()

// authHeadersOf returns the [authHeaders] of a request.
func authHeadersOf(h http.Header) http.Header {
	proof := http.Header{}
	for _, name := range authHeaders {
		if values := h[name]; values != nil {
			proof[name] = values
		}
	}
	return proof
}

// receiver is the endpoint for one kind of message.
type receiver struct {
	path    string
	maxBody int
	// read verifies a message and returns the revocations that it asks for. h has only the [authHeaders].
	read func(f *Front, ctx context.Context, h http.Header, body []byte) (service.ProviderLogout, error)
	// answer tells the provider the result. err is nil if the logout was carried out.
	answer func(w http.ResponseWriter, err error)
}

// Front serves the HTTP endpoints at which identity providers report logouts, and polls Keycloak's events. It also
// collects the metrics for both.
type Front struct {
	// StateDir is the directory that stores how far each realm's events were read. If it is empty, nothing is stored.
	// Set it before Run.
	StateDir string

	checker *service.Checker
	writer  *service.Writer
	*logoutStats
}

// New returns a Front that verifies messages with c and stores their revocations with w. It starts no goroutine.
func New(c *service.Checker, w *service.Writer, clock func() time.Time, log hclog.Logger) *Front {
	return &Front{checker: c, writer: w, logoutStats: newLogoutStats(c, clock, log)}
}

// Routes implements [server.Front].
func (f *Front) Routes() (routes []server.Route) {
	for _, r := range receivers {
		routes = append(routes, server.Route{
			Path: r.path, Method: http.MethodPost, Open: server.Signed, ProofHeaders: authHeaders,
			MaxBody: r.maxBody, Detached: true, Audit: r.path, Handler: f.handler(r),
		})
	}
	return routes
}

func (f *Front) handler(kind receiver) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx := r.Context()
		req := server.RequestOf(r.Context())
		req.Untrusted = true // treat the sender as unauthenticated: anybody can replay a message

		var l service.ProviderLogout
		body, err := req.Body.Text(r.ContentLength)
		if err == nil {
			l, err = kind.read(f, ctx, authHeadersOf(r.Header), body)
		}
		if l.Issuer != nil {
			req.Caller = access.Issuer(l.Issuer.Name)
		}

		if unusable, ok := errors.AsType[unusableEvents](err); ok {
			err = nil
			req.Refuse(ctx, unusable[0]) // one line in the audit log
			for _, why := range unusable {
				f.recordFailure(why)
			}
		}

		switch {
		case err == nil:
			server.MarkAuthenticated(ctx)
			err = f.applyLogout(ctx, req.Call, l, w.Header())
		case errors.Is(err, errOtherClient):
			_, _ = f.write(ctx, req.Call, l, w.Header()) // the refusal is what the operator has to act on
			fallthrough
		default:
			req.Refuse(ctx, err)
		}
		if req.Done(err) != nil {
			f.recordFailure(err)
		}

		if errors.Is(err, refusal.ErrOverload) { // unlike other 503 responses, this one says which limit was reached
			body := map[string]string{"error": "temporarily_unavailable", "error_description": refusal.Of(err).Message}
			server.JSON(w, http.StatusServiceUnavailable, body)
			return
		}
		kind.answer(w, err)
	}
}

// write stores the revocations of a logout on behalf of its provider. It adds [server.HeaderAfter] to the response
// headers h, so that the sender can make a later check wait for this write.
func (f *Front) write(
	ctx context.Context, by service.Call, l service.ProviderLogout, h http.Header,
) ([]service.Result, error) {
	var all []service.Result
	for requests := range slices.Chunk(l.Requests, service.MaxWrites) {
		// A late logout is better than a lost one, so the write waits for the rate limit instead of failing.
		results, receipt, err := f.writer.WriteWithoutCredential(ctx, by, requests,
			service.Options{WaitForRateLimit: true})
		if receipt.After != "" {
			h.Add(server.HeaderAfter, receipt.After)
		}
		for _, r := range results {
			err = cmp.Or(err, r.Err)
		}
		all = append(all, results...)
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// applyLogout is like [Front.write], but also counts the logout, and returns an error if it may leave tokens valid.
func (f *Front) applyLogout(ctx context.Context, by service.Call, l service.ProviderLogout, h http.Header) error {
	all, err := f.write(ctx, by, l, h)
	if err != nil {
		return err
	}
	inForce := slices.ContainsFunc(all, service.IsInForce)
	if l.ClockAhead && !inForce { // an event was left out until the retry
		return service.ErrClockAhead
	}
	if len(all) == 0 { // the event was no reason to log anybody out
		f.writer.CountIgnored(by)
		return nil
	}
	if !inForce { // the logout is so old that all its tokens have expired
		return nil
	}

	// Return an error if an event seems to match no token. Its revocations have been stored anyway, because matching
	// tokens may exist that this node has not seen. l.EventEndIndexes divides the results by event.
	var miss error
	from := 0
	for _, to := range append(l.EventEndIndexes, len(all)) {
		if to > from {
			miss = cmp.Or(miss, f.checkMatchesTokens(l.Requests[from:to], all[from:to]))
		}
		from = to
	}

	switch {
	case miss != nil:
		return miss
	case l.ClockAhead:
		return service.ErrClockAhead
	}
	f.recordSuccess(l, all)
	return nil
}

// checkMatchesTokens returns an error if all revocations of an event seem to match no token, as judged by
// [mayMatchNoToken].
func (f *Front) checkMatchesTokens(requests []service.WriteRequest, results []service.Result) error {
	lacksSession := func(n revocation.Note) bool { return n.Kind == revocation.NoteClaimNotSeen }
	reachesUser := func(m revocation.Match) bool {
		return service.IsSessionless(m) &&
			!slices.ContainsFunc(f.noMatchNotes(revocation.Place{Match: m}), isNoMatchNote)
	}
	for i, r := range results {
		if !mayMatchNoToken(r) ||
			slices.ContainsFunc(r.Notes(), lacksSession) && slices.ContainsFunc(requests[i].Also, reachesUser) {
			return nil
		}
	}
	return noMatchError(requests)
}

func noMatchError(requests []service.WriteRequest) error {
	if onlySessions(requests) {
		return errSessionMatchesNoToken
	}
	return errUserMatchesNoToken
}

func onlySessions(requests []service.WriteRequest) bool {
	return !slices.ContainsFunc(requests, func(o service.WriteRequest) bool { return o.Scope != service.ScopeSession })
}

var (
	errUserMatchesNoToken = refusal.Bad("user", "not_allowed", "",
		"the user is named in a way that no access token has which this node has seen; the logout is stored anyway")
	errSessionMatchesNoToken = refusal.Bad("sid", "not_allowed", "",
		"no token that this node has seen names a session in this way: have the provider put the session into its "+
			"access tokens, or set session_claim. The logout is stored anyway")
)

// mayMatchNoToken reports whether a revocation uses a claim, or a format of its value, that the node has seen in no
// token.
func mayMatchNoToken(r service.Result) bool {
	return slices.ContainsFunc(r.Notes(), isNoMatchNote)
}

func isNoMatchNote(n revocation.Note) bool {
	return n.Void() || n.Kind == revocation.NoteClaimNotSeen || n.Kind == revocation.NoteFormNotSeen
}

// statusAndMessage returns the HTTP status for an error, as Global Token Revocation defines it, and a message for the
// provider.
func statusAndMessage(err error) (status int, why string) {
	r := refusal.Of(err)
	why = r.Message
	switch {
	case errors.Is(err, service.ErrClockAhead):
		return http.StatusServiceUnavailable, "the clock of the provider is too far ahead, so the youngest tokens stay"
	case errors.Is(err, errSecretUnreadable):
		return http.StatusServiceUnavailable, "a file with a webhook secret cannot be read: revokd validate says why"
	case errors.Is(err, errLookupFailed):
		return http.StatusServiceUnavailable, errLookupFailed.Error()
	case !r.Final():
		return http.StatusServiceUnavailable, why
	case errors.Is(err, errWrongAudience):
		return http.StatusForbidden, why
	case errors.Is(err, errUnusableSubject), errors.Is(err, errUserMatchesNoToken),
		errors.Is(err, errSessionMatchesNoToken), r.Kind == "lockout":
		return http.StatusUnprocessableEntity, why
	case errors.Is(err, errWebhookSecret), errors.Is(err, errWebhookTime):
		return http.StatusUnauthorized, why
	case r.Field == "token" && r.Cause != nil:
		return http.StatusUnauthorized, r.Cause.Error()
	}
	return http.StatusBadRequest, why
}

// writeOAuthError writes an OAuth error response.
func writeOAuthError(w http.ResponseWriter, status int, why string) {
	body := map[string]string{"error": "invalid_request", "error_description": why}
	switch status {
	case http.StatusServiceUnavailable:
		body = map[string]string{"error": "temporarily_unavailable"}
	case http.StatusUnauthorized:
		w.Header().Set("WWW-Authenticate", `Bearer error="invalid_token"`)
	}
	server.JSON(w, status, body)
}
