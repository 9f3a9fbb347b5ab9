package console

import (
	"cmp"
	"errors"
	"net/url"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
	"github.com/revokd/revokd/internal/shared/wire"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// The kinds of a subject.
const (
	kindToken   = "token"
	kindUser    = "user"
	kindSession = "session"
	kindClient  = "client"
	kindTenant  = "tenant"
	kindKey     = "signing key"
	// kindEntry is a rule on the Blocks page whose subject is unknown, because only a hash of its ids is stored.
	kindEntry     = "entry"
	kindEverybody = "everybody"
)

// subject is the token, user or other id that a person looks up or acts on. It travels between pages in an encrypted
// hidden field, so that no page contains a token.
type subject struct {
	Kind   string
	Text   string           // the token or the id
	Issuer *string          // nil if no issuer was given; "" for tokens without iss
	Tenant string           // if set, limits the user, session or client id to this tenant
	More   revocation.Match // further claims that the tokens must have
	// Known has the claim values that the person typed in when a lookup asked for them. An empty value means that the
	// tokens lack the claim. They only refine the lookup, and do not narrow a logout or a block.
	Known  map[string]string
	Keep   string      // the token that "log out all other devices" exempts
	Undo   *undoTarget // the rule to take back
	Listed bool        // the person has come from the list of blocks
}

// noIssuer is the value of a form's issuer field that selects tokens without an iss claim.
const noIssuer = "(none)"

// subjectFromForm returns the subject of a form: from its encrypted hidden field if there is one, or else from what was
// typed.
func (v *request) subjectFromForm() (s subject, err error) {
	if text := v.form.Get("subject"); text != "" {
		if !v.decrypt(v.inSession("subject"), text, &s) {
			return s, userError("This page is too old: it is from an earlier sign-in. Look it up again.")
		}
		return s, nil
	}

	s.Kind = v.form.Get("kind")
	if s.Kind == "key" {
		s.Kind = kindKey
	}
	if raw, ok := extractJWT(v.form.Get("text")); ok && s.Kind != kindEverybody && s.Kind != kindKey {
		return subject{Kind: kindToken, Text: raw}, nil // a token needs no kind and no issuer
	}

	switch issuer := strings.TrimSpace(v.form.Get("issuer")); {
	case issuer == noIssuer:
		s.Issuer = new(string)
	case holdsSecret(issuer):
		return s, fieldError{"issuer", "This looks like a token. Name an issuer, such as https://login.example.com."}
	case isIssuerPattern(issuer): // a wildcard is valid in the configuration, but is never a token's iss
		return s, fieldError{"issuer", "Name a single issuer, without a star, such as https://login.example.com."}
	case issuer != "":
		s.Issuer = &issuer
	}

	switch s.Kind {
	case kindEverybody:
		return v.narrowToCredential(s)
	case kindUser, kindSession, kindClient, kindTenant, kindKey:
	default:
		return s, fieldError{"kind", "Say whether the id is that of a user, a session, a client or a tenant."}
	}
	if s.Text, err = cleanID("text", s.Kind, v.form.Get("text")); err != nil {
		return s, err
	}
	if tenant := strings.TrimSpace(v.form.Get("tenant")); tenant != "" && s.Kind != kindTenant {
		if s.Tenant, err = cleanID("tenant", kindTenant, tenant); err != nil {
			return s, err
		}
	}
	return v.narrowToCredential(s)
}

// cleanID validates and trims an id that was typed into a form field. Its errors are worded for the person.
func cleanID(field, kind, text string) (id string, err error) {
	id, err = revocation.Clean(kind, text)
	refused, ok := errors.AsType[*revocation.FieldError](err)
	if token.Resembles(text) && (!ok || refused.ValueKind != "token") {
		return "", fieldError{field, "This looks like a damaged token, and is no id of a " + kind + ". " +
			"Copy the token again, from its first character to its last."}
	}
	if ok {
		if refused.Kind == "missing" {
			return "", fieldError{field, "Paste a token, or type an id."}
		}
		if refused.ValueKind == "token" {
			text := "This is a whole token, and no id of a " + kind + "."
			if kind == kindKey {
				text += ` Look the token up first: its page shows the id under "Signing key".`
			}
			return "", fieldError{field, text}
		}
		return "", fieldError{field, "This is no id of a " + kind + ": " + refused.Limit + "."}
	}

	if strings.HasPrefix(id, credentialPrefix) {
		return "", fieldError{field, "This is no id of a " + kind + ", but a credential of revokd. Keep it secret."}
	}
	return id, err
}

// isIssuerPattern reports whether an issuer name has a wildcard.
func isIssuerPattern(issuer string) bool { return strings.Contains(issuer, "*") }

// extractJWT returns the JWT in pasted input. It recognises one by "eyJ", the base64 of a JSON object's beginning.
func extractJWT(text string) (raw string, ok bool) {
	raw, err := revocation.Clean(kindToken, text)
	return raw, err == nil && strings.HasPrefix(raw, "eyJ")
}

// who returns the subject as a Who message, or nil if it is not a user, session, client or tenant.
func (s *subject) who() *revokdv1.Who {
	w := &revokdv1.Who{Issuer: s.Issuer, Tenant: s.Tenant}
	if len(s.More.Names()) > 0 {
		w.Match = wire.MatchMessage(s.More)
	}
	switch s.Kind {
	case kindUser:
		w.User = s.Text
	case kindSession:
		w.Session = s.Text
	case kindClient:
		w.Client = s.Text
	case kindTenant:
		w.Tenant = s.Text
	default:
		return nil
	}
	return w
}

// lookupPage is the data of the page with the lookup form.
type lookupPage struct {
	formError
	Text    string // the id that was typed
	Kind    string
	Issuer  string
	Tenant  string
	Open    string // which extra form to expand: "all" (log out everybody), "key" (revoke a key) or none
	Grants  []subject
	Wide    bool // the person may log out all users of an issuer
	Several bool // the node may have several issuers, so the form has a field for one
	// NeedsTenant and NeedsIssuer say whether a lookup by id requires these fields. ActsNeedIssuer says whether an
	// action requires the issuer.
	NeedsTenant, NeedsIssuer, ActsNeedIssuer bool

	AllIssuers bool     // an action without an issuer applies to every issuer
	Issuers    []string // the configured issuers whose names have no wildcard
	Empty      bool     // the node has no revocations
	Dev        bool
	Host       string // this node's address for sample commands; empty if it is the default
	Writes     bool
}

func (v *request) serveLookupForm() error { return v.showLookupForm(nil) }

// showLookupForm shows the lookup form. problem, if not nil, is the error of the previous attempt.
func (v *request) showLookupForm(problem error) error {
	res, err := v.revocationAPI().Status(v.r.Context(), connect.NewRequest(&revokdv1.StatusRequest{}))
	if err != nil {
		return err
	}

	data := lookupPage{
		formError: v.reportFormError(problem), Kind: cmp.Or(v.form.Get("kind"), kindUser),
		Text: v.redactedField("text"), Issuer: v.redactedField("issuer"),
		Empty: res.Msg.GetRecords() == 0 && !v.limited(), Dev: res.Msg.GetDev(),
		Writes: v.hasRights(admission.Logout),
	}
	data.Tenant = v.redactedField("tenant")
	data.Grants = v.grants()
	data.Wide = v.hasRights(admission.Logout|admission.Wide) && (len(data.Grants) == 0 ||
		slices.ContainsFunc(data.Grants, func(g subject) bool { return g.Kind == kindEverybody }))
	data.NeedsTenant = v.requiresField("tenant", subject{Kind: kindUser, Text: "any"})
	if v.r.Host != "127.0.0.1:"+nodeurl.DefaultPort { // the default of --addr
		data.Host = v.r.Host
	}

	if policy := v.cfg.Checker.Policy(); !policy.Together {
		names := policy.IssuerNames()
		data.Several = len(names) != 1 || slices.ContainsFunc(names, isIssuerPattern)
		_, granted := v.credential.GrantedIssuer()
		data.NeedsIssuer = !granted && (len(names) == 0 || slices.ContainsFunc(names, isIssuerPattern)) ||
			v.requiresField("issuer", subject{Kind: kindUser, Text: "any"})
		data.ActsNeedIssuer = v.caller.Writes && v.cfg.Writer.NeedsIssuer(v.credential)
		data.AllIssuers = !granted && !data.ActsNeedIssuer
		for _, name := range slices.DeleteFunc(names, isIssuerPattern) {
			if !v.limited() || slices.ContainsFunc(data.Grants, func(g subject) bool {
				return g.Issuer == nil || *g.Issuer == name
			}) {
				data.Issuers = append(data.Issuers, cmp.Or(name, noIssuer))
			}
		}
	}

	// The page has collapsed forms to log out everybody and to revoke a key. If one was submitted, expand it again.
	data.Open = map[string]string{kindEverybody: "all", kindKey: "key", "key": "key"}[data.Kind]
	if data.Open != "" {
		data.Kind = kindUser
		if data.Field != "" { // the field ids of the extra forms have the form's name as a prefix
			data.Field = data.Open + "-" + data.Field
		}
	}
	return v.show("lookup", data)
}

// refillLookupForm shows the lookup form again with an error, filled in with the subject from an earlier page.
func (v *request) refillLookupForm(s subject, problem error) error {
	if v.form.Get("subject") != "" && s.Kind != kindToken && s.Kind != kindEntry {
		v.form = url.Values{"kind": {s.Kind}, "text": {s.Text}, "tenant": {s.Tenant}}
		if s.Issuer != nil {
			v.form.Set("issuer", cmp.Or(*s.Issuer, noIssuer))
		}
	}
	return v.showLookupForm(problem)
}
