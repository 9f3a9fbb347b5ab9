package console

import (
	"cmp"
	"context"
	"html/template"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// resultPage is the data of the page that is shown after an action.
type resultPage struct {
	Text    string
	Act     action
	Whom    template.HTML
	Ends    time.Time // when the block expires, if the action is a block
	Problem string    // why the write has failed although it is stored
	Notes   []string
	Void    []string // why the write matches no token
	Changed bool
	Holders *confirmations // the nodes that have the write; nil if nothing was written
	At      time.Time      // when the action was carried out
	Earlier bool           // that was in an earlier request

	Now       *lookupResult `json:"-"` // the result of a lookup after the action
	Unchecked string        `json:"-"` // why Now is nil
}

// The headings after a write that is stored, but has not done what it says.
const (
	voidHeading       = "Stored, but it matches no token"
	incompleteHeading = "Stored, but incomplete"
)

// isStoredFailure reports whether err is that of a write which is in force, and misses some or all of its tokens.
func isStoredFailure(err error) bool {
	return errorKind(err) == "void" || errorKind(err) == "incomplete"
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

	if isStoredFailure(err) {
		d.Text = incompleteHeading
		d.Problem = v.hideAdminAdvice(asSentence(wire.Detail[revokdv1.ErrorDetail](err).GetLimit()))
		if errorKind(err) == "void" {
			d.Text, d.Problem, d.Void = voidHeading, "", []string{d.Problem}
		}
		d.Changed = true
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
		d.Text = voidHeading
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
