package clustercmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/platform"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

func healthCommand(c *cmdutil.Env) *cobra.Command {
	var live bool
	var failOn string
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Report with the exit code whether the node or sidecar is ready",
		Long: `Exit with 0 if the node is ready to answer, and with 1 if not. Use it as a health check for
containers and in scripts. Whatever else is wrong goes to stderr as a warning or a note, and changes
the exit code only with --fail-on. "revokd status" has the same list, with details that need a
credential, such as issuers and file names. Without a credential, this command also leaves out the
conditions key_file and key_url, which point to a weak key.

Beside a sidecar or gateway the command reports that, and not the nodes of REVOKD_URL. It looks for
one at the address in REVOKD_API_ADDR or REVOKD_CONFIG, or else at 127.0.0.1:7950.`,
		Example: `  revokd health
  until revokd health >/dev/null 2>&1; do sleep 0.1; done`,
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			fatal, err := parseKinds(cmp.Or(failOn, c.Getenv("REVOKD_FAIL_ON")))
			if err != nil {
				return err
			}
			p, err := findHealthTarget(cmd, c)
			if err != nil {
				return err
			}
			if live {
				return reportAlive(cmd.Context(), c, p)
			}
			return reportReady(cmd.Context(), c, p, fatal)
		},
	}

	c.AddClientFlags(cmd)
	cmd.Flags().BoolVar(&live, "live", false, "only ask whether the process is alive, for a liveness probe")
	cmd.Flags().StringVar(&failOn, "fail-on", "",
		"also exit with 1 for these `conditions`, such as quorum_at_risk,voter_missing (env REVOKD_FAIL_ON)")
	cmd.MarkFlagsMutuallyExclusive("live", "fail-on")
	return cmd
}

// parseKinds splits the value of --fail-on. It refuses an unknown kind, which would never fail.
func parseKinds(list string) ([]string, error) {
	kinds := strings.Fields(strings.ReplaceAll(list, ",", " "))
	for _, kind := range kinds {
		if k := health.Named(kind); k == nil || k.Outside {
			return nil, cmdutil.Usagef("--fail-on: nodes report no %q: see docs/operations/monitor.md", kind)
		}
	}
	return kinds, nil
}

// healthTarget is the node, sidecar or gateway that "revokd health" queries.
type healthTarget struct {
	client       *http.Client
	baseURL      string            // the target's URL, without a path
	explainError func(error) error // adds advice to a connection error
	header       http.Header       // of the last response
}

// get sends one GET request for path. It does not retry, because scripts that wait for a node run the command in a
// loop.
func (p *healthTarget) get(ctx context.Context, c *cmdutil.Env, path string) (status int, body []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.baseURL+path, nil)
	if err != nil {
		return 0, nil, err
	}

	res, err := p.client.Do(req)
	if err != nil {
		return 0, nil, p.explainError(err)
	}
	defer res.Body.Close()
	p.header = res.Header

	if body, err = io.ReadAll(io.LimitReader(res.Body, 64<<10)); err != nil {
		return 0, nil, p.explainError(err)
	}
	return res.StatusCode, body, nil
}

func (p *healthTarget) unexpectedStatus(path string, status int) error {
	return fmt.Errorf("%s%s: unexpected answer %d %s: is this a revokd node?",
		p.baseURL, path, status, http.StatusText(status))
}

// findHealthTarget returns the local sidecar or gateway if the environment configures one. Otherwise it returns the
// node that any other command would call.
func findHealthTarget(cmd *cobra.Command, c *cmdutil.Env) (*healthTarget, error) {
	if addr, expected := sidecarAddr(cmd, c); addr != "" {
		p := &healthTarget{
			client:  &http.Client{Transport: &http.Transport{DisableKeepAlives: true}},
			baseURL: "http://" + addr,
		}
		p.explainError = func(err error) error { return fmt.Errorf("the sidecar at %s does not answer: %w", addr, err) }
		// Tell a sidecar from a node: only a node serves the administration API.
		status, _, err := p.get(cmd.Context(), c, revokdv1connect.ClusterServiceMembersProcedure)
		switch {
		case errors.Is(err, context.DeadlineExceeded), expected && errors.Is(err, platform.ErrConnRefused):
			return nil, err
		case status == http.StatusNotFound:
			return p, nil
		}
	}

	client, base, err := c.HTTPClient()
	return &healthTarget{client: client, baseURL: base, explainError: c.ExplainFailure}, err
}

// sidecarAddr returns the address on this machine at which a sidecar with this environment would listen. It returns ""
// if the user has named a node, or if the environment has no nodes to follow. expected is true if the settings are
// clearly those of a sidecar, so that a refused connection is a failure.
func sidecarAddr(cmd *cobra.Command, c *cmdutil.Env) (addr string, expected bool) {
	sidecar, _, err := cmd.Root().Find([]string{"sidecar"})
	if err != nil || c.Addr != "" || c.Getenv("REVOKD_ADDR") != "" {
		return "", false
	}
	s := cmdutil.NewSettings(sidecar.Flags())
	if s.Resolve(sidecar, c.Environ) != nil { // fails, for example, with a node's configuration file
		return "", false
	}

	set := func(flag string) bool { return s.Sources[flag] != cmdutil.FromDefault }
	host, port, err := net.SplitHostPort(sidecar.Flag("api-addr").Value.String())
	follows := set("follow") || c.Getenv("REVOKD_URL") != "" || c.Getenv("REVOKD_URL_FILE") != ""
	if err != nil || port == "0" || !follows {
		return "", false
	}

	// A sidecar can listen only on an address of this machine.
	ip, err := netip.ParseAddr(host)
	switch {
	case host == "" || ip.IsUnspecified():
		host = "127.0.0.1"
	case host != "localhost" && (err != nil || !isLocal(ip)):
		return "", false
	}
	return net.JoinHostPort(host, port), set("follow") || set("api-addr") && !set("tls-cert")
}

// isLocal reports whether ip is an address of this machine.
func isLocal(ip netip.Addr) bool {
	own, _ := net.InterfaceAddrs() // if this fails, only loopback addresses count as local
	return ip.IsLoopback() || slices.ContainsFunc(own, func(a net.Addr) bool {
		prefix, err := netip.ParsePrefix(a.String())
		return err == nil && prefix.Addr() == ip
	})
}

// reportAlive implements health --live.
func reportAlive(ctx context.Context, c *cmdutil.Env, p *healthTarget) error {
	status, _, err := p.get(ctx, c, "/healthz")
	switch {
	case err != nil:
		return err
	case status != http.StatusOK:
		return p.unexpectedStatus("/healthz", status)
	}
	return c.PrintValue(map[string]bool{"alive": true}, func(w io.Writer) { fmt.Fprintln(w, "alive") })
}

// readiness asks the page at path whether p is ready.
func (p *healthTarget) readiness(ctx context.Context, c *cmdutil.Env, path string) (r health.Readiness, err error) {
	status, body, err := p.get(ctx, c, path)
	if err == nil && (json.Unmarshal(body, &r) != nil || r.Ready != (status == http.StatusOK)) {
		err = p.unexpectedStatus(path, status)
	}
	return r, err
}

// fullPageTimeout limits the request for [health.FullPath], which a proxy may drop. A slow answer of /readyz adds at
// most as much again, because it may mean a slow link, but also just a pause of the node.
const fullPageTimeout = 500 * time.Millisecond

// reportReady prints whether p is ready, with its warnings. It returns exit code 1 if p is not ready, or has a
// condition of one of the kinds in fatal.
func reportReady(ctx context.Context, c *cmdutil.Env, p *healthTarget, fatal []string) error {
	began := time.Now()
	r, err := p.readiness(ctx, c, "/readyz")
	if err != nil {
		return err
	}

	// Without authentication, /readyz cannot tell an operator from a stranger, and hides some conditions. It alone
	// decides whether p is ready, because a proxy may pass no other page.
	if p.header.Get(health.HeaderFull) != "" {
		limit := fullPageTimeout + min(2*time.Since(began), fullPageTimeout)
		if len(fatal) > 0 { // the exit code may depend on that page
			limit = c.Timeout
		}
		brief, cancel := context.WithTimeout(ctx, limit)
		defer cancel()

		switch full, err := p.readiness(brief, c, health.FullPath); {
		case err == nil && full.Ready == r.Ready:
			r = full
		case err != nil && brief.Err() != nil:
			r.Notes = append(r.Notes, health.FullPath+" did not answer in time, so conditions about keys may be "+
				"missing: see revokd status")
		}
	}

	r.Warnings = append(r.Warnings, c.Strays(ctx)...)
	switch {
	case c.Output == "json":
		err = c.PrintJSON(r)
	case r.Ready:
		err = c.Write([]byte("ready\n"))
	default:
		err = c.Write([]byte("not ready: " + cmdutil.OneLine(strings.Join(r.WaitingFor, "; ")) + "\n"))
	}
	if c.Output != "json" {
		for _, warning := range r.Warnings {
			fmt.Fprintln(c.Stderr, "warning:", cmdutil.OneLine(warning))
		}
		for _, note := range r.Notes {
			fmt.Fprintln(c.Stderr, "note:", cmdutil.OneLine(note))
		}
	}

	isFatal := func(l health.Label) bool { return slices.Contains(fatal, l.Kind) }
	if err == nil && (!r.Ready || slices.ContainsFunc(r.Conditions, isFatal)) {
		err = cmdutil.ExitCode(cmdutil.ExitError)
	}
	return err
}
