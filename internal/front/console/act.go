package console

import (
	"cmp"
	"crypto/rand"
	"errors"
	"slices"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// The acts.
const (
	actToken   = "token"
	actSession = "session"
	actAll     = "all"
	actOthers  = "others"
	actBlock   = "block"
	actUnblock = "unblock"
)

// longestBlock is the largest number of days for which a node accepts a block.
const longestBlock = 399

// act is something that a person can do.
type act struct {
	Name, Text, Effect string
	Reason             revokdv1.Reason // the usual one
}

// Undo says what helps after a mistake.
func (a act) Undo() string {
	switch a.Name {
	case actBlock:
		return "A block can be lifted at any time."
	case actUnblock:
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
	switch {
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
	case name == actBlock && s.Kind != aSession && s.Kind != everybody:
		a.Text, a.Effect, a.Reason = "Block the "+blocked(s), "All tokens of this "+blocked(s)+" are refused, also those of a new login.", revokdv1.Reason_REASON_USER_SUSPENDED
	case name == actUnblock && s.Kind != aSession && s.Kind != everybody:
		a.Text, a.Effect, a.Reason = "Lift the block", "New logins of this "+blocked(s)+" are accepted again. What was revoked otherwise stays revoked.", revokdv1.Reason_REASON_REINSTATED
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
func (s *subject) wide() bool { return s.Kind == aClient || s.Kind == aTenant || s.Kind == everybody }

// offer has the acts that suit a finding.
type offer struct {
	Acts             []act
	Keeps            bool   // the session to keep has to be named
	Keep             string // what was typed for it
	Block, Lift      *act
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
	o.Keep = v.typed("keep")
	if o.Keeps = f.Kind == aUser; !o.Keeps {
		add(actOthers, user && f.State == stateActive)
	}
	if a, ok := describe(s, actBlock); ok && user {
		o.Block = &a
		o.First, o.Last, o.Day = v.day(0), v.day(longestBlock), cmp.Or(v.typed("until"), v.day(7))
	}
	for _, r := range f.Rules {
		if a, ok := describe(s, actUnblock); ok && r.Kind == "block" {
			o.Lift = &a
		}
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
	Who     string // the id, or the user of the token
	Until   string // of a block, as typed
	Ends    time.Time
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
	a, ok := describe(&s, v.form.Get("act"))
	if !ok {
		return say("There is no such act.")
	}
	request, p, err := v.request(&s, a)
	if err != nil {
		return v.find(s, err)
	}
	if v.form.Get("once") != "" {
		return v.carryOut(&s, request, p)
	}
	return v.rehearse(&s, request, p)
}

// request makes the message for an act. It is a rehearsal, which holds every kind.
func (v *visit) request(s *subject, a act) (*revokdv1.RehearseRequest, *plan, error) {
	p := &plan{act: a, Kind: s.Kind, Who: s.Text, Wide: s.wide(), Until: v.form.Get("until"), Comment: v.form.Get("comment"), Once: v.form.Get("once")}
	if n, err := strconv.ParseInt(v.form.Get("reason"), 10, 32); err == nil {
		p.Reason = revokdv1.Reason(n)
	}
	who := s.who()
	if s.Kind == aToken {
		claims, err := token.ParseUnverified(s.Text) // the node verifies it, and a block names the user
		if err != nil {
			return nil, p, err
		}
		f := v.factsOf(claims)
		p.Kind, p.Who, who = aUser, f.User, &revokdv1.Who{User: f.User}
		if !v.cfg.Checker.Policy().Together {
			who.Issuer = &f.Issuer
		}
	}
	switch a.Name {
	case actBlock:
		day, err := time.Parse(time.DateOnly, p.Until)
		if err != nil {
			return nil, p, v.wrongDay()
		}
		p.Ends = day.AddDate(0, 0, 1)
		m := &revokdv1.BlockRequest{Who: who, ExpiresAt: timestamppb.New(p.Ends), Reason: p.Reason, Comment: p.Comment}
		return &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Block{Block: m}}, p, nil
	case actUnblock:
		m := &revokdv1.UnblockRequest{Who: who, Reason: p.Reason, Comment: p.Comment}
		return &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Unblock{Unblock: m}}, p, nil
	}
	m := &revokdv1.RevokeRequest{Reason: p.Reason, Comment: p.Comment}
	switch s.Kind {
	case aToken:
		m.Target = &revokdv1.RevokeRequest_Token{Token: s.Text}
		m.Scope = map[string]revokdv1.Scope{
			actToken: revokdv1.Scope_SCOPE_TOKEN, actSession: revokdv1.Scope_SCOPE_SESSION, actAll: revokdv1.Scope_SCOPE_SUBJECT, actOthers: revokdv1.Scope_SCOPE_SUBJECT,
		}[a.Name]
	case everybody:
		match := &revokdv1.Match{}
		if s.Issuer != nil {
			match.Claims = map[string]string{"iss": *s.Issuer}
		}
		m.Target = &revokdv1.RevokeRequest_Match{Match: match}
	default:
		m.Target = &revokdv1.RevokeRequest_Who{Who: who}
	}
	if a.Name == actOthers {
		keep, err := kept(s)
		if err != nil {
			return nil, p, err
		}
		m.Keep = keep
	}
	return &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Revoke{Revoke: m}}, p, nil
}

// kept returns what "log out all others" leaves alone: the token that was looked up, or what was typed.
func kept(s *subject) (*revokdv1.Keep, error) {
	if s.Kind == aToken {
		return &revokdv1.Keep{Kept: &revokdv1.Keep_Token{Token: s.Text}}, nil
	}
	if raw, ok := tokenIn(s.Keep); ok {
		return &revokdv1.Keep{Kept: &revokdv1.Keep_Token{Token: raw}}, nil
	}
	session, err := cleanID("keep", aSession, s.Keep)
	if err != nil {
		return nil, wrong{"keep", "Name the session that stays, as your tokens have it, or paste a token of it."}
	}
	return &revokdv1.Keep{Kept: &revokdv1.Keep_Session{Session: session}}, nil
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
		if s.Kind == everybody {
			return v.searchAgain(err)
		}
		return v.find(*s, err)
	}
	p.Subject, p.Checks, p.Notes = v.sealed("subject", *s), res.Msg, notesIn(res.Msg.GetResult())
	p.Later = signsIn(res.Msg.GetResult())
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
		notes = append(notes, sentence(n.GetMessage()))
	}
	return notes
}

// done is what a page shows after an act.
type done struct {
	Text    string
	Problem string // the write is in force here, but too few nodes have confirmed it
	Later   string // see signsIn
	Notes   []string
	Changed *act     // nil: nothing was changed
	Holders *holders // nil: nothing was written
	Subject string   // sealed; empty for everybody
}

// carryOut sends the request and shows the receipt.
func (v *visit) carryOut(s *subject, m *revokdv1.RehearseRequest, p *plan) error {
	p.Subject = v.sealed("subject", *s)
	if p.Wide && v.form.Get("sure") == "" {
		p.refusal = v.refuse(wrong{"sure", "Nothing was done. This concerns many people: tick the box if you mean it."})
		return v.showPlan(p)
	}
	res, err := v.write(m, &revokdv1.WriteOptions{IdempotencyKey: p.Once, Confirmation: v.form.Get("confirmation")})
	d := &done{Notes: notesIn(res), Later: signsIn(res)}
	if s.Kind != everybody {
		d.Subject = v.sealed("subject", *s)
	}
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
		d.Text, d.Changed, d.Holders = "It is in force on this node", &p.act, &held
		d.Problem, _ = words(err)
		return v.show("done", d)
	}
	if err != nil {
		return err
	}
	switch res.GetOutcome() {
	case revokdv1.Outcome_OUTCOME_COVERED:
		d.Text = "It was in force already"
	case revokdv1.Outcome_OUTCOME_ALREADY_EXPIRED:
		d.Text = "The tokens had expired already"
	case revokdv1.Outcome_OUTCOME_UNBLOCKED:
		d.Text = "The block is lifted"
	default:
		d.Text, d.Changed = "Logged out", &p.act
		if p.Name == actBlock {
			d.Text = "Blocked"
		}
	}
	if len(res.GetReceipt().GetConfirmed()) > 0 {
		held := holdersOf(res.GetReceipt())
		d.Holders = &held
	}
	return v.show("done", d)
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
	}
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}
