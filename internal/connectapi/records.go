package connectapi

import (
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/service"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// Undoing is a request that takes a rule back.
type Undoing interface {
	GetMatch() *pb.Match
	GetWho() *pb.Who
	GetRecords() []string
}

// Undone returns an order for the rule that a request names, by its tokens or by its records.
func Undone(m Undoing) (o service.Order) {
	if len(m.GetRecords()) == 0 {
		return Named(m.GetMatch(), m.GetWho())
	}
	if o.Target = service.ByRecords; m.GetMatch() != nil || m.GetWho() != nil {
		o.Err = refusal.Bad("records", "conflict", "", "one of match, who and records")
	}
	for _, text := range m.GetRecords() {
		f, err := revocation.ParseFingerprint(text)
		if o.Records = append(o.Records, f); err != nil {
			o.Err = refusal.Bad("records", "malformed", "string", "32 hex digits each")
		}
	}
	return o
}

// Rule converts a rule.
func Rule(r revocation.Rule) *pb.Rule { return rule(r) }
