package console

import (
	"errors"
	"html/template"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// say is an error for the person, in words.
type say string

func (s say) Error() string { return string(s) }

// wrong is an error in one field of a form. The text names the field and shows how a right value looks.
type wrong struct{ field, text string }

func (w wrong) Error() string { return w.text }

// refusal says why a form was not accepted.
type refusal struct {
	Problem string
	Field   string // id of the field that is wrong; empty: it is none, or not known
}

// Mark returns attributes for a field of a form, which say whether it is wrong. Help has the ids of the texts that
// describe the field.
func (r refusal) Mark(id string, help ...string) template.HTMLAttr {
	attributes := ""
	if r.Field == id {
		attributes, help = `aria-invalid="true" autofocus `, append(help, "problem")
	}
	if len(help) > 0 {
		attributes += `aria-describedby="` + strings.Join(help, " ") + `"`
	}
	return template.HTMLAttr(attributes)
}

// fieldOf maps fields of API requests to the ids of form fields.
var fieldOf = map[string]string{"comment": "comment", "token": "text", "caller": "caller"}

// refuse describes an error, and sets the status of the answer. Without an error it returns the zero value.
func (v *visit) refuse(err error) (r refusal) {
	if err == nil {
		return r
	}
	if r.Problem, v.status = words(err); v.status == http.StatusInternalServerError {
		r.Problem += " The log has the reason under " + v.cfg.Server.Unexpected(err, v.r.URL.Path) + "."
	}
	if kindIn(err) == "grant" {
		var yours []string
		for _, g := range v.grants() {
			yours = append(yours, g.words())
		}
		r.Problem = "Nothing was done. You can act only for " + strings.Join(yours, ", and for ") + "."
	}
	if field, ok := errors.AsType[wrong](err); ok {
		r.Field = field.field
	} else {
		r.Field = fieldOf[fieldIn(err)]
	}
	return r
}

// fieldIn returns the field of a request that the API has refused, or "".
func fieldIn(err error) string {
	if refused, ok := errors.AsType[*connect.Error](err); ok {
		return detail[*revokdv1.ErrorDetail](refused).GetField()
	}
	return ""
}

// kindIn returns the kind of a refusal of the API, or "".
func kindIn(err error) string {
	if refused, ok := errors.AsType[*connect.Error](err); ok {
		return detail[*revokdv1.ErrorDetail](refused).GetKind()
	}
	return ""
}

// fail shows an error on a page of its own.
func (v *visit) fail(err error) {
	text := v.refuse(err).Problem
	if v.show("error", text) != nil { // the template is at fault
		http.Error(v.w, text, http.StatusInternalServerError)
	}
}

// typed returns the text of a field for the page that shows it again. A token is in no page, and neither is a
// credential.
func (v *visit) typed(name string) string {
	text := v.form.Get(name)
	if strings.Contains(text, "eyJ") || strings.Contains(text, credential) {
		return ""
	}
	return text
}

// credential is how the bearer tokens of revokd begin. See package bearer.
const credential = "rvk_"

// words describes an error for the person, with the status of the answer. Errors of the API have a text for callers,
// and say which limit was passed.
func words(err error) (text string, status int) {
	var own say
	var field wrong
	var refused *connect.Error
	switch {
	case errors.As(err, &own):
		return string(own), http.StatusBadRequest
	case errors.As(err, &field):
		return field.text, http.StatusBadRequest
	case !errors.As(err, &refused):
		return "The node could not make this page.", http.StatusInternalServerError
	}
	message, why := refused.Message(), detail[*revokdv1.ErrorDetail](refused)
	if why.GetLimit() != "" && strings.HasPrefix(message, why.GetField()+": "+why.GetKind()) { // the rest is for programs
		message = strings.ReplaceAll(why.GetField(), "_", " ") + ": " + why.GetLimit()
	}
	text, status = sentence(message), http.StatusBadRequest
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

// detail returns the detail of an error that has the type T, or nil.
func detail[T any](err *connect.Error) (none T) {
	for _, d := range err.Details() {
		if m, err := d.Value(); err == nil {
			if found, ok := m.(T); ok {
				return found
			}
		}
	}
	return none
}
