package membership

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/libp2p/go-libp2p/core/crypto"

	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
	"github.com/signpost-index/signpost/internal/content/backupfile"
)

// The files in a member's data directory.
const (
	// TokenFile has the current join token.
	TokenFile    = "join-token"
	stateFile    = "members.json"
	identityFile = "identity.key"
	// mustJoinFile says that an existing pool expects a member at this machine's address.
	mustJoinFile = backupfile.MustJoin
)

// errDamagedState means that stateFile cannot be read. The other members have everything that it contained.
var errDamagedState = errors.New("is damaged")

// state is the content of stateFile.
type state struct {
	Directory poolstate.Set
	// Pool and Public are the address of the pool port and the base URL for lookups, for commands that run on this machine.
	Pool   string
	Public string `json:",omitempty"`
	// Protocol is the protocol number with which the machine has last run; see upgrade.go. It is empty before number 2.
	Protocol string `json:",omitempty"`
}

// readState returns the saved state and its directory. The directory is nil if the machine is not a member.
func readState(dir string) (saved state, d *Directory, err error) {
	if dir == "" {
		return saved, nil, nil
	}
	path := filepath.Join(dir, stateFile)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return saved, nil, nil
	}
	if err = durable.ReadJSON(path, &saved); errors.Is(err, fs.ErrPermission) {
		return saved, nil, err
	}
	if err == nil {
		d, err = parseDirectory(saved.Directory)
	}
	if err != nil {
		return saved, nil, fmt.Errorf("%s %w: %w", path, errDamagedState, err)
	}
	return saved, d, nil
}

// HasPeers reports whether a data directory belongs to a member of a pool with other machines.
func HasPeers(dir string) (bool, error) {
	_, d, err := readState(dir)
	if errors.Is(err, errDamagedState) {
		return true, nil // Open gets the directory from the peers
	}
	return d != nil && d.hasPeers(), err
}

// readIdentity returns the identity key in a data directory, or a new one that is not saved yet.
func readIdentity(dir string) (key crypto.PrivKey, isNew bool, err error) {
	path := filepath.Join(dir, identityFile)
	raw, err := []byte(nil), fs.ErrNotExist
	if dir != "" {
		raw, err = secretfile.Read(path)
	}
	if errors.Is(err, fs.ErrNotExist) {
		key, _, err = crypto.GenerateEd25519Key(rand.Reader)
		return key, true, err
	}
	if err == nil {
		key, err = crypto.UnmarshalPrivateKey(raw)
	}
	if err != nil {
		return nil, false, fmt.Errorf("identity key %s: %w; if it is damaged, restore it, or join with an empty data directory", path, err)
	}
	return key, false, nil
}

// hasStore reports whether an indexer has used the data directory.
func (cfg Config) hasStore() bool {
	_, err := os.Stat(filepath.Join(cfg.Dir, "store"))
	return err == nil && cfg.Dir != ""
}

// readIndexSecret returns the machine's index secret, or nil if it has none yet.
func (cfg Config) readIndexSecret() ([]byte, error) {
	if cfg.SecretFile == "" {
		return nil, nil
	}
	secret, err := secretfile.Read(cfg.SecretFile)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if cfg.hasStore() {
			return nil, fmt.Errorf("%s has an index, but %s is missing; give its secret with --index-secret, or copy it from a member",
				cfg.Dir, cfg.SecretFile)
		}
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("index secret: %w", err)
	case len(secret) != secretfile.IndexSecretBytes:
		return nil, fmt.Errorf("index secret %s: it has %d bytes, want %d; copy it from another member",
			cfg.SecretFile, len(secret), secretfile.IndexSecretBytes)
	}
	return secret, nil
}

// saveSecrets creates the data directory, and the files of the identity key and the index secret, unless they exist.
func (m *Member) saveSecrets() error {
	key, err := crypto.MarshalPrivateKey(m.key)
	if err == nil {
		_, err = secretfile.ReadOrCreate(filepath.Join(m.cfg.Dir, identityFile), key)
	}
	if err == nil {
		_, err = secretfile.ReadOrCreate(m.cfg.SecretFile, m.IndexSecret())
	}
	return err
}

// save writes the directory and the token, if they have changed. It must not be called concurrently.
func (m *Member) save() error {
	if m.cfg.Dir == "" {
		return nil
	}
	d := m.Directory()
	current := state{Directory: d.entries, Pool: localAddress(m.cfg.Listener), Public: m.cfg.PublicURL, Protocol: protocol.Number}
	hasChanged := m.saved.Pool != current.Pool || m.saved.Public != current.Public || m.saved.Protocol != current.Protocol
	if hasChanged || m.saved.Directory.Digest() != d.digest {
		if err := durable.ReplaceJSON(filepath.Join(m.cfg.Dir, stateFile), current); err != nil {
			return err
		}
		m.saved = current
	}
	path := filepath.Join(m.cfg.Dir, TokenFile)
	// Keep a newer token that an operator has just copied here.
	if t, err := readToken(path); err == nil && (t == d.token || t.Pool == d.token.Pool && t.Generation > d.token.Generation) {
		return nil
	}
	return durable.Replace(path, []byte(d.token.text()+"\n"), 0o600)
}
