// Package rawio reads and writes without telling Go's scheduler, where the call cannot wait.
//
// The first ordinary system call after a pause wakes the runtime's monitor thread, which then looks
// every 20 us for calls that wait, and gives their processors to other threads. A daemon that gets a few
// lookups at a time pauses thousands of times a second, and spent a quarter of its time on that.
//
// The package acts on Linux only. The race detector needs ordinary calls to see that a read follows a write.
package rawio
