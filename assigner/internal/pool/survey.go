package pool

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

// Duplicates is the result of Planner.FindDuplicates.
type Duplicates struct {
	Relocations []plan.Relocation
	// Err names the members that have not counted their entries. Their duplicates are missing from Relocations.
	Err error
}

// FindDuplicates asks the members to count their entries, which can take minutes in a large store. It changes nothing.
func (p *Planner) FindDuplicates(ctx context.Context) Duplicates {
	survey := plan.NewSurvey(p.Peek(time.Now()))
	counts, err := p.count(ctx, survey.Parts)
	return Duplicates{Relocations: survey.Relocations(counts), Err: err}
}

// count asks the members for the number of entries in their parts. The error names those that have not answered.
func (p *Planner) count(ctx context.Context, parts map[peer.ID][]roleops.Part) (plan.Counts, error) {
	members := slices.DeleteFunc(p.registry.Members(time.Now()), func(m Seen) bool { return len(parts[m.ID()]) == 0 })
	answers, errs := fetch.All(members, max(len(members), 1), func(m Seen) (map[roleops.Part]int64, error) {
		return countEntries(ctx, m.Client, parts[m.ID()])
	})
	counts := make(plan.Counts)
	for i, m := range members {
		counts[m.ID()] = answers[i]
		if errs[i] != nil {
			errs[i] = fmt.Errorf("indexer %s: %w", m.Host(), WithCause(errs[i]))
		}
	}
	return counts, errors.Join(errs...)
}

// countEntries returns the number of entries in each of the parts that an indexer stores completely.
func countEntries(ctx context.Context, ix Client, parts []roleops.Part) (map[roleops.Part]int64, error) {
	m, ok := ix.(admin.RangeKeeper)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	counts := make(map[roleops.Part]int64, len(parts))
	for _, part := range parts {
		counts[part] = 0
	}
	for batch := range slices.Chunk(parts, roleops.MaxParts) {
		request := roleops.Measure{Parts: batch}
		for more := true; more; more = request.Cursor != 0 {
			response, err := m.Measure(ctx, request)
			if err != nil {
				return nil, err
			}
			if len(response.Entries) != len(batch) || response.Next != 0 && response.Next <= request.Cursor {
				return nil, errors.New("its counts do not match the request")
			}
			for i, part := range batch {
				if _, stored := counts[part]; stored && response.Entries[i] >= 0 {
					counts[part] += response.Entries[i]
				} else {
					delete(counts, part)
				}
			}
			request.Cursor = response.Next
		}
	}
	return counts, nil
}
