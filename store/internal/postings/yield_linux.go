package postings

import "syscall"

// yieldProcessor yields the CPU to other threads that are waiting for it.
func yieldProcessor() { _, _, _ = syscall.RawSyscall(syscall.SYS_SCHED_YIELD, 0, 0, 0) }
