package clock

// cycles reads the CPU's timer counter, which runs at a steady rate. It may stall or jump while the process is stopped
// or when it moves to another CPU.
func cycles() uint64

// maxCacheAgeCycles is a tick count that takes less than a millisecond, at counter frequencies of 24 MHz to 1 GHz.
const maxCacheAgeCycles = 1 << 14
