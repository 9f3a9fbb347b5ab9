package console

import (
	"cmp"
	"errors"
	"net/url"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/wire"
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
	aKey      = "signing key"
	anEntry   = "entry" // of the list of blocks, without a name
	everybody = "everybody"
)

// subject is what somebody looks up or acts on. Between pages it is in a sealed field, so that a token is in no page.
type subject struct {
	Kind   string
	Text   string           // the token or the id
	Issuer *string          // nil: not named
	Tenant string           // the id means only the user, session or client of this tenant
	More   revocation.Match // further claims that the tokens must have
	// Known has answers to the questions of a look-up, by claim; "": the tokens have none. Acts do not depend on them.
	Known  map[string]string
	Keep   string // the token that "log out all others" leaves alone
	Undo   *undo  // the rule to take back
	Listed bool   // the person has come from the list of blocks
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
	if s.Kind = v.form.Get("kind"); s.Kind == "key" {
		s.Kind = aKey
	}
	if raw, ok := tokenIn(v.form.Get("text")); ok && s.Kind != everybody && s.Kind != aKey {
		return subject{Kind: aToken, Text: raw}, nil // a token needs no kind and no issuer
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
		return v.narrow(s)
	case aUser, aSession, aClient, aTenant, aKey:
	default:
		return s, wrong{"kind", "Say whether the id is that of a user, a session, a client or a tenant."}
	}
	if s.Text, err = cleanID("text", s.Kind, v.form.Get("text")); err != nil {
		return s, err
	}
	if tenant := strings.TrimSpace(v.form.Get("tenant")); tenant != "" && s.Kind != aTenant {
		if s.Tenant, err = cleanID("tenant", aTenant, tenant); err != nil {
			return s, err
		}
	}
	return v.narrow(s)
}

// cleanID returns the id in what somebody has typed into a field.
func cleanID(field, kind, text string) (id string, err error) {
	id, err = revocation.Clean(kind, text)
	if refused, ok := errors.AsType[*revocation.FieldError](err); ok {
		if refused.Kind == "missing" {
			return "", wrong{field, "Paste a token, or type an id."}
		}
		if refused.ValueKind == "token" {
			text := "This is a whole token, and no id of a " + kind + "."
			if kind == aKey {
				text += ` Look the token up first: its page shows the id under "Signing key".`
			}
			return "", wrong{field, text}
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

// who returns the people that a subject stands for, or nil if it has no such id.
func (s *subject) who() *revokdv1.Who {
	w := &revokdv1.Who{Issuer: s.Issuer, Tenant: s.Tenant}
	if len(s.More.Names()) > 0 {
		w.Match = wire.MatchMessage(s.More)
	}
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
	Tenant  string
	Open    string // the problem is in the form for everybody ("all") or for a key ("key")
	Grants  []subject
	Wide    bool     // the person may act for everybody of an issuer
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
	data.Tenant, data.Grants = v.typed("tenant"), v.grants()
	data.Wide = data.Writes && (len(data.Grants) == 0 ||
		slices.ContainsFunc(data.Grants, func(g subject) bool { return g.Kind == everybody }))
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
	if data.Open = map[string]string{everybody: "all", aKey: "key", "key": "key"}[data.Kind]; data.Open != "" {
		if data.Kind = aUser; data.Field != "" { // these forms have their own fields
			data.Field = data.Open + "-" + data.Field
		}
	}
	return v.show("lookup", data)
}

// retype shows the form again, with what was typed for a subject on an earlier page.
func (v *visit) retype(s subject, problem error) error {
	if v.form.Get("subject") != "" && s.Kind != aToken && s.Kind != anEntry {
		v.form = url.Values{"kind": {s.Kind}, "text": {s.Text}, "tenant": {s.Tenant}}
		if s.Issuer != nil {
			v.form.Set("issuer", cmp.Or(*s.Issuer, noIssuer))
		}
	}
	return v.searchAgain(problem)
}
