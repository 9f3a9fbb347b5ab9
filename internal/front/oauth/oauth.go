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
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/token"
)

// The URL paths of the two endpoints.
const (
	RevokePath     = "/oauth2/revoke"
	IntrospectPath = "/oauth2/introspect"
)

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
		MaxBody: server.MaxForm, Handler: f.introspect,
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
	if secret := form.Get("client_secret"); secret != "" && !sender.HasSecret && !sender.Certified() {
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
	hinted := form.Get("token_type_hint") == "refresh_token"
	receipt, err := f.writer.RevokeToken(r.Context(), req.Call, raw, hinted, cmp.Or(unreadable, err))
	if receipt.After != "" {
		h.Set(server.HeaderAfter, receipt.After)
	}
	if req.Done(err) != nil {
		refuseRevocation(w, refusal.Of(err), hinted || isRefreshToken(raw))
		return
	}
	server.MarkAuthenticated(r.Context())
}

// refuseRevocation responds to a revocation that has failed. refresh says whether the token seems to be a refresh
// token.
func refuseRevocation(w http.ResponseWriter, r refusal.Refusal, refresh bool) {
	switch {
	case r.Kind == "grant", r.Kind == "action":
		respondError(w, r, "unauthorized_client")
	// The token is not valid yet but will be. A 200 would claim that it is revoked, so ask the client to retry.
	case r.Kind == "not_yet_valid":
		respondUnavailable(w)
	case slices.Contains(unverifiableTokenKinds, r.Kind), r.Kind == "malformed" && r.Field == "token",
		r.Kind == "signature" && refresh: // refresh tokens are often signed with a separate secret
		respondError(w, r, "unsupported_token_type") // not 200: the token may still be valid elsewhere
	case slices.Contains(invalidTokenKinds, r.Kind): // RFC 7009 requires 200 for a token that is invalid anyway
	default:
		respondError(w, r, "invalid_request")
	}
}

// invalidTokenKinds are the error kinds of a token that no verifier accepts, revoked or not.
var invalidTokenKinds = strings.Fields("expired signature unsigned duplicate_claim")

// unverifiableTokenKinds are the error kinds of a token that this node cannot verify, but that may be valid elsewhere.
// For example, Keycloak does not publish the key of its refresh tokens.
var unverifiableTokenKinds = strings.Fields("unknown_issuer unknown_key algorithm type audience")

// isRefreshToken reports whether the claims of raw mark it as a refresh token. It does not verify the signature.
func isRefreshToken(raw string) bool {
	raw, _ = revocation.Clean("token", raw) // on error, parsing fails below
	claims, err := token.ParseUnverified(raw)
	return err == nil && revocation.IsRefresh(claims)
}

// respondError writes the OAuth error response for r. A permanent error gets 400 with code, and a temporary one gets
// 503 with temporarily_unavailable.
func respondError(w http.ResponseWriter, r refusal.Refusal, code string) {
	status := http.StatusBadRequest
	body := map[string]any{"error": code}
	if !r.Final() {
		status = http.StatusServiceUnavailable
		body["error"] = "temporarily_unavailable"
	}
	// OAuth has no error codes for exceeded limits, so add the message, which names the limit.
	if r.Kind == "busy" || r.Kind == "too_large" || r.Kind == "shapes" {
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
