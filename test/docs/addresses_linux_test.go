//go:build long

package docs

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// quotedBlock matches {{PAGE TEXT}}, which stands for the first block of that page that contains the text.
var quotedBlock = regexp.MustCompile(`\{\{(\S+) (.*?)\}\}`)

// TestAddresses runs the blocks that set an address or a variable, each with the client that it is meant for. The
// scripts in testdata supply what the pages leave to the reader. They need curl, nginx and Debian's python3-redis.
func TestAddresses(t *testing.T) {
	t.Parallel()
	root, err := filepath.Abs(filepath.Join("..", ".."))
	if err != nil {
		t.Fatal(err)
	}

	for _, name := range []string{"single", "cluster"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			text := readPage(t, "test/docs/testdata/common.txt") + readPage(t, "test/docs/testdata/"+name+".txt")
			text = quotedBlock.ReplaceAllStringFunc(text, func(quote string) string {
				m := quotedBlock.FindStringSubmatch(quote)
				return blockWith(t, m[1], m[2])
			})

			// The pages have fixed ports. On loopback addresses of their own they cannot be those of another program.
			subnet := fmt.Sprintf("127.%d.%d.", 1+rand.N(254), rand.N(256))
			text = strings.NewReplacer(
				"127.0.0.", subnet, "10.0.0.", subnet, "a,b,c", subnet+"1,"+subnet+"2,"+subnet+"3",
				"--addr a", "--addr "+subnet+"1", " :7951", ` "$HOST:7951"`, "$CLONE", shellQuote(root),
				"--issuer https://id.example", "--jwt-secret-file secret.txt",
				"--no-issuer", "--jwt-secret-file secret.txt", // the scripts also have a gateway and a provider
			).Replace(text)

			// Each paragraph is a block, so that "# ->" sees only the output of that paragraph.
			var blocks []example
			for paragraph := range strings.SplitSeq(text, "\n\n") {
				blocks = append(blocks, example{line: 1, lines: strings.Split(paragraph, "\n")})
			}
			if complaints, printed := runExamples(t, root, blocks); complaints != nil {
				t.Errorf("running %s.txt:\n%s\nThe whole output:\n%s", name, strings.Join(complaints, "\n"), printed)
			}
		})
	}
}

// blockWith returns the first fenced block of a page that contains part.
func blockWith(t *testing.T, page, part string) string {
	t.Helper()
	for _, m := range regexp.MustCompile("(?s)```\\w*\n(.*?)\n```").FindAllStringSubmatch(readPage(t, page), -1) {
		if strings.Contains(m[1], part) {
			return m[1]
		}
	}
	t.Fatalf("%s has no block with %q", page, part)
	return ""
}
