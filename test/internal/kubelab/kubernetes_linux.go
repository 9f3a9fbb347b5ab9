//go:build long

// Package kubelab starts a Kubernetes cluster with a real kubelet, and runs the commands of the manual in it.
//
// Its relative paths assume that the test runs in a directory directly below test.
package kubelab

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/test/internal/harness"
)

// kubePatience is how long a pod, a rollout or a block of commands may take.
const kubePatience = 8 * time.Minute

// Kube is a real Kubernetes cluster with one worker, on which an operator follows a page of the manual.
type Kube struct {
	*testing.T
	page     string // a file in docs/operations
	Testdata string // the absolute path of this package's testdata
	Home     string // has bin/revokd, and what the pages need of a clone
	Dir      string // where commands run

	Revoked   string         // a token that was logged out before the backups
	linesRead map[string]int // how many lines of each application pod have been read
}

// NewKube starts a cluster, which has the image app:1. The directory deploy is a copy of that in tree.
func NewKube(t *testing.T, page, tree string) *Kube {
	t.Helper()
	root, err := filepath.Abs(gobuild.Root(t))
	if err != nil {
		t.Fatal(err)
	}

	home := t.TempDir()
	k := &Kube{T: t, page: page, Testdata: root + "/test/internal/kubelab/testdata", Home: home, Dir: home}
	k.Revoked = harness.ShopToken()
	k.linesRead = map[string]int{}
	harness.MustRun(t, "cp", "-r", tree+"/deploy", home)
	harness.MustRun(t, "install", "-D", harness.Program(t, ""), home+"/bin/revokd")
	k.boot()

	app := filepath.Dir(gobuild.Shared(t, root, "./test/internal/kubelab/testdata/app"))
	for _, tag := range []string{"pause", "app:1"} {
		harness.MustRun(t, k.Testdata+"/cluster", "build", home, tag, "-f", k.Testdata+"/app/Dockerfile", app)
	}
	k.Fails("kubectl run plain --image app:1", `violates PodSecurity "restricted`)
	return k
}

// boot starts the cluster. It stops when its standard input is closed, which also happens if the test is killed.
func (k *Kube) boot() {
	k.Helper()
	var log strings.Builder
	cmd := exec.Command(k.Testdata+"/cluster", "run", k.Home)
	cmd.Stderr = &log
	lines, stop := k.startPiped(cmd)
	lines.out.Scan()
	if lines.out.Text() != "ready" {
		k.Fatalf("the cluster does not start: %v\n%s", stop(), log.String())
	}

	k.Cleanup(func() {
		if k.Failed() {
			out, _ := k.try(`kubectl get pods,pvc -A; kubectl events -A --types Warning | tail -n 20
				kubectl -n revokd logs -l app.kubernetes.io/name=revokd --prefix --tail 8 --ignore-errors`)
			k.Log(out)
		}
		if err := stop(); err != nil {
			k.Errorf("the cluster does not stop: %v\n%s", err, log.String())
		}
	})
}

// pipes is the standard input and output of a process.
type pipes struct {
	in  io.Writer
	out *bufio.Scanner
}

// startPiped starts a process that runs until stop ends its input.
func (k *Kube) startPiped(cmd *exec.Cmd) (_ pipes, stop func() error) {
	k.Helper()
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		k.Fatal(err)
	}
	return pipes{in, bufio.NewScanner(out)}, func() error { return errors.Join(in.Close(), cmd.Wait()) }
}

// LoadImage builds the image of a source tree.
func (k *Kube) LoadImage(tag, tree string) {
	k.Helper()
	context := k.TempDir()
	harness.MustRun(k.T, "cp", "-r", tree+"/Dockerfile", tree+"/LICENSE", tree+"/deploy", context)
	harness.MustRun(k.T, "install", "-D", gobuild.Shared(k, tree, "-tags", "", "./cmd/revokd"), context+"/bin/revokd")
	harness.MustRun(k.T, k.Testdata+"/cluster", "build", k.Home, tag, "--target", "prebuilt", context)
}

// LastRelease returns the source tree of the last release.
func LastRelease(t *testing.T) string {
	t.Helper()
	return harness.TreeOf(t, strings.TrimSpace(harness.ReadFile(t, "../../.ci/promised")))
}

// Block returns the commands under a heading of the page, from its block with this index.
func (k *Kube) Block(heading string, index int) string {
	k.Helper()
	return BlockOf(k.T, k.page, heading, index)
}

// BlockOf is like [Kube.Block] for another page. The path of the page is relative to docs/operations.
func BlockOf(t *testing.T, page, heading string, index int) string {
	t.Helper()
	_, section, _ := strings.Cut(harness.ReadFile(t, "../../docs/operations/"+page), "## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	blocks := regexp.MustCompile("(?s)\n```sh\n(.*?)```").FindAllStringSubmatch(section, -1)
	if index >= len(blocks) {
		t.Fatalf("%s has %d blocks of commands under %q, want %d", page, len(blocks), heading, index+1)
	}
	return blocks[index][1]
}

// shell returns a new shell on the worker, so that no block depends on the variables of another one. It goes on after a
// failure, as when the commands are pasted, but then fails in the end.
func (k *Kube) shell(script string) *exec.Cmd {
	script = "PATH=~/bin:$PATH; trap failed=1 ERR\n" + script + "\nexit $(($? || failed))"
	cmd := exec.Command(k.Testdata+"/cluster", "exec", k.Home,
		"timeout", fmt.Sprint(kubePatience.Seconds()), "bash", "-c", script)
	cmd.Dir = k.Dir
	return cmd
}

func (k *Kube) try(script string) (string, error) {
	out, err := k.shell(script).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// Sh runs commands that must succeed, and returns what they print.
func (k *Kube) Sh(script string) string {
	k.Helper()
	out, err := k.try(script)
	if err != nil {
		k.Fatalf("%s\n%v: %s\nwant success", script, err, out)
	}
	return out
}

// Prints runs commands that must succeed, and print a match of the regular expression want.
func (k *Kube) Prints(script, want string) {
	k.Helper()
	if out := k.Sh(script); !regexp.MustCompile(want).MatchString(out) {
		k.Fatalf("%s\nprints %s\nwant %s", script, out, want)
	}
}

// Fails is like [Kube.Prints], for commands that must fail.
func (k *Kube) Fails(script, want string) {
	k.Helper()
	if out, err := k.try(script); err == nil || !regexp.MustCompile(want).MatchString(out) {
		k.Fatalf("%s\n%v: %s\nwant a failure with %s", script, err, out, want)
	}
}

// Await waits until a command succeeds.
func (k *Kube) Await(command string) {
	k.Helper()
	k.Sh(`until out=$({ ` + command + `; } 2>&1); do
		[ $SECONDS -lt 180 ] || { echo "$out" && exit 1; }
		sleep 1
	done`)
}

// Edit replaces text in a file, as the page tells the operator to.
func (k *Kube) Edit(name, from, to string) {
	k.Helper()
	path := filepath.Join(k.Dir, name)
	text := harness.ReadFile(k.T, path)
	if n := strings.Count(text, from); n != 1 {
		k.Fatalf("%s has %q %d times, want once", name, from, n)
	}
	harness.WritePublic(k.T, path, strings.Replace(text, from, to, 1))
}

// IssuersWithKey is the content of an issuers file whose only issuer has its secret in jwt.key.
const IssuersWithKey = `{"issuers":[{"issuer":"","secret_file":"jwt.key"}]}`
