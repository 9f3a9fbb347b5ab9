package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/revocation"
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
