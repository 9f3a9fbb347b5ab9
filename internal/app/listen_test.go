package app

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/server"
)

// fakeResolver resolves a few fixed names, so that no test needs DNS.
func fakeResolver(_ context.Context, _, host string) ([]netip.Addr, error) {
	switch host {
	case "localhost":
		return []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("::1")}, nil
	case "lan.example":
		return []netip.Addr{netip.MustParseAddr("192.168.1.7")}, nil
	case "both.example":
		return []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("203.0.113.9")}, nil
	case "empty.example":
		return nil, nil
	}
	return nil, errors.New("no such host")
}

// resolveLoopback accepts a host only if all its addresses are loopback addresses.
func TestResolveLoopbackRejectsOtherAddresses(t *testing.T) {
	for addr, want := range map[string]string{
		"127.0.0.1:7950":          "127.0.0.1:7950",
		"127.8.9.10:1":            "127.8.9.10:1",
		"localhost:0":             "127.0.0.1:0",
		"[::1]:7950":              "[::1]:7950",
		"[::ffff:127.0.0.1]:7950": "127.0.0.1:7950",
	} {
		got, err := resolveLoopback(t.Context(), addr, fakeResolver)
		if err != nil || got.String() != want {
			t.Errorf("resolveLoopback(%q) = %s, %v, want %s", addr, got, err, want)
		}
	}

	for addr, want := range map[string]string{
		"0.0.0.0:7950":              "all interfaces",
		":7950":                     "all interfaces",
		"[::]:7950":                 "all interfaces",
		"[::ffff:0.0.0.0]:7950":     "all interfaces",
		"192.168.1.7:7950":          "this means 192.168.1.7",
		"[2001:db8::1]:7950":        "this means 2001:db8::1",
		"[fe80::1%eth0]:7950":       "this means fe80::1",
		"[::ffff:192.168.1.7]:7950": "this means 192.168.1.7",
		"169.254.169.254:80":        "this means 169.254.169.254",
		"lan.example:7950":          "this means 192.168.1.7",
		"both.example:7950":         "this means 203.0.113.9",
		"empty.example:7950":        "does not resolve",
		"nowhere.example:7950":      "does not resolve",
		"127.0.0.1":                 "malformed",
		"127.0.0.1:":                "malformed",
		"127.0.0.1:65536":           "malformed",
		"127.0.0.1:http":            "malformed",
		"":                          "malformed",
		"0x7f000001:7950":           "does not resolve",
		"0:7950":                    "does not resolve",
	} {
		got, err := resolveLoopback(t.Context(), addr, fakeResolver)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("resolveLoopback(%q) = %s, %v, want an error with %q", addr, got, err, want)
		}
	}
}

// Listening on all interfaces is refused without TLS. A dev node is refused even if remote callers are allowed.
func TestListenRefusesNonLoopback(t *testing.T) {
	for _, dev := range []bool{false, true} {
		allowRemote := dev
		ln, err := listen(t.Context(), apiFlag, "0.0.0.0:0", dev, allowRemote, fakeResolver)
		if err == nil {
			ln.Close()
			t.Fatalf("listen(0.0.0.0:0) with dev=%v succeeds, want an error", dev)
		}
		if !strings.Contains(err.Error(), "Use --tls-cert, --tls-key and --tls-ca") {
			t.Errorf("listen(0.0.0.0:0) = %v, want advice about the TLS flags", err)
		}
	}
}

// If remote callers are allowed, as with TLS, a node may listen on any well-formed address.
func TestResolveAnyAcceptsNonLoopback(t *testing.T) {
	for addr, want := range map[string]string{
		"127.0.0.1:7950":   "127.0.0.1:7950",
		"0.0.0.0:7950":     "0.0.0.0:7950",
		":7950":            "[::]:7950",
		"192.168.1.7:0":    "192.168.1.7:0",
		"lan.example:7950": "192.168.1.7:7950",
	} {
		got, err := resolveAny(t.Context(), addr, fakeResolver)
		if err != nil || got.String() != want {
			t.Errorf("resolveAny(%q) = %s, %v, want %s", addr, got, err, want)
		}
	}

	// Malformed addresses and names that do not resolve are still errors.
	for _, addr := range []string{"127.0.0.1", "127.0.0.1:http", "empty.example:1", "nowhere.example:1"} {
		if got, err := resolveAny(t.Context(), addr, fakeResolver); err == nil {
			t.Errorf("resolveAny(%q) = %s, want an error", addr, got)
		}
	}

	// listen really opens a port on all interfaces.
	const dev, allowRemote = false, true
	ln, err := listen(t.Context(), apiFlag, "0.0.0.0:0", dev, allowRemote, fakeResolver)
	if err != nil {
		t.Fatalf("listen(0.0.0.0:0) = %v, want no error", err)
	}
	ln.Close()
}

// A port that is in use is an error, except for a dev node, which takes a free port instead.
func TestOnlyDevNodeFallsBackToFreePort(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	addr := taken.Addr().String()
	const withDev, withoutDev, allowRemote = true, false, false

	if ln, err := listen(t.Context(), apiFlag, addr, withoutDev, allowRemote, fakeResolver); err == nil {
		ln.Close()
		t.Error("listen() on a taken port succeeds without --dev, want an error")
	}

	ln, err := listen(t.Context(), apiFlag, addr, withDev, allowRemote, fakeResolver)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	got := ln.Addr().(*net.TCPAddr)
	if got.String() == addr || !got.IP.IsLoopback() {
		t.Errorf("listen() with --dev listens on %s, want another port on loopback", got)
	}
}

// --insecure shows up as a health condition, and conflicts with --dev and with TLS.
func TestInsecureWarnsAndConflictsWithDevAndTLS(t *testing.T) {
	a := &agent{cfg: AgentConfig{Edge: edge.Config{Insecure: true}}, verifier: withSecret(DomainConfig{}).verifier(t)}
	a.edge = &edge.Edge{Server: must(server.New(server.Config{Guard: access.NewGuard(access.Config{Now: time.Now})}))}
	if got := notesOf(a.conditions); !strings.Contains(got, "insecure: anybody who reaches the API") {
		t.Errorf("the conditions are %q, want insecure", got)
	}

	for name, cfg := range map[string]AgentConfig{
		"dev": {Dev: true, DataDir: "d", Edge: edge.Config{Insecure: true}},
		"TLS": {
			DataDir: "d", NodeName: "n", KeyFile: "k", IssuersFile: "i", Edge: edge.Config{Insecure: true},
			TLS: TLSConfig{Cert: "a", Key: "b", CA: "c"},
		},
	} {
		if err := cfg.validate(); err == nil || !strings.Contains(err.Error(), "--insecure: conflict") {
			t.Errorf("validate() of --insecure with %s = %v, want a conflict", name, err)
		}
	}
}
