package ttlstore

import (
	"runtime"
	"sync/atomic"
)

// plainStores says whether the holder of a shard's lock may write words without atomic instructions while lookups read them. On amd64 an aligned word is
// written whole and stores become visible in order, at the latest with the unlock. An atomic store there also waits for all earlier ones, and a new item
// has fourteen words. The order is a promise of the processor, not of Go, so all other builds use atomic stores.
const plainStores = runtime.GOARCH == "amd64" && !raceEnabled

// storeWord writes a word that lookups may be reading. The lock of its shard is held.
func storeWord(at *uint64, w uint64) {
	if plainStores {
		*at = w
	} else {
		atomic.StoreUint64(at, w)
	}
}
