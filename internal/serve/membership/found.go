package membership

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
)

// This file decides whether a machine may found a pool; see the package comment.

const (
	// contactWait is how long a starting machine waits for members to contact it. They try at least once per exchangeTimeout.
	contactWait = exchangeTimeout + exchangeEvery
	// establishedAfter allows for the other machines of a pool to boot more slowly after a power cut.
	establishedAfter = 10 * time.Minute

	// expectationPrefix is followed by a pool ID, a slash and the fingerprint of the index secret. A member offers this as a TLS
	// application protocol, because its handshake with a machine of another pool gets no further. It is not encrypted, and has no secret.
	expectationPrefix = "pool-member/"
)

// expectation is a client's unauthenticated statement that its pool lists a member at this machine's address.
type expectation struct {
	from string // the client's IP address
}

// fingerprint identifies the index secret without revealing it. It is empty if the machine has no secret yet.
func (m *Member) fingerprint() string {
	secret := m.IndexSecret()
	if secret == nil {
		return ""
	}
	sum := sha256.Sum256(append([]byte("signpost index fingerprint "), secret...))
	return hex.EncodeToString(sum[:8])
}

func (m *Member) ownExpectation() string {
	return expectationPrefix + m.Directory().token.poolID() + "/" + m.fingerprint()
}

// expectationOf returns the protocols to offer to the machine at an address.
func (m *Member) expectationOf(address string) []string {
	if listed, ok := m.Directory().machineAt(address); !ok || listed.ID == m.id || !m.running.Load() {
		return nil
	}
	return []string{m.ownExpectation()}
}

// noteExpectation records the expectation in a handshake, if there is one that concerns this machine.
func (m *Member) noteExpectation(hello *tls.ClientHelloInfo) {
	i := slices.IndexFunc(hello.SupportedProtos, func(protocol string) bool { return strings.HasPrefix(protocol, expectationPrefix) })
	if i < 0 {
		return
	}
	offered, hasPool := hello.SupportedProtos[i], len(m.Directory().Machines) > 0
	switch {
	case hasPool && offered == m.ownExpectation():
		return
	case !hasPool && !strings.HasSuffix(offered, m.fingerprint()):
		return // the machine has the data of a standalone indexer, which was never part of the client's index
	}
	select {
	case m.expected <- expectation{from: addrPortOf(hello.Conn.RemoteAddr()).Addr().String()}:
	default:
	}
}

// checkUnexpected returns an error if an existing pool has expected a member here, during this start or an earlier one.
func (m *Member) checkUnexpected() error {
	select {
	case e := <-m.expected:
		return m.requireJoin(e)
	default:
		return m.checkMustJoin()
	}
}

// requireJoin returns the error for an expectation. It makes later starts fail too, because the members may be down by then.
func (m *Member) requireJoin(e expectation) error {
	err := m.mustJoinError("the pool of the machine " + e.from)
	if os.MkdirAll(m.cfg.Dir, 0o700) == nil {
		// A machine that cannot write this file cannot save a pool either.
		_ = durable.Replace(filepath.Join(m.cfg.Dir, mustJoinFile), []byte(err.Error()+"\n"), 0o600)
	}
	return err
}

// checkMustJoin returns an error if requireJoin has been called for the data directory.
func (m *Member) checkMustJoin() error {
	if _, err := os.Stat(filepath.Join(m.cfg.Dir, mustJoinFile)); err != nil {
		return nil
	}
	return m.mustJoinError("an existing pool")
}

func (m *Member) mustJoinError(pool string) error {
	return fmt.Errorf("%s expects a member at this address, but %s does not have that member's data; "+
		"mount its disk, or join with an empty directory, --join MEMBER and a current --token-file; "+
		"to run a separate index here, remove this address from that pool, and delete %s",
		pool, m.cfg.Dir, filepath.Join(m.cfg.Dir, mustJoinFile))
}

// isElected reports whether all machines in Config.Join have responded, none has a pool, and this one is their first candidate. A
// machine that has an index secret comes first, because the others can adopt it.
func (m *Member) isElected(replies []reply) bool {
	if len(m.Directory().Machines) > 0 || slices.ContainsFunc(replies, func(r reply) bool { return r.err != nil }) {
		return false
	}
	candidates := slices.DeleteFunc(slices.Clone(replies), func(r reply) bool { return !r.MayFound })
	if len(candidates) == 0 {
		return false
	}
	if slices.ContainsFunc(candidates, func(r reply) bool { return r.Restored }) {
		// Only a restored machine knows which others the pool must await.
		candidates = slices.DeleteFunc(candidates, func(r reply) bool { return !r.Restored })
	}
	first := slices.MaxFunc(candidates, func(a, b reply) int { return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.ID, b.ID)) })
	return first.ID == m.id
}

// foundAlone founds a pool for a machine that knows of no others, unless they contact it.
func (m *Member) foundAlone(ctx context.Context) error {
	if !wait.For(ctx, contactWait) {
		return ctx.Err()
	}
	if err := m.checkUnexpected(); err != nil {
		return err
	}
	return m.found()
}

// found makes this machine the only member of a new pool.
func (m *Member) found() error {
	if !m.cfg.hasStore() {
		m.founded = time.Now()
	}
	if m.IndexSecret() == nil {
		m.secret.Store(new(secretfile.NewIndexSecret()))
	}
	m.cfg.Log.Info("creating a new pool", "data", m.cfg.Dir)
	if err := m.adoptBackup(); err != nil {
		return err
	}
	return m.registerAlone()
}

// registerAlone lists the only machine of a pool. Its address is a guess, which the first join corrects.
func (m *Member) registerAlone() error {
	if _, err := m.register(m.candidates(m.cfg.Join)[0]); err != nil {
		return err
	}
	if d := m.Directory(); m.cfg.Assigner && d.Assigners.Primary != m.id {
		return m.merge(poolstate.Set{assignersKey: d.jsonEntry(Assigners{Primary: m.id})})
	}
	return nil
}

// GuardNewPool returns an error if another pool expects a member at this machine's address, and this machine's own pool is not
// established. The machine has then lost its disk while the others were down. GuardNewPool returns nil when ctx ends.
//
// Anyone can send an expectation, so an established pool only logs it. A pool is established once it has a second machine. A single
// machine is established if it has content, except for the first minutes after it has started without any.
func (m *Member) GuardNewPool(ctx context.Context, hasContent func(context.Context) bool) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case e := <-m.expected:
			hasPeers := !m.isAlone() || m.Directory().hasPeers()
			if !hasPeers && (time.Since(m.founded) < establishedAfter || !hasContent(ctx)) {
				return m.requireJoin(e)
			}
			m.cfg.Log.Warn("a machine of another pool expects a member at this address; if this machine has lost its disk, "+
				"join that pool again with an empty data directory", "from", e.from)
			wait.For(ctx, time.Minute)
		}
	}
}
