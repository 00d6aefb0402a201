package chains

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io"

	"github.com/signpost-index/signpost/internal/content/skimmed"
	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/state"
)

// While its disk quota is full, a store cannot record how far it has read each chain (see package skimmed). It saves those checkpoints in
// a file when it closes. They are valid only until the rows change.
//
//	file:  savedSkims in JSON | CRC-32 of that (4B, big-endian)
//
// The file has its name because formats 8 to 10 also kept the counts of rejections there.
const skimsFile = "rejections"

// savedSkims is the content of skimsFile.
type savedSkims struct {
	RowSeq uint64               // see engine.DB.RowSeq
	Skims  []skimmed.Checkpoint `json:",omitempty"`
}

func skimsPath(s *state.State) string { return s.Config.FS.PathJoin(s.Config.Dir, skimsFile) }

// SaveSkims saves the checkpoints of State.Skimmed for the next start. The rows must be durable, and must not change afterwards.
func SaveSkims(s *state.State) {
	content, err := json.Marshal(savedSkims{RowSeq: s.RowSeq(), Skims: s.Skimmed.Export()})
	if err == nil {
		err = database.WriteFile(s.Config.FS, skimsPath(s), binary.BigEndian.AppendUint32(content, crc32.ChecksumIEEE(content)))
	}
	if err == nil {
		err = database.SyncDir(s.Config.FS, s.Config.Dir)
	}
	if err != nil {
		s.Config.Logger.Info("cannot save how far the chains were read while the quota was full; they will be read again", "err", err)
	}
}

// loadSkims loads the checkpoints of State.Skimmed from skimsFile, if that is valid.
func loadSkims(s *state.State) {
	saved, err := readSkims(s)
	if err != nil || saved.RowSeq != s.RowSeq() {
		// Delete the outdated file. After a repair has discarded rows, their sequence numbers are used again, and the file could then
		// appear to be valid.
		_ = s.Config.FS.Remove(skimsPath(s)) // it may not exist, or the disk may be read-only
		saved.Skims = nil
	}
	s.Skimmed.Import(saved.Skims)
	if len(saved.Skims) > 0 {
		s.Quota.NoteWasFull()
	}
}

func readSkims(s *state.State) (saved savedSkims, err error) {
	f, err := s.Config.FS.Open(skimsPath(s))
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
