//go:build long

package kubelab

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/revokd/revokd/test/internal/harness"
)

// The calls that a line in the log of testdata/app can report as failed.
const (
	FailedChecks  = "CHECK failed"
	FailedLogouts = "LOGOUT failed"
)

// StartApp lets a Deployment of testdata/app check tokens and log out. It waits until earlier pods are gone.
func (k *Kube) StartApp(name, key string) {
	k.Helper()
	k.Sh(fmt.Sprintf(`kubectl set env deployment/%[1]s -c app JWT_KEY=%[2]q REVOKED=%[3]s
		kubectl scale deployment/%[1]s --replicas 1`, name, key, k.Revoked))
	k.AwaitApp(name)
}

// AwaitApp waits until a Deployment is rolled out and has exactly one pod.
func (k *Kube) AwaitApp(name string) {
	k.Helper()
	k.Sh("kubectl rollout status deployment/" + name)
	k.Await("kubectl get pods -o name | grep -c ^pod/" + name + "- | grep -x 1")
}

// CheckApps waits until all applications work, and reads what they have logged since the last call. Only the tolerated
// calls may have failed. An accepted revoked token is never tolerated.
func (k *Kube) CheckApps(step string, tolerated ...string) {
	k.Helper()
	pods := strings.Fields(k.Sh("kubectl get pods -o name"))
	if len(pods) == 0 {
		k.Fatalf("%s: no application runs", step)
	}

	for _, pod := range pods {
		logs := "kubectl logs -c app " + pod
		k.Await(logs + " --since 3s | sort -u | paste -s | grep -x ok")
		k.Prints("kubectl get "+pod+" -o jsonpath={..restartCount}", "^[0 ]+$")
		lines := strings.Split(k.Sh(logs+" --timestamps"), "\n")[k.linesRead[pod]:]
		k.linesRead[pod] += len(lines)

		rounds := len(lines)
		lines = slices.DeleteFunc(lines, func(line string) bool { return strings.HasSuffix(line, "Z ok") })
		k.Logf("%s %s: %s: %d of %d rounds failed", time.Now().Format(time.TimeOnly), step, pod, len(lines), rounds)
		for _, failure := range tolerated {
			lines = slices.DeleteFunc(lines, func(line string) bool { return strings.Contains(line, failure) })
		}
		if len(lines) > 0 {
			k.Errorf("%s: %s has logged failures, want none:\n%s",
				step, pod, strings.Join(lines[:min(len(lines), 10)], "\n"))
		}
	}
}

// ConnectLibraries makes a client with each library in REVOKD_SERVICES, and returns a function with which all of them
// log out at once. libraries/conformance/README.md has the protocol.
func (k *Kube) ConnectLibraries(url string) (logOut, stop func()) {
	k.Helper()
	services := strings.TrimSpace(os.Getenv("REVOKD_SERVICES"))
	if services == "" {
		k.Fatal("REVOKD_SERVICES is empty: run this test with .ci/run helm")
	}

	var logouts, stops []func()
	for service := range strings.SplitSeq(services, "\n") {
		library, end := k.startPiped(k.shell(service))
		ask := func(verdict, command string, args ...any) {
			var answer struct{ Verdict, Error string }
			fmt.Fprintf(library.in, `{"id":1,"do":`+command+"}\n", args...)
			library.out.Scan()
			err := json.Unmarshal(library.out.Bytes(), &answer)
			if err != nil || answer.Error != "" || answer.Verdict != verdict {
				k.Errorf("%s: %s = %s, %v; want verdict %q", service, command, library.out.Text(), err, verdict)
			}
		}

		ask("", `"create","url":%q,"follower":true,"frozen":false,"wait":true`, url)
		logouts = append(logouts, func() {
			token := harness.ShopToken()
			ask("active", `"check","token":%q`, token)
			ask("", `"write","kind":"logout","token":%q`, token)
			ask("revoked", `"check","token":%q`, token)
		})
		stops = append(stops, func() {
			ask("", `"close"`)
			if err := end(); err != nil {
				k.Errorf("stopping %s: %v", service, err)
			}
		})
	}
	return allAtOnce(logouts), allAtOnce(stops)
}

// allAtOnce returns a function that runs the steps concurrently and waits for them.
func allAtOnce(steps []func()) func() {
	return func() {
		var running sync.WaitGroup
		for _, step := range steps {
			running.Go(step)
		}
		running.Wait()
	}
}
