package events

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

const (
	// maxBytes is the size at which the file is rotated to FILE.old.
	maxBytes = 16 << 20
	// maxLine limits the length of a line, in bytes.
	maxLine = 64 << 10
)

// file stores events as JSON, one per line. It is opened for each write, so other programs may rotate it.
type file struct {
	path    string
	states  bool  // write only events with a State
	limit   int64 // maxBytes, except in tests
	failing bool  // the last line could not be written
}

// read returns the events in the rotated file and the current one. It creates the current file if necessary, and
// terminates a last line that a crash has truncated.
func (f *file) read() (kept []Event, err error) {
	end := ""
	for _, name := range []string{f.path + ".old", f.path} {
		b, err := tail(name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for line := range bytes.Lines(b) {
			var e Event
			if json.Unmarshal(line, &e) == nil { // skip truncated lines, and lines that are not events
				kept = append(kept, e)
			}
		}
		end = ""
		if len(b) > 0 && b[len(b)-1] != '\n' {
			end = "\n"
		}
	}
	return kept, f.append(end)
}

// tail returns the last maxBytes of a file, which is the whole file if this package wrote it.
func tail(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.NewSectionReader(f, max(0, info.Size()-maxBytes), maxBytes))
}

func (f *file) write(e Event) error {
	line, err := json.Marshal(e)
	if err != nil {
		return err
	}
	if len(line) >= maxLine {
		return fmt.Errorf("event of %d bytes is too large", len(line))
	}
	if info, err := os.Stat(f.path); err == nil && info.Size() > 0 && info.Size()+int64(len(line)) >= f.limit {
		if err := f.rotate(); err != nil {
			return err
		}
	}
	return f.append(string(line) + "\n")
}

// rotate renames the file. It replaces the previously rotated file, but not a file of that name that has no events.
func (f *file) rotate() error {
	old := f.path + ".old"
	if b, _ := tail(old); len(b) > 0 && !bytes.Contains(b, []byte(`{"Seq":`)) {
		return fmt.Errorf("cannot rotate the events: %s was not written by Signpost; move it away", old)
	}
	return os.Rename(f.path, old)
}

func (f *file) append(text string) error {
	to, err := os.OpenFile(f.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = to.WriteString(text)
	return errors.Join(err, to.Close())
}
