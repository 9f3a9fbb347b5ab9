package setupcmd

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/shared/atomicfile"
)

// generatedSecretPrefix begins the JWT secret that is generated if the user gives none. Later runs recognize the secret
// by it, and remind the user to set JWT_KEY.
const generatedSecretPrefix = "revokd-trial-"

const raisedLifetimeNote = "If the lifetime has grown, tokens issued until an hour from now may still expire by the " +
	"former one, and their users have to log in again"

// tokenSettings is the configuration file of the nodes of docker-compose.yml.
type tokenSettings struct {
	Signer       keySource      `yaml:",inline"`
	UserClaim    string         `yaml:"user-claim,omitempty"`
	SessionClaim string         `yaml:"session-claim,omitempty"`
	Lifetime     string         `yaml:"token-lifetime,omitempty"`
	Rest         map[string]any `yaml:",inline"` // other settings that an operator has added to the file
}

// keySource says where the nodes get the keys that verify tokens. At most one field is set.
type keySource struct {
	KeyFile  string `yaml:"jwt-secret-file,omitempty"`
	Issuer   string `yaml:"issuer,omitempty"`
	JWKSURL  string `yaml:"jwks-url,omitempty"`
	Issuers  string `yaml:"issuers,omitempty"`
	NoIssuer bool   `yaml:"no-issuer,omitempty"`
}

// writeTokenSettings updates agent.yaml from the environment variables, if the result is valid, and returns a summary
// for the user. A setting whose variable is unset keeps its stored value, so that a start from a shell without the
// variables does not change which tokens are accepted.
func (v volume) writeTokenSettings(c *cmdutil.Env) (report string, err error) {
	var s tokenSettings
	text, err := os.ReadFile(v.path(composeConfigFile))
	if err == nil {
		err = yaml.Unmarshal(text, &s)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("%s: %w", composeConfigFile, err)
	}
	before := s

	// Take the key source from the environment, else from the stored settings, else from an earlier setup with
	// certificates. If none has one, generate a JWT secret for trying revokd out.
	given, key, err := keySourceFromEnv(c)
	if err != nil {
		return "", err
	}
	// The nodes read this variable too. If it is false there, a stored choice would leave them with nothing.
	s.Signer.NoIssuer = s.Signer.NoIssuer && c.Getenv("REVOKD_NO_ISSUER") == ""
	switch {
	case given.Issuers != "": // an issuers file has its own claim names and lifetimes
		s = tokenSettings{Signer: given, Rest: s.Rest}
	case given != keySource{} || key != "":
		s.Signer = given
	case s.Signer.NoIssuer && s.Signer != keySource{NoIssuer: true}: // the setup of release 0.7 adds a key
		err = errors.New(composeConfigFile + ": conflict: the volume has both a key and no-issuer: true. " +
			"Set REVOKD_NO_ISSUER=true to go on without a key, " +
			"or give the right one in JWT_KEY, JWT_ISSUER, JWT_JWKS_URL or REVOKD_ISSUERS")
	case s.Signer != keySource{}:
	case exists(v.path(legacyNodesDir)):
		s.Signer.Issuers, err = v.legacyIssuers()
	default:
		key = generatedSecretPrefix + rand.Text() + rand.Text()
	}
	if err != nil {
		return "", err
	}

	s.UserClaim = cmp.Or(c.Getenv("REVOKD_USER_CLAIM"), s.UserClaim)
	s.SessionClaim = cmp.Or(c.Getenv("REVOKD_SESSION_CLAIM"), s.SessionClaim)
	s.Lifetime = cmp.Or(c.Getenv("REVOKD_TOKEN_LIFETIME"), s.Lifetime)
	report, err = v.validateAndStore(s, key)
	if s.Signer.Issuers != "" {
		return report, err
	}

	// Describe the settings, and warn if the token lifetime may have changed.
	report += fmt.Sprintf("\ntokens   user claim %s, session claim %s, lifetime %s",
		cmp.Or(s.UserClaim, "by default"), cmp.Or(s.SessionClaim, "by default"), cmp.Or(s.Lifetime, "by default"))
	switch {
	case before.Signer.Issuers != "", text == nil && exists(v.path(legacyNodesDir)):
		report += "\nnote     this replaces the issuers file, with its webhooks and lifetimes. " + raisedLifetimeNote
	case text != nil && before.Lifetime != s.Lifetime:
		report += "\nnote     " + raisedLifetimeNote
	}
	return report, err
}

// validateAndStore validates s and writes it to agent.yaml. If key is not empty, it replaces the JWT key file. The
// result describes the verification keys for the user.
func (v volume) validateAndStore(s tokenSettings, key string) (keys string, err error) {
	// Validate a new key under another name, because running nodes reload the real file.
	staged := v.path(composeJWTKeyFile + ".new")
	if key != "" {
		defer os.Remove(staged)
		if err := atomicfile.Write(staged, []byte(key)); err != nil {
			return "", err
		}
		s.Signer.KeyFile = staged
	}
	if keys, err = s.validate(); err != nil {
		err = explainPermission(err) // must come first: the next line drops the error chain
		return "", errors.New(flagsToVariables.Replace(strings.ReplaceAll(err.Error(), staged+": ", "")))
	}

	if key != "" {
		s.Signer.KeyFile = v.path(composeJWTKeyFile)
		if err := atomicfile.Rewrite(s.Signer.KeyFile, []byte(key)); err != nil {
			return "", err
		}
	}
	text, err := yaml.Marshal(s)
	if err == nil {
		err = atomicfile.Rewrite(v.path(composeConfigFile), text)
	}
	// Remove the key file if the nodes no longer use it. Keep it with an issuers file, which may refer to it.
	if err == nil && (cmp.Or(s.Signer.Issuer, s.Signer.JWKSURL) != "" || s.Signer.NoIssuer) {
		err = os.RemoveAll(v.path(composeJWTKeyFile))
	}
	return keys, err
}

// flagsToVariables rewrites an agent's error message for users of docker-compose.yml, by replacing each flag with the
// environment variable that they set instead.
var flagsToVariables = strings.NewReplacer(
	"--jwt-secret-file", "JWT_KEY", "--issuers", "REVOKD_ISSUERS", "--issuer", "JWT_ISSUER",
	"--jwks-url", "JWT_JWKS_URL", "--user-claim", "REVOKD_USER_CLAIM", "--session-claim", "REVOKD_SESSION_CLAIM",
	"--token-lifetime", "REVOKD_TOKEN_LIFETIME", "--no-issuer", "REVOKD_NO_ISSUER",
)

// validate checks the settings as a node would, and describes the keys.
func (s tokenSettings) validate() (keys string, err error) {
	d := app.DomainConfig{
		Issuer: s.Signer.Issuer, JWKSURL: s.Signer.JWKSURL, UserClaim: s.UserClaim, SessionClaim: s.SessionClaim,
		NoIssuer: s.Signer.NoIssuer,
	}
	if s.Signer.KeyFile != "" {
		d.SecretFiles = []string{s.Signer.KeyFile}
	}
	lifetime := (*app.Lifetime)(&d.TokenLifetime)
	if err := lifetime.Set(cmp.Or(s.Lifetime, "0s")); err != nil {
		return "", fmt.Errorf("--token-lifetime: %w", err)
	}

	issuers, err := validateIssuers(s.Signer.Issuers, d)
	if slices.Equal(issuers, []string{devissuer.Name}) {
		return "only those of the example issuer: set JWT_KEY for your own tokens", err
	}
	if err != nil || d.SecretFiles == nil && !d.NoIssuer {
		return "those of " + cmp.Or(d.Issuer, d.JWKSURL, s.Signer.Issuers), err
	}

	verifier, err := d.Verifier()
	if err != nil {
		return "", err
	}
	keys = strings.Join(verifier.KeyKinds(), ", ")
	if d.NoIssuer {
		return keys, nil
	}
	key, err := readSharedFile(s.Signer.KeyFile)
	if bytes.HasPrefix(key, []byte(generatedSecretPrefix)) {
		keys += ", generated for trials: set JWT_KEY for your own tokens"
	}
	return keys, err
}

// keyLocationPattern matches a path, URL or shell expression that was given instead of the key itself. Used as an HMAC
// secret, it would be easy to guess. A leading slash alone does not match, because random base64 may have one.
var keyLocationPattern = regexp.MustCompile(`^(` + strings.Join([]string{
	`(\.\.?|~|[A-Z]:|/[a-z]{3,}|/Users)[/\\][\pL\d_ ./\\-]+`,       // a path
	`\w+://\S+|(?i:https?):?/\S+`,                                  // a URL, even a mistyped one
	`\$\((cat |<).*\)|\x60cat .*\x60|\$\{\w+\}|\$[A-Z]+(_[A-Z]+)+`, // what only a shell would have expanded
}, "|") + `)$`)

// keySourceFromEnv returns the key source that the environment names, or the key itself if JWT_KEY is set.
func keySourceFromEnv(c *cmdutil.Env) (s keySource, key string, err error) {
	s = keySource{
		Issuer: c.Getenv("JWT_ISSUER"), JWKSURL: c.Getenv("JWT_JWKS_URL"), Issuers: c.Getenv("REVOKD_ISSUERS"),
	}
	set := slices.DeleteFunc([]string{"JWT_KEY", "JWT_ISSUER", "JWT_JWKS_URL", "REVOKD_ISSUERS"},
		func(name string) bool { return c.Getenv(name) == "" })
	s.NoIssuer, err = strconv.ParseBool(cmp.Or(c.Getenv("REVOKD_NO_ISSUER"), "false"))
	if s.NoIssuer {
		set = append(set, "REVOKD_NO_ISSUER")
	}

	switch {
	case err != nil:
		err = errors.New("REVOKD_NO_ISSUER: malformed: want true or false")
	case len(set) > 1:
		err = fmt.Errorf("%s: conflict: set only one of them, in the shell or in .env", strings.Join(set, ", "))
	case keyLocationPattern.MatchString(c.Getenv("JWT_KEY")):
		err = errors.New(`JWT_KEY: malformed: want the key itself, not a file name, a URL or a command. ` +
			`In a shell, use JWT_KEY="$(cat FILE)", and for a URL JWT_ISSUER or JWT_JWKS_URL. ` +
			`If this really is the secret, give it in base64`)
	case s.Issuers != "" && !(filepath.IsAbs(s.Issuers) && exists(s.Issuers)):
		err = errors.New("REVOKD_ISSUERS: missing: want the absolute path of a file in the containers, " +
			"such as /secrets/issuers.json")
	case isLoopbackURL(cmp.Or(s.Issuer, s.JWKSURL)):
		err = fmt.Errorf("%s: not allowed: in a container, this address is the container itself. For a provider on "+
			"this machine, set only JWT_JWKS_URL: its jwks_uri, with host.docker.internal as the host", set[0])
	case c.Getenv("JWT_KEY") != "":
		key = c.RawEnv("JWT_KEY") // quotes and spaces may be part of a secret
	}
	return s, key, err
}

// isLoopbackURL reports whether the host of a URL means the local machine.
func isLoopbackURL(rawURL string) bool {
	u, err := url.Parse(strings.ToLower(rawURL))
	if err != nil {
		return false
	}
	ip := net.ParseIP(u.Hostname())
	return ip.IsLoopback() || ip.IsUnspecified() || strings.HasSuffix("."+u.Hostname(), ".localhost")
}

// legacyIssuers returns the issuers file of a cluster that ran with certificates, where each node had its own copy.
func (v volume) legacyIssuers() (string, error) {
	path := v.path(legacyNodesDir, "n1", issuersFile)
	first, err := os.ReadFile(path)
	for _, node := range []string{"n2", "n3"} {
		other, _ := os.ReadFile(v.path(legacyNodesDir, node, issuersFile)) // if unreadable, it counts as different
		if err == nil && !bytes.Equal(first, other) {
			err = fmt.Errorf("%s: conflict: it differs from the file of %s", path, node)
		}
	}
	if err != nil {
		return "", fmt.Errorf("the issuers of the existing cluster: %w. "+
			"Name the right file with REVOKD_ISSUERS, or set JWT_KEY, JWT_ISSUER or JWT_JWKS_URL", err)
	}
	return path, nil
}
