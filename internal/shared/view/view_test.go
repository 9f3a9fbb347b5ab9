package view

import (
	"errors"
	"testing"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/revocation"
)

// Merge refuses a record whose cutoff or expiry is too far in the future. It allows more for a relayed record, and
// checks nothing while its own clock is not trusted.
func TestMergeBounds(t *testing.T) {
	table := filledTable(t)
	match, err := revocation.ParseMatch("iss=a,sub=v")
	if err != nil {
		t.Fatal(err)
	}
	record := func(value int64, expires int64) *replication.Record {
		r := Encode(revocation.Key{1}.Record(revocation.Revocation{
			Match: match, Shape: revocation.Shape{Names: []string{"iss", "sub"}, Compared: revocation.IAT},
			Class: revocation.ClassIssuedBefore, Value: value, ExpiresAt: uint32(expires / 1000),
		}))
		return &r
	}

	const day = 24 * 3600 * 1000
	ceiling := revocation.MaxCeiling.Milliseconds()
	ahead := revocation.MaxAheadAbsolute.Milliseconds()
	for _, test := range []struct {
		name            string
		value, expires  int64
		direct, trusted bool
		refused         bool
	}{
		{"now", now, now + day, true, true, false},
		{"as far ahead as clocks may be", now + ahead, now + day, true, true, false},
		{"further", now + ahead + 1, now + day, true, true, true},
		{"a year ahead", now + 365*day, now + day, true, true, true},
		{"beyond the ceiling", now, now + ceiling + 3*ahead, true, true, true},
		{"relayed", now + ahead + 1, now + day, false, true, false},
		{"with an untrusted clock", now + ahead + 1, now + day, true, false, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := &Store{Table: table, Trusted: func() bool { return test.trusted }}
			_, err := s.Merge(record(test.value, test.expires), 1, replication.Now{Wall: now, Guarded: now},
				test.direct)
			var field *revocation.FieldError
			if refused := errors.As(err, &field); refused != test.refused || err != nil && !refused {
				t.Errorf("Merge() = %v, want a FieldError: %t", err, test.refused)
			}
		})
	}
}

// Two records for one user join into one with the later cutoff and the later expiry. That join has no version
// (Unnamed), and is on disk only as its parts, of which one expires early. So Merge reports a record that only the join
// covers as Loose: it changes nothing, but must be written to disk.
func TestMergeReportsRecordsCoveredOnlyByAJoin(t *testing.T) {
	s := &Store{Table: filledTable(t)}
	match, err := revocation.ParseMatch("iss=a,sub=v")
	if err != nil {
		t.Fatal(err)
	}
	const hour = 3600 * 1000
	merge := func(value, expires int64, d replication.Dot) replication.Merged {
		r := Encode(revocation.Key{1}.Record(revocation.Revocation{
			Match: match, Shape: revocation.Shape{Names: []string{"iss", "sub"}, Compared: revocation.IAT},
			Class: revocation.ClassIssuedBefore, Value: value, ExpiresAt: uint32(expires / 1000),
		}))
		m, err := s.Merge(&r, d, replication.Now{Wall: now, Guarded: now}, true)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}

	for i, test := range []struct {
		value, expires int64
		dot            replication.Dot
		want           replication.Merged
	}{
		{now, now + 9*hour, replication.MakeDot(1, 1), replication.Merged{Changed: true}},
		// A later cutoff with an earlier expiry makes a join, which alone covers the record after it.
		{now + 9, now + hour, replication.MakeDot(1, 2), replication.Merged{Changed: true, Unnamed: true}},
		{now + 5, now + 8*hour, replication.MakeDot(1, 3), replication.Merged{Loose: true}},
		// A record that equals the join gives it a version. From then on, covered records need no write.
		{now + 9, now + 9*hour, replication.MakeDot(2, 1), replication.Merged{Loose: true}},
		{now + 5, now + 8*hour, replication.MakeDot(1, 4), replication.Merged{}},
	} {
		if got := merge(test.value, test.expires, test.dot); got != test.want {
			t.Errorf("Merge(record %d) = %+v, want %+v", i, got, test.want)
		}
	}
}
