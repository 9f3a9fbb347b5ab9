package clustercmd

import (
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

func fingerprintCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "fingerprint",
		Short: "Show and rotate the fingerprint keys, with which revocations are stored",
		Long: `Show and rotate the fingerprint keys. A node stores no names, only hashes that are made with a
fingerprint key. A stored revocation cannot move to another key, so the node looks it up under its
old key as long as it lives. All nodes and clients have the same keys, at most two at a time. The
nodes pass them on and never show them. To rotate:

  revokd keys fingerprint add        make a new key; all nodes begin to look it up
  revokd keys fingerprint use ID     make new revocations with it
  revokd keys fingerprint drop ID    remove the old key when its revocations have expired

Run each command for one voter, while all voters are there. It returns when all of them have the
change. A node keeps the keys in the file fingerprint.ring in its directory. A backup is useless
without that file and the first key.

Dropping a key can fail in a cluster of over 17 nodes. A cluster can have 255 keys in its lifetime.`,
		Example: `  revokd keys fingerprint list`,
		Args:    cmdutil.NoArguments,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}

	list := &cobra.Command{
		Use:   "list",
		Short: "List the keys of a node by their ids",
		Long: `List the keys of a node by their ids. The key in use comes first. For each key the list has the
number of live revocations, and when the last one that has an end expires. The keys themselves are not
shown.`,
		Example: `  revokd keys fingerprint list
  revokd keys fingerprint list --output json`,
		Args: cmdutil.NoArguments,
	}
	setUpFingerprintCommand(c, list, func(string) *revokdv1.FingerprintKeysRequest {
		return &revokdv1.FingerprintKeysRequest{}
	})

	add := &cobra.Command{
		Use:   "add",
		Short: "Give a new key to all nodes and clients",
		Long: `Give a new key to all nodes and clients. The node that is asked makes it. No revocation is made with
it until "revokd keys fingerprint use".`,
		Example: `  revokd keys fingerprint add`,
		Args:    cmdutil.NoArguments,
	}
	setUpFingerprintCommand(c, add, func(string) *revokdv1.FingerprintKeysRequest {
		return &revokdv1.FingerprintKeysRequest{Change: &revokdv1.FingerprintKeysRequest_Add{Add: true}}
	})

	use := &cobra.Command{
		Use:     "use ID",
		Short:   "Make new revocations with another key",
		Long:    `Make new revocations with another key. Every voter, and every other connected node, must have it already.`,
		Example: `  revokd keys fingerprint use 0f3a5c77d1e2b490`,
	}
	setUpFingerprintCommand(c, use, func(id string) *revokdv1.FingerprintKeysRequest {
		return &revokdv1.FingerprintKeysRequest{Change: &revokdv1.FingerprintKeysRequest_Use{Use: id}}
	})

	drop := &cobra.Command{
		Use:   "drop ID",
		Short: "Remove a key without live revocations",
		Long: `Remove a key without live revocations. The command is refused if a node may still have one, or if a
member does not answer. In that case start the member again, or give it up with "revokd members
forget". An unblock keeps its key in use for 400 days.

Bans, revoked signing keys and other rules without an end go with the key, so the command names them
and asks for --end-rules. Repeat those that should stay, which stores them under the key in use.`,
		Example: `  revokd keys fingerprint drop 9b1c0d2e3f405162`,
	}
	endRules := drop.Flags().Bool("end-rules", false, "drop the key although that ends rules without an end")
	setUpFingerprintCommand(c, drop, func(id string) *revokdv1.FingerprintKeysRequest {
		change := &revokdv1.FingerprintKeysRequest_Drop{Drop: id}
		return &revokdv1.FingerprintKeysRequest{Change: change, EndRules: *endRules}
	})

	cmd.AddCommand(list, add, use, drop)
	return cmd
}

// setUpFingerprintCommand makes cmd call the FingerprintKeys RPC. request builds the request from the command's
// argument, a key id, which is "" if the command takes none.
func setUpFingerprintCommand(
	c *cmdutil.Env, cmd *cobra.Command, request func(id string) *revokdv1.FingerprintKeysRequest,
) {
	if strings.HasSuffix(cmd.Use, " ID") {
		cmd.Args = cmdutil.Arguments(1, 1, "the id of a key, as revokd keys fingerprint list shows it")
	}
	var limit time.Duration
	if cmd.Use != "list" {
		cmd.Flags().DurationVar(&limit, "wait", 10*time.Second, "how long to wait until all voters have the change, at most 1m")
	}

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		svc, err := c.ClusterService()
		if err != nil {
			return err
		}

		req := request(strings.Join(args, ""))
		if limit != 0 {
			req.Timeout = durationpb.New(limit)
		}
		res, err := cmdutil.Call(cmd.Context(), c, svc.FingerprintKeys, req)
		if err != nil {
			return err
		}
		return c.Print(res, func(w io.Writer) { printFingerprintKeys(w, res) })
	}

	c.AddClientFlags(cmd)
	c.LongTimeout(cmd)
}

func printFingerprintKeys(w io.Writer, m *revokdv1.FingerprintKeysResponse) {
	rows := [][]string{{"KEY", "IN USE", "REVOCATIONS", "UNTIL"}}
	for _, k := range m.GetKeys() {
		row := []string{k.GetId(), "-", strconv.FormatUint(k.GetRecords(), 10), "-"}
		if k.GetInUse() {
			row[1] = "yes"
		}
		if k.GetLiveUntil() != nil {
			row[3] = cmdutil.FormatTime(k.GetLiveUntil())
		}
		rows = append(rows, row)
	}
	cmdutil.Table(w, rows)
}
