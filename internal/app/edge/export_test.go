package edge

import "github.com/revokd/revokd/internal/service"

// Checker returns the checker that all protocols share.
func (e *Edge) Checker() *service.Checker { return e.checker }
