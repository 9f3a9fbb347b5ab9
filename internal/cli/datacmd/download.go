package datacmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/shared/atomicfile"
)

// errUnavailable means that a node is stale or not ready, so the backup should be tried on another node.
var errUnavailable = errors.New("no backup")

// backupDownload is the state of one download. The caller sets File, and sets Stale to accept a backup from a stale
// node.
type backupDownload struct {
	backupResult
	env    *cmdutil.Env
	client *http.Client
}

// save writes the backup of the node in use to b.File. If that node is unavailable, it tries all others.
func (b *backupDownload) save(ctx context.Context) (failures error) {
	for base := range b.env.EachNode {
		err := atomicfile.CreateFrom(b.File, func(w io.Writer) error { return b.fetch(ctx, base, w) })
		if err == nil {
			b.reportStored(ctx, base)
			return nil
		}
		failures = errors.Join(failures, err)
		if !errors.Is(failures, errUnavailable) {
			break
		}
	}
	return failures
}

// fetch streams a backup from the node to w and verifies it on the way.
func (b *backupDownload) fetch(ctx context.Context, base string, w io.Writer) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := fmt.Errorf("no answer from %s for %s (--timeout)", base, b.env.Timeout)
	timer := time.AfterFunc(b.env.Timeout, func() { cancel(silence) })
	defer timer.Stop()

	res, err := b.post(ctx, fmt.Sprintf("%s/backup?confirm=true&force=%t", base, b.Stale))
	if err != nil {
		return cmp.Or(context.Cause(ctx), b.env.ExplainFailure(err))
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusServiceUnavailable {
		return fmt.Errorf("%w from %w", errUnavailable, backupResponseError(base, res))
	}
	if res.StatusCode != http.StatusOK {
		return backupResponseError(base, res)
	}

	info, err := node.CheckBackup(io.TeeReader(&idleTimeoutReader{res.Body, timer, b.env.Timeout}, w))
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	b.Records = info.Records
	b.Shapes = info.Shapes
	b.Bytes = info.Bytes
	b.KeyID = info.KeyID.String()
	b.KeyFile, _ = url.PathUnescape(res.Header.Get("Revokd-Key-File"))
	return nil
}

// reportStored tells the node that the backup is stored, so that it updates its backup metric. Errors are ignored: the
// backup is good all the same.
func (b *backupDownload) reportStored(ctx context.Context, base string) {
	if b.Stale {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, b.env.Timeout)
	defer cancel()
	if res, err := b.post(ctx, base+"/backup/stored"); err == nil {
		res.Body.Close()
	}
}

func (b *backupDownload) post(ctx context.Context, target string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, target, nil)
	if err != nil {
		return nil, err
	}
	return b.client.Do(req)
}

// idleTimeoutReader resets timer after every read, so that the timer fires only if the download stalls.
type idleTimeoutReader struct {
	io.Reader
	timer   *time.Timer
	timeout time.Duration
}

func (r *idleTimeoutReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	r.timer.Reset(r.timeout)
	return n, err
}

// backupResponseError converts a response other than 200 to an error, with the node's message if there is one.
func backupResponseError(base string, res *http.Response) error {
	var refusal struct {
		Code    string `json:"code"`
		Message string `json:"message"`
	}
	b, err := io.ReadAll(io.LimitReader(res.Body, 64<<10))
	if err == nil && json.Unmarshal(b, &refusal) == nil && refusal.Message != "" {
		return fmt.Errorf("%s: %s", base, cmdutil.OneLine(refusal.Message))
	}
	if res.StatusCode == http.StatusForbidden || res.StatusCode == http.StatusUnauthorized {
		return fmt.Errorf("%s: %s", base, cmdutil.OneLine(strings.TrimSpace(string(b))))
	}
	return fmt.Errorf("%s/backup: unexpected answer %s: is this a revokd node of this version?", base, res.Status)
}
