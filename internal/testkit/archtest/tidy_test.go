package archtest

import (
	"strings"
	"testing"
)

// needGenproto are the imports that need the module genproto/googleapis/rpc. Its packages were once part of the module
// genproto, so "go mod tidy" reports an ambiguous import in an application with an older dependency.
var needGenproto = []string{
	"google.golang.org/grpc", "google.golang.org/grpc/", "google.golang.org/genproto/",
	"go.opentelemetry.io/otel/exporters/otlp/", "go.opentelemetry.io/proto/",
}

// checkTidy follows imports as "go mod tidy" does in an application that imports roots: whatever the build tags, and
// into the tests of each package that the application links, but not into the tests of what only those tests import.
func checkTidy(files []file, roots ...string) []string {
	var p problems
	linked := importedBy(files, roots, nil)
	for pkg := range importedBy(files, roots, linked) {
		for _, f := range files {
			if f.pkg != pkg || strings.HasSuffix(f.name, "_test.go") && !linked[pkg] {
				continue
			}
			for _, imp := range f.imported() {
				if among(imp, needGenproto...) {
					p.add("%s imports %s, which an application without gRPC would have to resolve", f.name, imp)
				}
			}
		}
	}
	return p.found
}

// importedBy returns roots and all packages of this module that they import. The tests of withTests count too.
func importedBy(files []file, roots []string, withTests map[string]bool) map[string]bool {
	found := map[string]bool{}
	for queue := roots; len(queue) > 0; queue = queue[1:] {
		pkg := queue[0]
		if found[pkg] {
			continue
		}
		found[pkg] = true

		for _, f := range files {
			if f.pkg != pkg || strings.HasSuffix(f.name, "_test.go") && !withTests[pkg] {
				continue
			}
			for _, imp := range f.imported() {
				if short, own := strings.CutPrefix(imp, modulePath+"/"); own {
					queue = append(queue, short)
				}
			}
		}
	}
	return found
}

// Only an application that imports revokdgrpc gets gRPC into its module graph. Tests that need it belong beside a
// package that applications do not link, such as internal/app/edge/edgetest.
func TestTidyNeedsNoGRPC(t *testing.T) {
	var public []string
	for pkg := range imports {
		if !strings.Contains(pkg, "internal/") && !among(pkg, "cmd/", "libraries/", "client/revokdgrpc") {
			public = append(public, pkg)
		}
	}
	report(t, checkTidy(module(t), public...))

	if len(checkTidy(module(t), "client/revokdgrpc")) == 0 {
		t.Error("checkTidy(client/revokdgrpc) finds nothing, want its imports of gRPC")
	}
}
