package indexer

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/find/deny"
)

func TestFinderAppliesTheFallbackAndTheDenylist(t *testing.T) {
	t.Parallel()
	ours, theirs, denied := mhsOf("ours")[0], mhsOf("theirs")[0], mhsOf("denied")[0]
	file := filepath.Join(t.TempDir(), "denylist")
	succeed(t, os.WriteFile(file, []byte("multihash "+denied.B58String()+"\n"), 0o600))
	list, err := deny.Open(deny.Config{File: file})
	succeed(t, err)
	other := startNode(t, nil)
	n := startNode(t, func(c *Config) { c.Fallback, c.Denylist = other.find, list })
	local, remote := newAuthor(t), newAuthor(t)
	local.publish("ours", "metadata")
	local.publish("denied", "metadata")
	local.index(n)
	remote.publish("theirs", "metadata")
	remote.index(other)

	b, err := find.FindBatch(t.Context(), n.ix.Finder(), []multihash.Multihash{ours, theirs, denied})
	succeed(t, err)
	if len(b.Results) != 2 || len(b.Denied) != 1 || b.Results[1].ProviderResults[0].Source != "fallback" {
		t.Errorf("got the batch %+v, want a local hit, a hit from the fallback and a denial", b)
	}
	var last error
	for _, last = range n.ix.Finder().Find(t.Context(), denied) {
	}
	if _, ok := errors.AsType[*find.DeniedError](last); !ok {
		t.Errorf("got the error %v for a denied key, want a denial", last)
	}
}
