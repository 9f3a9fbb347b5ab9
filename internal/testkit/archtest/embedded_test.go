package archtest

import (
	"go/ast"
	"strings"
	"testing"
)

// processWide are the imports that change the process, or exist to do so. A name with a slash stands for all below it.
var processWide = []string{
	"internal/process", "expvar", "net/http/pprof", "os/signal", "github.com/prometheus/client_golang/",
	"google.golang.org/grpc", "golang.org/x/net/trace",
	"go.opentelemetry.io/otel", "go.opentelemetry.io/otel/sdk/", "go.opentelemetry.io/otel/exporters/",
}

// checkProcessWide finds process-wide side effects in root, and in the packages of this module that it imports,
// directly or not.
func checkProcessWide(files []file, root string) []string {
	var p problems
	for queue := []string{root}; len(queue) > 0; queue = queue[1:] {
		pkg := queue[0]
		if p.used[pkg] {
			continue
		}
		p.use(pkg)

		for _, f := range files {
			if f.pkg != pkg || f.test {
				continue
			}
			for _, imp := range f.imported() {
				short, own := strings.CutPrefix(imp, modulePath+"/")
				if among(short, processWide...) {
					p.add("%s imports %s, and is part of %s", f.name, short, root)
				} else if own {
					queue = append(queue, short)
				}
			}
			f.forEachCall("runtime/debug", func(name string, _ *ast.CallExpr) {
				if name == "SetMemoryLimit" || name == "SetGCPercent" {
					p.add("%s calls debug.%s, and is part of %s", f.name, name, root)
				}
			})
		}
	}
	return p.found
}

// The packages that run a node inside another program import nothing that changes the whole process. The revokd command
// does, which shows that the check works.
func TestEmbeddedNodesLeaveProcessAlone(t *testing.T) {
	report(t, checkProcessWide(module(t), "embedded"))
	report(t, checkProcessWide(module(t), "revokdtest"))
	if len(checkProcessWide(module(t), "cmd/revokd")) == 0 {
		t.Error("checkProcessWide(cmd/revokd) finds nothing, want its process-wide imports")
	}
}
