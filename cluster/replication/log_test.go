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
	l := hotLog{limit: 3 * chunkRecords * RecordSize}
	a, b := &origin{}, &origin{floor: 70}
	l.append(a, 1, logRecords(1, 700))
	l.append(b, 71, logRecords(71, 10))
	l.append(a, 701, logRecords(701, 600))
	a.applied, b.applied = 1300, 80

	for n := uint64(1); n <= 1300; n++ {
		got := a.read(n, 1)
		if n <= a.floor {
			if got != nil {
				t.Fatalf("read(%d, 1) = %x, want nil up to the floor %d", n, got, a.floor)
			}
			continue
		}
		if want := testRecord(n, 0); string(got) != string(want[:]) {
			t.Fatalf("read(%d, 1) = %x, want %x", n, got, want)
		}
	}

	if got := b.read(75, 100); len(got) != 6*RecordSize {
		t.Errorf("read(75, 100) returned %d bytes, want the 6 records up to 80", len(got))
	}
	if a.read(1301, 1) != nil || b.read(70, 1) != nil || b.read(0, 1) != nil {
		t.Errorf("read outside the log = %x, %x, %x; want nil each", a.read(1301, 1), b.read(70, 1), b.read(0, 1))
	}
}

// A full log evicts the oldest records of any origin, and raises that origin's floor to the last evicted number.
func TestLogIsBounded(t *testing.T) {
	const limit = 2 * chunkRecords * RecordSize
	l := hotLog{limit: limit}
	a, b := &origin{}, &origin{}

	for n := uint64(1); n <= 3000; n++ {
		l.append(a, n, logRecords(n, 1))
		if n%3 == 0 {
			l.append(b, n/3, logRecords(n/3, 1))
		}
		if l.bytes > limit {
			t.Fatalf("after append the log has %d bytes, want at most %d", l.bytes, limit)
		}
	}

	a.applied, b.applied = 3000, 1000
	held := 0
	for _, o := range []*origin{a, b} {
		if o.floor == 0 || o.read(o.floor, 1) != nil || o.read(o.floor+1, 1) == nil {
			t.Errorf("floor = %d, read(floor) = %x, read(floor+1) = %x; want above 0, nil, a record",
				o.floor, o.read(o.floor, 1), o.read(o.floor+1, 1))
		}
		held += int(o.applied-o.floor) * RecordSize
	}
	if held != l.bytes {
		t.Errorf("the log counts %d bytes, want %d", l.bytes, held)
	}
}

// forget drops an origin's records from the log, which then continues after the origin's version vector entry.
func TestLogRestartsAfterForget(t *testing.T) {
	l := hotLog{limit: 1 << 20}
	a := &origin{}
	l.append(a, 1, logRecords(1, 600))
	a.applied = 900 // as if a scan had delivered 601 to 900

	l.forget(a)
	if l.bytes != 0 || a.floor != 900 || a.read(5, 1) != nil {
		t.Errorf("after forget: %d bytes, floor %d, read(5, 1) = %x; want 0, 900, nil", l.bytes, a.floor, a.read(5, 1))
	}

	l.append(a, 901, logRecords(901, 5))
	if got := a.read(901, 9); len(got) != 5*RecordSize {
		t.Errorf("read(901, 9) returned %d bytes, want 5 records", len(got))
	}

	// Evicting the forgotten chunks must not lower the floor.
	l.limit = 3 * RecordSize
	l.append(a, 906, logRecords(906, 600))
	if a.floor < 900 {
		t.Errorf("after eviction, floor = %d, want at least 900", a.floor)
	}
}
