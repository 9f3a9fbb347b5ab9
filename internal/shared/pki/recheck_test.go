package pki

import (
	"crypto/tls"
	"errors"
	"testing"

	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

// When an open connection is verified again, both sides refuse it if the CA that issued its certificates (old) is no
// longer trusted. Neither other changes of the CAs nor the expiry of the certificates matter.
func TestOpenConnectionFailsOnceItsCAIsRemoved(t *testing.T) {
	old, next := newDerivedCA(t), newDerivedCA(t)
	for name, c := range map[string]struct {
		left []*Authority // the trusted CAs after the change
		want error
	}{
		"unchanged":        {[]*Authority{old, next}, nil},
		"other CA first":   {[]*Authority{next, old}, nil},
		"other CA removed": {[]*Authority{old}, nil},
		"removed":          {[]*Authority{next}, ErrUntrusted},
	} {
		t.Run(name, func(t *testing.T) {
			now := clocktest.New(noon)
			s := selfIssued(t, Config{}, now, old, next)
			server, err := s.ServerConfig().GetConfigForClient(new(tls.ClientHelloInfo))
			if err != nil {
				t.Fatal(err)
			}
			client := s.ClientConfig("n1")

			// Connect, and then change the trusted CAs.
			l := connect(t, server, client)
			if err := errors.Join(l.serverErr, l.clientErr, s.SetDerived(c.left)); err != nil {
				t.Fatal(err)
			}

			// The server chose its configuration before the change, as in a handshake that was in progress.
			anyServer := &tls.Config{InsecureSkipVerify: true, Certificates: server.Certificates}
			if err := connect(t, server, anyServer).serverErr; !errors.Is(err, c.want) {
				t.Errorf("a handshake that began before the change = %v, want %v", err, c.want)
			}

			// Verify the first connection again on both sides, before and after its certificates have expired.
			for _, when := range []string{"at once", "after the expiry"} {
				if err := server.VerifyConnection(l.atServer); !errors.Is(err, c.want) {
					t.Errorf("the server's VerifyConnection %s = %v, want %v", when, err, c.want)
				}
				if err := client.VerifyConnection(l.atClient); !errors.Is(err, c.want) {
					t.Errorf("the client's VerifyConnection %s = %v, want %v", when, err, c.want)
				}
				now.Advance(100 * day) // the certificates last 90 days
			}
		})
	}
}
