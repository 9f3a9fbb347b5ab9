package setupcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/pki"
)

// Names in the volume that the nodes of docker-compose.yml share. Existing volumes have them, so they must not change.
const (
	composeSecretFile   = "cluster.secret"
	composeConfigFile   = "agent.yaml"
	composeJWTKeyFile   = "jwt.key"
	prometheusTokenFile = "prometheus.token"
	// legacyNodesDir exists if the cluster has run with certificates instead of a cluster secret, as that of release
	// 0.4 did. It is only read.
	legacyNodesDir = "all/nodes"
)

// volume is the directory that the nodes of docker-compose.yml share.
type volume string

func (v volume) path(elem ...string) string { return filepath.Join(string(v), filepath.Join(elem...)) }

func composeCommand(c *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "compose DIR",
		Short: "Prepare the volume that the nodes of docker-compose.yml share",
		Long: `Write the cluster secret, the token settings and the credential of Prometheus to a directory. The
service "setup" of docker-compose.yml runs this before the nodes start.

One variable says who signs the tokens: JWT_KEY (the secret or public key itself), JWT_ISSUER,
JWT_JWKS_URL or REVOKD_ISSUERS. With REVOKD_NO_ISSUER=true instead, the nodes have no key.
REVOKD_USER_CLAIM, REVOKD_SESSION_CLAIM and REVOKD_TOKEN_LIFETIME are those of "revokd agent". A
variable that is not set keeps its last value, and an invalid one changes nothing. A new directory
with none of the first five gets a random secret for trials.`,
		Example: `  revokd setup compose /secrets
  JWT_KEY="$(cat secret.txt)" revokd setup compose /secrets`,
		Args: cmdutil.Arguments(1, 1, "a directory"),
		RunE: func(_ *cobra.Command, args []string) error {
			// The paths written to agent.yaml must be absolute, because a node resolves relative ones against that
			// file.
			dir, err := filepath.Abs(args[0])
			if err != nil {
				return err
			}

			report, err := volume(dir).writeTokenSettings(c)
			if err != nil {
				return explainPermission(err)
			}
			cluster, err := volume(dir).writeCredentials()
			if err != nil {
				return explainPermission(err)
			}
			return c.Write(fmt.Appendf(nil, "cluster  %s\nkeys     %s\n", cluster, report))
		},
	}
}

// explainPermission adds the remedy to an error about a file that the image's user may not read.
func explainPermission(err error) error {
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return fmt.Errorf(`%w. A file from "docker compose cp" belongs to root: `+
		"chmod 644 the original, and copy it again", err)
}

// writeCredentials creates the cluster secret unless it exists, and returns a text for the user that says which
// happened. It rewrites the CA certificate and the token of Prometheus every time, because the secret may have been
// rotated.
func (v volume) writeCredentials() (cluster string, err error) {
	cluster = "the existing one"
	if !exists(v.path(composeSecretFile)) {
		if cluster, err = v.createSecret(); err != nil {
			return "", err
		}
	}

	secret, err := clustersecret.Read(v.path(composeSecretFile))
	if err != nil {
		return "", err
	}
	// An admin may have removed Prometheus from the secret file. Write an empty token then, so that the nodes still
	// start.
	token, _ := secret.Token("prometheus")
	return cluster, errors.Join(
		atomicfile.Rewrite(v.path(pki.AuthorityCert), secret.AuthoritiesPEM()),
		atomicfile.Rewrite(v.path(prometheusTokenFile), []byte(token)),
	)
}

// createSecret writes a new cluster secret, and returns a description for the user. If the cluster has run with
// certificates, the secret reuses its fingerprint key, without which the stored revocations would be useless.
func (v volume) createSecret() (cluster string, err error) {
	var key [16]byte
	// The text does not say "a new cluster", because the nodes may still have data in their own volumes.
	cluster = "a new cluster secret"
	if exists(v.path(legacyNodesDir)) {
		cluster = "moved from certificates to a cluster secret: give applications the new REVOKD_URL"
		if key, err = app.ReadKey(v.path(legacyNodesDir, "n1", fingerprintKeyFile)); err != nil {
			return "", err
		}
	}

	text := clustersecret.New(key)
	// The secret was generated just above and is well-formed, so these calls cannot fail.
	secret, _ := clustersecret.Parse([]byte(text))
	admin, _ := secret.Add(clustersecret.Admin, "admin")
	reader, _ := secret.Add(clustersecret.Reader, "prometheus")
	return cluster, atomicfile.Create(v.path(composeSecretFile), []byte(text+admin+reader))
}
