package doctorcmd

import (
	"fmt"
	"io"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// report is the result of the command. Its JSON is the output of --json.
type report struct {
	Tokens   []tokenReport `json:"tokens"` // in the order of the command line, with --refresh-token last
	App      *appReport    `json:"application,omitempty"`
	Problems []problem     `json:"problems"`
}

// tokenReport describes one of the given tokens.
type tokenReport struct {
	raw string // never printed

	Refresh bool   `json:"refresh"` // --refresh-token or the token says so
	Key     string `json:"key"`     // empty if the node cannot verify the token
}

// A problem is a reason why logout does not work as it should.
type problem struct {
	Kind    string `json:"kind"` // stable, for scripts
	Message string `json:"message"`
	Fix     string `json:"fix"`
}

func (r *report) add(kind, message, fix string) {
	r.Problems = append(r.Problems, problem{kind, message, fix})
}

// raw returns the refresh tokens, or the access tokens. The first of each belongs to the login that is logged out.
func (r *report) raw(refresh bool) (tokens []string) {
	for _, t := range r.Tokens {
		if t.Refresh == refresh {
			tokens = append(tokens, t.raw)
		}
	}
	return tokens
}

func (r *report) print(w io.Writer) {
	if r.App != nil {
		r.App.print(w)
	}
	fmt.Fprintf(w, "\n%s found\n", cmdutil.Count(len(r.Problems), "problem"))
	for _, p := range r.Problems {
		fmt.Fprintf(w, "  %s: %s\n    fix: %s\n", p.Kind, cmdutil.OneLine(p.Message), cmdutil.OneLine(p.Fix))
	}
}
