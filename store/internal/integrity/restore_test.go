package integrity_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/integrity"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestMarkRestoredKeepsANewerLoss(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	damage := integrity.On(s.State)
	storetest.Must(t, s.Index.MarkLost())
	first, err := damage.Lost()
	storetest.Must(t, err, s.Index.MarkLost())
	if done, err := damage.MarkRestored(first); done || err != nil || s.Index.LostShare() == 0 {
		t.Fatalf("got %v, %v after a further loss, want false", done, err)
	}
	second, err := damage.Lost()
	storetest.Must(t, err)
	if done, err := damage.MarkRestored(second); !done || err != nil || s.Index.LostShare() > 0 {
		t.Errorf("got %v, %v, want true", done, err)
	}
}
