// Package manifest reads the YAML files under deploy, for the tests of those files and of the chart.
package manifest

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/revokd/revokd/internal/cli"
	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// DeployDir is the path of deploy from a directory directly below test.
const DeployDir = "../../deploy"

// Object is a decoded YAML mapping.
type Object = map[string]any

// Documents reads a file of YAML documents.
func Documents(t *testing.T, path string) (list []Object) {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	for d := yaml.NewDecoder(f); ; {
		var o Object
		switch err := d.Decode(&o); {
		case errors.Is(err, io.EOF):
			if len(list) == 0 {
				t.Fatalf("%s is empty", path)
			}
			return list
		case err != nil:
			t.Fatalf("decoding %s: %v", path, err)
		}
		list = append(list, o)
	}
}

// At returns the value at a path of map keys (string) and list indexes (int). It ends the test if there is none.
func At(t *testing.T, v any, keys ...any) any {
	t.Helper()
	for _, k := range keys {
		switch k := k.(type) {
		case string:
			m, _ := v.(Object)
			v = m[k]
		case int:
			l, _ := v.([]any)
			if k >= len(l) {
				t.Fatalf("At(%v): the list has %d elements, want more than %d", keys, len(l), k)
			}
			v = l[k]
		}
		if v == nil {
			t.Fatalf("At(%v): there is no %v", keys, k)
		}
	}
	return v
}

// Texts returns the elements of a decoded list of strings.
func Texts(v any) (list []string) {
	l, _ := v.([]any)
	for _, e := range l {
		s, _ := e.(string)
		list = append(list, s)
	}
	return list
}

// AgentCommand returns a new instance of the command "revokd agent".
func AgentCommand(t *testing.T) *cobra.Command {
	t.Helper()
	cmd, _, err := NewRoot().Find([]string{"agent"})
	if err != nil {
		t.Fatal(err)
	}
	return cmd
}

// EnvironFiles checks that environ holds valid settings of an agent, and returns the files that they name. Failure
// messages begin with where.
func EnvironFiles(t *testing.T, where string, environ []string) (files []string) {
	t.Helper()
	cmd := AgentCommand(t)
	settings := cmdutil.NewSettings(cmd.Flags())
	if err := settings.Resolve(cmd, environ); err != nil || len(settings.Unknown) > 0 {
		t.Fatalf("%s: Resolve = %v, with unknown settings %q; want neither", where, err, settings.Unknown)
	}

	for _, f := range settings.Flags {
		if f.Value.Type() == "file" && settings.Sources[f.Name] != cmdutil.FromDefault {
			files = append(files, f.Value.String())
		}
	}
	if len(files) == 0 {
		t.Errorf("%s names no files", where)
	}
	return files
}

// AddedEnv returns the variables that the patches of the kustomization in dir add to the nodes.
func AddedEnv(t *testing.T, dir string) (env []any) {
	t.Helper()
	for _, patch := range At(t, Documents(t, filepath.Join(dir, "kustomization.yaml"))[0], "patches").([]any) {
		if At(t, patch, "target", "kind") != "StatefulSet" {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, At(t, patch, "path").(string)))
		var operations []any
		if err := errors.Join(err, yaml.Unmarshal(text, &operations)); err != nil {
			t.Fatal(err)
		}
		for _, op := range operations {
			env = append(env, At(t, op, "value"))
		}
	}
	return env
}

// NewRoot returns the tree of commands, for inspection.
func NewRoot() *cobra.Command {
	return cli.NewRoot(&cmdutil.Env{Stdin: strings.NewReader(""), Stdout: io.Discard, Stderr: io.Discard})
}
