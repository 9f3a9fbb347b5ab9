package cmdutil

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/mattn/go-isatty"
)

// AtTerminal reports whether stdin is a terminal.
func (c *Env) AtTerminal() bool {
	f, ok := c.Stdin.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}

// Confirm prints prompt and returns an error unless the next line of in equals answer. what describes the expected
// answer in that error. The prompt goes to stderr, because stdout is for the node's response.
func (c *Env) Confirm(ctx context.Context, in *bufio.Reader, prompt, answer, what string) error {
	fmt.Fprint(c.Stderr, prompt)
	var line string
	read := make(chan error, 1)
	go func() { // in a goroutine, because Ctrl-C cancels ctx but does not interrupt a read
		var err error
		line, err = in.ReadString('\n')
		read <- err
	}()

	select {
	case <-ctx.Done():
		fmt.Fprintln(c.Stderr)
	case err := <-read:
		switch typed := strings.TrimSpace(line); {
		case typed == answer:
			return nil
		case typed == "" && err != nil:
			fmt.Fprintln(c.Stderr)
			return Usagef("--yes: missing: type %s as a confirmation, or use --yes", what)
		}
	}
	return errors.New("not confirmed: nothing was changed")
}
