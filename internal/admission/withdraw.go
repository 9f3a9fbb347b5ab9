package admission

import (
	"errors"

	"github.com/revokd/revokd/revocation"
)

// ErrWithdrawal: a withdrawal needs a code. The [*ConfirmError] contains it.
var ErrWithdrawal = errors.New("the withdrawal is to be confirmed")

// ConfirmWithdrawal returns a [*ConfirmError] unless a code confirms a withdrawal. The code belongs to the effect too,
// so it does not take back a threshold that came after the caller has read the effect.
func (t *Ticket) ConfirmWithdrawal(r *revocation.Request, effect, code string) error {
	if t.rehearsal || t.by == nil || !t.by.Remote {
		return nil
	}
	id := "withdraw\x00" + t.by.ID + "\x00" + effect
	if t.gate.confirms(code, id, r) {
		return nil
	}
	return t.gate.ask(id, r, &ConfirmError{Effect: effect, Refusal: ErrWithdrawal})
}
