// Package next turns messages of package replication into messages of a possible later version of the protocol. Frames
// that may grow get more content at their end, and there is a type of frame that this version does not know.
//
// The package only adds to a message, so the current version decodes the result to the same content as the original.
// Message may be called concurrently. The simulator and programs built with the tag nextversion use the package.
package next

import "encoding/binary"

// Frame is a type of frame that this version does not know.
const Frame = 63

// notExtensible lists the frame types that cannot be extended, because their last field takes the rest of the frame:
// records, a definition, scanned records, a control message, a leaf.
var notExtensible = map[byte]bool{4: true, 5: true, 10: true, 14: true, 17: true, 21: true}

// Message returns the message as a later version would send it.
func Message(message []byte) []byte {
	out := make([]byte, 0, len(message)+len(message)/2+16)
	for first := true; len(message) > 0; first = false {
		size, n := binary.Uvarint(message[1:])
		end := 1 + n + int(size)
		t := message[0]
		content := message[1+n : end]
		message = message[end:]
		more := []byte("more")
		if notExtensible[t] {
			more = nil
		}
		out = append(out, t)
		out = binary.AppendUvarint(out, size+uint64(len(more)))
		out = append(append(out, content...), more...)
		if first { // a new type of frame may not come before the hello
			out = append(out, Frame, 3, 1, 2, 3)
		}
	}
	return out
}
