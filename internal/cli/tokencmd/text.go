package tokencmd

import (
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/revocation"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// enumNames returns the names of an enum's values in the form that users type, in the order of their numbers and
// without the zero value.
func enumNames(names map[int32]string, prefix string) []string {
	var out []string
	for _, n := range slices.Sorted(maps.Keys(names)) {
		if n != 0 {
			out = append(out, cmdutil.EnumName(names[n], prefix))
		}
	}
	return out
}

// ruleText formats a rule's kind and claim names, such as deny {iss, jti}.
func ruleText(r *revokdv1.Rule) string {
	s := cmdutil.EnumName(r.GetKind().String(), "RULE_KIND_") + " {" + strings.Join(r.GetClaims(), ", ") + "}"
	switch {
	case r.GetKind() == revokdv1.RuleKind_RULE_KIND_BELOW:
		s += fmt.Sprintf(" %s < %d", r.GetCompared(), r.GetBelow())
	case r.IssuedBefore != nil:
		s += " cutoff " + cmdutil.FormatTime(r.IssuedBefore)
	}
	return cmdutil.OneLine(s)
}

// ruleLine is ruleText plus the rule's creation time, reason and expiry.
func ruleLine(r *revokdv1.Rule) string {
	s := "rule " + ruleText(r)
	if r.Since != nil {
		s += " since " + cmdutil.FormatTime(r.Since)
	}
	if r.GetReason() != revokdv1.Reason_REASON_UNSPECIFIED {
		s += " reason " + cmdutil.EnumName(r.GetReason().String(), "REASON_")
	}
	if isEndless(r) {
		s += " without an end"
	} else if r.ExpiresAt != nil {
		word := " expires "
		if r.GetKind() == revokdv1.RuleKind_RULE_KIND_BLOCK {
			word = " ends by itself " // unlike other rules, a block can end while its tokens are still valid
		}
		s += word + cmdutil.FormatTime(r.ExpiresAt)
	}
	return s
}

// isEndless reports whether a rule lasts until it is lifted.
func isEndless(r *revokdv1.Rule) bool {
	return revocation.Endless(uint32(r.GetExpiresAt().GetSeconds()), time.Now().UnixMilli())
}

// verdictLine returns the first line of check and explain.
func verdictLine(v *revokdv1.CheckResponse) string {
	s := cmdutil.EnumName(v.GetVerdict().String(), "VERDICT_")
	switch {
	case v.GetVerdict() == revokdv1.Verdict_VERDICT_REVOKED && v.Rule != nil:
		s += "  " + ruleLine(v.Rule)
	case v.GetVerdict() == revokdv1.Verdict_VERDICT_UNKNOWN && v.GetUnknownCause() != "":
		s += "  cause " + v.GetUnknownCause()
	}

	switch age := v.GetAge().AsDuration(); {
	case age == math.MaxInt64:
		s += "  not synced with a quorum"
	case age > 0: // the staleness is zero on a node that is a quorum by itself
		s += "  synced " + cmdutil.PreciseText(v.GetAge()) + " ago"
	}
	return s
}

// printHintAndExitCode prints the node's hint, if any, to stderr and returns the exit code for the verdict, or nil for
// an active token.
func printHintAndExitCode(c *cmdutil.Env, v *revokdv1.CheckResponse) error {
	if v.GetHint() != "" {
		fmt.Fprintln(c.Stderr, "note:", cmdutil.OneLine(v.GetHint()))
	}
	switch v.GetVerdict() {
	case revokdv1.Verdict_VERDICT_ACTIVE:
		return nil
	case revokdv1.Verdict_VERDICT_REVOKED:
		return cmdutil.ExitCode(cmdutil.ExitRevoked)
	}
	return cmdutil.ExitCode(cmdutil.ExitUnknown)
}

// printWriteResult prints the answer to revoke, block and unblock.
func printWriteResult(w io.Writer, res *revokdv1.RevokeResponse) {
	if res.GetOutcome() == revokdv1.Outcome_OUTCOME_ALREADY_EXPIRED {
		fmt.Fprintln(w, "already_expired  nothing stored: all tokens that this names have expired")
		return
	}

	fmt.Fprint(w, cmdutil.EnumName(res.GetOutcome().String(), "OUTCOME_"))
	if res.Rule != nil {
		fmt.Fprint(w, "  ", ruleLine(res.Rule))
	}
	if res.Receipt != nil {
		fmt.Fprint(w, "  ", cmdutil.ReceiptText(res.Receipt))
	}
	fmt.Fprintln(w)

	needsIAT := func(n *revokdv1.Note) bool { return n.GetKind() == revocation.NoteNeedsIAT }
	switch {
	case res.UsableAfter == nil:
	case slices.ContainsFunc(res.GetNotes(), needsIAT):
		fmt.Fprintf(w, "tokens issued from %s on are accepted if they have iat\n", cmdutil.FormatTime(res.UsableAfter))
	default:
		fmt.Fprintf(w, "tokens issued from %s on are accepted\n", cmdutil.FormatTime(res.UsableAfter))
	}
}

// printNotes prints the node's notes about a write to stderr.
func printNotes(c *cmdutil.Env, res *revokdv1.RevokeResponse) {
	for _, note := range res.GetNotes() {
		fmt.Fprintln(c.Stderr, noteText(note))
	}
}

// noteText returns a note with its label, safe to print. A note that the write matches no token is a warning.
func noteText(n *revokdv1.Note) string {
	message := cmdutil.WithDetail(n.GetMessage(), nil)
	if (revocation.Note{Kind: n.GetKind()}).Void() {
		return "warning: " + message
	}
	return "note: " + message
}

// printDryRun prints the result of --dry-run.
func printDryRun(w io.Writer, m *revokdv1.RehearseResponse) {
	fmt.Fprint(w, "nothing was written. The result would be\n  ")
	printWriteResult(w, m.GetResult())
	if m.GetResult().GetRule() != nil {
		about := ""
		if m.GetShapeRecordsEstimated() {
			about = "about "
		}
		switch {
		case m.GetShapeRecords() > 0:
			fmt.Fprintf(w, "claims  in use: %s%s with these names and this rule\n", about, cmdutil.Count(m.GetShapeRecords(), "live revocation"))
		case m.GetShapeLive(): // they have another rule, or the caller may not learn their number
			fmt.Fprintln(w, "claims  in use: live revocations have these names")
		default:
			fmt.Fprintln(w, "claims  new: no live revocation has these names")
		}
	}

	if m.GetChecks() == 0 {
		fmt.Fprintln(w, "checks  none: in the last minutes this node has checked no token that you may revoke")
		return
	}
	fmt.Fprintf(w, "checks  %d since %s: %d would have been refused, %d match and were refused anyway, %d unclear\n",
		m.GetChecks(), cmdutil.FormatTime(m.GetChecksSince()), m.GetWouldRefuse(), m.GetAlreadyRefused(), m.GetUnclear())
	fmt.Fprintln(w, "        these lack the checks that replicas and libraries have answered without this node")
}
