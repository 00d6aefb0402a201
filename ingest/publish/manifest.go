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

	"github.com/signpost-index/signpost/internal/durable"
)

// manifestFormat is the number in the first line of the manifest. A program
// that does not know it refuses the directory.
const manifestFormat = 1

// A change is one line of the manifest: everything that one operation makes
// true, at once. Put and Drop are what is different, the rest is all that holds.
type change struct {
	Format    int        `json:"format,omitempty"` // first line only
	Time      time.Time  `json:"time"`
	Head      cid.Cid    `json:"head,omitzero"` // newest advertisement
	Ads       int        `json:"ads"`           // advertisements in the chain
	Publisher string     `json:"publisher,omitempty"`
	Provider  string     `json:"provider,omitempty"`
	Addrs     []string   `json:"addrs"`              // those of the newest advertisement
	Metadata  []byte     `json:"metadata,omitempty"` // for contents to come
	Put       []*content `json:"put,omitempty"`
	Drop      [][]byte   `json:"drop,omitempty"` // context IDs
}

// A manifest is the append-only file of changes.
//
//	[crc32c of the JSON, 8 hex digits] [JSON] \n
//
// The last line that is whole is what holds: a line cut short by a crash is
// dropped at the next start. A damaged line with whole ones after it is no
// crash, and refused.
type manifest struct {
	path string
	f    *os.File
	err  error // of a write that failed: the file's end is unknown, no further change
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

// reopen makes the file at path the one that is written to.
func (m *manifest) reopen() (err error) {
	m.f.Close()
	m.f, err = os.OpenFile(m.path, os.O_WRONLY|os.O_APPEND, 0o644)
	return err
}

// parseManifest returns the changes and the length of the lines that hold. The
// first line is never cut short, as it is written beside the file and renamed.
func parseManifest(data []byte) (changes []change, whole int, err error) {
	cut := false // a line before did not hold
	for line := range bytes.Lines(data) {
		text, ended := bytes.CutSuffix(line, []byte("\n"))
		switch c, ok := parseLine(text); {
		case cut && ok, whole == 0 && !(ok && ended):
			return nil, 0, fmt.Errorf("line %d is damaged", len(changes)+1)
		case !ok || !ended:
			cut = true
		case whole == 0 && c.Format != manifestFormat:
			return nil, 0, fmt.Errorf("format %d, this program knows %d", c.Format, manifestFormat)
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

// append makes a change hold: when it returns nil, the change is durable. After
// an error it does not hold, and no other change is taken.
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
		m.err = fmt.Errorf("write manifest %s: %w", m.path, err) // a restart drops what is left of the line
	}
	return m.err
}

// replace puts one change in the place of all so far, or makes the file.
func (m *manifest) replace(c change) error {
	c.Format = manifestFormat
	line, err := c.line()
	if err != nil {
		return err
	}
	if err := durable.Replace(m.path, line, 0o644); err != nil {
		return err
	}
	return m.reopen()
}
