package oauth

import (
	"cmp"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/token"
)

// The URL paths of the two endpoints.
const (
	RevokePath     = "/oauth2/revoke"
	IntrospectPath = "/oauth2/introspect"
)

// secretField is the form field for the client's secret, which some clients use by default in place of a header.
const secretField = "client_secret"

// Front serves OAuth clients and resource servers.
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
		Path: RevokePath, Open: server.Signed, Authorization: authorizationAsBearer,
		MaxBody: server.MaxForm, Detached: true, Audit: RevokePath, Handler: f.revoke,
	}, {
		Path: IntrospectPath, Method: http.MethodPost, Roles: access.Readers, Authorization: authorizationAsBearer,
		SecretField: secretField, MaxBody: server.MaxForm, Handler: f.introspect,
	}}
}

// authorizationAsBearer returns the request's Authorization values, with an HTTP Basic password rewritten as a bearer
// token. The client id is ignored. A client with an empty password counts as having no credential.
func authorizationAsBearer(r *http.Request) []string {
	header := r.Header["Authorization"]
	_, password, basic := r.BasicAuth()
	switch {
	case !basic || len(header) != 1:
		return header
	case password == "":
		return nil
	}

	// The password is URL-encoded (RFC 6749, section 2.3.1). PathUnescape leaves a literal + intact.
	if plain, err := url.PathUnescape(password); err == nil {
		password = plain
	}
	return []string{"Bearer " + password}
}

// revoke serves RFC 7009 revocation. Holding the token is the only authorization needed, but a client that presents a
// credential may revoke only what that credential allows. Revoking a refresh token revokes its whole session.
func (f *Front) revoke(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	req := server.RequestOf(r.Context())

	// Browser applications revoke their own tokens, so CORS allows every origin. That is safe, because this endpoint
	// does not authenticate by cookies.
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

	// Identify the client. Its secret may be in the form instead of a header.
	form, unreadable := req.Body.Form()
	sender := req.Sender
	if secret := form.Get(secretField); secret != "" && !sender.HasSecret && !sender.Certified() {
		sender.Secret, sender.HasSecret = secret, true
	}
	var err error
	if req.Caller, req.Untrusted, err = f.guard.IdentifyAny(sender); err != nil {
		req.Refuse(r.Context(), err)
		req.Done(err)
		h.Set("WWW-Authenticate", `Basic realm="revokd"`)
		server.JSON(w, http.StatusUnauthorized, map[string]any{"error": "invalid_client"})
		return
	}

	raw, err := server.OnlyValue(form, "token")
	hint := form.Get("token_type_hint")
	receipt, err := f.writer.RevokeToken(r.Context(), req.Call, raw, hint, cmp.Or(unreadable, err))
	if receipt.After != "" {
		h.Set(server.HeaderAfter, receipt.After)
	}
	if req.Done(err) != nil {
		refuseRevocation(w, refusal.Of(err))
		return
	}
	server.MarkAuthenticated(r.Context())
	respondRevoked(w)
}

// respondRevoked answers 200. RFC 7009 tells clients to ignore the body, but some fail unless it is JSON.
func respondRevoked(w http.ResponseWriter) { server.JSON(w, http.StatusOK, struct{}{}) }

// refuseRevocation responds to a revocation that has failed.
func refuseRevocation(w http.ResponseWriter, r refusal.Refusal) {
	switch {
	case r.Kind == "grant", r.Kind == "action":
		respondError(w, r, "unauthorized_client")
	// The token is not valid yet but will be. A 200 would claim that it is revoked, so ask the client to retry.
	case r.Kind == "not_yet_valid":
		respondUnavailable(w)
	case slices.Contains(unverifiableTokenKinds, r.Kind), r.Kind == "malformed" && r.Field == "token":
		respondError(w, r, "unsupported_token_type") // not 200: the token may still be valid elsewhere
	case r.Kind == "expired", r.Kind == "unsigned": // RFC 7009 requires 200 for a token that is invalid anyway
		respondRevoked(w)
	default:
		respondError(w, r, "invalid_request")
	}
}

// unverifiableTokenKinds are the error kinds of a token that this node cannot verify, but that may be valid elsewhere.
// For example, Keycloak does not publish the key of its refresh tokens. A token that is signed with a secret which the
// node lacks cannot be told from a forged one.
var unverifiableTokenKinds = strings.Fields(
	"unknown_issuer unknown_key signature algorithm type audience duplicate_claim")

// respondError writes the OAuth error response for r. A permanent error gets 400 with code, and a temporary one gets
// 503 with temporarily_unavailable.
func respondError(w http.ResponseWriter, r refusal.Refusal, code string) {
	status := http.StatusBadRequest
	body := map[string]any{"error": code}
	if !r.Final() {
		status = http.StatusServiceUnavailable
		body["error"] = "temporarily_unavailable"
	}
	// OAuth has no error codes for these, so add the message, which names the limit or the cure.
	if r.Kind == "busy" || r.Kind == "too_large" || r.Kind == "shapes" || r.Kind == "incomplete" {
		body["error_description"] = r.Message
	}
	if errors.Is(r.Cause, token.ErrKeyless) {
		body["error_description"] = token.ErrKeyless.Error()
	}
	server.JSON(w, status, body)
}

func respondUnavailable(w http.ResponseWriter) {
	server.JSON(w, http.StatusServiceUnavailable, map[string]any{"error": "temporarily_unavailable"})
}
