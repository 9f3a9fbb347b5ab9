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

// checkGuest checks all packages of this module that root imports, directly or not.
func checkGuest(files []file, root string) []string {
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
			f.calls("runtime/debug", func(name string, _ *ast.CallExpr) {
				if name == "SetMemoryLimit" || name == "SetGCPercent" {
					p.add("%s calls debug.%s, and is part of %s", f.name, name, root)
				}
			})
		}
	}
	return p.found
}

// What runs a node inside another program leaves the process alone.
func TestGuests(t *testing.T) {
	report(t, checkGuest(module(t), "embedded"))
	report(t, checkGuest(module(t), "revokdtest"))
	if len(checkGuest(module(t), "cmd/revokd")) == 0 {
		t.Error("the rule finds nothing in the command")
	}
}
