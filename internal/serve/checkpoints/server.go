// Package checkpoints transfers the files of a store's checkpoint over the pool port, so that one machine can back up all others.
//
//	GET /signpost/checkpoints/ID        the list of files, in JSON
//	GET /signpost/checkpoints/ID/PATH   one file, with support for ranges
//
// The indexer's admin API creates and deletes checkpoints. No other file of the data directory is served: a member's identity key
// outlasts a rotation of the join token, so it must not be available to everyone who has the token.
package checkpoints

import (
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/content/backupfile"
)

// Path is the prefix of the routes.
const Path = "/signpost/checkpoints/"

// File describes one file of a checkpoint.
type File struct {
	Path    string // slash-separated, relative to the checkpoint
	Bytes   int64
	Changed time.Time
}

// Handler serves the checkpoints in a data directory. The caller must authenticate the requests.
func Handler(dataDir string) http.Handler {
	mux := http.NewServeMux()
	handle := func(pattern string, serve func(http.ResponseWriter, *http.Request, *os.Root) error) {
		mux.HandleFunc("GET "+Path+pattern, func(w http.ResponseWriter, r *http.Request) {
			checkpoint, err := openCheckpoint(dataDir, r.PathValue("id"))
			if err == nil {
				defer checkpoint.Close()
				err = serve(w, r, checkpoint)
			}
			if errors.Is(err, fs.ErrNotExist) {
				api.Error(w, http.StatusNotFound, "the checkpoint or its file does not exist")
			} else if err != nil {
				api.Error(w, http.StatusInternalServerError, err.Error())
			}
		})
	}
	handle("{id}", serveList)
	handle("{id}/{path...}", serveFile)
	return mux
}

func openCheckpoint(dataDir, id string) (*os.Root, error) {
	all, err := os.OpenRoot(filepath.Join(dataDir, backupfile.Checkpoints))
	if err != nil {
		return nil, err
	}
	defer all.Close()
	return all.OpenRoot(id)
}

func serveList(w http.ResponseWriter, _ *http.Request, checkpoint *os.Root) error {
	var files []File
	err := fs.WalkDir(checkpoint.FS(), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := checkpoint.Stat(path)
		if err == nil {
			files = append(files, File{Path: path, Bytes: info.Size(), Changed: info.ModTime()})
		}
		return err
	})
	if err == nil {
		api.JSON(w, http.StatusOK, files)
	}
	return err
}

func serveFile(w http.ResponseWriter, r *http.Request, checkpoint *os.Root) error {
	file, err := checkpoint.Open(r.PathValue("path"))
	if err != nil {
		return err
	}
	defer file.Close()
	w.Header().Set("Content-Type", "application/octet-stream")
	http.ServeContent(w, r, "", time.Time{}, file)
	return nil
}
