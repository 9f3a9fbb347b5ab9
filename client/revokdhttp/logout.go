package revokdhttp

import (
	"context"
	"log/slog"
	"net/http"

	"github.com/revokd/revokd/client"
)

// LogoutHandler returns a handler that calls logout, which is revokdauth.Logout, revokdauth.LogoutEverywhere or
// revokdauth.LogoutOtherDevices. It belongs behind [Protect] or [Check].
//
// It answers 204 once the logout is done. Any method but POST and DELETE gets 405, so that neither a link nor a
// prefetch logs a user out. An error gets the response of [RefusalOf], which is 401 for a request without a token.
// Errors with a 5xx status are also logged to [slog.Default], because the response does not name their cause.
//
// With the option [Cookie], the 204 response deletes the cookie if the logout has revoked its token. LogoutOtherDevices
// leaves that token valid, so the cookie stays.
//
// The handler waits for as long as the request's context lasts. Give it about 10 s, as with [http.TimeoutHandler]. To
// pass options to the logout, wrap the function.
func LogoutHandler(logout func(context.Context, ...client.Option) (client.Receipt, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost && r.Method != http.MethodDelete {
			w.Header().Set("Allow", "POST, DELETE")
			w.WriteHeader(http.StatusMethodNotAllowed)
			return
		}

		_, err := logout(r.Context())
		if err == nil {
			clearRevokedCookies(r.Context(), w.Header())
			w.WriteHeader(http.StatusNoContent)
			return
		}

		refusal := RefusalOf(err)
		if refusal.Status >= http.StatusInternalServerError {
			slog.ErrorContext(r.Context(), "a logout has failed", "logger", "revokd", "error", err)
		}
		refusal.Write(w)
	})
}
