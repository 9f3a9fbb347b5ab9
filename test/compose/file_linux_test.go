//go:build long

package compose_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/test/internal/composelab"
)

// TestComposeFile checks what Compose makes of docker-compose.yml with its defaults.
func TestComposeFile(t *testing.T) {
	cli := composelab.NewCLI(t, composelab.Clone(t))
	cli.Fixed = []string{"COMPOSE_PROFILES=monitoring", "REVOKD_TARGET="}
	file, err := cli.Resolve()
	if err != nil || file.Warnings != "" || file.Services["setup"].Build.Target != "source" {
		t.Fatalf("Resolve: error %v, warnings %q, build %+v; want a build from source without either",
			err, file.Warnings, file.Services["setup"].Build)
	}
	for _, mount := range slices.Concat(file.Services["prometheus"].Volumes, file.Services["grafana"].Volumes) {
		if _, err := os.Stat(mount.Source); mount.Type == "bind" && err != nil {
			t.Errorf("the source of a bind mount is missing: %v", err)
		}
	}
	for _, name := range append([]string{"setup"}, composelab.Nodes...) {
		if got := file.Services[name].Tmpfs; !slices.Contains(got, "/var/lib/revokd") {
			t.Errorf("the tmpfs of %s is %q, want the image's VOLUME", name, got)
		}
	}

	var ports []string
	for _, name := range composelab.Nodes {
		node := file.Services[name]
		ports = append(ports, node.Ports[0].HostIP+":"+node.Ports[0].Published)
		if node.Environment["REVOKD_FIRST_VOTERS"] != "n1,n2,n3" || node.Networks["default"].Addr != "" {
			t.Errorf("%s has the first voters %q and the address %q, want n1,n2,n3 and no fixed address",
				name, node.Environment["REVOKD_FIRST_VOTERS"], node.Networks["default"].Addr)
		}
		for variable := range file.Services["setup"].Environment {
			if _, ok := node.Environment[variable]; !ok {
				t.Errorf("a change of %s does not restart %s", variable, name)
			}
		}
	}
	composelab.HeaderCommand(t, "url --nodes "+strings.Join(ports, ","))
}
