package setupcmd

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
)

func secretCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "secret",
		Short: "Make and change the one secret file of a cluster",
		Long: `A cluster secret is one file that every node gets with --cluster-secret-file. The nodes derive mutual
TLS, the gossip key and the bearer tokens of callers from it, and nothing expires. Whoever reads the
file is an administrator. Only "init" and "rotate" change the file, and no command talks to a node.

Nodes take a changed file within 5 s. To lock a caller out, delete its line on every node.

If you redirect a credential into a new file, as in "revokd url --nodes a >revokd.url", the command
sets the file's mode to 0600.

A command that rewrites one of your files, such as "secret rotate" or "ca renew", keeps its mode,
owner, group and, on Linux, its ACL. A new private key of "revokd ca" is never open to all users.
Only root can keep an owner other than itself, or a group of which it is no member. In a directory
where all users may write, a file of a third user becomes yours, with mode 0600.`,
		Example: `  revokd secret new >cluster.secret
  export REVOKD_CLUSTER_SECRET_FILE=cluster.secret
  revokd secret add prometheus --role reader >>cluster.secret
  revokd secret token prometheus`,
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(
		secretNewCommand(c), secretNextCommand(c), secretAddCommand(c), secretTokenCommand(c), secretCACommand(c),
		secretInitCommand(c), secretRotateCommand(c),
	)
	return cmd
}

// printText prints text, which must end with a newline. With --output json it prints {field: text} instead.
func printText(c *cmdutil.Env, field, text string) error {
	if field != "ca" { // every output except the CA certificate is secret
		c.Protect(c.Stdout)
	}
	return c.PrintValue(map[string]string{field: strings.TrimSpace(text)}, func(w io.Writer) { fmt.Fprint(w, text) })
}

// setUpSecretPrinter sets up cmd to read the cluster secret file, pass it to the function text, and print the result.
// field is the result's key with --output json.
func setUpSecretPrinter(
	c *cmdutil.Env, cmd *cobra.Command, field string, text func(f *clustersecret.File, args []string) (string, error),
) *cobra.Command {
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		f, file, err := readSecret(c)
		if err != nil {
			return err
		}
		out, err := text(f, args)
		if err != nil {
			return err
		}

		// The user appends the line to the file, which may lack its final newline.
		if field == "line" && len(file) > 0 && file[len(file)-1] != '\n' {
			out = "\n" + out
		}
		return printText(c, field, out)
	}
	return withSecretFlags(c, cmd)
}

func withSecretFlags(c *cmdutil.Env, cmd *cobra.Command) *cobra.Command {
	c.AddSecretFlag(cmd, "file with the cluster secret")
	c.AddOutputFlag(cmd)
	return cmd
}

// readSecret returns the cluster secret file, both parsed and as text.
func readSecret(c *cmdutil.Env) (*clustersecret.File, []byte, error) {
	if c.SecretFile() == "" {
		return nil, nil, cmdutil.Usagef("--cluster-secret-file: missing (or set REVOKD_CLUSTER_SECRET_FILE)")
	}
	text, err := clustersecret.ReadText(c.SecretFile())
	if err != nil {
		return nil, nil, fmt.Errorf("--cluster-secret-file: %w", err)
	}
	f, err := clustersecret.Parse(text)
	if err != nil {
		return nil, nil, fmt.Errorf("--cluster-secret-file: %s: %w", c.SecretFile(), err)
	}
	return f, text, nil
}

func secretNewCommand(c *cmdutil.Env) *cobra.Command {
	var keyFile string
	cmd := &cobra.Command{
		Use:   "new",
		Short: "Print the secret file of a new cluster",
		Long: `Print a new cluster secret, and a line that allows the application "app". If the output is a file, it
gets mode 0600. Keep a copy in a safe place: the secret contains the fingerprint key, without which
all revocations and backups are useless.

If there are revocations already, pass their fingerprint key with --key-file. A single node keeps it
in its data directory, and "revokd setup" in the directory of each node. If new nodes have already run
with a secret that lacked this key, delete their data directories first.

A cluster moves from certificates to a secret in three rolling restarts. They fail no request if you
wait for each node to be ready.

  1. Run this command with --key-file cluster/nodes/n1/fingerprint.key, and copy its output to every
     node.
  2. Add cluster-secret-file and restart. Nodes now accept the secret, but still present tls-cert.
  3. Restart applications with the output of "revokd url --nodes a,b,c --tls-ca cluster/ca/ca.crt",
     which trusts both CAs. Move certificate clients and Prometheus to tokens ("revokd secret add").
     Prometheus and a load balancer must trust both CAs too: add the output of "revokd secret ca" to
     their file.
  4. Remove tls-cert and tls-key, and restart. The old CA is still accepted if its organization (O) is
     the cluster's name, as with "revokd ca init".
  5. Remove tls-ca, gossip-key-file, key-file and, unless you need it, credentials. Restart.`,
		Example: `  revokd secret new >cluster.secret
  revokd secret new --key-file ~/.local/state/revokd/n1/fingerprint.key >cluster.secret`,
		Args: cmdutil.NoArguments,
		RunE: func(*cobra.Command, []string) (err error) {
			var key [16]byte
			if keyFile != "" {
				if key, err = app.ReadKey(keyFile); err != nil {
					return fmt.Errorf("--key-file: %w", err)
				}
			}
			return printText(c, "file", clustersecret.New(key))
		},
	}
	cmdutil.FileVar(cmd.Flags(), &keyFile, "key-file", "", "file with the fingerprint key to keep (default: a new key)")
	c.AddOutputFlag(cmd)
	return cmd
}

func secretNextCommand(c *cmdutil.Env) *cobra.Command {
	return setUpSecretPrinter(c, &cobra.Command{
		Use:   "next",
		Short: "Print the line of a secret that replaces the current one",
		Long: `Print a new secret with the same fingerprint key, so that all revocations and backups stay valid.
"revokd secret rotate begin" appends such a line for you: see "revokd secret rotate --help".`,
		Example: `  revokd secret next --cluster-secret-file cluster.secret >>cluster.secret`,
		Args:    cmdutil.NoArguments,
	}, "line", func(f *clustersecret.File, _ []string) (string, error) { return f.Next() })
}

func secretAddCommand(c *cmdutil.Env) *cobra.Command {
	role := cmdutil.ChoiceFlag{Value: "app", Allowed: []string{"app", "reader", "admin"}}
	cmd := &cobra.Command{
		Use:   "add NAME",
		Short: "Print the line that allows another caller",
		Long: `Print the line of a new caller. Append it to the file on every node. "revokd url NAME" or "revokd
secret token NAME" then prints its credential.

An app may check tokens, keep a replica, and log out, block and unblock single users. A reader may
check tokens and read status and metrics, which suits Prometheus. An admin may do everything, for
example in the console. For other limits, use --credentials beside the secret.`,
		Example: `  revokd secret add shop --cluster-secret-file cluster.secret >>cluster.secret
  revokd secret add prometheus --role reader --cluster-secret-file cluster.secret >>cluster.secret`,
		Args: cmdutil.Arguments(1, 1, "the name of a caller"),
	}

	cmdutil.ChoiceVar(cmd, &role, "role", "what the caller may do")
	return setUpSecretPrinter(c, cmd, "line", func(f *clustersecret.File, args []string) (string, error) {
		return f.Add(clustersecret.Kind(role.Value), args[0])
	})
}

func secretTokenCommand(c *cmdutil.Env) *cobra.Command {
	return setUpSecretPrinter(c, &cobra.Command{
		Use:   "token NAME",
		Short: "Print the bearer token of a caller",
		Long: `Print the bearer token of a caller in the file: for Prometheus, the console, curl or a Redis client.
The token is valid as long as its line and its secret are in the file. Of several secrets the newest
is used.`,
		Example: `  revokd secret token prometheus --cluster-secret-file cluster.secret >prometheus.token`,
		Args:    cmdutil.Arguments(1, 1, "the name of a caller"),
	}, "token", func(f *clustersecret.File, args []string) (string, error) {
		token, err := f.Token(args[0])
		return token + "\n", err
	})
}

func secretCACommand(c *cmdutil.Env) *cobra.Command {
	return setUpSecretPrinter(c, &cobra.Command{
		Use:   "ca",
		Short: "Print the CA certificate with which callers verify the nodes",
		Long: `Print the CA certificate of each secret in the file, in PEM. It is public. Never add it to the trust
store of a browser or a system: whoever reads the secret could then pose as any web site.

A load balancer and Prometheus need the output anew when you rotate the secret: see "revokd secret
rotate --help".`,
		Example: `  revokd secret ca --cluster-secret-file cluster.secret >ca.crt`,
		Args:    cmdutil.NoArguments,
	}, "ca", func(f *clustersecret.File, _ []string) (string, error) { return string(f.AuthoritiesPEM()), nil })
}

func urlCommand(c *cmdutil.Env) *cobra.Command {
	var nodes []string
	cmd := &cobra.Command{
		Use:   "url [NAME]",
		Short: "Print the REVOKD_URL of an application, from the cluster secret",
		Long: `Print the one setting that an application needs: the addresses of the nodes, their CA, and the token of
a caller in the cluster secret file, by default "app". The command needs no running node. The URL is
a secret. Put it into REVOKD_URL, or into the file that REVOKD_URL_FILE names.

Each host must be in the certificate of its node: one of --join, an IP address of the node, or a name
from the node's --tls-host.

The format is:

  https://NAME:TOKEN@HOST:PORT,HOST:PORT,HOST:PORT?ca=CERTIFICATE,CERTIFICATE

The scheme is http for a node without TLS. NAME:TOKEN@ is optional, and so is NAME:, which is only a
label. The token is percent-encoded, and is sent as "Authorization: Bearer". Over http, revokd's
programs send it only to loopback.

There are 1 to 64 host names, IPv4 addresses or bracketed IPv6 addresses. The default port is 7950,
and one slash may follow. With https, ca has the only trusted roots: DER certificates in unpadded
base64url, several during a rotation. The URL has at most 32 KiB, and no other parameters.

For commands, the URL overrides REVOKD_CONFIG and REVOKD_CLUSTER_SECRET_FILE. Explicit addresses
(--addr, --follow, Addrs in Go), TLS files and token files override those parts of the URL.

A command uses the first ready node of the URL, or of api-addr and other-nodes in REVOKD_CONFIG.
REVOKD_ADDR picks one of the URL's nodes. A write goes on to the next node only if it certainly has
not begun, as when the connection is refused. After a timeout the command fails, and you decide. If
you repeat it with an idempotency key, name the same node in --addr, because only that node knows
the key.`,
		Example: `  revokd url --nodes a,b,c --cluster-secret-file cluster.secret
  revokd url shop --nodes a,b,c --cluster-secret-file cluster.secret >shop.url`,
		Args: cmdutil.Arguments(0, 1, "the name of a caller"),
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().Var(&cmdutil.ListFlag{To: &nodes}, "nodes", "host or host:port of each node's API, with commas")
	cmdutil.FileVar(cmd.Flags(), &c.TLS.CA, "tls-ca", "",
		"file with a further CA to trust, while a cluster moves from certificates to the secret")
	return setUpSecretPrinter(c, cmd, "url", func(f *clustersecret.File, args []string) (_ string, err error) {
		u := nodeurl.URL{TLS: true, Name: append(args, clustersecret.DefaultCaller)[0], Authorities: f.AuthoritiesPEM()}
		if len(nodes) == 0 {
			return "", cmdutil.Usagef("--nodes: missing: the hosts of the nodes, such as a,b,c")
		}
		if err := u.SetAddrs(nodes); err != nil {
			return "", cmdutil.Usagef("--nodes: %w", err)
		}

		if c.TLS.CA != "" {
			former, err := cmdutil.ReadAuthorities(c.TLS.CA)
			if err != nil {
				return "", fmt.Errorf("--tls-ca: %w", err)
			}
			u.Authorities = append(u.Authorities, former...)
		}

		u.Token, err = f.Token(u.Name)
		return u.Secret() + "\n", err
	})
}
