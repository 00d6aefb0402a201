package publish

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/ipfs/boxo/chunker"
	"github.com/ipfs/boxo/ipld/merkledag"
	"github.com/ipfs/boxo/ipld/unixfs"
	"github.com/ipfs/boxo/ipld/unixfs/importer/balanced"
	"github.com/ipfs/boxo/ipld/unixfs/importer/helpers"
	uio "github.com/ipfs/boxo/ipld/unixfs/io"
	"github.com/ipfs/go-cid"
	format "github.com/ipfs/go-ipld-format"
	"github.com/multiformats/go-multihash"
	"golang.org/x/sys/unix"

	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/base/text"
)

// ProfileKubo and Profile2025 are the values of Config.Profile.
const (
	ProfileKubo = "kubo-v1"        // matches `ipfs add --cid-version=1` with its long-standing defaults
	Profile2025 = "unixfs-v1-2025" // IPIP-499: chunks of 1 MiB, 1,024 links
)

// profiles holds the DAG parameters of each profile. Changing any of them changes the CIDs of content.
var profiles = map[string]uio.UnixFSProfile{
	ProfileKubo: {
		CIDVersion: 1, MhType: multihash.SHA2_256, ChunkSize: 262144, FileDAGWidth: 174, RawLeaves: true,
		HAMTShardingSize: 262144, HAMTSizeEstimation: uio.SizeEstimationLinks, HAMTShardWidth: 256,
	},
	Profile2025: uio.UnixFS_v1_2025,
}

// cidBuilder creates CIDv1s with sha2-256 multihashes.
var cidBuilder = cid.V1Builder{Codec: cid.DagProtobuf, MhType: multihash.SHA2_256, MhLength: -1}

// An importer converts files and directories to UnixFS blocks, and writes each block as soon as it is complete. For a
// file, it keeps only one chunk and one inner node per level in memory. For a directory, it keeps the names and links.
//
// Regular files become balanced DAGs with raw leaves, directories become basic or HAMT-sharded directories, and
// symbolic links become UnixFS symbolic links. File modes and modification times are not preserved.
//
// The importer skips special files, unreadable files below the root path, and the directories listed in
// importer.excludedDirs. It reports each of these in a Progress.Note. Unless importer.hidden is set, it also skips and
// counts files whose names start with a dot. The root path itself is never treated as hidden. Secrets are skipped and
// reported too, and are an error as the root path.
type importer struct {
	car          *carWriter
	shape        uio.UnixFSProfile
	hidden       bool
	excludedDirs []fs.FileInfo // directories to skip: the state directory and Config.Skip
	meter        *meter
	head         bytes.Buffer // the start of the current file

	left, cars int // numbers of hidden files skipped, and of CARs imported as plain files
	files      int // number of symbolic links and non-empty files imported
}

// unreadable marks an error from reading an input file, as opposed to an error from writing the CAR.
type unreadable struct{ error }

func (u unreadable) Unwrap() error { return u.error }

func (u unreadable) Error() string { return text.QuotePath(u.error).Error() }

// A secretError says why a file or directory must not be published.
type secretError string

func (e secretError) Error() string { return string(e) + ", which is never published" }

// add imports a path and returns its root node, or nil if the path was skipped.
func (im *importer) add(ctx context.Context, path string, info fs.FileInfo) (format.Node, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	switch mode := info.Mode(); {
	case mode.IsRegular():
		return im.file(ctx, path)
	case mode.IsDir():
		if im.leavesOut(info) {
			im.skip(path, "the directory contains Signpost's own data")
			return nil, nil
		}
		return im.directory(ctx, path)
	case mode&fs.ModeSymlink != 0:
		return im.symlink(ctx, path)
	default:
		im.skip(path, "it is not a regular file")
		return nil, nil
	}
}

func (im *importer) leavesOut(dir fs.FileInfo) bool {
	return slices.ContainsFunc(im.excludedDirs, func(n fs.FileInfo) bool { return os.SameFile(dir, n) })
}

func (im *importer) skip(path, reason string) {
	im.meter.skipped++
	im.meter.note("%s is skipped: %s", text.Name(path), reason)
}

func (im *importer) file(ctx context.Context, path string) (format.Node, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0) // do not block if the file is now a named pipe
	if err != nil {
		return nil, unreadable{err}
	}
	defer f.Close()
	kind, err := secretfile.Inspect(f, &im.head)
	if err != nil {
		return nil, unreadable{err}
	}
	if kind != "" {
		return nil, secretError("it contains " + kind)
	}
	if ok, _ := isCAR(f); ok {
		im.cars++
	}
	root, err := im.stream(ctx, io.MultiReader(&im.head, f))
	if err != nil {
		return nil, fmt.Errorf("import %s: %w", text.Name(path), err)
	}
	if len(root.RawData()) > 0 { // an empty file may only mark a mount point
		im.files++
	}
	return root, nil
}

// stream imports the bytes of one file.
func (im *importer) stream(ctx context.Context, r io.Reader) (format.Node, error) {
	params := helpers.DagBuilderParams{
		Maxlinks:   im.shape.FileDAGWidth,
		RawLeaves:  true,
		CidBuilder: cidBuilder,
		Dagserv:    sink{w: im.car},
	}
	builder, err := params.New(chunk.NewSizeSplitter(&watchedReader{ctx, r, im}, im.shape.ChunkSize))
	if err != nil {
		return nil, err
	}
	return balanced.Layout(builder)
}

func (im *importer) symlink(ctx context.Context, path string) (format.Node, error) {
	target, err := os.Readlink(path)
	if err != nil {
		return nil, unreadable{err}
	}
	data, err := unixfs.SymlinkData(target)
	if err != nil {
		return nil, fmt.Errorf("import %s: %w", text.Name(path), err)
	}
	im.files++
	node := merkledag.NodeWithData(data)
	if err := node.SetCidBuilder(cidBuilder); err != nil {
		return nil, err
	}
	return node, sink{w: im.car}.Add(ctx, node)
}

func (im *importer) directory(ctx context.Context, path string) (format.Node, error) {
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, unreadable{err}
	}
	if kind := secretfile.RecognizeDir(path, entries); kind != "" {
		return nil, secretError("it is " + kind)
	}
	dir, err := im.newDirectory()
	if err != nil {
		return nil, err
	}
	found := &im.meter.gaps
	filesBefore, emptyBefore := im.files, len(found.empty)
	for _, e := range entries {
		if !im.hidden && e.Name()[0] == '.' {
			im.left++
			continue
		}
		var child format.Node
		info, err := e.Info()
		if err != nil {
			err = unreadable{err}
		} else {
			child, err = im.add(ctx, filepath.Join(path, e.Name()), info)
		}
		if secret, ok := errors.AsType[secretError](err); ok {
			im.skip(filepath.Join(path, e.Name()), secret.Error())
			im.files++ // a directory that counted as emptied would keep its previous version, which may have the secret
			continue
		}
		if cause := (unreadable{}); errors.As(err, &cause) {
			im.meter.note("%s is skipped: %v", text.Name(filepath.Join(path, e.Name())), cause)
			if !errors.Is(cause, fs.ErrNotExist) { // a file that was deleted during the import is not a failure
				im.meter.unreadable++
				found.unreadable = append(found.unreadable, filepath.Join(path, e.Name()))
			}
			continue
		}
		if err != nil {
			return nil, err
		}
		if child == nil {
			continue
		}
		if err := dir.AddChild(ctx, e.Name(), child); err != nil {
			return nil, fmt.Errorf("import %s: add %q: %w", text.Name(path), e.Name(), err)
		}
	}
	if im.files == filesBefore {
		found.empty = append(found.empty[:emptyBefore], path)
	}
	node, err := dir.GetNode()
	if err != nil {
		return nil, fmt.Errorf("import %s: %w", text.Name(path), err)
	}
	return node, sink{w: im.car}.Add(ctx, node)
}

// newDirectory returns an empty directory that converts itself to a HAMT when it grows too large. All parameters are
// set explicitly, so that CIDs do not depend on the package-level defaults of boxo.
func (im *importer) newDirectory() (uio.Directory, error) {
	dir, err := uio.NewDirectory(sink{w: im.car},
		uio.WithCidBuilder(cidBuilder),
		uio.WithMaxHAMTFanout(im.shape.HAMTShardWidth),
		uio.WithSizeEstimationMode(im.shape.HAMTSizeEstimation))
	if err != nil {
		return nil, err
	}
	dir.SetHAMTShardingSize(im.shape.HAMTShardingSize)
	return dir, nil
}

// importSize returns the total size of the files that importer.add would read, for progress reporting. It is only an
// estimate: files may change, and errors are ignored.
func (im *importer) importSize(ctx context.Context, path string) int64 {
	var total int64
	_ = filepath.WalkDir(path, func(p string, e fs.DirEntry, err error) error {
		if err != nil || ctx.Err() != nil {
			return ctx.Err()
		}
		hidden := p != path && !im.hidden && e.Name()[0] == '.'
		info, err := e.Info()
		if e.IsDir() && (hidden || err == nil && im.leavesOut(info)) {
			return fs.SkipDir
		}
		if err == nil && !hidden && info.Mode().IsRegular() {
			total += info.Size()
		}
		return nil
	})
	return total
}

// A watchedReader reports progress as it is read, and fails once its context is done.
type watchedReader struct {
	ctx context.Context
	r   io.Reader
	im  *importer
}

func (w *watchedReader) Read(b []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := w.r.Read(b)
	w.im.meter.advance(int64(n), w.im.car.Blocks)
	if err != nil && err != io.EOF {
		err = unreadable{err}
	}
	return n, err
}

// sink is a write-only DAG service that stores the blocks from boxo's builders in a CAR. The builders never read a
// block back, because directories are built from scratch and their shards stay in memory until they are complete.
type sink struct {
	format.DAGService // nil; embedded only to satisfy the interface
	w                 *carWriter
}

func (s sink) Add(ctx context.Context, n format.Node) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return s.w.put(n.Cid(), n.RawData())
}
