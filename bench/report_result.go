package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// metric is a column of a table. Times are in seconds.
type metric string

const (
	p50        metric = "p50"
	p99        metric = "p99"
	fastest    metric = "min"
	slowest    metric = "max"
	mean       metric = "mean"
	lost       metric = "dropped"    // a share of the packets
	throughput metric = "throughput" // per second
	cpu        metric = "CPU time"   // per call, of client and server; in propagation, of the servers
	ack        metric = "ack p50"
	memory     metric = "memory" // resident bytes per revocation
	restart    metric = "restart"

	// These three may be 0.
	accepted metric = "accepted"                   // the share of revoked tokens that pass the first check
	passes   metric = "a revoked token passes for" // how long a revoked token is accepted
	serves   metric = "new good tokens pass for"

	firstAnswer metric = "first answer" // from the call of Open to the first right verdicts
	complete    metric = "ready"        // from that call until checks need no node

	// With a filter, these may be 0 too.
	serverCPU metric = "server's part" // of the CPU time of a check
	uncached  metric = "uncached"      // the share of the checks that call a server

	// Of many replicas. The cost of idling is subtracted from that of a revocation. If that leaves nothing of the
	// servers' CPU time, they were not idle, and the run fails.
	serversCPU  metric = "servers' CPU time"
	lastReplica metric = "until the last replica" // has one revocation

	// These may be 0.
	clientsCPU    metric = "clients' CPU time"
	replicaMemory metric = "servers' memory" // resident bytes
	failedWrites  metric = "failed revocations"
	refusedChecks metric = "good tokens refused"
	dialsOfEach   metric = "dials of each replica"

	// Beside neighbours. All but the first may be 0.
	p50Alone   metric = "p50 without the neighbour"
	overSecond metric = "logouts over 1 s"   // a share
	fromMemory metric = "checks from memory" // a share
	lateTokens metric = "tokens accepted after their logout"
)

func (m metric) mayBeZero() bool {
	switch m {
	case accepted, passes, serves, serverCPU, uncached,
		clientsCPU, replicaMemory, failedWrites, refusedChecks, dialsOfEach, overSecond, fromMemory, lateTokens:
		return true
	}
	return false
}

func (m metric) moreIsBetter() bool { return m == throughput || m == serves || m == fromMemory }

// never is the latency of what did not arrive. It is finite, because JSON has no infinity.
const never = 1e9 * time.Second

func isNever(seconds float64) bool { return seconds == never.Seconds() }

// format gives a value with three significant digits, and its unit.
func (m metric) format(v float64) string {
	v = significant(v, 3)
	switch {
	case m == memory:
		return digits(v, 3) + " B"
	case m == replicaMemory:
		return digits(v/1024, 3) + " KiB"
	case m == failedWrites, m == refusedChecks, m == dialsOfEach, m == lateTokens:
		return digits(v, 3)
	case m == throughput && v >= 1e6:
		return digits(v/1e6, 3) + " M/s"
	case m == throughput && v >= 1e3:
		return digits(v/1e3, 3) + " k/s"
	case m == throughput:
		return digits(v, 3) + "/s"
	case m == lost, m == accepted, m == uncached, m == overSecond, m == fromMemory:
		return digits(v*100, 3) + " %"
	case v == 0:
		return "0"
	case isNever(v) && (m == passes || m == serves):
		return "the whole outage"
	case isNever(v):
		return "never"
	case v < 1e-6:
		return digits(v*1e9, 3) + " ns"
	case v < 1e-3:
		return digits(v*1e6, 3) + " us"
	case v < 1:
		return digits(v*1e3, 3) + " ms"
	}
	return digits(v, 3) + " s"
}

func significant(v float64, n int) float64 {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(v, 'e', n-1, 64), 64) // it has just been a number
	return rounded
}

// digits formats v with at most n significant digits, and no exponent.
func digits(v float64, n int) string { return strconv.FormatFloat(significant(v, n), 'f', -1, 64) }

// size formats a round number of records.
func size(n int) string {
	if n >= 1_000_000 {
		return fmt.Sprintf("%d M", n/1_000_000)
	}
	return fmt.Sprintf("%d k", n/1000)
}

// grouped formats a number below a million as the manual does.
func grouped(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%d %03d", n/1000, n%1000)
}

// figure is one cell of a table.
type figure struct {
	Table   string  `json:"table"`
	Subject string  `json:"subject"`
	Metric  metric  `json:"metric"`
	Value   float64 `json:"value"`
}

// result is one run of a scenario.
type result struct {
	Quick   bool     `json:"quick,omitempty"`
	Date    string   `json:"date"`
	Machine machine  `json:"machine"`
	Others  float64  `json:"others"` // the share of the CPU that other programs took meanwhile
	Error   string   `json:"error,omitempty"`
	Figures []figure `json:"figures"`
}

func (r *result) add(table, subject string, m metric, value float64) {
	if value < 0 || value == 0 && !m.mayBeZero() || math.IsNaN(value) || math.IsInf(value, 0) { // a broken measurement
		r.Error = fmt.Sprintf("%s: %s: %s is %g", table, subject, m, value)
		return
	}
	r.Figures = append(r.Figures, figure{table, subject, m, significant(value, 5)})
}

func (r result) value(table, subject string, m metric) (float64, bool) {
	for _, f := range r.Figures {
		if f.Table == table && f.Subject == subject && f.Metric == m {
			return f.Value, true
		}
	}
	return 0, false
}

// results has the runs of each scenario. A scenario's file has one run on each line.
type results map[string][]result

func resultsFile(dir, scenario string) string { return filepath.Join(dir, scenario+".jsonl") }

func (all results) write(dir, scenario string) error {
	var text bytes.Buffer
	for _, r := range all[scenario] {
		if err := json.NewEncoder(&text).Encode(r); err != nil {
			return err
		}
	}
	return os.WriteFile(resultsFile(dir, scenario), text.Bytes(), 0o644)
}

func readResults(dir string) (results, error) {
	all := results{}
	for _, s := range scenarios {
		text, err := os.ReadFile(resultsFile(dir, s.name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for line := range bytes.Lines(text) {
			var r result
			if err := json.Unmarshal(line, &r); err != nil {
				return nil, fmt.Errorf("%s: %w", resultsFile(dir, s.name), err)
			}
			all[s.name] = append(all[s.name], r)
		}
	}
	return all, nil
}
