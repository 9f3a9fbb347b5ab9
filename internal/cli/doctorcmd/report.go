package doctorcmd

import (
	"cmp"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// report is the result of the command. Its JSON, the output of --json, extends that of DiagnoseResponse.
type report struct {
	Tokens   []tokenReport  `json:"tokens"` // in the order of the command line, with --refresh-token last
	Logouts  []logoutReport `json:"logouts"`
	App      *appReport     `json:"application,omitempty"`
	Problems []problem      `json:"problems"`
	Notes    []problem      `json:"notes"`    // findings that do not change the exit code
	NotShown []problem      `json:"notShown"` // what was not tested; Fix says how to test it
}

// tokenReport describes one of the given tokens.
type tokenReport struct {
	raw string // the token itself, which is never printed

	Refresh bool   `json:"refresh"`
	Key     string `json:"key"`   // empty if the node cannot verify the token
	Login   int    `json:"login"` // number of the token's session, from 1; 0 if the dry run leaves it out

	UserClaim      string    `json:"userClaim"`
	SessionClaim   string    `json:"sessionClaim"`
	SessionRepeats bool      `json:"sessionRepeats"`
	IDClaim        string    `json:"idClaim"`
	IDRepeats      bool      `json:"idRepeats"`
	EndsAt         time.Time `json:"endsAt,omitzero"`
	Endless        bool      `json:"endless"`
}

// logoutReport is the node's prediction of what one kind of logout would do, if it were sent with the first token.
type logoutReport struct {
	Name     string   `json:"name"`
	Fails    bool     `json:"fails"`
	Claims   []string `json:"claims"`
	Revokes  []int    `json:"revokes"` // positions in report.Tokens, counted from 1
	LocksOut bool     `json:"locksOut"`
}

// A problem is a reason why logout does not work as it should.
type problem struct {
	Kind    string `json:"kind"` // a stable identifier on which scripts can rely
	Message string `json:"message"`
	Fix     string `json:"fix,omitempty"`
}

func (r *report) addProblem(kind, message, fix string) {
	r.Problems = append(r.Problems, problem{kind, message, fix})
}

func (r *report) hasProblem(kind string) bool {
	return slices.ContainsFunc(r.Problems, func(p problem) bool { return p.Kind == kind })
}

// hasOpaqueRefresh reports whether the node cannot verify the refresh token, and so can neither revoke nor check it.
// A node without a key names no key for any token, but gives a login to each that it can check.
func (r *report) hasOpaqueRefresh() bool {
	return slices.ContainsFunc(r.Tokens, func(t tokenReport) bool { return t.Refresh && t.Key == "" && t.Login == 0 })
}

// keyless reports whether the node has no key, so that calls must state that their tokens are verified.
func (r *report) keyless() bool {
	return slices.ContainsFunc(r.Notes, func(p problem) bool { return p.Kind == "no_key" })
}

// redact removes secrets from a text that quotes a URL: the tokens in r.Tokens, also percent-decoded, and anything else
// that looks like a JWT.
func (r *report) redact(text string) string {
	for _, t := range r.Tokens {
		inPath, _ := url.PathUnescape(t.raw)
		text = strings.NewReplacer(t.raw, "(a token)", cmp.Or(inPath, t.raw), "(a token)").Replace(text)
	}
	return cmdutil.WithoutTokens(text)
}

// rawTokens returns the refresh tokens if refresh is set, and otherwise the access tokens, in the order of the command
// line.
func (r *report) rawTokens(refresh bool) (tokens []string) {
	for _, t := range r.Tokens {
		if t.Refresh == refresh {
			tokens = append(tokens, t.raw)
		}
	}
	return tokens
}

// demoteToNotes turns the problems of these kinds into notes.
func (r *report) demoteToNotes(kinds []string) {
	ignored := func(p problem) bool { return slices.Contains(kinds, p.Kind) }
	for _, p := range r.Problems {
		if ignored(p) {
			r.Notes = append(r.Notes, p)
		}
	}
	r.Problems = slices.DeleteFunc(r.Problems, ignored)
}

func (r *report) print(w io.Writer) {
	rows := [][]string{{"TOKEN", "LOGIN", "VERIFIED BY", "USER", "SESSION", "ID", "ENDS"}}
	head := []string{"DRY RUN OF A LOGOUT", "MATCHES"}
	for i, t := range r.Tokens {
		rows = append(rows, []string{
			fmt.Sprint(i+1, ifElse(t.Refresh, " refresh", " access")), ifElse(t.Login > 0, fmt.Sprint(t.Login), "-"),
			cmp.Or(t.Key, "no key"), cmdutil.OrDash(t.UserClaim),
			cmdutil.OrDash(t.SessionClaim) + ifElse(t.SessionRepeats, " (repeats)", ""),
			cmdutil.OrDash(t.IDClaim) + ifElse(t.IDRepeats, " (repeats)", ""),
			ifElse(t.EndsAt.IsZero(), ifElse(t.Endless, "never", "-"), t.EndsAt.Format(time.RFC3339)),
		})
		head = append(head, fmt.Sprint("TOKEN ", i+1))
	}
	cmdutil.Table(w, rows)

	rows = [][]string{nil, append(head, "NEXT LOGIN")}
	for _, l := range r.Logouts {
		row := []string{
			strings.ReplaceAll(l.Name, "_", " ") + ifElse(l.Fails, " (fails)", ""),
			cmdutil.OrDash(strings.Join(l.Claims, ", ")),
		}
		for i, t := range r.Tokens {
			row = append(row, ifElse(slices.Contains(l.Revokes, i+1), "revoked", ifElse(t.Login > 0, "active", "-")))
		}
		rows = append(rows, append(row, ifElse(l.LocksOut, "revoked", "active")))
	}
	if len(r.Logouts) > 0 {
		cmdutil.Table(w, rows)
	}
	if r.App != nil && len(r.App.Steps) > 0 {
		r.App.print(w)
	}

	fmt.Fprintln(w)
	for _, n := range r.Notes {
		fmt.Fprintf(w, "note %s: %s\n", n.Kind, cmdutil.OneLine(n.Message))
	}
	fmt.Fprintf(w, "%s found\n", cmdutil.Count(len(r.Problems), "problem"))
	for _, p := range r.Problems {
		fmt.Fprintf(w, "  %s: %s\n    fix: %s\n", p.Kind, cmdutil.OneLine(p.Message), cmdutil.OneLine(p.Fix))
	}
	for _, p := range r.NotShown {
		fmt.Fprintf(w, "not shown: %s; %s\n", cmdutil.OneLine(p.Message), p.Fix)
	}
}

// ifElse returns yes if cond is true, and otherwise no.
func ifElse(cond bool, yes, no string) string {
	if cond {
		return yes
	}
	return no
}
