package chains

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io"

	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/internal/content/skimmed"
	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Counting the rejections reads the whole ledger, which grows with history. A store therefore saves the counts when it closes. The file
// is only a cache, and is valid until the rows change. After a crash, or after a release that ignores the file has written to the store,
// the ledger is counted again. The file also stores how far the store has read each chain while its disk quota was full (see package
// skimmed). Those checkpoints are likewise valid only until the rows change.
//
//	file:  savedTally in JSON | CRC-32 of that (4B, big-endian)

const tallyFile = "rejections"

// savedTally is the content of tallyFile.
type savedTally struct {
	RowSeq uint64 // see engine.DB.RowSeq
	Chains []rejected.Chain
	Skims  []skimmed.Checkpoint `json:",omitempty"`
}

func tallyPath(s *state.State) string { return s.Config.FS.PathJoin(s.Config.Dir, tallyFile) }

// SaveRejections saves State.Rejections for the next call of LoadRejections. The rows must be durable, and must not change afterwards.
func SaveRejections(s *state.State) {
	chains, ok := s.Rejections.Export()
	if !ok {
		return
	}
	content, err := json.Marshal(savedTally{RowSeq: s.RowSeq(), Chains: chains, Skims: s.Skimmed.Export()})
	if err == nil {
		err = database.WriteFile(s.Config.FS, tallyPath(s), binary.BigEndian.AppendUint32(content, crc32.ChecksumIEEE(content)))
	}
	if err == nil {
		err = database.SyncDir(s.Config.FS, s.Config.Dir)
	}
	if err != nil {
		s.Config.Logger.Info("cannot save the counts of rejected advertisements; the next start will count them again", "err", err)
	}
}

// restoreRejections loads State.Rejections from tallyFile, and reports whether the file was valid.
func restoreRejections(s *state.State) bool {
	saved, err := readTally(s)
	if err != nil || saved.RowSeq != s.RowSeq() {
		// Delete the outdated file. After a repair has discarded rows, their sequence numbers are used again, and the file could then
		// appear to be valid.
		_ = s.Config.FS.Remove(tallyPath(s)) // it may not exist, or the disk may be read-only
		s.Skimmed.Import(nil)
		return false
	}
	s.Rejections.Import(saved.Chains)
	s.Skimmed.Import(saved.Skims)
	if len(saved.Skims) > 0 {
		s.Quota.NoteWasFull()
	}
	return true
}

func readTally(s *state.State) (saved savedTally, err error) {
	f, err := s.Config.FS.Open(tallyPath(s))
	if err != nil {
		return saved, err
	}
	defer f.Close()
	content, err := io.ReadAll(f)
	if err != nil {
		return saved, err
	}
	end := len(content) - crc32.Size
	if end < 0 || crc32.ChecksumIEEE(content[:end]) != binary.BigEndian.Uint32(content[end:]) {
		return saved, errors.New("wrong checksum")
	}
	err = json.Unmarshal(content[:end], &saved)
	return saved, err
}
