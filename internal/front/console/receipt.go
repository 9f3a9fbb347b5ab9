package console

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// maxPositions limits the positions in the URL of a receipt page. A position identifies one replicated record by its
// origin and sequence number. A write from the console makes only a few records.
const maxPositions = 64

// confirmations says which nodes have confirmed a write.
type confirmations struct {
	Confirmed, Missing []string
	Memory             bool   // the write is only in memory, and lost when the node stops
	From               string // URL to poll for updates; empty if there will be none
}

func confirmationsOf(r *revokdv1.Receipt) confirmations {
	h := confirmations{
		Confirmed: r.GetConfirmed(), Missing: r.GetUnconfirmed(),
		Memory: r.GetDurability() == revokdv1.Durability_DURABILITY_MEMORY,
	}
	if len(h.Missing) > 0 && len(r.GetPositions()) > 0 {
		var at []string
		for _, p := range r.GetPositions() {
			at = append(at, fmt.Sprintf("%x.%x", p.GetOrigin(), p.GetNumber()))
		}
		h.From = Path + "/receipt?at=" + url.QueryEscape(strings.Join(at, "-"))
	}
	return h
}

// All returns the total number of nodes, whether or not they have confirmed the write.
func (h confirmations) All() int { return len(h.Confirmed) + len(h.Missing) }

// parsePositions parses the positions that confirmationsOf has put into a URL.
func parsePositions(text string) (all []*revokdv1.Position, ok bool) {
	parts := strings.Split(text, "-")
	if len(parts) > maxPositions {
		return nil, false
	}

	for _, part := range parts {
		origin, number, _ := strings.Cut(part, ".")
		id, err := strconv.ParseUint(origin, 16, 64)
		n, numberErr := strconv.ParseUint(number, 16, 64)
		if err != nil || numberErr != nil {
			return nil, false
		}
		all = append(all, &revokdv1.Position{Origin: id, Number: n})
	}
	return all, true
}

// serveReceipt shows which nodes have stored a write. The URL identifies the write by the sequence numbers of its
// records, so it reveals no user ids.
func (v *request) serveReceipt() error {
	positions, ok := parsePositions(v.r.URL.Query().Get("at"))
	if !ok {
		v.status = http.StatusNotFound
		return v.show("error", "There is no such receipt.")
	}

	held, err := v.receiptFor(positions)
	if err != nil {
		return err
	}
	if held == nil { // the write was made on another node and has not arrived here
		held = &revokdv1.Receipt{Unconfirmed: []string{v.cfg.Node}}
	}
	held.Positions = positions
	return v.show("receipt", confirmationsOf(held))
}
