//go:build long

package composelab

import (
	"path/filepath"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/test/internal/harness"
)

// UpgradeStories takes volumes with certificates to docker-compose.yml. They are written by the last
// release whose docker-compose.yml had certificates, and by the last one that had such a file at all.
func UpgradeStories(t *testing.T, newEngine func(*testing.T, *CLI) Engine) {
	files := map[string]string{"0.4": "docker-compose.yml", "0.9": "deploy/compose/certificates.yml"}
	for version, file := range files {
		t.Run(version, func(t *testing.T) { upgradeStory(NewProject(t, newEngine), version, file) })
	}
}

func upgradeStory(c *Project, version, file string) {
	const secret, issuer = "the secret of an application that was there before", "https://id.example"
	old := harness.TreeOf(c.T, harness.CommitOf(c.T, version))
	gobuild.Build(c.T, filepath.Join(old, "bin", "revokd"), old, "-trimpath", "./cmd/revokd")
	c.CLI.Flags = []string{"-p", c.ID, "--project-directory", old, "-f", filepath.Join(old, file)}
	c.Build()
	c.UpWith()

	// Give the nodes the issuers of an application.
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
	checkAndLogOut("with certificates")

	// Upgrade to today's compose file.
	c.CLI.Flags = nil
	c.Build()
	c.UpWith()
	checkAndLogOut("with the former issuers")
	c.expectRevokedOnHost("REVOKD_URL="+c.hostURL(), revoked[0])
	c.UpWith("JWT_KEY=" + secret)
	checkAndLogOut("with JWT_KEY")
}
