package clock

// cycles reads the CPU's time-stamp counter, which runs at a steady rate. It may stall or jump while the process is
// stopped or when it moves to another CPU.
func cycles() uint64

// maxCacheAgeCycles is a cycle count that takes at most about a millisecond, at 1 to 6 cycles per nanosecond.
const maxCacheAgeCycles = 1 << 20
