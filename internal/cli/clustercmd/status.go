package clustercmd

import (
	"fmt"
	"io"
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
health".`,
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
			return c.Print(res, func(w io.Writer) { statusText(w, res) })
		},
	}
	c.AddClientFlags(cmd)
	return cmd
}

func statusText(w io.Writer, s *revokdv1.StatusResponse) {
	ready := "yes"
	if !s.GetReady() {
		ready = "no: " + strings.Join(s.GetWaitingFor(), "; ")
	}
	limit := func(n int64) string {
		if n == 0 {
			return ""
		}
		return fmt.Sprintf(" of %d", n)
	}
	rows := [][]string{
		{"node", s.GetNode()},
		{"version", s.GetVersion()},
		{"epoch", cmdutil.OrDash(s.GetEpoch())},
		{"ready", ready},
		{"uptime", cmdutil.AgeText(s.GetUptime().AsDuration())},
		{"durability", cmdutil.EnumName(s.GetDurability().String(), "DURABILITY_")},
		{"records", fmt.Sprintf("%d%s", s.GetRecords(), limit(s.GetRecordsLimit()))},
		{"memory", textfile.FormatSize(s.GetMemoryBytes())},
	}
	rows = append(rows, storeRows(s)...)
	rows = append(rows, [][]string{
		{"shapes", fmt.Sprintf("%d%s", s.GetLiveShapes(), limit(int64(s.GetLiveShapesLimit())))},
		{"clock", s.GetClock()},
		{"now", cmdutil.FormatTime(s.GetNow())},
		{"guarded time", cmdutil.FormatTime(s.GetGuarded())},
		{"key id", keyText(s)},
		{"issuers", cmdutil.IssuersText(s.GetIssuers())},
	}...)
	for _, line := range s.GetSigningKeys() {
		rows = append(rows, []string{"signing keys", cmdutil.OneLine(line)})
	}
	if end := s.GetCertificateEnds(); end != nil {
		rows = append(rows, []string{"certificate", cmdutil.ValidUntil(end.AsTime(), s.GetNow().AsTime())})
	}
	if n := s.GetBlocksEndingSoon(); n > 0 {
		rows = append(rows, []string{"blocks", fmt.Sprintf("%d ending within 7 days", n)})
	}
	if s.GetDev() {
		rows = append(rows, []string{"dev", "yes: tokens can be minted here"})
	}
	if j := s.GetJournal(); j != nil {
		rows = append(rows, []string{"journal", fmt.Sprintf("%s, %s in %s", textfile.FormatSize(j.GetBytes()), cmdutil.Count(j.GetFiles(), "file"), j.GetDir())})
		if j.GetCut() > 0 {
			rows = append(rows, []string{"journal cut", "the start of the node has removed " + cmdutil.Count(j.GetCut(), "torn or damaged byte") + " at its end"})
		}
		if j.GetError() != "" {
			rows = append(rows, []string{"journal error", j.GetError()})
		}
	}
	if r := s.GetReplication(); r.GetVotersNumber() > 0 || r.GetPeers() > 0 || r.GetClients() > 0 {
		rows = append(rows, replicationRows(r)...)
	}
	for _, n := range s.GetNotes() {
		rows = append(rows, []string{"note", cmdutil.OneLine(n.GetMessage())})
	}
	cmdutil.Table(w, rows)
}

// storeRows describes the Bloom filter and eviction. A node of an earlier release reports neither.
func storeRows(s *revokdv1.StatusResponse) [][]string {
	store := s.GetStore()
	if store == nil {
		return nil
	}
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

func replicationRows(r *revokdv1.ReplicationStatus) [][]string {
	voters := "none yet"
	if r.GetVotersNumber() > 0 {
		role := "this node is not one of them"
		if r.GetVotes() {
			role = "this node votes"
		}
		voters = fmt.Sprintf("%s (list %d, %s)", strings.Join(r.GetVoters(), ", "), r.GetVotersNumber(), role)
	}
	age := func(d *durationpb.Duration) string {
		if d == nil {
			return "none"
		}
		return cmdutil.PreciseText(d) + " old"
	}
	rows := [][]string{
		{"voters", voters},
		{"connected", cmdutil.Count(r.GetPeers(), "node") + ", " + cmdutil.Count(r.GetClients(), "client replica")},
		{"view", fmt.Sprintf("of a majority of the voters %s, of all %s", age(r.GetQuorumAge()), age(r.GetAllAge()))},
		{"behind", "in " + cmdutil.Count(r.GetBehind(), "origin") + " of records"},
		{"from peers", fmt.Sprintf("%s refused, %d repaired by comparisons", cmdutil.Count(r.GetRefused(), "record"), r.GetRepaired())},
	}
	if r.Gossiped != nil {
		rows = append(rows, []string{"gossip", "delivered " + cmdutil.Count(r.GetGossiped(), "record") + " first"})
	}
	return rows
}

// keyText formats the id of the cluster's first fingerprint key and, after a key rotation, the ids of the current keys.
func keyText(s *revokdv1.StatusResponse) string {
	if keys := s.GetFingerprintKeys(); len(keys) > 1 || len(keys) == 1 && keys[0] != s.GetKeyId() {
		return s.GetKeyId() + " (now " + strings.Join(keys, ", ") + ")"
	}
	return s.GetKeyId()
}
