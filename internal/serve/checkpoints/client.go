package checkpoints

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

const (
	maxListBytes = 256 << 20
	// chunkBytes is the size of one request for a file. It keeps each response within the server's timeout, however slowly the caller
	// reads.
	chunkBytes = 4 << 20
	// chunkAttempts limits the attempts to read one chunk. A backup can take hours, so one broken connection must not end it.
	chunkAttempts = 3
	retryPause    = time.Second
)

// Client reads one checkpoint of another machine.
type Client struct {
	HTTP *http.Client
	URL  string // of the pool port
	ID   string // of the checkpoint
}

// List returns the files of the checkpoint.
func (c Client) List(ctx context.Context) (files []File, err error) {
	server, err := fetch.At(c.URL, c.HTTP, "")
	if err != nil {
		return nil, err
	}
	_, err = server.Do(ctx, fetch.Ask{Path: Path + c.ID, Limit: maxListBytes}, &files)
	return files, err
}

// Open returns a reader for a file of the checkpoint. It is not safe for concurrent use.
func (c Client) Open(ctx context.Context, f File) io.ReadSeeker {
	path := url.URL{Path: Path + c.ID + "/" + f.Path}
	return io.NewSectionReader(&remoteFile{ctx: ctx, http: c.HTTP, url: c.URL + path.EscapedPath(), size: f.Bytes}, 0, f.Bytes)
}

// remoteFile reads a file in chunks, and caches the last one. Reads must stay within the file's size.
type remoteFile struct {
	ctx  context.Context
	http *http.Client
	url  string
	size int64

	chunk []byte
	start int64 // the offset of chunk
}

func (f *remoteFile) ReadAt(p []byte, offset int64) (n int, err error) {
	for n < len(p) {
		at := offset + int64(n)
		if at < f.start || at >= f.start+int64(len(f.chunk)) {
			if err := f.loadChunk(at); err != nil {
				return n, err
			}
		}
		n += copy(p[n:], f.chunk[at-f.start:])
	}
	return n, nil
}

func (f *remoteFile) loadChunk(start int64) error {
	chunk := make([]byte, min(chunkBytes, f.size-start))
	for attempt := 1; ; attempt++ {
		err := f.request(chunk, start)
		if err == nil {
			f.chunk, f.start = chunk, start
			return nil
		}
		if attempt == chunkAttempts || !wait.For(f.ctx, retryPause) {
			// The cause is not wrapped, because the caller would take io.EOF for the end of the file. The type shows that the error
			// is not one of the destination, for which the caller would wait.
			return &fs.PathError{Op: "read", Path: "the checkpoint of another machine", Err: fmt.Errorf("%v", err)}
		}
	}
}

func (f *remoteFile) request(chunk []byte, start int64) error {
	req, err := http.NewRequestWithContext(f.ctx, http.MethodGet, f.url, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", start, start+int64(len(chunk))-1))
	resp, err := f.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusPartialContent {
		return fmt.Errorf("status %d from %s", resp.StatusCode, f.url)
	}
	_, err = io.ReadFull(resp.Body, chunk)
	return err
}
