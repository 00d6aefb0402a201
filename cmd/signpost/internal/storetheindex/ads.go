package storetheindex

import (
	"bytes"
	"path"

	"github.com/ipfs/go-cid"
	"github.com/syndtr/goleveldb/leveldb/util"
)

// ProcessedAds calls fn for each advertisement that storetheindex has processed. It omits advertisements that wait to
// be processed again, and advertisements whose entries were skipped because storetheindex was frozen.
func (d *Dir) ProcessedAds(fn func(cid.Cid) error) error {
	const processed = 1
	it := d.rows.NewIterator(util.BytesPrefix([]byte("/adProcessed/")), nil)
	defer it.Release()
	for it.Next() {
		ad, err := cid.Decode(path.Base(string(it.Key())))
		if err != nil || !bytes.HasPrefix(it.Value(), []byte{processed}) {
			continue
		}
		skipped, err := d.row("/adF/" + ad.String())
		if err == nil && skipped == nil {
			err = fn(ad)
		}
		if err != nil {
			return err
		}
	}
	return explain(d.paths[0], it.Error())
}
