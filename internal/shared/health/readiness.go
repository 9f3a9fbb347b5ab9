package health

import (
	"slices"
	"strings"
)

// FullPath is the page that answers like /readyz, but with the confidential conditions, and only to callers who may
// read the status. /readyz names it in the header HeaderFull if it needs no credential.
const (
	FullPath   = "/conditions"
	HeaderFull = "Revokd-Conditions"
)

// Readiness is the answer of /readyz. Anybody can read it.
type Readiness struct {
	Ready      bool     `json:"ready"` // a load balancer may send callers here
	WaitingFor []string `json:"waitingFor,omitempty"`
	Warnings   []string `json:"warnings,omitempty"`
	Notes      []string `json:"notes,omitempty"`
	Conditions []Label  `json:"conditions,omitempty"`
}

// Label names a condition for programs.
type Label struct {
	Kind     string   `json:"kind"`
	Severity Severity `json:"severity"`
}

// Readiness sorts the conditions into the fields of /readyz.
func (l List) Readiness() (r Readiness) {
	for _, c := range l {
		lines := &r.Notes
		switch {
		case c.Unready || c.Kind == Lagging:
			lines = &r.WaitingFor
		case c.Severity != Info || c.Warns:
			lines = &r.Warnings
		}
		*lines = slices.Compact(append(*lines, c.Line(c.Public)))
		r.Conditions = slices.Compact(append(r.Conditions, Label{c.Name, c.Severity}))
	}
	r.Ready = len(r.WaitingFor) == 0
	return r
}

// VotersDown is the error of a change that would leave the nodes without a quorum. It names the voters that are down.
type VotersDown []string

func (e VotersDown) Error() string { return "these voters are down: " + strings.Join(e, ", ") }
