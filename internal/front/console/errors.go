package console

import (
	"errors"
	"html/template"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/wire"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// userError is an error whose message is shown to the person as it is.
type userError string

func (s userError) Error() string { return string(s) }

// fieldError is an error in one field of a form. Its text names the field and shows what a valid value looks like.
type fieldError struct{ field, text string }

func (w fieldError) Error() string { return w.text }

// formError says why a form was not accepted.
type formError struct {
	Problem string
	Field   string // id of the invalid field; empty if there is none, or it is not known
}

// Mark returns the ARIA attributes for the form field with this id, which mark it if it is invalid. help has the ids of
// the elements that describe the field.
func (r formError) Mark(id string, help ...string) template.HTMLAttr {
	attributes := ""
	if r.Field == id {
		attributes = `aria-invalid="true" autofocus `
		help = append(help, "problem")
	}
	if len(help) > 0 {
		attributes += `aria-describedby="` + strings.Join(help, " ") + `"`
	}
	return template.HTMLAttr(attributes)
}

// formFieldIDs maps fields of API requests to the ids of form fields.
var formFieldIDs = map[string]string{"comment": "comment", "token": "text", "caller": "caller"}

// reportFormError returns the message and the invalid field that a form shows for err. It also sets the HTTP status of
// the response, and logs an unexpected error. For nil it only returns the zero value.
func (v *request) reportFormError(err error) (r formError) {
	if err == nil {
		return r
	}

	r.Problem, v.status = messageAndStatus(err)
	r.Problem = v.hideAdminAdvice(r.Problem)
	if v.status == http.StatusInternalServerError {
		r.Problem += " The log has the reason under " + v.cfg.Server.Unexpected(err, v.r.URL.Path) + "."
	}
	if errorKind(err) == "grant" {
		r.Problem = "Nothing was done. " + outsideGrants(v.grants()).Error()
	}

	if field, ok := errors.AsType[fieldError](err); ok {
		r.Field = field.field
	} else {
		r.Field = formFieldIDs[errorField(err)]
	}
	return r
}

// errorField returns the field of a request that the API has refused, or "".
func errorField(err error) string { return wire.Detail[revokdv1.ErrorDetail](err).GetField() }

// errorKind returns the kind of a refusal of the API, or "".
func errorKind(err error) string { return wire.Detail[revokdv1.ErrorDetail](err).GetKind() }

// showErrorPage shows an error on a page of its own.
func (v *request) showErrorPage(err error) {
	text := v.reportFormError(err).Problem
	if v.show("error", text) != nil { // the error page cannot be rendered, so fall back to plain text
		http.Error(v.w, text, http.StatusInternalServerError)
	}
}

// redactedField returns the submitted value of a field, to fill the form in again. It returns "" if the value may
// contain a token or a credential, which must not appear in any page.
func (v *request) redactedField(name string) string {
	text := v.form.Get(name)
	if strings.Contains(text, "eyJ") || holdsSecret(text) {
		return ""
	}
	return text
}

// holdsSecret reports whether text has a credential of revokd, or a token or a piece of one.
func holdsSecret(text string) bool {
	return strings.Contains(text, credentialPrefix) || token.Resembles(text)
}

// credentialPrefix is the prefix of revokd's bearer tokens. See package bearer.
const credentialPrefix = "rvk_"

// messageAndStatus returns a message for the person and the HTTP status for an error. For an API error it uses the
// API's message, with the limit that was exceeded.
func messageAndStatus(err error) (text string, status int) {
	var own userError
	var field fieldError
	var refused *connect.Error
	switch {
	case errors.As(err, new(outsideGrants)):
		return err.Error(), http.StatusForbidden
	case errors.As(err, &own):
		return string(own), http.StatusBadRequest
	case errors.As(err, &field):
		return field.text, http.StatusBadRequest
	case !errors.As(err, &refused):
		return "The node could not make this page.", http.StatusInternalServerError
	}

	message := refused.Message()
	why := wire.Detail[revokdv1.ErrorDetail](refused)
	// Rewrite a message that starts with "field: kind" as "field: limit", because the kind is meant for programs.
	if why.GetLimit() != "" && strings.HasPrefix(message, why.GetField()+": "+why.GetKind()) {
		message = strings.ReplaceAll(why.GetField(), "_", " ") + ": " + why.GetLimit()
	}
	text = asSentence(message)
	status = http.StatusBadRequest
	if limit := why.GetLimit(); !strings.Contains(text, limit) {
		text = strings.TrimSuffix(text, ".") + " (" + limit + ")."
	}

	switch refused.Code() {
	case connect.CodeUnauthenticated:
		status = http.StatusUnauthorized
	case connect.CodePermissionDenied:
		status = http.StatusForbidden
	case connect.CodeResourceExhausted:
		status = http.StatusTooManyRequests
	case connect.CodeUnavailable, connect.CodeDeadlineExceeded:
		status = http.StatusServiceUnavailable
	case connect.CodeInternal:
		status = http.StatusInternalServerError
	}
	return text, status
}
