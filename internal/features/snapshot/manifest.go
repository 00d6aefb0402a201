package snapshot

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/backupfile"
	"github.com/signpost-index/signpost/store"
)

// Errors that callers can test for with errors.Is.
var (
	// ErrNotFound means that the requested snapshot does not exist, or that the backup location has no snapshots.
	ErrNotFound = errors.New("no such snapshot")
	// ErrDamaged means that a manifest is invalid, or that one of its files is missing or corrupt.
	ErrDamaged = errors.New("snapshot is damaged")
	// ErrOtherNode means that the backup location holds snapshots of a different node. Nothing was written.
	ErrOtherNode = errors.New("the destination has snapshots of another indexer")
	// ErrNotEmpty means that the target directory of a restore is not empty. The directory was not modified.
	ErrNotEmpty = errors.New("directory is not empty")
	// ErrNoSecret means that a restore needs the index secret, but neither the snapshot nor the configuration contains
	// it.
	ErrNoSecret = errors.New("index secret is not in the snapshot")
)

const (
	manifestVersion  = 1
	maxManifestBytes = 256 << 20
	maxFiles         = 1 << 20
	maxPathBytes     = 512

	// idLayout is the time format of snapshot IDs. IDs sort chronologically.
	idLayout = "20060102T150405.000Z"
)

// Slash-separated paths within a data directory.
const (
	storeDir     = "store"
	formatFile   = "store/FORMAT"
	IdentityFile = "identity.key"
	SecretFile   = "index-secret"
	restoredFile = backupfile.Restored
)

// Manifest describes a snapshot and lists its files.
type Manifest struct {
	Version int
	ID      string
	Time    time.Time // when the snapshot started; the snapshot includes all earlier commits
	Node    peer.ID
	Format  int // store.FormatNumber of the binary that wrote the store
	// Fingerprint (store.SecretID) of the index secret; the secret itself is included only if Files lists it.
	Secret string
	// Postings and Records are approximate counts.
	Postings, Records uint64
	// Marks holds each publisher's progress. The snapshot contains at least this much of each chain.
	Marks []Mark `json:",omitempty"`
	Files []File
	// State has the pool's intents, machines and settings. These files are not in Files, because older releases reject a manifest that
	// lists an unknown file, and must be able to restore the store.
	State []StateFile `json:",omitempty"`
}

// StateFile is a small file of the data directory whose content is in the manifest. Restore ignores those that it does not know.
type StateFile struct {
	Path    string
	Content []byte
	SHA256  string // hex-encoded
}

func (f StateFile) sum() string { return fmt.Sprintf("%x", sha256.Sum256(f.Content)) }

// Mark is a publisher's checkpoint: the newest advertisement that is fully processed, along with all older ones.
type Mark struct {
	Publisher peer.ID
	Ad        string
}

// File is one file of the data directory.
type File struct {
	Path    string // slash-separated, relative to the data directory
	Bytes   int64
	SHA256  string    // hex-encoded
	Changed time.Time // modification time of the original
	// Verified is when the stored file was last written, read back or found to be archived. It is zero if that is not known.
	Verified time.Time `json:",omitzero"`
}

// emptySum is the SHA-256 of an empty file. Empty files, such as Pebble's marker files, are listed in the manifest but
// not uploaded, because some servers reject empty objects.
const emptySum = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"

// Bytes returns the total size of the snapshot's files.
func (m Manifest) Bytes() (n int64) {
	for _, f := range m.Files {
		n += f.Bytes
	}
	return n
}

// Has reports whether the snapshot contains a file with the given path.
func (m Manifest) Has(path string) bool {
	return slices.ContainsFunc(m.Files, func(f File) bool { return f.Path == path })
}

// Private reports whether the snapshot contains the identity key or the index secret.
func (m Manifest) Private() bool { return m.Has(IdentityFile) || m.Has(SecretFile) }

func decodeManifest(r io.Reader, id string) (m Manifest, err error) {
	b, err := io.ReadAll(io.LimitReader(r, maxManifestBytes+1))
	if err != nil {
		return m, err
	}
	if len(b) > maxManifestBytes {
		return m, fmt.Errorf("manifest of more than %d bytes: %w", maxManifestBytes, ErrDamaged)
	}
	if err := json.Unmarshal(b, &m); err != nil {
		return m, fmt.Errorf("manifest: %w: %w", ErrDamaged, err)
	}
	if m.Version > manifestVersion {
		return m, fmt.Errorf(
			"manifest version %d, but this binary supports up to %d: %w", m.Version, manifestVersion, store.ErrNewerFormat)
	}
	if m.ID != id {
		return m, fmt.Errorf("manifest %s contains a different snapshot ID, %q: %w", id, m.ID, ErrDamaged)
	}
	return m, m.check()
}

// check returns ErrDamaged unless the manifest's files form a valid data directory.
func (m Manifest) check() error {
	if len(m.Files) > maxFiles {
		return fmt.Errorf("manifest with %d files: %w", len(m.Files), ErrDamaged)
	}
	seen := make(map[string]bool, len(m.Files))
	for _, f := range m.Files {
		if !f.valid() || seen[f.Path] {
			return fmt.Errorf("manifest names file %q: %w", f.Path, ErrDamaged)
		}
		seen[f.Path] = true
	}
	for _, f := range m.State {
		if f.SHA256 != f.sum() {
			return fmt.Errorf("manifest has the wrong checksum for %.100q: %w", f.Path, ErrDamaged)
		}
	}
	if !seen[formatFile] {
		return fmt.Errorf("manifest without %s: %w", formatFile, ErrDamaged)
	}
	return nil
}

func (f File) valid() bool {
	if len(f.Path) > maxPathBytes || path.Clean(f.Path) != f.Path || strings.ContainsAny(f.Path, "\\\x00:") || f.Bytes < 0 {
		return false
	}
	if !strings.HasPrefix(f.Path, storeDir+"/") && f.Path != IdentityFile && f.Path != SecretFile {
		return false
	}
	return isSum(f.SHA256) && (f.Bytes == 0) == (f.SHA256 == emptySum)
}

// isSum reports whether s is a SHA-256 checksum in lower-case hex.
func isSum(s string) bool {
	sum, err := hex.DecodeString(s)
	return err == nil && len(sum) == 32 && s == strings.ToLower(s)
}

// nextID returns the ID for a snapshot taken at the given time. The existing IDs must be sorted. The result is greater
// than all of them, even if the clock went backwards.
func nextID(now time.Time, ids []string) string {
	id := now.UTC().Format(idLayout)
	if len(ids) == 0 || id > ids[len(ids)-1] {
		return id
	}
	last, _ := time.Parse(idLayout, ids[len(ids)-1]) // cannot fail, because idOf has validated the ID
	return last.Add(time.Millisecond).Format(idLayout)
}

// idOf returns the snapshot ID for a manifest's file name, or "" if the file is not a manifest.
func idOf(name string) string {
	id, ok := strings.CutSuffix(name, ".json")
	if _, err := time.Parse(idLayout, id); !ok || err != nil {
		return ""
	}
	return id
}
