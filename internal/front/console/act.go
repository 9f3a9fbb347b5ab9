package console

import (
	"cmp"
	"crypto/rand"
	"errors"
	"html/template"
	"slices"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// The acts.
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

// longestBlock is the largest number of days for which a node accepts a block.
const longestBlock = 399

// act is something that a person can do.
type act struct {
	Name, Text, Effect string
	Reason             revokdv1.Reason // the usual one
	Advice             string          // names a part of the template "advice"
}

// Undo says what helps after a mistake.
func (a act) Undo() string {
	switch a.Name {
	case actBlock:
		return "A block can be lifted at any time."
	case actKey:
		return "An administrator can take this back on the page Blocks."
	case actUnblock, actWithdraw:
		return ""
	}
	return "This cannot be taken back."
}

// signsIn says that people can sign in again after a logout, if the answer to it allows that promise.
func signsIn(r *revokdv1.RevokeResponse) string {
	doubt := func(n *revokdv1.Note) bool { return n.GetKind() == revocation.NoteNeedsIAT }
	if r.GetUsableAfter() == nil || slices.ContainsFunc(r.GetNotes(), doubt) {
		return ""
	}
	return "A new login is accepted, so whoever is logged out by mistake can sign in again."
}

// describe describes an act on a subject.
func describe(s *subject, name string) (a act, ok bool) {
	a = act{Name: name, Reason: revokdv1.Reason_REASON_LOGOUT}
	if name != actBlock && (s.Kind == aToken || s.Kind == aUser || s.Kind == aSession) {
		a.Advice = "device"
	}
	switch {
	case s.Undo != nil:
		a = s.Undo.act()
		return a, a.Name == name
	case name == actKey && s.Kind == aKey:
		a.Text, a.Effect = "Revoke the key", "All tokens that this key has signed are refused, also new ones."
		a.Reason, a.Advice = revokdv1.Reason_REASON_KEY_COMPROMISED, "key"
	case s.Kind == aKey, s.Kind == anEntry:
		return a, false
	case name == actToken && s.Kind == aToken:
		a.Text, a.Effect = "Log out this token", "This one token is refused. Other tokens of the user stay valid."
	case name == actSession && (s.Kind == aToken || s.Kind == aSession):
		a.Text, a.Effect = "Log out this session", "All tokens of this session are refused, also renewed ones. Other sessions of the user stay valid."
	case name == actAll && (s.Kind == aToken || s.Kind == aUser):
		a.Text, a.Effect = "Log out all devices", "All tokens of this user that were issued until now are refused."
	case name == actOthers && (s.Kind == aToken || s.Kind == aUser):
		a.Text, a.Effect = "Log out all other devices", "All tokens of this user that were issued until now are refused, except those of the session that is kept."
	case name == actAll && (s.Kind == aClient || s.Kind == aTenant):
		a.Text, a.Effect = "Log out everybody of this "+s.Kind, "All tokens of this "+s.Kind+" that were issued until now are refused, of every user."
	case name == actAll && s.Kind == everybody:
		a.Text, a.Effect = "Log out everybody", "All tokens that were issued until now are refused, of every user."
		a.Advice = everybody
	case name == actBlock && s.Kind != aSession && s.Kind != everybody:
		a.Text, a.Effect, a.Reason = "Block the "+blocked(s), "All tokens of this "+blocked(s)+" are refused, also those of a new login.", revokdv1.Reason_REASON_USER_SUSPENDED
	default:
		return a, false
	}
	return a, true
}

// blocked returns the kind of what a block of a subject concerns.
func blocked(s *subject) string {
	if s.Kind == aToken {
		return aUser
	}
	return s.Kind
}

// wide reports whether an act concerns many people.
func (s *subject) wide() bool {
	return s.Kind == aClient || s.Kind == aTenant || s.Kind == aKey || s.Kind == everybody
}

// offer has the acts that suit a finding.
type offer struct {
	Acts             []act
	Keeps            bool // the session to keep has to be shown by a token
	Block            *act
	First, Last, Day string // for the end of a block
}

func (v *visit) offer(f *finding) *offer {
	s, o := &subject{Kind: f.Kind}, new(offer)
	add := func(name string, fits bool) {
		if a, ok := describe(s, name); ok && fits {
			o.Acts = append(o.Acts, a)
		}
	}
	user := f.Token == nil || f.Token.User != ""
	add(actToken, f.State != stateExpired)
	add(actSession, f.Token == nil || f.Token.Session != "")
	add(actAll, user)
	add(actKey, !f.Later)
	if o.Keeps = f.Kind == aUser; !o.Keeps {
		add(actOthers, user && f.State == stateActive)
	}
	if a, ok := describe(s, actBlock); ok && user {
		o.Block = &a
		o.First, o.Last, o.Day = v.day(0), v.day(longestBlock), cmp.Or(v.typed("until"), v.day(7))
	}
	if len(o.Acts) == 0 {
		return nil
	}
	return o
}

// day returns the day in n days, as forms have it.
func (v *visit) day(n int) string { return v.cfg.Now().UTC().AddDate(0, 0, n).Format(time.DateOnly) }

func (v *visit) wrongDay() error {
	return wrong{"until", "Choose the last day of the block, from " + v.day(0) + " to " + v.day(longestBlock) + "."}
}

// plan is what a page shows before something is done.
type plan struct {
	refusal
	act
	Subject string // sealed
	Kind    string // of the id
	Whom    template.HTML
	Stays   *facts // of the token that is kept
	Listed  bool   // see subject.Listed
	Until   string // of a block, as typed
	Offset  string // of Until; see [visit.offset]
	Remains string // of a threshold, as typed
	Ends    time.Time
	Longer  time.Time // see [visit.longerBlock]
	Wide    bool
	Nothing string // why the act would change nothing; empty: it would
	Later   string // see signsIn
	Notes   []string
	Checks  *revokdv1.RehearseResponse
	Since   time.Time
	Reasons []reason
	Comment string
	Once    string                 // makes a repeated request harmless
	Confirm *revokdv1.Confirmation // the API asks for a second confirmation
}

type reason struct {
	Number int32
	Text   string
	Chosen bool
}

// act shows what an act would do, or does it if the form comes from that page.
func (v *visit) act() error {
	s, err := v.subject()
	if err != nil {
		return v.searchAgain(err)
	}
	if text := v.form.Get("keep"); text != "" {
		s.Keep = text
	}
	if v.form.Get("act") == actUnblock && s.Undo == nil {
		if err := v.onlyBlock(&s); err != nil {
			return v.back(s, err)
		}
	}
	a, ok := describe(&s, v.form.Get("act"))
	if !ok {
		return say("There is no such act.")
	}
	p := &plan{
		act: a, Kind: s.Kind, Whom: s.Whom(), Wide: s.wide(), Listed: s.Listed, Until: v.form.Get("until"),
		Offset: v.form.Get("until-offset"), Comment: v.form.Get("comment"), Once: v.form.Get("once"),
	}
	if n, err := strconv.ParseInt(v.form.Get("reason"), 10, 32); err == nil {
		p.Reason = revokdv1.Reason(n)
	}
	request, err := v.request(&s, p)
	if err != nil {
		return v.back(s, err)
	}
	if p.Once != "" {
		return v.carryOut(&s, request, p)
	}
	return v.rehearse(&s, request, p)
}

// back shows the page on which an act was chosen, with the reason why it cannot be done.
func (v *visit) back(s subject, problem error) error {
	switch {
	case s.Listed:
		return v.blocksWith(problem)
	case s.Kind != aToken && s.Issuer == nil && fieldIn(problem) == "match.iss":
		return v.retype(s, wrong{"issuer", "Nothing was done. Name the issuer: each has its own users."})
	case s.Kind == everybody || s.Kind == aKey && s.Undo == nil:
		return v.retype(s, problem)
	}
	return v.find(s, problem)
}

// request makes the message for an act. It is a rehearsal, which holds every kind.
func (v *visit) request(s *subject, p *plan) (_ *revokdv1.RehearseRequest, err error) {
	if s.Undo != nil {
		return v.undoRequest(s.Undo, p)
	}
	m, who := &revokdv1.RevokeRequest{Reason: p.Reason, Comment: p.Comment}, s.who()
	var match *revokdv1.Match
	switch {
	case s.Kind == aToken:
		if match, who, err = v.ownerOf(s.Text, p); err != nil {
			return nil, err
		}
		m.Target = &revokdv1.RevokeRequest_Token{Token: s.Text}
		m.Scope = map[string]revokdv1.Scope{
			actToken: revokdv1.Scope_SCOPE_TOKEN, actSession: revokdv1.Scope_SCOPE_SESSION, actAll: revokdv1.Scope_SCOPE_SUBJECT, actOthers: revokdv1.Scope_SCOPE_SUBJECT,
		}[p.Name]
	case who != nil:
		m.Target = &revokdv1.RevokeRequest_Who{Who: who}
	default:
		if match = wire.MatchMessage(s.More); s.Issuer != nil {
			match.Claims["iss"] = *s.Issuer
		}
		if s.Kind == aKey {
			match.Claims[revocation.HeaderKID] = s.Text
		}
		m.Target = &revokdv1.RevokeRequest_Match{Match: match}
	}
	switch p.Name {
	case actBlock:
		day, err := time.Parse(time.DateOnly, p.Until)
		if err != nil {
			return nil, v.wrongDay()
		}
		p.Ends = day.AddDate(0, 0, 1).Add(-v.offset("until"))
		block := &revokdv1.BlockRequest{
			Match: match, Who: who, ExpiresAt: timestamppb.New(p.Ends), Reason: p.Reason, Comment: p.Comment,
		}
		return &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Block{Block: block}}, nil
	case actOthers:
		if p.Stays, err = v.kept(s); err != nil {
			return nil, err
		}
		m.Keep = &revokdv1.Keep{Kept: &revokdv1.Keep_Token{Token: s.Keep}}
	}
	return &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Revoke{Revoke: m}}, nil
}

// ownerOf returns the user of a token within the grants of the person, and names that user in the plan. The node
// verifies the token when it is looked up.
func (v *visit) ownerOf(raw string, p *plan) (*revokdv1.Match, *revokdv1.Who, error) {
	claims, err := token.ParseUnverified(raw)
	if err != nil {
		return nil, nil, say("This is no token.")
	}
	m, err := v.cfg.Checker.Policy().User(claims)
	if err == nil && v.credential != nil {
		m, err = v.credential.Narrow(m, claims.Find)
	}
	if p.Whom = "a token that names no user"; err != nil {
		return nil, nil, nil // the API refuses what needs a user
	}
	p.Whom = v.subjectOf(m).Whom()
	match, who := v.target(m)
	return match, who, nil
}

// kept checks the token that "log out all others" leaves alone. A typed session could be wrong, and then nothing stays.
func (v *visit) kept(s *subject) (*facts, error) {
	if s.Kind == aToken {
		s.Keep = s.Text
	}
	raw, ok := tokenIn(s.Keep)
	if !ok {
		return nil, wrong{"keep", "Paste a whole token from the device that stays. Without one, log out all devices."}
	}
	s.Keep = raw
	f, err := v.look(subject{Kind: aToken, Text: raw})
	switch {
	case err != nil:
		why, _ := words(err)
		return nil, wrong{"keep", why}
	case f.State == stateRevoked && v.form.Get("once") == "" || f.State == stateExpired:
		return nil, wrong{"keep", "This token is " + f.State + ", so it cannot stay. Paste one that works."}
	case s.Kind != aToken && !f.Token.of(s):
		return nil, wrong{"keep", "This token is not one of this user. Paste a token from the device that stays."}
	}
	return f.Token, nil
}

// rehearse shows what an act would do.
func (v *visit) rehearse(s *subject, m *revokdv1.RehearseRequest, p *plan) error {
	res, err := v.revocations().Rehearse(v.r.Context(), connect.NewRequest(m))
	if p.Name == actBlock && (fieldIn(err) == "expires_at" || err == nil && res.Msg.GetResult().GetOutcome() == revokdv1.Outcome_OUTCOME_ALREADY_EXPIRED) {
		err = v.wrongDay()
	}
	if refused, ok := errors.AsType[*connect.Error](err); ok && s.Kind != aToken {
		if d := detail[*revokdv1.ErrorDetail](refused); d.GetKind() == "lockout" { // the write offers a confirmation
			p.Subject, p.Notes = v.sealed("subject", *s), []string{sentence("the next login would be refused too: " + d.GetLimit())}
			return v.showPlan(p)
		}
	}
	if err != nil {
		return v.back(*s, err)
	}
	p.Subject, p.Checks, p.Notes = v.sealed("subject", *s), res.Msg, notesIn(res.Msg.GetResult())
	p.Later = signsIn(res.Msg.GetResult())
	if p.Name == actBlock {
		p.Longer = v.longerBlock(s, p.Ends)
	}
	if res.Msg.GetChecks() > 0 {
		p.Since = res.Msg.GetChecksSince().AsTime()
	}
	switch res.Msg.GetResult().GetOutcome() {
	case revokdv1.Outcome_OUTCOME_COVERED:
		p.Nothing = "An earlier revocation already refuses these tokens, for at least as long."
	case revokdv1.Outcome_OUTCOME_ALREADY_EXPIRED:
		p.Nothing = "These tokens have expired, so nobody accepts them any more."
	}
	return v.showPlan(p)
}

func (v *visit) showPlan(p *plan) error {
	p.Comment = v.typed("comment")
	if p.Once == "" {
		p.Once = rand.Text()
	}
	for n := int32(1); revokdv1.Reason_name[n] != ""; n++ {
		p.Reasons = append(p.Reasons, reason{n, reasonText(revokdv1.Reason(n)), n == int32(p.Reason)})
	}
	return v.show("plan", p)
}

func notesIn(r *revokdv1.RevokeResponse) (notes []string) {
	for _, n := range r.GetNotes() {
		text := sentence(n.GetMessage())
		if n.GetKind() == revocation.NoteKeyIDNeeded && r.GetOutcome() != revokdv1.Outcome_OUTCOME_WITHDRAWN {
			text = "Tell the developers: an application that does not send the whole token to revokd must now send " +
				"its key_id. Otherwise it accepts new tokens of this key, and refuses older tokens of all keys."
		}
		notes = append(notes, text)
	}
	return notes
}

// longerBlock returns the end of a block of the same kind that outlasts a planned one, or the zero time.
func (v *visit) longerBlock(s *subject, ends time.Time) (longest time.Time) {
	f, err := v.look(*s)
	if err != nil {
		return longest
	}
	for _, r := range f.Rules {
		if r.undo != nil && r.undo.act().Name == actUnblock && v.subjectOf(*r.undo.Match).Kind == blocked(s) &&
			r.Until.After(ends) && r.Until.After(longest) {
			longest = r.Until
		}
	}
	return longest
}

// done is what a page shows after an act.
type done struct {
	Text      string
	Act       act
	Whom      template.HTML
	Ends      time.Time // of a block
	Problem   string    // the write is in force here, but too few nodes have confirmed it
	Notes     []string
	Changed   bool
	Holders   *holders // nil: nothing was written
	Now       *finding // what a look-up says afterwards
	Unchecked string   // why Now is nil
}

// carryOut sends the request and shows the receipt.
func (v *visit) carryOut(s *subject, m *revokdv1.RehearseRequest, p *plan) error {
	p.Subject = v.sealed("subject", *s)
	if p.Wide && v.form.Get("sure") == "" {
		p.refusal = v.refuse(wrong{"sure", "Nothing was done. This concerns many people: tick the box if you mean it."})
		return v.showPlan(p)
	}
	res, err := v.write(m, &revokdv1.WriteOptions{IdempotencyKey: p.Once, Confirmation: v.form.Get("confirmation")})
	d := &done{Act: p.act, Whom: p.Whom, Ends: p.Ends, Notes: notesIn(res)}
	if refused, ok := errors.AsType[*connect.Error](err); ok {
		p.Confirm = detail[*revokdv1.Confirmation](refused)
		receipt := detail[*revokdv1.Receipt](refused)
		if p.Confirm == nil && receipt == nil {
			p.refusal = v.refuse(err)
		}
		if receipt == nil {
			return v.showPlan(p)
		}
		held := holdersOf(receipt)
		d.Text, d.Changed, d.Holders = "It is stored on this node", true, &held
		d.Problem, _ = words(err)
		v.lookAgain(s, d)
		return v.show("done", d)
	}
	if err != nil {
		return err
	}
	v.lookAgain(s, d)
	switch res.GetOutcome() {
	case revokdv1.Outcome_OUTCOME_COVERED:
		d.Text = "It was in force already"
	case revokdv1.Outcome_OUTCOME_ALREADY_EXPIRED:
		d.Text = "The tokens had expired already"
	case revokdv1.Outcome_OUTCOME_UNBLOCKED, revokdv1.Outcome_OUTCOME_WITHDRAWN:
		d.Text = v.undone(s.Undo, d.Now)
	default:
		d.Text, d.Changed = achieved(p.Name, d.Now), true
	}
	if len(res.GetReceipt().GetConfirmed()) > 0 {
		held := holdersOf(res.GetReceipt())
		d.Holders = &held
	}
	return v.show("done", d)
}

// lookAgain finds out what is true after an act. After "log out all others" that is asked of the token that stays.
func (v *visit) lookAgain(s *subject, d *done) {
	asked := *s
	if d.Act.Name == actOthers {
		asked = subject{Kind: aToken, Text: s.Keep}
	}
	now, err := v.look(asked)
	if d.Now = now; err != nil {
		d.Now = nil
		d.Unchecked, _ = words(err)
	} else if d.Act.Name == actOthers && now.State == stateActive {
		now.Why = "It is the one from the device that stays, and it gets in."
	}
}

// achieved returns the heading after an act that refuses tokens, by what is true now. now may be nil.
func achieved(name string, now *finding) string {
	switch {
	case now == nil:
	case name == actOthers && now.State == stateRevoked:
		return "Logged out, also the device that was to stay"
	case name != actOthers && now.State == stateActive && (now.Token != nil || name == actBlock || name == actKey):
		return "Stored, but still not refused"
	}
	return cmp.Or(map[string]string{actBlock: "Blocked", actKey: "The key is revoked"}[name], "Logged out")
}

// write sends the request that a rehearsal holds.
func (v *visit) write(m *revokdv1.RehearseRequest, o *revokdv1.WriteOptions) (*revokdv1.RevokeResponse, error) {
	ctx, api := v.r.Context(), v.revocations()
	var res *connect.Response[revokdv1.RevokeResponse]
	var err error
	switch r := m.GetRequest().(type) {
	case *revokdv1.RehearseRequest_Revoke:
		r.Revoke.Options = o
		res, err = api.Revoke(ctx, connect.NewRequest(r.Revoke))
	case *revokdv1.RehearseRequest_Block:
		r.Block.Options = o
		res, err = api.Block(ctx, connect.NewRequest(r.Block))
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
