package platform

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
)

// The error constants match what the sockets of this system really return.
func TestErrorConstantsMatchRealSocketErrors(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := ln.Addr().String()
	if _, err := net.Listen("tcp", addr); !errors.Is(err, ErrAddrInUse) {
		t.Errorf("Listen(busy port) = %v, want ErrAddrInUse", err)
	}

	ln.Close()
	if _, err := net.Dial("tcp", addr); !errors.Is(err, ErrConnRefused) {
		t.Errorf("Dial(closed port) = %v, want ErrConnRefused", err)
	}
}

// A file that was created with mode 0600 counts as private, also on Windows, where it shows 0666.
func TestPrivateFileIsNotOpenToOthers(t *testing.T) {
	name := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(name, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(name)
	if err != nil {
		t.Fatal(err)
	}
	if OpenToOthers(info.Mode()) {
		t.Errorf("OpenToOthers(%v) = true, want false", info.Mode())
	}
}
