package pki

import (
	"crypto/tls"
	"errors"
	"testing"

	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

// An open connection fails a repeated verification, on either side, exactly if its CA has been removed.
func TestOpenConnectionFailsOnceItsCAIsRemoved(t *testing.T) {
	old, next := newDerivedCA(t), newDerivedCA(t)
	for name, c := range map[string]struct {
		left []*Authority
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
			l := connect(t, server, client)
			if err := errors.Join(l.serverErr, l.clientErr, s.SetDerived(c.left)); err != nil {
				t.Fatal(err)
			}

			// The server chose its configuration before the change, as in a handshake that was in progress.
			anyServer := &tls.Config{InsecureSkipVerify: true, Certificates: server.Certificates}
			if err := connect(t, server, anyServer).serverErr; !errors.Is(err, c.want) {
				t.Errorf("a handshake that began before the change = %v, want %v", err, c.want)
			}

			for _, when := range []string{"at once", "after the expiry"} {
				if err := server.VerifyConnection(l.atServer); !errors.Is(err, c.want) {
					t.Errorf("the server's VerifyConnection %s = %v, want %v", when, err, c.want)
				}
				if err := client.VerifyConnection(l.atClient); !errors.Is(err, c.want) {
					t.Errorf("the client's VerifyConnection %s = %v, want %v", when, err, c.want)
				}
				now.Advance(100 * day)
			}
		})
	}
}
