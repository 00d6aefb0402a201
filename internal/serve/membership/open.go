package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/libp2p/go-libp2p/core/crypto"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
)

// ErrRemoved means that an operator has removed this machine from its pool.
var ErrRemoved = errors.New("this machine was removed from the pool; to join again, start it with an empty data directory")

// Open founds a pool, joins one, or resumes a membership, and serves the pool port until Close. It does not change the pool: Run
// publishes this machine's address and settings.
func Open(ctx context.Context, cfg Config) (_ *Member, err error) {
	files, err := cfg.readFiles()
	if err != nil {
		return nil, err
	}
	m, err := newMember(cfg, files.key, files.directory)
	if err != nil {
		return nil, err
	}
	m.saved = files.saved
	m.secret.Store(&files.secret)
	m.upgrade.setWaiting(files.isMember && cfg.Listener != nil && files.saved.Protocol != protocol.Number)
	if cfg.Listener != nil {
		m.serve(ctx)
	}
	if m.upgrade.isWaiting() {
		if err := m.awaitUpgrade(ctx); err != nil {
			return nil, errors.Join(err, m.Close())
		}
	}
	switch {
	case files.isMember:
		err = m.resume(ctx)
	case files.isNewToken:
		err = m.foundAlone(ctx)
	default:
		err = m.join(ctx)
	}
	if err == nil && cfg.Listener != nil {
		err = m.saveMembership(files.isMember)
	}
	if err != nil {
		return nil, errors.Join(err, m.Close())
	}
	select {
	case <-m.expected: // it may be from the pool that the machine has just joined
	default:
	}
	m.running.Store(true)
	return m, nil
}

// Check returns the error that Open would find in the machine's files. It creates nothing, and contacts no other machine.
func (cfg Config) Check() error {
	_, err := cfg.readFiles()
	return err
}

// startingFiles is what a machine knows before it contacts others.
type startingFiles struct {
	saved                state
	directory            *Directory
	key                  crypto.PrivKey
	secret               []byte
	isMember, isNewToken bool
}

func (cfg Config) readFiles() (f startingFiles, err error) {
	f.saved, f.directory, err = readState(cfg.Dir)
	f.isMember = f.directory != nil
	if errors.Is(err, errDamagedState) {
		if _, tokenErr := os.Stat(cfg.tokenPath()); tokenErr != nil {
			return f, fmt.Errorf("%w; join the pool again with --join and --token-file", err)
		}
		cfg.Log.Warn("joining the pool again", "err", err)
		f.saved = state{}
	} else if err != nil {
		return f, err
	}
	if f.directory, f.isNewToken, err = cfg.startingDirectory(f.directory); err != nil {
		return f, err
	}
	var isNewKey bool
	if f.key, isNewKey, err = readIdentity(cfg.Dir); err != nil {
		return f, err
	}
	if f.isMember && isNewKey {
		return f, fmt.Errorf("%s is missing; restore it, or join with an empty data directory", filepath.Join(cfg.Dir, identityFile))
	}
	f.secret, err = cfg.readIndexSecret()
	if err == nil && f.isMember && f.secret == nil {
		err = fmt.Errorf("%s is missing; copy it from another member", cfg.SecretFile)
	}
	return f, err
}

func (cfg Config) tokenPath() string {
	if cfg.TokenFile == "" && cfg.Dir != "" {
		return filepath.Join(cfg.Dir, TokenFile)
	}
	return cfg.TokenFile
}

// startingDirectory combines the saved directory, which may be nil, with the token file. If the machine has neither, and is not told
// to join a pool, it creates a token.
func (cfg Config) startingDirectory(saved *Directory) (d *Directory, isNewToken bool, err error) {
	t, err := readToken(cfg.tokenPath())
	missing := errors.Is(err, fs.ErrNotExist)
	switch {
	case saved != nil && (missing || err != nil && cfg.TokenFile == ""):
		return saved, false, nil // the member has its token, and rewrites its own file
	case missing && cfg.TokenFile == "" && len(cfg.Join) > 0:
		return nil, false, errors.New("--join needs --token-file: copy the file " + TokenFile + " from the data directory of a member")
	case missing && cfg.TokenFile == "":
		t, isNewToken = newToken(), true
	case err != nil:
		return nil, false, err
	case saved != nil && saved.token.Pool != t.Pool:
		return nil, false, fmt.Errorf("%s has the data of another pool than the token in %s; join with an empty data directory",
			cfg.Dir, cfg.tokenPath())
	case saved != nil:
		d, err = saved.with(tokenEntries(t))
		return d, false, err
	case cfg.Dir != "":
		// A member that has lost its directory may have a newer token than the one with which it joined.
		if own, err := readToken(filepath.Join(cfg.Dir, TokenFile)); err == nil && own.Pool == t.Pool && own.Generation > t.Generation {
			t = own
		}
	}
	d, err = parseDirectory(tokenEntries(t))
	return d, isNewToken, err
}

// resume learns what has changed while the machine was down. It does not need any other machine to respond.
func (m *Member) resume(ctx context.Context) error {
	before := m.Directory()
	listening, cancel := context.WithTimeout(ctx, contactWait)
	defer cancel()
	m.savedAddress = m.listedAddress()
	replies := m.survey(ctx)
	if m.listedAddress() != m.savedAddress { // the original of an old copy may have moved
		replies = m.survey(ctx)
	}
	if len(m.witnesses(replies)) == 0 && !m.isAlone() {
		// The only running members may have joined while this machine was down.
		wait.Or(listening, contactWait, before.Replaced())
	}
	if err := m.checkOriginal(append(m.askOwnAddress(ctx), replies...)); err != nil {
		return err
	}
	switch {
	case m.listedAddress() == "":
		return m.join(ctx)
	case m.isAlone():
		return m.resumeAlone(replies)
	case m.candidates(nil)[0] != m.listedAddress():
		m.firstAddress, _ = m.confirmAddress(ctx, m.witnesses(replies)) // Run tries again, and logs the error
	}
	m.setAddress(cmp.Or(m.firstAddress, m.listedAddress(), localAddress(m.cfg.Listener)))
	return nil
}

// resumeAlone continues resume for the only machine of a pool.
func (m *Member) resumeAlone(replies []reply) error {
	for _, r := range replies {
		if r.address != m.listedAddress() && (errors.Is(r.err, errOtherPool) || errors.Is(r.err, errOtherIndex)) {
			return fmt.Errorf("%s has the data of another pool than %s; join with an empty data directory", m.cfg.Dir, r.address)
		}
	}
	if err := m.checkMustJoin(); err != nil {
		return err
	}
	return m.registerAlone()
}

// saveMembership writes the files of a machine that has passed all checks.
func (m *Member) saveMembership(wasMember bool) error {
	if err := m.saveSecrets(); err != nil {
		return err
	}
	// A member must be able to start on a full disk.
	if err := m.persist(); err != nil && !wasMember {
		return err
	}
	_ = os.Remove(filepath.Join(m.cfg.Dir, mustJoinFile)) // it rarely exists
	return nil
}
