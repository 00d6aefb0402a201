package diskwatch

import (
	"fmt"
	"math"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/shirou/gopsutil/v4/disk"
	"golang.org/x/sys/unix"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/growth"
)

// volume tracks the usage and growth of a volume: either a file system that the indexer writes to, or the quota of
// its data directory.
type volume struct {
	dirs        []string // directories on the volume; the first is used as its name
	quota       bool
	mirror      bool         // only the mirror depends on it, so it never freezes the indexer
	checkpoints *pinnedMeter // nil if the checkpoints are on another volume
	minFree     uint64       // bytes that must stay free (the reserve); 0 for a quota
	kept        float64      // the percentage of the size by which the share for own content lowers the limit

	usage    disk.UsageStat // in bytes
	reserved uint64         // the part of the usage of a quota that is reserved for compactions
	ledger   uint64         // the part of the usage of a quota that is the ledger; see store.Quota.LedgerBytes
	pinned   pinned
	known    bool // usage was measured
	growth   growth.Forecast

	measuring *measurement // nil unless a measurement is running
	err       error        // error of the last completed measurement
}

// size returns the capacity in bytes from which the usage percentage is computed.
func (v *volume) size() float64 {
	if v.quota {
		return float64(v.usage.Total)
	}
	return float64(v.usage.Used) + float64(v.usage.Free)
}

// percent returns the usage in percent. The result can exceed 100 only if the usage is measured against a quota.
func (v *volume) percent() float64 {
	if v.size() == 0 {
		return 100
	}
	return 100 * float64(v.usage.Used) / v.size()
}

// bounds returns the figures from which the freeze limit of v is computed: its used, free and reserved bytes. A quota
// is treated as a disk without a reserve.
func (v *volume) bounds() admin.Disk {
	d := admin.Disk{UsedBytes: v.usage.Used, FreeBytes: v.usage.Free}
	if v.minFree > 0 {
		d.MinFreeBytes = v.minFree + uint64(v.keptBytes())
	}
	return d
}

// bytesUntilLimit returns the number of bytes that can be written until the indexer freezes, given the configured limit
// in percent. It is 0 or less when v is full.
func (v *volume) bytesUntilLimit(limit float64) float64 {
	switch {
	case limit < 0:
		return math.Inf(1)
	case v.quota:
		return v.size()*(limit-v.kept)/100 - float64(v.usage.Used)
	}
	return v.bounds().Room(limit - v.kept)
}

// describe returns which limit applies to v, and a text with that limit and the current usage. The limit is the
// configured percentage or the reserve, whichever is reached first.
func (v *volume) describe(limit float64) (admin.FrozenBy, string) {
	limit -= v.kept
	if v.quota {
		return admin.FrozenByQuota, fmt.Sprintf("%s of data and %s reserved for compactions are %.1f %% %s, and the limit is %g %%%s%s",
			humanize.IBytes(v.usage.Used-v.reserved), humanize.IBytes(v.reserved), v.percent(), quotaSizeOf(v.usage.Total).phrase(), limit,
			v.shareNote(), v.ledgerNote())
	}
	free := humanize.IBytes(v.usage.Free)
	if _, byReserve := v.bounds().Limit(limit); byReserve {
		return admin.FrozenByFree, fmt.Sprintf("%s has %s free, and the reserve is %s%s",
			v.dirs[0], free, humanize.IBytes(v.bounds().MinFreeBytes), v.shareNote())
	}
	return admin.FrozenByPercent, fmt.Sprintf("%s is %.1f %% full with %s free, and the limit is %g %%%s",
		v.dirs[0], v.percent(), free, limit, v.shareNote())
}

// freezeReason returns the reason to freeze if v has reached its limit, and the zero reason otherwise.
func (v *volume) freezeReason(limit float64) reason {
	if !v.known || v.mirror || v.withoutCheckpoint().bytesUntilLimit(limit) > 0 {
		return reason{}
	}
	by, description := v.describe(limit)
	return reason{by: by, description: description}
}

// checkInterval is the interval between measurements, each of which takes less than a millisecond.
const checkInterval = 250 * time.Millisecond

// Thresholds for the warning that a volume is near its limit. The warning starts when little space or time is left. It
// clears only when somewhat more is left, so that it does not flap.
//
// The time threshold is nearTime at first. It becomes nearDay once there are enough samples for a longer forecast. The
// required sampling period also equals nearTime.
const (
	nearPart  = 0.10 // space left, as a fraction of the volume's size
	nearTime  = 10 * time.Minute
	nearDay   = 24 * time.Hour // time left, for a forecast from enough samples
	clearPart = 0.12
	clearMore = 2 // multiplies the time threshold while the warning is active
)

// isNearLimit reports whether v is close to its limit. wasNear is the result of the previous check.
func (v *volume) isNearLimit(limit float64, wasNear bool) bool {
	part, patience := nearPart, nearTime
	if v.growth.Observed() >= nearTime {
		patience = nearDay
	}
	if wasNear {
		part, patience = clearPart, clearMore*patience
	}
	if !v.known || limit < 0 {
		return false
	}
	left, growing := v.growth.Until(v.bytesUntilLimit(limit))
	return v.bytesUntilLimit(limit) < part*v.size() || growing && left < patience
}

// groupByDevice merges the volumes that are on the same device.
func groupByDevice(all []*volume, device func(dir string) (string, error)) (volumes []*volume, err error) {
	on := make(map[string]*volume)
	for _, v := range all {
		id, err := device(v.dirs[0])
		if err != nil {
			return nil, err
		}
		if same := on[id]; same != nil {
			same.dirs, same.minFree = append(same.dirs, v.dirs...), max(same.minFree, v.minFree)
			continue
		}
		on[id], volumes = v, append(volumes, v)
	}
	return volumes, nil
}

// mirrorMinFree is the number of bytes that must stay free on the file system of a mirror.
const mirrorMinFree = 256 << 20

// deviceOf returns an identifier for the file system that contains dir.
func deviceOf(dir string) (string, error) {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return "", fmt.Errorf("file system of %s: %w", dir, err)
	}
	return fmt.Sprint(st.Dev), nil
}
