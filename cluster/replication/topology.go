package replication

// meshSize is the size of the largest cluster in which every node has a session with every other.
const meshSize = 17

// Near reports whether two of n nodes should have a session. a and b are their positions when sorted by name. A small
// cluster is a full mesh. In a larger one the positions form a ring, as in Chord, and two nodes connect if their
// distance in either direction is a power of two. A record then reaches all nodes in O(log n) hops.
func Near(a, b, n int) bool {
	distance := (a - b + n) % n
	back := n - distance
	return n <= meshSize || distance&(distance-1) == 0 || back&(back-1) == 0
}
