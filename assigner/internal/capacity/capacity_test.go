package capacity

import (
	"reflect"
	"slices"
	"testing"

	"github.com/signpost-index/signpost/api/health"
)

// machine returns an indexer of 1000 bytes that freezes at 950.
func machine(zone string, used int64) Indexer {
	return Indexer{Zone: zone, Ingests: used < 950, Size: 1000, Used: used, Room: 950 - used}
}

func machines(n int, zones ...string) *health.Machines {
	return &health.Machines{Machines: n, BytesEach: 1000, Zones: zones}
}

func TestNeeded(t *testing.T) {
	full, empty := machine("", 950), machine("", 0)
	lost := machine("c", 100)
	lost.Ingests = false
	large := Indexer{Size: 9000, Used: 8550}
	for name, tc := range map[string]struct {
		pool Pool
		want *health.Machines
	}{
		"room":               {Pool{Replicas: 2, Indexers: []Indexer{full, full, empty, machine("", 850)}}, nil},
		"one replica":        {Pool{Replicas: 1, Indexers: []Indexer{full, full}}, machines(1)},
		"two replicas":       {Pool{Replicas: 2, Indexers: []Indexer{full, full}}, machines(2)},
		"one has room":       {Pool{Replicas: 2, Indexers: []Indexer{full, full, empty}}, machines(1)},
		"before it runs out": {Pool{Replicas: 2, Indexers: []Indexer{machine("", 851), empty}}, machines(1)},
		"median size":        {Pool{Replicas: 1, Indexers: []Indexer{large, full, full}}, machines(1)},
		"unknown size":       {Pool{Replicas: 2, Indexers: []Indexer{{Ingests: true}, {}}}, &health.Machines{Machines: 1}},
		"no members":         {Pool{Replicas: 2}, &health.Machines{Machines: 2}},

		"both zones full": {Pool{Replicas: 2, Indexers: []Indexer{machine("a", 950), machine("b", 950)}}, machines(2, "a", "b")},
		"one zone full":   {Pool{Replicas: 2, Indexers: []Indexer{machine("a", 0), machine("a", 0), machine("b", 950)}}, machines(1, "b")},
		"a single zone":   {Pool{Replicas: 2, Indexers: []Indexer{machine("a", 0), machine("a", 0), machine("a", 950)}}, nil},
		"spare zone lost": {Pool{Replicas: 2, Indexers: []Indexer{machine("a", 0), machine("b", 0), lost}}, nil},
		"needed zone lost": {
			Pool{Replicas: 3, Indexers: []Indexer{machine("a", 0), machine("a", 0), machine("b", 0), lost}}, machines(1, "c"),
		},
		"three replicas in two zones": {
			Pool{Replicas: 3, Indexers: []Indexer{machine("a", 0), machine("a", 0), machine("a", 0), machine("b", 950)}}, machines(1, "b"),
		},
		"zones with one replica": {Pool{Replicas: 1, Indexers: []Indexer{machine("a", 950), machine("b", 950)}}, machines(1)},
		"member without a zone":  {Pool{Replicas: 2, Indexers: []Indexer{machine("a", 0), full}}, machines(1, "a")},

		"single machine with room": {Pool{Replicas: 1, WantedReplicas: 2, Indexers: []Indexer{machine("", 500)}}, nil},
		"single full machine":      {Pool{Replicas: 1, WantedReplicas: 2, Indexers: []Indexer{full}}, machines(3)},

		"content of one machine": {
			Pool{Replicas: 2, Indexers: []Indexer{full, empty, empty}, Unplaced: []Part{{Bytes: 500, Missing: 1}, {Bytes: 450, Missing: 1}}},
			machines(1),
		},
		"a copy leaves room for new content": {
			Pool{Replicas: 2, Indexers: []Indexer{full, empty}, Unplaced: []Part{{Bytes: 500, Missing: 1}}}, machines(1),
		},
		"a copy leaves no room": {Pool{Replicas: 2, Indexers: []Indexer{full, empty}, Unplaced: []Part{{Bytes: 900, Missing: 1}}}, machines(2)},
		"replicas on different machines": {
			Pool{Replicas: 3, Indexers: []Indexer{empty, empty, empty}, Unplaced: []Part{{Bytes: 10, Missing: 2}}}, machines(2),
		},
		"copy in another zone": {
			Pool{Replicas: 2, Indexers: []Indexer{machine("a", 0), machine("b", 0)}, Unplaced: []Part{{900, 1, []string{"a"}}}},
			machines(1, "b"),
		},
		"range larger than a machine": {
			Pool{Replicas: 1, Indexers: []Indexer{empty}, Unplaced: []Part{{Bytes: 1900, Missing: 1}}},
			&health.Machines{Machines: 1, BytesEach: 2000},
		},
	} {
		if got := Needed(tc.pool); !reflect.DeepEqual(got, tc.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
	}
}

// TestAddingWhatIsNeededSuffices checks all pools of up to four indexers: the requested machines clear the need, and one fewer does not.
func TestAddingWhatIsNeededSuffices(t *testing.T) {
	kinds := []Indexer{machine("", 0), machine("", 950)}
	for _, zone := range []string{"a", "b", "c"} {
		kinds = append(kinds, machine(zone, 0), machine(zone, 900))
	}
	var visit func(p Pool)
	visit = func(p Pool) {
		needed := Needed(p)
		grown := p
		for i := range needed.Count() {
			if Needed(grown) == nil {
				t.Fatalf("%+v needs %+v, but %d machines suffice", p, needed, i)
			}
			added := machine("", 0)
			if needed.Zones != nil {
				added.Zone = needed.Zones[len(needed.Zones)-1-i]
			}
			grown.Indexers = append(slices.Clip(grown.Indexers), added)
		}
		if more := Needed(grown); more != nil {
			t.Fatalf("%+v needs %+v, and then still needs %+v", p, needed, more)
		}
		if len(p.Indexers) == 4 {
			return
		}
		for _, kind := range kinds {
			visit(Pool{Replicas: p.Replicas, Indexers: append(slices.Clip(p.Indexers), kind)})
		}
	}
	for replicas := 1; replicas <= 3; replicas++ {
		visit(Pool{Replicas: replicas})
	}
}
