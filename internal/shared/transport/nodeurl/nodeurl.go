// Package nodeurl reads and writes the one setting that connects a program to a node or a cluster: the value of
// REVOKD_URL. "revokd url --help" has the format.
//
// The URL is a secret. No error quotes a part of it, and a printed [URL] shows only the addresses.
package nodeurl

import (
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/revokd/revokd/internal/shared/textfile"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
)

// The variables of the environment.
const (
	Variable     = "REVOKD_URL"
	FileVariable = "REVOKD_URL_FILE"
)

// Limits of a URL.
const (
	MaxBytes = 32 << 10
	MaxAddrs = 64
)

// DefaultPort is the port of the API, for nodes and callers alike.
const DefaultPort = "7950"

// URL holds the addresses of the nodes, their CA certificates, and the caller's credential.
type URL struct {
	TLS         bool
	Addrs       []string // host:port
	Name        string   // the credential's name; informational only
	Token       string   // may be empty
	Authorities []byte   // CA certificates in PEM; nil: the URL has none
	File        string   // the file that the URL was read from, if any
}

// FromEnv returns the URL in the environment, or nil if there is none. Errors name the variable.
func FromEnv(getenv func(string) string) (u *URL, err error) {
	text, path := textfile.Value(getenv(Variable)), textfile.Value(getenv(FileVariable))
	source := Variable
	switch {
	case text != "" && path != "":
		return nil, fmt.Errorf("%s, %s: conflict: set only one of them", Variable, FileVariable)
	case text != "":
		u, err = Parse(text)
	case strings.Contains(path, "://"):
		source = FileVariable
		err = errors.New("malformed: want the name of a file; the URL itself belongs in " + Variable)
	case path != "":
		path, err = textfile.Path("", path)
		if err == nil {
			u, err = ReadFile(path)
		}
		source = FileVariable
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", source, err)
	}
	return u, nil
}

// IsSet reports whether the environment of the process has one of the variables.
func IsSet() bool {
	return textfile.Value(os.Getenv(Variable)) != "" || textfile.Value(os.Getenv(FileVariable)) != ""
}

// ReadFile reads a file that contains only a URL.
func ReadFile(path string) (*URL, error) {
	b, err := textfile.ReadSecret(path, MaxBytes)
	if err != nil {
		return nil, err
	}
	u, err := Parse(string(b))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	u.File = path
	return u, nil
}

// Parse parses a URL. It ignores surrounding quotes and white space.
func Parse(text string) (*URL, error) {
	if len(text) > MaxBytes {
		return nil, fmt.Errorf("too large: at most %d bytes", MaxBytes)
	}
	text = textfile.Value(text)
	if strings.ContainsAny(text, " \t\r\n") {
		return nil, errors.New("malformed: want one line without blanks; it may have been wrapped when it was copied")
	}

	scheme, rest, _ := strings.Cut(text, "://")
	u := &URL{TLS: strings.EqualFold(scheme, "https")}
	if !u.TLS && !strings.EqualFold(scheme, "http") {
		return nil, errors.New("malformed: must begin with http:// or https://, as in http://127.0.0.1:7950")
	}

	rest, query, hasQuery := strings.Cut(rest, "?")
	if user, hosts, ok := strings.Cut(rest, "@"); ok {
		if err := u.parseUserInfo(user); err != nil {
			return nil, err
		}
		rest = hosts
	}
	if err := u.SetAddrs(strings.Split(strings.TrimSuffix(rest, "/"), ",")); err != nil {
		return nil, err
	}
	if hasQuery {
		if err := u.parseQuery(query); err != nil {
			return nil, err
		}
	}
	return u, nil
}

// parseUserInfo parses the part before the @, which is NAME:TOKEN or only TOKEN.
func (u *URL) parseUserInfo(text string) (err error) {
	name, token, named := strings.Cut(text, ":")
	if !named {
		name, token = "", name
	}
	u.Token, err = url.PathUnescape(token)
	if err != nil || !bearer.Valid(u.Token) {
		return fmt.Errorf("the token before the @: %w", bearer.ErrMalformed)
	}
	u.Name = name
	return nil
}

var hostName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9._-]{0,252}$`)

// SetAddrs sets the addresses. Each is host:port, or a host, which gets the default port.
func (u *URL) SetAddrs(list []string) error {
	if len(list) == 0 || len(list) > MaxAddrs {
		return fmt.Errorf("out of range: 1 to %d addresses", MaxAddrs)
	}

	u.Addrs = nil
	for i, addr := range list {
		host, port, err := net.SplitHostPort(addr)
		if err != nil {
			host, port, err = net.SplitHostPort(addr + ":" + DefaultPort)
		}
		ip, notIP := netip.ParseAddr(host)
		n, noPort := strconv.ParseUint(port, 10, 16)
		// In a URL that was truncated before its @, the token looks like a host name. It must not be sent to DNS.
		named := hostName.MatchString(host) && !strings.HasPrefix(host, bearer.Prefix)
		if err != nil || noPort != nil || n == 0 || (notIP != nil || ip.Zone() != "") && !named {
			return fmt.Errorf("address %d: malformed: want host:port or [IPv6]:port, without a scheme or a path", i+1)
		}

		addr = net.JoinHostPort(host, strconv.FormatUint(n, 10))
		if !slices.Contains(u.Addrs, addr) {
			u.Addrs = append(u.Addrs, addr)
		}
	}
	return nil
}

// parseQuery parses the ca parameter. It refuses unknown parameters, because a later release may add one that is unsafe
// to ignore.
func (u *URL) parseQuery(query string) error {
	list, ok := strings.CutPrefix(query, "ca=")
	switch {
	case !ok || strings.Contains(list, "&"):
		return errors.New("malformed: the only parameter is ca")
	case !u.TLS:
		return errors.New("conflict: http has no TLS, so it takes no ca")
	}

	for text := range strings.SplitSeq(list, ",") {
		der, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(text, "="))
		if err != nil || !isCACert(der) {
			return errors.New("ca: malformed: want a CA certificate in base64url; is the URL truncated?")
		}
		u.Authorities = append(u.Authorities, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return nil
}

func isCACert(der []byte) bool {
	c, err := x509.ParseCertificate(der)
	return err == nil && c.BasicConstraintsValid && c.IsCA
}

// Scheme returns http or https.
func (u URL) Scheme() string {
	if u.TLS {
		return "https"
	}
	return "http"
}

// String returns the URL without its credential and its CA certificates.
func (u URL) String() string { return u.Scheme() + "://" + strings.Join(u.Addrs, ",") }

// GoString keeps the token out of %#v.
func (u URL) GoString() string { return u.String() }

// Secret returns the complete URL, including the token. PEM blocks in Authorities that are not certificates are left
// out.
func (u URL) Secret() string {
	text := u.Scheme() + "://"
	if u.Token != "" {
		text += u.Name + ":" + url.QueryEscape(u.Token) + "@"
	}
	text += strings.Join(u.Addrs, ",")

	before := "?ca="
	for block, rest := pem.Decode(u.Authorities); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			text += before + base64.RawURLEncoding.EncodeToString(block.Bytes)
			before = ","
		}
	}
	return text
}
