package console

import (
	"crypto/rand"
	"html/template"
	"net/url"
	"slices"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/wire"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// previewPage is the data of the preview page, which shows the effect of an action before the person confirms it.
type previewPage struct {
	formError
	action
	Subject string // the subject, encrypted for a hidden form field
	Kind    string // the kind of subject, such as kindUser
	Whom    template.HTML
	Stays   *tokenSummary // the token that is exempt from the logout
	Listed  bool          // the person came from the Blocks page
	Until   string        // the last day of a block, as typed
	Offset  string        // the time zone of Until; see [request.utcOffset]
	// Remains is the lower minimum, or "none", that was typed to replace a rule on the minimum value of a version
	// claim.
	Remains string
	Ends    time.Time // when the block expires, which may be an earlier one that lasts longer
	Wide    bool      // the action affects many users, so the person must tick a checkbox
	Nothing string    // why the action would change nothing; empty if it has an effect
	Later   string    // a sentence saying that a new login will work; may be empty
	Notes   []string
	Void    []string // why the action would match no token
	Limited bool     // Checks counts only the tokens within the person's grant
	Checks  *revokdv1.RehearseResponse
	Since   time.Time
	Reasons []reasonOption
	Comment string
	Once    string                 // random; tells this form from that of another preview
	Confirm *revokdv1.Confirmation // set if the API asks for a second confirmation
}

// reasonOption is an option in the preview page's list of revocation reasons.
type reasonOption struct {
	Number int32
	Text   string
	Chosen bool
}

// serveAction previews an action, or executes it if the form comes from the preview page.
func (v *request) serveAction() error {
	s, err := v.subjectFromForm()
	if err != nil {
		return v.showLookupForm(err)
	}
	if earlier := new(resultPage); v.decrypt(v.inSession("result"), v.form.Get("result"), earlier) {
		return v.showEarlierResult(&s, *earlier)
	}

	// Only the preview page's form has the field once. If it is there, the person has confirmed the action.
	sent := new(submission)
	if v.form.Get("once") != "" && v.caller.Writes {
		sent = v.submissions.of(v.form, v.cfg.Now())
	}
	sent.Lock()
	defer sent.Unlock()
	if sent.result != nil {
		return v.showEarlierResult(&s, *sent.result)
	}

	if text := v.form.Get("keep"); text != "" {
		s.Keep = text
	}
	if v.form.Get("act") == actUnblock && s.Undo == nil {
		if err := v.selectOnlyBlock(&s); err != nil {
			return v.returnWithError(s, err)
		}
	}

	a, ok := actionFor(&s, v.form.Get("act"))
	if !ok {
		return userError("There is no such act.")
	}
	p := &previewPage{
		action: a, Kind: s.Kind, Whom: s.Whom(), Wide: s.affectsManyUsers(), Listed: s.Listed,
		Until:  v.form.Get("until"),
		Offset: v.form.Get("until-offset"), Comment: v.form.Get("comment"), Once: v.form.Get("once"),
	}
	if n, err := strconv.ParseInt(v.form.Get("reason"), 10, 32); err == nil {
		p.Reason = revokdv1.Reason(n)
	}

	m, err := v.apiRequest(&s, p)
	if err != nil {
		return v.returnWithError(s, err)
	}

	if p.Once == "" {
		return v.preview(&s, m, p)
	}

	p.Subject = v.encrypt(v.inSession("subject"), s)
	sent.result = v.execute(&s, m, p)
	if sent.result == nil {
		return v.showPreview(p)
	}
	return v.showResult(&s, *sent.result)
}

// returnWithError returns to the page on which an action was chosen, and shows why the action is not possible.
func (v *request) returnWithError(s subject, problem error) error {
	switch {
	case s.Listed:
		return v.showBlocks(problem)
	case s.Kind != kindToken && s.Issuer == nil && errorField(problem) == "match.iss":
		return v.refillLookupForm(s, fieldError{"issuer", "Nothing was done. Name the issuer: each has its own users."})
	case s.Kind == kindEverybody || s.Kind == kindKey && s.Undo == nil:
		return v.refillLookupForm(s, problem)
	}
	return v.showLookupResult(s, problem)
}

// apiRequest builds the API request for an action. It is wrapped in a RehearseRequest (a dry run), which can hold every
// kind of write.
func (v *request) apiRequest(s *subject, p *previewPage) (_ *revokdv1.RehearseRequest, err error) {
	if s.Undo != nil {
		return v.undoRequest(s.Undo, p)
	}

	// Name the tokens to revoke: by the token itself, by ids, or by claim values.
	m := &revokdv1.RevokeRequest{Reason: p.Reason, Comment: p.Comment}
	who := s.who()
	var match *revokdv1.Match
	switch {
	case s.Kind == kindToken:
		if match, who, err = v.resolveTokenOwner(s.Text, p); err != nil {
			return nil, err
		}
		m.Target = &revokdv1.RevokeRequest_Token{Token: s.Text}
		m.Verified = v.cfg.Checker.Keyless() // see lookUpToken
		m.Scope = map[string]revokdv1.Scope{
			actToken: revokdv1.Scope_SCOPE_TOKEN, actSession: revokdv1.Scope_SCOPE_SESSION, actAll: revokdv1.Scope_SCOPE_SUBJECT, actOthers: revokdv1.Scope_SCOPE_SUBJECT,
		}[p.Name]
	case who != nil:
		m.Target = &revokdv1.RevokeRequest_Who{Who: who}
	default:
		match = wire.MatchMessage(s.More)
		if s.Issuer != nil {
			match.Claims["iss"] = *s.Issuer
		}
		if s.Kind == kindKey {
			match.Claims[revocation.HeaderKID] = s.Text
		}
		m.Target = &revokdv1.RevokeRequest_Match{Match: match}
	}

	switch p.Name {
	case actBlock:
		block := &revokdv1.BlockRequest{Match: match, Who: who, Reason: p.Reason, Comment: p.Comment}
		if p.Until != "" {
			day, err := time.Parse(time.DateOnly, p.Until)
			if err != nil {
				return nil, v.blockEndError()
			}
			block.ExpiresAt = timestamppb.New(day.AddDate(0, 0, 1).Add(-v.utcOffset("until")))
		}
		return &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Block{Block: block}}, nil
	case actOthers:
		if p.Stays, err = v.validateExemptToken(s); err != nil {
			return nil, err
		}
		m.Keep = &revokdv1.Keep{Kept: &revokdv1.Keep_Token{Token: s.Keep}, Verified: v.cfg.Checker.Keyless()}
	}
	return &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Revoke{Revoke: m}}, nil
}

// resolveTokenOwner identifies the user of a token, as either a Match or a Who, and describes that user in p.Whom. If
// the signed-in person is limited to a tenant or the like, the result is limited too. Both results are nil if no such
// user is found. The token is not verified here: the lookup has done that.
func (v *request) resolveTokenOwner(raw string, p *previewPage) (*revokdv1.Match, *revokdv1.Who, error) {
	claims, err := token.ParseUnverified(raw)
	if err != nil {
		return nil, nil, userError("This is no token.")
	}

	m, err := v.cfg.Checker.Policy().User(claims)
	if err == nil && v.credential != nil {
		m, err = v.credential.Narrow(m, claims.Find)
	}
	p.Whom = "a token that names no user"
	if err != nil {
		return nil, nil, nil // the API refuses the actions that need a user
	}

	p.Whom = v.subjectOf(m).Whom()
	match, who := v.matchOrWho(m)
	return match, who, nil
}

// otherIDsOf returns the matches that a logout with this token has besides user, such as userID beside email.
func (v *request) otherIDsOf(claims *revocation.Claims, user revocation.Match) []revocation.Match {
	logout := &revocation.Request{Action: revocation.Revoke, Match: user, Token: claims}
	return revocation.NewTokenStats().SameUser(v.cfg.Checker.Policy(), logout, nil)
}

// validateExemptToken validates the token that "log out all other devices" exempts. The form asks for a token and not a
// session id, because a mistyped id would exempt nothing.
func (v *request) validateExemptToken(s *subject) (*tokenSummary, error) {
	if s.Kind == kindToken {
		s.Keep = s.Text
	}
	raw, ok := extractJWT(s.Keep)
	if !ok {
		const advice = "Paste a whole token from the device that stays. Without one, log out all devices."
		return nil, fieldError{"keep", advice}
	}
	s.Keep = raw

	f, err := v.lookUp(subject{Kind: kindToken, Text: raw})
	switch {
	case err != nil:
		why, _ := messageAndStatus(err)
		return nil, fieldError{"keep", why}
	case f.State == stateRevoked && v.form.Get("once") == "" || f.State == stateExpired:
		return nil, fieldError{"keep", "This token is " + f.State + ", so it cannot stay. Paste one that works."}
	case s.Kind != kindToken && !f.Token.belongsTo(s):
		return nil, fieldError{"keep", "This token is not one of this user. Paste a token from the device that stays."}
	}
	return f.Token, nil
}

// preview runs an action as a dry run, and shows the preview.
func (v *request) preview(s *subject, m *revokdv1.RehearseRequest, p *previewPage) error {
	res, err := v.revocationAPI().Rehearse(v.r.Context(), connect.NewRequest(m))
	if p.Name == actBlock && (errorField(err) == "expires_at" ||
		err == nil && res.Msg.GetResult().GetOutcome() == revokdv1.Outcome_OUTCOME_ALREADY_EXPIRED) {
		err = v.blockEndError()
	}
	if err != nil {
		return v.returnWithError(*s, err)
	}

	p.Subject = v.encrypt(v.inSession("subject"), *s)
	p.Checks, p.Limited = res.Msg, v.limited()
	p.Notes = generalNotes(res.Msg.GetResult())
	p.Later = newLoginSentence(res.Msg.GetResult())
	p.Void = noMatchNotes(res.Msg.GetResult())
	p.Ends = blockEnd(res.Msg.GetResult())
	if res.Msg.GetChecks() > 0 {
		p.Since = res.Msg.GetChecksSince().AsTime()
	}

	switch res.Msg.GetResult().GetOutcome() {
	case revokdv1.Outcome_OUTCOME_COVERED:
		p.Nothing = "An earlier revocation already rejects these tokens, for at least as long."
		if p.Name == actBlock { // its reason is yet to be chosen, and may add a logout
			p.Nothing = ""
		}
	case revokdv1.Outcome_OUTCOME_ALREADY_EXPIRED:
		p.Nothing = "These tokens have expired, so nobody accepts them any more."
	}
	return v.showPreview(p)
}

// showPreview shows the preview page.
func (v *request) showPreview(p *previewPage) error {
	p.Comment = v.redactedField("comment")
	v.hideAdminAdviceInAll(p.Notes, p.Void)
	if p.Once == "" {
		p.Once = rand.Text()
	}
	v.showAgainBy("/act", url.Values{
		"subject": {p.Subject}, "act": {p.Name}, "until": {p.Until}, "until-offset": {p.Offset}, "remains": {p.Remains},
	})

	for n := int32(1); revokdv1.Reason_name[n] != ""; n++ {
		p.Reasons = append(p.Reasons, reasonOption{n, reasonText(revokdv1.Reason(n)), n == int32(p.Reason)})
	}
	return v.show("plan", p)
}

func isNoMatchNote(n *revokdv1.Note) bool { return revocation.Note{Kind: n.GetKind()}.Void() }

// noMatchNotes returns the notes which say that a write matches no token.
func noMatchNotes(r *revokdv1.RevokeResponse) (notes []string) {
	for _, n := range r.GetNotes() {
		if isNoMatchNote(n) {
			notes = append(notes, asSentence(n.GetMessage()))
		}
	}
	return notes
}

// generalNotes returns the notes of r as sentences, except those that noMatchNotes returns.
func generalNotes(r *revokdv1.RevokeResponse) (notes []string) {
	void := slices.ContainsFunc(r.GetNotes(), isNoMatchNote)
	for _, n := range r.GetNotes() {
		// If another note says that the write matches no token, NoteClaimNotSeen adds nothing.
		if isNoMatchNote(n) || void && n.GetKind() == revocation.NoteClaimNotSeen {
			continue
		}

		text := asSentence(n.GetMessage())
		if n.GetKind() == revocation.NoteKeyIDNeeded && r.GetOutcome() != revokdv1.Outcome_OUTCOME_WITHDRAWN {
			text = "Tell the developers: an application that does not send the whole token to revokd must now send " +
				"its key_id. Otherwise it accepts new tokens of this key, and rejects older tokens of all keys."
		}
		notes = append(notes, text)
	}
	return notes
}

// blockEnd returns the end of the block that is in force after a write, or the zero time if the write is no block.
func blockEnd(r *revokdv1.RevokeResponse) time.Time {
	if r.GetRule().GetKind() != revokdv1.RuleKind_RULE_KIND_BLOCK {
		return time.Time{}
	}
	return r.GetRule().GetExpiresAt().AsTime()
}
