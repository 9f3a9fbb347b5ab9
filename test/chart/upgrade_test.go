//go:build long && unix

package chart_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// The values of an installation of the last release give the same objects with today's chart. That also holds with
// helm upgrade --reuse-values, which takes the defaults of the old chart, and so lacks all new values. Repeated
// upgrades of that kind keep the values of 0.7, the first release with a chart.
func TestChartKeepsInstallations(t *testing.T) {
	for commit, formerDefaults := range map[string]string{
		harness.PromisedCommit(t): "", harness.CommitOf(t, "0.7"): ",maxMemory=1GiB",
	} {
		t.Run(commit[:7], func(t *testing.T) { keepsInstallationsOf(t, harness.TreeOf(t, commit), formerDefaults) })
	}
}

// keepsInstallationsOf compares with one release. formerDefaults has the values whose default has changed since.
func keepsInstallationsOf(t *testing.T, released, formerDefaults string) {
	oldChart := released + "/deploy/helm/revokd"
	reusing := filepath.Join(t.TempDir(), "revokd")
	if err := os.CopyFS(reusing, os.DirFS(chartDir)); err != nil {
		t.Fatal(err)
	}
	harness.MustRun(t, "cp", oldChart+"/values.yaml", reusing)

	// Other tests pin what is meant to change.
	changed := regexp.MustCompile(`^Pod/\S+-test-\d\.\S+\.env\.1\.|^PrometheusRule/\S+\.spec\.|\.relabelings\.`)
	// The certificate's names may grow, and move among the variables.
	moreNames, envIndex := regexp.MustCompile(`(-api\.\$\(POD_NAMESPACE\)\.svc),.*"`), regexp.MustCompile(`\.env\.\d+`)
	lines := func(dir, values string) (all []string) {
		for name, o := range renderChart(t, dir, "shop", values) {
			for _, line := range slices.DeleteFunc(leaves(name, o), changed.MatchString) {
				all = append(all, envIndex.ReplaceAllString(moreNames.ReplaceAllString(line, `$1"`), ".env"))
			}
		}
		return all
	}

	for _, values := range []string{
		someKey,
		someKey + ",resources.limits.memory=8Gi",
		"--values=" + released + "/test/chart/" + allValues,
	} {
		before := lines(oldChart, values)
		for _, dir := range []string{chartDir, reusing} {
			stated := values
			if dir != reusing {
				stated = strings.Replace(values, someKey, someKey+formerDefaults, 1)
			}
			after := lines(dir, stated)
			for _, line := range slices.Concat(before, after) {
				if had, has := slices.Contains(before, line), slices.Contains(after, line); had != has {
					t.Errorf("%s with %s: %s: before %t, now %t", dir, values, line, had, has)
				}
			}
		}
	}
}
