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

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
)

// unreachable lists the sentinel errors that never reach a caller of the API, each with the reason.
var unreachable = map[string]string{
	"revocation.ErrInvalid":       "is a FieldError, which says more",
	"revocation.ErrKey":           "only for records from peers or the journal, and keys that cannot be used yet",
	"revocation.ErrRecord":        "only for bytes from peers or the journal",
	"revocation.ErrUnknownShape":  "only for records from peers or the journal",
	"revocation.ErrShapeConflict": "only for records from peers or the journal",
	"node.ErrSlack":               "only at startup",
	"journal.ErrLocked":           "only at startup",
	"journal.ErrNewerFormat":      "only at startup",
	"journal.ErrKeyMismatch":      "only at startup",
	"journal.ErrRecordSize":       "only at startup",
	"journal.ErrNotReplayed":      "only at startup",
	"journal.ErrNotJournal":       "only in the journal tools",
	"journal.ErrNotEmpty":         "only in the journal tools",
	"journal.ErrBackup":           "only for backups",
	"journal.ErrBusy":             "becomes node.ErrBusy",
	"journal.ErrClosed":           "becomes node.ErrNotReady",
	"journal.ErrInvalid":          "only for batches that the node does not make",
}

// reachable lists the sentinel errors that can reach a caller, by their names in the source.
var reachable = map[string]error{
	"token.ErrMalformed":           token.ErrMalformed,
	"token.ErrTooLarge":            token.ErrTooLarge,
	"token.ErrUnsigned":            token.ErrUnsigned,
	"token.ErrAlgorithm":           token.ErrAlgorithm,
	"token.ErrUnknownIssuer":       token.ErrUnknownIssuer,
	"token.ErrUnknownKey":          token.ErrUnknownKey,
	"token.ErrSignature":           token.ErrSignature,
	"token.ErrNotYetValid":         token.ErrNotYetValid,
	"token.ErrExpired":             token.ErrExpired,
	"token.ErrDuplicateClaim":      token.ErrDuplicateClaim,
	"token.ErrType":                token.ErrType,
	"token.ErrKind":                token.ErrKind,
	"token.ErrAudience":            token.ErrAudience,
	"token.ErrKeysUnavailable":     token.ErrKeysUnavailable,
	"token.ErrKeyless":             token.ErrKeyless,
	"token.ErrRefetchPending":      token.ErrRefetchPending,
	"token.ErrNoKeysYet":           token.ErrNoKeysYet,
	"token.ErrNoIssuer":            token.ErrNoIssuer,
	"revocation.ErrDuplicateClaim": revocation.ErrDuplicateClaim,
	"revocation.ErrFull":           revocation.ErrFull,
	"revocation.ErrShapes":         revocation.ErrShapes,
	"revocation.ErrWriterShapes":   revocation.ErrWriterShapes,
	"node.ErrNotReady":             node.ErrNotReady,
	"node.ErrClock":                node.ErrClock,
	"node.ErrTooMany":              node.ErrTooMany,
	"node.ErrBusy":                 node.ErrBusy,
	"node.ErrAck":                  node.ErrAck,
	"node.ErrVoters":               node.ErrVoters,
	"node.ErrEndsRules":            node.ErrEndsRules,
	"node.ErrKeys":                 node.ErrKeys,
	"node.ErrNoCluster":            node.ErrNoCluster,
	"node.ErrSession":              node.ErrSession,
	"node.ErrIdempotencyConflict":  node.ErrIdempotencyConflict,
	"node.ErrSuperseded":           node.ErrSuperseded,
	"node.ErrNoJournal":            node.ErrNoJournal,
	"node.ErrQuota":                node.ErrQuota,
	"node.ErrLockout":              node.ErrLockout,
	"revocation.ErrNoRule":         revocation.ErrNoRule,
	"node.ErrNoMajority":           node.ErrNoMajority,
	"node.ErrNoVoters":             node.ErrNoVoters,
	"journal.ErrDisk":              journal.ErrDisk,
	"journal.ErrFull":              journal.ErrFull,
}

// Every sentinel error in the source of the core packages has a refusal, or is listed as unreachable. So a new one
// cannot turn into "internal error" unnoticed.
func TestEverySentinelHasACode(t *testing.T) {
	for _, pkg := range []string{"token", "revocation", "node", "journal"} {
		for _, name := range sentinels(t, "../"+pkg) {
			name = pkg + "." + name
			err, ok := reachable[name]
			if !ok && unreachable[name] == "" {
				t.Errorf("%s is not listed, want it in reachable or unreachable", name)
			}
			if !ok {
				continue
			}

			o := Of(fmt.Errorf("wrapped: %w", err))
			if o.Unexpected() || o.Kind == "" || o.Message == "" {
				t.Errorf("Of(%s) = %+v, want a row of the table, with a kind and a message", name, o)
			}
		}
	}
}

// sentinels lists the exported error variables of a package.
func sentinels(t *testing.T, dir string) (names []string) {
	t.Helper()
	files, err := filepath.Glob(dir + "/*.go")
	if err != nil || len(files) == 0 {
		t.Fatalf("Glob in %s = %v, %v; want Go files", dir, files, err)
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

// A row of the table has a retry delay if and only if its code is Unavailable or ResourceExhausted.
func TestOnlyRetryableCodesHaveRetryAfter(t *testing.T) {
	for _, row := range table {
		retryable := row.Code == Unavailable || row.Code == ResourceExhausted
		if retryable != (row.RetryAfter > 0) {
			t.Errorf("the row of %q has the code %s and RetryAfter %d, want a delay: %t",
				row.err, row.Code, row.RetryAfter, retryable)
		}
	}
}

// Of takes the code, kind, field and limit from the errors that its argument wraps. An unknown error becomes Internal,
// and its text, here "canary", is not shown.
func TestOfTranslatesWrappedErrors(t *testing.T) {
	field := &revocation.FieldError{Field: "expires_at", Kind: "out_of_range", ValueKind: "time", Limit: "at most 1 h"}
	for _, c := range []struct {
		err                error
		code               Code
		kind, field, limit string
	}{
		{err: field, code: InvalidArgument, kind: "out_of_range", field: "expires_at", limit: "at most 1 h"},
		{
			err: fmt.Errorf("%w: %w", token.ErrMalformed, field), code: InvalidArgument, kind: "malformed",
			field: "token", limit: "at most 1 h",
		},
		{
			err: &inFieldError{"keep.token", token.ErrSignature}, code: InvalidArgument, kind: "signature",
			field: "keep.token",
		},
		{err: fmt.Errorf("a: %w", context.Canceled), code: Canceled, kind: "canceled"},
		{err: context.DeadlineExceeded, code: DeadlineExceeded, kind: "timeout"},
		{err: errors.New("canary"), code: Internal, kind: "internal"},
		{err: &inFieldError{"token", errors.New("canary")}, code: Internal, kind: "internal"},
	} {
		o := Of(c.err)
		if o.Code != c.code || o.Kind != c.kind || o.Field != c.field || o.Limit != c.limit {
			t.Errorf("Of(%v) = %+v, want code %s, kind %q, field %q and limit %q",
				c.err, o, c.code, c.kind, c.field, c.limit)
		}
		if strings.Contains(o.Message, "canary") {
			t.Errorf("Of(%v).Message = %q, want it without the text of the error", c.err, o.Message)
		}
	}
}

// Every row of the table has a kind and a fixed message, without formatting verbs.
func TestEveryRowHasKindAndFixedMessage(t *testing.T) {
	for _, row := range table {
		if row.Message == "" || row.Kind == "" || strings.Contains(row.Message, "%") {
			t.Errorf("the row of %q is %+v, want a kind, and a message without %%", row.err, row.Refusal)
		}
	}
}

// If a token's exp is in milliseconds, the refusal says so, instead of claiming that the token is not a JWT.
func TestExpInMillisecondsIsExplained(t *testing.T) {
	claims, err := revocation.ParseClaims([]byte(`{"exp":1893456000000}`))
	if err != nil {
		t.Fatal(err)
	}

	o := Of(fmt.Errorf("%w: %w", token.ErrMalformed, claims.CheckExpiresAt()))
	const want = "the token's exp: out_of_range (milliseconds)"
	if o.Kind != "malformed" || o.Field != "token" || o.ValueKind != "milliseconds" ||
		!strings.HasPrefix(o.Message, want) {
		t.Errorf("Of = %+v, want a malformed token, the value kind milliseconds and the message %q", o, want)
	}
}

// The peer learns why its replication session is closed, but nothing that was wrapped around that cause.
func TestSessionErrorNamesItsCause(t *testing.T) {
	got := Of(fmt.Errorf("canary: %w", node.SessionError("the peer has sent nothing for 5s")))
	want := "the replication session is closed: the peer has sent nothing for 5s"
	if got.Kind != "session" || got.Message != want {
		t.Errorf("Of(a SessionError) = %+v, want the kind session and the message %q", got, want)
	}
}
