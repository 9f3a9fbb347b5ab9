// Package wake tells a goroutine that it has work.
package wake

// A Chan holds one signal, which stands for all that were sent since the last receive.
type Chan chan struct{}

// New returns a Chan without a signal.
func New() Chan { return make(Chan, 1) }

// Signal never blocks.
func (c Chan) Signal() {
	select {
	case c <- struct{}{}:
	default:
	}
}
