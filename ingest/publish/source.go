package publish

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	format "github.com/ipfs/go-ipld-format"
	"github.com/multiformats/go-multihash"
	"github.com/multiformats/go-varint"

	"github.com/signpost-index/signpost/internal/base/text"
)

// A source is one published path, together with the CAR and the index from which the path's blocks are served. Once
// opened, it is immutable and safe for concurrent use. It keeps no file open between reads.
type source struct {
	Path string `json:"path"` // absolute, with symbolic links unresolved; empty for AddMultihashes
	// List is set by AddList and UpdateList. Such a source has no CAR and no index, and serves no blocks.
	List bool `json:"list,omitempty"`
	car
	CAR     string    `json:"car,omitempty"`   // file name in cars/; empty if the CAR is at Path
	Index   string    `json:"index,omitempty"` // file name in cars/; empty if the index is in the CAR
	IndexAt int64     `json:"indexAt"`
	Size    int64     `json:"size"` // size of the CAR file
	ModTime time.Time `json:"modTime"`

	place              string // Path with symbolic links resolved at the time of publishing or loading
	carPath, indexPath string
	index              *index
	broken             error        // the error from loading the index, if any
	reported           *atomic.Bool // a failure to read a block has been logged
}

// sourceAt returns an unopened source for path.
func sourceAt(path string) *source {
	place, err := filepath.EvalSymlinks(path)
	if err != nil {
		place = path
	}
	return &source{Path: path, place: place}
}

// samePath reports whether s and o refer to the same file or directory, possibly through different paths.
func (s *source) samePath(o *source) bool {
	return s.Path != "" && (s.Path == o.Path || s.place == o.place)
}

// open loads the source's index. cars is the path of the cars/ directory. On failure, open sets s.broken.
func (s *source) open(cars string) {
	if s.Path == "" {
		return
	}
	s.place = sourceAt(s.Path).place
	if s.List {
		return
	}
	s.carPath, s.reported = s.Path, new(atomic.Bool)
	if s.CAR != "" {
		s.carPath = filepath.Join(cars, s.CAR)
	}
	s.indexPath = s.carPath
	if s.Index != "" {
		s.indexPath = filepath.Join(cars, s.Index)
	}
	f, err := os.Open(s.indexPath)
	if err != nil {
		s.broken = text.QuotePath(err)
		return
	}
	defer f.Close()
	if s.index, err = readIndex(f, s.IndexAt); err != nil {
		s.broken = fmt.Errorf("index %s: %w", text.Name(s.indexPath), err)
	}
}

// multihashes calls fn for each multihash in order. The multihash is valid only during the call.
func (s *source) multihashes(fn func(multihash.Multihash) error) error {
	f, err := os.Open(s.indexPath)
	if err != nil {
		return err
	}
	defer f.Close()
	return s.index.forEach(f, fn)
}

// inFileOrder iterates over the multihashes of a CAR that this package has built, in the order of its blocks. It skips the blocks' data.
func (s *source) inFileOrder(yield func(multihash.Multihash, error) bool) {
	f, err := os.Open(s.carPath)
	if err != nil {
		yield(nil, err)
		return
	}
	defer f.Close()
	r := bufio.NewReaderSize(nil, 64) // holds a section's length and CID
	for at := int64(carv1HeadLen); at < s.DataSize; {
		r.Reset(io.NewSectionReader(f, s.DataOffset+at, s.DataSize-at))
		length, err := varint.ReadUvarint(r)
		var k cid.Cid
		if err == nil {
			_, k, err = cid.CidFromReader(r)
		}
		if err != nil {
			yield(nil, fmt.Errorf("read %s: %w", text.Name(s.carPath), err))
			return
		}
		if !yield(k.Hash(), nil) {
			return
		}
		at += int64(varint.UvarintSize(length)) + int64(length)
	}
}

// problem returns an error if the source may be unable to serve its blocks. The possible causes are that the index
// could not be loaded, or that the CAR file is missing or has changed since it was published.
func (s *source) problem() error {
	if s.broken != nil || s.Path == "" || s.List {
		return s.broken
	}
	st, err := os.Stat(s.carPath)
	if err != nil {
		return text.QuotePath(err)
	}
	// Compare the modification time only for a user's CAR file. The time of a CAR in cars/ changes if the state
	// directory is copied.
	if st.Size() != s.Size || s.CAR == "" && !st.ModTime().Equal(s.ModTime) {
		return fmt.Errorf("%s has changed since it was published", text.Name(s.carPath))
	}
	return nil
}

// vanished reports whether the source is a user-provided CAR file that has been moved or deleted.
func (s *source) vanished() bool {
	if s.Index == "" {
		return false
	}
	_, err := os.Stat(s.Path)
	return errors.Is(err, fs.ErrNotExist)
}

// block returns the block for k, verified against k. It returns a format.ErrNotFound if the source does not have it.
func (s *source) block(k cid.Cid) ([]byte, error) {
	if s.index == nil {
		return nil, format.ErrNotFound{Cid: k}
	}
	if !s.index.filter.Has(k.Hash()) {
		return nil, format.ErrNotFound{Cid: k}
	}
	x, err := os.Open(s.indexPath)
	if err != nil {
		return nil, err
	}
	defer x.Close()
	offset, found, err := s.index.find(x, k.Hash())
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, format.ErrNotFound{Cid: k}
	}
	f, err := os.Open(s.carPath)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	from := s.DataOffset + int64(offset)
	_, data, err := readSection(bufio.NewReader(io.NewSectionReader(f, from, s.DataOffset+s.DataSize-from)), new([]byte))
	if err == nil {
		err = checkBlock(k, data)
	}
	if err != nil {
		// Use %v to hide the cause from errors.Is. Callers could otherwise blame the request for a damaged file.
		return nil, fmt.Errorf("%s has changed since it was published: %v", text.Name(s.carPath), err)
	}
	return data, nil
}
