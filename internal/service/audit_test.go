package service

import (
	"context"
	"fmt"
	"testing"

	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/node"
)

// A write that fewer nodes than asked for have confirmed is in force: the audit must not call it refused.
func TestAuditOfUnconfirmed(t *testing.T) {
	err := fmt.Errorf("%w: %w", node.ErrAck, context.DeadlineExceeded)
	var e audit.Event
	failed(&e, err)
	if e.Outcome != "unconfirmed" || e.Error != "ack" {
		t.Errorf("%+v", e)
	}
}
