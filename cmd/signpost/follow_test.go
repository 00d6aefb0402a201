package main

import (
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
)

func TestFollowingText(t *testing.T) {
	const url = "https://index.example"
	read := time.Unix(1, 0)
	for _, c := range []struct {
		followed admin.Followed
		want     string
	}{
		{admin.Followed{}, "not read yet\n"},
		{admin.Followed{Error: "down"}, "0 caught up, 0 behind, 0 unreachable\n  failing: down\n"},
		{admin.Followed{LastRead: read, CaughtUp: 1200, Excluded: 3}, "1,200 caught up, 0 behind, 0 unreachable, 3 excluded by the policy\n"},
		{
			admin.Followed{LastRead: read, Behind: 2, LagSeconds: 5, InitialSync: &admin.InitialSync{}},
			"0 caught up, 2 behind, 0 unreachable; lag 5.0 s\n  initial sync [--------------------] 0 %, 0 ads/s\n",
		},
		{
			admin.Followed{
				LastRead: read, CaughtUp: 412, Behind: 37, Unreachable: 208, LagSeconds: 3 * 3600, AdsPerSecond: 940,
				InitialSync: &admin.InitialSync{Done: 0.315, SecondsLeft: 7 * 3600},
			},
			"412 caught up, 37 behind, 208 unreachable; lag 3 h\n  initial sync [######--------------] 31 %, 940 ads/s, about 7 h left\n",
		},
	} {
		c.followed.URL = url
		if got, want := followingText(screen.Layout{}, []admin.Followed{c.followed}), "following "+url+": "+c.want; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
