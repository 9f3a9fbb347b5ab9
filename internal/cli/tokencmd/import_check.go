package tokencmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/cli/redisimport"
	"github.com/revokd/revokd/internal/shared/keyless"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// findingLine is one finding in the output of import --check.
type findingLine struct {
	Outlook  string `json:"outlook"`
	Prefix   string `json:"prefix"`
	Command  string `json:"command,omitempty"`
	Advice   string `json:"advice,omitempty"`
	Keys     int64  `json:"keys"`
	Commands int64  `json:"commands"`
}

// outlookNames has the JSON name of each [redisimport.Outlook].
var outlookNames = [...]string{"works", "differs", "unverified", "needs_flag", "fails", "other_data"}

// checkImport implements import --check: it reports which keys and commands of an application would work if revokd
// replaced its Redis. It needs no node. If --addr names one, that node verifies the JWTs found in keys.
func checkImport(ctx context.Context, c *cmdutil.Env, cfg redisimport.Config, f *importFlags) error {
	cfg.Trial = true
	cfg.Now = time.Now
	watch := f.watch
	var nodeErr error // why the node could not be asked
	if f.verifyTokens {
		svc, err := c.RevocationService()
		if err != nil {
			return err
		}
		cfg.Verify = func(token string) (refusal string) {
			if nodeErr == nil {
				refusal, nodeErr = whyUncheckable(ctx, c, svc, token)
			}
			return refusal
		}
	}

	list, err := redisimport.Open(ctx, cfg)
	if errors.Is(err, redisimport.ErrAddress) {
		return &cmdutil.UsageError{Err: err}
	}
	if err == nil {
		err = list.Read(ctx, io.Discard)
	}
	if err != nil {
		return importError(ctx, c, withRedisAdvice(err))
	}
	if watch > 0 {
		err := list.Watch(ctx, watch, func() {
			fmt.Fprintf(c.Stderr, "watching commands for %s: log in, log out and log out everywhere now\n", watch)
		})
		if err != nil {
			return importError(ctx, c, fmt.Errorf("%w (without the right to send MONITOR, state --watch 0)", err))
		}
	}
	if nodeErr != nil {
		return importError(ctx, c, nodeErr)
	}

	// Group the findings by outlook, the most frequent first.
	report := list.Report()
	found := slices.SortedFunc(maps.Keys(report.Findings), func(a, b redisimport.Finding) int {
		x, y := report.Findings[a], report.Findings[b]
		return cmp.Or(cmp.Compare(a.Outlook, b.Outlook), cmp.Compare(y.Keys+y.Commands, x.Keys+x.Commands),
			strings.Compare(a.Words+a.Command+a.Advice, b.Words+b.Command+b.Advice))
	})
	var by [len(outlookNames)][]findingLine
	for _, f := range found {
		n := report.Findings[f]
		by[f.Outlook] = append(
			by[f.Outlook],
			findingLine{outlookNames[f.Outlook], f.Words, f.Command, f.Advice, n.Keys, n.Commands},
		)
	}

	ready := len(by[redisimport.Works])+len(by[redisimport.Differs]) > 0 &&
		len(by[redisimport.Unverified])+len(by[redisimport.NeedsFlag])+len(by[redisimport.Fails]) == 0
	out := struct {
		Ready    bool          `json:"ready"`
		Keys     int64         `json:"keys"`
		Commands int64         `json:"commands"`
		Findings []findingLine `json:"findings"`
	}{ready, report.Keys, report.Commands, append([]findingLine{}, slices.Concat(by[:]...)...)}
	err = c.PrintValue(out, func(w io.Writer) {
		fmt.Fprintf(w, "%s and %s were read; nothing was written\n", cmdutil.Count(out.Keys, "key"), cmdutil.Count(out.Commands, "command"))
		printFindings(w, by)
		if report.Tokens && !f.verifyTokens {
			fmt.Fprintln(w, "no token was verified: one with a second secret would read as revoked. "+
				"Start a node and add --addr to find out")
		}
	})
	if err == nil && !ready {
		return cmdutil.ExitCode(cmdutil.ExitError)
	}
	return err
}

// whyUncheckable asks the node about token. It returns the reason if the node cannot give a verdict, for example
// because the signature does not verify, with what helps. Otherwise it returns "".
func whyUncheckable(
	ctx context.Context, c *cmdutil.Env, svc revokdv1connect.RevocationServiceClient, token string,
) (string, error) {
	req := &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: token}}
	res, err := cmdutil.Call(ctx, c, svc.Explain, req)
	refused, _ := errors.AsType[*connect.Error](err)
	const advice = "; " + redisimport.SecondKeyAdvice
	switch v := res.GetVerdict(); {
	case v.GetVerdict() == revokdv1.Verdict_VERDICT_UNKNOWN:
		return "the node cannot check the token: " + cmp.Or(v.GetHint(), v.GetUnknownCause()) + advice, nil
	case refused == nil:
		return "", err
	case wire.Detail[revokdv1.ErrorDetail](err).GetValueKind() == keyless.ValueKind:
		return "with --no-issuer, the node refuses keys with whole tokens: give it a signing key, " +
			"or use the token's jti in the key", nil
	case refused.Code() == connect.CodeFailedPrecondition: // correctly signed, but expired or not yet valid
		return "", nil
	case refused.Code() == connect.CodeInvalidArgument:
		return refused.Message() + advice, nil
	}
	return "", err
}

// printFindings prints the findings of import --check as text.
func printFindings(w io.Writer, by [len(outlookNames)][]findingLine) {
	accepted := slices.Concat(by[:redisimport.NeedsFlag]...)
	asked := slices.ContainsFunc(accepted, func(l findingLine) bool { return l.Commands > 0 })
	if works := by[redisimport.Works]; len(works) > 0 {
		fmt.Fprintln(w, "will work:", findingsText(works))
	}

	// Findings with the same advice share a line.
	for outlook, format := range [...]string{
		redisimport.Differs:    "differs: %s: %s\n",
		redisimport.Unverified: "cannot tell: %s: %s\n",
		redisimport.NeedsFlag:  "needs a flag: %s: --redis-key '%s', if that is the place of the id\n",
		redisimport.Fails:      "will not work: %s: %s\n",
	} {
		rest := by[outlook]
		for format != "" && len(rest) > 0 {
			advice := rest[0].Advice
			same := slices.DeleteFunc(slices.Clone(rest), func(l findingLine) bool { return l.Advice != advice })
			rest = slices.DeleteFunc(slices.Clone(rest), func(l findingLine) bool { return l.Advice == advice })
			fmt.Fprintf(w, format, findingsText(same), cmdutil.OneLine(advice))
		}
	}

	if len(by[redisimport.NeedsFlag]) > 0 {
		fmt.Fprintln(w, "in a layout, {jti} is the id of a token and {user} that of a user: correct a wrong guess")
	}
	if other := by[redisimport.Foreign]; len(other) > 0 {
		fmt.Fprintf(w, "stays in Redis: %s: give the denylist a client of its own. If one of these is the denylist, "+
			"state its layout, as in --redis-key 'app:{jti}' or 'app:{user}'\n", findingsText(other))
	}
	if !asked {
		fmt.Fprintln(w, "not seen: a command for a denylist that works. Check again while the application is in use")
	}
}

// findingsText formats up to five findings, and counts the rest.
func findingsText(lines []findingLine) string {
	const most = 5
	var names []string
	for _, l := range lines[:min(len(lines), most)] {
		var counts []string
		if l.Keys > 0 {
			counts = append(counts, cmdutil.Count(l.Keys, "key"))
		}
		if l.Commands > 0 {
			counts = append(counts, cmdutil.Count(l.Commands, "command"))
		}
		names = append(names, strings.TrimSpace(fmt.Sprintf("%s %s* (%s)", l.Command, l.Prefix, strings.Join(counts, ", "))))
	}

	if len(lines) > most {
		names = append(names, fmt.Sprintf("%d more", len(lines)-most))
	}
	return cmdutil.OneLine(strings.Join(names, ", "))
}
