package clustercmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/shared/textfile"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

func statusCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Describe the node: readiness, clock, records, memory, journal, cluster",
		Long: `Describe the node and its connection to the voters of its cluster. "revokd members" lists the other
nodes. The exit code is 0 if the node has answered. To find out whether it is ready, use "revokd
health".

The first lines say whether the node works and what needs attention. Details follow.

  unreachable   the nodes that are down, and the voters to which there is no replication stream.
  synced        the staleness: how long ago the node last knew that it had the voters' revocations.
  epoch         a number that changes with each start of the node.
  expiry clock  the time by which records expire. It ignores jumps of the system clock.
  claim sets    the combinations of claim names that revocations match on, such as iss and sub.`,
		Example: `  revokd status
  revokd status --output json`,
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			svc, err := c.RevocationService()
			if err != nil {
				return err
			}
			res, err := cmdutil.Call(cmd.Context(), c, svc.Status, &revokdv1.StatusRequest{})
			if err != nil {
				return err
			}

			return c.Print(res, func(w io.Writer) {
				// Ignore the error: a node outside a cluster has no member list, but its status should still be
				// printed.
				members, _ := fetchMembers(c, cmd)
				printStatus(w, res, members)
			})
		},
	}

	c.AddClientFlags(cmd)
	return cmd
}

func printStatus(w io.Writer, s *revokdv1.StatusResponse, members *revokdv1.MembersResponse) {
	cluster, replication := replicationRows(s.GetReplication())
	if text := unreachableText(members); text != "" {
		cluster = append(cluster, []string{"unreachable", text})
	}
	for _, row := range slices.Concat(summaryRows(s, cluster), [][]string{{"", ""}}, detailRows(s), replication) {
		fmt.Fprintln(w, strings.TrimSpace(fmt.Sprintf("%-13s  %s", row[0], row[1])))
	}
}

// summaryRows returns the first rows of "revokd status": readiness, usage, the given rows about the cluster, and
// warnings.
func summaryRows(s *revokdv1.StatusResponse, cluster [][]string) [][]string {
	ready := "yes"
	if !s.GetReady() {
		ready = "no: " + strings.Join(s.GetWaitingFor(), "; ")
	}
	rows := append([][]string{
		{"node", s.GetNode()},
		{"ready", ready},
		{"records", countWithLimit(s.GetRecords(), s.GetRecordsLimit())},
		{"memory", textfile.FormatSize(s.GetMemoryBytes())},
		{"clock", s.GetClock()},
	}, cluster...)

	if n := s.GetBlocksEndingSoon(); n > 0 {
		rows = append(rows, []string{"blocks", fmt.Sprintf("%d ending within 7 days", n)})
	}
	if n := s.GetJournal().GetCut(); n > 0 {
		cut := cmdutil.Count(n, "torn or damaged byte") + " removed from its end at start-up"
		rows = append(rows, []string{"journal cut", cut})
	}
	if failure := s.GetJournal().GetError(); failure != "" {
		rows = append(rows, []string{"journal error", failure})
	}
	for _, n := range s.GetNotes() {
		rows = append(rows, []string{"note", n.GetMessage()})
	}
	return rows
}

// countWithLimit formats a count and its limit, if there is one.
func countWithLimit(n, limit int64) string {
	if limit == 0 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%d of %d", n, limit)
}

// detailRows returns the rows that follow the summary, except those about replication.
func detailRows(s *revokdv1.StatusResponse) [][]string {
	rows := slices.Concat([][]string{
		{"version", s.GetVersion()},
		{"uptime", cmdutil.AgeText(s.GetUptime().AsDuration())},
		{"epoch", s.GetEpoch()},
		{"now", cmdutil.FormatTime(s.GetNow())},
		{"expiry clock", cmdutil.FormatTime(s.GetGuarded())},
		{"durability", cmdutil.EnumName(s.GetDurability().String(), "DURABILITY_")},
	}, storeRows(s), [][]string{
		{"claim sets", countWithLimit(int64(s.GetLiveShapes()), int64(s.GetLiveShapesLimit()))},
		{"key id", fingerprintKeyIDsText(s)},
		{"issuers", cmdutil.IssuersText(s.GetIssuers())},
	})

	for _, line := range s.GetSigningKeys() {
		rows = append(rows, []string{"signing keys", line})
	}
	if end := s.GetCertificateEnds(); end != nil {
		rows = append(rows, []string{"certificate", cmdutil.ValidUntil(end.AsTime(), s.GetNow().AsTime())})
	}
	if s.GetDev() {
		rows = append(rows, []string{"dev", "yes: tokens can be minted here"})
	}
	if j := s.GetJournal(); j != nil {
		rows = append(rows, []string{"journal", fmt.Sprintf("%s, %s in %s",
			textfile.FormatSize(j.GetBytes()), cmdutil.Count(j.GetFiles(), "file"), j.GetDir())})
	}
	return rows
}

// storeRows describes the Bloom filter and eviction.
func storeRows(s *revokdv1.StatusResponse) [][]string {
	store := s.GetStore()
	next := "none"
	if at := store.GetNextEviction(); at != nil {
		next = "due"
		if left := at.AsTime().Sub(s.GetGuarded().AsTime()); left > 0 {
			next = fmt.Sprintf("in %s, at %s", cmdutil.AgeText(left), cmdutil.FormatTime(at))
		}
	}

	return [][]string{
		{"bloom filter", fmt.Sprintf("%s, %.2f%% false positives",
			textfile.FormatSize(store.GetFilterBytes()), 100*store.GetFilterFalsePositiveRate())},
		{"evicted", cmdutil.Count(store.GetEvicted(), "record") + " since the start"},
		{"next eviction", next},
	}
}

// replicationRows returns the rows about voters, peers and staleness for the two sections of "revokd status". It
// returns none for a node without voters, peers and replicas.
func replicationRows(r *revokdv1.ReplicationStatus) (summary, details [][]string) {
	if r.GetVotersNumber() == 0 && r.GetPeers() == 0 && r.GetClients() == 0 {
		return nil, nil
	}

	voters := "none yet"
	if r.GetVotersNumber() > 0 {
		role := "this node is not one of them"
		if r.GetVotes() {
			role = "this node votes"
		}
		voters = fmt.Sprintf("%s (list %d, %s)", strings.Join(r.GetVoters(), ", "), r.GetVotersNumber(), role)
	}
	synced := func(with string, age *durationpb.Duration) string {
		if age == nil {
			return "not with " + with
		}
		return "with " + with + " " + cmdutil.PreciseText(age) + " ago"
	}

	behind := "no"
	if r.GetBehind() > 0 {
		behind = "yes: other nodes have records that this one lacks"
	}
	details = [][]string{
		{"behind", behind},
		{"from peers", fmt.Sprintf("%s refused, %d repaired by anti-entropy",
			cmdutil.Count(r.GetRefused(), "record"), r.GetRepaired())},
		{"gossip", cmdutil.Count(r.GetGossiped(), "record") + " arrived sooner by gossip than over TCP"},
	}

	return [][]string{
		{"voters", voters},
		{"connected", cmdutil.Count(r.GetPeers(), "node") + ", " + cmdutil.Count(r.GetClients(), "client replica")},
		{"synced", synced("a quorum", r.GetQuorumAge()) + ", " + synced("all voters", r.GetAllAge())},
	}, details
}

// fingerprintKeyIDsText formats the id of the cluster's first fingerprint key and, after a key rotation, the ids of the
// current keys.
func fingerprintKeyIDsText(s *revokdv1.StatusResponse) string {
	if keys := s.GetFingerprintKeys(); len(keys) > 1 || len(keys) == 1 && keys[0] != s.GetKeyId() {
		return s.GetKeyId() + " (now " + strings.Join(keys, ", ") + ")"
	}
	return s.GetKeyId()
}
