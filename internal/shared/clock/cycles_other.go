//go:build !amd64 && !arm64

package clock

func cycles() uint64 { return 0 }

const maxCacheAgeCycles = 0 // no CPU counter is read on this architecture, so Elapsed.Recent never uses its cache
