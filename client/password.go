package client

import (
	"context"
	"fmt"
	"slices"

	"github.com/revokd/revokd/revocation"
)

// ChangePassword calls save, which stores the new password of the token's user, and logs that user's other devices out
// before and after it: see [Client.LogoutOtherDevices]. The first logout keeps a session from outliving the old
// password, and the second ends the logins in between. Only the second waits until a new login works.
//
// Verify the current password first. save must have committed the new one when it returns.
//
// If the first logout fails, save is not called. The second is made even if save fails or ctx has ended, because the
// password may be stored all the same. An error of save is returned as it is.
func (c *Client) ChangePassword(ctx context.Context, token string, save func() error, o ...Option) (Receipt, error) {
	return logoutAround(save, o, func(o []Option) (Receipt, error) { return c.LogoutOtherDevices(ctx, token, o...) })
}

// ResetPassword is [Client.ChangePassword] for a caller without a token. It ends all sessions of the user: see
// [Client.LogoutUser].
func (c *Client) ResetPassword(ctx context.Context, who Who, save func() error, o ...Option) (Receipt, error) {
	return logoutAround(save, o, func(o []Option) (Receipt, error) { return c.LogoutUser(ctx, who, o...) })
}

// logoutAround calls logout before and after save.
func logoutAround(save func() error, o []Option, logout func([]Option) (Receipt, error)) (r Receipt, err error) {
	// With an idempotency key, the node would take the second logout for a retry of the first.
	if w, _ := applyOptions(o); save == nil || w.idempotencyKey != "" {
		return Receipt{}, fmt.Errorf("%w: a password change needs a save function, and no IdempotencyKey", ErrConfig)
	}

	o = slices.Concat([]Option{Because(revocation.ReasonPasswordChanged)}, o)
	if r, err := logout(append(o, func(w *writeOptions) { w.noWait = true })); err != nil {
		return r, err
	}

	defer func() { // also after a panic
		receipt, logoutErr := logout(o)
		if err == nil {
			r, err = receipt, logoutErr
		}
	}()
	return Receipt{}, save()
}
