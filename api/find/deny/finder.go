package deny

import (
	"context"
	"iter"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/metrics"
)

// finder is a Finder with a list applied.
type finder struct {
	find.Finder
	list  *List
	peers bool
}

// Finder is f without what the list denies. With peers, Provider does not return
// denied providers either. An indexer does return them, since the next owner of a
// publisher asks for them. Providers and Stats are those of f.
func (l *List) Finder(f find.Finder, peers bool) find.Finder {
	if l == nil {
		return f
	}
	return &finder{f, l, peers}
}

// Find asks no indexer about a denied key.
func (f *finder) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	s := f.list.now.Load()
	if s.len() == 0 {
		return f.Finder.Find(ctx, mh)
	}
	return func(yield func(find.ProviderResult, error) bool) {
		if m := s.key(mh); m != nil {
			f.list.denied(m)
			yield(find.ProviderResult{}, m.err())
			return
		}
		passed := false
		var first *match // of what was left out
		for r, err := range f.Finder.Find(ctx, mh) {
			if err == nil && f.list.leavesOut(s, &r, &first) {
				continue
			}
			if passed = true; !yield(r, err) || err != nil {
				return
			}
		}
		if first != nil && !passed {
			f.list.denied(first)
			yield(find.ProviderResult{}, first.err())
		}
	}
}

// FindBatch asks no indexer about denied keys.
func (f *finder) FindBatch(ctx context.Context, keys []multihash.Multihash) (b find.Batch, err error) {
	s := f.list.now.Load()
	var ask []multihash.Multihash
	var denied []find.Denied
	deny := func(mh multihash.Multihash, m *match) {
		f.list.denied(m)
		denied = append(denied, find.Denied{Multihash: mh, Err: m.err()})
	}
	for _, mh := range keys {
		if m := s.key(mh); m != nil {
			deny(mh, m)
		} else {
			ask = append(ask, mh)
		}
	}
	if len(ask) > 0 {
		b, err = find.FindBatch(ctx, f.Finder, ask)
	}
	for n := range b.Results {
		r, first := &b.Results[n], (*match)(nil)
		r.ProviderResults = slices.DeleteFunc(r.ProviderResults, func(r find.ProviderResult) bool { return f.list.leavesOut(s, &r, &first) })
		switch {
		case first == nil || len(r.ProviderResults) > 0:
		case len(b.Missing) > 0:
			b.Unknown = append(b.Unknown, r.Multihash) // a missing backend may have another result
		default:
			deny(r.Multihash, first)
		}
	}
	b.Denied = append(b.Denied, denied...)
	return b, err
}

// leavesOut tells whether s denies a result. first is the first match, in an order that does not depend on time.
func (l *List) leavesOut(s *set, r *find.ProviderResult, first **match) bool {
	m := s.result(r)
	if m == nil {
		return false
	}
	l.metrics.leftOut.WithLabelValues(string(kindNames[m.kind])).Inc()
	if *first == nil || m.before(*first) {
		*first = m
	}
	return true
}

// Provider says nothing of a denied provider, where that is wanted.
func (f *finder) Provider(ctx context.Context, id peer.ID) (*find.ProviderInfo, error) {
	if f.peers {
		if m := f.list.now.Load().provider(id); m != nil {
			f.list.denied(m)
			return nil, m.err()
		}
	}
	return f.Finder.Provider(ctx, id)
}

// denied notes a question that the list denies.
func (l *List) denied(m *match) {
	l.metrics.denied.WithLabelValues(string(kindNames[m.kind])).Inc()
	if l.named.Add(1) <= namedAtMost {
		l.log.Info("lookup denied", "kind", kindNames[m.kind], "denied", m.text, "reason", m.reason)
	}
}

// namedAtMost is how many denied lookups of a minute are in the log: clients must not fill it.
const namedAtMost = 10

// figures count what a list denies. They belong to no registry: the parts of a
// process that share a list each collect them in theirs.
type figures struct {
	entries  *prometheus.GaugeVec   `metric:"signpost_denylist_entries" labels:"kind" help:"Entries of the denylist in force, by kind: multihash, double-hash, provider or context."`
	denied   *prometheus.CounterVec `metric:"signpost_denylist_denied_total" labels:"kind" help:"Lookups of keys and peers that this daemon's denylist denied, by kind of the entry."`
	leftOut  *prometheus.CounterVec `metric:"signpost_denylist_left_out_results_total" labels:"kind" help:"Results that this daemon's denylist left out of answers, by kind of the entry: provider or context."`
	failures prometheus.Counter     `metric:"signpost_denylist_reload_failures_total" help:"Times that the daemon could not take a changed denylist. The log names the line and the remedy."`
	stale    prometheus.Gauge       `metric:"signpost_denylist_stale" help:"1 while the denylist in force is older than the file, which cannot be read, does not parse or has lost most of its entries. The log says what to correct."`
	all      *prometheus.Registry   // as one collector
}

func newFigures() *figures {
	m := &figures{all: prometheus.NewRegistry()}
	metrics.Fill(m.all, m)
	for k, name := range kindNames {
		m.denied.WithLabelValues(string(name))
		if kind(k) == ofProvider || kind(k) == ofContext {
			m.leftOut.WithLabelValues(string(name))
		}
	}
	return m
}

// read notes that a list is in force, and that of the file.
func (m *figures) read(s *set) {
	for k, n := range s.counts() {
		m.entries.WithLabelValues(string(kindNames[k])).Set(float64(n))
	}
	m.stale.Set(0)
}

// Describe and Collect make a List a prometheus.Collector.
func (l *List) Describe(ch chan<- *prometheus.Desc) { l.metrics.all.Describe(ch) }

// Collect gives the figures of the list.
func (l *List) Collect(ch chan<- prometheus.Metric) { l.metrics.all.Collect(ch) }
