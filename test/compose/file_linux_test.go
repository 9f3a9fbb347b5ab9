//go:build long

package compose_test

import (
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/test/internal/composelab"
)

// TestComposeFiles checks what Compose makes of the two files with their defaults.
func TestComposeFiles(t *testing.T) {
	cli := composelab.NewCLI(t, composelab.Clone(t))
	cli.Fixed = []string{"COMPOSE_PROFILES=monitoring", "REVOKD_TARGET="}
	resolve := func() composelab.File {
		file, err := cli.Resolve()
		if err != nil || file.Warnings != "" || file.Services["setup"].Build.Target != "source" {
			t.Fatalf("Resolve with %s: error %v, warnings %q, build %+v; want a build from source without either",
				cli.Flags, err, file.Warnings, file.Services["setup"].Build)
		}
		for _, mount := range slices.Concat(file.Services["prometheus"].Volumes, file.Services["grafana"].Volumes) {
			if _, err := os.Stat(mount.Source); mount.Type == "bind" && err != nil {
				t.Errorf("the source of a bind mount is missing: %v", err)
			}
		}
		for _, name := range append([]string{"setup"}, composelab.Nodes...) {
			if got := file.Services[name].Tmpfs; !slices.Contains(got, "/var/lib/revokd") {
				t.Errorf("%s: the tmpfs of %s is %q, want the image's VOLUME", cli.Flags, name, got)
			}
		}
		return file
	}

	file := resolve()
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

	cli.Flags = composelab.CertificateFlags
	if former := resolve(); !reflect.DeepEqual(former.Volumes, file.Volumes) {
		t.Errorf("volumes with certificates = %v, want those of docker-compose.yml: %v", former.Volumes, file.Volumes)
	}

	// Without --project-directory, the cluster would start on empty volumes.
	cli.Flags = composelab.CertificateFlags[2:]
	if _, err := cli.Resolve(); err == nil || !strings.Contains(err.Error(), "--project-directory") {
		t.Errorf("Resolve without --project-directory = %v, want an error that names the flag", err)
	}
}
