package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"log/slog"
	"net/http"
	"path"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/network/objects"
)

// Path is the URL path under which a [Handler] serves the files. It matches the reference implementation.
const Path = "/carmirror/"

const (
	// maxSending limits concurrent file downloads, and maxListing limits concurrent listings. A request beyond the
	// limit waits for a free slot, and is rejected after slotTimeout.
	maxSending  = 256
	maxListing  = 2
	slotTimeout = 10 * time.Second
	// listWithin is the time limit for one listing. It is enough for about a hundred million files.
	listWithin = 10 * time.Minute
)

// Handler serves a mirror over HTTP to other indexers, including storetheindex. It serves the files under [Path], and a
// listing of them. It does not authenticate clients.
type Handler struct {
	files            files // its backend is a *shardedFiles
	log              *slog.Logger
	stall            time.Duration
	sending, listing *semaphore.Weighted
}

// NewHandler returns a Handler for m, which must stay open while the Handler is in use. It returns an error if m itself
// reads from an HTTP server.
func NewHandler(m *Mirror) (*Handler, error) {
	if isHTTP(m.cfg.URL) {
		return nil, errors.New("the mirror is already on an HTTP server; point other indexers at that server")
	}
	return &Handler{
		files: m.files, log: m.cfg.Logger, stall: m.cfg.StallTimeout,
		sending: semaphore.NewWeighted(maxSending), listing: semaphore.NewWeighted(maxListing),
	}, nil
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	file, ok := strings.CutPrefix(r.URL.Path, Path)
	query := r.URL.Query()
	list := query.Get("list") != ""
	if list {
		file = query.Get("path")
	}
	file = path.Clean(strings.TrimLeft(file, "/"))
	switch {
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		w.Header().Set("Allow", "GET, HEAD")
		api.Error(w, http.StatusMethodNotAllowed, "the mirror is read-only")
	case !ok:
		api.Error(w, http.StatusNotFound, "the mirror is at "+Path)
	case file == ".." || strings.HasPrefix(file, "../"):
		api.Error(w, http.StatusBadRequest, "the path is outside the mirror")
	case list:
		h.withSlot(w, r, h.listing, func() { h.list(w, r, file) })
	case !isName(file):
		api.Error(w, http.StatusNotFound, "no such file; "+Path+"?list=true lists all files")
	default:
		h.withSlot(w, r, h.sending, func() { h.send(w, r, file) })
	}
}

// withSlot calls respond while it holds a slot of the semaphore. If no slot becomes free within slotTimeout, it
// responds with 503.
func (h *Handler) withSlot(w http.ResponseWriter, r *http.Request, turns *semaphore.Weighted, respond func()) {
	ctx, cancel := context.WithTimeout(r.Context(), slotTimeout)
	defer cancel()
	if turns.Acquire(ctx, 1) != nil {
		w.Header().Set("Retry-After", "10")
		api.Error(w, http.StatusServiceUnavailable, "too many concurrent requests")
		return
	}
	defer turns.Release(1)
	respond()
}

// send serves one file. The time limit for the download is the stall timeout plus the time that [objects.TimeFor]
// allows for the file's size.
func (h *Handler) send(w http.ResponseWriter, r *http.Request, name string) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	timer := time.AfterFunc(h.stall, cancel)
	defer timer.Stop()
	f, info, err := h.open(ctx, name)
	within := h.stall + objects.TimeFor(info.SizeBytes)
	timer.Reset(within)
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(within))
	if errors.Is(err, ErrNotFound) {
		api.Error(w, http.StatusNotFound, "not in the mirror")
		return
	}
	if err != nil {
		h.failed(r, err)
		api.Error(w, http.StatusInternalServerError, "the mirror cannot be read")
		return
	}
	defer f.Close()
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("X-Filestore-Path", name)
	http.ServeContent(w, r, "", info.Modified, f)
}

// listingLine is one line of an NDJSON listing. If the listing fails, the last line carries the error.
type listingLine struct {
	File  *listedFile `json:"file,omitempty"`
	Error string      `json:"error,omitempty"`
}

// listedFile describes one file in a listing. Its fields match the reference implementation, which also leaves URL
// empty if the mirror is a directory.
type listedFile struct {
	Modified time.Time
	Path     string
	Size     int64
	URL      string
}

// list serves a listing of the named file, or of all files if name is ".".
func (h *Handler) list(w http.ResponseWriter, r *http.Request, name string) {
	ctx, cancel := context.WithTimeout(r.Context(), listWithin)
	defer cancel()
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(listWithin + h.stall))
	w.Header().Set("Content-Type", api.MediaNDJSON)
	if r.Method == http.MethodHead {
		return
	}
	files := h.listAll(ctx)
	if name != "." {
		files = h.listOne(ctx, name)
	}
	lines := json.NewEncoder(w)
	for info, err := range files {
		next := listingLine{File: &listedFile{Modified: info.Modified.UTC(), Path: info.Name, Size: info.SizeBytes}}
		if err != nil {
			h.failed(r, err)
			next = listingLine{Error: "the list is incomplete: reading the mirror failed or timed out"}
		}
		if lines.Encode(next) != nil {
			return // the client disconnected or is too slow
		}
	}
}

func (h *Handler) open(ctx context.Context, name string) (io.ReadSeekCloser, objects.Info, error) {
	fs, err := backend(ctx, h.files)
	if err != nil {
		return nil, objects.Info{}, err
	}
	return fs.(*shardedFiles).Open(ctx, name)
}

func (h *Handler) listAll(ctx context.Context) iter.Seq2[objects.Info, error] {
	fs, err := backend(ctx, h.files)
	if err != nil {
		return func(yield func(objects.Info, error) bool) { yield(objects.Info{}, err) }
	}
	return fs.(*shardedFiles).listAll(ctx)
}

// listOne yields a listing that contains only the named file, or nothing if the file does not exist.
func (h *Handler) listOne(ctx context.Context, name string) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		if !isName(name) {
			return
		}
		f, info, err := h.open(ctx, name)
		if err == nil {
			err = f.Close()
		}
		if !errors.Is(err, ErrNotFound) {
			yield(info, err)
		}
	}
}

func (h *Handler) failed(r *http.Request, err error) {
	if r.Context().Err() == nil {
		h.log.Warn("cannot read the mirror to serve a request", "path", r.URL.Path, "err", err)
	}
}
