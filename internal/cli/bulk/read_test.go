package bulk

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// busySender pipes count lines into readChunks, one at each interval, and takes a chunk every 5 s, as a sender does
// that waits for a missing voter. It returns the chunks' sizes, and when the producer had written its last line.
func busySender(t *testing.T, count int, interval time.Duration) (sizes []int, written time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		in, pipe := io.Pipe()
		go func() {
			defer pipe.Close()
			for i := range count {
				time.Sleep(interval) // virtual time
				fmt.Fprintf(pipe, "{\"jti\":\"%d\",\"exp\":1767225600}\n", i)
			}
			written = time.Since(began)
		}()

		chunks := make(chan chunk)
		go readChunks(t.Context(), Config{Input: in}, chunks)
		var c chunk
		var last int64
		for c.readErr == nil {
			c = <-chunks
			sizes = append(sizes, len(c.lines))
			for _, l := range c.lines {
				last++
				if l.lineNumber != last {
					t.Fatalf("line %d arrives in the place of line %d", l.lineNumber, last)
				}
			}
			time.Sleep(5 * time.Second)
		}
		if !errors.Is(c.readErr, io.EOF) || last != int64(count) {
			t.Errorf("the chunks end with %v after %d lines, want EOF after %d", c.readErr, last, count)
		}
	})
	return sizes, written
}

// While the sender waits, a pipe goes on, and its backlog then travels in one chunk.
func TestBusySenderDoesNotHoldUpPipe(t *testing.T) {
	const count, interval = 3000, 3 * time.Millisecond
	if sizes, written := busySender(t, count, interval); written != count*interval || len(sizes) != 4 {
		t.Errorf("the producer took %v, for chunks of %v lines; want %v and 4 chunks", written, sizes, count*interval)
	}
}

// A backlog does not join the chunk that is waiting. Each chunk is a chance for a paused voter to confirm the list.
func TestBusySenderGetsBacklogAsOwnChunk(t *testing.T) {
	if sizes, _ := busySender(t, 10, 100*time.Millisecond); !slices.Equal(sizes, []int{3, 3, 4}) {
		t.Errorf("the chunks have %v lines, want [3 3 4]", sizes)
	}
}

// The backlog has the limit of any chunk, so that a long list does not fill the memory.
func TestBacklogIsAtMostOneChunk(t *testing.T) {
	sizes, written := busySender(t, 4*maxChunkLines, 0)
	if slices.Max(sizes) != maxChunkLines || written < 5*time.Second {
		t.Errorf("the producer took %v, for chunks of %v lines; want it to wait for full chunks", written, sizes)
	}
}
