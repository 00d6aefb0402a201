package indexer

import (
	"fmt"
	"math"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/shirou/gopsutil/v4/disk"
	"golang.org/x/sys/unix"

	"github.com/signpost-index/signpost/api/admin"
)

// fileSystem is one that the node writes to, or the quota of its data
// directory, and how fast it fills.
type fileSystem struct {
	dirs    []string // on it; the first one names it
	quota   bool
	minFree uint64 // bytes to stay free; not of a quota

	usage  disk.UsageStat // in bytes
	known  bool           // usage was measured
	growth forecast

	measuring *measurement // nil unless a measurement is running
	err       error        // of the last measurement that returned
}

// size is what percent are of.
func (v *fileSystem) size() float64 {
	if v.quota {
		return float64(v.usage.Total)
	}
	return float64(v.usage.Used) + float64(v.usage.Free)
}

// percent is the part in use; above 100 only of a quota.
func (v *fileSystem) percent() float64 {
	if v.size() == 0 {
		return 100
	}
	return 100 * float64(v.usage.Used) / v.size()
}

// room is how many bytes more make the node freeze at limit percent; 0 or less:
// it is time to.
func (v *fileSystem) room(limit float64) float64 {
	if limit < 0 {
		return math.Inf(1)
	}
	room := v.size()*limit/100 - float64(v.usage.Used)
	if v.minFree > 0 {
		room = min(room, float64(v.usage.Free)-float64(v.minFree))
	}
	return room
}

// full says why the node has to freeze because of v, after an admin.FrozenBy and
// a colon, as it is kept with the latch; "" if it need not.
func (v *fileSystem) full(limit float64) string {
	switch {
	case !v.known || v.room(limit) > 0:
		return ""
	case v.quota:
		return fmt.Sprintf("%s: %s are stored, %.1f %% of the quota of %s, and the limit is %g %%", admin.FrozenByQuota,
			humanize.IBytes(v.usage.Used), v.percent(), humanize.IBytes(v.usage.Total), limit)
	case float64(v.usage.Used) >= v.size()*limit/100:
		return fmt.Sprintf("%s: %.1f %% of the file system of %s are in use, and the limit is %g %%", admin.FrozenByPercent,
			v.percent(), v.dirs[0], limit)
	}
	return fmt.Sprintf("%s: %s are free on the file system of %s, and %s must be", admin.FrozenByFree,
		humanize.IBytes(v.usage.Free), v.dirs[0], humanize.IBytes(v.minFree))
}

// diskCheckEvery is how often usage is measured, which takes a part of a millisecond.
const diskCheckEvery = 250 * time.Millisecond

// When the node is said to be near its limit, and when no more.
const (
	nearPart  = 0.10 // of the size, left until the limit
	nearTime  = 10 * time.Minute
	nearDay   = 24 * time.Hour // of growth that was watched for nearTime
	clearPart = 0.12
	clearMore = 2 // times as much time
)

// near says whether v comes close to the limit; was, whether it was so before.
func (v *fileSystem) near(limit float64, was bool) bool {
	part, patience := nearPart, nearTime
	if v.growth.watched() >= nearTime {
		patience = nearDay
	}
	if was {
		part, patience = clearPart, clearMore*patience
	}
	if !v.known || limit < 0 {
		return false
	}
	left, growing := v.growth.until(v.room(limit))
	return v.room(limit) < part*v.size() || growing && left < patience
}

// joined makes one of those that are on the same device.
func joined(all []*fileSystem, device func(dir string) (string, error)) (volumes []*fileSystem, err error) {
	on := make(map[string]*fileSystem)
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

// mirrorMinFree is what must be free where a mirror is, bytes.
const mirrorMinFree = 256 << 20

// deviceOf names the file system dir is on.
func deviceOf(dir string) (string, error) {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return "", fmt.Errorf("file system of %s: %w", dir, err)
	}
	return fmt.Sprint(st.Dev), nil
}
