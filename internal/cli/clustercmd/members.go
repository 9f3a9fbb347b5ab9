package clustercmd

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

func membersCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "members",
		Short: "List the nodes of the cluster, or forget a dead one",
		Long: `List the nodes of the cluster as the node that is asked sees them.

  STATUS     according to gossip: alive, suspect, dead or left. unseen is a voter that this node has
             not met since it started.
  STATE      what the other node says about itself: starting, replaying, syncing, ready or leaving.
             Or down, or unreachable: a voter that gossip reaches, but that has no replication stream.
  CONNECTED  whether there is a replication stream to that node.
  EPOCH      a number that changes with each start of the node.
  RECORDS    the number of records; expired ones may cause small differences.
  RTT        round trip time of the replication stream.
  CLOCK      how far the other node's clock is ahead.
  BEHIND     records of this node that the other one lacks.
  AHEAD      records of the other node that this one lacks.
  STALENESS  how old this node's information about the other one is.
  COMPARED   the time since anti-entropy, which compares all records, last found no difference.
  LAG        replication lag, p50 and p99: the time until the other node acknowledges a revocation
             made here. Without new revocations there is no LAG; look at RTT and STALENESS.

Investigate if LAG reaches a second, STALENESS exceeds 3 s, CLOCK exceeds 2 s, or COMPARED reaches
an hour, and if BEHIND or AHEAD stays above 0 for seconds. If EPOCH changes without a restart, a
clone of the data directory may be running. If a peer is alive but not CONNECTED, check TCP to its
API port: gossip alone does not deliver everything.`,
		Example: `  revokd members
  revokd members forget n3             # it is permanently lost
  revokd members --output json | jq '.members[] | select(.status != "alive") | .name'`,
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := fetchMembers(c, cmd)
			if err != nil {
				return err
			}
			return c.Print(res, func(w io.Writer) { printMembers(w, res) })
		},
	}

	c.AddClientFlags(cmd)
	cmd.AddCommand(forgetCommand(c))
	return cmd
}

func forgetCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "forget NAME",
		Short: "Forget a dead node",
		Long: `Forget a node that is permanently lost. All live nodes then treat it as one that has left.
They no longer ask it to join, and the rotation of gossip and fingerprint keys no longer waits for
it.

The command does nothing if a node says that the other one is alive or connected, if a node does not
answer, or if the dead node is a voter. In that case add a voter first, then remove the dead one. If
a forgotten node returns, it becomes a member again, but without the new keys. Therefore give it an
empty data directory and the current gossip key.`,
		Example:           `  revokd voters add n4 && revokd voters remove n3 && revokd members forget n3`,
		Args:              cmdutil.Arguments(1, 1, "the name of one node, as revokd members lists it"),
		ValidArgsFunction: completeMembers(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			svc, err := c.ClusterService()
			if err != nil {
				return err
			}
			res, err := cmdutil.Call(cmd.Context(), c, svc.Forget, &revokdv1.ForgetRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return c.Print(res, func(w io.Writer) {
				fmt.Fprintf(w, "%s counts as left on %s\n", args[0], strings.Join(res.GetNodes(), ", "))
			})
		},
	}

	c.AddClientFlags(cmd)
	c.LongTimeout(cmd)
	return cmd
}

func fetchMembers(c *cmdutil.Env, cmd *cobra.Command) (*revokdv1.MembersResponse, error) {
	svc, err := c.ClusterService()
	if err != nil {
		return nil, err
	}
	return cmdutil.Call(cmd.Context(), c, svc.Members, &revokdv1.MembersRequest{})
}

func printMembers(w io.Writer, m *revokdv1.MembersResponse) {
	rows := [][]string{{
		"NAME", "STATUS", "STATE", "VOTER", "CONNECTED", "VERSION", "EPOCH", "RECORDS", "RTT", "CLOCK",
		"BEHIND", "AHEAD", "STALENESS", "COMPARED", "LAG P50", "LAG P99",
	}}
	for _, p := range m.GetMembers() {
		row := []string{p.GetName(), p.GetStatus(), stateText(p), yesNo(p.GetVoter())}
		connected := yesNo(p.GetConnected())
		if p.GetSelf() {
			connected = "this node"
		}
		records := "-"
		if p.Records != nil {
			records = strconv.FormatUint(p.GetRecords(), 10)
		}
		row = append(row, connected, cmdutil.OrDash(p.GetVersion()), cmdutil.OrDash(p.GetEpoch()), records,
			cmdutil.PreciseText(p.GetRtt()), signedDurationText(p.GetClockOffset()))

		if p.GetConnected() {
			row = append(row, strconv.FormatUint(p.GetBehind(), 10), strconv.FormatUint(p.GetAhead(), 10))
		} else {
			row = append(row, "-", "-")
		}
		row = append(row, cmdutil.PreciseText(p.GetViewAge()), cmdutil.PreciseText(p.GetAuditAge()))
		if lag := p.GetLag(); lag.GetCount() > 0 {
			row = append(row, cmdutil.PreciseText(lag.GetP50()), cmdutil.PreciseText(lag.GetP99()))
		} else {
			row = append(row, "-", "-")
		}
		rows = append(rows, row)
	}
	cmdutil.Table(w, rows)

	fmt.Fprintln(w)
	fmt.Fprintln(w, votersLine(m.GetVoters()))
	if p := m.GetVoters().GetPending(); p != "" {
		fmt.Fprintln(w, "waits for", p)
	}
	if text := unreachableText(m); text != "" {
		fmt.Fprintln(w, "unreachable:", text)
	}
}

// stateText returns the STATE column for a member: "down", "unreachable", or else the state that the member last
// reported, such as "ready".
func stateText(p *revokdv1.Member) string {
	switch {
	case p.GetSelf() || p.GetConnected():
	case p.GetStatus() != "alive":
		return "down"
	// Only voters must be connected to this node. In a large cluster, a healthy non-voter may not be.
	case p.GetVoter():
		return "unreachable"
	}
	return p.GetState()
}

// unreachableText lists the members that are down or unreachable, or returns "". It appends "no quorum" unless a
// majority of the voters is reachable.
func unreachableText(m *revokdv1.MembersResponse) string {
	var list []string
	reachable := 0
	for _, p := range m.GetMembers() {
		switch state := stateText(p); {
		case state == "unreachable":
			list = append(list, fmt.Sprintf("%s (alive, but no stream to %s)", p.GetName(), p.GetApiAddr()))
		case state == "down" && (p.GetVoter() || p.GetStatus() != "left"):
			list = append(list, fmt.Sprintf("%s (%s)", p.GetName(), p.GetStatus()))
		case p.GetVoter():
			reachable++
		}
	}

	if voters := len(m.GetVoters().GetNames()); voters > 0 && 2*reachable <= voters {
		return strings.Join(list, ", ") + ": no quorum"
	}
	return strings.Join(list, ", ")
}

func votersLine(v *revokdv1.Voters) string {
	if v.GetNumber() == 0 {
		return "no voters yet: the first list is formed when all first voters are there"
	}
	return fmt.Sprintf("voters, list %d: %s; %d of them are a quorum", v.GetNumber(), strings.Join(v.GetNames(), ", "), len(v.GetNames())/2+1)
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// signedDurationText formats a duration with a plus sign if it is positive.
func signedDurationText(m *durationpb.Duration) string {
	if m.AsDuration() > 0 {
		return "+" + cmdutil.PreciseText(m)
	}
	return cmdutil.PreciseText(m)
}

func joinCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "join ADDR...",
		Short: "Connect a running node to others",
		Long: `Connect a running node to others. The node keeps trying, and remembers the addresses after a
restart. An address is the gossip address (--gossip-addr) of another node, not its API:

  host:port           all current addresses of the host
  dns+name:port       the same, for a full domain name
  dnssrv+name         hosts and ports from SRV records

The nodes must have the same fingerprint key and a common gossip key. A new node has no vote until
"revokd voters add". If the address belongs to another cluster with these keys, the two merge, and
the revocations of each then hit the users of both.`,
		Example: `  revokd join 10.0.0.1:7956 10.0.0.2:7956
  revokd join dnssrv+_revokd._udp.example.com`,
		Args:              cmdutil.Arguments(1, 64, "the gossip addresses of other nodes"),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			svc, err := c.ClusterService()
			if err != nil {
				return err
			}
			res, err := cmdutil.Call(cmd.Context(), c, svc.Join, &revokdv1.JoinRequest{Addresses: args})
			if err != nil {
				return err
			}
			return c.Print(res, func(w io.Writer) {
				fmt.Fprintln(w, "joining: the node keeps trying until it has met them; \"revokd members\" lists the nodes")
			})
		},
	}

	c.AddClientFlags(cmd)
	return cmd
}

func leaveCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "Let a node leave its cluster and stop",
		Long: `Let the node that is asked leave the cluster and stop. Its data stays, and when it starts again, it
becomes a member again.

The node stays a voter, so while it is down the others need a quorum without it. To decommission a
voter, add another one first, then remove it from the voters.`,
		Example: `  revokd voters add n4 && revokd voters remove n3    # to decommission: on any node, first
  revokd leave --addr 10.0.0.3:7950`,
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			// Fetch the members first, because the node stops after it has left.
			before, err := fetchMembers(c, cmd)
			if err != nil {
				return err
			}

			svc, err := c.ClusterService()
			if err != nil {
				return err
			}
			res, err := cmdutil.Call(cmd.Context(), c, svc.Leave, &revokdv1.LeaveRequest{})
			if err != nil {
				return err
			}

			return c.Print(res, func(w io.Writer) {
				fmt.Fprintln(w, "left: the node has left the cluster and stops")
				i := slices.IndexFunc(before.GetMembers(), func(m *revokdv1.Member) bool { return m.GetSelf() && m.GetVoter() })
				if i >= 0 && len(before.GetVoters().GetNames()) > 1 {
					name := before.GetMembers()[i].GetName()
					fmt.Fprintf(w, "it is still a voter. If it does not come back, add a voter first, "+
						"then ask another node to remove it: revokd voters remove %s\n", name)
				}
			})
		},
	}

	c.AddClientFlags(cmd)
	c.LongTimeout(cmd)
	return cmd
}
