package chains_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestRejectionsSurviveARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, chain := vfs.NewMem(), storetest.NewChain("pub", "prov")
		for _, reason := range []string{"invalid", rejected.GivenUp + "a timeout", rejected.GivenUp + "another timeout"} {
			s, ad := storetest.Open(t, fs), chain.Next("ctx", "m")
			storetest.Must(t, storetest.Record(s, ad))
			_, err := s.Reader.Reject("pub", ad.CID, reason)
			storetest.Must(t, err, s.Close())
		}
		s := storetest.Open(t, fs)
		synctest.Wait()
		var got []int
		for _, count := range s.Rejections.Counts("pub") {
			got = append(got, count.Ads)
		}
		if want := []int{3}; !slices.Equal(got, want) || !s.Rejections.Complete() {
			t.Errorf("got the counts %v, want %v", got, want)
		}
	})
}
