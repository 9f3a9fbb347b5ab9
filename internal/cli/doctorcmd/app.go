package doctorcmd

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// These continue the command's help and examples.
const (
	appHelp     = ""
	appExamples = ""
)

// appTest tests a running application from outside.
type appTest struct{}

// appReport is the result of an [appTest].
type appReport struct{}

func (a *appTest) addFlags(*cobra.Command) {}

// run is called after the dry run. It sets r.App and adds problems. An error means that the test could not run.
func (a *appTest) run(context.Context, *cmdutil.Env, *report) error { return nil }

// print writes the part of the report between the dry run and the problems.
func (a *appReport) print(io.Writer) {}
