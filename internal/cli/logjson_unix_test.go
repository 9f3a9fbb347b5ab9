//go:build unix

package cli

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/testkit/agentproc"
)

// With JSON logs a server prints only JSON, from its banner to the fatal message after a second signal.
func TestServersPrintOnlyJSON(t *testing.T) {
	t.Parallel()
	// If want is set, the output must contain it. That proves that env has made a library log something.
	for _, c := range []struct{ command, env, want string }{
		{command: "agent --dev"},
		{command: "sidecar --follow 127.0.0.1:1"},
		{command: "gateway --follow 127.0.0.1:1"},
		// These variables make net/http and OpenTelemetry log on their own.
		{command: "agent --dev", env: "GODEBUG=http2debug=2", want: "http2: "},
		{
			command: "agent --dev --trace-endpoint http://127.0.0.1:1", env: "OTEL_EXPORTER_OTLP_TIMEOUT=soon",
			want: "parse duration",
		},
	} {
		t.Run(c.command, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			secret := []byte("a secret of an application, 32 bytes and more")
			if err := os.WriteFile(filepath.Join(dir, "secret"), secret, 0o600); err != nil {
				t.Fatal(err)
			}

			ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
			defer cancel()
			const flags = " --api-addr 127.0.0.1:0 --jwt-secret-file secret --shutdown-delay 20s"
			p, err := agentproc.Start(ctx, agentproc.Config{
				Args: strings.Fields("revokd " + c.command + flags), Dir: dir, Unready: true,
				Env: append(strings.Fields(c.env), "REVOKD_LOG_FORMAT=json", "HOME="+dir, anyGossipPort,
					noRaceExitSleep),
			})
			if err != nil {
				t.Fatal(err)
			}
			defer p.Kill()

			// "revokd health" returns once the server answers. The first signal then begins a graceful shutdown, which
			// --shutdown-delay keeps going, and the second makes the process exit at once.
			Run([]string{"health", "--addr", p.URL}, &cmdutil.Env{Stdout: io.Discard, Stderr: io.Discard})
			for _, s := range []os.Signal{syscall.SIGTERM, syscall.SIGINT} {
				if err := p.Signal(s); err != nil {
					t.Fatal(err)
				}
			}

			code, err := p.Wait(ctx)
			out := p.Stdout() + p.Stderr()
			if code != 1 || err != nil || !strings.Contains(out, "second signal") || !strings.Contains(out, c.want) {
				t.Errorf("exit code %d, %v; want 1, the second signal and %q in:\n%s", code, err, c.want, out)
			}
			for line := range strings.Lines(out) {
				if err := json.Unmarshal([]byte(line), new(map[string]any)); err != nil {
					t.Errorf("printed %q, want a JSON object", line)
				}
			}
		})
	}
}
