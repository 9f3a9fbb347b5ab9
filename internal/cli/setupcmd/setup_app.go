package setupcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/textfile"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
)

// appTokenLifetime is the lifetime of the applications' bearer token. It equals that of the certificates.
const appTokenLifetime = 365 * 24 * time.Hour

// newAppCredentials returns the REVOKD_URL for a new cluster's applications, and a credentials file for its token.
func newAppCredentials(authorityDir string, addrs []string, now time.Time) (url, credentials []byte, err error) {
	u := nodeurl.URL{TLS: true, Name: appName, Token: bearer.New()}
	if err := u.SetAddrs(addrs); err != nil {
		return nil, nil, cmdutil.Usagef("--node: %w", err)
	}
	if u.Authorities, err = textfile.Read(filepath.Join(authorityDir, pki.AuthorityCert), nodeurl.MaxBytes); err != nil {
		return nil, nil, err
	}

	e, err := access.NewEntry(u.Token, u.Name, pki.RoleSubscriberWriter, nil, 0, 0, now.Add(appTokenLifetime), now)
	if err != nil {
		return nil, nil, err
	}
	if err := e.Limit(admission.OfApplications, now); err != nil {
		return nil, nil, err
	}

	entry, err := e.YAML()
	const head = "# The same on every node. To add a token: revokd credentials new ... >>FILE\ntokens:\n"
	return []byte(u.Secret() + "\n"), append([]byte(head), entry...), err
}

// writeAppCredentials writes the URL for applications, and gives each node the credentials that accept it.
func writeAppCredentials(dir string, nodes, addrs []string, now time.Time) error {
	url, credentials, err := newAppCredentials(filepath.Join(dir, caDir), addrs, now)
	if err != nil {
		return err
	}

	for _, name := range nodes {
		if err := atomicfile.Create(filepath.Join(dir, nodesDir, name, credentialsFile), credentials); err != nil {
			return err
		}
	}
	if err := atomicfile.Mkdir(filepath.Join(dir, appName)); err != nil {
		return err
	}
	return atomicfile.Create(filepath.Join(dir, appName, urlFile), url)
}

// renewedToken is a credentials file in which the applications' token has a new expiry.
type renewedToken struct {
	File    string    `json:"file"`
	Expires time.Time `json:"expires"`
}

// renewAppToken extends the expiry of the applications' bearer token in each node's credentials file under dir. A
// lifetime of 0 means a year. Files from which an operator has removed the token are skipped.
func renewAppToken(dir string, lifetime time.Duration, now time.Time) (renewed []renewedToken, err error) {
	u, err := nodeurl.ReadFile(filepath.Join(dir, appName, urlFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	names, err := fs.Glob(os.DirFS(dir), nodesDir+"/*/"+credentialsFile)
	if err != nil {
		return nil, err
	}

	// Nodes refuse an expiry beyond access.MaxLifetime. Leave a day of margin, because their clocks may be behind.
	lifetime = min(cmp.Or(lifetime, appTokenLifetime), access.MaxLifetime-24*time.Hour)
	until := now.Add(lifetime).UTC().Truncate(time.Second)

	for _, name := range names {
		path := filepath.Join(dir, filepath.FromSlash(name))
		text, err := textfile.Read(path, access.MaxFile)
		if err != nil {
			return nil, err
		}
		if text, err = access.Extend(text, u.Token, until, now); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		if text == nil {
			continue
		}
		if err := atomicfile.Rewrite(path, text); err != nil {
			return nil, err
		}
		renewed = append(renewed, renewedToken{path, until})
	}
	return renewed, nil
}
