package handover

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/store"
)

func TestReleaseDoesNotWaitForASlowCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := store.Open(store.Config{Dir: t.TempDir(), MemoryBytes: 16 << 20, ReserveBytes: -1})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		if err := s.RegisterProvider(store.Provider{ID: "provider", Publisher: "publisher", Addrs: []string{"/a"}}); err != nil {
			t.Fatal(err)
		}
		h, resume := New(Config{Store: s}), make(chan struct{})
		check := func() error {
			return h.awaitCheck(t.Context(), "publisher", []peer.ID{"provider"}, func(peer.ID) bool {
				<-resume
				return true
			})
		}
		for range 2 {
			if err := check(); !errors.Is(err, admin.ErrBusy) {
				t.Errorf("got %v during the check, want %v", err, admin.ErrBusy)
			}
		}
		close(resume)
		synctest.Wait()
		if err := check(); err != nil {
			t.Errorf("got %v after the check, want no error", err)
		}
	})
}
