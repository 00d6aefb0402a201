package store

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// A bulk load is not atomic: its records go through the write-ahead log, and its postings bypass it. The model therefore has two
// operations for a load, and a crash can come between them.

// load bulk-loads content into a record that only this publisher writes. The content takes effect at the publisher's checkpoint.
func (r *runner) load(pub int) error {
	if err := moveAll(r.s); err != nil {
		return err
	}
	m := r.current()
	mark := m.mark(pub)
	if mark == 0 {
		return nil
	}
	a := &modelAd{kind: EffectContent}
	a.Publisher, a.Provider, a.Pos = publisherID(pub), providerID(pub), r.chains[pub][mark-1].Pos
	a.ContextID, a.Metadata = []byte{byte('a' + r.rng.IntN(4))}, fmt.Appendf(nil, "load %d", len(r.loads))
	if now := replay(m.records[a.record()]).metadata; now != nil {
		a.Metadata = now.Metadata
	}
	for range 1 + r.rng.IntN(9) {
		a.mhs = append(a.mhs, r.rng.IntN(modelMHs))
	}
	r.loads = append(r.loads, a)
	if m.frozen {
		if _, _, err := r.addRecord(a); !errors.Is(err, ErrFrozen) {
			return fmt.Errorf("load while frozen: %w", err)
		}
		return nil
	}
	return r.runLoad(a)
}

// runLoad runs both operations of a load, which must be in r.loads.
func (r *runner) runLoad(a *modelAd) error {
	loader, id, err := r.startLoad(a)
	if err != nil {
		return err
	}
	return r.do(modelOp{kind: opLoad, ad: slices.Index(r.loads, a)}, func() error {
		if err := r.putPostings(loader, id, a); err != nil {
			return err
		}
		return loader.End()
	})
}

// startLoad runs the first operation of a load, and returns the record ID for its postings.
func (r *runner) startLoad(a *modelAd) (loader *Loader, id uint64, err error) {
	err = r.do(modelOp{kind: opLoadRecord, ad: slices.Index(r.loads, a)}, func() (err error) {
		loader, id, err = r.addRecord(a)
		return err
	})
	return loader, id, err
}

func (r *runner) addRecord(a *modelAd) (_ *Loader, id uint64, _ error) {
	// Each load has its own name. Resuming another load would not restore anything that was removed since that load began.
	loader, err := r.s.Bulk.Loader(fmt.Sprint("model ", len(r.loads)))
	if err != nil {
		return nil, 0, err
	}
	record := LoadRecord{Publisher: a.Publisher, Provider: a.Provider, ContextID: a.ContextID, Metadata: a.Metadata}
	if r.rng.IntN(2) == 0 {
		record.Multihashes = uint64(len(a.mhs))
	}
	ids, err := loader.Add([]LoadRecord{record})
	if err != nil {
		return nil, 0, err
	}
	return loader, ids[0], nil
}

func (r *runner) putPostings(loader *Loader, id uint64, a *modelAd) error {
	r.attempts[a] = make(map[int]bool)
	for _, i := range a.mhs {
		r.attempts[a][i] = true
		posting := postings.Posting{Hash: loader.Hash(storetest.MH(uint64(i))), ID: id}
		if err := loader.Put([]postings.Posting{posting}, []byte{byte(i)}); err != nil {
			return err
		}
	}
	return nil
}

// hasRecordOf reports whether the store's record has the metadata and the position of a load.
func (r *runner) hasRecordOf(a *modelAd) (has bool, err error) {
	err = r.s.state.Read(func(t *state.Tx) error {
		_, record, err := records.Record(t, a.Provider, a.ContextID)
		has = record.Held() && record.Pos == a.Pos && bytes.Equal(record.Metadata, a.Metadata)
		return err
	})
	return has, err
}

// TestPowerLossWithinALoad cuts the power when a load has added to an existing record, and its postings are still in memory. The record
// must keep its older content and its metadata. Repeating the load must complete it.
func TestPowerLossWithinALoad(t *testing.T) {
	mem := vfs.NewCrashableMem()
	r := &runner{world: newWorld(rand.New(rand.NewPCG(1, 2)))}
	storetest.Must(t, r.recovered(openTest(t, mem)))
	chain := storetest.NewChain(publisherID(0), providerID(0))
	effect := Effect{Kind: EffectContent, Verdict: Applied, Provider: &ProviderUpdate{}}
	for i, context := range []string{"a", "b"} {
		ad := &modelAd{Ad: chain.Next(context, "metadata"), kind: EffectContent, mhs: []int{i}}
		r.chains[0] = append(r.chains[0], ad)
		storetest.Must(t, r.do(modelOp{opApply, 0, i, Applied}, func() error {
			_, err := tryWrite(r.s, ad.Ad, effect, storetest.MH(uint64(i)))
			return err
		}))
	}
	content := &modelAd{Ad: r.chains[0][0].Ad, kind: EffectContent, mhs: []int{2}}
	content.Pos = chain.Last.Pos
	r.loads = append(r.loads, content)

	loader, id, err := r.startLoad(content)
	storetest.Must(t, err)
	storetest.Must(t, r.putPostings(loader, id, content), r.sync())
	storetest.Must(t, r.recovered(openTest(t, mem.CrashClone(vfs.CrashCloneCfg{}))))
	if got := found(t, r.s, storetest.MH(0)); got["a"] != "metadata" {
		t.Errorf("older content after the power loss: got %v, want the context a with its metadata", got)
	}
	if got := found(t, r.s, storetest.MH(2)); len(got) != 0 {
		t.Fatalf("loaded content after the power loss: got %v, want nothing, because the load was not flushed", got)
	}

	storetest.Must(t, r.runLoad(content))
	storetest.Must(t, r.current().verify(r.s))
}
