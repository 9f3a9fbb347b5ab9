package pki

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/textfile"
)

// Default lifetimes.
const (
	AuthorityLifetime   = 10 * 365 * 24 * time.Hour
	CertificateLifetime = 365 * 24 * time.Hour
)

// backdateBy is how far NotBefore is set in the past, for machines with slow clocks.
const backdateBy = time.Hour

// Names of the CA's files.
const (
	AuthorityCert = "ca.crt"
	AuthorityKey  = "ca.key"
)

const (
	pemCert = "CERTIFICATE"
	pemKey  = "PRIVATE KEY"
)

// maxFileBytes is the largest size of a PEM file. A CA bundle has a few kilobytes.
const maxFileBytes = 1 << 20

// Authority is the CA of one cluster.
type Authority struct {
	cluster string
	cert    *x509.Certificate
	pem     []byte
	key     *ecdsa.PrivateKey
}

// Cluster returns the name of the cluster.
func (a *Authority) Cluster() string { return a.cluster }

// NotAfter returns the expiry of the CA certificate. No certificate that the CA issues outlives it.
func (a *Authority) NotAfter() time.Time { return a.cert.NotAfter.UTC() }

// Create makes the CA of a cluster in a directory, which it creates if necessary. A lifetime of 0 means
// [AuthorityLifetime]. If there is a CA already, the error matches [os.ErrExist], unless force is set. Replacing a CA
// makes all its certificates useless. If an interrupted call has left a key without a certificate, Create uses that
// key.
func Create(dir, cluster string, lifetime time.Duration, force bool, now time.Time) (*Authority, error) {
	if err := (Identity{cluster, RoleNode, "n"}).validate(); err != nil {
		return nil, err
	}
	if lifetime == 0 {
		lifetime = AuthorityLifetime
	}
	if lifetime < 0 {
		return nil, fmt.Errorf("lifetime: %w: more than 0", ErrInvalid)
	}

	a := &Authority{cluster: cluster}
	certFile, keyFile := filepath.Join(dir, AuthorityCert), filepath.Join(dir, AuthorityKey)
	err := writeKeyPair(certFile, keyFile, force, func(key *ecdsa.PrivateKey) ([]byte, error) {
		serial, err := serialNumber()
		if err != nil {
			return nil, err
		}
		t := &x509.Certificate{
			SerialNumber: serial, Subject: pkix.Name{Organization: []string{cluster}, CommonName: "revokd CA"},
			NotBefore: now.Add(-backdateBy), NotAfter: now.Add(lifetime),
			IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
		}
		a.key = key
		a.cert, a.pem, err = sign(t, t, key.Public(), key)
		return a.pem, err
	})
	if err != nil {
		return nil, err
	}
	return a, nil
}

// Open reads the CA in a directory.
func Open(dir string) (*Authority, error) {
	certFile := filepath.Join(dir, AuthorityCert)
	b, err := readFile(certFile)
	if err != nil {
		return nil, err
	}
	certs, err := parseCerts(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", certFile, err)
	}

	keyFile := filepath.Join(dir, AuthorityKey)
	key, err := readKey(keyFile)
	if err != nil {
		return nil, err
	}

	a := &Authority{cert: certs[0], pem: b, key: key}
	if len(a.cert.Subject.Organization) == 1 {
		a.cluster = a.cert.Subject.Organization[0]
	}
	switch {
	case !a.cert.IsCA || !validCluster.MatchString(a.cluster):
		return nil, fmt.Errorf("%s: %w: the certificate is not from revokd ca init", certFile, ErrFile)
	case !key.PublicKey.Equal(a.cert.PublicKey):
		return nil, fmt.Errorf("%s: %w: it does not belong to %s", keyFile, ErrFile, AuthorityCert)
	}
	return a, nil
}

// Request describes a certificate to issue.
type Request struct {
	Role Role
	Name string
	// Hosts lists the DNS names and IP addresses that ordinary TLS clients verify. Only nodes may have hosts, and they
	// always get the loopback ones too.
	Hosts []string
	// Lifetime is how long the certificate is valid. If it is 0, CertificateLifetime applies.
	Lifetime time.Duration
}

// Issued has the paths and the identity of a new certificate.
type Issued struct {
	Identity        Identity
	NotAfter        time.Time
	Cert, Key, Root string // paths
}

// Issue makes NAME.crt and NAME.key in dir, which it creates if necessary, and copies the CA certificate there. If the
// files exist, the error matches [os.ErrExist], unless force is set; force replaces the key first and then the
// certificate. Without force, an existing key that has no certificate is reused.
func (a *Authority) Issue(dir string, r Request, force bool, now time.Time) (Issued, error) {
	if strings.EqualFold(r.Name, "ca") {
		return Issued{}, fmt.Errorf("name: %w: ca.crt and ca.key are the files of the CA", ErrInvalid)
	}
	t, err := a.template(r, now)
	if err != nil {
		return Issued{}, err
	}

	out := Issued{
		Identity: Identity{a.cluster, r.Role, r.Name}, NotAfter: t.NotAfter.UTC().Truncate(time.Second),
		Cert: filepath.Join(dir, r.Name+".crt"), Key: filepath.Join(dir, r.Name+".key"),
		Root: filepath.Join(dir, AuthorityCert),
	}
	if err := atomicfile.MkdirAll(dir); err != nil {
		return Issued{}, err
	}

	// Write the CA certificate first. That fails if dir belongs to another CA, and then no other file has been written
	// yet.
	if err := a.writeCACert(out.Root, force); err != nil {
		return Issued{}, err
	}
	err = writeKeyPair(out.Cert, out.Key, force, func(key *ecdsa.PrivateKey) ([]byte, error) {
		_, b, err := sign(t, a.cert, key.Public(), a.key)
		return b, err
	})
	if err != nil {
		return Issued{}, err
	}
	return out, nil
}

// Renewed is a renewed certificate.
type Renewed struct {
	Identity Identity
	NotAfter time.Time
	Cert     string // path
}

// renewGlobs lists the globs where Renew looks for certificates: in the directory itself, and in the subdirectories
// that the command "revokd setup" creates.
var renewGlobs = []string{"*.crt", "*/*.crt", "*/*/*.crt"}

// Renew renews the certificates of all nodes and clients of the cluster in a directory. Each keeps its name, role,
// hosts and key, so only the certificate has to be copied to its owner. Certificates from another CA are renewed if the
// ca.crt in their directory contains this CA. A lifetime of 0 keeps each certificate's former lifetime. No certificate
// outlives the CA. If one cannot be renewed, none changes.
func (a *Authority) Renew(dir string, lifetime time.Duration, now time.Time) ([]Renewed, error) {
	if !now.Before(a.cert.NotAfter) {
		return nil, fmt.Errorf("CA: %w: it expired %s", ErrInvalid, a.cert.NotAfter.UTC().Format(time.RFC3339))
	}

	// Sign all certificates before writing any, so that a bad one leaves all files unchanged.
	var list []Renewed
	var contents [][]byte
	for _, pattern := range renewGlobs {
		names, err := fs.Glob(os.DirFS(dir), pattern)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			r := Renewed{Cert: filepath.Join(dir, filepath.FromSlash(name))}
			content, err := a.renew(&r, lifetime, now)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", r.Cert, err)
			}
			if content != nil {
				list = append(list, r)
				contents = append(contents, content)
			}
		}
	}

	for i, r := range list {
		if err := atomicfile.Rewrite(r.Cert, contents[i]); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// renew signs a replacement for the certificate in the file r.Cert, returns it in PEM, and fills in the rest of r. It
// returns nil without an error if the file has no certificate that this CA is responsible for.
func (a *Authority) renew(r *Renewed, lifetime time.Duration, now time.Time) ([]byte, error) {
	b, err := readFile(r.Cert)
	if err != nil {
		return nil, err
	}
	certs, err := parseCerts(b)
	if err != nil {
		return nil, nil
	}

	old := certs[0]
	r.Identity, err = identityOf(old)
	if err != nil || r.Identity.Cluster != a.cluster {
		return nil, nil
	}
	if old.CheckSignatureFrom(a.cert) != nil {
		// Another CA signed the certificate. Renew it only if its owner already trusts this CA.
		trustedCAs, err := readFile(filepath.Join(filepath.Dir(r.Cert), AuthorityCert))
		if err != nil || !bytes.Contains(trustedCAs, bytes.TrimSpace(a.pem)) {
			return nil, nil
		}
	}

	if lifetime == 0 {
		lifetime = old.NotAfter.Sub(old.NotBefore) - backdateBy
	}
	t, err := a.template(Request{
		Role: r.Identity.Role, Name: r.Identity.Name, Lifetime: min(lifetime, a.cert.NotAfter.Sub(now)),
	}, now)
	if err != nil {
		return nil, err
	}
	t.DNSNames, t.IPAddresses = old.DNSNames, old.IPAddresses
	r.NotAfter = t.NotAfter.UTC().Truncate(time.Second)
	_, b, err = sign(t, a.cert, old.PublicKey, a.key)
	return b, err
}

// writeCACert writes the CA certificate to path, unless the file already contains it. A file with other content is
// replaced only if force is set.
func (a *Authority) writeCACert(path string, force bool) error {
	b, err := readFile(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return atomicfile.Create(path, a.pem)
	case err != nil:
		return err
	case bytes.Contains(b, bytes.TrimSpace(a.pem)):
		return nil
	case !force:
		return fmt.Errorf("%s has another CA: %w", path, os.ErrExist)
	}
	return atomicfile.Rewrite(path, a.pem)
}

var validHost = regexp.MustCompile(`^(\*\.)?([A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?\.)*[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?$`)

// ValidHost reports whether a name or an address can be one of [Request.Hosts].
func ValidHost(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Zone() == "" && !ip.IsUnspecified()
	}
	return len(host) <= 253 && validHost.MatchString(host)
}

// template validates r, and returns the unsigned certificate for it.
func (a *Authority) template(r Request, now time.Time) (*x509.Certificate, error) {
	id := Identity{a.cluster, r.Role, r.Name}
	if err := id.validate(); err != nil {
		return nil, err
	}
	if r.Lifetime == 0 {
		r.Lifetime = CertificateLifetime
	}
	ends := now.Add(r.Lifetime)
	switch {
	case r.Lifetime < 0:
		return nil, fmt.Errorf("lifetime: %w: more than 0", ErrInvalid)
	case ends.After(a.cert.NotAfter):
		return nil, fmt.Errorf("lifetime: %w: must not exceed that of the CA, which expires %s",
			ErrInvalid, a.cert.NotAfter.UTC().Format(time.RFC3339))
	}

	serial, err := serialNumber()
	if err != nil {
		return nil, err
	}
	uri, err := url.Parse(id.String())
	if err != nil {
		return nil, fmt.Errorf("identity: %w", err)
	}
	t := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{Organization: []string{a.cluster}, CommonName: r.Name},
		NotBefore: now.Add(-backdateBy), NotAfter: ends, URIs: []*url.URL{uri},
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if r.Role != RoleNode {
		if len(r.Hosts) > 0 {
			return nil, fmt.Errorf("hosts: %w: only for nodes", ErrInvalid)
		}
		return t, nil
	}

	// A node is also a server, and ordinary TLS clients check its host names.
	t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	t.DNSNames = []string{"localhost"}
	t.IPAddresses = []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}
	for _, h := range r.Hosts {
		if ip, err := netip.ParseAddr(h); err == nil {
			if !ValidHost(h) {
				return nil, fmt.Errorf("hosts: %w: must be an address without a zone, and not that of all interfaces",
					ErrInvalid)
			}
			t.IPAddresses = append(t.IPAddresses, net.IP(ip.Unmap().AsSlice()))
			continue
		}
		if !ValidHost(h) {
			return nil, fmt.Errorf("hosts: %w: must be names or addresses without ports", ErrInvalid)
		}
		t.DNSNames = append(t.DNSNames, strings.ToLower(h))
	}
	return t, nil
}

// writeKeyPair writes a private key, and the certificate that certify returns for it. With force it replaces existing
// files, which then do not match for a moment. That is harmless: a [Source] that reloads them meanwhile keeps the
// former pair, and an interrupted call can be repeated.
func writeKeyPair(certFile, keyFile string, force bool, certify func(*ecdsa.PrivateKey) ([]byte, error)) error {
	if err := atomicfile.MkdirAll(filepath.Dir(certFile)); err != nil {
		return err
	}
	putKey, putCert := atomicfile.Create, atomicfile.Create
	if force {
		putKey, putCert = atomicfile.Write, atomicfile.Rewrite // the key may be replaced because it was readable
	} else if _, err := os.Lstat(certFile); err == nil {
		return fmt.Errorf("%s: %w", certFile, os.ErrExist)
	}

	key, err := readKey(keyFile)
	fresh := force || errors.Is(err, os.ErrNotExist)
	if fresh {
		key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	}
	if err != nil {
		return err
	}
	cert, err := certify(key)
	if err != nil {
		return err
	}

	// Write the key first. After a crash in between, the next call can reuse the key, whereas a certificate without its
	// key would be useless.
	if fresh {
		der, err := x509.MarshalPKCS8PrivateKey(key)
		if err != nil {
			return fmt.Errorf("encode the key: %w", err)
		}
		if err := putKey(keyFile, pem.EncodeToMemory(&pem.Block{Type: pemKey, Bytes: der})); err != nil {
			return err
		}
	}
	return putCert(certFile, cert)
}

// sign signs the template t for the public key, and returns the certificate both parsed and in PEM.
func sign(t, parent *x509.Certificate, key crypto.PublicKey, by *ecdsa.PrivateKey) (*x509.Certificate, []byte, error) {
	der, err := x509.CreateCertificate(rand.Reader, t, parent, key, by)
	if err != nil {
		return nil, nil, fmt.Errorf("sign: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, nil, fmt.Errorf("sign: %w", err)
	}
	return cert, pem.EncodeToMemory(&pem.Block{Type: pemCert, Bytes: der}), nil
}

func serialNumber() (*big.Int, error) {
	n, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 128))
	if err != nil {
		return nil, fmt.Errorf("serial number: %w", err)
	}
	return n.Add(n, big.NewInt(1)), nil // RFC 5280 requires a positive number
}

func readFile(path string) ([]byte, error) {
	b, err := textfile.Read(path, maxFileBytes)
	if errors.Is(err, textfile.ErrNotText) || errors.Is(err, textfile.ErrTooLarge) {
		err = fmt.Errorf("%w: %w", ErrFile, err)
	}
	return b, err
}

func readKey(path string) (*ecdsa.PrivateKey, error) {
	b, err := readFile(path)
	if err != nil {
		return nil, err
	}
	if block, _ := pem.Decode(b); block != nil && block.Type == pemKey {
		if parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes); err == nil {
			if key, ok := parsed.(*ecdsa.PrivateKey); ok && key.Curve == elliptic.P256() {
				return key, nil
			}
		}
	}
	return nil, fmt.Errorf("%s: %w: want a P-256 key as PKCS #8 in PEM", path, ErrFile)
}

// parseCerts parses the certificates in a PEM file. It fails if there is none, or if the file has any other PEM block,
// such as a private key.
func parseCerts(b []byte) ([]*x509.Certificate, error) {
	var certs []*x509.Certificate
	for {
		var block *pem.Block
		block, b = pem.Decode(b)
		if block == nil {
			break
		}
		if block.Type != pemCert {
			return nil, fmt.Errorf("%w: the file has a %s, want only certificates",
				ErrFile, strings.ToLower(block.Type))
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrFile, err)
		}
		certs = append(certs, c)
	}
	if len(certs) == 0 {
		return nil, fmt.Errorf("%w: want certificates in PEM", ErrFile)
	}
	return certs, nil
}
