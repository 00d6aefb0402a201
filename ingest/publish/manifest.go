package publish

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/base/durable"
)

// manifestFormat is the format version, stored in the first line of the manifest. Open rejects any other version.
const manifestFormat = 1

// A change is one line of the manifest, and records one atomic operation. The fields Put and Drop are deltas against
// the previous state. All other fields hold their complete current value.
type change struct {
	Format    int        `json:"format,omitempty"` // first line only
	Time      time.Time  `json:"time"`
	Head      cid.Cid    `json:"head,omitzero"` // newest advertisement
	Ads       int        `json:"ads"`           // advertisements in the chain
	Publisher string     `json:"publisher,omitempty"`
	Provider  string     `json:"provider,omitempty"`
	Addrs     []string   `json:"addrs"`              // addresses in the newest advertisement
	Metadata  []byte     `json:"metadata,omitempty"` // the value last set by UpdateMetadata
	Put       []*content `json:"put,omitempty"`
	Drop      [][]byte   `json:"drop,omitempty"` // context IDs
	// Withdrawn is state.withdrawn. Old manifests omit it.
	Withdrawn *int `json:"withdrawn,omitempty"`
}

// A manifest is an append-only log of changes. Each line has the form:
//
//	[crc32c of the JSON, 8 hex digits] [JSON] \n
//
// The current state is the result of replaying all complete lines. A crash can leave a partial last line, which is
// discarded when the manifest is opened. A corrupt line that is followed by valid lines cannot result from a crash, so
// it makes opening the manifest fail.
type manifest struct {
	path string
	f    *os.File
	err  error // a write error; blocks further appends, because the file may end in a partial line
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// open opens or creates the manifest and returns its changes.
func (m *manifest) open(path string) ([]change, error) {
	m.path = path
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	changes, whole, err := parseManifest(data)
	switch {
	case err != nil:
	case len(data) == 0:
		err = m.replace(change{Time: time.Now().UTC()})
	default:
		if err = m.reopen(); err == nil && whole < len(data) {
			err = errors.Join(m.f.Truncate(int64(whole)), m.f.Sync())
		}
	}
	if err != nil {
		return nil, fmt.Errorf("manifest %s: %w", path, err)
	}
	return changes, nil
}

// reopen opens the file at m.path for appending, and closes the previous one.
func (m *manifest) reopen() (err error) {
	m.f.Close()
	m.f, err = os.OpenFile(m.path, os.O_WRONLY|os.O_APPEND, 0o644)
	return err
}

// parseManifest returns the changes in data and the total length of the valid lines. The first line must be valid. A
// crash cannot truncate that line, because a new manifest is written to a temporary file and then renamed.
func parseManifest(data []byte) (changes []change, whole int, err error) {
	cut := false // whether an earlier line was invalid
	for line := range bytes.Lines(data) {
		text, ended := bytes.CutSuffix(line, []byte("\n"))
		c, ok := parseLine(text)
		switch {
		case cut && ok, whole == 0 && !(ok && ended):
			return nil, 0, fmt.Errorf("line %d is damaged", len(changes)+1)
		case !ok || !ended:
			cut = true
		case whole == 0 && c.Format != manifestFormat:
			return nil, 0, fmt.Errorf("format %d, but this binary supports %d", c.Format, manifestFormat)
		default:
			changes, whole = append(changes, c), whole+len(line)
		}
	}
	return changes, whole, nil
}

func parseLine(line []byte) (c change, ok bool) {
	if len(line) < 9 || line[8] != ' ' || string(line[:8]) != checksum(line[9:]) {
		return c, false
	}
	return c, json.Unmarshal(line[9:], &c) == nil
}

func checksum(b []byte) string { return fmt.Sprintf("%08x", crc32.Checksum(b, castagnoli)) }

func (c change) line() ([]byte, error) {
	body, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	return append(append([]byte(checksum(body)+" "), body...), '\n'), nil
}

// append writes a change and syncs it. If it returns nil, the change is durable. After a write or sync error, all
// further appends fail. The failed change may still take effect after a restart, if its entire line reached the disk.
func (m *manifest) append(c change) error {
	if m.err != nil {
		return m.err
	}
	line, err := c.line()
	if err != nil {
		return err
	}
	_, err = m.f.Write(line)
	if err == nil {
		err = m.f.Sync()
	}
	if err != nil {
		m.err = fmt.Errorf("write manifest %s: %w", m.path, err) // manifest.open discards a partial line
	}
	return m.err
}

// replace atomically creates or replaces the manifest with one that contains only c.
func (m *manifest) replace(c change) error {
	c.Format = manifestFormat
	line, err := c.line()
	if err != nil {
		return err
	}
	if err = durable.Replace(m.path, line, 0o644); err == nil {
		err = m.reopen()
	}
	if err != nil && !m.isOpen() { // further appends would go to a file that has been replaced
		m.err = fmt.Errorf("replace manifest %s: %w", m.path, err)
	}
	return err
}

// isOpen reports whether m.f is the file at m.path.
func (m *manifest) isOpen() bool {
	opened, err := m.f.Stat()
	if err != nil {
		return false
	}
	current, err := os.Stat(m.path)
	return err == nil && os.SameFile(opened, current)
}
