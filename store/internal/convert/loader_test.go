package convert

import (
	"encoding/binary"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/engine"
)

// TestLoadKeepsLogShort checks that the write-ahead log stays near its size limit while many records are loaded.
func TestLoadKeepsLogShort(t *testing.T) {
	slowtest.Mark(t)
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	cfg := engine.Config{Dir: "data", FS: vfs.NewMem(), MemoryBytes: 1, Tuning: engine.Tuning{LogBytes: 64 << 10}}
	im, err := OpenImport(cfg)
	must(err)
	defer func() { must(im.Close()) }()
	l, err := im.Loader()
	must(err)
	for n := range uint64(20) {
		rs := make([]Record, 1000)
		for i := range rs {
			contextID := binary.BigEndian.AppendUint64(nil, n*1000+uint64(i))
			rs[i] = Record{Publisher: "publisher", Body: facts.Body{Provider: "provider", ContextID: contextID, Metadata: []byte("m")}}
		}
		_, err = l.Add(rs)
		must(err, im.Sync(), im.s.TruncateLog(t.Context(), true))
	}
	if size := im.s.Log.Size(); size > 4*cfg.Tuning.LogBytes {
		t.Errorf("log has %d bytes", size)
	}
}
