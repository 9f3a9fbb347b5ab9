package client

import (
	"runtime/debug"
	"testing"
)

// The version is that of revokd, never that of the service around it.
func TestVersionIn(t *testing.T) {
	service := func(m debug.Module) *debug.BuildInfo {
		return &debug.BuildInfo{Main: debug.Module{Path: "example.com/shop", Version: "v9.0.0"}, Deps: []*debug.Module{&m}}
	}
	for _, c := range []struct {
		info *debug.BuildInfo
		want string
	}{
		{nil, "dev"},
		{&debug.BuildInfo{Main: debug.Module{Path: module, Version: "v1.2.3"}}, "v1.2.3"},
		{&debug.BuildInfo{Main: debug.Module{Path: module, Version: "(devel)"}}, "dev"},
		{service(debug.Module{Path: module, Version: "v1.2.3"}), "v1.2.3"},
		{service(debug.Module{Path: module, Version: "v1.2.3", Replace: &debug.Module{Path: "../revokd"}}), "dev"},
	} {
		if got := versionIn(c.info); got != c.want {
			t.Errorf("%v: %s, want %s", c.info, got, c.want)
		}
	}
}
