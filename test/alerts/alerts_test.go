//go:build unix && long

package alerts_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
)

const alertSecret = "the secret of the issuer, 32 bytes or more"

// watched is a process whose health and metrics a test looks at.
type watched struct {
	*testing.T
	*agentproc.Process
	dir string
}

// watch starts revokd in a directory of its own, which has the files jwt and faults.
func watch(t *testing.T, env []string, args ...string) *watched {
	t.Helper()
	w := &watched{T: t, dir: t.TempDir()}
	w.write("jwt", alertSecret)
	w.write("faults", "")
	args = append([]string{harness.Program(t, "faults")}, args...)
	var err error
	w.Process, err = agentproc.Start(t.Context(), agentproc.Config{
		Args: append(args, "--api-addr", "127.0.0.1:0", "--jwt-secret-file", "jwt"), Dir: w.dir,
		Env: append(env, "HOME="+w.dir, "REVOKD_FAULTS="+filepath.Join(w.dir, "faults")),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Kill)
	return w
}

func (w *watched) write(name, text string) {
	w.Helper()
	path := filepath.Join(w.dir, name)
	if err := errors.Join(os.WriteFile(path+".new", []byte(text), 0o600), os.Rename(path+".new", path)); err != nil {
		w.Fatal(err)
	}
}

// fetch sends a GET, or a POST if there is a body, and returns the answer.
func (w *watched) fetch(path, body string) string {
	w.Helper()
	method := http.MethodPost
	if body == "" {
		method = http.MethodGet
	}
	req, _ := http.NewRequestWithContext(w.Context(), method, w.URL+path, strings.NewReader(body))
	req.Header.Set("Content-Type", "application/json")
	req.Close = true
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		w.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		w.Fatal(err)
	}
	return string(b)
}

func (w *watched) call(method, body string) string {
	w.Helper()
	return w.fetch("/revokd.v1.RevocationService/"+method, body)
}

func newUserToken(secret string) string {
	now := time.Now()
	payload := fmt.Sprintf(`{"sub":"u%d","iat":%d,"exp":%d}`, now.UnixNano(), now.Unix()-5, now.Unix()+600)
	return harness.SignHS256(secret, payload)
}

// logOut logs a new user out everywhere, with a token that is signed with secret.
func (w *watched) logOut(secret string) string {
	w.Helper()
	return w.call("Logout", `{"token":"`+newUserToken(secret)+`","scope":"LOGOUT_SCOPE_EVERYWHERE"}`)
}

// wantFailureByID wants a logout by user id to fail with this kind of error.
func (w *watched) wantFailureByID(kind string) {
	w.Helper()
	text := w.call("Logout", `{"who":{"user":"ann"},"scope":"LOGOUT_SCOPE_EVERYWHERE"}`)
	if !strings.Contains(text, `"kind":"`+kind+`"`) {
		w.Fatalf("a logout gives %s, want %s", text, kind)
	}
}

// awaitFailure logs users out until that fails with this kind of error.
func (w *watched) awaitFailure(secret, kind string) {
	w.Helper()
	harness.WaitFor(w.T, "logouts fail with "+kind, func() error {
		if text := w.logOut(secret); !strings.Contains(text, `"kind":"`+kind+`"`) {
			return errors.New(text)
		}
		return nil
	})
}

// await waits until the page at path has all these parts.
func (w *watched) await(path string, parts ...string) {
	w.Helper()
	harness.WaitFor(w.T, fmt.Sprintf("%s says %q", path, parts), func() error {
		text := w.fetch(path, "")
		for _, part := range parts {
			if !strings.Contains(text, part) {
				return errors.New(text)
			}
		}
		return nil
	})
}

// scrape returns the values of the metrics by series.
func (w *watched) scrape() map[string]string {
	w.Helper()
	page := w.fetch("/metrics", "")
	values := map[string]string{}
	for line := range strings.Lines(page) {
		if i := strings.LastIndexByte(line, ' '); strings.HasPrefix(line, "revokd_") {
			values[line[:i]] = strings.TrimSpace(line[i:])
		}
	}
	return values
}

// awaitStale waits until the staleness is beyond the threshold of RevokdViewStale, so that the set of alerts is
// settled.
func (w *watched) awaitStale() {
	w.Helper()
	harness.WaitFor(w.T, "the view is stale", func() error {
		if age, _ := strconv.ParseFloat(w.scrape()[`revokd_view_age_seconds{freshness="quorum"}`], 64); age <= 15 {
			return fmt.Errorf("%.1f s", age)
		}
		return nil
	})
}

// wantPages has promtool evaluate the shipped rules on ten minutes of the metrics in before, followed by three minutes
// of the current ones. No paging alert may fire in the first period, and exactly the given alerts at the end. Each is
// written as "name" or "name/cause".
func (w *watched) wantPages(before map[string]string, alerts ...string) {
	w.Helper()
	type object = map[string]any
	series := []object{{"series": `up{job="revokd"}`, "values": "1x80"}}
	for name, value := range w.scrape() {
		old, existed := before[name]
		if !existed {
			old = "_"
		}
		values := strings.Repeat(old+" ", 60) + strings.Repeat(value+" ", 20)
		series = append(series, object{"series": name, "values": strings.ReplaceAll(values, "+Inf", "Inf")})

	}
	firing := []object{}
	for _, alert := range alerts {
		name, cause, _ := strings.Cut(alert, "/")
		labels := fmt.Sprintf("{alertname=%q,cause=%q}", name, cause)
		firing = append(firing, object{"labels": strings.Replace(labels, `,cause=""`, "", 1), "value": 1})
	}

	const pages = `group by (alertname, cause) (ALERTS{alertstate="firing",severity="page"} or ` +
		`ALERTS{alertname="RevokdUnknownVerdicts"})` // one step of its counter can make it only pending
	rules, _ := filepath.Abs("../../deploy/prometheus/alerts.yml")
	file, err := json.Marshal(object{"rule_files": []string{rules}, "evaluation_interval": "10s", "tests": []object{{
		"interval": "10s", "input_series": series, "promql_expr_test": []object{
			{"expr": pages, "eval_time": "9m", "exp_samples": []object{}},
			{"expr": pages, "eval_time": "13m", "exp_samples": firing},
		},
	}}})
	if err != nil {
		w.Fatal(err)
	}

	path := filepath.Join(w.TempDir(), "test.yml")
	if err := os.WriteFile(path, file, 0o600); err != nil {
		w.Fatal(err)
	}
	if out, err := exec.Command("promtool", "test", "rules", path).CombinedOutput(); err != nil {
		w.Errorf("promtool: %v\n%s", err, out)
	}
}

// TestAlertsOfRealNodes brings real processes into each state in which all logouts fail. The readiness must name the
// remedy, and the scraped metrics must fire a paging alert.
func TestAlertsOfRealNodes(t *testing.T) {
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skipf("the rules are evaluated by promtool (Debian: prometheus): %v", err)
	}

	// Both fixtures also return the metrics of the healthy node.
	single := func(t *testing.T, args ...string) (*watched, map[string]string) {
		w := watch(t, nil, append([]string{"agent", "--data-dir", "data", "--node-name", "n1"}, args...)...)
		return w, w.scrape()
	}
	cluster := func(t *testing.T, args ...string) (*harness.Fleet, *watched, map[string]string) {
		f := harness.NewFleet(t, 3, args...)
		w := &watched{T: t, Process: f.Nodes[0].Proc}
		return f, w, w.scrape()
	}

	for name, test := range map[string]func(t *testing.T){
		"memory": func(t *testing.T) {
			w, before := single(t, "--max-memory", "16MiB")
			harness.FillNode(t, harness.Client(t, w.URL))
			w.awaitFailure(alertSecret, "full")
			w.await("/readyz", `"ready":true`, "--max-memory")
			w.wantPages(before, "RevokdFull", "RevokdLogoutsFailing/full")
		},
		"records of one node": func(t *testing.T) {
			w, before := single(t, "--max-node-records", "500")
			harness.FillNode(t, harness.Client(t, w.URL))
			w.awaitFailure(alertSecret, "full")
			w.await("/readyz", "--max-node-records")
			w.wantPages(before, "RevokdLogoutsFailing/full")
		},
		"full disk": func(t *testing.T) {
			w, before := single(t, "--audit-on-failure", "continue")
			w.write("faults", "disk=ENOSPC")
			w.awaitFailure(alertSecret, "disk_full")
			w.await("/readyz", "free space in --data-dir")
			w.wantPages(before, "RevokdNotReady", "RevokdJournalFailed", "RevokdWritesFailing", "RevokdAuditLogFailed")
		},
		"failed disk": func(t *testing.T) {
			w, before := single(t, "--audit-on-failure", "continue")
			w.write("faults", "disk=EIO-write")
			w.awaitFailure(alertSecret, "disk")
			w.await("/readyz", "repair the disk and restart")
			w.wantPages(before, "RevokdNotReady", "RevokdJournalFailed", "RevokdWritesFailing", "RevokdAuditLogFailed")
		},
		"audit log": func(t *testing.T) {
			w, before := single(t, "--audit-dir", "audit", "--audit-file-size", "1MiB")
			if err := os.RemoveAll(filepath.Join(w.dir, "audit")); err != nil {
				t.Fatal(err)
			}
			w.write("audit", "a file in the place of the directory")
			item := `{"match":{"claims":{"jti":"a"}}}`
			for range 8 { // enough lines to need a new file
				w.call("RevokeBatch", `{"items":[`+strings.Repeat(item+",", 999)+item+`]}`)
			}
			w.awaitFailure(alertSecret, "audit")
			w.await("/readyz", "--audit-on-failure continue")
			w.wantPages(before, "RevokdNotReady", "RevokdAuditLogFailed")
		},
		"clock": func(t *testing.T) {
			w, before := single(t)
			w.write("faults", "clock=+5m")
			w.awaitFailure(alertSecret, "clock")
			w.await("/readyz", "check NTP")
			w.wantPages(before, "RevokdClockWrong", "RevokdLogoutsFailing/clock")
		},
		"clock skew": func(t *testing.T) {
			var join []string
			var w *watched
			for _, name := range []string{"n1", "n2", "n3"} {
				command := []string{"agent", "--dev", "--data-dir", "data", "--node-name", name}
				w = watch(t, nil, append(command, join...)...)
				join = append(join, "--join", strings.TrimPrefix(w.URL, "http://"))
			}
			w.await("/metrics", "revokd_voters 3", `revokd_replication_sessions{kind="node"} 2`)
			before := w.scrape()
			w.write("faults", "clock=+45s")
			w.await("/metrics", "revokd_clock_offset_seconds -4")
			w.awaitFailure(alertSecret, "clock")
			w.await("/readyz", "check NTP")
			w.wantPages(before, "RevokdClockWrong", "RevokdLogoutsFailing/clock")
		},
		"shapes": func(t *testing.T) {
			w, before := single(t)
			for i := range 64 {
				w.call("Revoke", fmt.Sprintf(`{"match":{"claims":{"claim%d":"a"}}}`, i))
			}
			w.awaitFailure(alertSecret, "shapes")
			w.await("/readyz", "fewer combinations of claim names")
			w.wantPages(before, "RevokdLogoutsFailing/limit")
		},
		"wrong secret": func(t *testing.T) {
			w, before := single(t)
			for range 5 {
				w.awaitFailure("the secret with which the application signs", "signature")
			}
			w.await("/readyz", "--jwt-secret-file")
			w.wantPages(before, "RevokdLogoutsFailing/refused")
			w.logOut(alertSecret)
			w.wantPages(before)
		},
		"wrong user claim": func(t *testing.T) {
			w, before := single(t, "--user-claim", "uid")
			w.call("Check", `{"token":"`+newUserToken(alertSecret)+`"}`) // shows the node that tokens have no uid
			for range 5 {
				w.wantFailureByID("void")
			}
			w.await("/readyz", "--user-claim")
			w.wantPages(before, "RevokdLogoutsFailing/refused")
		},
		"claim names that differ": func(t *testing.T) {
			secret := filepath.Join(t.TempDir(), "jwt")
			if err := os.WriteFile(secret, []byte(alertSecret), 0o600); err != nil {
				t.Fatal(err)
			}
			f, w, before := cluster(t, "--jwt-secret-file", secret)
			if err := harness.Revoke(t.Context(), f.Nodes[2].API, "data", nil); err != nil {
				t.Fatal(err)
			}
			f.Kill(f.Nodes[2])
			f.Args = append(f.Args, "--user-claim", "uid")
			f.Start(f.Nodes[2])
			w.await("/readyz", "give all the same --user-claim")
			w.wantPages(before, "RevokdLogoutsFailing/claims")
			if got := w.logOut(alertSecret); !strings.Contains(got, `"claim_names"`) {
				t.Errorf("Logout = %s, want the note claim_names", got)
			}
		},
		"no quorum": func(t *testing.T) {
			f, w, before := cluster(t, "--max-staleness", "1h") // so the node stays ready
			f.Kill(f.Nodes[1])
			f.Kill(f.Nodes[2])
			w.wantFailureByID("ack")
			w.await("/readyz", `"ready":true`, "revokd voters accept-loss")
			w.awaitStale()
			w.wantPages(before, "RevokdViewStale", "RevokdLogoutsFailing/quorum")
		},
		"sidecar without a node": func(t *testing.T) {
			node, _ := single(t)
			w := watch(t, []string{"REVOKD_URL=" + node.URL}, "sidecar", "--max-staleness", "1h")
			before := w.scrape()
			w.awaitFailure("not the secret", "signature")
			w.wantPages(before)
			node.Kill()
			w.awaitFailure(alertSecret, "no_node")
			w.awaitStale()
			w.wantPages(before, "RevokdLogoutsLost", "RevokdViewStale")
			if !strings.Contains(w.Stderr(), "Logout code=unavailable kind=no_node") {
				t.Errorf("the sidecar's log lacks the failed logout:\n%s", w.Stderr())
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t)
		})
	}
}
