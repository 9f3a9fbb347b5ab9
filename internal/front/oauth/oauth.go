package oauth

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// The paths.
const (
	RevokePath     = "/oauth2/revoke"
	IntrospectPath = "/oauth2/introspect"
)

// Front answers the clients and resource servers of OAuth.
type Front struct {
	guard   *access.Guard
	checker *service.Checker
	writer  *service.Writer
}

// New returns a Front.
func New(g *access.Guard, c *service.Checker, w *service.Writer) *Front { return &Front{g, c, w} }

// Routes implements [server.Front].
func (f *Front) Routes() []server.Route {
	return []server.Route{{
		Path: RevokePath, Open: server.Signed, Authorization: authorization,
		MaxBody: server.MaxForm, Detached: true, Audit: RevokePath, Handler: f.revoke,
	}, {
		Path: IntrospectPath, Method: http.MethodPost, Roles: access.Readers, Authorization: authorization,
		MaxBody: server.MaxForm, Handler: f.introspect,
	}}
}

// authorization takes the password of a client for its bearer token. The name of the client does not matter. A client
// without a password shows no credential.
func authorization(r *http.Request) []string {
	header := r.Header["Authorization"]
	_, password, basic := r.BasicAuth()
	switch {
	case !basic || len(header) != 1:
		return header
	case password == "":
		return nil
	}
	if plain, err := url.PathUnescape(password); err == nil { // RFC 6749, section 2.3.1, except that + stays
		password = plain
	}
	return []string{"Bearer " + password}
}

// revoke ends a token. Holding the token is the only authorization needed. A client that shows a credential is held to
// its grants. A refresh token stands for its session.
func (f *Front) revoke(w http.ResponseWriter, r *http.Request) {
	h, req := w.Header(), server.RequestOf(r.Context())
	// Applications in a browser revoke their own tokens, so pages of all origins may call. No cookie is involved.
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("Access-Control-Allow-Methods", http.MethodPost)
	h.Set("Access-Control-Allow-Headers", "*, Authorization")
	h.Set("Access-Control-Expose-Headers", server.HeaderAfter)
	h.Set("Access-Control-Max-Age", "86400")
	if r.Method == http.MethodOptions {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	if r.Method != http.MethodPost {
		req.RefuseMethod(r.Context(), w, http.MethodPost)
		return
	}
	form, unreadable := req.Body.Form()
	sender := req.Sender
	if secret := form.Get("client_secret"); secret != "" && !sender.HasSecret && !sender.Certified() {
		sender.Secret, sender.HasSecret = secret, true
	}
	var err error
	if req.Caller, req.Stranger, err = f.guard.IdentifyAny(sender); err != nil {
		req.Refuse(r.Context(), err)
		req.Done(err)
		h.Set("WWW-Authenticate", `Basic realm="revokd"`)
		server.JSON(w, http.StatusUnauthorized, map[string]any{"error": "invalid_client"})
		return
	}
	orders := []service.Order{order(form, unreadable)}
	results, receipt, err := f.writer.WriteSigned(r.Context(), req.Call, orders, service.Options{})
	if receipt.After != "" {
		h.Set(server.HeaderAfter, receipt.After)
	}
	if err = cmp.Or(err, results[0].Err); req.Done(err) != nil {
		refuseRevocation(w, refusal.Of(err), isRefresh(form))
		return
	}
	server.MarkAuthenticated(r.Context())
}

func order(form url.Values, unreadable error) service.Order {
	raw, err := server.OnlyValue(form, "token")
	o := service.Order{Target: service.ByToken, Token: raw, Scope: service.ScopeByType, Err: cmp.Or(unreadable, err)}
	if o.Reason = revocation.ReasonLogout; form.Get("token_type_hint") == "refresh_token" {
		o.Scope = service.ScopeRefresh
	}
	return o
}

func refuseRevocation(w http.ResponseWriter, r refusal.Refusal, refresh bool) {
	switch {
	case r.Kind == "grant", r.Kind == "action":
		refuse(w, r, "unauthorized_client")
	case r.Kind == "not_yet_valid": // the token will let somebody in, and can be revoked then
		unavailable(w)
	case slices.Contains(foreignKinds, r.Kind), r.Kind == "malformed" && r.Field == "token",
		r.Kind == "signature" && refresh: // refresh tokens often have a secret of their own
		refuse(w, r, "unsupported_token_type") // another program may accept the token
	case slices.Contains(deadKinds, r.Kind): // RFC 7009 wants 200
	default:
		refuse(w, r, "invalid_request")
	}
}

// deadKinds are the refusals of a token that lets nobody in, whether it is revoked or not.
var deadKinds = strings.Fields("expired signature unsigned duplicate_claim")

// foreignKinds are the refusals of a token that may be genuine. Keycloak does not publish the key of refresh tokens.
var foreignKinds = strings.Fields("unknown_issuer unknown_key algorithm type audience")

// isRefresh reports whether the client or the token itself says that it is a refresh token.
func isRefresh(form url.Values) bool {
	raw, _ := revocation.Clean("token", form.Get("token")) // after an error there are no claims
	claims, err := token.ParseUnverified(raw)
	return form.Get("token_type_hint") == "refresh_token" || err == nil && service.IsRefresh(claims)
}

// refuse answers with an error of OAuth if the refusal is final, and otherwise with 503.
func refuse(w http.ResponseWriter, r refusal.Refusal, code string) {
	if !r.Final() {
		unavailable(w)
		return
	}
	server.JSON(w, http.StatusBadRequest, map[string]any{"error": code})
}

func unavailable(w http.ResponseWriter) {
	server.JSON(w, http.StatusServiceUnavailable, map[string]any{"error": "temporarily_unavailable"})
}
