package api

import (
	"testing"
	"time"
)

// TestReloadHangDoesNotBlockReaders checks that Get does not wait for a reload, because every TLS handshake and admin request calls
// it.
func TestReloadHangDoesNotBlockReaders(t *testing.T) {
	t.Parallel()
	hung, release := make(chan struct{}), make(chan struct{})
	loads := 0
	r, err := Reload("token", nil, func() (int, error) {
		loads++
		if loads == 2 {
			close(hung)
			<-release
		}
		return loads, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	reloaded := make(chan error)
	go func() { reloaded <- r.Now() }()
	<-hung
	got := make(chan int, 1)
	go func() { got <- r.Get() }()
	select {
	case n := <-got:
		if n != 1 {
			t.Errorf("got %d during the reload, want the previous content 1", n)
		}
	case <-time.After(30 * time.Second):
		t.Error("Get waits for the hung reload")
	}
	close(release)
	if err := <-reloaded; err != nil || r.Get() != 2 {
		t.Errorf("got %d, %v after the reload, want 2", r.Get(), err)
	}
}
