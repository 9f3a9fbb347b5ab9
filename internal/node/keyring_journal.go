package node

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
)

// metaKeyIDPrefix is the prefix of the metadata entries "key/<number>/<id>", which list the fingerprint keys that
// records on disk use. An entry is written with the first batch that has a record under its key. The first key needs
// none, because the journal's format stores its id.
const metaKeyIDPrefix = "key/"

// putKeyIDs adds the ids of the keys that a batch's records use, unless they are on disk. Keys without records are left
// out. If two nodes add different keys at once, only one key stays in the ring, and a start fails if the journal lists
// a key that the ring lacks.
func (n *Node) putKeyIDs(b *journal.Batch) {
	if !anyKeyNumber(b.Records, func(number uint8) bool { return number > 0 }) { // the first key needs no entry
		return
	}
	for _, k := range n.table.Ring().Keys() {
		if k.Number == 0 || !anyKeyNumber(b.Records, func(number uint8) bool { return number == k.Number }) {
			continue
		}
		if name := keyEntryName(k); !n.onDisk.keyIDs[name] {
			b.Put(name, []byte{1})
		}
	}
}

// anyKeyNumber reports whether the key number of any of the journal entries satisfies match.
func anyKeyNumber(entries []byte, match func(number uint8) bool) bool {
	for ; len(entries) >= entrySize; entries = entries[entrySize:] {
		if match(entries[revocation.RecordSize-1]) { // a record's last byte: see revocation.Record.KeyNumber
			return true
		}
	}
	return false
}

// noteStoredKeyIDs updates onDisk.keyIDs from a batch that has become durable.
func (n *Node) noteStoredKeyIDs(b *journal.Batch) {
	for _, m := range b.Meta {
		if strings.HasPrefix(m.Key, metaKeyIDPrefix) {
			if len(m.Value) > 0 {
				n.onDisk.keyIDs[m.Key] = true
			} else {
				delete(n.onDisk.keyIDs, m.Key)
			}
		}
	}
}

// dropKeyIDs makes a batch delete the entries of keys that are no longer in the ring.
func (n *Node) dropKeyIDs(b *journal.Batch) {
	ring := n.table.Ring()
	for name := range n.onDisk.keyIDs {
		if number, id, err := parseKeyEntryName(name); err == nil && !ring.Has(number, id) {
			b.Put(name, nil)
		}
	}
}

// checkKeyIDs returns an error if the journal may hold records under a key that the ring lacks.
func (n *Node) checkKeyIDs() error {
	ring := n.table.Ring()
	for _, name := range n.journal.Keys(metaKeyIDPrefix) {
		if err := checkKeyEntry(name, ring); err != nil {
			return fmt.Errorf("%w: restore %s, or copy that of another node", err, n.cfg.RingFile)
		}
		n.onDisk.keyIDs[name] = true
	}
	return nil
}

// checkKeyEntry returns an error if a metadata entry names a fingerprint key that the ring lacks and that was not
// removed. The journal may then have records under that key.
func checkKeyEntry(name string, ring revocation.Ring) error {
	if !strings.HasPrefix(name, metaKeyIDPrefix) {
		return nil
	}
	number, id, err := parseKeyEntryName(name)
	if err == nil && !ring.Has(number, id) && !ring.Had(number) {
		err = fmt.Errorf("%w: there are records of key %s", revocation.ErrKey, id)
	}
	return err
}

// keyEntryName returns the name of the metadata entry for a fingerprint key.
func keyEntryName(k revocation.RingKey) string {
	return metaKeyIDPrefix + strconv.FormatUint(uint64(k.Number), 10) + "/" + k.ID.String()
}

// parseKeyEntryName is the inverse of keyEntryName.
func parseKeyEntryName(name string) (number uint8, id revocation.KeyID, err error) {
	numberText, idText, ok := strings.Cut(strings.TrimPrefix(name, metaKeyIDPrefix), "/")
	n, err := strconv.ParseUint(numberText, 10, 8)
	v, err2 := strconv.ParseUint(idText, 16, 64)
	if !ok || err != nil || err2 != nil {
		return 0, 0, fmt.Errorf("%w: the journal's list of keys is malformed", revocation.ErrKey)
	}
	return uint8(n), revocation.KeyID(v), nil
}
