package recent

import (
	"math/rand/v2"
	"testing"
)

// A map returns the last value or none, keeps to its size, and keeps what is in use.
func TestModel(t *testing.T) {
	const room, often = 64 << 10, 1 << 40
	m, model, random := New[int](room), map[uint64]*int{}, rand.New(rand.NewPCG(1, 2))
	m.Put(often, new(int), 100)
	for i := range 50_000 {
		hash := random.Uint64N(3000)
		switch random.IntN(8) {
		case 0, 1, 2:
			model[hash] = &i
			m.Put(hash, &i, 1+random.IntN(200))
			if m.Get(hash) != &i {
				t.Fatalf("step %d: the new value is missing", i)
			}
		default:
			if got := m.Get(hash); got != nil && got != model[hash] {
				t.Fatalf("step %d: a value that was replaced", i)
			}
		}
		if m.Get(often) == nil || i%100 == 0 && m.Size() > room {
			t.Fatalf("step %d: %d bytes, the value in use is %v", i, m.Size(), m.Get(often))
		}
	}
	if m.Size() < room/3 {
		t.Errorf("only %d bytes are used", m.Size())
	}
	m.Put(often, new(int), room/64+1)
	if m.Get(often) != nil {
		t.Error("a value that is too large was kept, or the one before it")
	}
}
