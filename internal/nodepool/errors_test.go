package nodepool

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/shared/pki"
)

// The log says which side has rejected what. Only a refused credential gets the advice to find another.
func TestAdviceFitsTheRefusal(t *testing.T) {
	t.Parallel()
	cause := errors.New("no")
	for _, c := range []struct {
		err  error
		want string
	}{
		{pki.ErrUntrusted, "does not trust the node's certificate"},
		{&tls.CertificateVerificationError{Err: cause}, "does not trust the node's certificate"},
		{&net.OpError{Op: "remote error", Err: cause}, "may need a new certificate"},
		{connect.NewWireError(connect.CodeUnauthenticated, cause), "needs a credential"},
		{connect.NewWireError(connect.CodePermissionDenied, cause), "needs a credential"},
	} {
		p, log := newPool(t, "a:1"), new(strings.Builder)
		p.cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
		for range 2 {
			_ = p.Explain(t.Context(), "a:1", c.err) // only the log matters
		}
		if strings.Count(log.String(), c.want) != 1 {
			t.Errorf("Explain(%v) logged %q, want %q once", c.err, log, c.want)
		}
	}
}
