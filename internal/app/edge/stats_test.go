package edge_test

import (
	"crypto/tls"
	"crypto/x509"
	"flag"
	"io"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/front/relay"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/reference"
)

var update = flag.Bool("update", false, "write the generated tables of the manual anew")

// The manual has every metric that the collectors emit, with its labels, type and help, and no other.
func TestMetricsAreDocumented(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.Paired = true
		c.Node.SweepEvery = 10 * time.Millisecond
		c.Gateway = &gateway.Settings{}
		c.API.CertificateEnds = func() time.Time { return time.Unix(1_800_000_000, 0) }
	})

	// Some metrics appear only after an event. Cause those: a client certificate that expires, a write and checks.
	login := &x509.Certificate{
		NotAfter: time.Now(),
		URIs:     []*url.URL{{Scheme: "revokd", Host: "prod", Path: "/writer/login"}},
	}
	chain := []*x509.Certificate{login}
	sender := access.Sender{TLS: &tls.ConnectionState{
		PeerCertificates: chain,
		VerifiedChains:   [][]*x509.Certificate{chain},
	}}
	if _, err := f.Server.Guard.Identify(sender); err != nil {
		t.Fatal(err)
	}

	// The lag is sampled only for writes that follow the handshake.
	apitest.Eventually(t, "the other node has answered", func() bool {
		f.Clock.Advance(5 * time.Millisecond)
		_, text := f.Get("/metrics")
		return strings.Contains(text, `revokd_peer_rtt_seconds{`)
	})
	token := f.Mint(devissuer.Params{Sub: "canary"})
	f.Post("Revoke", `{"token":"`+token+`"}`)
	f.Post("Check", `{"token":"`+token+`"}`)
	f.Post("Check", `{"token":"canary"}`)
	apitest.Eventually(t, "the other node says that it holds the record", func() bool {
		f.Clock.Advance(5 * time.Millisecond)
		_, text := f.Get("/metrics")
		return strings.Contains(text, `revokd_peer_lag_seconds_count{peer="n2"} 1`) &&
			strings.Contains(text, `revokd_records_by_rule{claims="iss,jti",rule="deny"} 1`)
	})

	// /metrics shows the expected values for these events.
	_, text := f.Get("/metrics")
	for _, want := range []string{
		`revokd_peer_view_age_seconds{peer="n2"} `, `revokd_peer_audit_age_seconds{peer="n2"} `,
		`revokd_peer_lag_seconds_bucket{peer="n2",le="+Inf"} 1`,
		`revokd_replication_sessions{kind="node"} 1`, `revokd_replication_sessions{kind="client"} 0`,
		`revokd_view_age_seconds{freshness="quorum"} 0`,
		"revokd_voters 1", "revokd_votes 1", `revokd_gossip_members{status="alive"} 1`,
		`revokd_replication_records_sent_total{by="log"} 1`,
		`revokd_checks_total{cause="",verdict="revoked"} 1`, `revokd_writes_total{outcome="revoked"} 1`,
		"revokd_records 1",
		`revokd_api_requests_total{code="ok",method="/revokd.v1.RevocationService/Check"} 1`,
		`revokd_api_requests_total{code="invalid_argument",method="/revokd.v1.RevocationService/Check"} 1`,
		`revokd_api_refused_total{kind="malformed",method="/revokd.v1.RevocationService/Check"} 1`, "revokd_live_shapes 1", "revokd_certificate_end_timestamp_seconds 1.8e+09", `revokd_durability_info{durability="memory"} 1`,
		"go_goroutines ", "process_open_fds ",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("/metrics lacks a line, want %s", want)
		}
	}

	// Add the metrics of a journal and of a sidecar, and compare all with the manual.
	onDisk := apitest.Start(t, apitest.OnDisk(t.TempDir()))
	sidecar := relay.New(f.Server.Server, nil, time.Now)
	tables := reference.Tables{}
	for _, family := range meter.Gather(meter.Group{f.Server.Scraped, onDisk.Server.Scraped, sidecar}) {
		if name, ours := strings.CutPrefix(family.GetName(), "revokd_"); ours {
			tables.Add(sectionOfMetric(name), metricCells(family)...)
		}
	}
	tables.Want(t, "../../../docs/operations/metrics.md", *update, "Metric", "Description")
}

func sectionOfMetric(name string) string {
	switch first, _, _ := strings.Cut(name, "_"); first {
	case "api", "checks", "gateway", "logouts", "provider", "redis", "rotations", "sidecar", "sync", "writes":
		return "Requests"
	case "audit", "backup", "journal":
		return "Disk"
	case "gossip", "lease", "peer", "replication", "view", "voters", "votes":
		return "Cluster"
	}
	return "Node"
}

// fixedValueLabel matches the labels whose values the manual lists, which they all have from the start. The values of
// the others depend on the traffic, or follow from the help.
var fixedValueLabel = regexp.MustCompile(
	`\{(by|direction|freshness|holders|outcome|reason|remembered|result|status|verdict|what)\}|` +
		`(logouts_failing|journal_files|replication_sessions)\{`)

// metricCells returns a metric's name with its labels, and its description. That has the type unless the name implies
// it, and the values of the labels that fixedValueLabel matches.
func metricCells(family *dto.MetricFamily) []string {
	name, text := family.GetName(), reference.Markdown(family.GetHelp())
	implied := dto.MetricType_GAUGE
	if strings.HasSuffix(name, "_total") {
		implied = dto.MetricType_COUNTER
	}
	if family.GetType() != implied {
		text = "(" + strings.ToLower(family.GetType().String()) + ") " + text
	}

	var labels []string
	for i, label := range family.Metric[0].Label {
		labels = append(labels, label.GetName())
		if fixedValueLabel.MatchString(name + "{" + label.GetName() + "}") {
			var values []string
			for _, m := range family.Metric {
				values = append(values, m.Label[i].GetValue())
			}
			slices.Sort(values)
			text += " `" + label.GetName() + "`: `" + strings.Join(slices.Compact(values), "`, `") + "`."
		}
	}
	if len(labels) > 0 {
		name += "{" + strings.Join(labels, ",") + "}"
	}
	return []string{"`" + name + "`", text}
}

// metricOf maps each field of the Stats structs to the metric that shows it.
var metricOf = map[string]string{
	"WriteStats.Revoked": "revokd_writes_total", "WriteStats.Covered": "revokd_writes_total",
	"WriteStats.AlreadyExpired": "revokd_writes_total",
	"WriteStats.Withdrawn":      "revokd_writes_total",
	"WriteStats.Unblocked":      "revokd_writes_total", "WriteStats.Refused": "revokd_writes_total",
	"WriteStats.Failed":     "revokd_writes_total",
	"TableStats.LiveShapes": "revokd_live_shapes",
	"Stats.Items":           "revokd_records", "Stats.Limit": "revokd_records_limit",
	"Stats.Bytes":      "revokd_memory_bytes",
	"Stats.BytesLimit": "revokd_memory_limit_bytes", "Stats.Expired": "revokd_expired_total",

	"journal.Bytes": "revokd_journal_bytes", "journal.Segments": "revokd_journal_files",
	"journal.ExpiryFiles": "revokd_journal_files",
	"journal.MetaBytes":   "revokd_journal_metadata_bytes", "journal.Cut": "revokd_journal_cut_bytes",
	"journal.Commits": "revokd_journal_commit_seconds_count",
	"journal.Batches": "revokd_journal_batches_total", "journal.Records": "revokd_journal_records_total",
	"journal.Written": "revokd_journal_written_bytes_total",
	"journal.Busy":    "revokd_journal_busy_total", "journal.Failures": "revokd_journal_failures_total",
	"journal.Failed":  "revokd_journal_failed",
	"journal.Latched": "revokd_journal_latched", "journal.QueueBatches": "revokd_journal_queue_batches",
	"journal.QueueBytes": "revokd_journal_queue_bytes",
	"journal.Commit":     "revokd_journal_commit_seconds_bucket", "journal.Partitioned": "revokd_journal_expiry_total",
	"journal.Kept":      "revokd_journal_expiry_total",
	"journal.Compacted": "revokd_journal_expiry_total", "journal.Released": "revokd_journal_expiry_total",
}

// noMetric gives the reason for each field that has no metric.
var noMetric = map[string]string{
	"TableStats.Stats":  "its fields are listed separately",
	"TableStats.Shapes": "shapes without records are no load, and the live ones are shown",
	"Stats.LookupBytes": "a part of Bytes that only benchmarks ask for",
	"Stats.Rebuilds":    "how the store works, nothing to act on", "Stats.Grows": "the same",
	"journal.Files":     "a sum of two that are shown",
	"journal.LastError": "it is in the log and, while it lasts, in the status",
	"Stats.MinDeadline": "for people, in the status: nothing to alert on",
	"Stats.FilterBits":  "the same", "Stats.Saturation": "the same",
}

// Each field of the node's, the table's and the journal's Stats is shown in /metrics, or is listed in noMetric.
func TestStatsAreShown(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, apitest.OnDisk(t.TempDir()))
	res, err := f.HTTP.Get(f.URL + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}

	seen := map[string]bool{}
	for _, v := range []any{
		node.WriteStats{},
		revocation.TableStats{},
		revocation.TableStats{}.Stats,
		journal.Stats{},
	} {
		typ := reflect.TypeOf(v)
		owner := typ.Name()
		if typ == reflect.TypeFor[journal.Stats]() {
			owner = "journal"
		}
		for i := range typ.NumField() {
			name := owner + "." + typ.Field(i).Name
			seen[name] = true
			switch metric := metricOf[name]; {
			case metric == "" && noMetric[name] == "":
				t.Errorf("%s has no metric, want an entry in metricOf or noMetric", name)
			case metric != "" && !strings.Contains(string(b), "\n"+metric):
				t.Errorf("/metrics does not show %s, want the metric %s", name, metric)
			}
		}
	}

	// Neither table lists a field that no longer exists.
	for _, rows := range []map[string]string{metricOf, noMetric} {
		for name := range rows {
			if !seen[name] {
				t.Errorf("%s is not a field, want it removed from metricOf and noMetric", name)
			}
		}
	}
}
