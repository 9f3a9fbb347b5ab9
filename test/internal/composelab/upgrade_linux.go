//go:build long

package composelab

import (
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/test/internal/harness"
)

// lastWithCertificates is release 0.4, the last whose docker-compose.yml has certificates.
const lastWithCertificates = "6e5ca4b"

// UpgradeStory takes the volumes of release 0.4 to docker-compose.yml, and back to certificates.
func UpgradeStory(c *Project) {
	const secret, issuer = "the secret of an application that was there before", "https://id.example"
	old := harness.TreeOf(c.T, lastWithCertificates)
	gobuild.Build(c.T, filepath.Join(old, "bin", "revokd"), old, "-trimpath", "./cmd/revokd")
	c.CLI.Flags = []string{"-p", c.ID, "-f", filepath.Join(old, "docker-compose.yml")}
	c.Build()
	c.UpWith()

	// Give the nodes of 0.4 the issuers of an application.
	for name, text := range map[string]string{
		"secret.txt": secret,
		"issuers.json": `{"issuers":[{"issuer":"` + issuer + `","secret_file":"secret.txt"},` +
			`{"issuer":"","secret_file":"secret.txt"}]}`,
	} {
		harness.WritePublic(c.T, filepath.Join(c.dir, name), text)
		for _, node := range Nodes {
			c.CopyIn("setup", filepath.Join(c.dir, name), "/secrets/all/nodes/"+node+"/"+name)
		}
	}
	c.Down()
	c.UpWith()

	kept := c.TempDir() // the credentials of clients, which must still work at the end
	for _, file := range []string{"admin/ca.crt", "admin/admin.crt", "admin/admin.key", "app/revokd.url"} {
		c.CopyOut("n1", "/secrets/all/"+file, filepath.Join(kept, filepath.Base(file)))
	}

	active := c.Login(secret, jwt.MapClaims{"iss": issuer, "sub": "stays"})
	var revoked []string
	// checkAndLogOut checks all earlier logouts, and adds one of each kind for each issuer.
	checkAndLogOut := func(user string) {
		c.AwaitVerdicts(harness.ExitRevoked, revoked...)
		c.AwaitVerdicts(harness.ExitActive, active)
		for _, claims := range []jwt.MapClaims{{"iss": issuer}, {}} {
			claims["sub"] = "one device"
			single := c.Login(secret, claims)
			c.LogOut(single)
			claims["sub"] = user
			other := c.Login(secret, claims)
			c.do("n2", "logout", "--everywhere", c.Login(secret, claims))
			revoked = append(revoked, single, other)
		}
	}
	checkAndLogOut("under 0.4")

	// Upgrade to today's compose file.
	c.CLI.Flags = nil
	c.Build()
	c.UpWith()
	checkAndLogOut("with the former issuers")
	c.expectRevokedOnHost("REVOKD_URL="+c.hostURL(), revoked[0])
	c.UpWith("JWT_KEY=" + secret)
	checkAndLogOut("with JWT_KEY")

	// Return to certificates.
	c.CLI.Flags = CertificateFlags
	c.UpWith()
	checkAndLogOut("with certificates again")
	addr := "--addr=https://" + c.Published("n1", "7950")
	c.expectRevokedOnHost("REVOKD_URL_FILE="+kept+"/revokd.url", addr, revoked[0])
	c.expectRevokedOnHost("REVOKD_TLS_CA="+kept+"/ca.crt", addr, revoked[0],
		"--tls-cert", kept+"/admin.crt", "--tls-key", kept+"/admin.key")
	c.renew()
}

// renew renews the certificates in the volume, as the compose file says, and waits until n2 uses its new one.
func (c *Project) renew() {
	c.Helper()
	expiry := func() string {
		code, out := c.call("n2", "status")
		if code != 0 {
			c.Fatalf("status: exit code %d, want 0: %s", code, out)
		}
		_, line, _ := strings.Cut(out, "\ncertificate ")
		line, _, _ = strings.Cut(line, ",")
		return line
	}

	before := expiry()
	c.RunOnce("setup", "ca", "renew", "/secrets/all")
	c.Must(wait.Poll(harness.Patience, time.Second, func() error {
		if expiry() == before {
			return fmt.Errorf("n2 still has the certificate %s, want the new one", before)
		}
		return nil
	}))
}
