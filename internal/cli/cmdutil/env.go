// Package cmdutil has the code that all commands share:
//
//   - env.go: [Env], exit codes and usage errors
//   - args.go, flags.go: argument checks and flag types
//   - confirm.go: confirmation prompts
//   - settings.go: flags that can also be set in the environment and in a YAML file
//   - nodes.go, client.go, secret.go: finding a node, and calling it with retries and failover
//   - output.go, errors.go, meter.go: text and JSON output, error messages, the progress bar
//   - logging.go, logwriter.go: the log of the servers
package cmdutil

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/shared/textfile"
)

// Exit codes of the program. ExitRevoked and ExitUnknown report the verdict on a token.
const (
	ExitOK = iota
	ExitError
	ExitUsage
	ExitRevoked
	ExitUnknown
)

// Env is the state of one run of the program: its standard streams and environment, the values of the flags that
// commands share, and the nodes that it calls. Tests use it to run commands in their own process.
type Env struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Environ        []string // as from os.Environ

	Version, Commit, Date string // identify the build

	// ReadLocalAgent loads the result of [Env.LocalAgent]. It is injected because the agent's flags are declared in a
	// package that imports this one. If it is nil, there is no local agent.
	ReadLocalAgent func(*Env) LocalAgent

	Addr       string        // --addr
	TLS        TLSFiles      // --tls-ca, --tls-cert, --tls-key
	tokenFile  string        // --token-file
	secretFile string        // --cluster-secret-file
	Timeout    time.Duration // --timeout
	Output     string        // --output: text or json

	// JSONLog is set if the command is a server with --log-format json. It is atomic because the goroutine that handles
	// signals reads it too.
	JSONLog atomic.Bool

	localAgent *LocalAgent // cached by LocalAgent
	nodes      *nodeList   // cached by findNodes
}

// LocalAgent is the part of an agent's settings that client commands use as defaults.
type LocalAgent struct {
	APIAddr    string   // empty unless it is set explicitly
	OtherNodes []string // further API addresses, from other-nodes in the configuration file
	TLS        TLSFiles
	SecretFile string
	RedisKeys  []string // values of --redis-key
}

// UsageError is a mistake in the command line. The program prints it with a pointer to --help and exits with ExitUsage.
type UsageError struct{ Err error }

func (e *UsageError) Error() string { return e.Err.Error() }

func (e *UsageError) Unwrap() error { return e.Err }

// Usagef formats a [UsageError] like [fmt.Errorf].
func Usagef(format string, args ...any) error { return &UsageError{Err: fmt.Errorf(format, args...)} }

// ExitCode is an error that ends the program with this code and no message, for commands that have already printed
// their result.
type ExitCode int

func (c ExitCode) Error() string { return fmt.Sprintf("exit code %d", int(c)) }

// Getenv returns an environment variable without surrounding white space and quotes, or "" if it is not set.
func (c *Env) Getenv(name string) string { return textfile.Value(c.RawEnv(name)) }

// RawEnv returns an environment variable exactly as it is, or "" if it is not set.
func (c *Env) RawEnv(name string) string {
	for _, kv := range c.Environ {
		if k, v, _ := strings.Cut(kv, "="); k == name {
			return v
		}
	}
	return ""
}

// LocalAgent returns the settings that an agent would have in this environment, from the REVOKD_ variables and the
// file that REVOKD_CONFIG names.
func (c *Env) LocalAgent() *LocalAgent {
	if c.localAgent == nil {
		c.localAgent = new(LocalAgent)
		if c.ReadLocalAgent != nil {
			*c.localAgent = c.ReadLocalAgent(c)
		}
	}
	return c.localAgent
}

// ProgramName returns the command with which the user started this program, so that printed examples can be pasted.
func ProgramName() string {
	called := os.Args[0]
	switch {
	case strings.Contains(called, string(filepath.Separator)+"go-build"):
		return "go run ./cmd/revokd"
	case strings.ContainsRune(called, filepath.Separator) && !strings.ContainsAny(called, " '\"$"):
		return called
	}
	return "revokd"
}

// DataDirHelp describes [DefaultDataDir] in the help of a flag.
const DataDirHelp = `(default $XDG_STATE_HOME/revokd, else ~/.local/state/revokd, on Windows %LOCALAPPDATA%\revokd)`

// DefaultDataDir returns the default of --data-dir: revokd in the state directory of the XDG Base Directory
// specification, which on Windows defaults to %LOCALAPPDATA%.
func DefaultDataDir(getenv func(string) string) (string, error) {
	if dir := getenv("XDG_STATE_HOME"); filepath.IsAbs(dir) { // the specification ignores relative paths
		return filepath.Join(dir, "revokd"), nil
	}
	// On Windows only some shells set HOME. Prefer LOCALAPPDATA, so that the directory is the same in every shell.
	if dir := getenv("LOCALAPPDATA"); runtime.GOOS == "windows" && dir != "" {
		return filepath.Join(dir, "revokd"), nil
	}
	if home := getenv("HOME"); home != "" {
		return filepath.Join(home, ".local", "state", "revokd"), nil
	}
	return "", Usagef("--data-dir: missing, and HOME is not set")
}
