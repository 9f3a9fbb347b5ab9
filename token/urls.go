package token

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// privateSuffixes end names that the public DNS does not have. Kubernetes uses .svc and .local.
var privateSuffixes = []string{".internal", ".local", ".localhost", ".home.arpa", ".svc"}

func loopback(host string) bool {
	ip, _ := netip.ParseAddr(host) // a name is no address on loopback
	return host == "localhost" || ip.IsLoopback()
}

// private reports whether a host is in a private network, as the services of a compose file are.
func private(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.IsPrivate()
	}
	host = strings.ToLower(host)
	if host != "" && !strings.Contains(host, ".") {
		return host[0] >= 'a' && host[0] <= 'z' // some resolvers take a number for an address
	}
	return slices.ContainsFunc(privateSuffixes, func(s string) bool { return strings.HasSuffix(host, s) })
}

// exposed reports whether the requests for a URL cross a network without TLS.
func exposed(raw string) bool {
	u, err := url.Parse(raw)
	return err == nil && u.Scheme == "http" && !loopback(u.Hostname())
}

// safeURL accepts https, and http on loopback or in a private network. Anybody who can change a key set on its way
// can forge tokens.
func safeURL(field, raw string) error {
	u, err := url.Parse(raw)
	if err != nil || u.Host == "" || strings.Contains(u.Host, ",") || u.User != nil || u.Fragment != "" {
		return invalid(field, "malformed", "an absolute URL such as https://id.example, without user and fragment")
	}
	if u.Scheme != "https" && (u.Scheme != "http" || !loopback(u.Hostname()) && !private(u.Hostname())) {
		return invalid(field, "not_allowed", "https, or http on loopback or in a private network: a private address, "+
			"a name without a dot, or one that ends in "+strings.Join(privateSuffixes, ", "))
	}
	return nil
}
