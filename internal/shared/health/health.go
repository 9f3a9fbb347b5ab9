// Package health defines everything that can be wrong with a node, sidecar or gateway, and lists what is wrong now.
//
// kinds.go has the table of definitions. Each component has a [Source] that reports its conditions, and a [Tracker]
// joins them into the one list that /readyz, the status, the console, the metrics and the log show.
package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// Severity says how soon a person must act. The alert rules use the same labels.
type Severity string

// The severities. If an application's anonymous visitors can trigger a condition on a healthy node, such as with a bad
// token, it must not be Page. It is Ticket only if a real fault looks the same.
const (
	Page   Severity = "page"   // act now
	Ticket Severity = "ticket" // act on the next working day
	Info   Severity = "info"   // may need no action
)

// Kind is the definition of one type of problem: its name, severity, message and remedy. A [Condition] is an occurrence
// of it.
type Kind struct {
	// Name identifies the kind. It must never change, because alerts match it and nodes send it to each other.
	Name     string
	Severity Severity
	Message  string // a format for fmt.Sprintf, whose arguments are passed to [Kind.New]
	Remedy   string // what to do, in Markdown; the word NAMES is replaced by [Condition.Names]
	// Alert names the Prometheus alert that fires for this kind. If it is empty, the general alert for the severity
	// does.
	Alert string

	Unready bool // the process is not ready
	// Writes qualifies Unready: only writes fail, while checks still get up-to-date verdicts.
	Writes bool
	// Warns makes /readyz list the condition among its warnings, although its severity is only Info.
	Warns   bool
	Outside bool // only the console and Prometheus can detect it, and not the node itself
	// Confidential hides the condition from callers of /readyz who have no credential, because it points to a weakness.
	Confidential bool

	// Meaning and Example are for the manual's list of reasons why a node is not ready. Example is a typical excerpt of
	// the message, and Meaning explains it. A kind with a Meaning has a long remedy, which [Condition.Line] leaves out.
	Meaning, Example string

	// Level is the level of the condition's log line, by default Warn. It is Off if the package that detects the
	// condition logs it itself, because that package also runs in clients.
	Level   hclog.Level
	Passing bool // the condition is normal during a start or a reconnection, and is logged only if it lasts

	Note  string // the value of "kind" under which a node's status lists the condition; default Name
	Cause string // the condition's label in the metric revokd_logouts_failing, if it has one

	rank int // the index in Kinds
}

// Named returns the kind with this name, or nil.
func Named(name string) *Kind { return kindsByName[name] }

// Condition is something that is wrong now.
type Condition struct {
	*Kind
	Public  string   // the message in /readyz, which anybody can read, so it has nothing confidential
	Detail  string   // replaces Public in the status and the log; may name issuers, files and settings
	Subject string   // distinguishes conditions of the same kind; must not change while the condition lasts
	Names   []string // the hosts, nodes or settings that replace the word NAMES in the remedy
}

// New returns a condition of this kind. args become part of the public message, so they must not be confidential.
func (k *Kind) New(args ...any) Condition {
	return Condition{Kind: k, Public: fmt.Sprintf(k.Message, args...)}
}

// About returns a copy of c with Subject set to subject, and Detail set to the formatted text.
func (c Condition) About(subject, format string, args ...any) Condition {
	c.Subject = subject
	c.Detail = fmt.Sprintf(format, args...)
	return c
}

// Detailed sets both the detail and the subject to text, which must not change while the condition lasts.
func (c Condition) Detailed(text string) Condition { return c.About(text, "%s", text) }

// For returns a copy of c with the hosts, nodes or settings that replace the word NAMES in its remedy.
func (c Condition) For(names ...string) Condition {
	c.Names = names
	return c
}

// Because returns c with the messages of the given conditions appended, separated by sep. Of all their kinds and its
// own, the result takes the one that comes first in [Kinds]. That list is ordered from cause to effect, so the result
// shows the remedy for the root cause.
func (c Condition) Because(causes List, sep string) Condition {
	var messages []string
	for _, cause := range causes {
		if cause.rank < c.rank {
			c.Kind = cause.Kind
			c.Names = cause.Names
		} else if cause.Kind == c.Kind {
			c.Names = slices.Compact(slices.Concat(c.Names, cause.Names))
		}
		messages = append(messages, cause.Public)
	}
	c.Public += strings.Join(messages, sep)
	return c
}

// Private returns the message for an operator.
func (c Condition) Private() string { return cmp.Or(c.Detail, c.Public) }

// Advice returns the remedy in Markdown, with the names filled in.
func (c Condition) Advice() string {
	return strings.ReplaceAll(c.Remedy, "NAMES", cmp.Or(strings.Join(c.Names, " "), "NAMES"))
}

// Line returns message, followed by the condition's remedy as plain text. Long remedies, those of kinds with a Meaning,
// are left out.
func (c Condition) Line(message string) string {
	if c.Meaning != "" || c.Remedy == "" {
		return message
	}
	return message + ": " + strings.ReplaceAll(c.Advice(), "`", "")
}

// List is a list of conditions.
type List []Condition

// Add appends c.
func (l *List) Add(c ...Condition) { *l = append(*l, c...) }

// AddIf appends c if it applies.
func (l *List) AddIf(applies bool, c Condition) {
	if applies {
		l.Add(c)
	}
}

// Where returns the conditions for which keep is true.
func (l List) Where(keep func(Condition) bool) List {
	return slices.DeleteFunc(slices.Clone(l), func(c Condition) bool { return !keep(c) })
}

// Of returns the conditions of these kinds.
func (l List) Of(kinds ...*Kind) List {
	return l.Where(func(c Condition) bool { return slices.Contains(kinds, c.Kind) })
}

// Lines returns the distinct public messages; see [Condition.Line].
func (l List) Lines() (lines []string) {
	for _, c := range l {
		lines = append(lines, c.Line(c.Public))
	}
	return slices.Compact(lines)
}

// WaitingFor returns the reasons why the process is not ready.
func (l List) WaitingFor() []string {
	return l.Where(func(c Condition) bool { return c.Unready }).Lines()
}

// Compare orders conditions by the position of their kinds in [Kinds], where a cause precedes its effects, and then by
// subject.
func Compare(a, b Condition) int { return cmp.Or(a.rank-b.rank, strings.Compare(a.Subject, b.Subject)) }
