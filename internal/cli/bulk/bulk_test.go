package bulk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// fakeNode implements RevokeStream. It records the jtis that it receives, and fails as its fields say.
type fakeNode struct {
	revokdv1connect.UnimplementedRevocationServiceHandler

	mu      sync.Mutex
	jtis    map[string]int // how often each was sent
	streams int
	options *revokdv1.WriteOptions

	// fail, if set, is called for each received message; an error ends the stream. Streams are numbered from 1, and the
	// messages of a stream from 0.
	fail func(stream, message int) error
	// finalErr, if set, is returned instead of the receipt after all items have been acknowledged.
	finalErr error
	// confirm, if set, makes the receipt of a stream, and the error that follows it.
	confirm func(stream int) (*revokdv1.Receipt, error)
	// refuse, if set, returns the error for an item, or nil to accept it.
	refuse func(jti string) *revokdv1.ItemError
}

func (n *fakeNode) RevokeStream(_ context.Context, s *connect.BidiStream[revokdv1.RevokeStreamRequest, revokdv1.RevokeStreamResponse]) error {
	n.mu.Lock()
	n.streams++
	stream := n.streams
	n.mu.Unlock()

	var out revokdv1.RevokeStreamResponse
	for message := 0; ; message++ {
		in, err := s.Receive()
		if errors.Is(err, io.EOF) {
			if n.finalErr != nil {
				return n.finalErr
			}
			out.Errors = nil
			if n.confirm != nil {
				out.Receipt, err = n.confirm(stream)
				return errors.Join(err, s.Send(&out))
			}
			out.Receipt = &revokdv1.Receipt{Confirmed: []string{"n1"}}
			return s.Send(&out)
		}
		if err != nil {
			return err
		}

		if n.fail != nil {
			if err := n.fail(stream, message); err != nil {
				return err
			}
		}
		out.Errors = nil
		n.store(in, &out)
		if err := s.Send(&out); err != nil {
			return err
		}
	}
}

// store stores the items of one message, and adds them to the totals in out.
func (n *fakeNode) store(in *revokdv1.RevokeStreamRequest, out *revokdv1.RevokeStreamResponse) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if in.GetOptions() != nil {
		n.options = in.GetOptions()
	}
	if len(out.GetNotes()) == 0 {
		out.Notes = []*revokdv1.CountedNote{{Note: &revokdv1.Note{Kind: "no_token_seen"}}}
	}

	for _, item := range in.GetItems() {
		out.Notes[0].Items++
		jti := item.GetMatch().GetClaims()["jti"]
		index := out.GetAcknowledged()
		out.Acknowledged++
		if n.refuse != nil {
			if e := n.refuse(jti); e != nil {
				out.Refused++
				out.Errors = append(out.Errors, &revokdv1.IndexedError{Index: index, Error: e})
				continue
			}
		}
		if n.jtis[jti] > 0 {
			out.Covered++
		} else {
			out.Revoked++
		}
		n.jtis[jti]++
	}
}

// client starts a server for n, and returns a client of it.
func (n *fakeNode) client(t *testing.T) revokdv1connect.RevocationServiceClient {
	t.Helper()
	n.jtis = map[string]int{}
	mux := http.NewServeMux()
	mux.Handle(revokdv1connect.NewRevocationServiceHandler(n))
	srv := httptest.NewUnstartedServer(mux)
	srv.Config.Protocols = new(http.Protocols)
	srv.Config.Protocols.SetUnencryptedHTTP2(true)
	srv.Start()

	transport := &http.Transport{Protocols: srv.Config.Protocols}
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		srv.Close()
	})
	return revokdv1connect.NewRevocationServiceClient(&http.Client{Transport: transport}, srv.URL)
}

// noBackoff replaces the backoff between retries, so that tests do not wait.
func noBackoff(context.Context, int) {}

// makeList returns a list of n lines, of which every hundredth is malformed, with its ids and the numbers of the bad
// lines.
func makeList(n int) (text []byte, ids []string, bad []int64) {
	var b bytes.Buffer
	for i := 1; i <= n; i++ {
		if i%100 == 0 {
			bad = append(bad, int64(i))
			b.WriteString([]string{`{"jti":7}`, `{"user":"x","oops":1}`, `nonsense`, `{"match":{}}`}[i/100%4] + "\n")
			continue
		}
		id := fmt.Sprintf("id-%d", i)
		ids = append(ids, id)
		fmt.Fprintf(&b, `{"jti":%q,"iss":"https://id.example","exp":1900000000}`+"\n", id)
	}
	return b.Bytes(), ids, bad
}

// countMissing returns how many of the ids n has not stored.
func (n *fakeNode) countMissing(ids []string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	missing := 0
	for _, id := range ids {
		if n.jtis[id] == 0 {
			missing++
		}
	}
	return missing
}

// Run reports the lines that the parser or the node rejects, in order, and revokes all others. The test also checks
// that the progress never moves back, and that the node receives the configured ack level.
func TestRunContinuesAfterRejectedLines(t *testing.T) {
	text, ids, bad := makeList(20_000)
	// The node rejects id-7777 and id-17777, which are on the lines with these numbers.
	n := &fakeNode{refuse: func(jti string) *revokdv1.ItemError {
		if strings.HasSuffix(jti, "7777") {
			return &revokdv1.ItemError{Code: "invalid_argument", Message: "refused by the node"}
		}
		return nil
	}}
	client := n.client(t)

	var refused []int64
	last := Progress{}
	done, err := Run(t.Context(), Config{
		Service: client, Input: bytes.NewReader(text),
		Options: &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_LOCAL},
		Refused: func(r Refusal) error { refused = append(refused, r.Line); return nil },
		Settled: func(p Progress) error {
			if p.Line < last.Line || p.Offset < last.Offset {
				t.Errorf("Settled got %+v after %+v, want no step back", p, last)
			}
			last = p
			return nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}

	// Exactly the malformed lines and the two that the node rejects are reported.
	want := slices.Sorted(slices.Values(append(slices.Clone(bad), 7777, 17777)))
	if !slices.Equal(refused, want) {
		t.Errorf("Run reported the lines %v as refused, want %v", refused, want)
	}
	if missing := n.countMissing(ids); missing != 2 {
		t.Errorf("%d ids did not arrive, want the 2 that were refused", missing)
	}

	// The final progress accounts for every line.
	wantDone := Progress{Offset: int64(len(text)), Line: 20_000, Revoked: int64(20_000 - len(want)), Refused: int64(len(want))}
	if done != wantDone {
		t.Errorf("Run = %+v, want %+v", done, wantDone)
	}

	// The write options were passed on.
	if n.options.GetAck() != revokdv1.AckLevel_ACK_LEVEL_LOCAL {
		t.Errorf("the node got the ack level %v, want local", n.options.GetAck())
	}
}

// Run reports each kind of note (a warning from the node) and each ignored column once, however many lines and retries
// there are.
func TestRunReportsNotesOnce(t *testing.T) {
	// The list has 2000 lines with the unused columns ip and userId. The fake node counts each line in a no_token_seen
	// note. Its first stream breaks, so that lines are sent twice.
	text := strings.Repeat(`{"jti":"a","ip":"x"}`+"\n"+`{"jti":"b","userId":7,"ip":"x"}`+"\n", 1000)
	n := &fakeNode{fail: func(stream, message int) error {
		if stream == 1 && message == 1 {
			return connect.NewError(connect.CodeUnavailable, errors.New("restart"))
		}
		return nil
	}}

	var reported []string
	_, err := Run(t.Context(), Config{
		Service: n.client(t), Input: strings.NewReader(text), waitBeforeRetry: noBackoff,
		Ignored: func(columns []string) { reported = append(reported, columns...) },
		Noted: func(notes []*revokdv1.CountedNote) {
			for _, n := range notes {
				reported = append(reported, fmt.Sprint(n.GetNote().GetKind(), " ", n.GetItems()))
			}
		},
	})
	if want := []string{`"ip"`, `"userId"`, "no_token_seen 2000"}; err != nil || !slices.Equal(reported, want) {
		t.Errorf("Run reported %q, %v; want %q", reported, err, want)
	}
}

// A run that resumes from the progress of an interrupted one loses no line, and reports no line twice.
func TestRunResumesFromProgress(t *testing.T) {
	text, ids, bad := makeList(20_000)
	n := &fakeNode{}
	client := n.client(t)

	// Cancel the first run once it is past line 7000.
	ctx, cancel := context.WithCancel(t.Context())
	var refused []int64
	cfg := Config{
		Service: client, Input: bytes.NewReader(text),
		Refused: func(r Refusal) error { refused = append(refused, r.Line); return nil },
		Settled: func(p Progress) error {
			if p.Line > 7000 {
				cancel()
			}
			return nil
		},
	}
	first, err := Run(ctx, cfg)
	if !errors.Is(err, context.Canceled) || first.Line <= 7000 || first.Line >= 20_000 {
		t.Fatalf("first Run = %+v, %v; want context.Canceled between lines 7000 and 20000", first, err)
	}
	if bytes.Count(text[:first.Offset], []byte("\n")) != int(first.Line) {
		t.Fatalf("first Run: offset = %d, want the end of line %d", first.Offset, first.Line)
	}

	// Resume from its progress.
	cfg.Input, cfg.Start = bytes.NewReader(text[first.Offset:]), first
	done, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if missing := n.countMissing(ids); missing != 0 {
		t.Errorf("the node lacks %d ids after both runs, want 0", missing)
	}
	if !slices.Equal(refused, bad) {
		t.Errorf("refused lines %v, want %v", refused, bad)
	}
	if done.Line != 20_000 || done.Revoked+done.Covered+done.Refused != 20_000 {
		t.Errorf("second Run = %+v, want 20000 lines, each counted once", done)
	}
}

// Run returns when its context is canceled, even while both the input and the node are blocked.
func TestRunReturnsOnCancelWhileBlocked(t *testing.T) {
	// Each chunk of lines has its own stream. The node serves the first stream, and hangs on the second.
	nodeBlocked, release, settled := make(chan struct{}), make(chan struct{}), make(chan struct{}, 1)
	n := &fakeNode{fail: func(stream, _ int) error {
		if stream > 1 {
			close(nodeBlocked)
			<-release
		}
		return nil
	}}
	client := n.client(t)
	t.Cleanup(func() { close(release) })

	ctx, cancel := context.WithCancel(t.Context())
	in, out := io.Pipe()
	result := make(chan error, 1)
	go func() {
		_, err := Run(ctx, Config{Service: client, Input: in, Settled: func(Progress) error { settled <- struct{}{}; return nil }})
		result <- err
	}()

	// The node acknowledges the first line. It never answers the second, and the input stays open.
	fmt.Fprintln(out, `{"jti":"a"}`)
	<-settled
	fmt.Fprintln(out, `{"jti":"b"}`)
	<-nodeBlocked
	cancel()
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Errorf("Run = %v, want context.Canceled", err)
	}
}

// If four streams break at their second message, Run delivers all lines over a fifth.
func TestRunRetriesBrokenStreams(t *testing.T) {
	text, ids, _ := makeList(2000)
	n := &fakeNode{fail: func(stream, message int) error {
		if stream <= 4 && message == 1 {
			return connect.NewError(connect.CodeUnavailable, errors.New("going away"))
		}
		return nil
	}}

	// The long chunkDelay keeps all lines in one chunk, so each further stream is a retry.
	client := n.client(t)
	done, err := Run(t.Context(), Config{
		Service: client, Input: bytes.NewReader(text), waitBeforeRetry: noBackoff, chunkDelay: time.Hour,
	})
	if err != nil || done.Line != 2000 {
		t.Fatalf("Run = %+v, %v; want 2000 lines and no error", done, err)
	}
	if missing := n.countMissing(ids); missing != 0 || n.streams != 5 {
		t.Errorf("the node lacks %d ids after %d streams, want 0 after 5", missing, n.streams)
	}
}

// If the node stores all lines but sends no receipt, it is unknown whether they were replicated. Run then returns
// ErrUnconfirmed, unless the ack level is local, which requires no replication.
func TestRunReportsMissingConfirmation(t *testing.T) {
	text, _, _ := makeList(50)
	tooFew := connect.NewError(connect.CodeDeadlineExceeded, errors.New("fewer than asked for"))
	for _, tc := range []struct {
		name            string
		finalErr        error // the node's error after it has stored all lines
		ack             revokdv1.AckLevel
		wantUnconfirmed bool
	}{
		{
			name: "too few confirm, default ack", finalErr: tooFew, ack: revokdv1.AckLevel_ACK_LEVEL_UNSPECIFIED,
			wantUnconfirmed: true,
		},
		{
			name: "too few confirm, ack quorum", finalErr: tooFew, ack: revokdv1.AckLevel_ACK_LEVEL_QUORUM,
			wantUnconfirmed: true,
		},
		{
			name: "the node went away", finalErr: connect.NewError(connect.CodeUnavailable, errors.New("gone")),
			ack: revokdv1.AckLevel_ACK_LEVEL_ALL, wantUnconfirmed: true,
		},
		{
			name:     "the node went away, ack local",
			finalErr: connect.NewError(connect.CodeUnavailable, errors.New("gone")),
			ack:      revokdv1.AckLevel_ACK_LEVEL_LOCAL, wantUnconfirmed: false,
		},
		{name: "confirmed", ack: revokdv1.AckLevel_ACK_LEVEL_QUORUM, wantUnconfirmed: false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n := &fakeNode{finalErr: tc.finalErr}
			var receipt *revokdv1.Receipt
			done, err := Run(t.Context(), Config{
				Service: n.client(t), Input: bytes.NewReader(text), Options: &revokdv1.WriteOptions{Ack: tc.ack},
				waitBeforeRetry: noBackoff,
				Confirmed:       func(r *revokdv1.Receipt) { receipt = r },
			})

			if tc.wantUnconfirmed && !errors.Is(err, ErrUnconfirmed) {
				t.Errorf("Run = %v, want ErrUnconfirmed", err)
			}
			if !tc.wantUnconfirmed && err != nil {
				t.Errorf("Run = %v, want nil", err)
			}
			if tc.wantUnconfirmed && connect.CodeOf(err) != connect.CodeOf(tc.finalErr) {
				t.Errorf("Run = %v, want the code of the node's error %v", err, tc.finalErr)
			}

			// In every case all lines count as done. Confirmed is called only if the node sent a receipt.
			gotReceipt, wantReceipt := receipt != nil, tc.finalErr == nil
			if done.Line != 50 || gotReceipt != wantReceipt {
				t.Errorf("Run = %+v with receipt %v; want 50 lines, and a receipt: %v", done, receipt, wantReceipt)
			}
		})
	}
}

// Run gives up after maxAttempts, or at once if a retry cannot help, and returns the node's reason.
func TestRunGivesUpWithCause(t *testing.T) {
	text, _, _ := makeList(50)
	for _, tc := range []struct {
		name        string
		node        *fakeNode
		wantStreams int
		wantErr     string
	}{
		{
			name: "an unavailable node is retried",
			node: &fakeNode{fail: func(int, int) error {
				return connect.NewError(connect.CodeUnavailable, errors.New("disk"))
			}},
			wantStreams: maxAttempts, wantErr: "disk",
		},
		{
			name: "a denied permission is not retried",
			node: &fakeNode{fail: func(int, int) error {
				return connect.NewError(connect.CodePermissionDenied, errors.New("no writer"))
			}},
			wantStreams: 1, wantErr: "no writer",
		},
		{name: "a full table is retried", node: &fakeNode{refuse: func(jti string) *revokdv1.ItemError {
			if jti == "id-20" {
				return &revokdv1.ItemError{Code: "resource_exhausted", Message: "table is full"}
			}
			return nil
		}}, wantStreams: maxAttempts, wantErr: "line 20: table is full"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n := tc.node
			client := n.client(t)

			done, err := Run(t.Context(), Config{
				Service: client, Input: bytes.NewReader(text), waitBeforeRetry: noBackoff,
			})
			if err == nil || !strings.Contains(err.Error(), tc.wantErr) {
				t.Errorf("Run = %v, want an error with %q", err, tc.wantErr)
			}
			if n.streams != tc.wantStreams {
				t.Errorf("Run opened %d streams, want %d", n.streams, tc.wantStreams)
			}

			// None of these nodes has stored line 20, so a resumed run must not skip it.
			if done.Line >= 20 {
				t.Errorf("Run = %+v, want it to stop before line 20, which was not stored", done)
			}
		})
	}
}

// Run reports the right byte offset, line number and counts for blank, malformed and overlong lines, and for any line
// ending. The expected Offset is the length of the text, or 0 if all lines are blank.
func TestRunCountsUnusualLines(t *testing.T) {
	line := `{"jti":"a"}`
	for _, tc := range []struct {
		name, text string
		want       Progress
	}{
		{"empty", "", Progress{}},
		{"blank lines", "\n  \n\r\n", Progress{}},
		{"no newline at the end", line + "\n" + `{"jti":"b"}`, Progress{Offset: 23, Line: 2, Revoked: 2}},
		{"windows line ends", line + "\r\n", Progress{Offset: 13, Line: 1, Revoked: 1}},
		{"only bad lines", "x\ny\n", Progress{Offset: 4, Line: 2, Refused: 2}},
		{"blank line between", "x\n\n" + line + "\n", Progress{Offset: 15, Line: 3, Revoked: 1, Refused: 1}},
		{"too long", `{"jti":"` + strings.Repeat("a", 100_000) + "\"}\n" + line + "\n", Progress{Offset: 100_023, Line: 2, Revoked: 1, Refused: 1}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n := &fakeNode{}
			done, err := Run(t.Context(), Config{
				Service: n.client(t), Input: strings.NewReader(tc.text), waitBeforeRetry: noBackoff,
			})
			if err != nil || done != tc.want {
				t.Errorf("Run = %+v, %v; want %+v", done, err, tc.want)
			}
		})
	}
}

// brokenReader fails after its text.
type brokenReader struct{ text io.Reader }

func (r brokenReader) Read(p []byte) (int, error) {
	n, err := r.text.Read(p)
	if errors.Is(err, io.EOF) {
		err = errors.New("input/output error")
	}
	return n, err
}

// After a read error, Run still sends the lines before it, and returns the error.
func TestRunReturnsReadError(t *testing.T) {
	n := &fakeNode{}
	done, err := Run(t.Context(), Config{
		Service: n.client(t), Input: brokenReader{strings.NewReader("{\"jti\":\"a\"}\n")}, waitBeforeRetry: noBackoff,
	})
	if err == nil || !strings.Contains(err.Error(), "input/output error") || done.Revoked != 1 {
		t.Errorf("Run = %+v, %v; want 1 revoked and the read error", done, err)
	}
}

// An error from the Refused or Settled callback ends Run with that error.
func TestRunStopsOnCallbackError(t *testing.T) {
	text, _, _ := makeList(500) // has malformed lines, so Refused is called too
	full := errors.New("disk full")
	n := &fakeNode{}
	client := n.client(t)
	for _, cfg := range []Config{
		{Refused: func(Refusal) error { return full }},
		{Settled: func(Progress) error { return full }},
	} {
		cfg.Service, cfg.Input, cfg.waitBeforeRetry = client, bytes.NewReader(text), noBackoff
		if _, err := Run(t.Context(), cfg); !errors.Is(err, full) {
			t.Errorf("Run (Refused fails: %t, Settled fails: %t) = %v, want %v",
				cfg.Refused != nil, cfg.Settled != nil, err, full)
		}
	}
}

// Lines from a slow input are sent without waiting for a full chunk.
func TestRunSendsSlowInputPromptly(t *testing.T) {
	n := &fakeNode{}
	client := n.client(t)
	in, out := io.Pipe()
	settled := make(chan Progress, 10)
	result := make(chan error, 1)
	go func() {
		_, err := Run(t.Context(), Config{Service: client, Input: in, Settled: func(p Progress) error { settled <- p; return nil }})
		result <- err
	}()

	// Write each line only after the previous one was acknowledged. If Run waited for more input, this would hang.
	for i := range 3 {
		fmt.Fprintf(out, "{\"jti\":\"%d\"}\n", i)
		if p := <-settled; p.Revoked != int64(i+1) {
			t.Errorf("progress after line %d = %+v, want %[1]d revoked", i+1, p)
		}
	}

	out.Close()
	if err := <-result; err != nil {
		t.Errorf("Run = %v, want nil", err)
	}
}

// If a node dies after storing a chunk but before its peers confirm it, the chunk may be lost. Run therefore sends the
// whole chunk again to the next node.
func TestFailOverRepeatsUnconfirmedLines(t *testing.T) {
	text, ids, _ := makeList(50)
	dying, next := &fakeNode{finalErr: connect.NewError(connect.CodeUnavailable, errors.New("gone"))}, new(fakeNode)
	// Run calls the node through this wrapper, so that FailOver can swap the client inside it.
	inUse := &struct {
		revokdv1connect.RevocationServiceClient
	}{dying.client(t)}

	_, err := Run(t.Context(), Config{
		Service: inUse, Input: bytes.NewReader(text), waitBeforeRetry: noBackoff,
		FailOver: func(context.Context) { inUse.RevocationServiceClient = next.client(t) },
	})
	if missing := next.countMissing(ids); err != nil || missing != 0 {
		t.Errorf("Run = %v, and the next node lacks %d ids; want nil and 0", err, missing)
	}
}

// Run succeeds only if every chunk is confirmed: by its own receipt, or by the receipt of a later chunk that went to
// the same node. The final receipt combines the last receipt of each node.
func TestReceiptCoversAllChunks(t *testing.T) {
	// This list makes three chunks, each of which is sent over its own stream.
	text, ids, _ := makeList(2*maxChunkLines + 1)
	for _, c := range []struct {
		name             string
		origins          [3]uint64 // the node that stores each chunk
		unconfirmedChunk int       // the chunk, counted from 1, that too few nodes confirm, or 0 for none
		// wantAfter is the final receipt's After value, which here lists the last chunk of each node. If it is empty,
		// Run must return ErrUnconfirmed.
		wantAfter string
	}{
		{name: "one node's last receipt covers all chunks", origins: [3]uint64{1, 1, 1}, wantAfter: "3"},
		{name: "the receipts of two nodes are merged", origins: [3]uint64{1, 1, 2}, wantAfter: "3,2"},
		{name: "a later receipt confirms chunk 1", origins: [3]uint64{1, 1, 1}, unconfirmedChunk: 1, wantAfter: "3"},
		{
			name: "the node with unconfirmed lines is gone", origins: [3]uint64{1, 2, 2}, unconfirmedChunk: 1,
			wantAfter: "",
		},
		{name: "the last chunk is unconfirmed", origins: [3]uint64{1, 1, 1}, unconfirmedChunk: 3, wantAfter: ""},
	} {
		// The receipt of chunk N has the sequence number N, and "N" as its After value.
		n := &fakeNode{confirm: func(stream int) (r *revokdv1.Receipt, err error) {
			if stream == c.unconfirmedChunk {
				err = connect.NewError(connect.CodeDeadlineExceeded, errors.New("too few"))
			}
			position := &revokdv1.Position{Origin: c.origins[stream-1], Number: uint64(stream)}
			return &revokdv1.Receipt{After: fmt.Sprint(stream), Positions: []*revokdv1.Position{position}}, err
		}}

		after := ""
		_, err := Run(t.Context(), Config{
			Service: n.client(t), Input: bytes.NewReader(text), chunkDelay: time.Hour,
			Confirmed: func(r *revokdv1.Receipt) { after = r.GetAfter() },
		})
		if c.wantAfter == "" {
			if !errors.Is(err, ErrUnconfirmed) {
				t.Errorf("%s: Run = %v, want ErrUnconfirmed", c.name, err)
			}
		} else if err != nil || after != c.wantAfter {
			t.Errorf("%s: Run = %v with After %q, want %q", c.name, err, after, c.wantAfter)
		}

		// Confirmed or not, every line was delivered.
		if missing := n.countMissing(ids); missing != 0 {
			t.Errorf("%s: %d ids have not arrived, want 0", c.name, missing)
		}
	}
}
