//go:build long && nightly

package redis_test

import (
	"io/fs"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Spring's cache and RedisTemplate read the same denylist from revokd as from Redis.
func TestNightlyRedisSpring(t *testing.T) {
	repository := t.TempDir()
	mvn := exec.CommandContext(t.Context(), "mvn", "-B", "-q", "-f", testdata(t, "stores/spring/pom.xml"),
		"-Dmaven.repo.local="+repository, "validate")
	if out, err := mvn.CombinedOutput(); err != nil {
		t.Fatalf("%v; .ci/deps javac mvn installs what is needed\n%s", err, out)
	}

	var jars []string
	if err := filepath.WalkDir(repository, func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".jar") {
			jars = append(jars, path)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}

	java := []string{
		"java",
		"-XX:TieredStopAtLevel=1",
		"-cp",
		strings.Join(jars, ":"),
		testdata(t, "stores/spring/Store.java"),
	}
	compareStores(t,
		startStore(t, "Spring's cache", nil, append(java, "cache")...),
		startStore(t, "RedisTemplate", nil, append(java, "template")...))
}
