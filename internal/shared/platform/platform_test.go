package platform

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
)

func TestSocketErrors(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := ln.Addr().String()
	if _, err := net.Listen("tcp", addr); !errors.Is(err, ErrAddrInUse) {
		t.Errorf("listen on a busy port: %v", err)
	}
	ln.Close()
	if _, err := net.Dial("tcp", addr); !errors.Is(err, ErrConnRefused) {
		t.Errorf("dial a closed port: %v", err)
	}
}

func TestPrivateFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(name, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(name)
	if err != nil {
		t.Fatal(err)
	}
	if OpenToOthers(info.Mode()) {
		t.Errorf("a private file with mode %v counts as open to others", info.Mode())
	}
}
