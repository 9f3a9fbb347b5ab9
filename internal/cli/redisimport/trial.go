package redisimport

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gomodule/redigo/redis"
	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/internal/denylist"
)

// Outlook predicts how revokd would handle a key or command of the application.
type Outlook uint8

// The outlooks, in the order in which they are shown.
const (
	Works      Outlook = iota
	Differs            // accepted, with a [denylist.Difference]
	Unverified         // contains JWTs whose signing key the node may lack; needs --addr to tell
	NeedsFlag          // accepted once --redis-key gives the key layout
	Fails              // looks like part of a denylist, but would be rejected or misread
	Foreign            // unrelated data, which would be rejected
)

// SecondKeyAdvice says what helps if a node cannot verify some of the tokens in keys.
const SecondKeyAdvice = "a token that the node cannot verify reads as revoked. If refresh tokens have a second " +
	"secret or issuer, all of them do: add that to the file of --issuers, or use their jti in the key"

// Finding is a group of keys or commands with the same outlook. It contains no ids or values, so it is safe to print.
type Finding struct {
	Outlook Outlook
	Words   string // common prefix of the keys; may be empty
	Command string // name of the failing command; empty for keys
	Advice  string // the suggested layout, or the reason for the failure

	// [List.reclassifyAccepted] uses this to revise the outlook at the end of the scan.
	hasWholeTokens bool // the keys contain complete JWTs, not just ids
}

// Count is the number of keys and commands in a [Finding].
type Count struct{ Keys, Commands int64 }

// classifyCommand classifies a command and counts it in the findings. If isKey is set, args is a synthetic write that
// stands for an existing key.
func (l *List) classifyCommand(args [][]byte, isKey bool) {
	if l.cfg.Trial {
		l.addFinding(l.trial.Try(args, l.cfg.Now().UnixMilli()), args, isKey)
	}
}

// classifyScriptCommand is like classifyCommand for a command that a Lua script has issued. revokd runs no scripts, so
// a command that touches a denylist is recorded as a failing EVAL.
func (l *List) classifyScriptCommand(args [][]byte) {
	if r := l.trial.Try(args, l.cfg.Now().UnixMilli()); r.Denylist {
		eval := [][]byte{[]byte("EVAL")}
		_, r.Err = denylist.Unsupported(eval)
		l.addFinding(r, eval, false)
	}
}

// addFinding adds the prediction r for the command args to the findings.
func (l *List) addFinding(r denylist.Result, args [][]byte, isKey bool) {
	key := r.Key
	if key == nil && r.Err == nil {
		return
	}

	value := denylist.Value(args)
	var f Finding
	f.Words, _ = denylist.Purpose(key)
	kind, reason := denylist.Problem(r.Err)
	switch {
	case r.Err == nil:
		l.classifyAccepted(&f, r)
	case !r.Denylist && !denylist.Concerns(key, value) && kind != "session" && kind != "deletion" && kind != "tags":
		f.Outlook = Foreign
		if kind == "key" && value == nil && !isKey && !isDelete(args[0]) {
			l.recordAmbiguousRead(Finding{Outlook: NeedsFlag, Words: f.Words, Advice: denylist.Guess(key, nil)})
		}
	case kind == "key" && denylist.Guess(key, value) != "" && (!r.Denylist || denylist.Concerns(key, value)):
		f.Outlook, f.Advice = NeedsFlag, denylist.Guess(key, value)
	default:
		f.Outlook, f.Advice = Fails, reason
	}

	// Name the command if the advice is about it. The name of an unknown command is left out, because it is arbitrary
	// client input and may not be safe to print.
	if !isKey && f.Advice != "" && f.Outlook != NeedsFlag && f.Advice != denylist.AdviceCommand {
		f.Command = strings.ToUpper(string(args[0]))
	}

	// Bound the number of findings by dropping the prefix from further ones.
	if _, known := l.report.Findings[f]; !known && len(l.report.Findings) >= maxReportGroups {
		f.Words = ""
		if f.Outlook == NeedsFlag {
			f.Advice = "prefix:{jti}"
		}
	}

	count := l.report.Findings[f]
	if isKey {
		count.Keys++
	} else {
		count.Commands++
	}
	l.report.Findings[f] = count
}

// classifyAccepted sets the outlook of a command that the node would accept.
func (l *List) classifyAccepted(f *Finding, r denylist.Result) {
	refusal := l.verify(r.Tokens)
	switch {
	case refusal != "":
		f.Outlook, f.Advice = Fails, refusal
		return
	case r.Difference != "":
		f.Outlook, f.Advice = Differs, string(r.Difference)
	}

	f.hasWholeTokens = len(r.Tokens) > 0
}

// maxVerifyCallsPerKind is how many tokens of each kind the node is asked about.
const maxVerifyCallsPerKind = 100

// verify asks the node about the tokens, and returns the first reason for a rejection, or "". It also records their
// kinds in l.verifyResults, which is all that it does if Config.Verify is nil.
func (l *List) verify(tokens []denylist.Token) (refusal string) {
	for _, t := range tokens {
		l.report.Tokens = true
		k, known := l.verifyResults[t.Kind]
		if !known && len(l.verifyResults) >= maxReportGroups {
			continue
		}

		if k.calls < maxVerifyCallsPerKind && l.cfg.Verify != nil {
			k.calls++
			k.refusal = l.cfg.Verify(t.Raw)
		}
		l.verifyResults[t.Kind] = k
		refusal = cmp.Or(refusal, k.refusal)
	}
	return refusal
}

// verifyResult is what the node has said about tokens of one kind. After maxVerifyCallsPerKind calls, its last answer
// is reused.
type verifyResult struct {
	calls   int
	refusal string
}

// reclassifyAccepted downgrades findings that seemed to work, once all keys and commands have been seen. Keys with
// JWTs become [Unverified] if the tokens may have different signing keys and no node has verified them.
func (l *List) reclassifyAccepted() {
	several := len(l.verifyResults) > 1
	for kind := range l.verifyResults {
		several = several || kind.Refresh
	}

	settled := map[Finding]Count{}
	for f, n := range l.report.Findings {
		if f.hasWholeTokens && several && l.cfg.Verify == nil {
			f.Outlook = Unverified
			f.Command = ""
			f.Advice = "there are refresh tokens, or tokens of several kinds, and " + SecondKeyAdvice
		}
		f.hasWholeTokens = false
		settled[f] = Count{settled[f].Keys + n.Keys, settled[f].Commands + n.Commands}
	}
	l.report.Findings = settled
}

// isDelete reports whether command is the name of a command that deletes keys.
func isDelete(command []byte) bool {
	return strings.EqualFold(string(command), "DEL") || strings.EqualFold(string(command), "UNLINK")
}

// recordAmbiguousRead counts a read command that was classified as [Foreign], but would be a denylist lookup under the
// key layout in f.Advice. [List.finishFindings] decides later which it is.
func (l *List) recordAmbiguousRead(f Finding) {
	if l.ambiguousReads == nil {
		l.ambiguousReads = map[Finding]int64{}
	}
	if l.ambiguousReads[f] > 0 || len(l.ambiguousReads) < maxReportGroups {
		l.ambiguousReads[f]++
	}
}

// finishFindings reclassifies the reads that recordAmbiguousRead has recorded. A read carries no value, so only the
// writes to the same prefix show whether the keys are a denylist, and whether they name tokens or users.
func (l *List) finishFindings() {
	l.reclassifyAccepted()
	found := l.report.Findings
	for f, n := range l.ambiguousReads {
		other := Finding{Outlook: Foreign, Words: f.Words}
		if found[f] == (Count{}) {
			f.Advice = strings.Replace(f.Advice, "{jti}", "{user}", 1)
		}
		// Once there are maxReportGroups findings, reads are counted without their prefix, so found[other] may lack
		// them.
		if found[f] == (Count{}) || found[other].Commands < n {
			continue
		}
		found[f] = Count{found[f].Keys, found[f].Commands + n}
		found[other] = (Count{found[other].Keys, found[other].Commands - n})
		if found[other] == (Count{}) {
			delete(found, other)
		}
	}
	l.ambiguousReads = nil

	// If one pattern was guessed with both {jti} and {user}, merge the findings under {user}.
	for f, count := range l.report.Findings {
		ofUser := f
		ofUser.Advice = strings.Replace(f.Advice, "{jti}", "{user}", 1)
		if n, ok := l.report.Findings[ofUser]; ok && ofUser != f {
			l.report.Findings[ofUser] = Count{n.Keys + count.Keys, n.Commands + count.Commands}
			delete(l.report.Findings, f)
		}
	}
}

// Watch classifies the commands of other clients for the duration d. It uses MONITOR, which slows down a busy Redis.
// begun is called once all masters are being monitored.
func (l *List) Watch(ctx context.Context, d time.Duration, begun func()) error {
	watching, stop := context.WithCancel(ctx)
	defer stop()
	g, watching := errgroup.WithContext(watching)
	var mu sync.Mutex // guards waiting and l
	waiting := len(l.servers)

	for _, node := range l.servers {
		g.Go(func() error {
			return l.withConn(watching, node, func(c redis.Conn) error {
				if _, err := c.Do("MONITOR"); err != nil {
					return err
				}

				// The duration begins when the last master is being monitored.
				mu.Lock()
				waiting--
				if waiting == 0 {
					begun()
					time.AfterFunc(d, stop)
				}
				mu.Unlock()

				for {
					line, err := redis.String(redis.ReceiveWithTimeout(c, 0))
					if err != nil {
						return err
					}
					if database, args := parseMonitor(line); database == node.database && len(args) > 0 {
						mu.Lock()
						l.report.Commands++
						if scriptedCommand.MatchString(line) {
							l.classifyScriptCommand(args)
						} else {
							l.classifyCommand(args, false)
						}
						mu.Unlock()
					}
				}
			})
		})
	}

	if err := g.Wait(); !errors.Is(err, context.Canceled) {
		return err
	}
	return context.Cause(ctx)
}

// scriptedCommand matches a line of MONITOR whose command comes from a script, not from a client.
var scriptedCommand = regexp.MustCompile(`^\S+ \[\d+ lua\]`)

// parseMonitor reads a line such as: 1339518083.107412 [0 127.0.0.1:60866] "get" "a"
func parseMonitor(line string) (database int, args [][]byte) {
	_, line, _ = strings.Cut(line, " [")
	number, _, _ := strings.Cut(line, " ")
	database, err := strconv.Atoi(number)
	at := strings.Index(line, `] "`)
	if err != nil || at < 0 {
		return 0, nil
	}

	line = line[at+1:]
	for strings.HasPrefix(line, " ") {
		quoted, err := strconv.QuotedPrefix(line[1:])
		if err != nil {
			return 0, nil
		}
		arg, _ := strconv.Unquote(quoted) // QuotedPrefix has checked it
		args = append(args, []byte(arg))
		line = line[1+len(quoted):]
	}
	return database, args
}
