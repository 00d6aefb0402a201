package e2e

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
)

// What an operator's page promises about time. Nothing else is allowed for.
const (
	// followsWithin is how soon frontends know a new member, and that an indexer has lost its
	// disk (doc/reference/assigner.md, "The pool file"; doc/manual/recovery.md, "Replace a lost
	// indexer"): five seconds, and as many for a machine that is busy with other tests.
	followsWithin = 2 * 5 * time.Second
	// goneWithin is how soon a removal counts everywhere, if publisher and indexers are up.
	goneWithin = time.Minute
	// noticedWithin is how soon the assigner knows that an indexer is down, and says so
	// (doc/manual/pool.md, "An indexer is down or lost").
	noticedWithin = 15 * time.Second
	// toldWithin is how old the progress of publishers may be in what the assigner says
	// (assigner/internal/pool, RefreshFacts, and a look).
	toldWithin = 20 * time.Second
)

// record is what the model knows of one context ID of a provider.
type record struct {
	by        *worldPublisher
	name      string // for people: publisher/context
	key       string // provider and context ID, as in answers
	mhs       []multihash.Multihash
	metadata  []byte
	ad        cid.Cid // that published it
	last      cid.Cid // that changed or withdrew it
	withdrawn bool
	orphan    bool            // its publisher's chain has it no more
	unclear   bool            // the publisher has forgotten a change of it
	since     time.Time       // of the last change by its publisher
	found     time.Time       // when a frontend first had all of it
	short     time.Time       // since when a frontend lacks some of it, although it was found
	foundAt   map[string]bool // the frontends that had all of it

	reported   time.Time // when the pool first reported it as indexed
	reportedBy string    // the daemon and route that did; empty if none has
}

// mustBeFound reports whether a complete answer of this frontend without the record is wrong. A report of the pool binds all
// frontends immediately. If only a lookup has found the record, the other frontends have some time to follow.
func (r *record) mustBeFound(frontend string, now time.Time) bool {
	return !r.withdrawn && (r.reportedBy != "" || r.foundAt[frontend] || !r.found.IsZero() && now.Sub(r.found) > followsWithin)
}

func recordKey(provider string, contextID []byte) string {
	return fmt.Sprintf("%s %x", provider, contextID)
}

// seen is what one frontend says about a record.
type seen struct {
	found, absent, undecided int // multihashes
	stale                    int // found with older metadata
	example                  multihash.Multihash
}

func (s seen) String() string {
	text := fmt.Sprintf("%d found, %d not found, %d undecided", s.found, s.absent, s.undecided)
	if s.example != nil {
		text += ", such as " + raw(s.example).String()
	}
	return text
}

// lookUp looks up one multihash, as most clients do. Batches take another path through a frontend.
func lookUp(ctx context.Context, base string, mh multihash.Multihash) (answer, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/multihash/"+mh.B58String(), nil)
	if err != nil {
		return answer{}, err
	}
	return do(req)
}

// look asks a frontend for all records at once.
func look(ctx context.Context, base string, records []*record) (map[*record]*seen, error) {
	c, err := find.NewClient(base, client)
	if err != nil {
		return nil, err
	}
	wanted := make(map[string]bool)
	for _, r := range records {
		for _, mh := range r.mhs {
			wanted[string(mh)] = true
		}
	}
	keys := make([]multihash.Multihash, 0, len(wanted))
	for key := range wanted {
		keys = append(keys, multihash.Multihash(key))
	}
	held, undecided := make(map[string][]byte), make(map[string]bool)
	for part := range slices.Chunk(keys, find.MaxBatch) {
		b, err := c.FindBatch(ctx, part)
		if err != nil {
			return nil, err
		}
		for _, found := range b.Results {
			for _, p := range found.ProviderResults {
				if p.Provider != nil {
					held[string(found.Multihash)+recordKey(p.Provider.ID.String(), p.ContextID)] = p.Metadata
				}
			}
		}
		// An answer that names missing indexers may lack results of any key.
		if len(b.Missing) > 0 {
			b.Unknown = part
		}
		for _, mh := range b.Unknown {
			undecided[string(mh)] = true
		}
	}
	out := make(map[*record]*seen)
	for _, r := range records {
		s := new(seen)
		out[r] = s
		for _, mh := range r.mhs {
			metadata, found := held[string(mh)+r.key]
			switch {
			case found:
				s.found++
				if string(metadata) != string(r.metadata) {
					s.stale++
				}
			case undecided[string(mh)]:
				s.undecided++
			default:
				s.absent++
				s.example = mh
			}
		}
	}
	return out, nil
}
