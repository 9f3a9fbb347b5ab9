package replication

import (
	"testing"
)

// logRecords returns n encoded records with consecutive keys.
func logRecords(from uint64, n int) []byte {
	var b []byte
	for i := range n {
		r := testRecord(from+uint64(i), 0)
		b = append(b, r[:]...)
	}
	return b
}

// The log returns each origin's records by sequence number, and nothing for numbers that it does not hold.
func TestLogReturnsRecordsByNumber(t *testing.T) {
	l := memLog{limit: 3 * chunkRecords * RecordSize}
	// Origin a gets the records 1 to 1300, in two parts. In between, b gets the records 71 to 80.
	a, b := &origin{}, &origin{logFloor: 70}
	l.append(a, 1, logRecords(1, 700))
	l.append(b, 71, logRecords(71, 10))
	l.append(a, 701, logRecords(701, 600))
	a.applied, b.applied = 1300, 80

	// Read each record of a. Those up to logFloor have been evicted.
	for n := uint64(1); n <= 1300; n++ {
		got := a.readLog(n, 1)
		if n <= a.logFloor {
			if got != nil {
				t.Fatalf("readLog(%d, 1) = %x, want nil up to the floor %d", n, got, a.logFloor)
			}
			continue
		}
		if want := testRecord(n, 0); string(got) != string(want[:]) {
			t.Fatalf("readLog(%d, 1) = %x, want %x", n, got, want)
		}
	}

	// A read stops at the origin's last record, and returns nothing if it begins outside the log.
	if got := b.readLog(75, 100); len(got) != 6*RecordSize {
		t.Errorf("readLog(75, 100) returned %d bytes, want the 6 records up to 80", len(got))
	}
	if a.readLog(1301, 1) != nil || b.readLog(70, 1) != nil || b.readLog(0, 1) != nil {
		t.Errorf("a.readLog(1301), b.readLog(70), b.readLog(0) = %x, %x, %x; want nil each",
			a.readLog(1301, 1), b.readLog(70, 1), b.readLog(0, 1))
	}
}

// A full log evicts the oldest records of any origin, and raises that origin's floor to the last evicted number.
func TestLogIsBounded(t *testing.T) {
	const limit = 2 * chunkRecords * RecordSize
	l := memLog{limit: limit}
	a, b := &origin{}, &origin{}

	// Append 3000 records of a and 1000 of b, about four times what the log holds.
	for n := uint64(1); n <= 3000; n++ {
		l.append(a, n, logRecords(n, 1))
		if n%3 == 0 {
			l.append(b, n/3, logRecords(n/3, 1))
		}
		if l.bytes > limit {
			t.Fatalf("after append the log has %d bytes, want at most %d", l.bytes, limit)
		}
	}

	// Each origin must have lost its oldest records, and the remaining ones must add up to the log's size.
	a.applied, b.applied = 3000, 1000
	held := 0
	for _, o := range []*origin{a, b} {
		if o.logFloor == 0 || o.readLog(o.logFloor, 1) != nil || o.readLog(o.logFloor+1, 1) == nil {
			t.Errorf("floor = %d, readLog(floor) = %x, readLog(floor+1) = %x; want above 0, nil, a record",
				o.logFloor, o.readLog(o.logFloor, 1), o.readLog(o.logFloor+1, 1))
		}
		held += int(o.applied-o.logFloor) * RecordSize
	}
	if held != l.bytes {
		t.Errorf("the log counts %d bytes, want %d", l.bytes, held)
	}
}

// forget drops an origin's records from the log, which then continues after the origin's version vector entry.
func TestLogRestartsAfterForget(t *testing.T) {
	l := memLog{limit: 1 << 20}
	a := &origin{}
	l.append(a, 1, logRecords(1, 600))
	a.applied = 900 // as if a scan had delivered 601 to 900

	// The log is emptied, and its floor, the number just before its oldest record, moves up to 900.
	l.forget(a)
	if l.bytes != 0 || a.logFloor != 900 || a.readLog(5, 1) != nil {
		t.Errorf("after forget: %d bytes, floor %d, readLog(5, 1) = %x; want 0, 900, nil",
			l.bytes, a.logFloor, a.readLog(5, 1))
	}

	// Later records can be appended and read.
	l.append(a, 901, logRecords(901, 5))
	if got := a.readLog(901, 9); len(got) != 5*RecordSize {
		t.Errorf("readLog(901, 9) returned %d bytes, want 5 records", len(got))
	}

	// Evicting the forgotten chunks must not lower the floor.
	l.limit = 3 * RecordSize
	l.append(a, 906, logRecords(906, 600))
	if a.logFloor < 900 {
		t.Errorf("after eviction, floor = %d, want at least 900", a.logFloor)
	}
}
