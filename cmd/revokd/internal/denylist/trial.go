package denylist

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gomodule/redigo/redis"
	"golang.org/x/sync/errgroup"

	keys "github.com/revokd/revokd/internal/front/redis"
)

// Outlook says what becomes of keys or commands when the application sends them to revokd.
type Outlook uint8

// The outlooks, in the order in which they are shown.
const (
	Works     Outlook = iota
	NeedsFlag         // they work with a layout
	Fails             // they seem to belong to a denylist, and are refused
	Foreign           // they are other data, and are refused
)

// Finding is what keys or commands have in common. It has no id and no value.
type Finding struct {
	Outlook Outlook
	Words   string // at the beginning of the keys; may be empty
	Command string // that fails; empty for keys
	Advice  string // the layout, or why they fail
}

// Count counts what has a [Finding].
type Count struct{ Keys, Commands int64 }

// try adds a command to the findings, or a key if the command is one that would have written it.
func (l *List) try(args [][]byte, isKey bool) {
	key, err := l.cfg.Keys.Try(args)
	if key == nil && err == nil {
		return
	}
	value := keys.Value(args)
	var f Finding
	f.Words, _ = keys.Purpose(key)
	kind, reason := keys.Problem(err)
	switch {
	case err == nil:
	case !keys.Concerns(key, value) && kind != "session" && kind != "deletion" && kind != "tags":
		f.Outlook = Foreign
		if kind == "key" && value == nil && !isKey && !deletes(args[0]) {
			l.doubt(Finding{Outlook: NeedsFlag, Words: f.Words, Advice: keys.Guess(key, nil)})
		}
	case kind == "key" && keys.Guess(key, value) != "":
		f.Outlook, f.Advice = NeedsFlag, keys.Guess(key, value)
	default:
		if f.Outlook, f.Advice = Fails, reason; !isKey && kind != "command" {
			f.Command = strings.ToUpper(string(args[0]))
		}
	}
	if _, known := l.report.Findings[f]; !known && len(l.report.Findings) >= maxKinds {
		if f.Words = ""; f.Outlook == NeedsFlag {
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

func deletes(command []byte) bool {
	return strings.EqualFold(string(command), "DEL") || strings.EqualFold(string(command), "UNLINK")
}

// doubt notes the layout of a command that counts as other data only because it has no value.
func (l *List) doubt(f Finding) {
	if l.doubted == nil {
		l.doubted = map[Finding]int64{}
	}
	if l.doubted[f] > 0 || len(l.doubted) < maxKinds {
		l.doubted[f]++
	}
}

// settle gives reads the layout that the writes of such keys have shown. A read has no value, so it cannot show that
// its key is a revocation, or the time of a user.
func (l *List) settle() {
	found := l.report.Findings
	for f, n := range l.doubted {
		other := Finding{Outlook: Foreign, Words: f.Words}
		if found[f] == (Count{}) {
			f.Advice = strings.Replace(f.Advice, "{jti}", "{user}", 1)
		}
		if found[f] == (Count{}) || found[other].Commands < n { // the latter: beyond maxKinds, findings have no words
			continue
		}
		found[f] = Count{found[f].Keys, found[f].Commands + n}
		if found[other] = (Count{found[other].Keys, found[other].Commands - n}); found[other] == (Count{}) {
			delete(found, other)
		}
	}
	l.doubted = nil
	for f, count := range l.report.Findings {
		ofUser := f
		ofUser.Advice = strings.Replace(f.Advice, "{jti}", "{user}", 1)
		if n, ok := l.report.Findings[ofUser]; ok && ofUser != f {
			l.report.Findings[ofUser] = Count{n.Keys + count.Keys, n.Commands + count.Commands}
			delete(l.report.Findings, f)
		}
	}
}

// Watch adds the commands that other clients send for some time to the findings. It uses MONITOR, which slows a busy
// Redis down. begun is called when all masters report.
func (l *List) Watch(ctx context.Context, d time.Duration, begun func()) error {
	watching, stop := context.WithCancel(ctx)
	defer stop()
	g, watching := errgroup.WithContext(watching)
	var mu sync.Mutex
	waiting := len(l.nodes)
	for _, node := range l.nodes {
		g.Go(func() error {
			return l.with(watching, node, func(c redis.Conn) error {
				if _, err := c.Do("MONITOR"); err != nil {
					return err
				}
				mu.Lock()
				if waiting--; waiting == 0 {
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
						l.try(args, false)
						mu.Unlock()
					}
				}
			})
		})
	}
	if err := g.Wait(); !errors.Is(err, context.Canceled) {
		return err
	}
	l.settle()
	return context.Cause(ctx)
}

// parseMonitor reads a line such as: 1339518083.107412 [0 127.0.0.1:60866] "get" "a"
func parseMonitor(line string) (database int, args [][]byte) {
	_, line, _ = strings.Cut(line, " [")
	number, _, _ := strings.Cut(line, " ")
	database, err := strconv.Atoi(number)
	at := strings.Index(line, `] "`)
	if err != nil || at < 0 {
		return 0, nil
	}
	for line = line[at+1:]; strings.HasPrefix(line, " "); {
		quoted, err := strconv.QuotedPrefix(line[1:])
		if err != nil {
			return 0, nil
		}
		arg, _ := strconv.Unquote(quoted) // QuotedPrefix has checked it
		args, line = append(args, []byte(arg)), line[1+len(quoted):]
	}
	return database, args
}
