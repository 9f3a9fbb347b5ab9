//go:build unix

package app

import (
	"os"
	"path/filepath"
	"testing"
)

// A flag that is not set has an empty path, which leads to the working directory. That directory may be pruned. An
// ordinary file may be replaced too, because the node then sees the new one.
func TestOnlyMountedFilesCountAsReplaced(t *testing.T) {
	release, path := filepath.Join(t.TempDir(), "release"), filepath.Join(t.TempDir(), "secret")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.Mkdir(release, 0o700))
	must(os.WriteFile(path, []byte("old"), 0o600))
	t.Chdir(release)
	g := &fileGroup{paths: fixedPaths("", path)}
	newReloader(nil, g)

	must(os.Remove(release))
	must(os.Rename(path, path+".old"))
	must(os.WriteFile(path, []byte("new"), 0o600))
	for range 2 {
		g.findReplaced()
		if g.replaced.Load() != nil {
			t.Errorf("findReplaced reports %q, want nothing", *g.replaced.Load())
		}
	}
}
