// Package pagecache reads file data from the kernel's page cache. It uses a raw system call, which bypasses the Go
// scheduler. This is safe because the call fails instead of waiting for the disk.
//
// An ordinary system call would wake the runtime's sysmon thread for nearly every lookup; package internal/network/fastpath
// explains the cost. Raw system calls are used only on Linux, and not under the race detector.
package pagecache
