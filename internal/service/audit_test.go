package service

import (
	"context"
	"fmt"
	"testing"

	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/node"
)

// A write that too few nodes have confirmed is still in force, so its audit line says "unconfirmed" and not "refused".
func TestUnconfirmedWriteIsNotAuditedAsRefused(t *testing.T) {
	err := fmt.Errorf("%w: %w", node.ErrAck, context.DeadlineExceeded)
	var e audit.Event
	describeError(&e, err)

	if e.Outcome != "unconfirmed" {
		t.Errorf("describeError(ErrAck) sets Outcome = %q, want unconfirmed", e.Outcome)
	}
	if e.Error != "ack" {
		t.Errorf("describeError(ErrAck) sets Error = %q, want ack", e.Error)
	}
}
