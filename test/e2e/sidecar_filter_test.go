//go:build unix

package e2e_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/test/internal/harness"
)

// A sidecar gives its callers a filter and stencils, and thereby the fingerprint key, only with --app-filter.
func TestFilterOnSidecar(t *testing.T) {
	t.Parallel()
	n := startFrontNode(t, newFrontCallers(t))
	token := n.cell(t, "ann", rowInput{claims: jwt.MapClaims{"sub": "ann"}}).text
	signed := strings.TrimSuffix(token, path.Ext(token))

	for flag, want := range map[string][]string{
		"--app-filter":       {`"stencil":{`, `"page":{`},
		"--app-filter=false": {`"unavailable":"role"`, "--app-filter"},
	} {
		url := n.startSidecar(t, "writer", flag).URL + "/v1/sync"
		var answer struct{ Run string }
		harness.WaitFor(t, "the sidecar answers as "+flag+" says", func() error {
			body := fmt.Sprintf(`{"run":%q,"tokens":[{"signed":%q}]}`, answer.Run, signed)
			req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
			req.Header = http.Header{"Content-Type": {"application/json"}, "Revokd-Filter": {"offset=0&stencil=0"}}
			res, err := http.DefaultClient.Do(req)
			if err != nil {
				return err
			}
			defer res.Body.Close()

			text, _ := io.ReadAll(res.Body)
			if json.Unmarshal(text, &answer) != nil || !strings.Contains(string(text), `"verdict":"active"`) ||
				!strings.Contains(string(text), want[0]) || !strings.Contains(string(text), want[1]) {
				return fmt.Errorf("the answer is %s, want active with %q", text, want)
			}
			if flag != "--app-filter" && strings.Contains(string(text), `"stencil"`) {
				t.Errorf("with %s the answer has a stencil", flag)
			}
			return nil
		})
	}
}
