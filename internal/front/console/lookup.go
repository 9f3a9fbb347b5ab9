package console

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// The kinds of a subject.
const (
	aToken    = "token"
	aUser     = "user"
	aSession  = "session"
	aClient   = "client"
	aTenant   = "tenant"
	everybody = "everybody"
)

// subject is what somebody looks up or acts on. Between pages it is in a sealed field, so that a token is in no page.
type subject struct {
	Kind   string
	Text   string  // the token or the id
	Issuer *string // nil: not named
	Keep   string  // the session or token that "log out all others" leaves alone
}

// noIssuer is what people choose for tokens without iss.
const noIssuer = "(none)"

// subject returns the subject of a form, from its sealed field or from what was typed.
func (v *visit) subject() (s subject, err error) {
	if text := v.form.Get("subject"); text != "" {
		if !v.opened("subject", text, &s) {
			return s, say("This page is too old. Look it up again.")
		}
		return s, nil
	}
	s.Kind = v.form.Get("kind")
	if raw, ok := tokenIn(v.form.Get("text")); ok && s.Kind != everybody { // a token needs no kind and no issuer
		return subject{Kind: aToken, Text: raw}, nil
	}
	switch issuer := strings.TrimSpace(v.form.Get("issuer")); {
	case issuer == noIssuer:
		s.Issuer = new(string)
	case isPattern(issuer): // no token has it
		return s, wrong{"issuer", "Name a single issuer, without a star, such as https://login.example.com."}
	case issuer != "":
		s.Issuer = &issuer
	}
	switch s.Kind {
	case everybody:
		return s, nil
	case aUser, aSession, aClient, aTenant:
	default:
		return s, wrong{"kind", "Say whether the id is that of a user, a session, a client or a tenant."}
	}
	s.Text, err = cleanID("text", s.Kind, v.form.Get("text"))
	return s, err
}

// cleanID returns the id in what somebody has typed into a field.
func cleanID(field, kind, text string) (id string, err error) {
	id, err = revocation.Clean(kind, text)
	if refused, ok := errors.AsType[*revocation.FieldError](err); ok {
		if refused.Kind == "missing" {
			return "", wrong{field, "Paste a token, or type an id."}
		}
		return "", wrong{field, "This is no id of a " + kind + ": " + refused.Limit + "."}
	}
	if strings.HasPrefix(id, credential) {
		return "", wrong{field, "This is no id of a " + kind + ", but a credential of revokd. Keep it secret."}
	}
	return id, err
}

// isPattern reports whether the name of an issuer stands for several.
func isPattern(issuer string) bool { return strings.Contains(issuer, "*") }

// tokenIn finds a token in a text. All tokens begin with the same letters, which are those of a JSON object in base64.
func tokenIn(text string) (raw string, ok bool) {
	raw, err := revocation.Clean(aToken, text)
	return raw, err == nil && strings.HasPrefix(raw, "eyJ")
}

// who returns the people that a subject stands for, or nil for everybody. The subject must not be a token.
func (s *subject) who() *revokdv1.Who {
	w := &revokdv1.Who{Issuer: s.Issuer}
	switch s.Kind {
	case aUser:
		w.User = s.Text
	case aSession:
		w.Session = s.Text
	case aClient:
		w.Client = s.Text
	case aTenant:
		w.Tenant = s.Text
	default:
		return nil
	}
	return w
}

// search is the form for a look-up.
type search struct {
	refusal
	Text    string // the id that was typed
	Kind    string
	Issuer  string
	All     bool     // the problem is in the form for everybody
	Several bool     // the issuer may have to be named
	Issuers []string // those without a pattern
	Empty   bool     // nothing is revoked
	Dev     bool
	Host    string // of this node, if the command line needs it
	Writes  bool
}

// lookup shows the form.
func (v *visit) lookup() error { return v.searchAgain(nil) }

// searchAgain shows the form with the problem of the last attempt.
func (v *visit) searchAgain(problem error) error {
	res, err := v.revocations().Status(v.r.Context(), connect.NewRequest(&revokdv1.StatusRequest{}))
	if err != nil {
		return err
	}
	data := search{refusal: v.refuse(problem), Kind: cmp.Or(v.form.Get("kind"), aUser), Text: v.typed("text"), Issuer: v.typed("issuer"), Empty: res.Msg.GetRecords() == 0, Dev: res.Msg.GetDev(), Writes: v.caller.Writes}
	if v.r.Host != "127.0.0.1:7950" { // the default of --addr
		data.Host = v.r.Host
	}
	if policy := v.cfg.Checker.Policy(); !policy.Together {
		names := policy.IssuerNames()
		data.Several = len(names) != 1 || slices.ContainsFunc(names, isPattern)
		for _, name := range slices.DeleteFunc(names, isPattern) {
			data.Issuers = append(data.Issuers, cmp.Or(name, noIssuer))
		}
	}
	if data.Kind == everybody { // its form has its own field for the issuer
		data.All, data.Kind = true, aUser
		if data.Field == "issuer" {
			data.Field = "all-issuer"
		}
	}
	return v.show("lookup", data)
}
