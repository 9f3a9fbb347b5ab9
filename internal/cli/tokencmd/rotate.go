package tokencmd

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

func rotateCommand(c *cmdutil.Env) *cobra.Command {
	var subject checkFlags
	var grace cmdutil.DurationFlag
	cmd := &cobra.Command{
		Use:   "rotate [TOKEN]",
		Short: "Spend a refresh token, and get the claims of the next one",
		Long: `Spend a refresh token, and print the claims that go into the next one: sid, gen and auth_time. Within
--grace the same token gets the same answer again. A token that comes back later, or after the next one
was spent, revokes its session.

The exit code is 0 if new tokens may be issued, 3 if the token is revoked or was reused, and 4 if the
node cannot check it. It is 1 if the token has expired or does not verify, or if there was no
answer.`,
		Example: `  revokd rotate "$R"
  revokd rotate --token @refresh.jwt --grace 10s --output json`,
		Args: tokenArg,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("token") && !cmd.Flags().Changed("claims") {
				return cmdutil.Usagef("nothing to rotate: --token or --claims is needed")
			}
			asked, err := subject.request(c, cmd)
			if err != nil {
				return err
			}

			req := &revokdv1.RotateRequest{
				Subject: &revokdv1.RotateRequest_Token{Token: asked.GetToken()}, Verified: asked.GetVerified(),
			}
			if cmd.Flags().Changed("claims") {
				req.Subject = &revokdv1.RotateRequest_Payload{Payload: asked.GetPayload()}
			}
			if grace.Given {
				req.Grace = durationpb.New(grace.Value)
			}

			svc, err := c.RevocationService()
			if err != nil {
				return err
			}
			res, err := cmdutil.Call(cmd.Context(), c, svc.Rotate, req)
			if err != nil {
				return err
			}

			if err := c.Print(res, func(w io.Writer) { fmt.Fprintln(w, rotationLine(res)) }); err != nil {
				return err
			}
			return printHintAndExitCode(c,
				&revokdv1.CheckResponse{Verdict: rotationVerdicts[res.GetOutcome()], Hint: res.GetHint()})
		},
	}

	subject.addTokenFlags(cmd)
	cmd.Flags().Var(&grace, "grace", "how long a spent token gets the same answer again: 1s to 400d (default 30s)")
	c.AddClientFlags(cmd)
	return cmd
}

// rotationVerdicts maps the outcome of a rotation to the verdict that determines the exit code.
var rotationVerdicts = map[revokdv1.Rotation]revokdv1.Verdict{
	revokdv1.Rotation_ROTATION_ROTATED:  revokdv1.Verdict_VERDICT_ACTIVE,
	revokdv1.Rotation_ROTATION_REPEATED: revokdv1.Verdict_VERDICT_ACTIVE,
	revokdv1.Rotation_ROTATION_REUSED:   revokdv1.Verdict_VERDICT_REVOKED,
	revokdv1.Rotation_ROTATION_REVOKED:  revokdv1.Verdict_VERDICT_REVOKED,
}

func rotationLine(r *revokdv1.RotateResponse) string {
	s := cmdutil.EnumName(r.GetOutcome().String(), "ROTATION_")
	switch next := r.GetNext(); {
	case next != nil:
		s += fmt.Sprintf("  sid %q  gen %d  auth_time %d", next.GetSid(), next.GetGen(), next.GetAuthTime())
	case r.Rule != nil:
		s += "  " + ruleLine(r.Rule)
	case r.GetUnknownCause() != "":
		s += "  cause " + r.GetUnknownCause()
	}
	if r.Receipt != nil {
		s += "  " + cmdutil.ReceiptText(r.Receipt)
	}
	return s
}
