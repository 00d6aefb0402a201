package postings

import "syscall"

// yieldProcessor lets threads run that wait for this thread's processor.
func yieldProcessor() { _, _, _ = syscall.RawSyscall(syscall.SYS_SCHED_YIELD, 0, 0, 0) }
