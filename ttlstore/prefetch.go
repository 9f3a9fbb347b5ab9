//go:build amd64 || arm64

package ttlstore

// prefetch asks the CPU to load the cache lines at two addresses. It does not block, and ignores unmapped addresses.
func prefetch(a, b uintptr)
