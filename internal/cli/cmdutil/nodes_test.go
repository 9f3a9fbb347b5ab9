package cmdutil

import (
	"testing"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

func TestBaseURL(t *testing.T) {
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
		if got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v; want %q", addr, got, err, want)
		}
	}
	for addr, want := range map[string]string{"": "https://127.0.0.1:7950", "h:1": "https://h:1", "https://h": "https://h:7950", "http://h": ""} {
		c := &Env{Addr: addr, TLS: TLSFiles{CA: "ca.crt"}}
		if addr == "" {
			c.Environ = []string{"REVOKD_ADDR=127.0.0.1"}
		}
		if got, err := c.BaseURL(); got != want || (err == nil) != (want != "") {
			t.Errorf("with TLS %q: %q, %v; want %q", addr, got, err, want)
		}
	}
	c := &Env{Environ: []string{"REVOKD_ADDR=h:2"}}
	if got, err := c.BaseURL(); err != nil || got != "http://h:2" {
		t.Errorf("%q, %v", got, err)
	}
	c = &Env{Environ: c.Environ, Addr: "h:3"}
	if got, err := c.BaseURL(); err != nil || got != "http://h:3" {
		t.Errorf("the flag does not win: %q, %v", got, err)
	}
}

func TestLeaveIsForOneNode(t *testing.T) {
	if !isForOneNode(&revokdv1.LeaveRequest{}) {
		t.Error("any node could be told to leave")
	}
}
