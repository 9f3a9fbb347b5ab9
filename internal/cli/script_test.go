package cli

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/sweep"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// TestMain installs this test binary as revokd in PATH. The binary links the whole program, so a change to the program
// invalidates the cached test results.
func TestMain(m *testing.M) {
	// Most of these tests wait for processes, timeouts and retries, so run six at once even on fewer cores. An explicit
	// -parallel flag is parsed later and overrides this.
	if err := flag.Set("test.parallel", "6"); err != nil {
		panic(err)
	}
	testscript.Main(m, map[string]func(){"revokd": func() { os.Exit(Main("", "", "")) }})
}

// waitTimeout bounds every wait of these tests.
const waitTimeout = 20 * time.Second

// noRaceExitSleep stops child processes, which are this test binary, from sleeping for a second at exit under the race
// detector.
var noRaceExitSleep = "GORACE=" + strings.TrimSpace("atexit_sleep_ms=0 "+os.Getenv("GORACE"))

// TestScript runs the command line scenarios in testdata/script. Besides the commands of testscript, they can use:
//
//	agent [flags]           starts an agent with --dev and a free port; sets REVOKD_ADDR; see seedIdentity
//	terminate, crash        stops the agent: with SIGTERM, expecting exit code 0, or with SIGKILL
//	hangup                  sends it SIGHUP and waits until it has logged the result
//	ended                   waits until the agent has ended by itself, with exit code 0
//	log text...             expects each text in the agent's log (or not, with !)
//	exits N program [args]  runs a program and expects that exit code; see canRunInProcess
//	confirm [flags]         runs revoke, and repeats it with the confirmation code
//	token NAME [flags]      sets a variable to a token of revokd dev token
//	login NAME [flags]      like token, but retries until the node accepts the new token
//	claim NAME token name   sets a variable to a member of the token's header or payload
//	active, revoked, unknown token   expects this verdict from revokd check
//	http METHOD path [body] prints status and body of the answer
//	write FILE line...      writes a file, variables expanded
//	listen NAME             occupies a port and sets a variable to it
//	redis NAME key=value... starts a Redis with these keys, and sets a variable to its address
//	damage PATTERN N        flips a bit in frame N, from the end if negative, of the first file that matches
//
// The scripts run no program but revokd. What they need of a shell and its utilities is in script_files_test.go.
func TestScript(t *testing.T) {
	t.Parallel()
	full := sweep.Full(t)
	testscript.Run(t, testscript.Params{
		Dir:                 filepath.Join("testdata", "script"),
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(env *testscript.Env) error {
			home := filepath.Join(env.WorkDir, "home")
			env.Setenv("HOME", home)
			if full {
				env.Setenv("ALWAYS_EXEC", "1")
				env.Setenv("OWN_IDENTITY", "1")
			}
			env.Vars = append(env.Vars, noRaceExitSleep)
			env.Setenv("ISS", "https://dev.revokd.test")
			env.Setenv("SOON", strconv.FormatInt(time.Now().Add(time.Hour).Unix(), 10)) // a valid exp claim
			env.Values[agentKey{}] = &scriptAgent{}
			return os.Mkdir(home, 0o700)
		},
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){
			"agent": cmdAgent, "terminate": cmdTerminate, "hangup": cmdHangup, "confirm": cmdConfirm, "crash": cmdCrash, "ended": cmdEnded, "log": cmdLog, "exits": cmdExits, "token": cmdToken, "login": cmdLogin,
			"claim": cmdClaim, "active": cmdVerdict(cmdutil.ExitOK), "revoked": cmdVerdict(cmdutil.ExitRevoked), "unknown": cmdVerdict(cmdutil.ExitUnknown),
			"http": cmdHTTP, "write": cmdWrite, "listen": cmdListen, "damage": cmdDamage, "redis": cmdRedis,
			"entry": cmdEntry, "cat": cmdCat, "ls": cmdLs, "mode": cmdMode, "writable": cmdWritable,
			"cpdir": cmdCpdir, "replace": cmdReplace, "capture": cmdCapture, "search": cmdSearch, "append": cmdAppend,
		},
	})
}

// anyGossipPort gives each agent a free gossip port, so that several can run at once.
const anyGossipPort = "REVOKD_GOSSIP_ADDR=127.0.0.1:0"

// agentKey is the key under which a script's environment stores its scriptAgent.
type agentKey struct{}

type scriptAgent struct{ process *agentproc.Process }

func agentOf(ts *testscript.TestScript) *scriptAgent { return ts.Value(agentKey{}).(*scriptAgent) }

func cmdAgent(ts *testscript.TestScript, _ bool, args []string) {
	a := agentOf(ts)
	if a.process != nil {
		ts.Fatalf("an agent is running")
	}

	program, err := exec.LookPath("revokd")
	ts.Check(err)
	elsewhere := slices.Contains(args, "--data-dir") || slices.Contains(args, "--node-name")
	if !elsewhere && ts.Getenv("REVOKD_DATA_DIR")+ts.Getenv("OWN_IDENTITY") == "" {
		ts.Check(seedIdentity(ts.Getenv("HOME")))
	}

	mode, env := []string{"--dev"}, []string{anyGossipPort}
	if slices.Contains(args, "--no-issuer") {
		mode, env = nil, nil
	}
	for _, name := range []string{"PATH", "HOME", "TMPDIR", "REVOKD_DATA_DIR", "REVOKD_LOG_LEVEL", "REVOKD_LOG_FORMAT", "REVOKD_NONSENSE", "GORACE"} {
		if v := ts.Getenv(name); v != "" {
			env = append(env, name+"="+v)
		}
	}

	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	var client *http.Client
	if i := slices.Index(args, "--tls-ca"); i >= 0 {
		source, err := pki.Load(pki.Config{CA: ts.MkAbs(args[i+1]), Clock: clock.System()})
		ts.Check(err)
		client = &http.Client{Transport: &http.Transport{TLSClientConfig: source.ClientConfig("")}}
	}

	a.process, err = agentproc.Start(ctx, agentproc.Config{
		HTTP: client,
		Args: slices.Concat([]string{program, "agent", "--api-addr", "127.0.0.1:0"}, mode, args),
		Env:  env, Dir: ts.MkAbs("."),
	})
	ts.Check(err)
	p := a.process
	ts.Defer(p.Kill)
	ts.Setenv("REVOKD_ADDR", p.URL)
	_, err = io.WriteString(ts.Stdout(), p.Stdout())
	ts.Check(err)
}

// take returns the running agent, and clears it so that the script can start another.
func (a *scriptAgent) take(ts *testscript.TestScript) *agentproc.Process {
	p := a.process
	if p == nil {
		ts.Fatalf("no agent is running")
	}
	a.process = nil
	return p
}

func cmdTerminate(ts *testscript.TestScript, _ bool, _ []string) {
	p := agentOf(ts).take(ts)
	ts.Check(p.Signal(syscall.SIGTERM))
	awaitCleanExit(ts, p)
}

func cmdHangup(ts *testscript.TestScript, _ bool, _ []string) {
	p := agentOf(ts).process
	if p == nil {
		ts.Fatalf("no agent is running")
	}

	reloadCount := func() int { return strings.Count(p.Stderr(), "reloaded") }
	before := reloadCount()
	ts.Check(p.Signal(syscall.SIGHUP))
	if !eventually(func() bool { return reloadCount() != before }) {
		ts.Fatalf("the agent has logged no reload after SIGHUP, want one; log:\n%s", p.Stderr())
	}
}

// eventually reports whether ok becomes true within waitTimeout. Scripts have no testing.TB for wait.For.
func eventually(ok func() bool) bool {
	return wait.Poll(waitTimeout, time.Millisecond, func() error {
		if !ok() {
			return errors.New("not yet")
		}
		return nil
	}) == nil
}

func cmdEnded(ts *testscript.TestScript, _ bool, _ []string) {
	awaitCleanExit(ts, agentOf(ts).take(ts))
}

func awaitCleanExit(ts *testscript.TestScript, p *agentproc.Process) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	code, err := p.Wait(ctx)
	ts.Check(err)
	if code != cmdutil.ExitOK {
		ts.Fatalf("the agent ended with exit code %d, want 0; stderr:\n%s", code, p.Stderr())
	}
	_, err = io.WriteString(ts.Stderr(), p.Stderr())
	ts.Check(err)
}

func cmdCrash(ts *testscript.TestScript, _ bool, _ []string) { agentOf(ts).take(ts).Kill() }

func cmdLog(ts *testscript.TestScript, neg bool, args []string) {
	p := agentOf(ts).process
	if p == nil {
		ts.Fatalf("no agent is running")
	}
	for _, text := range args {
		if !neg { // the log arrives through a pipe, so it may lag
			eventually(func() bool { return strings.Contains(p.Stderr(), text) })
		}
		if strings.Contains(p.Stderr(), text) == neg {
			ts.Fatalf("%q in the log: %v, want %v; log:\n%s", text, neg, !neg, p.Stderr())
		}
	}
}

// execForCode runs a program as a child process, and returns its exit code.
func execForCode(ts *testscript.TestScript, args ...string) int {
	err := ts.Exec(args[0], args[1:]...)
	var exit *exec.ExitError
	switch {
	case err == nil:
		return 0
	case !errors.As(err, &exit):
		ts.Fatalf("exec %q = %v, want an exit code", args, err)
	}
	return exit.ExitCode()
}

// clientCommand matches the commands that only call a node, and fileArgument the arguments that make them use a file or
// stdin.
var (
	clientCommand = regexp.MustCompile(`^(check|explain|revoke|block|unblock|blocks|withdraw|status|health|members|followers|voters|join|keys|dev)$`)
	fileArgument  = regexp.MustCompile(`^(-$|@|--tls-|--[a-z-]*file|--errors|accept-loss$)`)
)

// canRunInProcess reports whether the script command "exits" may run args with runInProcess. That saves the 30 ms of
// CPU of starting a process, ten times the cost of a typical command. If [sweep.Full] is true, TestScript sets
// ALWAYS_EXEC to turn this shortcut off.
func canRunInProcess(ts *testscript.TestScript, args []string) bool {
	return len(args) > 1 && args[0] == "revokd" && clientCommand.MatchString(args[1]) &&
		!slices.ContainsFunc(args, fileArgument.MatchString) && ts.Getenv("REVOKD_CONFIG")+ts.Getenv("ALWAYS_EXEC") == ""
}

// runInProcess runs a command line in this process, with the script's variables for clients. It has no stdin, and
// relative paths in args would not be resolved against the script's directory.
func runInProcess(ts *testscript.TestScript, args ...string) (code int, stdout string) {
	var environ []string
	for _, name := range []string{"HOME", "REVOKD_ADDR", "REVOKD_TLS_CA", "REVOKD_TLS_CERT", "REVOKD_TLS_KEY", "REVOKD_TOKEN_FILE", "REVOKD_URL_FILE"} {
		v := ts.Getenv(name)
		if v != "" && name != "REVOKD_ADDR" {
			v = ts.MkAbs(v)
		}
		environ = append(environ, name+"="+v)
	}

	var out, errs bytes.Buffer
	code = Run(args, &cmdutil.Env{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Environ: environ})
	fmt.Fprint(ts.Stdout(), out.String())
	fmt.Fprint(ts.Stderr(), errs.String())
	return code, out.String()
}

func cmdExits(ts *testscript.TestScript, _ bool, args []string) {
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	var code int
	if canRunInProcess(ts, args[1:]) {
		code, _ = runInProcess(ts, args[2:]...)
	} else {
		code = execForCode(ts, args[1:]...)
	}
	if code != want {
		ts.Fatalf("exit code %d, want %d", code, want)
	}
}

func mintToken(ts *testscript.TestScript, args []string) string {
	code, token := runInProcess(ts, append([]string{"dev", "token"}, args...)...)
	if code != cmdutil.ExitOK {
		ts.Fatalf("revokd dev token: exit code %d, want 0", code)
	}
	return strings.TrimSpace(token)
}

func cmdToken(ts *testscript.TestScript, _ bool, args []string) {
	ts.Setenv(args[0], mintToken(ts, args[1:]))
}

func cmdLogin(ts *testscript.TestScript, _ bool, args []string) {
	ts.Check(wait.Poll(waitTimeout, 0, func() error {
		token := mintToken(ts, args[1:])
		code, _ := runInProcess(ts, "check", "--token", token)
		if code == cmdutil.ExitOK {
			ts.Setenv(args[0], token)
			return nil
		}

		// iat has whole seconds, so only a token of the next second can get another verdict.
		time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
		return fmt.Errorf("revokd check of a new token: exit code %d, want 0 within %s", code, waitTimeout)
	}))
}

func cmdClaim(ts *testscript.TestScript, _ bool, args []string) {
	for _, part := range strings.Split(args[1], ".")[:2] {
		b, err := base64.RawURLEncoding.DecodeString(part)
		ts.Check(err)
		var members map[string]any
		ts.Check(json.Unmarshal(b, &members))
		if v, ok := members[args[2]]; ok {
			ts.Setenv(args[0], fmt.Sprint(v))
			return
		}
	}
	ts.Fatalf("the token has no %s", args[2])
}

func cmdVerdict(want int) func(ts *testscript.TestScript, neg bool, args []string) {
	return func(ts *testscript.TestScript, _ bool, args []string) {
		for _, token := range args {
			if code, _ := runInProcess(ts, "check", "--token", token); code != want {
				ts.Fatalf("exit code %d of check, want %d", code, want)
			}
		}
	}
}

func cmdHTTP(ts *testscript.TestScript, _ bool, args []string) {
	body := ""
	if len(args) > 2 {
		body = args[2]
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, args[0], ts.Getenv("REVOKD_ADDR")+args[1], strings.NewReader(body))
	ts.Check(err)
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}

	res, err := http.DefaultClient.Do(req)
	ts.Check(err)
	defer res.Body.Close()
	text, err := io.ReadAll(io.LimitReader(res.Body, 1<<20))
	ts.Check(err)
	fmt.Fprintf(ts.Stdout(), "%d\n%s\n", res.StatusCode, text)
}

func cmdWrite(ts *testscript.TestScript, _ bool, args []string) {
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), []byte(strings.Join(args[1:], "\n")+"\n"), 0o600))
}

func cmdListen(ts *testscript.TestScript, _ bool, args []string) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	ts.Check(err)
	ts.Defer(func() { ln.Close() })
	ts.Setenv(args[0], strconv.Itoa(ln.Addr().(*net.TCPAddr).Port))
}

func cmdDamage(ts *testscript.TestScript, _ bool, args []string) {
	names, err := filepath.Glob(ts.MkAbs(args[0]))
	ts.Check(err)
	n, err := strconv.Atoi(args[1])
	ts.Check(err)
	if len(names) == 0 {
		ts.Fatalf("nothing matches %s", args[0])
	}
	b, err := os.ReadFile(names[0])
	ts.Check(err)

	// Find the journal's frames by their magic number.
	const frameHeaderBytes = 32
	frames := []int{}
	for at := 0; ; {
		next := bytes.Index(b[at:], []byte{0x7f, 0xab, 0x46, '\n'})
		if next < 0 {
			break
		}
		frames = append(frames, at+next)
		at += next + 1
	}

	if n < 0 {
		n += len(frames)
	}
	if n < 0 || n >= len(frames) {
		ts.Fatalf("%s has %d frames, want one with the index %s", names[0], len(frames), args[1])
	}
	b[frames[n]+frameHeaderBytes] ^= 1
	ts.Check(os.WriteFile(names[0], b, 0o600))
}

// cmdConfirm runs a revoke that needs confirmation, and repeats it with the code that the first call has printed.
func cmdConfirm(ts *testscript.TestScript, _ bool, args []string) {
	args = append([]string{"revoke"}, args...)
	if err := ts.Exec("revokd", args...); err == nil {
		ts.Fatalf("revokd %q succeeded, want it to ask for a confirmation", args)
	}
	_, code, ok := strings.Cut(ts.ReadFile("stderr"), "--confirm ")
	if !ok {
		ts.Fatalf("revokd revoke printed %s, want a code for --confirm", ts.ReadFile("stderr"))
	}
	ts.Check(ts.Exec("revokd", append(args, "--confirm", strings.TrimSpace(code))...))
}

// cmdEntry, as in "entry NAME stdout", sets a variable to the first id of a block in the last output.
func cmdEntry(ts *testscript.TestScript, _ bool, args []string) {
	id := regexp.MustCompile(`\b[0-9a-f]{32}\b`).FindString(ts.ReadFile(args[1]))
	if id == "" {
		ts.Fatalf("%s has no id", args[1])
	}
	ts.Setenv(args[0], id)
}

// sharedIssuer is generated once for all tests, because its RSA key takes a tenth of a second or more.
var sharedIssuer = sync.OnceValues(devissuer.New)

// seedIdentity writes the identity file of the default dev node under home, so that the agent need not generate keys.
func seedIdentity(home string) error {
	dir := filepath.Join(home, ".local", "state", "revokd", "dev")
	if _, err := os.Stat(dir); err == nil {
		return nil // the node has run before
	}
	issuer, err := sharedIssuer()
	if err != nil {
		return err
	}
	var key [16]byte
	rand.Read(key[:])
	text := fmt.Appendf(nil, `{"version":1,"fingerprint_key":"%x","issuer":%s}`, key, issuer.Marshal())
	return errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, "identity.json"), text, 0o600))
}
