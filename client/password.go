package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/revocation"
)

// passwordMargin lies between the save and the second logout. A login that read the old password just before the save
// signs its token only after it has verified the hash, and the cutoff must be later than that.
const passwordMargin = time.Second

// ChangePassword calls save, which stores the new password of the token's user, and logs that user's other devices out
// before and after it: see [Client.LogoutOtherDevices]. The first logout keeps a session from outliving the old
// password. The second comes a second after save, so that it also ends a login that was still verifying the old
// password. The call returns when a new login works, usually within 2 s of save. A slower login must read the stored
// password again after it has signed, and fail if that has changed.
//
// Verify the current password first. save must have committed the new one when it returns.
//
// If the first logout fails, save is not called. The second is made even if save fails or ctx has ended, because the
// password may be stored all the same. An error of save is returned as it is.
func (c *Client) ChangePassword(ctx context.Context, token string, save func() error, o ...Option) (Receipt, error) {
	return c.logoutAround(save, o, func(o []Option) (Receipt, error) { return c.LogoutOtherDevices(ctx, token, o...) })
}

// ResetPassword is [Client.ChangePassword] for a caller without a token. It ends all sessions of the user: see
// [Client.LogoutUser]. To reset many passwords, call it concurrently, so that the waits overlap.
func (c *Client) ResetPassword(ctx context.Context, who Who, save func() error, o ...Option) (Receipt, error) {
	return c.logoutAround(save, o, func(o []Option) (Receipt, error) { return c.LogoutUser(ctx, who, o...) })
}

// logoutAround calls logout before and after save.
func (c *Client) logoutAround(
	save func() error, o []Option, logout func([]Option) (Receipt, error),
) (r Receipt, err error) {
	// With an idempotency key, the node would take the second logout for a retry of the first.
	if w, _ := applyOptions(o); save == nil || w.idempotencyKey != "" {
		return Receipt{}, fmt.Errorf("%w: a password change needs a save function, and no IdempotencyKey", ErrConfig)
	}
	end, ok := c.detached.beginChange()
	if !ok {
		return Receipt{}, ErrClosed
	}
	defer end()

	o = slices.Concat([]Option{Because(revocation.ReasonPasswordChanged)}, o)
	if r, err := logout(append(o, func(w *writeOptions) { w.noWait = true })); err != nil {
		return r, err
	}

	saved := false
	defer func() { // also after a panic
		if !replica.HooksOf(&c.cfg).NoPasswordMargin {
			due := make(chan struct{})
			time.AfterFunc(passwordMargin, func() { close(due) })
			o = append(o, func(w *writeOptions) { w.due = due })
		}
		receipt, logoutErr := logout(o)
		if saved {
			r, err = receipt, logoutErr
		} else if !errors.Is(logoutErr, errWriteContinues) {
			c.logDetachedFailure(logoutErr) // the caller gets the error of save
		}
	}()
	err = save()
	saved = err == nil
	return Receipt{}, err
}

// awaitDue waits until due is closed, unless it is nil. If ctx ends first, the error is like that of a call to a node.
func awaitDue(ctx context.Context, due <-chan struct{}) error {
	if due == nil {
		return nil
	}
	select {
	case <-due:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrUnavailable, ctx.Err())
	}
}
