package node

import (
	"errors"
	"slices"
	"testing"
	"time"
)

// By default two voters acknowledge a write from both disks, so that it survives the loss of either.
func TestTwoVotersAcknowledgeFromBothDisks(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newVotingMesh(t, []string{"a", "b"}, 2)
		receipt, err := m.revoke("a", "both", AckDefault, 10*time.Second)
		if err != nil || !slices.Equal(receipt.Confirmed, []string{"a", "b"}) {
			t.Errorf("revoke() = %+v, %v; want a and b to confirm", receipt, err)
		}

		m.stops["b"]()
		if _, err := m.revoke("a", "one", AckDefault, time.Second); !errors.Is(err, ErrAck) {
			t.Errorf("revoke(without b) = %v, want ErrAck", err)
		}
		if _, err := m.revoke("a", "local", AckLocal, time.Second); err != nil {
			t.Errorf("revoke(without b, AckLocal) = %v, want nil", err)
		}
	})
}
