package bulk

import (
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

func readTestdata(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// parseAllVariants is like parseList without the line numbers. An error that rejects the whole list is returned as an
// entry with the prefix "all: ". It also checks that the result is the same if the text is read one byte at a time, has
// CRLF or CR line endings, or lacks the final newline.
func parseAllVariants(t *testing.T, text string, plain Plain) []string {
	t.Helper()
	var first []string
	windows := strings.ReplaceAll(strings.ReplaceAll(text, "\r\n", "\n"), "\n", "\r\n")
	for i, in := range []io.Reader{
		strings.NewReader(text), iotest.OneByteReader(strings.NewReader(text)), strings.NewReader(windows),
		strings.NewReader(strings.TrimRight(text, "\r\n")), strings.NewReader(strings.ReplaceAll(windows, "\n", "")),
		iotest.OneByteReader(strings.NewReader(strings.ReplaceAll(windows, "\n", ""))),
	} {
		list, err := parseList(in, plain)
		for n := range list {
			_, list[n], _ = strings.Cut(list[n], " ")
		}
		if err != nil {
			list = append(list, "all: "+err.Error())
		}
		if i == 0 {
			first = list
		} else if !slices.Equal(list, first) {
			t.Errorf("parseList of variant %d = %q, want %q as for the original", i, list, first)
		}
	}
	return first
}

// The output of database clients works as a list. printed.txt has what redis-cli 7, sqlite3 3.40, psql 15 and mariadb
// 10.11 have printed for the ids a1 and a2.
func TestOutputOfDatabaseClientsIsParsed(t *testing.T) {
	text := readTestdata(t, "printed.txt")
	// Each sample in the file follows a title line such as "-- psql --".
	title := regexp.MustCompile(`(?m)^-- (.*) --\n`)
	lists := title.Split(text, -1)[1:]
	want := []string{"{match:{claims:{jti:a1}}}", "{match:{claims:{jti:a2}}}"}
	if len(lists) < 30 {
		t.Fatalf("printed.txt has %d lists, want at least 30", len(lists))
	}

	for i, name := range title.FindAllStringSubmatch(text, -1) {
		t.Run(name[1], func(t *testing.T) {
			if got := parseAllVariants(t, lists[i], Plain{As: "jti"}); !slices.Equal(got, want) {
				t.Errorf("entries with --as jti = %q, want %q", got, want)
			}

			// A star in the title marks a list whose header makes --as unnecessary.
			hasHeader := strings.Contains(name[1], "*")
			if got := parseAllVariants(t, lists[i], Plain{}); hasHeader && !slices.Equal(got, want) {
				t.Errorf("entries without --as = %q, want %q", got, want)
			}
		})
	}
}

// A reader that starts at the saved position in a printed table returns the next row.
func TestTableResumesAfterAnyRow(t *testing.T) {
	const text = "# old\n+-----+\n| jti |\n+-----+\n| a1  |\n| a2  |\n+-----+\n"
	_, form, err := Open(strings.NewReader(text), Plain{})
	if err != nil {
		t.Fatal(err)
	}

	var at Progress
	for _, want := range []string{"a1", "a2"} {
		e, err := newLineReader(strings.NewReader(text[at.Offset:]), form, at).next(&revokdv1.RevokeRequest{})
		if err != nil || e.req.GetMatch().GetClaims()["jti"] != want {
			t.Fatalf("next() after line %d = %+v, %v; want the jti %s", at.Line, e, err, want)
		}
		at = Progress{Offset: e.endOffset, Line: e.lineNumber}
	}
}

// The progress after a row of CSV with line breaks is at its last line, so that a resumed run numbers its lines right.
func TestProgressCountsLinesWithinQuotes(t *testing.T) {
	const text = "jti,note\na1,\"x\ny y\nz z\"\n"
	in, form, err := Open(strings.NewReader(text), Plain{})
	if err != nil {
		t.Fatal(err)
	}

	got, err := Run(t.Context(), Config{Service: new(fakeNode).client(t), Input: in, Form: form})
	if want := (Progress{Offset: int64(len(text)), Line: 4, Revoked: 1}); err != nil || got != want {
		t.Errorf("Run() = %+v, %v; want %+v", got, err, want)
	}
}

// A line either yields exactly the intended id or is rejected with advice. A misread id would silently revoke nothing.
func TestLineYieldsIntendedIDOrIsRejected(t *testing.T) {
	const (
		a1, a2, ann        = "{jti:a1}}}", "{jti:a2}}}", "{user:ann}}"    // the ends of accepted entries
		errKey, errComment = "a key with a prefix", "may begin a comment" // parts of errors
		jwtA1              = "eyJhbGciOiJIUzI1NiJ9.eyJqdGkiOiJhMSJ9.c2ln" // a JWT with the jti a1
	)
	jti, user := Plain{As: "jti"}, Plain{As: "user"}
	// A want has a substring of each result of parseAllVariants: either of the request, or of the error.
	type want = []string
	for _, c := range []struct {
		name, text string
		plain      Plain
		want       want
	}{
		{
			"Redis keys", "blacklist:a1\n\"jwt:a1\"\n1) \"x:a1\"\nblacklist_a1\nbl_a1\n", jti,
			want{errKey, errKey, errKey, errKey, errKey},
		},
		{"keys of users", "user:7\nrevoked-7\nbl_smith\n", user, want{errKey, errKey, "{user:bl_smith}"}},
		{"keys in an array", `["bl:a1","a2",["a3"]]`, jti, want{errKey, a2, "in each entry"}},
		{"keys below a header", "jti\nblacklist:a1\nonrtro:a2\n", Plain{}, want{errKey, "{jti:onrtro:a2}"}},
		{
			"prefix", "bl:a1\n2) \"bl:a2\"\nsession:a3\nbl:7:a4\n",
			Plain{As: "jti", Prefix: "bl:"},
			want{a1, a2, "begins with the text of --prefix", errKey},
		},
		{"prefix below a header", "jti,id\nbl:a1,1\n", Plain{As: "jti", Prefix: "bl:"}, want{a1}},
		{"prefix and colons", "bl:rt:a1\n", Plain{As: "jti", Prefix: "bl:", Whole: true}, want{"{jti:rt:a1}"}},
		{
			"whole ids", "f:1:ann\n#7\na|b\nTeam 1\n# a comment\n1) \"x:y\"\n",
			Plain{As: "user", Whole: true},
			want{"{user:f:1:ann}", "{user:#7}", "{user:a|b}", "{user:Team1}", "{user:x:y}"},
		},
		{"doubtful ids", "name\nwait...\n", Plain{As: "user", Whole: true}, want{"{user:name}", "{user:wait...}"}},
		{"doubtful ids in JSON", `{"jti":"a..."}`, Plain{As: "jti", Whole: true}, want{"{jti:a...}"}},
		{
			"ids with punctuation", "auth0|7\nemail|8\nurn:x:1\nhttps://id.example/7\nann#EXT#@x\n\"#7\"\nAnn O'Neil\n",
			user,
			want{":auth0|7}", ":email|8}", ":urn:x:1}", "/7}", ":ann#EXT#@x}", ":#7}", ":AnnO'Neil}"},
		},
		{
			"comments", "# left\n#\n// old\n-- new\nann\n-----\n#bob\nbob # left\n", user,
			want{ann, errComment, errComment},
		},
		{
			"comments in CSV", "# left\nuser\nann\n# old\n#bob\nbob # left\n\"#7\"\n",
			Plain{},
			want{ann, errComment, errComment, ":#7}"},
		},
		{"comments in JSON", "# left\n{\"user\":\"ann\"}\n// old\n", Plain{}, want{ann}},
		{"other text", "a1 2026-01-01\n1. a1\n- a1\n  jti = a1\nNULL\n(nil)\n", jti, want{
			"a blank", "a blank", "a blank", "a blank", "missing value", "missing value",
		}},
		{"redis-cli", " 9) \"a1\"\n10) \"\\xc3\\xa4\"\n1~ \"a2\"\n2) \"\\xff\"\n", jti, want{a1, "{jti:ä}", a2, "UTF-8"}},
		{"redis-cli with tokens", "1) \"" + jwt + "\"\n", Plain{As: "token"}, want{jwt}},
		{"redis-cli --csv", `"a1","a2"`, jti, want{"on each line"}},
		{"redis-cli with escapes", `"\xc3\xa4"`, user, want{"--raw"}},
		{"nothing in Redis", "(empty array)\n", jti, nil},
		{"errors of Redis", "NOAUTH Authentication required.\n(error) ERR x\n", user, want{"of Redis", "of Redis"}},
		{
			"SCAN", "1) \"0\"\n2) 1) \"a1\"\n   2) \"a2\"\n", jti,
			want{"all: line 1: malformed (text): " + flatListAdvice},
		},
		{"numbers in Redis", "1) \"7\"\n2) \"8\"\n", user, want{"{user:7}", "{user:8}"}},
		{"HGETALL", `1# "a1" => "1"`, jti, want{flatListAdvice}},
		{"one row without a header", "+-----+\n| ann |\n+-----+\n1 row in set (0.00 sec)\n", user, want{ann}},
		{"timing", "ann\nTime: 0.4 ms\n(1 rows affected)\n", user, want{ann}},
		{"no row", " jti \n-----\n(0 rows)\n", jti, nil},
		{"bars in a table", " sub     | tid\n---------+----\n auth0|7 | t\n a | b | t\n", Plain{}, want{
			"{user:auth0|7,tenant:t}", "as many values",
		}},
		{"columns without a header", "+---+----+\n| 1 | a1 |\n+---+----+\n", jti, want{"all: "}},
		{"rows without a header", "1|a1|access\n  1 | a1  | access\n", jti, want{"separate columns", "separate columns"}},
		{"a prompt above a table", "mysql> select 1\n+----+\n| a1 |\n+----+\n", jti, want{tableOnlyAdvice}},
		{"a statement above a table", "-----\nselect jti\n-----\n\n+----+\n| a1 |\n+----+\n", jti, want{"all: "}},
		{"sqlite3 -column", "id  jti\n--  ---\n1   a1\n", jti, want{"as CSV"}},
		{"psql -x", "-[ RECORD 1 ]\njti | a1\n", jti, want{`without \x`}},
		{"mysql -E", "****** 1. row ******\njti: a1\n", jti, want{`without \x`}},

		// Exports of applications' tables. An expiry without a time zone is read as UTC-12, the latest possible time.
		{"SimpleJWT, joined", readTestdata(t, "simplejwt.csv"), Plain{}, want{"}},expiresAt:"}},
		{"SimpleJWT, rows only", "id,blacklisted_at,token_id\n1,2026-01-01 10:00:00,5\n", Plain{}, want{"Join the tables"}},
		{"token_id as a foreign key", "token_id\n5\na1\n", Plain{}, want{"Join the tables", a1}},
		{
			"devise-jwt", "id,jti,exp,created_at,updated_at\n1,a1,2026-01-01 10:00:00.5,x,x\n2,a2,2026-01-01 10:00:00+01,x,x\n",
			Plain{},
			want{"a1}},expiresAt:2026-01-01T22:00:00.500Z}", "a2}},expiresAt:2026-01-01T09:00:00Z}"},
		},
		{"dates", "jti,expiry_date\na1,2026-01-01\na2,NULL\na3,01/02/2026\n", Plain{}, want{
			"expiresAt:2026-01-02T11:59:59.999Z", a2, "Without this column",
		}},
		{"a revoked column", "id,jti,revoked\n1,a1,t\n2,a2,0\n3,a3,\n4,a4,maybe\n", Plain{}, want{
			a1, "missing", "true or false",
		}},
		{"no date of revocation", "jti,revoked_at\na1,2026-01-01\na2,\n", Plain{}, want{a1, "may be in use"}},
		{"reasons in other words", "id,jti,reason\n1,a1,left\n2,a2,logout\n", Plain{}, want{a1, "REASON_LOGOUT"}},
		{"whole tokens", "id,token,user_id,expires_at\n1," + jwt + ",7,2026-01-01\n", Plain{}, want{jwt}},
		{"jti and token", "jti,token\na1," + jwtA1 + "\na2," + jwtA1 + "\n", Plain{}, want{
			a1, "does not have this jti",
		}},
		{"two tokens", "jti,access_token,refresh_token\na1,b,c\n", Plain{}, want{"column 3"}},
		{"--as user with a jti", "user_id,jti\n7,a1\n", user, want{"each row names one token, and not a user"}},
		{"created_at with a user", "user_id,created_at\n7,2026-01-01\n", user, want{"column 2 is unknown"}},
		{"an unknown column", "jti,ip_address\na1,192.0.2.1\n", jti, want{a1}},
		{"an unknown column and a flag", "jti,ip,is_revoked\na1,x,1\na2,x,0\n", jti, want{a1}},
		{"a cutoff beside a jti", "user,jti,issued_before\n7,a1,1767225600\n", Plain{}, want{"column 3"}},
		{"a threshold beside a token", `{"token":"` + jwt + `","below":{},"x":1}`, Plain{}, want{"not_allowed"}},
		{
			"mongoexport", `{"_id":{"$oid":"1"},"jti":"a1","userId":{"$oid":"2"},"expiresAt":{"$date":"x"},"__v":0}` +
				"\n" + `{"jti":{"$oid":"1"},"__v":0}`,
			Plain{},
			want{a1, "malformed"},
		},
		{
			"JSON", `[{"_id":{"$oid":"1"},"jti":"a1","expiresAt":null},{"jti":"a2","revoked":false},{"jti":"a3","x":1}]`,
			Plain{},
			want{a1, "{jti:a3}"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := parseAllVariants(t, c.text, c.plain); !slices.EqualFunc(got, c.want, strings.Contains) {
				t.Errorf("entries of %q = %q, want %q", c.text, got, c.want)
			}
		})
	}
}

// A header that suggests a table with unrevoked tokens gets a note on which rows are revoked. Others get none.
func TestFormNoteSaysWhichRowsAreRevoked(t *testing.T) {
	for header, want := range map[string]string{
		"id,token,created_at,expires_at,user_id,jti": "every row is revoked",
		"jti,revoked":                    "left out",
		"id,jti,exp":                     "",
		readTestdata(t, "simplejwt.csv"): "",
	} {
		_, form, err := Open(strings.NewReader(header), Plain{})
		unwantedNote := want == "" && form.Note() != ""
		if err != nil || unwantedNote || !strings.Contains(form.Note(), want) {
			t.Errorf("Open(%q) = note %q, %v; want a note with %q", header, form.Note(), err, want)
		}
	}
}
