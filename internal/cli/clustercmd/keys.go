package clustercmd

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

func keysCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "keys",
		Short: "Show and rotate the gossip keys and the fingerprint keys",
		Long: `Show and rotate the gossip keys, with which nodes encrypt their gossip. (For the keys with which
revocations are stored, see "revokd keys fingerprint".) A node encrypts with the first key of its
ring and decrypts with all of them. The owner of a gossip key can pretend to be a member of the
cluster, but cannot read revocations, which use other connections.

Three commands rotate a key on all nodes. The second and the third ask every node first. They change
nothing if a node lacks the key, still encrypts with the key to be removed, or does not answer:

  revokd keys install          give a new key to all nodes
  revokd keys use ID           all nodes encrypt with it
  revokd keys remove ID        remove the old key

A dead node blocks the rotation. Start it again, and it gets the new key within half a minute. If it
is permanently lost, remove it with "revokd members forget". If a forgotten node returns, change its
keys with --local and its address (--addr).

The first keys come from "revokd keys generate". A node keeps its ring in the file gossip.keys in
its data directory. From then on it ignores --gossip-key-file.`,
		Example: `  revokd keys generate >gossip.key         # for --gossip-key-file of the first nodes
  revokd keys list`,
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}

	cmd.AddCommand(keysListCommand(c), keysInstallCommand(c), keysUseCommand(c), keysRemoveCommand(c), keysGenerateCommand(c), fingerprintCommand(c))
	return cmd
}

// newGossipKey returns a key for AES-256.
func newGossipKey() string {
	var b [32]byte
	rand.Read(b[:])
	return base64.StdEncoding.EncodeToString(b[:])
}

func keysGenerateCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "generate",
		Short: "Print a new gossip key, without a node",
		Long: `Print 32 random bytes in base64, for a line in the file of --gossip-key-file. The command talks to
no node and stores nothing.`,
		Example: `  revokd keys generate >gossip.key`,
		Args:    cmdutil.NoArguments,
		RunE: func(*cobra.Command, []string) error {
			key := newGossipKey()
			c.Protect(c.Stdout)
			if c.Output == "json" {
				return c.PrintJSON(struct {
					Key string `json:"key"`
				}{key})
			}
			return c.Write([]byte(key + "\n"))
		},
	}

	c.AddOutputFlag(cmd)
	return cmd
}

func keysListCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the keys of all nodes by their ids",
		Long: `List the keys of all nodes by their ids. The key with which a node encrypts comes first. The keys
themselves are not shown. A node without keys does not encrypt its gossip, which is possible only on
loopback.`,
		Example: `  revokd keys list
  revokd keys list --local --output json`,
		Args: cmdutil.NoArguments,
	}
	setUpKeysCommand(c, cmd, "", func(string) *revokdv1.GossipKeysRequest { return &revokdv1.GossipKeysRequest{} })
	return cmd
}

// installResult is the output of keys install.
type installResult struct {
	ID    string     `json:"id"`
	Key   string     `json:"key,omitempty"`
	Nodes []nodeKeys `json:"nodes"`
}

type nodeKeys struct {
	Node  string   `json:"node"`
	IDs   []string `json:"ids"`
	Error string   `json:"error,omitempty"`
}

func keysInstallCommand(c *cmdutil.Env) *cobra.Command {
	var text string
	var local bool
	cmd := &cobra.Command{
		Use:   "install",
		Short: "Give another key to all nodes",
		Long: `Give another key to all nodes: a new one, which is printed, or the one of --key. From then on the
nodes can decrypt with it, but they still encrypt with the old key. A node that is down gets the key
when it returns. Store the new key safely, because nodes that join later need it in their
--gossip-key-file.

The key travels over the API, and is readable on the way unless the API has TLS.`,
		Example: `  revokd keys install
  revokd keys install --key @new.key`,
		Args: cmdutil.NoArguments,
	}
	cmd.Flags().StringVar(&text, "key", "", "16, 24 or 32 bytes in base64; @file reads them from a file, - from stdin (default: a new key)")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		fresh := text == ""
		key := newGossipKey()
		if cmd.Flags().Changed("key") {
			var err error
			if key, err = c.ReadInput("key", text); err != nil {
				return err
			}
		}
		raw, err := base64.StdEncoding.DecodeString(key)
		if n := len(raw); err != nil || n != 16 && n != 24 && n != 32 {
			return cmdutil.Usagef("--key: malformed: want 16, 24 or 32 random bytes in base64, as from revokd keys generate")
		}

		id := cluster.KeyID(raw)
		res, err := callGossipKeys(c, cmd,
			&revokdv1.GossipKeysRequest{Change: &revokdv1.GossipKeysRequest_Install{Install: key}, Local: local})
		if err != nil {
			return err
		}

		out := installResult{ID: id}
		if fresh {
			out.Key = key
			c.Protect(c.Stdout)
		}
		for _, n := range res.GetNodes() {
			out.Nodes = append(out.Nodes, nodeKeys{n.GetNode(), n.GetIds(), n.GetError()})
		}
		err = c.PrintValue(out, func(w io.Writer) {
			fmt.Fprintf(w, "installed  key id %s\n", id)
			if fresh {
				fmt.Fprintf(w, "key        %s\n", key)
			}
			fmt.Fprintln(w)
			printGossipKeys(w, res)
		})
		return cmp.Or(err, keysExitCode(res))
	}

	addLocalFlag(cmd, &local)
	c.AddClientFlags(cmd)
	c.LongTimeout(cmd)
	return cmd
}

func addLocalFlag(cmd *cobra.Command, local *bool) {
	cmd.Flags().BoolVar(local, "local", false, "only on the node that is asked")
}

// setUpKeysCommand makes cmd call the GossipKeys RPC with the result of request. If change is not empty, the command
// takes a key id as its argument and passes it to request.
func setUpKeysCommand(
	c *cmdutil.Env, cmd *cobra.Command, change string, request func(id string) *revokdv1.GossipKeysRequest,
) {
	var local bool
	if change != "" {
		cmd.Args = cmdutil.Arguments(1, 1, "the id of a key, as revokd keys list shows it")
		cmd.ValidArgsFunction = completeKeys(c)
	}

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req := request(strings.Join(args, ""))
		req.Local = local
		res, err := callGossipKeys(c, cmd, req)
		if err != nil {
			return err
		}
		err = c.Print(res, func(w io.Writer) { printGossipKeys(w, res) })
		return cmp.Or(err, keysExitCode(res))
	}

	addLocalFlag(cmd, &local)
	c.AddClientFlags(cmd)
	c.LongTimeout(cmd)
}

// callGossipKeys calls the GossipKeys RPC, and sorts the response by node name.
func callGossipKeys(
	c *cmdutil.Env, cmd *cobra.Command, req *revokdv1.GossipKeysRequest,
) (*revokdv1.GossipKeysResponse, error) {
	svc, err := c.ClusterService()
	if err != nil {
		return nil, err
	}
	res, err := cmdutil.Call(cmd.Context(), c, svc.GossipKeys, req)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(res.Nodes, func(a, b *revokdv1.GossipKeysResponse_NodeKeys) int { return strings.Compare(a.GetNode(), b.GetNode()) })
	return res, nil
}

func printGossipKeys(w io.Writer, m *revokdv1.GossipKeysResponse) {
	rows := [][]string{{"NODE", "IN USE", "OTHERS", "ERROR"}}
	for _, n := range m.GetNodes() {
		row := []string{n.GetNode(), "-", "-", cmdutil.OrDash(n.GetError())}
		if ids := n.GetIds(); len(ids) > 0 {
			row[1] = ids[0]
			row[2] = cmdutil.OrDash(strings.Join(ids[1:], ", "))
		}
		rows = append(rows, row)
	}
	cmdutil.Table(w, rows)
}

// keysExitCode returns exit code 1 if any node has reported an error, and otherwise nil.
func keysExitCode(m *revokdv1.GossipKeysResponse) error {
	if slices.ContainsFunc(m.GetNodes(), func(n *revokdv1.GossipKeysResponse_NodeKeys) bool { return n.GetError() != "" }) {
		return cmdutil.ExitCode(cmdutil.ExitError)
	}
	return nil
}

// completeKeys returns a shell completion that asks a node for the ids of its gossip keys.
func completeKeys(c *cmdutil.Env) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}

		c.Timeout = completionTimeout
		res, err := callGossipKeys(c, cmd, &revokdv1.GossipKeysRequest{Local: true})
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}

		var ids []string
		for _, n := range res.GetNodes() {
			ids = append(ids, n.GetIds()...)
		}
		return ids, cobra.ShellCompDirectiveNoFileComp
	}
}

func keysUseCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "use ID",
		Short: "Make all nodes encrypt with a key that they have",
		Long: `Make all nodes encrypt with a key that they have. Nothing changes unless every node answers and has
the key, because the others could not decrypt the gossip.`,
		Example: `  revokd keys use 0f3a5c77d1e2b490`,
	}
	setUpKeysCommand(c, cmd, "use", func(id string) *revokdv1.GossipKeysRequest {
		return &revokdv1.GossipKeysRequest{Change: &revokdv1.GossipKeysRequest_Use{Use: id}}
	})
	return cmd
}

func keysRemoveCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove ID",
		Short: "Remove a key from all nodes",
		Long: `Remove a key from all nodes. Nothing changes while a node encrypts with it or does not answer. Make
the nodes use another key first. Some nodes may have removed the key already.`,
		Example: `  revokd keys use 0f3a5c77d1e2b490
  revokd keys remove 9b1c0d2e3f405162`,
	}
	setUpKeysCommand(c, cmd, "remove", func(id string) *revokdv1.GossipKeysRequest {
		return &revokdv1.GossipKeysRequest{Change: &revokdv1.GossipKeysRequest_Remove{Remove: id}}
	})
	return cmd
}
