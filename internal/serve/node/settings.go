package node

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/internal/features/follow"
	"github.com/signpost-index/signpost/internal/network/host"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// DefaultReplication is the number of replicas of a pool with enough indexers.
const DefaultReplication = 2

// Settings are the settings that apply to the whole pool, whichever machine they are given to. The JSON names are those of the flags.
// Publication, pool list and the help text derive from this declaration, and a test compares the manual with it.
type Settings struct {
	Follow         []string      `json:"follow" show:"url"`
	FollowOnly     []peer.ID     `json:"follow-only"`
	FollowInterval time.Duration `json:"follow-interval"`
	Fallback       string        `json:"fallback" show:"url"`
	FallbackMerge  bool          `json:"fallback-merge"`
	Replication    int           `json:"replication"`
	Grace          time.Duration `json:"grace"`
	Moves          int           `json:"rebalance-moves"` // as in assigner.Config
	AllowPrivate   bool          `json:"allow-private"`
	AnyPublisher   bool          `json:"any-publisher"`

	wantedReplicas int // Replication before settingsOf has limited it
}

// SettingFlags returns the names of the flags that apply to the whole pool.
func SettingFlags() (flags []string) {
	for field := range reflect.TypeFor[Settings]().Fields() {
		if field.IsExported() {
			flags = append(flags, field.Tag.Get("json"))
		}
	}
	return flags
}

// describeSettings returns the value of host.Host.PoolSettings.
func describeSettings(d *membership.Directory) map[string]host.PoolSetting {
	s, _ := settingsOf(d) // the assigner does not run with invalid settings
	described := make(map[string]host.PoolSetting)
	for field, value := range reflect.ValueOf(s).Fields() {
		if !field.IsExported() {
			continue
		}
		items := []string{fmt.Sprint(value)}
		if value.Kind() == reflect.Slice {
			items = nil
			for _, item := range value.Seq2() {
				items = append(items, fmt.Sprint(item))
			}
		}
		if field.Tag.Get("show") == "url" {
			items = follow.PublicURLs(items)
		}
		flag := field.Tag.Get("json")
		described[flag] = host.PoolSetting{Value: cmp.Or(strings.Join(items, ","), "none"), Origin: d.OriginOf(flag)}
	}
	return described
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
	s := Settings{Replication: DefaultReplication, Grace: assigner.DefaultGrace, FollowInterval: follow.DefaultInterval}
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

// Fallback returns the pool's current fallback index, or "", and whether its results are added to local hits.
func (n *Node) Fallback() (url string, merge bool) {
	s, _ := settingsOf(n.cfg.Member.Directory()) // an invalid setting does not affect the others, and the assigner reports it
	return s.Fallback, s.FallbackMerge
}
