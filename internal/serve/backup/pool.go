package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/content/backupfile"
	"github.com/signpost-index/signpost/internal/features/snapshot"
	"github.com/signpost-index/signpost/internal/serve/checkpoints"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// Result is the snapshot of one machine of a pool.
type Result struct {
	snapshot.Taken
	Machine membership.Machine
	URL     string // where the snapshot is
}

// Pool takes a snapshot of each indexer in a directory, and stores it in a folder of cfg.URL that is named after the indexer. If some
// machines fail, it returns the snapshots of the others together with an error.
//
// All checkpoints are made concurrently before any is copied. Otherwise content that moves between two machines during the backup could
// be missing from both snapshots. The snapshots have the same time, and therefore the same ID.
//
// dataDir is the data directory of the member on this machine.
func Pool(ctx context.Context, client *membership.Client, dataDir string, cfg Config) (results []Result, err error) {
	d, err := membership.ReadDirectory(dataDir)
	if err != nil {
		return nil, err
	}
	if err := cfg.checkDestination(dataDir); err != nil {
		return nil, err
	}
	start := time.Now().UTC()
	machines := slices.DeleteFunc(slices.Clone(d.Machines), func(m membership.Machine) bool { return !m.Indexer })
	sources, errs := fetch.All(machines, len(machines), func(m membership.Machine) (*source, error) {
		if m.ID == client.Local.ID {
			m.Address = client.Local.Address // the advertised address may not work from the inside
		}
		return openSource(ctx, client.HTTP, m, cfg)
	})
	roster := cfg.withoutSecrets(d.Roster(""))
	for i, m := range machines {
		if errs[i] == nil {
			sources[i].Time = start
			result := Result{Machine: m, URL: folderURL(cfg.URL, m.ID.String())}
			if result.Taken, errs[i] = sources[i].copyTo(ctx, result.URL, roster, cfg); errs[i] == nil {
				results = append(results, result)
			}
			sources[i].release()
		}
		if errs[i] != nil {
			errs[i] = fmt.Errorf("the backup lacks the machine %s: %w", m.Address, errs[i])
		}
	}
	if len(results) > 0 {
		cfg.rememberDestination(dataDir, results[0].Manifest.ID)
	}
	if errors.Join(errs...) == nil && cfg.Keep > 0 { // an incomplete backup must not displace a complete one
		for i := range results {
			if err := results[i].prune(ctx, sources[i].indexer, cfg.TakeConfig); err != nil {
				errs[i] = fmt.Errorf("the backup is complete, but older snapshots of %s could not be removed: %w", machines[i].Address, err)
			}
		}
	}
	return results, errors.Join(errs...)
}

// prune removes the machine's old snapshots. It takes a new lease, which keeps other backups out of the folder.
func (r *Result) prune(ctx context.Context, indexer admin.Snapshotter, cfg snapshot.TakeConfig) error {
	l, err := acquire(ctx, indexer, cfg.Logger)
	if err != nil {
		return err
	}
	defer l.release()
	cfg.URL, cfg.Head, cfg.Held = r.URL, r.Manifest, l.renew
	r.Removed, err = snapshot.PruneFrom(ctx, cfg, backupfile.CompleteID(r.Manifest.ID))
	return err
}

// source is a checkpoint that is read through a pool port.
type source struct {
	*lease
	client  checkpoints.Client
	files   []checkpoints.File
	intents poolstate.Set
}

// openSource makes a checkpoint at a machine. The caller must release it.
func openSource(ctx context.Context, hc *http.Client, m membership.Machine, cfg Config) (*source, error) {
	url := m.URL(membership.Admin)
	indexer, err := admin.NewClient(url, hc, "")
	if err != nil {
		return nil, err
	}
	server, err := fetch.At(url, hc, "")
	if err != nil {
		return nil, err
	}
	intents, err := poolstate.Client{Server: server}.PollState(ctx, poolstate.Poll{})
	if err != nil {
		return nil, err
	}
	l, err := acquire(ctx, indexer, cfg.Logger)
	if err != nil {
		return nil, err
	}
	s := &source{lease: l, client: checkpoints.Client{HTTP: hc, URL: url, ID: l.ID}, intents: intents.Entries}
	if l.Node == m.ID {
		s.files, err = s.client.List(ctx)
	} else {
		err = fmt.Errorf("the indexer at that address is %s, not %s", l.Node, m.ID)
	}
	if err != nil {
		l.release()
		return nil, err
	}
	return s, nil
}

func (s *source) copyTo(ctx context.Context, url string, roster membership.Roster, cfg Config) (snapshot.Taken, error) {
	roster.Self = s.Node
	take, keysErr := cfg.withKeys(s.Checkpoint)
	rosterFile, rosterErr := stateFile(backupfile.Roster, roster)
	intentsFile, intentsErr := stateFile(backupfile.Intents, s.intents)
	if err := errors.Join(keysErr, rosterErr, intentsErr); err != nil {
		return snapshot.Taken{}, err
	}
	take.URL, take.Keep = url, 0
	downloads := newDownloader(take)
	for _, f := range s.files {
		open := func(ctx context.Context) (io.ReadSeekCloser, error) {
			return downloads.open(ctx, s.client.Open(ctx, f), f.Bytes)
		}
		s.remote = append(s.remote, backupfile.Source{Path: f.Path, Bytes: f.Bytes, Changed: f.Changed, Open: open})
	}
	return s.take(ctx, take, []snapshot.StateFile{intentsFile, rosterFile})
}
