// Package setcookie has the Set-Cookie headers with which the gateway and the Go middleware delete a token's cookie.
//
// A browser deletes a cookie only if the header repeats its Domain and Path, and a request reveals neither. So
// [Removals] tries those with which the cookie can have reached the request's URL, until it is gone.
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
	MaxRound  = 6   // removals in one response, beside the first and the counter
	MaxName   = 128 // bytes of a cookie's name
	maxDomain = 100
	maxPath   = 59 // too short to repeat a token
)

// Dead describes the cookies of one name that must go, whatever their Domain and Path.
type Dead struct {
	Name   string
	Values []string // at least one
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
}

// Removals returns the Set-Cookie values that refuse r. They begin with the [Removal] of the cookie first. dead has at
// most [MaxRound] elements.
//
// A removal also hits a good cookie of that name, even one that is set while the response is on its way. So the first
// refusal tries only Path=/ without a Domain, and sets a cookie that counts the refusals of these dead values. Only a
// browser that comes back with both gets the next round of removals.
func Removals(r Request, first string, dead []Dead) []string {
	domains, paths := domainsOf(r.Host), pathsOf(r.URI)
	id := fnv.New32a()
	var plain, alone []string
	var rounds [][]string
	for _, d := range dead {
		fmt.Fprint(id, d)
		plain = append(plain, Removal(d.Name))
		if hasPrefix(d.Name, "__host-") { // it can have no other Domain or Path
			continue
		}

		wide, deep := removals(d.Name, domains[1:], paths[:1]), removals(d.Name, domains, paths[1:])
		values := Values(r.Cookies, d.Name)
		if len(values) <= len(d.Values) {
			alone = slices.Concat(wide, alone, deep)
			continue
		}

		// Beside another cookie of its name, take small steps, so that the search ends before it reaches that one.
		// Browsers send the cookie with the longer Path first.
		one, other := slices.Collect(slices.Chunk(wide, 1)), slices.Collect(slices.Chunk(deep, MaxRound))
		if strings.Contains(values[0], d.Values[0]) {
			one, other = other, one
		}
		rounds = slices.Concat(rounds, one, other)
	}
	rounds = slices.Concat([][]string{plain}, slices.Collect(slices.Chunk(alone, MaxRound)), rounds)
	if len(rounds) == 1 {
		return slices.Compact(append([]string{Removal(first)}, plain...))
	}

	counter, count := fmt.Sprintf("revokd-%08x", id.Sum32()), 0
	for _, value := range Values(r.Cookies, counter) {
		n, _ := strconv.ParseUint(value, 10, 16) // anything else begins anew
		count = int(n)
	}
	// curl 7.88 saves a removal in its cookie file only if it is the last header, so they take turns at that.
	round := rounds[count%len(rounds)]
	cut := len(round) - count/len(rounds)%len(round)
	head := []string{Removal(first), fmt.Sprintf("%s=%d; Max-Age=3600; Path=/; HttpOnly", counter, count+1)}
	return slices.Concat(head, round[cut:], round[:cut])
}

// removals returns the removals of a cookie in all these domains and paths.
func removals(name string, domains, paths []string) (list []string) {
	for _, path := range paths {
		for _, domain := range domains {
			list = append(list, removal(name, domain, path))
		}
	}
	return list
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
