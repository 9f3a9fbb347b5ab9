package revocation

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

var update = flag.Bool("update", false, "write the shape and record lines of testdata/vectors.txt anew")

// vectorRequest is the JSON that follows the keyword "write" in testdata/vectors.txt.
type vectorRequest struct {
	Action       string `json:"action"`
	Match        Match  `json:"match"`
	Below        *Below `json:"below"`
	IssuedBefore int64  `json:"issued_before"`
	ExpiresAt    int64  `json:"expires_at"`
	Keep         []Match
	Reason       string `json:"reason"`
}

// The requests in testdata/vectors.txt yield exactly the shapes, record bytes and verdicts that the file lists. Other
// implementations may test themselves against that file, and a change of the bytes would break stored records.
func TestVectors(t *testing.T) {
	const file = "testdata/vectors.txt"
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatalf("os.ReadFile: %v", err)
	}
	p := validPolicy(t, Policy{Issuers: map[string]Settings{
		"ahead":  {Skew: 2 * time.Second},
		"family": {SessionClaim: "fam"},
	}})

	// Run the file line by line, and write it anew to out, with the results that this version computes.
	var out bytes.Buffer
	var table *Table
	var now int64
	cases, tokens, writes := 0, 0, 0
	for number, line := range strings.Split(strings.TrimSuffix(string(text), "\n"), "\n") {
		word, rest, _ := strings.Cut(line, " ")
		switch word {
		case "shape", "record", "refused", "already_expired":
			continue // vectorWrite computes these lines, and they are compared at the end
		}
		fmt.Fprintln(&out, line)
		where := fmt.Sprintf("%s:%d", file, number+1)

		switch word {
		case "", "#":
		case "case":
			table = newTable(t, *p)
			cases++
		case "now":
			if _, err := fmt.Sscan(rest, &now); err != nil {
				t.Fatalf("%s: reading the time: %v", where, err)
			}
		case "write":
			writes++
			vectorWrite(t, &out, where, table, rest, now)
		case "token":
			tokens++
			payload, want, ok := strings.Cut(rest, " = ")
			c, err := ParseClaims([]byte(payload))
			if !ok || err != nil {
				t.Fatalf("%s: want a line like token PAYLOAD = VERDICT; ParseClaims: %v", where, err)
			}
			v := table.Check(c, now)
			got := v.Status.String()
			if v.Status == Unknown {
				got += " " + v.Cause.String()
			}
			if got != want {
				t.Errorf("%s: Check = %s, want %s", where, got, want)
			}
		default:
			t.Fatalf("%s: unknown keyword %q", where, word)
		}
	}

	// Guard against a file that has lost its contents and would pass trivially.
	if cases < 15 || tokens < 40 || writes < 25 {
		t.Errorf("ran %d cases, %d tokens and %d writes, want at least 15, 40 and 25", cases, tokens, writes)
	}

	if *update {
		if err := os.WriteFile(file, out.Bytes(), 0o644); err != nil {
			t.Fatalf("os.WriteFile: %v", err)
		}
		return
	}
	want := strings.Split(string(text), "\n")
	for i, got := range strings.Split(out.String(), "\n") {
		if i >= len(want) || got != want[i] {
			t.Fatalf("%s:%d: this version makes the following line, want the one in the file\n%s", file, i+1, got)
		}
	}
}

// vectorWrite carries out the request in text, a [vectorRequest], as a node does. It prints to out the lines that must
// follow that request in testdata/vectors.txt. where is the file and line, for failures.
func vectorWrite(t *testing.T, out *bytes.Buffer, where string, table *Table, text string, now int64) {
	t.Helper()
	var v vectorRequest
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("%s: json.Unmarshal: %v", where, err)
	}
	r := Request{Match: v.Match, Below: v.Below, IssuedBefore: v.IssuedBefore, ExpiresAt: v.ExpiresAt, Keep: v.Keep}
	switch v.Action {
	case "", "revoke":
	case "block":
		r.Action = Block
	case "unblock":
		r.Action = Unblock
	default:
		t.Fatalf("%s: unknown action %q", where, v.Action)
	}
	if v.Reason != "" {
		reason, err := ParseReason(v.Reason)
		if err != nil {
			t.Fatalf("%s: ParseReason: %v", where, err)
		}
		r.Reason = reason
	}

	plan, err := table.planBare(r, now, now)
	if field, ok := errors.AsType[*FieldError](err); ok {
		fmt.Fprintln(out, "refused", field.Field, field.Kind)
		return
	} else if err != nil {
		t.Fatalf("%s: Plan: %v", where, err)
	}
	if plan.AlreadyExpired {
		fmt.Fprintln(out, "already_expired")
		return
	}

	for _, rev := range plan.Revocations {
		record, err := stamp(table, rev, testKey.Record(rev), now)
		if err != nil {
			t.Fatalf("%s: Stamp: %v", where, err)
		}
		b, err := record.AppendBinary(nil)
		if err != nil {
			t.Fatalf("%s: AppendBinary: %v", where, err)
		}
		fmt.Fprintf(out, "shape %016x %s\n", uint64(rev.Shape.ID()), rev.Shape)
		fmt.Fprintf(out, "record %s\n", hex.EncodeToString(b))
		putRevocation(t, table, rev, now)
		if read, err := ParseRecord(b); err != nil || read != record {
			t.Fatalf("%s: ParseRecord = %+v, %v, want %+v", where, read, err, record)
		}
	}
}
