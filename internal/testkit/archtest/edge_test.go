package archtest

import (
	"go/ast"
	"path"
	"slices"
	"strings"
	"testing"
)

const (
	fronts = "internal/front/"
	shared = "internal/shared/"
)

// lowerLayers has the node, the client, and the packages below them.
var lowerLayers = []string{
	"internal/node", "client", "client/", "token", "internal/token", "revocation", "internal/revocation", "cluster",
	"cluster/replication", "cluster/voters", "internal/journal", "ttlstore", "bloom", shared,
	"internal/follow", "internal/nodepool", "internal/replica",
}

// among reports whether a package is in a list. A name with a slash at its end stands for all packages below it.
func among(pkg string, list ...string) bool {
	return slices.ContainsFunc(list, func(name string) bool {
		return pkg == name || strings.HasSuffix(name, "/") && strings.HasPrefix(pkg, name)
	})
}

// brokenRule returns the layering rule that pkg breaks by importing imp, or "". Paths in this module are relative to
// it.
func brokenRule(pkg, imp string) string {
	front := among(pkg, fronts)
	switch {
	case among(imp, fronts) && front:
		return "no front imports another front"
	case among(imp, fronts) && !among(pkg, "internal/app", "internal/app/"):
		return "only app imports fronts"
	case front && !among(path.Base(pkg), "admin", "peer") &&
		among(imp, "internal/node", "cluster", "cluster/", "internal/journal"):
		return "among the fronts only admin and peer know the node"
	case front && !among(path.Base(pkg), "admin", "console") && imp == "internal/audit":
		return "only the service writes the audit, only admin searches it, and only the console shows its lines"
	case among(pkg, "internal/service", "internal/access", "internal/refusal") &&
		among(imp, "net/http", "connectrpc.com/", "proto/", "google.golang.org/"):
		return "service, access and refusal know no protocol"
	case pkg == "internal/server" && imp == "internal/service":
		return "the server does not know the service"
	case !among(pkg, "internal/", "cmd/", "embedded", "revokdtest") && among(imp, edge...):
		return "public packages do not know the edge"
	case among(pkg, lowerLayers...) && among(imp, "internal/") && !among(imp, lowerLayers...):
		return "the node, the client and what lies below them import only each other and the shared part of internal"
	}
	return ""
}

// serviceOnly are the methods that no front calls: those that verify a token, and those that write the audit.
var serviceOnly = []string{"Verify", "VerifyReport", "Append", "AppendEach"}

func checkEdge(files []file) []string {
	var p problems
	for _, f := range files {
		if f.test {
			continue
		}
		for _, imp := range f.imported() {
			if rule := brokenRule(f.pkg, strings.TrimPrefix(imp, modulePath+"/")); rule != "" {
				p.add("%s imports %s: %s", f.name, imp, rule)
			}
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			s, ok := n.(*ast.SelectorExpr)
			if ok && among(f.pkg, fronts) && slices.Contains(serviceOnly, s.Sel.Name) {
				p.add("%s calls %s: only the service does", f.name, s.Sel.Name)
			}
			return true
		})
	}
	return p.found
}

// No package breaks the layering rules of brokenRule, and no protocol package calls a method in serviceOnly.
func TestLayeringRulesHold(t *testing.T) { report(t, checkEdge(module(t))) }

// checkEdge reports a violation of each layering rule.
func TestLayeringViolationsAreFound(t *testing.T) {
	imports := func(pkg string) string { return `import _ "` + modulePath + "/" + pkg + `"` }
	for _, c := range []struct{ pkg, source, want string }{
		{fronts + "oauth", imports(fronts + "rpc"), "another front"},
		{"internal/server", imports(fronts + "rpc"), "only app"},
		{fronts + "redis", imports("cluster/voters"), "only admin and peer"},
		{fronts + "peer", imports("internal/audit"), "writes the audit"},
		{fronts + "admin", "var _ = verifier.Verify", "only the service"},
		{"internal/service", `import _ "net/http"`, "no protocol"},
		{"internal/access", imports("proto/revokd/v1"), "no protocol"},
		{"internal/server", imports("internal/service"), "does not know the service"},
		{"client", imports("internal/refusal"), "public packages"},
		{"internal/node", imports("internal/audit"), "the shared part"},
		{shared + "view", imports("internal/audit"), "the shared part"},
	} {
		f, err := parse(c.pkg+"/a.go", "package a\n"+c.source)
		if err != nil {
			t.Fatal(err)
		}
		if found := checkEdge([]file{f}); len(found) != 1 || !strings.Contains(found[0], c.want) {
			t.Errorf("checkEdge of %s with %s = %q, want one problem with %q", c.pkg, c.source, found, c.want)
		}
	}
}
