package tokencmd

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// checkFlags are the flags of check and explain.
type checkFlags struct {
	token, claims string
	verified      bool
	freshness     cmdutil.ChoiceFlag
	maxStaleness  cmdutil.DurationFlag
}

// addVerifiedFlag adds --verified, which is about all tokens of the command.
func addVerifiedFlag(cmd *cobra.Command, to *bool) {
	cmd.Flags().BoolVar(to, "verified", false,
		"mark each token as verified, so that the node needs no key. Use it only for tokens that you know to be "+
			"authentic, because a forged one can name anybody")
}

// addTokenFlags adds the flags that give the token. It is separate from add because "revokd rotate" needs only these.
func (f *checkFlags) addTokenFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.token, "token", "", "a signed token, which the node verifies; @file reads it from a file, - from stdin")
	addVerifiedFlag(cmd, &f.verified)
	cmd.Flags().StringVar(&f.claims, "claims", "", "the claims of a token that you have verified, as JSON; @file reads them from a file, - from stdin")
}

func (f *checkFlags) add(cmd *cobra.Command) {
	f.addTokenFlags(cmd)
	f.freshness.Allowed = enumNames(revokdv1.Freshness_name, "FRESHNESS_")
	cmdutil.ChoiceVar(cmd, &f.freshness, "freshness", "which voters' records the answer must include to count as fresh: any (no requirement), quorum (a majority), all, or now (the node asks a majority first) (default quorum)")
	cmd.Flags().Var(&f.maxStaleness, "max-staleness", "highest staleness to accept; beyond it the answer is unknown instead of active (default: as configured on the node, else 30s)")
}

func (f *checkFlags) request(c *cmdutil.Env, cmd *cobra.Command) (*revokdv1.CheckRequest, error) {
	if err := cmdutil.Exclusive(cmd, "token", "claims"); err != nil {
		return nil, err
	}
	req := &revokdv1.CheckRequest{Freshness: revokdv1.Freshness(revokdv1.Freshness_value["FRESHNESS_"+strings.ToUpper(f.freshness.Value)])}
	if f.maxStaleness.Given {
		req.MaxStaleness = durationpb.New(f.maxStaleness.Value)
	}

	switch flags := cmd.Flags(); {
	case flags.Changed("token"):
		token, err := readToken(c, "token", f.token)
		req.Subject = &revokdv1.CheckRequest_Token{Token: token}
		req.Verified = f.verified
		return req, err
	case flags.Changed("claims"):
		// Send the raw JSON, because a protobuf Struct would turn every integer into a float.
		claims, err := c.ReadInput("claims", f.claims)
		req.Subject = &revokdv1.CheckRequest_Payload{Payload: []byte(claims)}
		return req, err
	}
	return nil, cmdutil.Usagef("nothing to check: --token or --claims is needed")
}

func checkCommand(c *cmdutil.Env) *cobra.Command {
	var f checkFlags
	cmd := &cobra.Command{
		Use:   "check [TOKEN]",
		Short: "Ask whether a token is revoked",
		Long: `Ask whether a token is revoked. The exit code is the answer: 0 active, 3 revoked, 4 unknown. Unknown
means that the node cannot check the token: refuse the request, with status 503 rather than 401. The
exit code is 1 if the token has expired or does not verify, or if there was no answer.

In a cluster a node answers from its own memory. Its staleness is the time since it last caught up
with the voters, and it answers active only if that is below --max-staleness. It always reports a
revocation that it knows. With --freshness any, staleness is ignored.`,
		Example: `  revokd check "$T" && echo welcome
  echo "$T" | revokd check --token -
  revokd check --claims '{"iss":"https://id.example","sub":"alice","iat":1767225600,"exp":1767229200}'
  revokd check --token "$T" --freshness all --max-staleness 2s
  revokd check --token "$T" --output json`,
		Args: tokenArg,
		RunE: func(cmd *cobra.Command, _ []string) error {
			req, err := f.request(c, cmd)
			if err != nil {
				return err
			}
			svc, err := c.RevocationService()
			if err != nil {
				return err
			}
			res, err := cmdutil.Call(cmd.Context(), c, svc.Check, req)
			if err != nil {
				return err
			}

			if err := c.Print(res, func(w io.Writer) { fmt.Fprintln(w, verdictLine(res)) }); err != nil {
				return err
			}
			return printHintAndExitCode(c, res)
		},
	}

	f.add(cmd)
	c.AddClientFlags(cmd)
	return cmd
}

func explainCommand(c *cmdutil.Env) *cobra.Command {
	var f checkFlags
	cmd := &cobra.Command{
		Use:   "explain [TOKEN]",
		Short: "Ask why a token is revoked or not",
		Long: `Answer like "revokd check", with the same exit codes, and list every step: each kind of revocation
that has live records, the claims that it compares, and the result for this token.`,
		Example: `  revokd explain "$T"
  revokd explain --claims @claims.json --output json`,
		Args: tokenArg,
		RunE: func(cmd *cobra.Command, _ []string) error {
			req, err := f.request(c, cmd)
			if err != nil {
				return err
			}
			svc, err := c.RevocationService()
			if err != nil {
				return err
			}
			res, err := cmdutil.Call(cmd.Context(), c, svc.Explain, req)
			if err != nil {
				return err
			}

			if err := c.Print(res, func(w io.Writer) { printExplanation(w, res) }); err != nil {
				return err
			}
			return printHintAndExitCode(c, res.GetVerdict())
		},
	}

	f.add(cmd)
	c.AddClientFlags(cmd)
	return cmd
}

func printExplanation(w io.Writer, res *revokdv1.ExplainResponse) {
	fmt.Fprintln(w, verdictLine(res.GetVerdict()))
	if len(res.GetSteps()) == 0 {
		fmt.Fprintln(w, "nothing is revoked here: no kind of revocation has live records")
		return
	}

	rows := [][]string{{"RULE", "RESULT", "FOUND"}}
	for _, s := range res.GetSteps() {
		rule := ruleText(&revokdv1.Rule{Kind: s.GetKind(), Claims: s.GetClaims()})
		if s.GetKind() == revokdv1.RuleKind_RULE_KIND_BELOW {
			rule = fmt.Sprintf("below {%s} %s", strings.Join(s.GetClaims(), ", "), s.GetCompared())
		}
		found := "-"
		if s.Found != nil {
			found = strings.TrimPrefix(ruleLine(s.Found), "rule ")
		}

		result := s.GetResult()
		bearer := "token"
		if s.GetActor() > 0 {
			result += fmt.Sprintf(" through actor %d of act", s.GetActor())
			bearer = "actor"
		}
		switch s.GetComparedClaim() {
		case "missing":
			result += ": the " + bearer + " has no " + s.GetCompared()
		case "malformed":
			result += ": the " + bearer + "'s " + s.GetCompared() + " cannot be compared"
		}
		rows = append(rows, []string{rule, result, found})
	}
	cmdutil.Table(w, rows)
}
