package sim

import (
	"slices"
	"strings"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// This file is the operator of a pool that does not recover automatically. The operator knows only what health reports, and takes each
// command and its arguments from the text of a remedy. The model then allows the loss of what that text gives up, and nothing else.

const (
	// operatorPatience is how long the operator leaves a pool alone after its faults have ended.
	operatorPatience = 150 * time.Second
	// remedyPatience is how long the operator waits for the effect of a remedy before trying another.
	remedyPatience = time.Minute
)

// remedy is a kind of advice that the operator follows.
type remedy struct {
	code health.Code
	// givesUp is the part of the remedy's text that states the loss.
	givesUp string
	// follow does what the condition's remedy says, and tells the model about the loss.
	follow func(*world, health.Condition)
}

// knownRemedies is sorted by how much they give up, starting with content that is already gone.
var knownRemedies = []remedy{
	{health.PoolNodeSilent, "give up the content that only it had", (*world).abandonLostIndexer},
	{health.StoreRestored, "give up what the snapshot lacks", (*world).endRestore},
	{health.StoreDamaged, "give up the lost index entries", (*world).reindexStore},
	{health.StoreDamaged, "give up the content that only this indexer has by restarting it with an empty data directory", (*world).replaceStore},
}

// mayNeedOperator reports whether the pool may need the remedy of a condition. After a single fault, an operator may only have to
// acknowledge that a destroyed disk had the only replica of something that the publisher no longer serves.
func (w *world) mayNeedOperator(code health.Code) bool {
	return w.shape.overlapping || code == health.PoolNodeSilent && w.hasDestroyedContent()
}

// followRemedy reads the pool's health, and follows the remedy that gives up the least. It returns false if there is none.
func (w *world) followRemedy() bool {
	report, _ := w.primary().askHealth(membership.Pool) // settle tries again after an error
	conditions := append(report.Conditions, w.unrelayedDamage(report.Conditions)...)
	for _, r := range knownRemedies {
		for _, c := range conditions {
			if c.Code != r.code || !strings.Contains(c.Remedy, r.givesUp) || !w.mayNeedOperator(c.Code) {
				continue
			}
			w.log.printf("", "the operator follows the remedy for %v: %s", c, c.Remedy)
			w.remedies[c.Code]++
			w.locked(w.logCoverage)
			w.wakeClients()
			r.follow(w, c)
			return true
		}
	}
	w.log.printf("", "the operator has no remedy for %v; %s", conditions, report.Survival)
	return false
}

// unrelayedDamage asks each indexer for its own reports of damage. The assigner cannot poll one whose roles are unreadable. If an indexer
// does not start at all, its error takes the place of the remedy. Under signpost serve, one of the relayed conditions has that error.
func (w *world) unrelayedDamage(relayed []health.Condition) (conditions []health.Condition) {
	for _, m := range w.members() {
		report, _ := m.askHealth(membership.Admin)
		w.locked(func() {
			if m.exit != nil {
				report.Conditions = []health.Condition{{Code: health.StoreDamaged, Remedy: m.exit.Error()}}
			}
		})
		for _, c := range relayed {
			_, cause, found := strings.Cut(c.Detail, m.poolAddress()+" is lost: the machine keeps trying to start its indexer")
			if found && c.Code == health.PoolNodeSilent {
				report.Conditions = []health.Condition{{Code: health.StoreDamaged, Remedy: cause}}
			}
		}
		for _, c := range report.Conditions {
			if c.Code == health.StoreDamaged {
				c.From = m.poolAddress()
				conditions = append(conditions, c)
			}
		}
	}
	return conditions
}

// suggested returns the arguments and flags of each command in a condition's remedy that starts with the given words.
func (w *world) suggested(c health.Condition, command string) (calls [][]string) {
	for _, part := range c.Commands.In(c.Remedy).Parts() {
		if args, ok := strings.CutPrefix(part.Text, command); ok && part.IsCommand {
			calls = append(calls, strings.Fields(args))
		}
	}
	if len(calls) == 0 {
		w.t.Fatalf("the remedy for %v is %q, want the command %q", c, c.Remedy, command)
	}
	return calls
}

// machineAt returns the machine with an admin address that health has named.
func (w *world) machineAt(address string) *machine {
	i := slices.IndexFunc(w.machines, func(m *machine) bool { return m.poolAddress() == text.Host(address) })
	if i < 0 {
		w.t.Fatalf("health names %q, want the address of a machine", address)
	}
	return w.machines[i]
}

// abandonLostIndexer allows no further loss, because the model has excused the indexer's content when its disk was destroyed.
func (w *world) abandonLostIndexer(c health.Condition) {
	for _, args := range w.suggested(c, "signpost pool remove") {
		remove := w.primary().operator().Remove
		if slices.Contains(args, "--accept-loss") {
			remove = w.primary().operator().RemoveAcceptingLoss
		}
		w.logResult(remove(w.ctx, args[0], false, assigner.Wish{}))
	}
}

// endRestore allows no further loss, for the same reason as abandonLostIndexer.
func (w *world) endRestore(c health.Condition) {
	for _, args := range w.suggested(c, "signpost store mark-whole --admin") {
		w.logResult("mark-whole", w.machineAt(args[0]).admin().MarkWhole(w.ctx, false))
	}
}

func (w *world) reindexStore(c health.Condition) {
	w.suggested(c, "signpost store reindex")
	w.suggested(c, "signpost store mark-whole --force")
	m := w.machineAt(c.From)
	w.logResult(m.admin().Reindex(w.ctx))
	time.Sleep(remedyPatience)
	w.locked(func() {
		for _, r := range w.records {
			isLost := func(mh multihash.Multihash) bool { return w.hasLostOnlyEntry(m, mh) }
			if r.removal == nil && slices.ContainsFunc(r.multihashes, isLost) {
				w.log.printf("", "the operator gives up entries of %s", r.name)
				r.unspecified = true
			}
		}
	})
	w.logResult("mark-whole", m.admin().MarkWhole(w.ctx, true))
}

// hasLostOnlyEntry reports whether a multihash is in a lost part of an indexer's store, and no member finds it. The caller must hold
// world.mu.
func (w *world) hasLostOnlyEntry(damaged *machine, mh multihash.Multihash) (lost bool) {
	for _, m := range w.members() {
		if m.proc == nil || m.proc.indexer == nil {
			continue
		}
		for _, err := range m.proc.indexer.Finder().Find(w.ctx, mh) {
			if err == nil {
				return false
			}
			lost = lost || m == damaged
		}
	}
	return lost
}

func (w *world) replaceStore(c health.Condition) { w.machineAt(c.From).wipe() }
