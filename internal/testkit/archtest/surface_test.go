package archtest

import (
	"slices"
	"strings"
	"testing"
)

// public has the folders whose packages other modules may import. Everything else is under internal.
var public = []string{
	"client", "embedded", "revokdtest", "proto", "revocation", "token", // for applications
	"bloom", "cluster", "ttlstore", // mechanisms, which may change in any release
}

func TestOnlyListedPackagesArePublic(t *testing.T) {
	for _, f := range module(t) {
		path := strings.Split(f.pkg, "/")
		if f.test || f.ast.Name.Name == "main" || slices.Contains(path, "internal") {
			continue
		}
		if !slices.Contains(public, path[0]) {
			t.Errorf("%s can be imported by other modules, want it under internal", f.pkg)
		}
	}
}
