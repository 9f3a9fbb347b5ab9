package bulk

import (
	"slices"
	"strings"
	"testing"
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
