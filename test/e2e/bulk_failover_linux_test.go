package e2e_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// revoke --from-file continues at another node of REVOKD_URL when the first one dies.
func TestListOutlivesItsNode(t *testing.T) {
	m := harness.NewMachinesOnFreePorts(t)
	m.Form()
	m.AwaitAnswers(threeNodes...)

	var out bytes.Buffer
	env := []string{"REVOKD_URL=http://" + m.APIAddr("n1") + "," + m.APIAddr("n2")}
	cmd := m.CommandOn("n2", env, "revoke", "--from-file", "-")
	cmd.Stdout, cmd.Stderr = &out, &out
	in, err := cmd.StdinPipe()
	if err := errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	revoke := func(prefix string) {
		for i := range 3000 { // more than the command reads to find the format
			fmt.Fprintf(in, `{"jti":"%s-%d","iss":%q}`+"\n", prefix, i, harness.Issuer)
		}
		m.Until("the list reaches n3", func() error {
			return harness.ExpectVerdict(t.Context(), m.API("n3"), prefix+"-2999", revokdv1.Verdict_VERDICT_REVOKED)
		})
	}

	revoke("before")
	// n3 has a chunk before n1 has confirmed it. A kill in between makes the command say so, and fail.
	m.Until("n1 has answered the last chunk", func() error {
		res, err := http.Get("http://" + m.APIAddr("n1") + "/metrics")
		if err != nil {
			return err
		}
		text, err := harness.ReadBody(res)
		if err == nil && !strings.Contains(text, "\nrevokd_api_streams 0\n") {
			return errors.New("its stream is open")
		}
		return err
	})
	m.Kill("n1")
	revoke("after")
	if err := errors.Join(in.Close(), cmd.Wait()); err != nil {
		t.Errorf("revoke --from-file = %v, want success: %s", err, &out)
	}
}
