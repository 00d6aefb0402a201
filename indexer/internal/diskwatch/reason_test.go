package diskwatch

import (
	"testing"

	"github.com/shirou/gopsutil/v4/disk"

	"github.com/signpost-index/signpost/api/admin"
)

// TestStoredReasons pins the texts that stores contain. Other releases depend on them.
func TestStoredReasons(t *testing.T) {
	const fullQuota = "quota: 6.0 GiB of data and 2.0 GiB reserved for compactions are 100.0 % of the 8.0 GiB quota, and the limit is 95 %"
	for stored, want := range map[string]reason{
		"":                     {},
		"text without a cause": {},
		fullQuota:              {by: admin.FrozenByQuota, quota: "8.0 GiB"},
		"quota: the store has 96 GiB, 96.0 % of the 100 GiB quota":               {by: admin.FrozenByQuota, quota: "100 GiB"},
		"percent: /data is 96.0 % full with 4.0 GiB free, and the limit is 95 %": {by: admin.FrozenByPercent},
		"free: /data has 1.0 GiB free, and the reserve is 2.0 GiB":               {by: admin.FrozenByFree},
		"request: an operator requested the freeze":                              {by: admin.FrozenByRequest},
		"maintenance: it is being restarted":                                     {by: admin.FrozenByMaintenance, restart: true},
		"maintenance: ticket 7: the end of the 8.0 GiB quota":                    {by: admin.FrozenByMaintenance},
	} {
		got := parseReason(stored)
		if got.by != want.by || got.quota != want.quota || got.restart != want.restart || got.by != "" && got.String() != stored {
			t.Errorf("%q: got %#v, want %#v", stored, got, want)
		}
	}
	v := volume{quota: true, known: true, reserved: 2 * gib, usage: disk.UsageStat{Total: 8 * gib, Used: 8 * gib}}
	if got := v.freezeReason(95).String(); got != fullQuota {
		t.Errorf("a full quota is stored as %q, want %q", got, fullQuota)
	}
}
