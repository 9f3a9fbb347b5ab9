// Package provider is the front for identity providers that report logouts. Each kind of message has a file with a
// [receiver]: OpenID Connect Back-Channel Logout 1.0, Universal Logout, the events of Shared Signals, the actions of
// Keycloak, and webhooks. [Front.Run] reads what Keycloak does not send.
//
// # What it promises
//
//   - The message says what is revoked, since when, and for how long. So a repeat changes nothing, no message has to be
//     remembered, and a second try after a failure is as good as the first.
//   - A message may lack what real providers leave out: typ, and exp while the message is young. A token of another
//     kind is refused.
//   - The audience does not matter if the signed token names the user. Universal Logout names the user outside of its
//     token, so that token must be for this address.
//   - A provider speaks for its own users, and for those of the issuers that the configuration names.
//   - Success means that the logout is as durable as any write. A failure that may pass gets 503, because some
//     providers try again. A logout that may leave tokens alive is stored, but is not called a success.
//   - Errors contain no value of a claim.
//
// # Goroutines
//
// [Front.Run] has one for each realm of Keycloak whose events it is reading.
package provider

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/revocation"
)

// receivers has one for each kind of message.
var receivers = []receiver{
	{BackchannelPath, server.MaxForm, (*Front).readBackchannel, answerBackchannel},
	{UniversalPath, server.MaxForm, (*Front).readUniversal, answerPlain},
	{SignalsPath, server.MaxForm, (*Front).readSignals, answerSignals},
	{KeycloakPath + "/k_logout", server.MaxForm, (*Front).readAction, answerPlain},
	{KeycloakPath + "/k_push_not_before", server.MaxForm, (*Front).readAction, answerPlain},
	{WebhookPath, maxWebhook, (*Front).readWebhook, answerPlain},
}

// receiver takes one kind of message.
type receiver struct {
	path    string
	maxBody int
	// read verifies a message and returns what it asks for.
	read func(f *Front, ctx context.Context, h http.Header, body []byte) (service.Logout, error)
	// answer tells the provider the result. err is nil if the logout was carried out.
	answer func(w http.ResponseWriter, err error)
}

// Front answers identity providers. It is also the collector of its metrics.
type Front struct {
	checker *service.Checker
	writer  *service.Writer
	*logoutStats
}

// New returns a Front.
func New(c *service.Checker, w *service.Writer, clock func() time.Time, log hclog.Logger) *Front {
	return &Front{c, w, newLogoutStats(clock, log)}
}

// Routes implements [server.Front].
func (f *Front) Routes() (routes []server.Route) {
	for _, r := range receivers {
		routes = append(routes, server.Route{
			Path: r.path, Method: http.MethodPost, Open: server.Signed,
			MaxBody: r.maxBody, Detached: true, Audit: r.path, Handler: f.handler(r),
		})
	}
	return routes
}

func (f *Front) handler(kind receiver) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, req := r.Context(), server.RequestOf(r.Context())
		req.Stranger = true // anybody can repeat a message
		var l service.Logout
		body, err := io.ReadAll(r.Body)
		if err == nil {
			l, err = kind.read(f, ctx, r.Header, body)
		}
		if l.Issuer != nil {
			req.Caller = access.Issuer(l.Issuer.Name)
		}
		if err != nil {
			req.Refuse(ctx, err)
		} else {
			server.MarkAuthenticated(ctx)
			err = f.applyLogout(ctx, req.Call, l, w.Header())
		}
		if req.Done(err) != nil {
			f.refused(err)
		}
		kind.answer(w, err)
	}
}

// applyLogout carries out a logout in the name of its provider. It adds Revokd-After to the header.
func (f *Front) applyLogout(ctx context.Context, by service.Call, l service.Logout, h http.Header) error {
	var all []service.Result
	for orders := range slices.Chunk(l.Orders, service.MaxOrders) {
		// A late logout is better than a lost one, so the write waits for the rate.
		results, receipt, err := f.writer.WriteSigned(ctx, by, orders, service.Options{Patient: true})
		if receipt.After != "" {
			h.Add(server.HeaderAfter, receipt.After)
		}
		for _, r := range results {
			err = cmp.Or(err, r.Err)
		}
		if all = append(all, results...); err != nil {
			return err
		}
	}
	if len(all) == 0 { // the event was no reason to log anybody out
		f.writer.Ignored(by)
		return nil
	}
	// The logout is stored anyway, because this node may have seen only some kinds of tokens.
	var miss error
	from := 0
	for _, to := range append(l.Ends, len(all)) {
		if to > from {
			miss = cmp.Or(miss, missed(l.Orders[from:to], all[from:to]))
		}
		from = to
	}
	if unnamed := errors.Is(miss, errUnnamed); unnamed || onlySessions(l.Orders) {
		f.namesSessions(l, !unnamed)
	}
	switch {
	case miss != nil:
		return miss
	case l.Ahead:
		return service.ErrAhead
	}
	f.done(l, all)
	return nil
}

// missed returns an error if each order of an event may miss its tokens.
func missed(orders []service.Order, results []service.Result) error {
	switch {
	case slices.ContainsFunc(results, func(r service.Result) bool { return !mayMiss(r) }):
		return nil
	case onlySessions(orders):
		return errUnnamed
	}
	return errUnseen
}

func onlySessions(orders []service.Order) bool {
	return !slices.ContainsFunc(orders, func(o service.Order) bool { return o.Scope != service.ScopeSession })
}

var (
	errUnseen = refusal.Bad("user", "not_allowed", "",
		"the user is named in a way that no access token has which this node has seen; the logout is stored anyway")
	errUnnamed = refusal.Bad("sid", "not_allowed", "",
		"no token that this node has seen names a session in this way; the logout is stored anyway")
)

// mayMiss reports whether a revocation names its tokens in a way that none has which the node has seen.
func mayMiss(r service.Result) bool {
	return slices.ContainsFunc(r.Notes(), func(n revocation.Note) bool {
		return n.Kind == revocation.NoteClaimNotSeen || n.Kind == revocation.NoteFormNotSeen
	})
}

// classify returns the status that Global Token Revocation has for an error, and a text for the provider.
func classify(err error) (status int, why string) {
	r := refusal.Of(err)
	switch why = r.Message; {
	case errors.Is(err, service.ErrAhead):
		return http.StatusServiceUnavailable, "the clock of the provider is too far ahead, so the youngest tokens stay"
	case errors.Is(err, errSecretFile):
		return http.StatusServiceUnavailable, "a file with a webhook secret cannot be read: revokd validate says why"
	case !r.Final():
		return http.StatusServiceUnavailable, why
	case errors.Is(err, errAddress):
		return http.StatusForbidden, why
	case errors.Is(err, errSubject), errors.Is(err, errUnseen), errors.Is(err, errUnnamed), r.Kind == "lockout":
		return http.StatusUnprocessableEntity, why
	case errors.Is(err, errWebhookSecret), errors.Is(err, errWebhookTime):
		return http.StatusUnauthorized, why
	case r.Field == "token" && r.Cause != nil:
		return http.StatusUnauthorized, r.Cause.Error()
	}
	return http.StatusBadRequest, why
}

// refuse answers with an error in the form of OAuth.
func refuse(w http.ResponseWriter, status int, why string) {
	body := map[string]string{"error": "invalid_request", "error_description": why}
	switch status {
	case http.StatusServiceUnavailable:
		body = map[string]string{"error": "temporarily_unavailable"}
	case http.StatusUnauthorized:
		w.Header().Set("WWW-Authenticate", `Bearer error="invalid_token"`)
	}
	server.JSON(w, status, body)
}
