package cmdutil

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/keyless"
	"github.com/revokd/revokd/internal/shared/wire"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// PrintFatal writes a fatal error message to w: as a JSON log line if [Env.JSONLog] is set, and otherwise as text.
func (c *Env) PrintFatal(w io.Writer, message string) {
	if c.JSONLog.Load() {
		NewLoggers(w, true, LogLevels{}).Root.Error(message)
	} else {
		fmt.Fprintf(w, "revokd: %s\n", message)
	}
}

// PrintError writes an error to stderr, as text or as one JSON object.
func (c *Env) PrintError(err error) {
	code, message, detail := Describe(err)
	receipt := wire.Detail[revokdv1.Receipt](err)
	var underReplicated *UnderReplicatedError
	errors.As(err, &underReplicated)

	if c.Output != "json" {
		open, ask := errors.AsType[*NeedsConfirmationError](err)
		if ask {
			why := "deny every token, or every token of an issuer"
			switch detail.GetKind() {
			case "lockout":
				why = "refuse the next login too"
			case "withdrawal":
				why = "accept tokens again"
			}
			message = fmt.Sprintf("nothing was done, because this would %s\n%s To do it, repeat the command with --confirm %s",
				why, ConfirmText(open.Asked, err), open.Asked.GetCode())
		}

		c.PrintFatal(c.Stderr, message)
		if receipt != nil {
			fmt.Fprintf(c.Stderr, "receipt: %s\n", ReceiptText(receipt))
		}
		if underReplicated != nil {
			fmt.Fprintf(c.Stderr, "To wait for the others again, repeat the command with --idempotency-key %s.\n",
				underReplicated.Key)
		}
		return
	}

	var out struct {
		Error struct {
			Code    string `json:"code,omitempty"`
			Message string `json:"message"`
			Kind    string `json:"kind,omitempty"`
			Field   string `json:"field,omitempty"`
			Limit   string `json:"limit,omitempty"`

			// Set if the write is durable on the node, but too few other nodes have confirmed it.
			Receipt        json.RawMessage `json:"receipt,omitempty"`
			IdempotencyKey string          `json:"idempotencyKey,omitempty"`

			Confirmation json.RawMessage `json:"confirmation,omitempty"` // set if the write needs --confirm
		} `json:"error"`
	}

	if open, ok := errors.AsType[*NeedsConfirmationError](err); ok {
		if b, err := CompactJSON(open.Asked); err == nil {
			out.Error.Confirmation = b
		}
	}
	if receipt != nil {
		if b, err := CompactJSON(receipt); err == nil {
			out.Error.Receipt = b
		}
	}
	if underReplicated != nil {
		out.Error.IdempotencyKey = underReplicated.Key
	}
	out.Error.Code = code
	out.Error.Message = message
	out.Error.Kind = detail.GetKind()
	out.Error.Field = detail.GetField()
	out.Error.Limit = detail.GetLimit()

	if b, err := json.Marshal(out); err == nil {
		fmt.Fprintf(c.Stderr, "%s\n", b)
	}
}

// Describe splits an error into the node's error code, a one-line message and the node's error detail. code and detail
// are empty if err is not an RPC error.
func Describe(err error) (code, message string, detail *revokdv1.ErrorDetail) {
	var remote *connect.Error
	if !errors.As(err, &remote) {
		return "", OneLine(err.Error()), nil
	}

	detail = wire.Detail[revokdv1.ErrorDetail](err)
	message = remote.Message()
	if message == "" {
		message = remote.Code().String()
	}
	return remote.Code().String(), WithDetail(message, detail), detail
}

// WithDetail words a node's message for the user of a command. It adds the offending field and the exceeded limit from
// detail, which may be nil, unless the message already has them.
func WithDetail(message string, detail *revokdv1.ErrorDetail) string {
	const advice = "only if you know that it is authentic, add --verified"
	message = strings.Replace(message, keyless.IfAccepted+keyless.Mark, advice, 1)
	if f := detail.GetField(); f != "" && !strings.Contains(message, f) {
		message = f + ": " + message
	}
	if l := detail.GetLimit(); l != "" && !strings.Contains(message, l) {
		message += ": " + l
	}
	return OneLine(message)
}

// OneLine makes a string from a server safe to print: it replaces control characters with spaces and redacts tokens.
// That includes the characters of Unicode that break a line or change its direction.
func OneLine(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp, unicode.Bidi_Control) {
			return ' '
		}
		return r
	}, WithoutTokens(s))
}

// tokenPattern matches secrets: a whole or truncated JWT (its base64 header begins with "ey"), a revokd bearer token
// (rvk_) or a cluster secret (rvs1).
var tokenPattern = regexp.MustCompile(`\bey[JAK0I][\w-]{6,}(\.[\w-]*)*|\brvk_[\w-]{6,}|\brvs1[\w-]{40,}`)

// dottedWord matches what may be a damaged JWT.
var dottedWord = regexp.MustCompile(`\w[\w-]*(?:\.[\w-]+)+`)

// WithoutTokens redacts tokens, also damaged ones. A token typed in the wrong place would otherwise be echoed in an
// error, which may end up in a log.
func WithoutTokens(message string) string {
	message = dottedWord.ReplaceAllStringFunc(message, func(word string) string {
		if token.Resembles(word) {
			return "(a token)"
		}
		return word
	})
	return tokenPattern.ReplaceAllString(message, "(a token)")
}

// ConfirmText describes the effect of a write that needs the user's confirmation. asked is the node's request for that
// confirmation, and err is the error in which it arrived.
func ConfirmText(asked *revokdv1.Confirmation, err error) string {
	if wire.Detail[revokdv1.ErrorDetail](err).GetKind() == "withdrawal" {
		return "After the withdrawal, " + OneLine(asked.GetEffect()) + "."
	}
	whose := ""
	if len(asked.GetIssuers()) > 0 {
		whose = " (" + strings.Join(asked.GetIssuers(), ", ") + ")"
	}
	return fmt.Sprintf("This denies %s. The node has %s now.",
		OneLine(asked.GetEffect()+whose), Count(asked.GetLiveRecords(), "record"))
}

// NeedsConfirmationError is the error of a dangerous write that the node executes only if it is repeated with the code
// in Asked.
type NeedsConfirmationError struct {
	Err   error
	Asked *revokdv1.Confirmation
}

func (e *NeedsConfirmationError) Error() string { return e.Err.Error() }
func (e *NeedsConfirmationError) Unwrap() error { return e.Err }

// UnderReplicatedError is the error of a write that is durable on one node, but that too few other nodes have
// confirmed. Repeating the write with the same Key waits for them again.
type UnderReplicatedError struct {
	Err error
	Key string // idempotency key of the write
}

func (e *UnderReplicatedError) Error() string { return e.Err.Error() }
func (e *UnderReplicatedError) Unwrap() error { return e.Err }
