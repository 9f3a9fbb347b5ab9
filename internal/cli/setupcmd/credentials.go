package setupcmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
)

func credentialsCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "credentials",
		Short: "Make bearer tokens for callers that cannot use a certificate",
		Long: `A caller identifies itself with a certificate (revokd ca) or a bearer token. The file of
--credentials lists the accepted tokens. It contains their SHA-256 and never a token. It can also
limit writers to actions, issuers and tenants, whether they use a token or a certificate:

  tokens:
    - name: login
      sha256: 3f1c...                     # from "revokd credentials new"
      role: subscriber,writer
      actions: [logout, block, unblock]   # for single users, sessions and tokens
      grants: [{iss: https://id.example}]
      expires: 2027-01-31T00:00:00Z
  certificates:                           # by the name in them
    - name: shop
      grants: [{iss: https://id.example, tenant_id: acme}]
      records: 200000                     # live revocations under each grant

A revocation must contain all claims of one of the writer's grants. A writer without grants may
revoke for every issuer. The node takes a changed file within 5 s. If the file has an error,
nothing changes.

A file that looks half written is not taken: one that is empty, or in which a caller has lost all its
grants or actions. Losing the grants above, for example, would let login revoke tokens of every
issuer. To apply such a change, send SIGHUP.

To replace a token, add the new one under the same name on every node. Both are then valid. Replace
the caller's token file, wait 5 s, and remove the old entry. If the token has leaked, remove it
first.`,
		Example: `  revokd credentials new --name login --role subscriber,writer --actions logout,block,unblock --out login.token >>credentials.yaml`,
		Args:    cmdutil.NoArguments,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(credentialsNewCommand(c))
	return cmd
}

func credentialsNewCommand(c *cmdutil.Env) *cobra.Command {
	var name, out string
	var role roleFlag
	var issuers, grants, addrs []string
	var asURL bool
	var rate, records int
	var actions admission.Actions
	expires := cmdutil.DurationFlag{}
	cmd := &cobra.Command{
		Use:   "new",
		Short: "Make a bearer token and its entry",
		Long: `Make a bearer token from 256 random bits. The command prints it once to stderr, or writes it to the
file of --out, and does not store it anywhere else. The entry for the token goes to stdout. Put it
under "tokens:" in the file of --credentials on every node.

With --url the token comes in a URL that also has the addresses of the nodes and their CA certificate.
That is all that an application or a command needs, in REVOKD_URL or in the file of REVOKD_URL_FILE.
The nodes and the CA are those that other commands would use, for example from REVOKD_CONFIG.`,
		Example: `  revokd credentials new --name login --role writer --actions logout --issuer https://id.example
  revokd credentials new --name till --role writer --grant iss=https://id.example,tenant_id=acme --rate 50
  revokd credentials new --name gateway --role subscriber --expires 30d --out gateway.token
  revokd credentials new --name shop --role subscriber,writer --actions logout,block,unblock --url --out shop.url`,
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if role == "" {
				return cmdutil.Usagef("--role: missing: one of reader, subscriber, writer, admin")
			}

			// Each --issuer is short for a grant that has only iss.
			var matches []revocation.Match
			for _, iss := range issuers {
				m, err := revocation.NewMatch(map[string]revocation.Value{"iss": revocation.String(iss)})
				if err != nil {
					return cmdutil.Usagef("--issuer: %w", err)
				}
				matches = append(matches, m)
			}
			for _, text := range grants {
				m, err := revocation.ParseMatch(text)
				if err != nil {
					return cmdutil.Usagef("--grant: %w", err)
				}
				matches = append(matches, m)
			}

			life := expires.Value
			if !expires.Given {
				life = 90 * 24 * time.Hour
			}
			now := time.Now()
			if life <= 0 {
				return cmdutil.Usagef("--expires: out of range: more than 0")
			}

			token := bearer.New()
			e, err := access.NewEntry(token, name, pki.Role(role), matches, rate, records, now.Add(life), now)
			if err == nil && actions != 0 {
				err = e.Limit(actions, now)
			}
			if err != nil {
				return &cmdutil.UsageError{Err: err}
			}
			entry, err := e.YAML()
			if err != nil {
				return err
			}

			if !asURL {
				if len(addrs) > 0 || c.TLS.CA != "" || cmd.Flags().Changed("cluster-secret-file") {
					return cmdutil.Usagef("--addr, --tls-ca, --cluster-secret-file: conflict: only with --url")
				}
				return printToken(c, token, "", out, e, entry)
			}

			u, err := c.ClusterURL(addrs)
			if err != nil {
				return err
			}
			u.Name = name
			u.Token = token
			return printToken(c, "", u.Secret(), out, e, entry)
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().StringVar(&name, "name", "", "name of the caller, which also appears in the audit log")
	addRoleFlag(cmd, &role, "what the caller may do")
	cmd.Flags().StringArrayVar(&issuers, "issuer", nil, "allow revocations for this issuer only; may be repeated")
	cmd.Flags().StringArrayVar(&grants, "grant", nil, "allow only revocations with these claims, such as iss=https://id.example,tenant_id=acme; may be repeated")
	cmd.Flags().Var(&actions, "actions", "allow only these of logout, block and unblock; "+
		"without wide only for single users, sessions and tokens (default: all)")
	cmd.Flags().IntVar(&rate, "rate", 0, "records per second that the caller may write (default: the rate of the node)")
	cmd.Flags().IntVar(&records, "records", 0, "live records on a node under each of these grants, from all writers that have the grant (default: only the limits of the node)")
	cmd.Flags().Var(&expires, "expires", "how long the token is valid, at most 400d (default 90d)")
	cmd.Flags().BoolVar(&asURL, "url", false,
		"give the token as a value for REVOKD_URL, with the nodes and their CA certificate")
	cmd.Flags().Var(&cmdutil.ListFlag{To: &addrs}, "addr",
		"with --url: host:port of a node; for several, repeat the flag or use commas")
	cmdutil.FileVar(cmd.Flags(), &c.TLS.CA, "tls-ca", "", "with --url: file with the cluster's CA certificate")
	c.AddSecretFlag(cmd, "with --url: file with the cluster secret, from which the CA certificate is derived")
	cmdutil.FileVar(cmd.Flags(), &out, "out", "", "new file for the token, with mode 0600; the token is then not printed")
	c.AddOutputFlag(cmd)
	return cmd
}

// printToken prints a new secret and its entry for the credentials file. If out is set, the secret goes to that file
// instead. Exactly one of token and url is set.
func printToken(c *cmdutil.Env, token, url, out string, e *access.TokenEntry, entry []byte) error {
	if out != "" {
		if err := atomicfile.Create(out, []byte(token+url+"\n")); errors.Is(err, os.ErrExist) {
			return fmt.Errorf("--out: %w: nothing is overwritten", err)
		} else if err != nil {
			return fmt.Errorf("--out: %w", err)
		}
		token, url = "", ""
	} else if c.Output == "json" {
		c.Protect(c.Stdout)
	} else {
		c.Protect(c.Stderr)
	}

	r := struct {
		Token   string          `json:"token,omitempty"`
		URL     string          `json:"url,omitempty"`
		Name    string          `json:"name"`
		SHA256  string          `json:"sha256"`
		Role    string          `json:"role"`
		Grants  []access.Claims `json:"grants,omitempty"`
		Actions []string        `json:"actions,omitempty"`
		Rate    int             `json:"rate,omitempty"`
		Records int             `json:"records,omitempty"`
		Expiry  string          `json:"expires"`
	}{token, url, e.Name, e.SHA256, e.Role, e.Grants, e.ActionNames(), e.Rate, e.Records, e.Expires}
	return c.PrintValue(r, func(w io.Writer) {
		if token != "" { // to stderr, because stdout may be appended to the credentials file
			fmt.Fprintf(c.Stderr, "%s\nThis is the token. It is not shown again. Put the following entry under tokens: in the file of --credentials.\n", token)
		}
		if url != "" {
			fmt.Fprintf(c.Stderr, "%s\nThis is the value of REVOKD_URL. It has the token, and is not shown again. "+
				"Put the following entry under tokens: in the file of --credentials.\n", url)
		}
		_, _ = w.Write(entry)
	})
}
