package importer

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/internal/base/durable"
)

// begunImport is the persistent state of an import. Stamp is a fingerprint of storetheindex's files, and Part is the
// value of --part. An import resumes only if both are unchanged. Done is set once all data has been loaded into the new
// store.
type begunImport struct {
	Stamp, Part string
	Done        *Result
	Skipped     []skippedMultihashes // by key range
}

// The following methods return the paths that an import uses below --data. The store is built in the directory
// "importing" and renamed to "store" at the end, so that an indexer never starts with an incomplete index.
func (im *Import) file() string  { return filepath.Join(im.data, "import.json") }
func (im *Import) work() string  { return filepath.Join(im.data, "importing") }
func (im *Import) place() string { return filepath.Join(im.data, "store") }

// begin loads the state of an earlier run, or records the start of a new import. It returns true if the import is
// already complete.
func (im *Import) begin() (whole bool, err error) {
	stamp, err := im.from.Stamp()
	if err != nil {
		return false, err
	}
	if err := durable.CheckOwnJSON(im.file(), "Stamp"); err != nil {
		return false, err
	}
	if err := durable.ReadJSON(im.file(), &im.begunImport); err != nil {
		return false, err
	}
	same := im.Stamp == stamp && im.Part == im.part.String()
	begun := exists(im.work())
	placed := exists(im.place())
	switch {
	case begun && placed:
		return false, im.startedEarly()
	case placed && same && im.Done != nil:
		return true, nil
	case placed:
		return false, fmt.Errorf("%s already contains an index; give --%s a new directory", im.data, cliflag.Data)
	case begun && !same:
		return false, fmt.Errorf(
			"%s contains a different, unfinished import: either storetheindex has run since that import started, or --%s was %s. "+
				"To start over, remove %[1]s",
			im.work(), cliflag.Part, im.Part)
	case begun:
		return false, nil
	}
	im.begunImport = begunImport{Stamp: stamp, Part: im.part.String()}
	return false, durable.ReplaceJSON(im.file(), im.begunImport)
}

func (im *Import) startedEarly() error {
	return fmt.Errorf("an indexer was started with %s before the import was complete: stop it, remove %s, and run this command again",
		im.data, im.place())
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
