package cmdutil

import (
	"testing"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// --addr may be a URL, host:port, a host or a port. Anything else is an error, shown as "" in the table.
func TestAddrFlagIsNormalizedOrRejected(t *testing.T) {
	for addr, want := range map[string]string{
		"":                       DefaultAddr,
		"127.0.0.1:7000":         "http://127.0.0.1:7000",
		"localhost":              "http://localhost:7950",
		"[::1]:7":                "http://[::1]:7",
		"http://h:1/":            "http://h:1",
		"http://h:1/revokd/":     "http://h:1/revokd",
		`"127.0.0.1:7000" `:      "http://127.0.0.1:7000",
		"7000":                   "http://127.0.0.1:7000",
		"http//h:1":              "",
		"h:1,h:2":                "",
		"h;1":                    "",
		"https://h":              "",
		"http://":                "",
		"http://user:pw@h":       "",
		"http://h/?q":            "",
		"http://h:1\n":           "",
		"127.0.0.1:7000\x00evil": "",
		"rvk_cluster":            "http://rvk_cluster:7950",

		"eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhbm4ifQ.c2lnbmF0dXJl": "",
	} {
		c := &Env{Addr: addr}
		got, err := c.BaseURL()
		if wantErr := want == ""; got != want || (err != nil) != wantErr {
			t.Errorf("BaseURL() with --addr %q = %q, %v; want %q", addr, got, err, want)
		}
	}
}

// With --tls-ca the default scheme is https, and an http URL is an error.
func TestTLSCAFlagRequiresHTTPS(t *testing.T) {
	for addr, want := range map[string]string{
		"":          "https://127.0.0.1:7950", // without --addr, the host comes from REVOKD_ADDR below
		"h:1":       "https://h:1",
		"https://h": "https://h:7950",
		"http://h":  "", // an error
	} {
		c := &Env{Addr: addr, TLS: TLSFiles{CA: "ca.crt"}}
		if addr == "" {
			c.Environ = []string{"REVOKD_ADDR=127.0.0.1"}
		}
		wantErr := want == ""
		if got, err := c.BaseURL(); got != want || (err != nil) != wantErr {
			t.Errorf("BaseURL() with --addr %q = %q, %v; want %q", addr, got, err, want)
		}
	}
}

// REVOKD_ADDR names the node unless --addr is given.
func TestAddrFlagOverridesVariable(t *testing.T) {
	c := &Env{Environ: []string{"REVOKD_ADDR=h:2"}}
	if got, err := c.BaseURL(); err != nil || got != "http://h:2" {
		t.Errorf("BaseURL() with REVOKD_ADDR = %q, %v; want http://h:2", got, err)
	}

	c = &Env{Environ: c.Environ, Addr: "h:3"}
	if got, err := c.BaseURL(); err != nil || got != "http://h:3" {
		t.Errorf("BaseURL() with --addr too = %q, %v; want http://h:3", got, err)
	}
}

// A leave request changes only the node that gets it, so it must not go to an arbitrary node of a list.
func TestLeaveIsForOneNode(t *testing.T) {
	if !isForOneNode(&revokdv1.LeaveRequest{}) {
		t.Error("isForOneNode(LeaveRequest) = false, want true")
	}
}
