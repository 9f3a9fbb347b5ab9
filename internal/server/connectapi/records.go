package connectapi

import (
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// Undoing is a request that undoes a block or a revocation: an UnblockRequest or a WithdrawRequest.
type Undoing interface {
	GetMatch() *pb.Match
	GetWho() *pb.Who
	GetRecords() []string
}

// Undone returns a write request whose target is the block or revocation that m wants to undo. m selects it either by
// claims or by the fingerprints of its stored records. If m is invalid, the result has Err set.
func Undone(m Undoing) (o service.WriteRequest) {
	if len(m.GetRecords()) == 0 {
		return Named(m.GetMatch(), m.GetWho())
	}

	o.Target = service.ByRecords
	if m.GetMatch() != nil || m.GetWho() != nil {
		o.Err = refusal.Bad("records", "conflict", "", "one of match, who and records")
	}
	for _, text := range m.GetRecords() {
		f, err := revocation.ParseFingerprint(text)
		o.Records = append(o.Records, f)
		if err != nil {
			o.Err = refusal.Bad("records", "malformed", "string", "32 hex digits each")
		}
	}
	return o
}
