package embedded

import (
	"cmp"
	"errors"
	"regexp"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/shared/platform"
)

// ErrStopped means that the node has ended without a failure: it was closed, or an operator has removed it from the
// cluster. Only a new [Start] helps.
var ErrStopped = errors.New("embedded: the node has stopped")

// classifyStartError classifies the failure of a node that did not start. It matches client.ErrUnavailable if a retry
// may help, and client.ErrConfig otherwise.
func classifyStartError(err error) error {
	// The previous instance may still hold the port or the data directory.
	if errors.Is(err, platform.ErrAddrInUse) || errors.Is(err, journal.ErrLocked) {
		return clientapi.Mark(err, client.ErrUnavailable)
	}
	return clientapi.Mark(err, client.ErrConfig)
}

// rewordedError wraps an error of the node. In its message, flags of "revokd agent" are replaced by the corresponding
// fields of [Config], such as DataDir for --data-dir.
type rewordedError struct{ error }

func withFieldNames(err error) error { return rewordedError{err} }

func (e rewordedError) Unwrap() error { return e.error }

func (e rewordedError) Error() string {
	return flagOrCommand.ReplaceAllStringFunc(e.error.Error(), func(s string) string {
		return cmp.Or(fieldByFlag[s], s)
	})
}

// flagOrCommand matches a flag, or a whole command in backquotes. Matching the command keeps the flags inside it from
// being replaced.
var flagOrCommand = regexp.MustCompile("`[^`]*`|" + `\B--[a-z][a-z-]*`)

// fieldByFlag maps each flag of "revokd agent" to the field of [Config] that has the same effect.
var fieldByFlag = map[string]string{
	"--api-addr":            "APIAddr",
	"--api-advertise":       "APIAddr",
	"--cluster-secret-file": "ClusterSecretFile",
	"--data-dir":            "DataDir",
	"--first-voters":        "FirstVoters",
	"--gossip-addr":         "GossipAddr",
	"--gossip-advertise":    "GossipAddr",
	"--issuer":              "Issuer",
	"--join":                "Join",
	"--jwks-url":            "JWKSURL",
	"--jwt-secret-file":     "JWTSecretFile, JWTSecret or JWTPublicKey",
	"--max-memory":          "MaxBytes",
	"--no-issuer":           "NoIssuer",
	"--node-name":           "Name",
	"--session-claim":       "SessionClaim",
	"--token-lifetime":      "TokenLifetime",
	"--user-claim":          "UserClaim",
}
