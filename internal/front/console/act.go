package console

import (
	"cmp"
	"context"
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

// The names of the actions, as forms send them.
const (
	actToken    = "token"
	actSession  = "session"
	actAll      = "all"
	actOthers   = "others"
	actBlock    = "block"
	actUnblock  = "unblock"
	actKey      = "key"
	actWithdraw = "withdraw"
)

// maxBlockDays is the largest number of days for which a node accepts a block.
const maxBlockDays = 399

// action describes an action that the console offers, such as logging a user out or blocking one.
type action struct {
	// Name is a constant such as actBlock, Text is the label of the button, and Effect describes what the action does.
	Name, Text, Effect string
	Reason             revokdv1.Reason // the revocation reason that the form preselects
	Advice             string          // selects a section of the template "advice"
}

// Undo returns a sentence on whether and how the action can be undone.
func (a action) Undo() string {
	switch a.Name {
	case actBlock:
		return "A block can be lifted at any time. If its reason is a stolen credential, a reused token, a changed " +
			"password or a deleted user, it also logs out all devices, and that cannot be taken back."
	case actKey:
		return "An administrator can take this back on the page Blocks."
	case actUnblock, actWithdraw:
		return ""
	}
	return "This cannot be taken back."
}

// newLoginSentence returns a sentence that says that a new login works after the logout, or "" if the response does not
// guarantee that.
func newLoginSentence(r *revokdv1.RevokeResponse) string {
	doubt := func(n *revokdv1.Note) bool { return n.GetKind() == revocation.NoteNeedsIAT }
	if r.GetUsableAfter() == nil || slices.ContainsFunc(r.GetNotes(), doubt) {
		return ""
	}
	return "A new login is accepted, so whoever is logged out by mistake can sign in again."
}

// actionFor returns the action with this name for a subject. ok is false if it does not apply to that kind of subject.
func actionFor(s *subject, name string) (a action, ok bool) {
	a = action{Name: name, Reason: revokdv1.Reason_REASON_LOGOUT}
	if name != actBlock && (s.Kind == kindToken || s.Kind == kindUser || s.Kind == kindSession) {
		a.Advice = "device"
	}

	switch {
	case s.Undo != nil:
		a = s.Undo.action()
		return a, a.Name == name
	case name == actKey && s.Kind == kindKey:
		a.Text = "Revoke the key"
		a.Effect = "All tokens that this key has signed are rejected, also new ones."
		a.Reason = revokdv1.Reason_REASON_KEY_COMPROMISED
		a.Advice = "key"
	case s.Kind == kindKey, s.Kind == kindEntry:
		return a, false
	case name == actToken && s.Kind == kindToken:
		a.Text = "Log out this token"
		a.Effect = "This one token is rejected. Other tokens of the user stay valid."
	case name == actSession && (s.Kind == kindToken || s.Kind == kindSession):
		a.Text = "Log out this session"
		a.Effect = "All tokens of this session are rejected, also renewed ones. " +
			"Other sessions of the user stay valid."
	case name == actAll && (s.Kind == kindToken || s.Kind == kindUser):
		a.Text = "Log out all devices"
		a.Effect = "All tokens of this user that were issued until now are rejected."
	case name == actOthers && (s.Kind == kindToken || s.Kind == kindUser):
		a.Text = "Log out all other devices"
		a.Effect = "All tokens of this user that were issued until now are rejected, " +
			"except those of the exempted session."
	case name == actAll && (s.Kind == kindClient || s.Kind == kindTenant):
		a.Text = "Log out everybody of this " + s.Kind
		a.Effect = "All tokens of this " + s.Kind + " that were issued until now are rejected, of every user."
	case name == actAll && s.Kind == kindEverybody:
		a.Text = "Log out everybody"
		a.Effect = "All tokens that were issued until now are rejected, of every user."
		a.Advice = kindEverybody
	case name == actBlock && s.Kind != kindSession && s.Kind != kindEverybody:
		a.Text = "Block the " + blockedKind(s)
		a.Effect = "All tokens of this " + blockedKind(s) + " are rejected, also those of a new login."
		a.Reason = revokdv1.Reason_REASON_USER_SUSPENDED
	default:
		return a, false
	}
	return a, true
}

// blockedKind returns the kind of subject that a block applies to: for a token, that is its user.
func blockedKind(s *subject) string {
	if s.Kind == kindToken {
		return kindUser
	}
	return s.Kind
}

// affectsManyUsers reports whether an action on the subject affects many users.
func (s *subject) affectsManyUsers() bool {
	return s.Kind == kindClient || s.Kind == kindTenant || s.Kind == kindKey || s.Kind == kindEverybody
}

// offeredActions lists the actions that are available for the result of a lookup.
type offeredActions struct {
	Acts []action
	// Keeps is true to offer "log out all other devices", with a field for a token of the device that stays logged in.
	Keeps bool
	Block *action
	// First, Last and Day are the minimum, maximum and default of the date input for the last day of a block.
	First, Last, Day string
}

// offerActions returns the actions that the signed-in person may perform on the result of a lookup, or nil if there are
// none.
func (v *request) offerActions(f *lookupResult) *offeredActions {
	s := &subject{Kind: f.Kind}
	o := new(offeredActions)
	add := func(name string, fits bool) {
		if a, ok := actionFor(s, name); ok && fits && v.mayDo(name, s) {
			o.Acts = append(o.Acts, a)
		}
	}

	user := f.Token == nil || f.Token.User != ""
	add(actToken, f.State != stateExpired)
	add(actSession, f.Token == nil || f.Token.Session != "")
	add(actAll, user)
	add(actKey, !f.Later)
	o.Keeps = f.Kind == kindUser && v.mayDo(actOthers, s)
	if f.Kind != kindUser {
		add(actOthers, user && f.State == stateActive)
	}
	if a, ok := actionFor(s, actBlock); ok && user && v.mayDo(actBlock, s) {
		o.Block = &a
		o.First = v.dateInDays(0)
		o.Last = v.dateInDays(maxBlockDays)
		o.Day = cmp.Or(v.redactedField("until"), v.dateInDays(7))
	}

	if len(o.Acts) == 0 && o.Block == nil {
		return nil
	}
	return o
}

// dateInDays returns the date n days from now, in the format of a date input.
func (v *request) dateInDays(n int) string {
	return v.cfg.Now().UTC().AddDate(0, 0, n).Format(time.DateOnly)
}

func (v *request) blockEndError() error {
	days := v.dateInDays(0) + " to " + v.dateInDays(maxBlockDays)
	return fieldError{"until", "Choose the last day of the block, from " + days + ", or none."}
}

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

// resultPage is the data of the page that is shown after an action.
type resultPage struct {
	Text    string
	Act     action
	Whom    template.HTML
	Ends    time.Time // when the block expires, if the action is a block
	Problem string    // the error, if the write is stored on this node but too few others have confirmed it
	Notes   []string
	Void    []string // why the write matches no token
	Changed bool
	Holders *confirmations // the nodes that have the write; nil if nothing was written
	At      time.Time      // when the action was carried out
	Earlier bool           // that was in an earlier request

	Now       *lookupResult `json:"-"` // the result of a lookup after the action
	Unchecked string        `json:"-"` // why Now is nil
}

// execute performs the confirmed action m and returns its result. If the action is refused or needs another
// confirmation, it returns nil, and says why in p.
func (v *request) execute(s *subject, m *revokdv1.RehearseRequest, p *previewPage) *resultPage {
	var problem error
	switch {
	case p.Wide && v.form.Get("sure") == "":
		problem = fieldError{"sure", "Nothing was done. This concerns many people: tick the box if you mean it."}
	case holdsSecret(p.Comment):
		problem = fieldError{"comment", "Nothing was done. Leave tokens out of the comment: the history keeps it."}
	}
	if problem != nil {
		p.formError = v.reportFormError(problem)
		return nil
	}

	res, err := v.write(m, &revokdv1.WriteOptions{Confirmation: v.form.Get("confirmation")})
	d := &resultPage{
		Act: p.action, Whom: p.Whom, Ends: blockEnd(res), Notes: generalNotes(res), Void: noMatchNotes(res),
		At: v.cfg.Now(),
	}
	v.hideAdminAdviceInAll(d.Notes, d.Void)

	if errorKind(err) == "incomplete" { // the block is stored, but not the logout that its reason asks for
		d.Text = "Blocked, but not logged out"
		d.Problem = asSentence(wire.Detail[revokdv1.ErrorDetail](err).GetLimit())
		v.lookUpAfterAction(s, d)
		return d
	}

	// An error with a receipt means that the write is stored, but not confirmed. Any other API error leads back to the
	// preview page, which shows it or asks for a second confirmation.
	if err != nil {
		p.Confirm = wire.Detail[revokdv1.Confirmation](err)
		receipt := wire.Detail[revokdv1.Receipt](err)
		if p.Confirm == nil && receipt == nil {
			p.formError = v.reportFormError(err)
		}
		if receipt == nil {
			return nil
		}
		held := confirmationsOf(receipt)
		d.Text = "It is stored on this node"
		d.Changed = true
		d.Holders = &held
		d.Problem = "Too few other nodes have confirmed it in time. Until they have it, they may answer as before."
		v.lookUpAfterAction(s, d)
		return d
	}

	v.lookUpAfterAction(s, d)
	switch res.GetOutcome() {
	case revokdv1.Outcome_OUTCOME_COVERED:
		d.Text = "It was in force already"
	case revokdv1.Outcome_OUTCOME_ALREADY_EXPIRED:
		d.Text = "The tokens had expired already"
	case revokdv1.Outcome_OUTCOME_UNBLOCKED, revokdv1.Outcome_OUTCOME_WITHDRAWN:
		d.Text = v.undoHeading(s.Undo, d.Now)
	default:
		d.Text = resultHeading(p.Name, d.Now)
		d.Changed = true
	}
	if len(d.Void) > 0 {
		d.Text = "Stored, but it matches no token"
	}

	if len(res.GetReceipt().GetConfirmed()) > 0 {
		held := confirmationsOf(res.GetReceipt())
		d.Holders = &held
	}
	return d
}

// lookUpAfterAction looks the subject up again and stores its new state in d. After "log out all other devices", it
// looks up the token that should have stayed valid instead.
func (v *request) lookUpAfterAction(s *subject, d *resultPage) {
	asked := *s
	if d.Act.Name == actOthers {
		asked = subject{Kind: kindToken, Text: s.Keep}
	}

	now, err := v.lookUp(asked)
	d.Now = now
	if err != nil {
		d.Now = nil
		d.Unchecked, _ = messageAndStatus(err)
	} else if d.Act.Name == actOthers && now.State == stateActive {
		now.Why = "It is the one from the device that stays, and it gets in."
	}
}

// resultHeading returns the page heading after the logout or block with this name. now is the result of looking the
// subject up after the write, or nil if that lookup failed.
func resultHeading(name string, now *lookupResult) string {
	switch {
	case now == nil:
	case name == actOthers && now.State == stateRevoked:
		return "Logged out, also the device that was to stay"
	case name != actOthers && now.State == stateActive && (now.Token != nil || name == actBlock || name == actKey):
		return "Stored, but still not rejected"
	}
	return cmp.Or(map[string]string{actBlock: "Blocked", actKey: "The key is revoked"}[name], "Logged out")
}

// write executes the request that m wraps. A logout or a block completes even if the browser disconnects.
func (v *request) write(m *revokdv1.RehearseRequest, o *revokdv1.WriteOptions) (*revokdv1.RevokeResponse, error) {
	ctx := v.r.Context()
	api := v.revocationAPI()
	var res *connect.Response[revokdv1.RevokeResponse]
	var err error
	switch r := m.GetRequest().(type) {
	case *revokdv1.RehearseRequest_Revoke:
		r.Revoke.Options = o
		res, err = api.Revoke(context.WithoutCancel(ctx), connect.NewRequest(r.Revoke))
	case *revokdv1.RehearseRequest_Block:
		r.Block.Options = o
		res, err = api.Block(context.WithoutCancel(ctx), connect.NewRequest(r.Block))
	case *revokdv1.RehearseRequest_Unblock:
		r.Unblock.Options = o
		res, err = api.Unblock(ctx, connect.NewRequest(r.Unblock))
	case *revokdv1.RehearseRequest_Withdraw:
		r.Withdraw.Options = o
		res, err = api.Withdraw(ctx, connect.NewRequest(r.Withdraw))
	}
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}
