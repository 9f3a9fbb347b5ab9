package clustercmd

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/shared/followers"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

func followersCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "followers",
		Short: "List the replicas, their leases, and those that have delayed writes",
		Long: `List the replicas that are connected to any node of the cluster: Go services, gateways and sidecars.
A process with a library for Python, Node.js or Java is listed while it asks a node for leases.

  VERSION     of revokd in the replica.
  STALENESS   the time since it heard from a quorum. At its limit, checks answer unknown.
  NODE        the node that it replicates from.
  CONNECTED   the age of its replication stream from that node.
  CREDENTIAL  the name of its certificate or bearer token.
  LEASE       full or short: it checks in memory, and writes wait for it, for up to 2.6 s or
              about 0.7 s. none: each check makes a fresh read. The reason follows:

` + limitsHelp() + `
SHORT LEASES has each credential whose leases are short because one has run out, with the time and
the last such holder. That process was killed or paused, or has not confirmed a write.

DELAYED WRITES has the nodes, replicas and libraries that have delayed a write by 100 ms or more,
the latest first. They stay in it for ten minutes after their lease has ended.

  DELAYS      how often. Writes that wait together count once.
  EXPIRED     how often a write has waited until the lease ran out.
  LEASE       held, ended, or withheld.

A node or sidecar in that table may only have waited for a replica or library of its own. Those of
a sidecar are named in its log.

Many short-lived processes of one credential share a row, as "NAME and 40 more". The JSON has all.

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

func limitsHelp() string {
	var b strings.Builder
	for _, l := range followers.Limits {
		fmt.Fprintf(&b, "    %-10s%s\n", l.Word, l.Meaning)
	}
	return b.String()
}

// followerList is the output of "revokd followers".
type followerList struct {
	Followers         []listedFollower   `json:"followers"`
	Lapses            []lapse            `json:"lapses,omitempty"`
	Slow              []slowHolder       `json:"slow,omitempty"`
	NodesWithoutLease []string           `json:"nodesWithoutLease,omitempty"`
	Missing           []nonReportingNode `json:"missing,omitempty"`

	report followers.Report // for the text output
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
	Lease      string   `json:"lease"`
	Limit      string   `json:"limit,omitempty"`
}

// lapse is a credential whose leases are short. The last one that has run out was that of Name, at Node.
type lapse struct {
	Credential string  `json:"credential"`
	Since      float64 `json:"sinceSeconds"`
	Name       string  `json:"name,omitempty"`
	Node       string  `json:"node,omitempty"`
	Address    string  `json:"address,omitempty"`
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
}

// nonReportingNode is a node that did not list its replicas, because it is unreachable.
type nonReportingNode struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
}

// listFollowers collects the replicas of all nodes, sorted by name.
func listFollowers(res *revokdv1.NodesResponse) followerList {
	list := followerList{Followers: []listedFollower{}, report: followers.Join(res)}
	for _, n := range res.GetNodes() {
		if n.GetFollowers() == nil {
			list.Missing = append(list.Missing, nonReportingNode{n.GetName(), n.GetError()})
		}
		if n.GetFollowers().GetNodeLacksLease() {
			list.NodesWithoutLease = append(list.NodesWithoutLease, n.GetName())
		}
	}

	for _, f := range list.report.Followers {
		one := listedFollower{
			Name: f.GetName(), Version: f.GetVersion(), Node: f.Node,
			Connected: f.GetConnected().AsDuration().Seconds(), Address: f.GetAddress(), Credential: f.GetCredential(),
			Library: f.GetLibrary(), Leased: f.GetLeased(), Lease: f.Lease(), Limit: f.GetLimit(),
		}
		if age := f.GetViewAge(); age != nil {
			one.View = new(age.AsDuration().Seconds())
		}
		list.Followers = append(list.Followers, one)
	}
	for _, l := range list.report.Lapses {
		since := l.GetSince().AsDuration().Seconds()
		list.Lapses = append(list.Lapses, lapse{l.GetCredential(), since, l.GetName(), l.Node, l.GetAddress()})
	}
	for _, h := range list.report.Slow {
		list.Slow = append(list.Slow, slowHolder{
			Kind: h.GetKind(), Name: h.GetName(), Node: h.Node, Delays: h.GetDelays(), Expired: h.GetExpired(),
			Longest: h.GetLongest().AsDuration().Seconds(), SinceLast: h.GetSinceLast().AsDuration().Seconds(),
			Lease: h.GetLease(), Address: h.GetAddress(), Credential: h.GetCredential(),
		})
	}
	return list
}

func (l followerList) printText(w io.Writer) {
	report := l.report.Folded()
	rows := [][]string{{"NAME", "VERSION", "STALENESS", "NODE", "CONNECTED", "ADDRESS", "CREDENTIAL", "LEASE"}}
	for _, f := range report.Followers {
		rows = append(rows, []string{
			f.Title(), cmdutil.OrDash(f.GetVersion()), cmdutil.PreciseText(f.GetViewAge()), f.Node,
			cmdutil.PreciseText(f.GetConnected()), f.GetAddress(), cmdutil.OrDash(f.GetCredential()), f.LeaseText(),
		})
	}

	if len(l.Followers) > 0 {
		cmdutil.Table(w, rows)
	} else if len(l.Missing) == 0 {
		fmt.Fprintln(w, "no followers")
	}
	if len(report.Lapses) > 0 {
		printLapses(w, report.Lapses)
	}
	if len(report.Slow) > 0 {
		printSlow(w, report.Slow)
	}
	for _, name := range l.NodesWithoutLease {
		fmt.Fprintf(w, "%s holds no lease, so each of its checks makes a fresh read\n", name)
	}
	for _, n := range l.Missing {
		fmt.Fprintf(w, "the replicas of %s are missing: %s\n", n.Node, cmdutil.OneLine(n.Reason))
	}
}

func printLapses(w io.Writer, lapses []followers.Lapse) {
	rows := [][]string{nil, {"SHORT LEASES", "RAN OUT", "HOLDER", "NODE", "ADDRESS"}}
	for _, l := range lapses {
		rows = append(rows, []string{
			l.Title(), cmdutil.PreciseText(l.GetSince()) + " ago", l.Holder(), cmdutil.OrDash(l.Node),
			cmdutil.OrDash(l.GetAddress()),
		})
	}
	cmdutil.Table(w, rows)
}

func printSlow(w io.Writer, slow []followers.Slow) {
	rows := [][]string{nil, {
		"DELAYED WRITES", "KIND", "NODE", "DELAYS", "EXPIRED", "LONGEST", "LAST", "ADDRESS", "CREDENTIAL", "LEASE",
	}}
	for _, h := range slow {
		rows = append(rows, []string{
			h.Title(), h.Kind, h.Node, fmt.Sprint(h.Delays), fmt.Sprint(h.Expired),
			h.Longest.AsDuration().Round(time.Millisecond).String(), cmdutil.PreciseText(h.SinceLast) + " ago",
			cmdutil.OrDash(h.Address), cmdutil.OrDash(h.Credential), h.Lease,
		})
	}
	cmdutil.Table(w, rows)
}
