package server

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"

	"github.com/revokd/revokd/internal/access"
)

// TLS alerts with which clients reject a certificate.
const (
	// alertCertificateUnknown comes from Java, but also from Chromium on each visit to the console, even after the user
	// has accepted the certificate.
	alertCertificateUnknown tls.AlertError = 46
	// alertBadRecordMAC is our own answer to OpenSSL, which sends its alert before it has begun to encrypt.
	alertBadRecordMAC tls.AlertError = 20
)

// countFailedHandshake is the ConnState hook of the http.Server. If a connection was closed because either side
// rejected the other's certificate, it reports the client to the guard as locked out. Otherwise nobody would notice an
// application that still trusts the CA of an old cluster secret, because it never gets to send a request.
func (s *Server) countFailedHandshake(c net.Conn, state http.ConnState) {
	secure, ok := c.(*tls.Conn)
	if !ok || state != http.StateClosed || !failedOnCertificate(secure) {
		return
	}

	if host := access.HostOf(c.RemoteAddr().String()); errors.Is(secure.Handshake(), io.EOF) {
		s.Guard.HungUp(host)
	} else {
		s.Guard.LockedOut(host)
	}
}

// failedOnCertificate reports whether the handshake of c shows an application that cannot connect because of a
// certificate. Browsers, port probes and clients that have timed out do not count.
func failedOnCertificate(c *tls.Conn) bool {
	err := c.Handshake() // the handshake is over, so this only returns its result
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return true
	}

	// Every browser negotiates a protocol (ALPN), and the libraries negotiate none.
	noBrowser := c.ConnectionState().NegotiatedProtocol == ""
	awaitedCertificate := c.NetConn().(*conn).awaitedCertificate
	switch alert, _ := errors.AsType[*net.OpError](err); {
	case alert == nil:
		// Node.js and Python's asyncio hang up without an alert.
		return errors.Is(err, io.EOF) && noBrowser && awaitedCertificate
	case alert.Op == "remote error":
		return noBrowser || alert.Err.Error() != alertCertificateUnknown.Error()
	default:
		return alert.Op == "local error" && alert.Err.Error() == alertBadRecordMAC.Error() && awaitedCertificate
	}
}
