//go:build long

package operations_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/test/internal/harness"
)

// Nodes whose --api-advertise has no port tell each other what their tokens look like. So a logout that can match no
// token also fails at a node that has seen none.
func TestAdvertisedAddressWithoutPort(t *testing.T) {
	m := harness.NewMachines(t)
	const secret = "a secret of an application of 32 bytes"
	issuers := `{"issuers":[{"issuer":"` + harness.Issuer + `","secret_file":"secret"}]}`
	for name, text := range map[string]string{"secret": secret, "issuers.json": issuers} {
		if err := os.WriteFile(m.Path(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"n1", "n2"} {
		m.Start(name, "--first-voters", "n1,n2", "--api-advertise", m.At(name))
	}
	harness.WaitFor(t, "n1 is ready", func() error {
		_, err := m.Try("health", "--addr", m.APIAddr("n1"))
		return err
	})

	users := 0
	harness.WaitFor(t, "n2 knows that users are e-mail addresses", func() error {
		users++
		now := time.Now().Unix()
		claims := fmt.Sprintf(`{"iss":%q,"sub":"u%d@shop.example","iat":%d,"exp":%d}`,
			harness.Issuer, users, now-60, now+600)
		m.Must("check", harness.SignHS256(secret, claims), "--addr", m.APIAddr("n1"))

		out, err := m.Try("logout", "--user", "4171", "--addr", m.APIAddr("n2"))
		if err == nil || !strings.Contains(out, "e-mail") {
			return fmt.Errorf("the logout of the user 4171 gives %q and the error %v", out, err)
		}
		return nil
	})
}
