package redisimport

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/gomodule/redigo/redis"

	"github.com/revokd/revokd/internal/shared/textfile"
)

// address holds the connection parameters of a Redis server.
type address struct {
	network, host  string // if network is "unix", host is the socket's path
	port           string
	user, password string
	database       int
	tls            *tls.Config // nil without TLS
}

// ErrAddress means that the Redis address is malformed.
var ErrAddress = errors.New("malformed")

// parseAddress parses a Redis URL in the forms that common client libraries accept. Errors never quote it, because it
// may contain a password.
func parseAddress(text string) (*address, error) {
	if !strings.Contains(text, "://") {
		text = "redis://" + text
	}
	u, err := url.Parse(text)
	// An unescaped / in the password puts the @ into the path.
	if err != nil || u.Fragment != "" || u.Host != "" && strings.Contains(u.Path, "@") {
		return nil, fmt.Errorf("%w: want redis://[user:password@]host[:port][/database]; in a password, write / as %%2F, ? as %%3F, # as %%23 and %% as %%25", ErrAddress)
	}

	a := &address{network: "tcp", host: u.Hostname(), port: u.Port()}
	a.password, _ = u.User.Password()
	a.user = u.User.Username()
	if a.password == "" { // redis://secret@host has a password, not a user
		a.user, a.password = "", a.user
	}

	query := u.Query()
	secure := false
	database := strings.Trim(u.Path, "/")
	switch strings.ToLower(u.Scheme) {
	case "redis", "valkey":
	case "rediss", "valkeys":
		secure = true
	case "unix", "redis+unix", "redis+socket":
		a.network = "unix"
		a.host = u.Host + u.Path
		a.port = ""
		database = ""
	default:
		return nil, fmt.Errorf("%w: want an address that begins with redis://, rediss:// or unix://", ErrAddress)
	}

	// Query parameters override the path and the user info.
	for _, name := range [...]string{"db", "virtual_host"} {
		if v := query.Get(name); v != "" {
			database = v
		}
	}
	if v := query.Get("password"); v != "" {
		a.password = v
	}
	if database != "" {
		a.database, err = strconv.Atoi(database)
		if err != nil || a.database < 0 {
			return nil, fmt.Errorf("%w: a database of Redis is a number, as in redis://127.0.0.1:6379/1", ErrAddress)
		}
	}

	if a.network == "tcp" && a.host == "" {
		a.host = "127.0.0.1"
	}
	if a.network == "tcp" && a.port == "" {
		a.port = "6379"
	}
	if secure {
		a.tls, err = tlsConfig(query)
	}
	return a, err
}

// tlsConfig builds a TLS configuration from the ssl_ query parameters of redis-py.
func tlsConfig(query url.Values) (*tls.Config, error) {
	cfg := &tls.Config{}
	switch strings.ToLower(query.Get("ssl_cert_reqs")) {
	case "none", "cert_none":
		cfg.InsecureSkipVerify = true // requested by the user; hosted Redis with self-signed certificates needs it
	}

	if path := query.Get("ssl_ca_certs"); path != "" {
		pem, err := textfile.ReadBytes(path, maxPEMFileBytes)
		if err != nil {
			return nil, fmt.Errorf("ssl_ca_certs: %w", err)
		}
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("ssl_ca_certs: %w: the file has no certificate", ErrAddress)
		}
	}

	if path := query.Get("ssl_certfile"); path != "" {
		key := query.Get("ssl_keyfile")
		if key == "" {
			key = path
		}
		cert, err := loadKeyPair(path, key)
		if err != nil {
			return nil, fmt.Errorf("ssl_certfile, ssl_keyfile: %w", err)
		}
		cfg.Certificates = []tls.Certificate{cert}
	}
	return cfg, nil
}

// maxPEMFileBytes is the size limit of a CA, certificate or key file.
const maxPEMFileBytes = 1 << 20

// loadKeyPair is like [tls.LoadX509KeyPair], but limits the size of the files.
func loadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, certErr := textfile.ReadBytes(certFile, maxPEMFileBytes)
	key, keyErr := textfile.ReadBytes(keyFile, maxPEMFileBytes)
	if err := cmp.Or(certErr, textfile.HideName(keyErr)); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// String returns the address to dial: host:port or a socket path.
func (a *address) String() string {
	if a.network == "unix" {
		return a.host
	}
	return net.JoinHostPort(a.host, a.port)
}

func (a *address) dialOptions() []redis.DialOption {
	return []redis.DialOption{
		redis.DialConnectTimeout(replyTimeout), redis.DialReadTimeout(replyTimeout), redis.DialWriteTimeout(replyTimeout),
		redis.DialUsername(a.user), redis.DialPassword(a.password), redis.DialDatabase(a.database), redis.DialUseTLS(a.tls != nil), redis.DialTLSConfig(a.tls),
	}
}
