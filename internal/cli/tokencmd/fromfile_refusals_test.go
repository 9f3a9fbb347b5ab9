package tokencmd

import (
	"errors"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/cli/bulk"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// An ambiguous row is sent to the node all the same. If it is refused too, one cause must not hide the other.
func TestRefusalNamesEveryCause(t *testing.T) {
	var stderr strings.Builder
	r := &refusalReporter{stderr: &stderr, inputName: "list", entryNoun: "line", beforePrint: func() {}}
	err := r.add(bulk.Refusal{
		Line: 2, Item: &revokdv1.ItemError{Message: "a"}, Err: errors.Join(errors.New("b"), errors.New("c")),
	})
	if want := "list:2: a; b; c\n"; err != nil || stderr.String() != want {
		t.Errorf("add() = %v and prints %q, want %q", err, stderr.String(), want)
	}
}
