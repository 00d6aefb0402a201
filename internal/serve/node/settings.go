package node

import (
	"encoding/json"
	"fmt"
	"maps"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// DefaultReplication is the number of replicas of a pool with enough indexers.
const DefaultReplication = 2

// Settings are the settings that apply to the whole pool, whichever machine they are given to. The JSON names are those of the flags.
type Settings struct {
	Follow         []string      `json:"follow"`
	FollowOnly     []peer.ID     `json:"follow-only"`
	FollowInterval time.Duration `json:"follow-interval"`
	Fallback       string        `json:"fallback"`
	Replication    int           `json:"replication"`
	Grace          time.Duration `json:"grace"`
	Moves          int           `json:"rebalance-moves"` // as in assigner.Config
	AllowPrivate   bool          `json:"allow-private"`
	AnyPublisher   bool          `json:"any-publisher"`

	wantedReplicas int // Replication before settingsOf has limited it
}

// Given returns the value of membership.Config.Settings: the settings whose flags are set.
func (s Settings) Given(isSet func(flag string) bool) (given map[string]json.RawMessage) {
	encoded, _ := json.Marshal(s) // all fields can be encoded
	_ = json.Unmarshal(encoded, &given)
	maps.DeleteFunc(given, func(flag string, _ json.RawMessage) bool { return !isSet(flag) })
	return given
}

// settingsOf returns the settings of a pool. It limits the number of replicas to that of the indexers, so that a single machine is
// healthy.
func settingsOf(d *membership.Directory) (Settings, error) {
	s := Settings{Replication: DefaultReplication, Grace: assigner.DefaultGrace}
	encoded, err := json.Marshal(d.Settings)
	if err == nil {
		err = json.Unmarshal(encoded, &s)
	}
	if err != nil {
		return s, fmt.Errorf("read the settings of the pool: %w", err)
	}
	s.wantedReplicas = s.Replication
	s.Replication = max(min(s.Replication, len(d.Indexers())), 1)
	return s, nil
}

// Follows returns the URLs of the indexes that the pool follows, whichever machine they were given to.
func (n *Node) Follows() []string {
	s, _ := settingsOf(n.cfg.Member.Directory()) // Open and the assigner report invalid settings
	return s.Follow
}

// FallbackURL returns the pool's current fallback index, or "".
func (n *Node) FallbackURL() string {
	s, _ := settingsOf(n.cfg.Member.Directory()) // an invalid setting does not affect the others, and the assigner reports it
	return s.Fallback
}
