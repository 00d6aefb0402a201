package control

import (
	"slices"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

func TestDifferingSettingsOfReadersAreReported(t *testing.T) {
	member := func(host string, reading admin.Reading) pool.Seen {
		m := pool.Seen{Up: true, Facts: &pool.Facts{Node: admin.NodeStatus{SecretID: "secret", Rules: &admin.Rules{Reading: reading}}}}
		m.Admin = "http://" + host
		return m
	}
	a, b := member("a:1", admin.Reading{AdsAnHour: 10, HasMirror: true}), member("b:1", admin.Reading{AdsAnHour: 20})
	if got := differingReaders([]pool.Seen{a, a}); len(got) > 0 {
		t.Errorf("equal settings: got %q, want nothing", got)
	}
	want := []string{
		"the mirror misses the chains that are read on b:1, where --mirror is not set",
		"--publisher-ads is 10 on a:1, but 20 on b:1",
	}
	if got := differingReaders([]pool.Seen{a, b}); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
