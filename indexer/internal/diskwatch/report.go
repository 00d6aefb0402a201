package diskwatch

import (
	"cmp"
	"fmt"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
)

// report is the immutable result of one check of the disk usage.
type report struct {
	percent   float64 // usage of the fullest volume
	volumes   []volume
	limit     float64 // configured usage limit, in percent
	kept      float64 // see volume.kept
	near      bool
	nearest   string         // describes a volume that is near its limit
	nearestBy admin.FrozenBy // the kind of that limit
	left      time.Duration  // estimated time until the limit is reached
	growing   bool           // usage is growing, so the estimated time is valid
	trouble   error          // a measurement failed, or the freeze could not be stored
}

// effectiveLimit returns the usage, in percent, at which the fullest volume freezes the indexer. It is negative if the
// indexer never freezes automatically.
func (r *report) effectiveLimit() float64 {
	for _, v := range r.volumes {
		if r.limit >= 0 && v.percent() == r.percent {
			percent, _ := v.bounds().Limit(r.limit - v.kept)
			return percent
		}
	}
	return r.limit
}

// tightest returns the volume with the fewest bytes left before its limit. It returns nil if no volume was measured or
// there is no limit.
func (r *report) tightest() *volume {
	var tightest *volume
	for i := range r.volumes {
		v := &r.volumes[i]
		if r.limit >= 0 && (tightest == nil || v.bytesUntilLimit(r.limit) < tightest.bytesUntilLimit(r.limit)) {
			tightest = v
		}
	}
	return tightest
}

// reachedLimit returns the kind of limit that the tightest volume has reached, or "" if all volumes have room.
func (r *report) reachedLimit() admin.FrozenBy {
	v := r.tightest()
	if v == nil || v.bytesUntilLimit(r.limit) > 0 {
		return ""
	}
	by, _ := v.describe(r.limit)
	return by
}

// frozenWhy describes the current disk usage, for an indexer that froze because a volume was full. It returns "" if no
// volume was measured.
func (r *report) frozenWhy() string {
	if len(r.volumes) == 0 {
		return ""
	}
	v := r.tightest()
	if v == nil {
		return "the disk was full, but no usage limit is set now"
	}
	_, description := v.describe(r.limit)
	if v.bytesUntilLimit(r.limit) > 0 {
		return "it was full; now " + description
	}
	return description
}

// Percent returns the last measured usage, or -1 if there is none.
func (w *Watch) Percent() float64 { return w.last.Load().percent }

// IsFilling reports whether a volume is near its limit.
func (w *Watch) IsFilling() bool { return w.last.Load().near }

// Describe sets the fields of status that concern disk usage and the frozen state.
func (w *Watch) Describe(status *admin.NodeStatus) {
	d, r := w.lastDecision(), w.last.Load()
	frozen := w.stateOf(d)
	status.Frozen = frozen.Frozen
	status.FrozenSince = frozen.Since
	status.FrozenBy = frozen.By
	status.FrozenWhy = frozen.Why
	status.HeldSeconds = frozen.Held.Seconds()
	status.OwnRoom = d.ownRoom
	status.OwnOnly = d.ownOnly
	if d.ownOnly && !d.frozen {
		status.FrozenSince = d.fullSince
		r.describeOwnOnly(status)
	}

	status.FreezePercent = r.limit - r.kept
	status.NearFreeze = r.near
	status.Usage = r.percent
	if r.growing {
		status.FreezeSeconds = new(r.left.Seconds())
	}
	for _, v := range r.volumes {
		if v.quota {
			status.QuotaUsage = v.percent()
			continue
		}
		status.Disks = append(status.Disks, admin.Disk{
			Dirs: v.dirs, UsedBytes: v.usage.Used, TotalBytes: v.usage.Total, FreeBytes: v.usage.Free,
			MinFreeBytes: v.bounds().MinFreeBytes, Usage: v.percent(), GrowthBytesPerSecond: v.growth.Rate(),
		})
	}
}

// Checks returns the health checks for a disk that is filling up or cannot be measured, and for a frozen indexer. relieved reports
// whether other indexers ingest what this one would, so that its freeze needs no action. fullAsPlanned reports whether it is meant to
// fill its quota.
func (w *Watch) Checks(relieved, fullAsPlanned func() bool) []health.Check {
	return []health.Check{
		{Code: health.DiskFilling, Look: w.checkFilling, Harmless: fullAsPlanned},
		{Code: health.Frozen, Look: w.checkFrozen, Harmless: func() bool { return relieved() || fullAsPlanned() }},
		{Code: health.DiskUnmeasured, Look: w.checkMeasured},
	}
}

func (w *Watch) checkFilling(time.Time) string {
	r := w.last.Load()
	if !r.near || w.store.Frozen() || w.IsOwnOnly() {
		return ""
	}
	if !r.growing {
		return r.nearest + "; usage is not growing"
	}
	return r.nearest + "; full in " + text.Took(r.left) + " at the current growth rate"
}

func (w *Watch) checkFrozen(time.Time) string {
	s := w.Frozen()
	if !s.Frozen || s.Held > 0 { // a maintenance hold ends automatically
		return ""
	}
	return fmt.Sprintf("since %s: %s", s.Since.UTC().Format(time.RFC3339), cmp.Or(s.Why, s.Reason))
}

// FillingRemedy returns the remedy for health.DiskFilling.
func (w *Watch) FillingRemedy() advice.Text {
	return advice.Plain(advice.MakeRoom(string(w.last.Load().nearestBy)))
}

// FrozenRemedy returns the remedy for health.Frozen.
func (w *Watch) FrozenRemedy() advice.Text {
	r := w.last.Load()
	if w.storedReason().by == admin.FrozenByQuota && cmp.Or(r.reachedLimit(), r.nearestBy) == admin.FrozenByQuota {
		return advice.Plain(advice.MakeRoom(string(admin.FrozenByQuota)) + "; it then resumes automatically")
	}
	if w.IsFull() && r.near {
		return advice.Plain(advice.MakeRoom(string(cmp.Or(r.reachedLimit(), r.nearestBy))) + advice.ResumesWithRoom)
	}
	if by := r.reachedLimit(); by != "" {
		return advice.Textf("%s, and then run %s", advice.MakeRoom(string(by)), advice.Unfreeze.With())
	}
	return advice.Textf("to resume ingestion, run %s", advice.Unfreeze.With())
}

func (w *Watch) checkMeasured(time.Time) string {
	if err := w.last.Load().trouble; err != nil {
		return err.Error()
	}
	return ""
}
