package token

import (
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/shared/transport/bearer"
)

// privateSuffixes are domain suffixes that the public DNS does not resolve. Kubernetes uses .svc and .local.
var privateSuffixes = []string{".internal", ".local", ".localhost", ".home.arpa", ".svc"}

// isPrivateHost reports whether host is a private IP address, a name with one of the privateSuffixes, or a name without
// a dot, such as that of a Docker Compose service.
func isPrivateHost(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.IsPrivate()
	}
	host = strings.ToLower(host)
	if host != "" && !strings.Contains(host, ".") {
		return host[0] >= 'a' && host[0] <= 'z' // require a letter: some resolvers read a number as an IP address
	}
	return slices.ContainsFunc(privateSuffixes, func(s string) bool { return strings.HasSuffix(host, s) })
}

// isPlaintextURL reports whether requests to a URL leave the host without TLS.
func isPlaintextURL(raw string) bool {
	u, err := url.Parse(raw)
	return err == nil && u.Scheme == "http" && !bearer.Loopback(u.Hostname())
}

// validateURL accepts https, and http on loopback or in a private network. Anybody who can change a key set in transit
// can forge tokens.
func validateURL(field, raw string) error {
	u, err := url.Parse(raw)
	if err != nil || u.Host == "" || strings.Contains(u.Host, ",") || u.User != nil || u.Fragment != "" {
		return newFieldError(field, "malformed",
			"an absolute URL such as https://id.example, without user and fragment")
	}
	if u.Scheme != "https" && (u.Scheme != "http" || !bearer.Loopback(u.Hostname()) && !isPrivateHost(u.Hostname())) {
		return newFieldError(field, "not_allowed",
			"https, or http on loopback or in a private network: a private address, "+
				"a name without a dot, or one that ends in "+strings.Join(privateSuffixes, ", "))
	}
	return nil
}

// redactURL makes a URL safe for an error message. It removes the user, query and fragment, which may hold secrets, and
// cuts the rest to 300 characters.
func redactURL(raw string) string {
	u, err := url.Parse(raw)
	if err != nil {
		return "a malformed URL"
	}
	return fmt.Sprintf("%.300s", &url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path, RawPath: u.RawPath})
}
