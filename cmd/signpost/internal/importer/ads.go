package importer

import (
	"github.com/ipfs/go-cid"
)

// importAdsBatch is the number of advertisements that one transaction records.
const importAdsBatch = 1024

// advertisements records which advertisements storetheindex has processed, so that the new indexer can report their
// status. It must run after Import.register has set each publisher's checkpoint.
func (im *Import) advertisements(*Result) error {
	var batch []cid.Cid
	err := im.from.ProcessedAds(func(ad cid.Cid) error {
		batch = append(batch, ad)
		if len(batch) < importAdsBatch {
			return nil
		}
		err := im.to.AddAds(batch)
		batch = batch[:0]
		return err
	})
	if err != nil {
		return err
	}
	return im.to.AddAds(batch)
}
