package setupcmd

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/shared/pki"
)

func caCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ca",
		Short: "Make the certificates of a cluster: a private CA, nodes, clients",
		Long: `Make the certificates of a cluster. "ca init" makes a private CA, once. "ca issue" makes the
certificate of a node or a client. "ca renew" renews all certificates, and "ca show" describes one.
These commands work on files and do not talk to a node.

A certificate contains the identity of its owner as a URI, revokd://CLUSTER/ROLE/NAME. Nodes
recognise each other by it, at any address. Keep ` + pki.AuthorityKey + ` off the nodes, because its
owner can take any identity.

A certificate is valid for a year. Renew all of them with one command, and copy each new one over
the old one. A running node uses it within seconds.

To rotate the CA, make a new one in another directory. Join both ` + pki.AuthorityCert + `
files with cat, and copy the result to all nodes and clients. Then renew all certificates with --ca,
and finally remove the old CA from the joined files.

Any other CA works if each certificate has exactly one revokd:// URI, and a node's allows both server
and client authentication. With cert-manager (untested), set uris: ["revokd://prod/node/NAME"],
dnsNames, and usages: [digital signature, server auth, client auth]. NAME is the --node-name. Set
renewBefore above 30 days, because warnings begin 30 days before expiry. Mount the Secret as a
directory, because a subPath is never updated. Nodes still need --key-file and --gossip-key-file.
Anyone who can request certificates from that issuer can become an admin.`,
		Example: `  revokd ca init --cluster prod
  revokd ca issue node n1 --host 10.0.0.1 --host n1.example
  revokd ca issue client login --role writer
  revokd ca renew
  revokd ca show n1.crt`,
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(caInitCommand(c), caIssueCommand(c), caRenewCommand(c), caShowCommand(c))
	return cmd
}

// explainPKIError adds advice to errors of package pki.
func explainPKIError(err error) error {
	switch {
	case errors.Is(err, pki.ErrInvalid):
		return &cmdutil.UsageError{Err: err}
	case errors.Is(err, os.ErrExist):
		return fmt.Errorf("%w: nothing is overwritten without --force", err)
	}
	return err
}

func caInitCommand(c *cmdutil.Env) *cobra.Command {
	var cluster, out string
	var force bool
	var lifetime cmdutil.DurationFlag
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Make the private CA of a cluster",
		Long: `Make the private CA of a cluster. Every node and client needs ` + pki.AuthorityCert + `. ` +
			pki.AuthorityKey + ` issues certificates. Keep it in a safe place and not on a node. Both files have
mode 0600. Existing files are not overwritten without --force, which makes all earlier certificates
useless.`,
		Example: `  revokd ca init --cluster prod
  revokd ca init --cluster prod --out /secure/ca --lifetime 3650d`,
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cluster == "" {
				return cmdutil.Usagef("--cluster: missing: the name of the cluster, such as prod")
			}
			if _, err := pki.Create(out, cluster, lifetime.Value, force, time.Now()); err != nil {
				return explainPKIError(err)
			}
			cert := filepath.Join(out, pki.AuthorityCert)
			d, err := pki.Describe(cert)
			if err != nil {
				return err
			}

			r := struct {
				Cluster  string    `json:"cluster"`
				Cert     string    `json:"cert"`
				Key      string    `json:"key"`
				NotAfter time.Time `json:"notAfter"`
			}{cluster, cert, filepath.Join(out, pki.AuthorityKey), d[0].NotAfter}
			return c.PrintValue(r, func(w io.Writer) {
				fmt.Fprintf(w, "CA of cluster %s, until %s\n  certificate  %s\n  key          %s  keep it off the nodes\n\n  %s ca issue node NAME --ca %s --host ADDRESS\n",
					cluster, r.NotAfter.Format(time.RFC3339), r.Cert, r.Key, cmdutil.ProgramName(), out)
			})
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().StringVar(&cluster, "cluster", "", "name of the cluster: lower-case letters, digits, dashes")
	cmdutil.FileVar(cmd.Flags(), &out, "out", "ca", "directory for the files")
	cmd.Flags().Var(&lifetime, "lifetime", "how long the CA is valid (default 3650d)")
	cmd.Flags().BoolVar(&force, "force", false, "overwrite existing files")
	c.AddOutputFlag(cmd)
	return cmd
}

// issueOptions holds the flags that "ca issue node" and "ca issue client" share.
type issueOptions struct {
	ca, out  string
	force    bool
	lifetime cmdutil.DurationFlag
}

func addIssueFlags(c *cmdutil.Env, cmd *cobra.Command, i *issueOptions) {
	cmdutil.FileVar(cmd.Flags(), &i.ca, "ca", "ca", "directory of the CA; the one that revokd setup has made is found without this flag")
	cmdutil.FileVar(cmd.Flags(), &i.out, "out", ".", "directory for the files; after revokd setup the default is a place beside the others")
	cmd.Flags().Var(&i.lifetime, "lifetime", "how long the certificate is valid (default 365d)")
	cmd.Flags().BoolVar(&i.force, "force", false, "overwrite existing files, for example to renew a certificate")
	c.AddOutputFlag(cmd)
}

// defaultToSetupDir points the defaults of --ca and --out into ./cluster, if "revokd setup" has created a CA there and
// ./ca does not exist. The new certificate then goes to cluster/<dir>/<name>, where "ca renew" finds it.
func (i *issueOptions) defaultToSetupDir(flags *pflag.FlagSet, dir, name string) {
	made := filepath.Join(defaultOutDir, caDir)
	if flags.Changed("ca") || exists(i.ca) || !exists(filepath.Join(made, pki.AuthorityCert)) {
		return
	}
	i.ca = made
	if !flags.Changed("out") {
		i.out = filepath.Join(defaultOutDir, dir, name)
	}
}

// issueCertificate issues the certificate that r describes, and prints an example command line with the new files. use
// is the subcommand in that example, such as "status".
func issueCertificate(c *cmdutil.Env, i *issueOptions, r pki.Request, use string) error {
	authority, err := pki.Open(i.ca)
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("--ca: %w: make the CA first: revokd ca init", err)
	}
	if err != nil {
		return fmt.Errorf("--ca: %w", err)
	}

	r.Lifetime = i.lifetime.Value
	made, err := authority.Issue(i.out, r, i.force, time.Now())
	if err != nil {
		return explainPKIError(err)
	}

	out := struct {
		Identity string    `json:"identity"`
		Cert     string    `json:"cert"`
		Key      string    `json:"key"`
		CA       string    `json:"ca"`
		NotAfter time.Time `json:"notAfter"`
	}{made.Identity.String(), made.Cert, made.Key, made.Root, made.NotAfter}
	return c.PrintValue(out, func(w io.Writer) {
		fmt.Fprintf(w, "issued %s, until %s\n\n  %s %s --tls-cert %s --tls-key %s --tls-ca %s\n", out.Identity, out.NotAfter.Format(time.RFC3339), cmdutil.ProgramName(), use, out.Cert, out.Key, out.CA)
	})
}

func caIssueCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "issue",
		Short: "Issue a certificate to a node or a client",
		Long: `Issue a certificate. The command writes NAME.crt and NAME.key with mode 0600 to the directory of
--out, and a copy of ` + pki.AuthorityCert + `. A node or a client needs nothing else. Existing
files are not overwritten without --force.`,
		Example: `  revokd ca issue node n1 --host 10.0.0.1
  revokd ca issue client login --role writer`,
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(issueNodeCommand(c), issueClientCommand(c))
	return cmd
}

func issueNodeCommand(c *cmdutil.Env) *cobra.Command {
	var i issueOptions
	var hosts []string
	cmd := &cobra.Command{
		Use:   "node NAME",
		Short: "Issue the certificate of a node",
		Long: `Issue the certificate of the node with --node-name NAME. Other nodes and this program recognise the
node by that name. Other callers, such as curl or a gateway, verify the host name or address that
they use: pass each with --host. localhost and the loopback addresses are always included.`,
		Example: `  revokd ca issue node n1 --host 10.0.0.1 --host n1.example
  revokd ca issue node n1 --host 10.0.0.1 --force            # renew it
  revokd ca issue node n1 --ca /secure/ca --out n1 --lifetime 90d`,
		Args: cmdutil.Arguments(1, 1, "the name of a node"),
		RunE: func(cmd *cobra.Command, args []string) error {
			i.defaultToSetupDir(cmd.Flags(), nodesDir, args[0])
			return issueCertificate(c, &i, pki.Request{Role: pki.RoleNode, Name: args[0], Hosts: hosts},
				"agent --node-name "+args[0])
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().StringArrayVar(&hosts, "host", nil, "host name or address at which clients reach the node; may be repeated")
	addIssueFlags(c, cmd, &i)
	return cmd
}

func issueClientCommand(c *cmdutil.Env) *cobra.Command {
	var i issueOptions
	var role roleFlag
	cmd := &cobra.Command{
		Use:   "client NAME",
		Short: "Issue the certificate of a client",
		Long: `Issue the certificate of a client with a role. A reader may check. A subscriber may also hold a
replica. A writer may also revoke. An admin may do everything. A service that checks in its own
memory and revokes needs subscriber,writer.

Give each program the smallest sufficient role. The file of --credentials on the nodes can limit a
writer to issuers and tenants.`,
		Example: `  revokd ca issue client login --role writer
  revokd ca issue client shop --role subscriber,writer
  revokd ca issue client gateway --role reader --lifetime 90d`,
		Args: cmdutil.Arguments(1, 1, "the name of a client"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if role == "" {
				return cmdutil.Usagef("--role: missing: one of reader, subscriber, writer, admin")
			}
			i.defaultToSetupDir(cmd.Flags(), clientsDir, args[0])
			return issueCertificate(c, &i, pki.Request{Role: pki.Role(role), Name: args[0]}, "status")
		},
	}

	cmd.Flags().SortFlags = false
	addRoleFlag(cmd, &role, "what the client may do")
	addIssueFlags(c, cmd, &i)
	return cmd
}

// roleFlag is the value of --role.
type roleFlag pki.Role

func (f *roleFlag) String() string { return string(*f) }

func (f *roleFlag) Type() string { return "role" }

func (f *roleFlag) Set(text string) error {
	r, err := pki.ParseRole(strings.ToLower(text))
	if err != nil {
		return errors.New("must be one of reader, subscriber, writer, admin, or subscriber,writer")
	}
	*f = roleFlag(r)
	return nil
}

func addRoleFlag(cmd *cobra.Command, f *roleFlag, usage string) {
	cmd.Flags().Var(f, "role", usage+": reader, subscriber, writer, admin, or subscriber,writer")
	cmdutil.Complete(cmd, "role", []string{"reader", "subscriber", "writer", "admin", "subscriber,writer"})
}

func caRenewCommand(c *cmdutil.Env) *cobra.Command {
	var ca string
	var lifetime cmdutil.DurationFlag
	cmd := &cobra.Command{
		Use:   "renew [DIR]",
		Short: "Renew the certificates of all nodes and clients, and the applications' token",
		Long: `Renew all certificates in the directory that "revokd setup" has made, or beside the one of "revokd
ca init". Each new certificate replaces the old file and keeps its name, role, hosts and key. So you
only need to copy the .crt files to the places where the old ones are used. A running node uses the
new certificate within seconds, and a Go client from its next connection on.

The token in app/revokd.url gets another year too, in the credentials.yaml of each node. Copy that
file as well. The URL does not change, so applications need nothing.

For a new key of a node, run "revokd ca issue node NAME --force".`,
		Example: `  revokd ca renew
  revokd ca renew /secure/cluster
  scp cluster/nodes/n1/n1.crt cluster/nodes/n1/credentials.yaml n1:/etc/revokd/`,
		Args: cmdutil.Arguments(0, 1, "a directory"),
		RunE: func(_ *cobra.Command, args []string) error {
			dir := "."
			if len(args) > 0 {
				dir = args[0]
			} else if _, err := os.Stat(filepath.Join(defaultOutDir, caDir, pki.AuthorityCert)); err == nil {
				dir = defaultOutDir
			}
			if ca == "" {
				ca = filepath.Join(dir, caDir)
			}
			authority, err := pki.Open(ca)
			if err != nil {
				return fmt.Errorf("%w: want the directory that revokd setup has made, or --ca", err)
			}

			renewed, err := authority.Renew(dir, lifetime.Value, time.Now())
			if err != nil {
				return explainPKIError(err)
			}
			if len(renewed) == 0 {
				return fmt.Errorf("%s: missing: no certificate of cluster %s has the CA certificate of --ca in a %s beside it", dir, authority.Cluster(), pki.AuthorityCert)
			}
			token, err := renewAppToken(dir, lifetime.Value, time.Now())
			if err != nil {
				return fmt.Errorf("the certificates are renewed, but the applications' token is not: %w", err)
			}
			return printRenewed(c, renewed, token, authority.NotAfter())
		},
	}

	cmd.Flags().SortFlags = false
	cmdutil.FileVar(cmd.Flags(), &ca, "ca", "", "directory of the CA (default ca in DIR)")
	cmd.Flags().Var(&lifetime, "lifetime", "how long the new certificates are valid (default: as long as the old ones)")
	c.AddOutputFlag(cmd)
	return cmd
}

// printRenewed prints the result of ca renew. It warns if the CA's expiry has shortened a certificate's lifetime.
func printRenewed(c *cmdutil.Env, renewed []pki.Renewed, token []renewedToken, authorityEnds time.Time) error {
	type row struct {
		Identity string    `json:"identity"`
		Cert     string    `json:"cert"`
		NotAfter time.Time `json:"notAfter"`
	}
	out := struct {
		Certificates []row          `json:"certificates"`
		Tokens       []renewedToken `json:"tokens,omitempty"`
	}{Tokens: token}
	limitedByCA := false
	for _, r := range renewed {
		out.Certificates = append(out.Certificates, row{r.Identity.String(), r.Cert, r.NotAfter})
		limitedByCA = limitedByCA || !r.NotAfter.Before(authorityEnds)
	}

	return c.PrintValue(out, func(w io.Writer) {
		rows := make([][]string, 0, len(renewed))
		for _, r := range out.Certificates {
			rows = append(rows, []string{r.Identity, "until " + r.NotAfter.Format(time.RFC3339), r.Cert})
		}
		for _, t := range token {
			rows = append(rows, []string{"token of " + urlFile, "until " + t.Expires.Format(time.RFC3339), t.File})
		}
		cmdutil.Table(w, rows)
		fmt.Fprintln(w, "\nCopy each over the old one. The keys are the same, and nothing needs a restart.")
		if limitedByCA {
			fmt.Fprintf(w, "The CA expires %s, and so do all certificates. Replace it before that (%s ca --help).\n", authorityEnds.Format(time.RFC3339), cmdutil.ProgramName())
		}
	})
}

// certificateInfo is the output of ca show.
type certificateInfo struct {
	Identity    string    `json:"identity,omitempty"`
	Authority   bool      `json:"authority"`
	Subject     string    `json:"subject"`
	Issuer      string    `json:"issuer"`
	Serial      string    `json:"serial"`
	NotBefore   time.Time `json:"notBefore"`
	NotAfter    time.Time `json:"notAfter"`
	Expired     bool      `json:"expired"`
	Hosts       []string  `json:"hosts"`
	Uses        []string  `json:"uses"`
	Fingerprint string    `json:"sha256"`
}

func caShowCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show FILE",
		Short: "Describe a certificate",
		Long:  `Describe the certificates in a file: owner, issuer, host names and dates. The command does not verify them.`,
		Example: `  revokd ca show n1.crt
  revokd ca show ca/ca.crt --output json`,
		Args: cmdutil.Arguments(1, 1, "a file"),
		RunE: func(_ *cobra.Command, args []string) error {
			found, err := pki.Describe(args[0])
			if err != nil {
				return err
			}

			now := time.Now()
			out := struct {
				Certificates []certificateInfo `json:"certificates"`
			}{}
			for _, d := range found {
				out.Certificates = append(out.Certificates, certificateOf(d, now))
			}

			return c.PrintValue(out, func(w io.Writer) {
				for i, cert := range out.Certificates {
					if i > 0 {
						fmt.Fprintln(w)
					}
					printCertificate(w, cert, now)
				}
			})
		},
	}

	c.AddOutputFlag(cmd)
	return cmd
}

func certificateOf(d pki.Description, now time.Time) certificateInfo {
	cert := certificateInfo{
		Authority: d.Authority, Subject: d.Subject, Issuer: d.Issuer, Serial: d.Serial, NotBefore: d.NotBefore, NotAfter: d.NotAfter,
		Expired: now.After(d.NotAfter), Hosts: d.Hosts, Uses: []string{}, Fingerprint: hex.EncodeToString(d.Fingerprint[:]),
	}
	if d.Identity != nil {
		cert.Identity = d.Identity.String()
	}
	if d.Server {
		cert.Uses = append(cert.Uses, "server")
	}
	if d.Client {
		cert.Uses = append(cert.Uses, "client")
	}
	return cert
}

func printCertificate(w io.Writer, cert certificateInfo, now time.Time) {
	whose := cert.Identity
	switch {
	case cert.Authority:
		whose = "a CA"
	case whose == "":
		whose = "not from revokd"
	}

	rows := [][]string{
		{"identity", whose},
		{"subject", cert.Subject},
		{"issuer", cert.Issuer},
		{"valid from", cert.NotBefore.Format(time.RFC3339)},
		{"valid until", cmdutil.ValidUntil(cert.NotAfter, now)},
	}
	if len(cert.Hosts) > 0 {
		rows = append(rows, []string{"hosts", strings.Join(cert.Hosts, ", ")})
	}
	if len(cert.Uses) > 0 {
		rows = append(rows, []string{"for", strings.Join(cert.Uses, ", ")})
	}
	cmdutil.Table(w, append(rows, []string{"serial", cert.Serial}, []string{"sha256", cert.Fingerprint}))
}
