package clustercmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

func followersCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "followers",
		Short: "List the replicas: Go services, gateways and sidecars",
		Long: `List the replicas that are connected to any node of the cluster: Go services, gateways and sidecars.

  VERSION     of revokd in the replica.
  STALENESS   the time since it heard from a quorum. At its limit, checks answer unknown.
  NODE        the node that it replicates from.
  CONNECTED   the age of its replication stream from that node.
  CREDENTIAL  the name of its certificate or bearer token.

The exit code is 1 if a node could not report its replicas.

Investigate a STALENESS above 4 s, or a CONNECTED time that keeps resetting. A replica that reaches
no node is not listed: see its own log.`,
		Example: `  revokd followers
  revokd followers --output json | jq -r '.followers[].version' | sort | uniq -c
  revokd followers --output json | jq -r '.followers[].node' | sort | uniq -c`,
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			svc, err := c.ClusterService()
			if err != nil {
				return err
			}
			res, err := cmdutil.Call(cmd.Context(), c, svc.Nodes, &revokdv1.NodesRequest{Followers: true})
			if err != nil {
				return err
			}

			list := listFollowers(res)
			err = c.PrintValue(list, list.printText)
			if err == nil && len(list.Missing) > 0 {
				err = cmdutil.ExitCode(cmdutil.ExitError)
			}
			return err
		},
	}

	c.AddClientFlags(cmd)
	return cmd
}

// followerList is the output of "revokd followers".
type followerList struct {
	Followers []listedFollower   `json:"followers"`
	Missing   []nonReportingNode `json:"missing,omitempty"`
}

// listedFollower is one replica in a followerList.
type listedFollower struct {
	Name       string   `json:"name"`
	Version    string   `json:"version"`
	View       *float64 `json:"viewAgeSeconds,omitempty"`
	Node       string   `json:"node"`
	Connected  float64  `json:"connectedSeconds"`
	Address    string   `json:"address"`
	Credential string   `json:"credential,omitempty"`

	// staleness and connected are used for the text output. The JSON has them in seconds, as View and Connected.
	staleness, connected *durationpb.Duration
}

// nonReportingNode is a node that did not list its replicas, because it is unreachable.
type nonReportingNode struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
}

// listFollowers collects the replicas of all nodes, sorted by name.
func listFollowers(res *revokdv1.NodesResponse) followerList {
	list := followerList{Followers: []listedFollower{}}
	for _, n := range res.GetNodes() {
		if n.GetFollowers() == nil {
			list.Missing = append(list.Missing, nonReportingNode{n.GetName(), n.GetError()})
		}

		for _, f := range n.GetFollowers().GetList() {
			one := listedFollower{
				Name: f.GetName(), Version: f.GetVersion(), Node: n.GetName(),
				Connected: f.GetConnected().AsDuration().Seconds(), Address: f.GetAddress(), Credential: f.GetCredential(),
				staleness: f.GetViewAge(), connected: f.GetConnected(),
			}
			if one.staleness != nil {
				one.View = new(one.staleness.AsDuration().Seconds())
			}
			list.Followers = append(list.Followers, one)
		}
	}

	slices.SortStableFunc(list.Followers, func(a, b listedFollower) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

func (l followerList) printText(w io.Writer) {
	rows := [][]string{{"NAME", "VERSION", "STALENESS", "NODE", "CONNECTED", "ADDRESS", "CREDENTIAL"}}
	for _, f := range l.Followers {
		rows = append(rows, []string{
			f.Name, f.Version, cmdutil.PreciseText(f.staleness), f.Node, cmdutil.PreciseText(f.connected), f.Address,
			cmdutil.OrDash(f.Credential),
		})
	}

	if len(l.Followers) > 0 {
		cmdutil.Table(w, rows)
	} else if len(l.Missing) == 0 {
		fmt.Fprintln(w, "no followers")
	}
	for _, n := range l.Missing {
		fmt.Fprintf(w, "the replicas of %s are missing: %s\n", n.Node, cmdutil.OneLine(n.Reason))
	}
}
