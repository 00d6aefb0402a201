// Package importer implements signpost import. It loads the data of a stopped storetheindex into a new store, and can
// resume after an interruption.
package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/storetheindex"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/store"
)

// Options describes an import.
type Options struct {
	From *storetheindex.Dir
	Data string // the data directory of the new indexer, which must exist
	Part Part
}

// Begin records the start of an import in o.Data, or loads the state of an earlier run. If an earlier run has completed
// the import, Begin also returns its result, and Run must not be called.
func Begin(o Options) (im *Import, complete *Result, err error) {
	im = &Import{from: o.From, part: o.Part, data: o.Data, began: time.Now()}
	whole, err := im.begin()
	if err != nil {
		return nil, nil, err
	}
	if whole {
		return im, im.Done, nil
	}
	return im, nil, nil
}

// Run builds the new store with the given configuration, and reports its progress. If ctx is canceled, Run returns without
// stopping the work, and the caller must exit.
func (im *Import) Run(ctx context.Context, cfg store.Config, progress io.Writer) (*Result, error) {
	ended := make(chan error, 1)
	go func() { ended <- im.run(cfg) }()
	defer screen.Progress(progress, "")
	for seconds := 1; ; seconds++ {
		select {
		case err := <-ended:
			screen.Progress(progress, "")
			if err != nil {
				return nil, err
			}
			return im.Done, nil
		case <-ctx.Done(): // exit without cleanup; the import can resume, as after a crash
			return nil, errors.New("the import was interrupted: run the same command again to resume it")
		case <-time.After(time.Second):
			if text := im.progress(); !screen.Progress(progress, text) && seconds%60 == 0 {
				fmt.Fprintln(progress, text)
			}
		}
	}
}

// Result describes a complete import. It is the output of signpost import --json.
type Result struct {
	Providers, Publishers int
	Records               uint64   // (provider, context ID) pairs
	Multihashes           uint64   // counted once per record
	Sampled, Equal        int      // multihashes looked up in both indexes; how many had equal results
	Seconds               float64  // duration of the last run
	AnyPublisher          bool     // the indexer needs --any-publisher
	Flags                 []string // further arguments that make the indexer behave like storetheindex
	Notes                 []string // what was not carried over, or cannot be determined from the data
}

// Text formats r for the user.
func (r *Result) Text() string {
	return fmt.Sprintf("imported %s multihashes in %s of %s, in %s\n", humanize.Comma(int64(r.Multihashes)),
		text.Count(int(r.Records), "context"),
		text.Count(r.Providers, "provider"), time.Duration(r.Seconds*float64(time.Second)).Round(time.Second/10)) +
		fmt.Sprintf("looked up %s in both indexes: %s equal answers\n- %s\n", text.Count(r.Sampled, "multihash"),
			humanize.Comma(int64(r.Equal)), strings.Join(r.Notes, "\n- "))
}
