package refusal

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	gotoken "go/token"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// Sentinels that callers of the API cannot meet, each with the reason.
var unreachable = map[string]string{
	"revocation.ErrInvalid":       "is a FieldError, which says more",
	"revocation.ErrKey":           "of records that peers and the journal bring, and of keys that a node or client cannot take yet",
	"revocation.ErrRecord":        "of bytes that peers and the journal bring",
	"revocation.ErrUnknownShape":  "of records that peers and the journal bring",
	"revocation.ErrShapeConflict": "of records that peers and the journal bring",
	"node.ErrSlack":               "of the start",
	"journal.ErrLocked":           "of the start",
	"journal.ErrNewerFormat":      "of the start",
	"journal.ErrKeyMismatch":      "of the start",
	"journal.ErrRecordSize":       "of the start",
	"journal.ErrNotReplayed":      "of the start",
	"journal.ErrNotJournal":       "of the tools",
	"journal.ErrNotEmpty":         "of the tools",
	"journal.ErrBackup":           "of backups",
	"journal.ErrBusy":             "becomes node.ErrBusy",
	"journal.ErrClosed":           "becomes node.ErrNotReady",
	"journal.ErrInvalid":          "of batches that the node does not make",
}

var reachable = map[string]error{
	"token.ErrMalformed": token.ErrMalformed, "token.ErrTooLarge": token.ErrTooLarge, "token.ErrUnsigned": token.ErrUnsigned,
	"token.ErrAlgorithm": token.ErrAlgorithm, "token.ErrUnknownIssuer": token.ErrUnknownIssuer, "token.ErrUnknownKey": token.ErrUnknownKey,
	"token.ErrSignature": token.ErrSignature, "token.ErrNotYetValid": token.ErrNotYetValid, "token.ErrExpired": token.ErrExpired,
	"token.ErrDuplicateClaim": token.ErrDuplicateClaim, "token.ErrType": token.ErrType, "token.ErrKind": token.ErrKind, "token.ErrAudience": token.ErrAudience,
	"token.ErrKeysUnavailable": token.ErrKeysUnavailable, "token.ErrNoIssuer": token.ErrNoIssuer,
	"revocation.ErrDuplicateClaim": revocation.ErrDuplicateClaim, "revocation.ErrFull": revocation.ErrFull, "revocation.ErrShapes": revocation.ErrShapes, "revocation.ErrWriterShapes": revocation.ErrWriterShapes,
	"node.ErrNotReady": node.ErrNotReady, "node.ErrClock": node.ErrClock, "node.ErrTooMany": node.ErrTooMany, "node.ErrBusy": node.ErrBusy,
	"node.ErrAck": node.ErrAck, "node.ErrVoters": node.ErrVoters, "node.ErrKeys": node.ErrKeys, "node.ErrNoCluster": node.ErrNoCluster, "node.ErrSession": node.ErrSession,
	"node.ErrIdempotencyConflict": node.ErrIdempotencyConflict, "node.ErrSuperseded": node.ErrSuperseded, "node.ErrNoJournal": node.ErrNoJournal, "node.ErrQuota": node.ErrQuota, "node.ErrLockout": node.ErrLockout,
	"revocation.ErrNoRule": revocation.ErrNoRule, "node.ErrEarlierNode": node.ErrEarlierNode, "node.ErrNoMajority": node.ErrNoMajority,
	"node.ErrNoVoters": node.ErrNoVoters,
	"journal.ErrDisk":  journal.ErrDisk, "journal.ErrFull": journal.ErrFull,
}

// Every sentinel of the packages below has a code, or a reason why it needs none: whoever adds one is reminded here.
func TestEverySentinelHasACode(t *testing.T) {
	for _, pkg := range []string{"token", "revocation", "node", "journal"} {
		for _, name := range sentinels(t, "../../"+pkg) {
			name = pkg + "." + name
			err, ok := reachable[name]
			if !ok && unreachable[name] == "" {
				t.Errorf("%s is neither in the table of codes nor among those that cannot be met", name)
			}
			if !ok {
				continue
			}
			o := Of(fmt.Errorf("wrapped: %w", err))
			if o.Unexpected() || o.Kind == "" || o.Message == "" {
				t.Errorf("%s: %+v", name, o)
			}
		}
	}
}

// sentinels lists the exported error variables of a package.
func sentinels(t *testing.T, dir string) (names []string) {
	t.Helper()
	files, err := filepath.Glob(dir + "/*.go")
	if err != nil || len(files) == 0 {
		t.Fatalf("no files in %s", dir)
	}
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		tree, err := parser.ParseFile(gotoken.NewFileSet(), file, source, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range tree.Decls {
			if g, ok := d.(*ast.GenDecl); ok && g.Tok == gotoken.VAR {
				for _, spec := range g.Specs {
					for _, n := range spec.(*ast.ValueSpec).Names {
						if strings.HasPrefix(n.Name, "Err") {
							names = append(names, n.Name)
						}
					}
				}
			}
		}
	}
	return names
}

// What may be retried says when, and nothing else does.
func TestRetryAfter(t *testing.T) {
	for _, row := range table {
		retryable := row.Code == Unavailable || row.Code == ResourceExhausted
		if retryable != (row.RetryAfter > 0) {
			t.Errorf("%v: %s with Retry-After %d", row.err, row.Code, row.RetryAfter)
		}
	}
}

func TestOutcomes(t *testing.T) {
	field := &revocation.FieldError{Field: "expires_at", Kind: "out_of_range", ValueKind: "time", Limit: "at most 1 h"}
	for _, c := range []struct {
		err                error
		code               Code
		kind, field, limit string
	}{
		{field, InvalidArgument, "out_of_range", "expires_at", "at most 1 h"},
		{fmt.Errorf("%w: %w", token.ErrMalformed, field), InvalidArgument, "malformed", "token", "at most 1 h"},
		{&inFieldError{"keep.token", token.ErrSignature}, InvalidArgument, "signature", "keep.token", ""},
		{fmt.Errorf("a: %w", context.Canceled), Canceled, "canceled", "", ""},
		{context.DeadlineExceeded, DeadlineExceeded, "timeout", "", ""},
		{errors.New("canary"), Internal, "internal", "", ""},
		{&inFieldError{"token", errors.New("canary")}, Internal, "internal", "", ""},
	} {
		o := Of(c.err)
		if o.Code != c.code || o.Kind != c.kind || o.Field != c.field || o.Limit != c.limit {
			t.Errorf("%v: %+v", c.err, o)
		}
		if strings.Contains(o.Message, "canary") {
			t.Errorf("%v: message %q", c.err, o.Message)
		}
	}
}

// No text of an outcome quotes anything: they are constants, and say what they are about.
func TestOutcomeTexts(t *testing.T) {
	for _, row := range table {
		if row.Message == "" || row.Kind == "" || strings.Contains(row.Message, "%") {
			t.Errorf("%v: %+v", row.err, row.Refusal)
		}
	}
}

// An exp in milliseconds is named as such. Its token is genuine.
func TestMilliseconds(t *testing.T) {
	claims, err := revocation.ParseClaims([]byte(`{"exp":1893456000000}`))
	if err != nil {
		t.Fatal(err)
	}
	o := Of(fmt.Errorf("%w: %w", token.ErrMalformed, claims.CheckExpiresAt()))
	if o.Kind != "malformed" || o.Field != "token" || o.ValueKind != "milliseconds" || !strings.HasPrefix(o.Message, "the token's exp: out_of_range (milliseconds)") {
		t.Errorf("%+v", o)
	}
}
