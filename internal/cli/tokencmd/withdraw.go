package tokencmd

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

func withdrawCommand(c *cmdutil.Env) *cobra.Command {
	var match matchFlags
	var write writeFlags
	var below, token string
	cmd := &cobra.Command{
		Use:   "withdraw [TOKEN]",
		Short: "Take back a revocation that also rejects new logins",
		Long: `Take back a revocation that also rejects new logins: "revoke --kid" or "revoke --below". Name it with
the flags that it was made with. For a minimum version, --below states the one that remains, or none.

The revocation of a session or a jti rejects new logins if the application repeats that id. Pass a
rejected token, or --session or --jti. Tokens that were issued before the withdrawal stay revoked.

A logout everywhere rejects the user's new tokens too if they have no iat, such as personal keys.
Pass a rejected token, or --user. That also brings back the old tokens without iat, so revoke those
one by one first. An iat in milliseconds, as a string or out of range counts as none. Tokens with
iat in seconds stay revoked.

The command first shows which tokens would be accepted again. At a terminal it waits for "yes".
Elsewhere it exits with 1 and prints a code. Repeat it within two minutes with --confirm CODE.

Tokens that another revocation covers stay revoked. A later revocation of the same match counts again.
The command is for administrators, and every node must run a release that has it.`,
		Example: `  revokd withdraw "$T"                                # every login gets this session or jti
  revokd withdraw --session 41 --user 41
  revokd withdraw --user 41                           # admit this user's keys without iat
  revokd withdraw --issuer https://id.example --kid k1
  revokd withdraw --user 1 --below token_version=7    # 7000 was typed; tokens below 7 stay revoked
  revokd withdraw --user 1 --below token_verison=none # no token has this claim`,
		Args: tokenArg,
		RunE: func(cmd *cobra.Command, _ []string) error {
			req := &revokdv1.WithdrawRequest{Comment: write.comment, Options: write.options()}
			var err error
			switch {
			case !cmd.Flags().Changed("token"):
				req.Match, req.Who, err = match.parse(cmd)
			case match.given(cmd):
				err = cmdutil.Usagef("--token: conflict: either a token or claims")
			default:
				req.Token, err = readToken(c, "token", token)
			}
			if err != nil {
				return err
			}

			if claim, none := strings.CutSuffix(below, "=none"); none && claim != "" {
				req.Remains = &revokdv1.WithdrawRequest_NoThreshold{NoThreshold: claim}
			} else if cmd.Flags().Changed("below") {
				remains, err := parseBelow(below)
				if err != nil {
					return cmdutil.Usagef("--below: malformed: want the claim and the version that remains, such as " +
						"token_version=7 or token_version=none")
				}
				req.Remains = &revokdv1.WithdrawRequest_Below{Below: remains}
			}

			if err := write.extendTimeout(c, cmd); err != nil {
				return err
			}
			svc, err := c.RevocationService()
			if err != nil {
				return err
			}

			if write.dryRun {
				withdrawal := &revokdv1.RehearseRequest_Withdraw{Withdraw: req}
				return dryRun(cmd.Context(), c, svc, &revokdv1.RehearseRequest{Request: withdrawal})
			}
			return sendWrite(cmd.Context(), c, svc.Withdraw, req, req.Options)
		},
	}

	cmd.Flags().StringVar(&token, "token", "",
		"a signed token of a new login that is rejected; @file reads it from a file, - from stdin")
	cmdutil.AcceptVerified(cmd)
	match.add(cmd)
	cmd.Flags().StringVar(&below, "below", "",
		"the claim, and the minimum version that remains: token_version=7 or token_version=none")
	write.add(cmd)
	cmd.Flags().Lookup("reason").Hidden = true // a withdrawal has no reason of its own
	cmd.Flags().Lookup("confirm").Usage = "code that confirms the withdrawal; the first call prints it"
	cmd.Flags().Lookup("dry-run").Usage = "write nothing, and print what the command would do"
	c.AddClientFlags(cmd)
	return cmd
}
