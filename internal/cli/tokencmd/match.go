package tokencmd

import (
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revokd/revokd/internal/cli/bulk"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// matchFlags are the flags that select tokens.
type matchFlags struct {
	match      []string
	everything bool
	// claims and roles hold the values of claimFlags and roleFlags, by flag name.
	claims map[string]*string
	roles  map[string]*string
}

// claimFlags are the flags that each match one fixed claim or header.
var claimFlags = []struct{ flag, claim, usage string }{
	{"issuer", "iss", "tokens of this issuer (claim iss); empty for tokens without iss (default: the only issuer that the node knows, or all issuers if the node takes them as one)"},
	{"jti", "jti", "the token with this id (claim jti)"},
	{"kid", revocation.HeaderKID, "tokens signed with this key (header kid)"},
}

// roleFlags select tokens by user, session, client or tenant. The node decides which claims hold these ids.
var roleFlags = []struct{ flag, claim, usage string }{
	{"user", "sub", "tokens of this user, in any of the usual claims: sub, user_id, id, username, email and others"},
	{"session", "sid", "tokens of this session: sid, session_id and others"},
	{"client", "client_id", "tokens of this client application: client_id, azp and others"},
	{"tenant", "tenant_id", "tokens of this tenant: tenant_id, tid, org_id and others"},
}

func (f *matchFlags) add(cmd *cobra.Command) {
	f.claims = map[string]*string{}
	f.roles = map[string]*string{}
	for _, r := range roleFlags {
		f.roles[r.flag] = singleValueVar(cmd.Flags(), r.flag, r.usage)
	}
	for _, c := range claimFlags {
		f.claims[c.flag] = singleValueVar(cmd.Flags(), c.flag, c.usage)
	}
	// Unlike the other flags, --issuer may be repeated, so that a caller can override the value in a shell alias.
	cmd.Flags().Lookup("issuer").Value.(*singleValueFlag).overridable = true
	cmd.Flags().StringArrayVar(&f.match, "match", nil,
		`claims that a token must have: name=string, name:=7 or name:=true, separated by commas (\, is a comma in a value); may be repeated`)
	cmd.Flags().BoolVar(&f.everything, "everything", false, "all tokens; no claims may be given")
}

// given reports whether any of the flags was used.
func (f *matchFlags) given(cmd *cobra.Command) bool {
	for _, c := range claimFlags {
		if cmd.Flags().Changed(c.flag) {
			return true
		}
	}
	return f.hasRoleFlag(cmd) || cmd.Flags().Changed("match") || f.everything
}

// hasRoleFlag reports whether one of roleFlags was used.
func (f *matchFlags) hasRoleFlag(cmd *cobra.Command) bool {
	return slices.ContainsFunc(roleFlags, func(r struct{ flag, claim, usage string }) bool { return cmd.Flags().Changed(r.flag) })
}

// parse converts the flags to a Who if one of roleFlags was used, and otherwise to a Match. An empty match selects
// every token, so it requires --everything.
func (f *matchFlags) parse(cmd *cobra.Command) (*revokdv1.Match, *revokdv1.Who, error) {
	values, err := f.claimValues(cmd)
	if err != nil {
		return nil, nil, err
	}

	var who *revokdv1.Who
	if f.hasRoleFlag(cmd) {
		if who, err = f.parseWho(cmd); err != nil {
			return nil, nil, err
		}
		for _, r := range roleFlags {
			if _, twice := values[r.claim]; twice && cmd.Flags().Changed(r.flag) {
				return nil, nil, cmdutil.Usagef("--%s: the claim %s is named twice", r.flag, r.claim)
			}
		}
		if iss, ok := values["iss"]; ok {
			text, _ := iss.AsString()
			who.Issuer = &text
			delete(values, "iss")
		}
	}

	switch {
	case f.everything && (len(values) > 0 || who != nil):
		return nil, nil, cmdutil.Usagef("--everything: conflict: it means every token and cannot be combined with claims")
	case !f.everything && len(values) == 0 && who == nil:
		return nil, nil, cmdutil.Usagef("no tokens named: use --user, --session, --match and so on, or --everything for every token")
	}

	m, err := revocation.NewMatch(values)
	switch {
	case err != nil:
		return nil, nil, &cmdutil.UsageError{Err: err}
	case who == nil:
		return bulk.ProtoMatch(m), nil, nil
	case len(values) > 0:
		who.Match = bulk.ProtoMatch(m)
	}
	return nil, who, nil
}

// parseWho returns the values of --user, --session, --client and --tenant as a Who message.
func (f *matchFlags) parseWho(cmd *cobra.Command) (*revokdv1.Who, error) {
	who := &revokdv1.Who{}
	for flag, to := range map[string]*string{
		"user": &who.User, "session": &who.Session, "client": &who.Client, "tenant": &who.Tenant,
	} {
		if !cmd.Flags().Changed(flag) {
			continue
		}
		var err error
		if *to, err = token.CleanID("--"+flag, *f.roles[flag]); err != nil {
			return nil, &cmdutil.UsageError{Err: err}
		}
		if looksLikeIDList(*to) {
			return nil, cmdutil.Usagef("--%s: the value is a list, but the flag takes one id: for several, use revoke --from-file FILE --as user", flag)
		}
	}
	return who, nil
}

// looksLikeIDList recognises a value that stands for several ids: integers separated by commas, or @ and the name of an
// existing file.
func looksLikeIDList(id string) bool {
	if path, ok := strings.CutPrefix(id, "@"); ok {
		_, err := os.Stat(path)
		return err == nil
	}
	return strings.Contains(id, ",") && strings.Trim(id, "0123456789, ") == ""
}

// claimValues returns the claims of --match and of claimFlags, by name.
func (f *matchFlags) claimValues(cmd *cobra.Command) (map[string]revocation.Value, error) {
	values := map[string]revocation.Value{}
	put := func(flag, name string, v revocation.Value) error {
		if _, twice := values[name]; twice {
			return cmdutil.Usagef("--%s: the claim %s is named twice", flag, name)
		}
		values[name] = v
		return nil
	}

	for _, text := range f.match {
		m, err := revocation.ParseMatch(text)
		if err != nil {
			return nil, cmdutil.Usagef("--match: %w", err)
		}
		if len(m.Names()) == 0 {
			return nil, cmdutil.Usagef("--match: empty: name at least one claim, or use --everything")
		}
		for _, name := range m.Names() {
			v, _ := m.Get(name)
			if err := put("match", name, v); err != nil {
				return nil, err
			}
		}
	}

	for _, c := range claimFlags {
		if !cmd.Flags().Changed(c.flag) {
			continue
		}
		text := *f.claims[c.flag]
		if c.claim != "iss" || text != "" { // an empty --issuer selects tokens without iss
			var err error
			if text, err = token.CleanID("--"+c.flag, text); err != nil {
				return nil, &cmdutil.UsageError{Err: err}
			}
		}
		if err := put(c.flag, c.claim, revocation.String(text)); err != nil {
			return nil, err
		}
	}
	return values, nil
}

// tokenArg is a [cobra.PositionalArgs] that treats a positional argument as the value of --token.
func tokenArg(cmd *cobra.Command, args []string) error {
	text := strings.Join(args, " ") // an unquoted "Bearer TOKEN" arrives as two arguments
	switch {
	case len(args) == 0:
		return nil
	case cmd.Flags().Changed("token"):
		return cmdutil.Usagef("--token: conflict: there is another token after the flags")
	case len(slices.DeleteFunc(slices.Clone(args), func(s string) bool { return strings.Count(s, ".") < 2 })) > 1:
		return cmdutil.Usagef("too many tokens: for more than one, use revoke --from-file FILE --as token")
	case text != "" && text != "-" && text[0] != '@' && strings.Count(text, ".") < 2:
		if len(text) > 20 { // truncate: a long argument may be a secret
			text = text[:3] + "..."
		}
		what := "for anything else use a flag"
		if cmd.Flags().Lookup("user") != nil {
			what += ", such as --user"
		}
		return cmdutil.Usagef("unexpected argument %q: a signed token has three parts with dots between them; %s",
			text, what)
	}
	return cmd.Flags().Set("token", text)
}

// rejectBareID is a [cobra.PositionalArgs] that rejects a bare id and suggests a flag such as --user.
func rejectBareID(_ *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return cmdutil.Usagef("unexpected argument %q: add the flag that says what it is, as in --user 1. To deny one token, use \"revokd revoke TOKEN\"", args[0])
}

// readToken reads a token with [cmdutil.Env.ReadInput] and normalizes it with [revocation.Clean].
func readToken(c *cmdutil.Env, flag, value string) (string, error) {
	raw, err := c.ReadInput(flag, value)
	if err != nil {
		return "", err
	}
	raw, err = revocation.Clean("token", raw)
	var field *revocation.FieldError
	if errors.As(err, &field) {
		return "", cmdutil.Usagef("--%s: %s: %s", flag, field.Kind, field.Limit)
	}
	return raw, err
}

// singleValueFlag is a string flag that rejects a second, different value. pflag would silently keep only the last, and
// the first user or token would not be revoked.
type singleValueFlag struct {
	value       string
	given       bool
	overridable bool // a later value replaces an earlier one
}

func singleValueVar(flags *pflag.FlagSet, name, usage string) *string {
	f := &singleValueFlag{}
	flags.Var(f, name, usage)
	return &f.value
}

func (f *singleValueFlag) String() string { return f.value }

func (f *singleValueFlag) Type() string { return "string" }

func (f *singleValueFlag) Set(s string) error {
	if f.given && s != f.value && !f.overridable {
		return errors.New("the flag is given twice, and one call takes one value: for several, use revoke --from-file")
	}
	f.value = s
	f.given = true
	return nil
}
