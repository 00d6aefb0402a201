package follow

import (
	"testing"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api/find"
)

func TestEntryOfABrokenChainIsCheckedUntilTheListedHeadIsServed(t *testing.T) {
	for name, checkpoint := range map[string]cid.Cid{"missing entries": adOf(1, 1), "gap": cid.Undef} {
		info := infoOf(1, 1)
		info.LastAdvertisement = checkpoint
		info.Heads = []cid.Cid{adOf(1, 5)}
		stuck := Progress{Mark: checkpoint, Pending: 1, Addr: info.Publisher.Addrs[0].String()}
		now := time.Now()
		var e entry
		e.setHint(listOf([]find.ProviderInfo{info})[idOf(1)], now)
		// Nothing is announced at first, then an outdated head from a cache, and finally the current head.
		for n, announced := range []cid.Cid{cid.Undef, adOf(1, 4), adOf(1, 5)} {
			e.announced = announced
			e.observe(stuck, now)
			if got, want := e.needsCheck(stuck, now), announced != adOf(1, 5); got != want {
				t.Errorf("%s, after %d checks: needsCheck is %t, want %t", name, n, got, want)
			}
		}
	}
}
