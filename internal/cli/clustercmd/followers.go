package clustercmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

func followersCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "followers",
		Short: "List the replicas, and those that have delayed writes",
		Long: `List the replicas that are connected to any node of the cluster: Go services, gateways and sidecars.
A process with a library for Python, Node.js or Java is listed while it holds a node's lease.

  VERSION     of revokd in the replica.
  STALENESS   the time since it heard from a quorum. At its limit, checks answer unknown.
  NODE        the node that it replicates from.
  CONNECTED   the age of its replication stream from that node.
  CREDENTIAL  the name of its certificate or bearer token.
  LEASE       yes: it checks in memory, and writes wait for it. no: each check makes a fresh read.

A second table has the nodes, replicas and libraries that have delayed a write by 100 ms or more,
the latest first. They stay in it for ten minutes after their lease has ended.

  DELAYS      how often. Writes that wait together count once.
  EXPIRED     how often a write has waited until the lease ran out, which takes up to 2.6 s.
  LEASE       held, ended, or withheld: for 30 s after its lease has run out twice.

A node or sidecar in that table may only have waited for a replica or library of its own. Those of
a sidecar are named in its log.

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
	Followers         []listedFollower   `json:"followers"`
	Slow              []slowHolder       `json:"slow,omitempty"`
	NodesWithoutLease []string           `json:"nodesWithoutLease,omitempty"`
	Missing           []nonReportingNode `json:"missing,omitempty"`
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
	Library    bool     `json:"library,omitempty"`
	Leased     bool     `json:"leased"`

	// staleness and connected are used for the text output. The JSON has them in seconds, as View and Connected.
	staleness, connected *durationpb.Duration
}

// slowHolder is a node, replica or library that has delayed the writes of Node.
type slowHolder struct {
	Kind       string  `json:"kind"`
	Name       string  `json:"name,omitempty"`
	Node       string  `json:"node"`
	Delays     uint64  `json:"delays"`
	Expired    uint64  `json:"expired"`
	Longest    float64 `json:"longestSeconds"`
	SinceLast  float64 `json:"sinceLastSeconds"`
	Lease      string  `json:"lease"`
	Address    string  `json:"address,omitempty"`
	Credential string  `json:"credential,omitempty"`

	longest, sinceLast *durationpb.Duration // for the text output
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
		if n.GetFollowers().GetNodeLacksLease() {
			list.NodesWithoutLease = append(list.NodesWithoutLease, n.GetName())
		}

		for _, f := range n.GetFollowers().GetList() {
			one := listedFollower{
				Name: f.GetName(), Version: f.GetVersion(), Node: n.GetName(),
				Connected: f.GetConnected().AsDuration().Seconds(), Address: f.GetAddress(), Credential: f.GetCredential(),
				staleness: f.GetViewAge(), connected: f.GetConnected(), Library: f.GetLibrary(), Leased: f.GetLeased(),
			}
			if one.staleness != nil {
				one.View = new(one.staleness.AsDuration().Seconds())
			}
			list.Followers = append(list.Followers, one)
		}
		for _, h := range n.GetFollowers().GetSlow() {
			list.Slow = append(list.Slow, slowHolder{
				Kind: h.GetKind(), Name: h.GetName(), Node: n.GetName(), Delays: h.GetDelays(), Expired: h.GetExpired(),
				Longest: h.GetLongest().AsDuration().Seconds(), SinceLast: h.GetSinceLast().AsDuration().Seconds(),
				Lease: h.GetLease(), Address: h.GetAddress(), Credential: h.GetCredential(),
				longest: h.GetLongest(), sinceLast: h.GetSinceLast(),
			})
		}
	}

	slices.SortStableFunc(list.Slow, func(a, b slowHolder) int { return cmp.Compare(a.SinceLast, b.SinceLast) })
	slices.SortStableFunc(list.Followers, func(a, b listedFollower) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

func (l followerList) printText(w io.Writer) {
	rows := [][]string{{"NAME", "VERSION", "STALENESS", "NODE", "CONNECTED", "ADDRESS", "CREDENTIAL", "LEASE"}}
	for _, f := range l.Followers {
		lease := "no"
		if f.Leased {
			lease = "yes"
		}
		rows = append(rows, []string{
			cmp.Or(f.Name, "(library)"), cmdutil.OrDash(f.Version), cmdutil.PreciseText(f.staleness), f.Node,
			cmdutil.PreciseText(f.connected), f.Address, cmdutil.OrDash(f.Credential), lease,
		})
	}

	if len(l.Followers) > 0 {
		cmdutil.Table(w, rows)
	} else if len(l.Missing) == 0 {
		fmt.Fprintln(w, "no followers")
	}
	if len(l.Slow) > 0 {
		l.printSlow(w)
	}
	for _, name := range l.NodesWithoutLease {
		fmt.Fprintf(w, "%s holds no lease, so each of its checks makes a fresh read\n", name)
	}
	for _, n := range l.Missing {
		fmt.Fprintf(w, "the replicas of %s are missing: %s\n", n.Node, cmdutil.OneLine(n.Reason))
	}
}

func (l followerList) printSlow(w io.Writer) {
	rows := [][]string{nil, {
		"DELAYED WRITES", "KIND", "NODE", "DELAYS", "EXPIRED", "LONGEST", "LAST", "ADDRESS", "CREDENTIAL", "LEASE",
	}}
	for _, h := range l.Slow {
		rows = append(rows, []string{
			cmdutil.OrDash(h.Name), h.Kind, h.Node, fmt.Sprint(h.Delays), fmt.Sprint(h.Expired),
			h.longest.AsDuration().Round(time.Millisecond).String(), cmdutil.PreciseText(h.sinceLast) + " ago",
			cmdutil.OrDash(h.Address), cmdutil.OrDash(h.Credential), h.Lease,
		})
	}
	cmdutil.Table(w, rows)
}
