package client

import (
	"runtime/debug"
	"sync"

	"github.com/revokd/revokd/internal/view"
)

// headerVersion carries the version of this module, for the list of followers.
const headerVersion = "Revokd-Version"

const module = "github.com/revokd/revokd"

var version = sync.OnceValue(func() string {
	info, _ := debug.ReadBuildInfo()
	return versionIn(info)
})

// versionIn returns the version of this module in a program, or "dev" if the build has recorded none.
func versionIn(info *debug.BuildInfo) string {
	if info == nil {
		return "dev"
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
	return "dev"
}

// viewAge returns the age of the view of a majority, as ExchangeMessage has it.
func (c *Client) viewAge() *int64 {
	age := c.fresh.Load().Age(c.elapsed.Mono(), false)
	if age == view.Oldest {
		return new(int64(-1))
	}
	return new(age.Milliseconds())
}
