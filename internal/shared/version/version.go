// Package version finds the version of revokd in a program that imports it.
package version

import (
	"runtime/debug"
	"sync"
)

const module = "github.com/revokd/revokd"

// Module returns the version of this module in the running program.
var Module = sync.OnceValue(func() string {
	info, _ := debug.ReadBuildInfo()
	return In(info)
})

// unreleased is the version of a build that recorded none, as revokd version prints it. "dev" would suggest --dev.
const unreleased = "unreleased"

// In returns the version of this module in a program's build info.
func In(info *debug.BuildInfo) string {
	if info == nil {
		return unreleased
	}
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if m.Path != module {
			continue
		}
		if m.Replace != nil {
			m = m.Replace
		}
		if m.Version != "" && m.Version != "(devel)" {
			return m.Version
		}
	}
	return unreleased
}
