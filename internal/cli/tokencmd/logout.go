package tokencmd

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

type logoutFlags struct {
	match matchFlags
	write writeFlags

	token, refreshToken, reason string
	everywhere, otherDevices    bool
	verified                    bool
}

func logoutCommand(c *cmdutil.Env) *cobra.Command {
	f := new(logoutFlags)
	cmd := &cobra.Command{
		Use:   "logout [TOKEN]",
		Short: "Log out a token's session, all devices of its user, or the other devices",
		Long: `Revoke the session of a token, or the token itself if it names no session. With --everywhere, revoke
all tokens of its user; with --other-devices, all but this session or these tokens. Without a token,
--user logs a user out everywhere by id.

When the command returns, a new login works. It waits for that, usually less than a second. The exit
code is 1 if the logout has failed, is incomplete, or would lock the user out. The message then names
the cause and the setting that helps.

If the node only suspects that the logout misses tokens, such as older ones without sub, the exit code
is 0 and a note says so. A script should read the notes, on stderr or in the output of --json.

The new login needs tokens with iat or an exact --token-lifetime on the node, a new session id, an
issuer whose clock is not behind the node's, and a user who is not blocked.`,
		Example: `  revokd logout "$T" --refresh-token "$REFRESH"
  revokd logout "$T" --everywhere --reason password-changed
  revokd logout "$T" --other-devices --refresh-token "$REFRESH"
  revokd logout --user 42`,
		Args: tokenArg,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.write.extendTimeout(c, cmd); err != nil {
				return err
			}
			req, err := f.request(c, cmd)
			if err != nil {
				return err
			}
			svc, err := c.RevocationService()
			if err != nil {
				return err
			}
			return sendWrite(cmd.Context(), c, svc.Logout, req, req.Options)
		},
	}

	flags := cmd.Flags()
	flags.StringVar(&f.token, "token", "",
		"a signed token, which may have expired; @file reads it from a file, - from stdin")
	flags.StringVar(&f.refreshToken, "refresh-token", "",
		"the signed refresh token of the same device: revoked too, or exempt too with --other-devices; "+
			"the token itself if you end refresh tokens yourself; @file or - as for --token")
	addVerifiedFlag(cmd, &f.verified)
	flags.BoolVar(&f.everywhere, "everywhere", false, "revoke all tokens of the token's user")
	flags.BoolVar(&f.otherDevices, "other-devices", false,
		"revoke all tokens of the token's user, except this session or these tokens")
	f.match.roles = map[string]*string{
		"user": singleValueVar(flags, "user",
			"instead of a token: log out this user everywhere, by the id that the tokens have"),
		"tenant": singleValueVar(flags, "tenant", "with --user: only the user's tokens of this tenant"),
		"client": singleValueVar(flags, "client", "with --user: only the user's tokens of this client application"),
	}
	f.match.claims = map[string]*string{
		"issuer": flags.String("issuer", "", "with --user: the issuer of the tokens, if the node knows several"),
	}
	flags.StringVar(&f.reason, "reason", "logout",
		"reason for the audit log; an unknown one does not stop the logout: "+
			strings.Join(enumNames(revokdv1.Reason_name, "REASON_"), ", "))
	f.write.addAck(cmd)
	f.write.addRetryFlags(cmd)
	c.AddClientFlags(cmd)
	return cmd
}

func (f *logoutFlags) request(c *cmdutil.Env, cmd *cobra.Command) (req *revokdv1.LogoutRequest, err error) {
	if err := errors.Join(
		cmdutil.Exclusive(cmd, "everywhere", "other-devices"), cmdutil.Exclusive(cmd, "user", "other-devices"),
		cmdutil.Exclusive(cmd, "token", "user"),
	); err != nil {
		return nil, err
	}

	req = &revokdv1.LogoutRequest{
		Reason: revokdv1.Reason(wire.LogoutReason(f.reason)), Comment: f.write.comment, Options: f.write.options(),
	}
	byUser := cmd.Flags().Changed("user")
	switch {
	case f.otherDevices:
		req.Scope = revokdv1.LogoutScope_LOGOUT_SCOPE_OTHER_DEVICES
	case f.everywhere, byUser:
		req.Scope = revokdv1.LogoutScope_LOGOUT_SCOPE_EVERYWHERE
	}
	if f.refreshToken != "" { // not validated here: a bad refresh token must not stop the logout
		req.RefreshTokenVerified = f.verified
		if req.RefreshToken, err = c.ReadInput("refresh-token", f.refreshToken); err != nil {
			return nil, err
		}
	}

	switch {
	case byUser:
		_, who, err := f.match.parse(cmd)
		req.Target = &revokdv1.LogoutRequest_Who{Who: who}
		return req, err
	case f.match.given(cmd):
		return nil, cmdutil.Usagef("--tenant, --client, --issuer: only with --user")
	case !cmd.Flags().Changed("token"):
		return nil, cmdutil.Usagef("nothing to log out: a token or --user is needed")
	}

	token, err := readToken(c, "token", f.token)
	req.Target = &revokdv1.LogoutRequest_Token{Token: token}
	req.Verified = f.verified
	return req, err
}
