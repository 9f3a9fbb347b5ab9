// Package doctorcmd has the command doctor, which tests whether logout works for an application's tokens:
//
//   - doctorcmd.go: the command, and the call of the node's dry run
//   - report.go: the result, as text and as JSON
//   - app.go: the test of a running application
//   - app_http.go: its requests, and what their answers mean
//   - app_node.go: the node's verdicts after its logout
//   - app_lifetime.go: whether the revocations last as long as their tokens
//   - app_spellings.go: other spellings of the revoked token
//   - notshown.go: what a run leaves open
package doctorcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/revocation"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// exitProblems is the exit code for a test that ran and found problems. It is the one that check uses for "revoked".
const exitProblems = cmdutil.ExitCode(cmdutil.ExitRevoked)

// Commands returns the command doctor.
func Commands(c *cmdutil.Env) []*cobra.Command {
	var tokens []string
	var refresh string
	var app appTest
	cmd := &cobra.Command{
		Use:   "doctor TOKEN...",
		Short: "Test whether logout works for your tokens",
		Long: `Test whether logout works for your tokens. Log in twice as one user, and pass both access tokens and
the refresh token of the first login. One token is enough to start with. The node plans each kind of
logout of the first token in a dry run, which changes nothing, and says which tokens it would revoke.
The output ends with what the run could not show, and which flag would show it. A run with the tokens
of two users shows whether they share one id, as with a constant sub.

A node with --no-issuer checks no signature, and the note no_key says so.

Exit codes: 0 no problem; 1 the test could not run; 2 wrong usage; 3 problems were found.` + appHelp,
		Example: `  revokd doctor "$T"
  revokd doctor "$LAPTOP" "$PHONE" --refresh-token "$REFRESH"
  revokd doctor @laptop.jwt @phone.jwt --json` + appExamples,
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := newReport(c, append(tokens, args...), refresh)
			if err != nil {
				return err
			}
			if err := r.fetchDiagnosis(cmd.Context(), c); err != nil {
				return err
			}
			r.demoteToNotes(app.ignored) // before app.run, which skips its test while there are problems

			if err := app.run(cmd.Context(), c, r); err != nil {
				return err
			}
			app.addNotShown(r)

			if err := c.PrintValue(r, r.print); err != nil || len(r.Problems) == 0 {
				return err
			}
			return exitProblems
		},
	}

	cmd.Flags().StringArrayVar(&tokens, "token", nil, "same as an argument; @file reads it from a file, - from stdin")
	cmd.Flags().StringVar(&refresh, "refresh-token", "", "the refresh token of the first login; also @file or -")
	cmd.Flags().StringSliceVar(&app.ignored, "ignore", nil, "kinds of problems of the dry run to accept as notes")
	cmdutil.AcceptVerified(cmd)
	cmd.SetFlagErrorFunc(cmdutil.DiscreetFlagError)
	app.addFlags(cmd)
	c.AddClientFlags(cmd)
	return []*cobra.Command{cmd}
}

// newReport returns a report that has only the tokens of the command line.
func newReport(c *cmdutil.Env, args []string, refresh string) (*report, error) {
	args = slices.DeleteFunc(args, func(s string) bool { return strings.EqualFold(s, "Bearer") })
	if len(args) == 0 {
		return nil, cmdutil.Usagef("missing argument: a token")
	}

	r := &report{NotShown: []problem{}}
	for _, arg := range args {
		raw, err := c.ReadInput("token", arg)
		if errors.As(err, new(*cmdutil.UsageError)) {
			return nil, err
		}
		// ReadInput's error names the flag --token. Name the token's position instead.
		if err != nil {
			return nil, fmt.Errorf("token %d: %w", len(r.Tokens)+1, errors.Unwrap(err))
		}
		if raw, err = revocation.Clean("token", raw); err != nil {
			return nil, &cmdutil.UsageError{Err: err}
		}
		r.Tokens = append(r.Tokens, tokenReport{raw: raw})
	}

	if refresh == "" {
		return r, nil
	}
	raw, err := c.ReadInput("refresh-token", refresh)
	r.Tokens = append(r.Tokens, tokenReport{raw: raw, Refresh: true})
	return r, err
}

// fetchDiagnosis fills r with the node's diagnosis of its tokens.
func (r *report) fetchDiagnosis(ctx context.Context, c *cmdutil.Env) error {
	svc, err := c.RevocationService()
	if err != nil {
		return err
	}
	req := &revokdv1.DiagnoseRequest{Tokens: r.rawTokens(false), RefreshToken: strings.Join(r.rawTokens(true), "")}
	res, err := cmdutil.Call(ctx, c, svc.Diagnose, req)
	if err != nil {
		return err
	}

	// report has the same JSON field names as the response, so copy it through JSON. The response does not contain the
	// tokens themselves, so restore them afterwards.
	b, err := cmdutil.CompactJSON(res)
	if err != nil {
		return err
	}
	given := slices.Clone(r.Tokens)
	err = json.Unmarshal(b, r)
	for i := range min(len(given), len(r.Tokens)) {
		r.Tokens[i].raw = given[i].raw
	}
	return err
}
