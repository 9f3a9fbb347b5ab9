package cli

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// If the node lacks the Diagnose method, doctor names the release that it needs.
func TestDoctorNamesRequiredReleaseIfNodeIsTooOld(t *testing.T) {
	t.Parallel()
	// A node answers 404 for a method that it lacks.
	node := httptest.NewUnstartedServer(http.NotFoundHandler())
	node.Config.Protocols = new(http.Protocols)
	node.Config.Protocols.SetUnencryptedHTTP2(true)
	node.Start()
	defer node.Close()

	var out strings.Builder
	code := Run([]string{"doctor", "a.b.c", "--addr", node.URL}, &cmdutil.Env{Stdout: &out, Stderr: &out})
	if code != cmdutil.ExitError || !strings.Contains(out.String(), "release 0.5") {
		t.Errorf("revokd doctor: exit code %d, %s; want 1 and \"release 0.5\"", code, &out)
	}
}
