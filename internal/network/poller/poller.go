// Package poller synchronizes with the Go runtime's network poller.
//
// The runtime polls the network only when it has run out of goroutines, or every 10 ms, and then takes at most 128 ready connections. In a
// process that lacks CPU time, requests therefore wait in the kernel, where no limit on concurrent requests can see them.
package poller

import "os"

// CatchUp returns after the runtime has woken the readers of all connections whose input arrived before the call. It relies on the kernel
// to report ready files in order of arrival. It returns immediately if the process cannot open a pipe.
func CatchUp() {
	r, w, err := os.Pipe()
	if err != nil {
		return
	}
	defer r.Close()
	defer w.Close()
	raw, err := r.SyscallConn()
	if err != nil {
		return
	}
	// An ordinary Read would find the byte without waiting for the poller. This one waits when the function returns false.
	written := false
	_ = raw.Read(func(uintptr) (done bool) {
		if written {
			return true
		}
		written = true
		_, err := w.Write([]byte{0})
		return err != nil
	})
}
