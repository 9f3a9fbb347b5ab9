package bulk

import (
	"encoding/csv"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

// Two stray quotes make one row of several. That is reported with its lines, and the list goes on behind them.
func TestRowsBetweenStrayQuotesAreReported(t *testing.T) {
	for _, c := range []struct{ name, text, lines string }{
		{"last column", "jti,device\na,\"Ann\nb,Pixel\nc,iPad 11\"\n", "2 to 4"},
		{"first column", "device,jti\n\"Ann,a\niPad 11\",b\n", "2 to 3"},
		{"last and first column", "os,jti,device\nx,a,\"Ann\niOS 11\",b,x\n", "2 to 3"},
		{"ditto marks", "jti,note\na,\"\nb,\"\n", "2 to 3"},
		{"short rows", "jti,device,exp\na,\"Ann\nb,iPad 11\"\n", "2 to 3"},
		{"bare ids", "jti,device\na,\"Ann\nb\n\"\n", "2 to 4"},
		{"row that is not revoked", "jti,device,revoked\na,\"Ann,true\nb,iPad 11\",false\n", "2 to 3"},
	} {
		for _, separator := range strings.Split(",;\t|", "") {
			text := strings.ReplaceAll(c.text, ",", separator) + "\"\" x\n"
			got, err := parseList(strings.NewReader(text), Plain{})
			if err != nil || len(got) != 2 || !strings.Contains(got[0], "lines "+c.lines+" were read as one row") {
				t.Errorf("%s: parseList(%q) = %q, %v; want lines %s and one more", c.name, text, got, err, c.lines)
			}
		}
	}
}

// A note may look like a row. Its token is revoked all the same, and none of its words.
func TestAmbiguousRowIsRevokedAndReported(t *testing.T) {
	const text = "jti,note\na1,\"Lost phone.\nCalled, no answer.\nWrote a mail.\"\na2,x\n"
	in, form, err := Open(strings.NewReader(text), Plain{})
	if err != nil {
		t.Fatal(err)
	}

	got, err := Run(t.Context(), Config{Service: new(fakeNode).client(t), Input: in, Form: form})
	if want := (Progress{Offset: int64(len(text)), Line: 5, Revoked: 2, Refused: 1}); err != nil || got != want {
		t.Errorf("Run() = %+v, %v; want %+v", got, err, want)
	}
}

func TestHeaderMayHaveLooseQuotes(t *testing.T) {
	for _, text := range []string{
		`"jti" , "note"` + "\na , x",
		`"jti", "note"` + "\na, x",
		`"id" ,"name"  ,jti` + "\n1,x,a",
		`"jti" | "note"` + "\na | x",
		"\"jti\" \t\"note\"\na\tx",
		`"device" name,jti,note` + "\nx,a,n",
		`"device,jti` + "\nx,a",
		`5" disk,jti,3" disk` + "\nx,a,y",
		`id, "note, ""long"", too" ,jti,x` + "\n1,n,a,b",
		`id;"app, user, os";jti` + "\n1;n;a",
	} {
		got, err := parseList(strings.NewReader(text), Plain{})
		if want := []string{"2 {match:{claims:{jti:a}}}"}; err != nil || !slices.Equal(got, want) {
			t.Errorf("parseList(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
}

// The lines of a cell are never read as rows. A want has a substring of each request or error, in their order.
func TestNoPartOfCellIsTakenForID(t *testing.T) {
	const a1, a2, stop = "{jti:a1}}}", "{jti:a2}}}", "all: line "
	type want = []string
	for _, c := range []struct {
		name, text string
		want       want
	}{
		{"one column", "a1\n\"Lost\nCalled\nx\"\n", want{a1, stop}},
		{"no header", "a1,\"Lost\nCalled\nx\"\n", want{stop}},
		{"other separator than in the header", "jti\na1;\"Lost\nCalled\nx\"\n", want{stop}},
		{"space before the quote", "jti,note\na1, \"Lost\nCalled\nx\"\n", want{stop}},
		{"stray quote before the cell", "jti,os,note\na1,5\" disk,\"Lost\nCalled\nx\"\n", want{stop}},
		{"long line", "jti,note\na1,\"" + strings.Repeat("x", MaxLine) + "\nCalled\nx\"\n", want{stop}},
		{"header", "jti,\"Note\nof\nstaff\"\na1,x\n", want{a1}},
		{"first name of the header", "\"Note\nof\nstaff\",\"JWT\nid\"\nx,a1\n", want{a1}},
		{"rows within the header", "jti,\"note\na1,x\na2,5\"\n", want{stop}},
		{"mysql -t", "+--+\n| jti | note |\n+--+\n| a1 | Lost\nx |\n| a2 | y |\n", want{"one line", "one line", a2}},
		{"mysql -t -N", "+--+\n| a1 |\n| Lost\nCalled\n", want{a1, "one line", "one line"}},
		{"sqlite3", "jti|note\na1|Lost\nCalled\na2|\n", want{a1, "one line", a2}},
		{"cell like a comment", "note,jti\n# left\n# 5 lost,a1\nx,a2\n", want{"comment", a2}},
		{"cell like a comment, and lines", "os,jti,note\n# 5,a1,\"Lost\nx,Called\ny\"\nx,a2,\n", want{"comment", a2}},
		{"Format-Table", "\njti\n---\na1\n5be807c3...\n5be807c3…\n", want{a1, "shortened", "shortened"}},
		{"two addresses", "jti\n\"Ann <a@x>, Bob <b@x>\"\n\"Doe, Jo <a@x>\"\n", want{"several", "{jti:a@x}"}},
		{"two short rows", "os,jti,device,app,ip\nx,a1,\"Ann\niOS 11\",a2,x\n", want{"lines 2 to 3"}},
		{"a short row with a longer id", "jti,by,note\na1,ann,\"Lost\na100,27\"\n", want{"lines 2 to 3"}},
		{"time behind the cell", "id,jti,note,at\n1,a1,\"Lost\nmy phone\",2026-01-01\n", want{a1}},
		{"word behind the cell", "id,jti,note,status\n1,a1,\"Lost, I think\nphone\",open\n", want{a1}},
		{"cell before the id", "id,note,jti,by\n1,\"Lost\nmy phone\",a1,jo\n", want{a1}},
		{"cell in the first column", "note,jti\n\"Lost\nphone\",a1\n", want{a1}},
		{"lines unlike rows", "jti,note\na1,\"Lost\nI called, no answer\nThanks\"\n", want{a1}},
		{"stray quotes and commas", "note,jti\n\"Lost, I think,a1\n5\",a2\n", want{"lines 2 to 3"}},
		{"line break without quotes", "jti,note\na1,Lost\nphone\na2,\n", want{a1, "one line", a2}},
		{"shortened in a frame", "+--+\n| jti |\n+--+\n| 5be8... |\n| a2 |\n", want{"shortened", a2}},
		{"shortened beside a note", "jti | note\n--+--\n5be8… | x\na2 | Lost...\n", want{"shortened", a2}},
		{"unknown header", "# left\nID\na1\nid\n", want{"header", a1, "{jti:id}"}},
		{"Export-Csv", "#TYPE System.Data.DataRow\n\"jti\",\"note\"\n\"a1\",\"x\"\n", want{a1}},
		{"PDF", "%PDF-1.4\nendobj\n", want{"all: line 1: malformed (text): a list"}},
		{"HTML", "<html>\n<td>a1</td>\n", want{"all: line 1: malformed (text): a list"}},
		{"XML", "<?xml version=\"1.0\"?>\n<Row>\n", want{"all: line 1: malformed (text): a list"}},
		{"ids like the beginning of a file", "BMW-1\nOTTO\n", want{"BMW-1", "OTTO"}},
	} {
		if got := parseAllVariants(t, c.text, Plain{As: "jti"}); !slices.EqualFunc(got, c.want, strings.Contains) {
			t.Errorf("%s: entries of %.80q = %q, want %q", c.name, c.text, got, c.want)
		}
	}
}

// Only the line end that a list begins with ends its rows. The other one belongs to a cell.
func TestOtherLineEndStaysInItsCell(t *testing.T) {
	for _, text := range []string{"jti,note\ra1,\"x\nb\"\ra2,\r\n", "jti,note\r\r\na1,x\rb\r\r\na2,\r\r\n"} {
		got, err := parseList(strings.NewReader(text), Plain{})
		want := []string{"2 {match:{claims:{jti:a1}}}", "3 {match:{claims:{jti:a2}}}"}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("parseList(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
}

// A CR before the first line does not say how lines end.
func TestListMayBeginWithCR(t *testing.T) {
	for _, text := range []string{"\ra1\na2\n", "\r{\"jti\":\"a1\"}\n{\"jti\":\"a2\"}\n", "\ra1\ra2\r"} {
		for _, in := range []io.Reader{strings.NewReader(text), iotest.OneByteReader(strings.NewReader(text))} {
			got, err := parseList(in, Plain{As: "jti"})
			if want := []string{"{jti:a1}", "{jti:a2}"}; err != nil || !slices.EqualFunc(got, want, strings.Contains) {
				t.Errorf("parseList(%q) = %q, %v; want %q", text, got, err, want)
			}
		}
	}
}

// Whatever the notes of a table say, a list that encoding/csv has written yields the ids of its rows and no others.
func FuzzNotesInCSV(f *testing.F) {
	f.Add("Lost.\nCalled, no answer.\n\"x\"", "# 5", uint8(0))
	f.Add("a\rb", "\nb", uint8(5))
	f.Fuzz(func(t *testing.T, before, after string, style uint8) {
		var text strings.Builder
		w := csv.NewWriter(&text)
		w.Comma, w.UseCRLF = rune(",;\t|"[style%4]), style&4 != 0
		err := w.WriteAll([][]string{{"os", "jti", "note"}, {before, "a1", after}, {after, "a2", before}})
		if err != nil {
			t.Fatal(err)
		}

		in, form, err := Open(strings.NewReader(text.String()), Plain{})
		if err != nil {
			t.Fatal(err)
		}
		rows := newLineReader(in, form, Progress{})
		for _, want := range []string{"a1", "a2"} {
			row, err := rows.next(nil)
			if err != nil && text.Len() > MaxLine {
				return
			}
			got := row.req.GetMatch().GetClaims()["jti"]
			if err != nil || got != want && (got != "" || row.err == nil) {
				t.Fatalf("next() in %q = %q, %v, %v; want %s or a refused row", &text, got, row.err, err, want)
			}
		}
		if row, err := rows.next(nil); !errors.Is(err, io.EOF) {
			t.Fatalf("next() at the end of %q = %+v, %v; want EOF", &text, row, err)
		}
	})
}
