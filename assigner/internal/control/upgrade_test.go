package control

import (
	"errors"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
)

func TestUpgradeLimitsIndexersDown(t *testing.T) {
	for text, want := range map[string]int{"1": 1, "3": 3, "25%": 2, "100%": 8, "10%": 0, "0": 0, "-1": 0, "101%": 0, "x": 0, "": 0, "-20%": 0} {
		if got, err := (UpgradeSettings{MaxDown: text}).maxDown(8); got != want || (err != nil) != (want == 0) || err != nil && !errors.Is(err, admin.ErrBadRequest) {
			t.Errorf("%q of 8: %d, %v; want %d", text, got, err, want)
		}
	}
	if got, err := (UpgradeSettings{MaxDown: "150%"}).maxDown(200); err == nil {
		t.Errorf("150%% of 200: got %d, want an error", got)
	}
}
