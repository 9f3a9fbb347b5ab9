package refusal

import "errors"

// The errors that only a sidecar returns.
var (
	ErrNoNode = Passed(Refusal{
		Code: Unavailable, Kind: "no_node", RetryAfter: 1,
		Message: "no node has answered this sidecar; whether a write was carried out is open",
	})
	ErrSidecarRefused = Passed(Refusal{
		Code: Unavailable, Kind: "no_node", RetryAfter: 1,
		Message: "the nodes do not accept the credential of this sidecar",
	})
	ErrNotHere = Passed(Refusal{
		Code: Unavailable, Kind: "no_node", RetryAfter: 1,
		Message: "the write was carried out, but the checks of this sidecar do not see it yet",
	})
)

// Passed wraps a refusal from another process, such as the node behind a sidecar, in an error for which [Of] returns
// that refusal.
func Passed(r Refusal) error {
	// A refusal from the network has no Cause, and one for an item of a batch has no RetryAfter either. Restore both
	// from the matching row of the table.
	for i := range table {
		if row := &table[i]; row.Code == r.Code && row.Kind == r.Kind && row.Message == r.Message {
			r.Cause = row.err
			r.RetryAfter = max(r.RetryAfter, row.RetryAfter)
			break
		}
	}
	return &forwardedError{r}
}

type forwardedError struct{ Refusal }

func (p *forwardedError) Error() string { return p.Message }

// asForwarded returns the refusal that [Passed] has wrapped in err, if any.
func asForwarded(err error) (Refusal, bool) {
	if p, ok := errors.AsType[*forwardedError](err); ok {
		return p.Refusal, true
	}
	return Refusal{}, false
}
