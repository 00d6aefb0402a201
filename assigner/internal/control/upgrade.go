package control

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/text"
)

// UpgradeSettings holds the safety limits of a rolling upgrade.
type UpgradeSettings struct {
	// MaxDown is the maximum number of indexers that may be unavailable at the same time, for any reason. It is a
	// number, or a percentage of the pool such as "25%".
	MaxDown string
	// MinCopies is the number of complete replicas that must remain available during a restart. An indexer is restarted
	// only if the other indexers have this many replicas of each of its publishers. With 0, lookups may return partial
	// results or 503 during the restart.
	MinCopies int
	// BackWithin is how long a restarted indexer may take to respond again. Once the indexer responds, it may take the
	// sum of BackWithin and DownFor to catch up.
	DownFor, BackWithin time.Duration
	// Exec is true if the client that requested the upgrade runs a command to restart
	// each indexer. Otherwise the operator restarts each indexer when it is ready.
	Exec bool `json:",omitzero"`
}

// Defaults of UpgradeSettings.
const (
	// Defaults of UpgradeSettings.
	DefaultMaxDown    = "1"
	DefaultMinCopies  = 1
	DefaultDownFor    = 30 * time.Second
	DefaultBackWithin = 4 * time.Minute
)

// maxDown returns MaxDown as a number of indexers, for a pool of size n.
func (s UpgradeSettings) maxDown(n int) (int, error) {
	number, share := strings.CutSuffix(s.MaxDown, "%")
	most, err := strconv.Atoi(number)
	valid := err == nil && (!share || most <= 100)
	if share {
		most = n * most / 100
	}
	if !valid || most < 1 {
		return 0, fmt.Errorf("%w: max-down=%q of %d indexers: want a positive number, or a percentage up to 100%%; "+
			"the percentage is rounded down, and must allow at least one indexer to be down",
			admin.ErrBadRequest, s.MaxDown, n)
	}
	return most, nil
}

// upgrade advances a step of an upgrade. The assigner does not restart indexers itself. It marks the step as ready once
// other indexers have replicas of the indexer's content. The step is done when the indexer has been restarted and has
// caught up.
func (ctl *Controller) upgrade(ctx context.Context, t Task, s TaskStep, now time.Time) TaskStep {
	m, _ := ctl.Pool.Registry.Find("", s.Indexer)
	set := *t.Settings
	to := func(state StepState, format string, args ...any) TaskStep {
		return s.withState(state, now, format, args...)
	}
	switch {
	case s.finished(), s.State == StepFailed:
		return s
	case s.restarted(m) && s.State != StepPending && s.State != StepThawing:
		return to(StepThawing, "")
	case s.State == StepThawing:
		return ctl.awaitReady(ctx, set, s, m, now)
	case s.State == StepAway:
		if now.Sub(s.Since) > set.BackWithin {
			return to(StepFailed, "the indexer did not come back from a restart within %v", set.BackWithin)
		}
		return to(StepAway, "the indexer is restarting")
	case m.Facts == nil || m.FromMap:
		return to(s.State, "the indexer has not been polled yet")
	case !m.Up && s.State == StepReady:
		return to(StepAway, "the indexer is down")
	case t.State != TaskRunning:
		return to(StepPending, "")
	}
	waitingFor := "the indexer is not responding"
	if m.Up {
		waitingFor = ctl.restartBlocker(m, set, now)
	}
	switch {
	case waitingFor != "":
		return to(StepPending, "%s", waitingFor)
	case s.State == StepReady && set.Exec && now.Sub(s.Since) > set.BackWithin:
		return to(StepFailed, "the indexer was not restarted within %v", set.BackWithin)
	case s.State != StepReady:
		s.Started = m.Facts.Node.Started
	}
	return to(StepReady, "the indexer may be restarted now")
}

// restarted reports whether m is up and has been restarted since the step became ready.
func (s TaskStep) restarted(m pool.Seen) bool {
	return m.Up && !s.Started.IsZero() && !m.Facts.Node.Started.Equal(s.Started)
}

// awaitReady advances the step of a restarted indexer. The step is done when the indexer's /health endpoint reports
// that the indexer is ready.
func (ctl *Controller) awaitReady(ctx context.Context, set UpgradeSettings, s TaskStep, m pool.Seen, now time.Time) TaskStep {
	waitingFor, limit := "the indexer is not responding", set.BackWithin+set.DownFor
	if m.Up {
		ctx, cancel := context.WithTimeout(ctx, ctl.CallTimeout)
		defer cancel()
		err := ctl.Healthy(ctx, m.Find)
		if err == nil {
			return s.withState(StepDone, now, "")
		}
		waitingFor = intents.PlainText("the indexer is not ready yet: " + pool.Cause(err))
	}
	if now.Sub(s.Since) > limit {
		return s.withState(StepFailed, now, "after %v: %s", limit, waitingFor)
	}
	return s.withState(StepThawing, now, "%s", waitingFor)
}

// restartBlocker returns the reason why an indexer must not be restarted now, or "" if it may be.
func (ctl *Controller) restartBlocker(m pool.Seen, set UpgradeSettings, now time.Time) string {
	members := ctl.Pool.Registry.Members(now)
	most, err := set.maxDown(len(members))
	others := slices.DeleteFunc(slices.Clone(members), func(other pool.Seen) bool { return !other.Missing || other.ID() == m.ID() })
	switch {
	case m.Facts.Plain || m.Facts.Node.Started.IsZero():
		return "the indexer does not support planned restarts: it is not a Signpost indexer"
	case err != nil:
		return err.Error()
	case len(others)+1 > most:
		return fmt.Sprintf("waiting for %s, such as %s, because at most %d may be down at a time",
			text.Count(len(others), "unavailable indexer"), others[0].Name(), most)
	}
	if wait := ctl.Pool.Planner.RestartWait(m, set.MinCopies, members); wait != "" {
		return fmt.Sprintf("waiting for %s on other indexers of %s", text.Count(set.MinCopies, "complete replica"), wait)
	}
	return ""
}

// Results that a client reports for the command that restarts an indexer.
const (
	CommandBegun  = "begun" // like CommandLost, this result does not change the step
	CommandFailed = "failed"
	CommandLost   = "lost"
)

// command records the result of a restart command. Only CommandFailed changes the step.
func (t Task) command(s TaskStep, result, text string, now time.Time) (TaskStep, error) {
	switch {
	case t.Kind != TaskUpgrade || s.finished() || s.State == StepPending:
		return s, fmt.Errorf("%w: indexer %s must not be restarted now: its step is %s", admin.ErrRefused, s.Indexer, s.State)
	case result == CommandFailed:
		return s.withState(StepFailed, now, "%s", intents.PlainText("the command failed: "+text)), nil
	case result == CommandBegun || result == CommandLost:
		return s, nil
	}
	return s, fmt.Errorf("%w: result=%q: want %s", admin.ErrBadRequest, result, CommandFailed)
}
