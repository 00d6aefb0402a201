package convert

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

const (
	// A transaction converts up to stepRows rows, or fewer if they have more than stepBytes.
	stepRows  = 1024
	stepBytes = 1 << 20
	// maxLogBytes is the size at which the conversion empties the write-ahead log. The engine would let it grow to eight times as much.
	maxLogBytes = 16 << 20
	reportEvery = 10 * time.Second
)

// converter is one run of a conversion.
type converter struct {
	s        *state.State
	reader   *reconcile.Reader
	progress rows.Conversion // as committed
	plans    map[peer.ID]rows.ChainPlan
	reported time.Time
}

// A phase visits the rows with one prefix, in the order of their keys.
type phase struct {
	name    string
	prefix  string
	convert func(t *step, k, v []byte) error
	finish  func(t *step) error // runs after the last row, in a transaction of its own; may be nil
}

var phases = [...]phase{
	rows.ConvertGenerations: {"generations", string(rows.PrefixGeneration), (*step).convertGeneration, nil},
	rows.RekeyGenerations:   {"keys of generations", rows.PrefixMovedGeneration, (*step).rekeyGeneration, (*step).deleteMovedGenerations},
	rows.ConvertRecords:     {"records", string(rows.PrefixRecord), (*step).convertRecord, nil},
	rows.ConvertProviders:   {"providers", string(rows.PrefixProvider), (*step).convertProvider, nil},
	rows.ConvertExtensions:  {"extended providers", string(rows.PrefixExtended), (*step).convertExtension, nil},
	rows.ConvertLedger:      {"advertisements", string(rows.PrefixLedger), (*step).convertLedgerRow, nil},
	rows.ConvertChains:      {"chains", rows.PrefixChainPlan, (*step).convertChain, (*step).deleteChainRows},
}

// Run converts a store that has just been opened, or finishes an interrupted conversion. Nothing else may use the store in the meantime.
// After an error, the store must be closed.
func Run(reader *reconcile.Reader) error {
	c := &converter{s: reader.Logs.State(), reader: reader}
	started, err := c.loadProgress()
	if err != nil || c.progress.Phase == rows.Converted {
		return err
	}
	start := time.Now()
	log := c.s.Config.Logger
	log.Info("converting the store to the current format", "dir", c.s.Config.Dir, "resumed", started, "bytes", c.s.DiskUsage())
	if err := c.run(started); err != nil {
		return fmt.Errorf("convert store %s to the current format: %w; the conversion resumes at the next start", c.s.Config.Dir, err)
	}
	log.Info("converted the store", "dir", c.s.Config.Dir, "bytes", c.s.DiskUsage(), "elapsed", time.Since(start))
	return nil
}

// loadProgress reads how far the conversion has come. It marks a new store as converted.
func (c *converter) loadProgress() (started bool, err error) {
	isNew := false
	err = c.s.ReadSnapshot("read the progress of the store's conversion", nil, func(r engine.Reader) error {
		c.s.BetweenTransactions(func() { isNew = c.s.RowSeq() == 0 })
		c.progress, started, err = engine.GetRow(r, []byte(rows.KeyConversion), rows.Decode[rows.Conversion])
		return err
	})
	switch {
	case err != nil || started:
	case isNew:
		c.progress.Phase = rows.Converted
		err = c.s.ChangeNow("record the format of the rows", func(t *state.Tx) error { return saveProgress(t, c.progress) })
	case len(c.reader.Logs.Publishers()) > 0: // the row precedes all logs, so it has been lost; converting again would duplicate the items
		c.progress.Phase = rows.Converted
	}
	return started, err
}

func saveProgress(t *state.Tx, progress rows.Conversion) error {
	return t.Set([]byte(rows.KeyConversion), rows.Encode(&progress))
}

func (c *converter) run(started bool) error {
	var incarnation uint64
	err := c.s.UntilFailure(context.Background(), "convert the rows", func(ctx context.Context) error {
		incarnation = c.s.Incarnation
		// A concurrent reclaim pass would need disk space too, and its snapshot would keep the replaced rows from being freed.
		return c.s.SerializeReclaim(func(g *state.Garbage) error {
			if err := c.convertRows(ctx, started); err != nil {
				return err
			}
			return records.ScheduleCompaction(c.s, g) // a frozen store may never write enough to free the replaced rows
		})
	})
	if err != nil {
		return err
	}
	if err := c.resumeRequests(); err != nil {
		return err
	}
	return c.s.ChangeNow("finish", func(t *state.Tx) error {
		if c.s.Incarnation != incarnation { // the recovery may have lost what the reader has written
			return engine.ErrFailed
		}
		c.progress.Phase = rows.Converted
		return errors.Join(t.DeletePrefix([]byte(rows.PrefixChainPlan)), saveProgress(t, c.progress))
	})
}

// convertRows runs the phases that precede rows.ResumeRequests, and makes their result durable.
func (c *converter) convertRows(ctx context.Context, started bool) error {
	if !started {
		if err := c.start(ctx); err != nil {
			return err
		}
	}
	if err := c.loadPlans(); err != nil {
		return err
	}
	for c.reported = time.Now(); c.progress.Phase < rows.ResumeRequests; {
		if _, err := c.s.Update(c.takeStep); err != nil {
			return fmt.Errorf("%s: %w", phases[c.progress.Phase].name, err)
		}
		if err := c.limitSpace(ctx); err != nil {
			return err
		}
		c.report()
	}
	if c.s.HasRoomToCompact() { // the ledger is the largest part of the replaced rows
		if err := c.s.EmptyLog(ctx); err != nil {
			return err
		}
		return c.s.CompactRows(ctx, []byte{rows.PrefixLedger}, []byte{rows.PrefixLedger + 1})
	}
	return c.s.Syncer.Sync()
}

// start does the work that precedes the first phase. A crash repeats all of it.
func (c *converter) start(ctx context.Context) error {
	found, err := c.survey()
	if err != nil {
		return err
	}
	if err := c.checkSpace(found.outcomes); err != nil {
		return err
	}
	if err := records.FinishSweep(ctx, c.s); err != nil {
		return err
	}
	if err := c.writePlans(found.chains); err != nil {
		return err
	}
	c.progress = rows.Conversion{LastWrite: found.lastWrite, Salt: rand.Uint64()}
	if c.s.Config.PoolMember {
		c.progress.Ledger = rows.NewLedgerID()
	}
	_, err = c.s.Update(func(t *state.Tx) error { return saveProgress(t, c.progress) })
	return err
}

func (c *converter) isPoolMember() bool { return c.progress.Ledger != 0 }

// position converts one of the old store's positions.
func (c *converter) position(old rows.Position) facts.Position {
	return c.progress.Ledger.Position(old)
}

// rowsPerStep returns the number of rows that one transaction converts, and that one page lists.
func rowsPerStep(s *state.State) int {
	if s.Config.StepAds > 0 {
		return min(s.Config.StepAds, stepRows)
	}
	return stepRows
}

// step is one transaction of a phase.
type step struct {
	*state.Tx
	c *converter
	// writes has the changes to the logs, which wait until the end because a transaction may update each log only once.
	writes map[peer.ID][]func(*factlog.Tx)
	// providers has the registry rows of the step's items, and overwritten lists those that shareProvider has changed.
	providers   map[peer.ID]*rows.Provider
	overwritten []peer.ID
}

// write schedules a change to a publisher's log.
func (t *step) write(publisher peer.ID, change func(*factlog.Tx)) {
	t.writes[publisher] = append(t.writes[publisher], change)
}

// takeStep converts the next rows of the current phase.
func (c *converter) takeStep(st *state.Tx) error {
	t := &step{Tx: st, c: c, writes: make(map[peer.ID][]func(*factlog.Tx)), providers: make(map[peer.ID]*rows.Provider)}
	phase, next := phases[c.progress.Phase], c.progress
	from := c.progress.From
	if len(from) == 0 {
		from = []byte(phase.prefix)
	}
	var last []byte
	count, size := 0, 0
	err := engine.Scan(c.s.Rows, from, rows.KeyEnd([]byte(phase.prefix)), func(k, v []byte) error {
		if count == rowsPerStep(c.s) || size >= stepBytes {
			return engine.ErrStop
		}
		last = append(last[:0], k...)
		count++
		size += len(v)
		if err := phase.convert(t, k, v); err != nil {
			return fmt.Errorf("row %q: %w", k, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := t.updateLogs(); err != nil {
		return err
	}
	if count > 0 {
		next.From = append(last, 0)
	} else {
		next.Phase, next.From = next.Phase+1, nil
		if phase.finish != nil {
			err = phase.finish(t)
		}
	}
	t.After(func() { c.progress = next })
	return errors.Join(err, t.restoreProviders(), saveProgress(st, next))
}

func (t *step) updateLogs() error {
	for publisher, changes := range t.writes {
		err := t.c.reader.Logs.UpdateIn(t.Tx, publisher, func(log *factlog.Tx) error {
			log.Backdate(t.c.progress.LastWrite)
			for _, change := range changes {
				change(log)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("publisher %s: %w", publisher, err)
		}
	}
	return nil
}

// limitSpace empties the write-ahead log when it is large. It first deletes the converted part of the ledger, which takes one range
// deletion. Deleting those rows in each step would slow down all reads.
func (c *converter) limitSpace(ctx context.Context) error {
	if c.s.Log.Size() < min(maxLogBytes, c.s.Config.LogBytes) {
		return nil
	}
	if c.progress.Phase == rows.ConvertLedger && len(c.progress.From) > 0 {
		_, err := c.s.Update(func(t *state.Tx) error { return t.Batch.DeleteRange([]byte{rows.PrefixLedger}, c.progress.From, nil) })
		if err != nil {
			return err
		}
	}
	return errors.Join(c.s.Syncer.Sync(), c.s.EmptyLog(ctx))
}

// report logs the progress from time to time.
func (c *converter) report() {
	if time.Since(c.reported) < reportEvery || len(c.progress.From) == 0 {
		return
	}
	c.reported = time.Now()
	phase := phases[c.progress.Phase]
	// The estimate only informs the operator, so errors do not matter.
	left, _ := c.s.Rows.EstimateDiskUsage(c.progress.From, rows.KeyEnd([]byte(phase.prefix)))
	c.s.Config.Logger.Info("converting the store",
		"rows", phase.name, "phase", int(c.progress.Phase)+1, "of", len(phases), "bytesLeft", left)
}
