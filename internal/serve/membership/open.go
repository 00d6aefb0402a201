package membership

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/secretfile"
	"github.com/signpost-index/signpost/internal/wait"
)

// joinWithin is how long a new machine waits for a member to respond, because machines may start in any order.
const joinWithin = time.Minute

// ErrRemoved means that an operator has removed this machine from its pool.
var ErrRemoved = errors.New("this machine was removed from the pool; to join again, start it with an empty data directory")

// Open creates a pool, joins one, or resumes a membership, and serves the pool port until Close. It writes nothing, here or at
// any other machine, unless all checks pass.
func Open(ctx context.Context, cfg Config) (_ *Member, err error) {
	saved, d, err := readState(cfg.Dir)
	if err != nil {
		return nil, err
	}
	isMember := d != nil
	if d, err = cfg.startingDirectory(d); err != nil {
		return nil, err
	}
	key, isNew, err := readIdentity(cfg.Dir)
	if err != nil {
		return nil, err
	}
	if isMember && isNew {
		return nil, fmt.Errorf("%s is missing; restore it, or join with an empty data directory", filepath.Join(cfg.Dir, identityFile))
	}
	secret, err := cfg.readIndexSecret()
	if err != nil {
		return nil, err
	}
	m, err := newMember(cfg, key, d)
	if err != nil {
		return nil, err
	}
	m.saved = saved
	m.secret.Store(&secret)
	if cfg.Listener != nil {
		m.serve(ctx)
	}
	switch {
	case isMember:
		err = m.resume(ctx)
	case len(cfg.Join) > 0:
		err = m.join(ctx)
	default:
		err = m.chooseAddress(nil)
	}
	if err == nil && cfg.Listener != nil {
		err = m.register(ctx, isMember)
	}
	if err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

func (cfg Config) tokenPath() string {
	if cfg.TokenFile == "" && cfg.Dir != "" {
		return filepath.Join(cfg.Dir, TokenFile)
	}
	return cfg.TokenFile
}

// startingDirectory combines the saved directory, which may be nil, with the token file.
func (cfg Config) startingDirectory(saved *Directory) (*Directory, error) {
	t, err := readToken(cfg.tokenPath())
	missing := errors.Is(err, fs.ErrNotExist)
	switch {
	case saved != nil && (missing || err != nil && cfg.TokenFile == ""):
		return saved, nil // the member has its token, and rewrites its own file
	case missing && cfg.TokenFile == "" && len(cfg.Join) > 0:
		return nil, errors.New("--join needs --token-file: copy the file " + TokenFile + " from the data directory of a member")
	case missing && cfg.TokenFile == "":
		return parseDirectory(tokenEntries(newToken()))
	case err != nil:
		return nil, err
	case saved != nil && saved.token.Pool != t.Pool:
		return nil, fmt.Errorf("%s has the data of another pool than the token in %s; join with an empty data directory",
			cfg.Dir, cfg.tokenPath())
	case saved != nil:
		return parseDirectory(saved.entries.Merge(tokenEntries(t)))
	case len(cfg.Join) == 0:
		return nil, fmt.Errorf("%s has the token of an existing pool; add --join with the address of one of its machines", cfg.tokenPath())
	}
	return parseDirectory(tokenEntries(t))
}

// chooseAddress sets the address of this machine, given those of some others.
func (m *Member) chooseAddress(peers []string) error {
	listed, _ := m.Directory().Machine(m.id)
	address, err := m.cfg.address(listed.Address, peers)
	if err != nil {
		return fmt.Errorf("--advertise %q: %w", m.cfg.Advertise, err)
	}
	m.setAddress(address)
	return nil
}

// join gets the directory and the index secret from a member, and checks that this machine can be added.
func (m *Member) join(ctx context.Context) error {
	through, welcome, err := m.awaitMember(ctx)
	if err != nil {
		return err
	}
	if err := m.adoptIndexSecret(welcome.IndexSecret); err != nil || m.cfg.Listener == nil {
		return err
	}
	if err := m.chooseAddress([]string{through}); err != nil {
		return err
	}
	if err := m.checkOriginal(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*dialTimeout)
	defer cancel()
	if _, err := m.exchange(ctx, through, request{CallBack: m.Self().Address}); err != nil {
		return fmt.Errorf("join %s: %w", through, err)
	}
	return nil
}

// awaitMember returns the first address in Config.Join at which a member responds, and its response.
func (m *Member) awaitMember(ctx context.Context) (address string, welcome response, err error) {
	deadline := time.Now().Add(joinWithin)
	for logged := ""; ; {
		responses, errs := fetch.All(m.cfg.Join, len(m.cfg.Join), func(address string) (response, error) {
			ctx, cancel := context.WithTimeout(ctx, dialTimeout)
			defer cancel()
			return m.exchange(ctx, address, request{WantSecret: true})
		})
		if i := slices.Index(errs, nil); i >= 0 {
			return m.cfg.Join[i], responses[i], nil
		}
		transient := slices.IndexFunc(errs, func(err error) bool {
			status := fetch.StatusOf(err)
			return !isDistrust(err) && !errors.Is(err, ErrRemoved) && (status == 0 || status == http.StatusServiceUnavailable)
		})
		if transient < 0 {
			return "", welcome, fmt.Errorf("cannot join %s: %w", m.cfg.Join[0], errs[0])
		}
		address, err = m.cfg.Join[transient], errs[transient]
		if err.Error() != logged {
			logged = err.Error()
			m.cfg.Log.Warn("cannot reach the machine to join; retrying", "address", address, "for", joinWithin, "err", err)
		}
		if time.Now().After(deadline) || !wait.For(ctx, time.Second) {
			return "", welcome, fmt.Errorf("cannot reach %s: %w; check that the machine runs, and that its pool port is open", address, err)
		}
	}
}

// adoptIndexSecret makes the pool's secret that of this machine, unless it has another.
func (m *Member) adoptIndexSecret(secret []byte) error {
	switch own := m.IndexSecret(); {
	case len(secret) != secretfile.IndexSecretBytes:
		return errors.New("the pool has sent no valid index secret")
	case own != nil && !bytes.Equal(own, secret):
		return fmt.Errorf("%s is the secret of another index, whose data this pool cannot use; join with an empty data directory",
			m.cfg.SecretFile)
	}
	m.secret.Store(&secret)
	return nil
}

// resume learns what has changed while the machine was down. It does not need any other machine to respond.
func (m *Member) resume(ctx context.Context) error {
	if m.IndexSecret() == nil {
		return fmt.Errorf("%s is missing; copy it from another member", m.cfg.SecretFile)
	}
	var peers []string
	for _, other := range m.Directory().others(m.id) {
		peers = append(peers, other.Address)
	}
	alone := len(peers) == 0
	peers = append(peers, m.cfg.Join...)
	_, errs := fetch.All(peers, maxExchanges, func(address string) (response, error) {
		ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
		defer cancel()
		return m.exchange(ctx, address, request{})
	})
	if i := slices.IndexFunc(errs, func(err error) bool { return errors.Is(err, errOtherPool) }); alone && i >= 0 {
		return fmt.Errorf("%s has the data of another pool than %s; join with an empty data directory", m.cfg.Dir, peers[i])
	}
	if err := m.chooseAddress(peers); err != nil {
		return err
	}
	return m.checkOriginal(ctx)
}

// checkOriginal returns an error if this machine was removed, or if its identity is in use at another address. If nothing responds
// there, the machine has moved.
func (m *Member) checkOriginal(ctx context.Context) error {
	if m.isRemoved() {
		return ErrRemoved
	}
	listed, ok := m.Directory().Machine(m.id)
	if listed.Indexer && !m.cfg.Indexer {
		return fmt.Errorf("%s has the data of an indexer of the pool; give this daemon a directory of its own", m.cfg.Dir)
	}
	if !ok || listed.Address == m.Self().Address {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	if there, err := m.exchange(ctx, listed.Address, request{}); err == nil && there.ID == m.id && there.Process != m.process {
		return fmt.Errorf("%s is the data directory of the running member at %s, or a copy of it; "+
			"a new machine must join with an empty data directory", m.cfg.Dir, listed.Address)
	}
	return nil
}

// register saves the membership, and updates this machine's entries in the directory.
func (m *Member) register(ctx context.Context, wasMember bool) error {
	if m.IndexSecret() == nil {
		m.secret.Store(new(secretfile.NewIndexSecret()))
	}
	if err := m.saveSecrets(); err != nil {
		return err
	}
	changes := m.Directory().registration(m.Self(), m.cfg.Settings)
	if _, listed := m.Directory().Machine(m.id); !listed && len(m.Directory().Machines) > 0 {
		delete(changes, machinePrefix+m.id.String()) // see enlist
	}
	if err := m.merge(changes); err != nil {
		return err
	}
	if d := m.Directory(); m.cfg.Assigner && len(d.others(m.id)) == 0 && d.Assigners.Primary != m.id {
		if err := m.merge(poolstate.Set{assignersKey: d.jsonEntry(Assigners{Primary: m.id})}); err != nil {
			return err
		}
	}
	// A member must be able to start on a full disk.
	if err := m.persist(); err != nil && !wasMember {
		return err
	}
	m.running.Store(true)
	_, err := m.publish(ctx, nil)
	return err
}

// enlist lists a new machine in the directory once its indexer is serving. Lookups query a listed indexer immediately, and its store
// may take long to open, or fail to.
func (m *Member) enlist(ctx context.Context) error {
	if _, listed := m.Directory().Machine(m.id); listed || m.cfg.Listener == nil {
		return nil
	}
	for range wait.Ticks(ctx, 10*time.Millisecond) {
		if !m.cfg.Indexer || m.points[Find].IsMounted() && m.points[Admin].IsMounted() {
			_, err := m.publish(ctx, m.Directory().registration(m.Self(), m.cfg.Settings))
			return err
		}
	}
	return nil
}
