package control

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/internal/base/advice"
)

// TasksPage is the response to GET /signpost/v1/pool/tasks.
type TasksPage struct {
	Kept  bool // upgrades and re-indexes are stored in a file
	Tasks []Task
}

// maxDuration is the upper limit for the duration parameters of a task.
const maxDuration = admin.MaxHold / 2

func (ctl *Controller) getTasks(r *http.Request) (any, error) {
	ctl.catchUp(r.Context()) // an upgrade restarts the assigner that has accepted it, and its client then asks the other
	return TasksPage{Kept: ctl.Requests.Kept(), Tasks: append([]Task{}, ctl.Tasks(time.Now())...)}, nil
}

// beginTask starts an upgrade or a re-index. See NewTask for the indexers that it covers.
func (ctl *Controller) beginTask(r *request) (Done, error) {
	only := r.indexers()
	t := Task{Kind: TaskKind(cmp.Or(r.value("kind"), string(TaskUpgrade))), Wish: r.origin()}
	switch t.Kind {
	case TaskUpgrade:
		t.Settings = &UpgradeSettings{
			MaxDown: cmp.Or(r.value("max-down"), DefaultMaxDown), MinCopies: r.minCopies(), Exec: r.value("exec") == "true",
			DownFor: r.durationParam("down-for", DefaultDownFor), BackWithin: r.durationParam("back-within", DefaultBackWithin),
		}
	case TaskReindex:
		t.Reindex = &ReindexSettings{
			MarkWhole:  r.value("mark-whole") == "true",
			BackWithin: r.durationParam("back-within", DefaultBackWithin),
		}
	default:
		r.invalid("kind=%.100q: want %s or %s", t.Kind, TaskUpgrade, TaskReindex)
	}
	if r.err != nil {
		return Done{}, r.err
	}
	t, err := ctl.NewTask(t, only)
	if err != nil {
		return Done{}, err
	}
	text := fmt.Sprintf("%d indexers are %s, one after the other", len(t.Steps), taskBehaviors[t.Kind].doneText)
	if t.Kind == TaskUpgrade {
		if err := ctl.requireApproval(r); err != nil {
			return Done{Text: text}, err
		}
	}
	r.changesIntents = true
	if t, err = ctl.Begin(t); err != nil {
		return Done{}, err
	}
	return Done{Text: t.ID + ": " + text}, nil
}

func (r *request) minCopies() int {
	text := cmp.Or(r.value("min-copies"), strconv.Itoa(DefaultMinCopies))
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 || n > intents.MaxCopies {
		r.invalid("min-copies=%q: want a number from 0 to %d", text, intents.MaxCopies)
	}
	return n
}

// durationParam parses the query parameter with the given key as a duration. An absent parameter yields defaultValue.
func (r *request) durationParam(key string, defaultValue time.Duration) time.Duration {
	text := cmp.Or(r.value(key), defaultValue.String())
	d, err := time.ParseDuration(text)
	if err != nil || d < time.Second || d > maxDuration {
		r.invalid("%s=%q: want a duration from 1s to %v", key, text, maxDuration)
	}
	return d
}

// changeTask applies a TaskChange. It also pauses and resumes drains.
func (ctl *Controller) changeTask(r *request) (Done, error) {
	id, c := r.value("id"), TaskChange{Do: r.value("do"), Reason: r.value("reason"), Result: r.value("result"), Text: r.value("text")}
	if indexer, ok := strings.CutPrefix(id, string(TaskDrain)+"-"); ok {
		return ctl.set(r, func(r *request) setting { return pauseDrain(r, indexer, c.Do) })
	}
	if r.value("indexer") != "" {
		c.Indexer = r.indexer().ID()
	}
	if r.err != nil {
		return Done{}, r.err
	}
	r.changesIntents = true
	summary, err := ctl.ChangeTask(id, c)
	return Done{Text: summary}, err
}

// pauseDrain returns the setting that pauses or resumes a drain.
func pauseDrain(r *request, indexer, do string) setting {
	id := r.peer("", indexer)
	if do != "pause" && do != "resume" {
		r.err = cmp.Or(r.err, advice.Errorf("%w: a drain can only be paused or resumed; to cancel it, run %s",
			admin.ErrRefused, advice.PoolUndrain.With(indexer)))
	}
	r.event.Indexer = id
	return setting{
		summary: fmt.Sprintf("the drain of indexer %s is %sd", id, do),
		change:  func(in *intents.Requests) error { return in.PauseDrain(id, do == "pause") },
	}
}
