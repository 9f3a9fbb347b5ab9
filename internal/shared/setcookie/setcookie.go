// Package setcookie has the Set-Cookie headers with which the gateway and the Go middleware delete a token's cookie.
//
// A browser deletes a cookie only if the header repeats its Domain and Path, and a request reveals neither. So
// [Removals] tries all with which the cookie can have reached the request's URL.
package setcookie

import (
	"fmt"
	"hash/fnv"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// These limits keep the headers within the 4 KiB that nginx reads of a response. A client could otherwise make a proxy
// take a refusal for an outage.
const (
	maxHeaders = 8   // in one response
	MaxName    = 128 // bytes of a cookie's name
	maxDomain  = 100
	maxPath    = 59 // too short to repeat a token
)

// Dead describes the cookies of one name whose tokens are refused.
type Dead struct {
	Name string
	// Count is how many of them must go, whatever their Domain. With 0, only one without a Domain is deleted.
	Count int
	// BesideActive says that another cookie of this name has an active token.
	BesideActive bool
}

// Removal returns the Set-Cookie value that deletes a cookie with Path=/ and no Domain.
func Removal(name string) string { return removal(name, "", "/") }

func removal(name, domain, path string) string {
	text := name + "=; Max-Age=0; Path=" + path
	if domain != "" {
		text += "; Domain=" + domain
	}
	if hasPrefix(name, "__host-") || hasPrefix(name, "__secure-") {
		text += "; Secure" // browsers ignore the header otherwise
	}
	return text
}

func hasPrefix(name, prefix string) bool { return strings.HasPrefix(strings.ToLower(name), prefix) }

// Request is a request that is refused.
type Request struct {
	Cookies   string // its Cookie header
	Host, URI string
	// AlwaysCount asks for the counter also if one round has all removals, so that they take turns at being the last.
	AlwaysCount bool
}

// Removals returns the Set-Cookie values that delete the dead cookies of r. dead must not be empty.
//
// Usually the first response deletes them all. For what is left to try, a cookie counts the rounds for a minute. It is
// tied to the dead cookies, so the count begins anew when one of them is gone.
func Removals(r Request, dead []Dead) []string {
	id := fnv.New32a()
	var alone, shared []Dead
	for _, d := range dead {
		values := Values(r.Cookies, d.Name)
		fmt.Fprint(id, d.Name, values)
		if d.Count > 0 && len(values) > d.Count {
			shared = append(shared, d)
		} else {
			alone = append(alone, d)
		}
	}

	domains, paths := domainsOf(r.Host), pathsOf(r.URI)
	rounds := roundsOf(alone, domains, paths)

	// A cookie that shares its name with a good one is sought in one domain at a time, so that the search ends before
	// it reaches the good one. That is probably the host's own if its token is active, and else a sibling site's.
	for _, d := range shared {
		order := slices.Clone(domains)
		if d.BesideActive {
			slices.Reverse(order)
		}
		for i := range order {
			rounds = append(rounds, roundsOf([]Dead{d}, order[i:i+1], paths)...)
		}
	}
	if len(rounds) == 1 && len(rounds[0]) == 1 {
		return rounds[0]
	}

	counter, count := fmt.Sprintf("revokd-%08x", id.Sum32()), 0
	for _, value := range Values(r.Cookies, counter) {
		n, _ := strconv.ParseUint(value, 10, 16) // anything else begins anew
		count = int(n)
	}
	list := rounds[count%len(rounds)]
	// curl 7.88 saves only the last removal of a response in its cookie file, so repeat each in turn.
	last := list[count/len(rounds)%len(list)]
	if len(rounds) > 1 || r.AlwaysCount {
		list = append(list, fmt.Sprintf("%s=%d; Max-Age=60; Path=/; HttpOnly", counter, count+1))
	}
	return append(list, last)
}

// roundsOf returns the removals of the cookies in all these domains and paths, in rounds with room for two more.
func roundsOf(dead []Dead, domains, paths []string) [][]string {
	var list []string
	for _, path := range paths {
		for _, d := range dead {
			for _, domain := range domains {
				if domain != "" && d.Count == 0 || hasPrefix(d.Name, "__host-") && domain+path != "/" {
					continue
				}
				list = append(list, removal(d.Name, domain, path))
			}
		}
	}
	return slices.Collect(slices.Chunk(list, maxHeaders-2))
}

// Values returns the values of the cookies with this name in a Cookie header.
func Values(header, name string) (values []string) {
	for pair := range strings.SplitSeq(header, ";") {
		if key, value, _ := strings.Cut(pair, "="); strings.TrimSpace(key) == name {
			values = append(values, value)
		}
	}
	return values
}

// domainsOf returns the values of Domain with which a cookie reaches host, narrowest first. The first is "", for none.
// Browsers ignore a public suffix such as co.uk.
func domainsOf(host string) []string {
	domains := []string{""}
	if end := strings.IndexAny(host, ":,"); end >= 0 { // a port, or the hosts of further proxies
		host = host[:end]
	}
	host = strings.ToLower(host)
	_, err := netip.ParseAddr(host)
	if err == nil || len(host) > maxDomain || strings.Trim(host, "abcdefghijklmnopqrstuvwxyz0123456789.-_") != "" {
		return domains
	}
	for strings.Contains(host, ".") {
		domains = append(domains, host)
		_, host, _ = strings.Cut(host, ".")
	}
	return domains
}

// pathsOf returns the values of Path with which a cookie reaches uri, shortest first.
func pathsOf(uri string) []string {
	paths, path := []string{"/"}, uri
	if _, rest, ok := strings.Cut(uri, "://"); ok && uri[0] != '/' { // as HAProxy has it for HTTP/2
		_, path, _ = strings.Cut(rest, "/")
		path = "/" + path
	}
	end := strings.IndexFunc(path, func(r rune) bool { return r <= ' ' || r > '~' || r == '?' || r == ';' })
	if end >= 0 {
		path = path[:end]
	}
	for n := 2; n <= min(len(path), maxPath) && path[0] == '/'; n++ {
		if n == len(path) || path[n] == '/' || path[n-1] == '/' {
			paths = append(paths, path[:n])
		}
	}
	return paths
}

// IsBackground reports whether a request with these headers Sec-Fetch-Mode and Accept says that it does not load a
// page. Browsers send Sec-Fetch-Mode only over HTTPS and to localhost, but they accept HTML for every page.
func IsBackground(fetchMode, accept string) bool {
	if fetchMode != "" {
		return fetchMode != "navigate"
	}
	return accept != "" && accept != "*/*" && !strings.Contains(accept, "text/html")
}
