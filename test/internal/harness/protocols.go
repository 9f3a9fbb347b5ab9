//go:build unix

package harness

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// AnswerTable maps prefixes of a protocol's answers to their meanings. No key may be a prefix of another.
type AnswerTable map[string]Meanings

// Read returns the meanings of the answer whose parts are given. An unknown answer is returned as its own meaning, so
// that a failing test shows it.
func (table AnswerTable) Read(answer ...any) Meanings {
	text := strings.TrimSpace(fmt.Sprintln(answer...))
	for beginning, m := range table {
		if strings.HasPrefix(text, beginning) {
			return m
		}
	}
	return Meanings{text}
}

// WithSecret is an HTTP client that sends Secret as its bearer token.
type WithSecret struct {
	*http.Client
	Secret string
}

// Do sets the Authorization header of r and sends it.
func (w WithSecret) Do(r *http.Request) (*http.Response, error) {
	r.Header.Set("Authorization", "Bearer "+w.Secret)
	return w.Client.Do(r)
}

// ErrorKind returns the kind in an API error's ErrorDetail, or else the error's message.
func ErrorKind(err error) string {
	if coded, ok := errors.AsType[*connect.Error](err); ok {
		for _, d := range coded.Details() {
			if m, _ := d.Value(); m != nil {
				if detail, ok := m.(*revokdv1.ErrorDetail); ok {
					return detail.GetKind()
				}
			}
		}
	}
	return err.Error()
}

// ConsoleHeading matches the heading of a console page.
var ConsoleHeading = regexp.MustCompile(`<h1[^>]*>([^<]*)`)

// Settings of the nodes on which tests compare the protocols.
const (
	ProtocolIssuer = "https://id.test"      // its tokens live for at most an hour
	KeylessIssuer  = "https://keyless.test" // its JWKS endpoint answers 503
	ProtocolKey    = "the key of the issuer, 32 bytes or more"
	LogoutAddress  = "https://revokd.test/global-token-revocation"
)

// FormType is the content type of an HTML form.
const FormType = "application/x-www-form-urlencoded"

// Meanings lists what an answer can mean. It has several elements if the protocol cannot tell them apart.
type Meanings []string
