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
)

// A source is one path that has the blocks of a context: a CAR and its index. It is
// immutable, safe for concurrent use, and keeps no file open between blocks.
type source struct {
	Path string `json:"path"` // absolute, as it was given; empty: a program listed the multihashes
	car
	CAR     string    `json:"car,omitempty"`   // file in cars/; empty: the CAR is at Path
	Index   string    `json:"index,omitempty"` // file in cars/; empty: in the CAR
	IndexAt int64     `json:"indexAt"`
	Size    int64     `json:"size"` // of the CAR file
	ModTime time.Time `json:"modTime"`

	place              string // where Path led when it was published or loaded
	carPath, indexPath string
	index              *index
	broken             error        // why index is nil
	reported           *atomic.Bool // a failure to read a block has been logged
}

// sourceAt is a source that is not open.
func sourceAt(path string) *source {
	place, err := filepath.EvalSymlinks(path)
	if err != nil {
		place = path
	}
	return &source{Path: path, place: place}
}

// same reports whether both are of one file or directory, perhaps under two names.
func (s *source) same(o *source) bool {
	return s.Path != "" && (s.Path == o.Path || s.place == o.place)
}

// open loads the index; the source's files are in cars. If that fails, broken says why.
func (s *source) open(cars string) {
	if s.Path == "" {
		return
	}
	s.carPath, s.reported, s.place = s.Path, new(atomic.Bool), sourceAt(s.Path).place
	if s.CAR != "" {
		s.carPath = filepath.Join(cars, s.CAR)
	}
	s.indexPath = s.carPath
	if s.Index != "" {
		s.indexPath = filepath.Join(cars, s.Index)
	}
	f, err := os.Open(s.indexPath)
	if err != nil {
		s.broken = err
		return
	}
	defer f.Close()
	if s.index, err = readIndex(f, s.IndexAt); err != nil {
		s.broken = fmt.Errorf("index %s: %w", s.indexPath, err)
	}
}

// multihashes calls fn for each multihash in order, which is valid during the call.
func (s *source) multihashes(fn func(multihash.Multihash) error) error {
	f, err := os.Open(s.indexPath)
	if err != nil {
		return err
	}
	defer f.Close()
	return s.index.each(f, fn)
}

// problem says why the source's blocks cannot be served now, or may not be:
// its file is gone or no longer the one that was read in.
func (s *source) problem() error {
	if s.broken != nil || s.Path == "" {
		return s.broken
	}
	st, err := os.Stat(s.carPath)
	if err != nil {
		return err
	}
	// The time of a CAR of ours says nothing: the directory may have been copied.
	if st.Size() != s.Size || s.CAR == "" && !st.ModTime().Equal(s.ModTime) {
		return fmt.Errorf("%s has changed since it was published", s.carPath)
	}
	return nil
}

// vanished reports whether the source is a CAR of the user's that has been moved or deleted.
func (s *source) vanished() bool {
	if s.Index == "" {
		return false
	}
	_, err := os.Stat(s.Path)
	return errors.Is(err, fs.ErrNotExist)
}

// block returns the bytes of k, compared with k. The error is a
// format.ErrNotFound if the source does not have it.
func (s *source) block(k cid.Cid) ([]byte, error) {
	if s.index == nil || !s.index.filter.Has(k.Hash()) {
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
		return nil, fmt.Errorf("%s has changed since it was published: %v", s.carPath, err) // no caller may take it for an error of the request
	}
	return data, nil
}
