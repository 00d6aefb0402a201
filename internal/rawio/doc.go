// Package rawio performs non-blocking reads and writes as raw system calls, which bypass the Go scheduler.
//
// The first ordinary system call after an idle period wakes the runtime's sysmon thread, which then polls every 20 µs
// for blocked calls. A daemon that serves a few lookups at a time goes idle thousands of times per second, and these
// wakeups can consume a quarter of its CPU time.
//
// The optimization applies only on Linux. It is also disabled under the race detector, which relies on ordinary calls
// to see that a read happens after a write.
package rawio
