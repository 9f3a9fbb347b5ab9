package clustercmd

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

func votersCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "voters",
		Short: "List or change the voters",
		Long: `List or change the voters: the nodes that count towards a quorum. With --ack quorum, a revocation is
acknowledged when more than half of the voters have stored it. The staleness of a check is the time
since the node last caught up with more than half of them.

The voters agree on their list by themselves, one change at a time, and need a majority for that.
Other nodes also hold all revocations and answer checks, but nobody waits for them.

Keep three or five voters. With fewer than three, none may fail.`,
		Example: `  revokd voters
  revokd voters add n4
  revokd voters remove n1`,
		Args: cmdutil.NoArguments,
	}
	list := &cobra.Command{
		Use:     "list",
		Short:   "List the voters, like revokd voters",
		Example: `  revokd voters list --output json`,
		Args:    cmdutil.NoArguments,
	}

	for _, cmd := range []*cobra.Command{cmd, list} {
		cmd.RunE = func(cmd *cobra.Command, _ []string) error {
			res, err := fetchMembers(c, cmd)
			if err != nil {
				return err
			}
			return c.Print(res.GetVoters(), func(w io.Writer) { printVoters(w, res) })
		}
		c.AddClientFlags(cmd)
	}
	cmd.AddCommand(list, votersAddCommand(c), votersRemoveCommand(c), votersAcceptLossCommand(c))
	return cmd
}

func printVoters(w io.Writer, m *revokdv1.MembersResponse) {
	v := m.GetVoters()
	fmt.Fprintln(w, votersLine(v))
	if v.GetPending() != "" {
		fmt.Fprintln(w, "waits for", v.GetPending())
	}
	if v.GetNumber() == 0 {
		return
	}

	fmt.Fprintln(w)
	rows := [][]string{{"VOTER", "STATUS", "STATE", "STALENESS"}}
	for _, name := range v.GetNames() {
		row := []string{name, "-", "-", "-"}
		if i := slices.IndexFunc(m.GetMembers(), func(p *revokdv1.Member) bool { return p.GetName() == name }); i >= 0 {
			p := m.GetMembers()[i]
			row = []string{name, p.GetStatus(), stateText(p), cmdutil.PreciseText(p.GetViewAge())}
			if p.GetSelf() {
				row[3] = "this node"
			}
		}
		rows = append(rows, row)
	}
	cmdutil.Table(w, rows)
}

func votersAddCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add NAME",
		Short: "Make a node a voter",
		Long: `Make a member of the cluster ("revokd members") a voter. It gets its vote when it has caught up with
a majority of the voters. The command waits for that. After --timeout it says what is still missing.
Run it again to continue.`,
		Example: `  revokd voters add n4
  revokd voters add n4 --timeout 10s --output json`,
	}
	setUpVoterCommand(c, cmd, func(name string) *revokdv1.ChangeVotersRequest {
		return &revokdv1.ChangeVotersRequest{Change: &revokdv1.ChangeVotersRequest_Add{Add: name}}
	})
	return cmd
}

func votersRemoveCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a node from the voters",
		Long: `Remove a running or dead node from the voters. A majority of the voters must be there to agree.
The command refuses if too few of the remaining voters are connected to form a quorum.

To replace a voter, also a dead one, add a voter first, then remove the old one. Otherwise three
voters become two, which lose the quorum if either fails.`,
		Example: `  revokd voters add n4 && revokd voters remove n1`,
	}
	setUpVoterCommand(c, cmd, func(name string) *revokdv1.ChangeVotersRequest {
		return &revokdv1.ChangeVotersRequest{Change: &revokdv1.ChangeVotersRequest_Remove{Remove: name}}
	})
	return cmd
}

// acceptLossWarning describes the consequences of accept-loss.
const acceptLossWarning = `The voter %[1]s is given up without asking the other voters.

  What is lost: revocations that only %[1]s has stored. Some were acknowledged by %[1]s alone (ack
  local), and some at quorum by nodes that are also gone. Their tokens are active until %[1]s comes
  back with its data.

  When to use it: too few voters are left for a majority, and the others will not come back. While
  there is a majority, add a voter first, then use "revokd voters remove", which loses nothing.

  Never use it on two nodes that cannot reach each other. Both would continue alone and count as the
  majority.

`

func votersAcceptLossCommand(c *cmdutil.Env) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "accept-loss NAME...",
		Short: "Continue without a voter when no majority is left",
		Long: fmt.Sprintf(acceptLossWarning, "NAME") +
			`The command asks for the name of the voter as a confirmation, unless --yes is given. Run it on one
node only, the one with the most records. If several voters are gone, name all of them. The node
logs the change.`,
		Example: `  revokd voters accept-loss n3
  revokd voters accept-loss n2 n3 --yes`,
	}
	send := setUpVoterCommand(c, cmd, func(name string) *revokdv1.ChangeVotersRequest {
		return &revokdv1.ChangeVotersRequest{Change: &revokdv1.ChangeVotersRequest_AcceptLoss{AcceptLoss: name}}
	})
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for a confirmation")
	cmd.Args = cmdutil.Arguments(1, 64, "the names of nodes, as revokd members lists them")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		// Get all confirmations before the first change.
		in := bufio.NewReader(io.LimitReader(c.Stdin, 256*int64(len(args))))
		for _, name := range args {
			if yes {
				break
			}
			prompt := fmt.Sprintf(acceptLossWarning, name) + "Type the name of the voter to continue: "
			if err := c.Confirm(cmd.Context(), in, prompt, name, "the name"); err != nil {
				return err
			}
		}

		for i := range args {
			if err := send(cmd, args[i:i+1]); err != nil {
				return err
			}
		}
		return nil
	}
	return cmd
}

// setUpVoterCommand sets up cmd to send the ChangeVoters call that request builds. It returns cmd.RunE, so that a
// caller can wrap it.
func setUpVoterCommand(
	c *cmdutil.Env, cmd *cobra.Command, request func(name string) *revokdv1.ChangeVotersRequest,
) func(cmd *cobra.Command, args []string) error {
	cmd.Args = cmdutil.Arguments(1, 1, "the name of one node, as revokd members lists it")
	cmd.ValidArgsFunction = completeMembers(c)

	var after *revokdv1.Voters
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req := request(args[0])
		req.Timeout = durationpb.New(serverSideTimeout(c.Timeout))
		svc, err := c.ClusterService()
		if err != nil {
			return err
		}
		res, err := cmdutil.Call(cmd.Context(), c, svc.ChangeVoters, req)
		if err != nil {
			return err
		}

		after = res.GetVoters()
		return c.Print(res, func(w io.Writer) { fmt.Fprintln(w, votersLine(after)) })
	}

	// Warn once, about the final list of voters: accept-loss calls RunE once for each name.
	cmd.PostRun = func(*cobra.Command, []string) {
		if len(after.GetNames()) == 2 && c.Output != "json" {
			fmt.Fprintln(c.Stderr, "warning: two voters lose the quorum if either fails: "+
				"add a third with revokd voters add")
		}
	}

	c.AddClientFlags(cmd)
	c.LongTimeout(cmd)
	return cmd.RunE
}

// serverSideTimeout returns how long the node may wait for a change of voters, given the command's own timeout. It
// subtracts a margin so that the response arrives in time, and stays below the node's limit of 30 s per call.
func serverSideTimeout(timeout time.Duration) time.Duration {
	return min(timeout-max(timeout/8, min(time.Second, timeout/2)), 28*time.Second)
}

// completionTimeout limits a call to a node during shell completion.
const completionTimeout = 5 * time.Second

// completeMembers returns a shell completion that asks a node for the names of the members.
func completeMembers(c *cmdutil.Env) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}

		c.Timeout = completionTimeout
		res, err := fetchMembers(c, cmd)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}

		var names []string
		for _, m := range res.GetMembers() {
			names = append(names, m.GetName())
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
