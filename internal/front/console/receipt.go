package console

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// maxPositions is the largest number of records in the address of a receipt. A write from a page has a few, one for
// each spelling of an id.
const maxPositions = 64

// holders says which nodes hold something.
type holders struct {
	Confirmed, Missing []string
	Memory             bool   // it is lost when the node ends
	From               string // address where this can be asked again; empty: it is final
}

func holdersOf(r *revokdv1.Receipt) holders {
	h := holders{Confirmed: r.GetConfirmed(), Missing: r.GetUnconfirmed(), Memory: r.GetDurability() == revokdv1.Durability_DURABILITY_MEMORY}
	if len(h.Missing) > 0 && len(r.GetPositions()) > 0 {
		var at []string
		for _, p := range r.GetPositions() {
			at = append(at, fmt.Sprintf("%x.%x", p.GetOrigin(), p.GetNumber()))
		}
		h.From = Path + "/receipt?at=" + url.QueryEscape(strings.Join(at, "-"))
	}
	return h
}

// All returns the number of nodes.
func (h holders) All() int { return len(h.Confirmed) + len(h.Missing) }

// positionsIn reads what holdersOf has written.
func positionsIn(text string) (all []*revokdv1.Position, ok bool) {
	parts := strings.Split(text, "-")
	if len(parts) > maxPositions {
		return nil, false
	}
	for _, part := range parts {
		origin, number, _ := strings.Cut(part, ".")
		id, err := strconv.ParseUint(origin, 16, 64)
		n, wrong := strconv.ParseUint(number, 16, 64)
		if err != nil || wrong != nil {
			return nil, false
		}
		all = append(all, &revokdv1.Position{Origin: id, Number: n})
	}
	return all, true
}

// receipt shows which nodes hold a write. Its address has only numbers of records.
func (v *visit) receipt() error {
	positions, ok := positionsIn(v.r.URL.Query().Get("at"))
	if !ok {
		v.status = http.StatusNotFound
		return v.show("error", "There is no such receipt.")
	}
	held, err := v.confirmed(positions)
	if err != nil {
		return err
	}
	if held == nil { // another node has carried it out
		held = &revokdv1.Receipt{Unconfirmed: []string{v.cfg.Node}}
	}
	held.Positions = positions
	return v.show("receipt", holdersOf(held))
}
