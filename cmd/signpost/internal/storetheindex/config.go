package storetheindex

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// Defaults of storetheindex v0.12.1 and its assigner.
const (
	defaultDatastoreDir  = "datastore"
	defaultValueStoreDir = "valuestore"
	defaultTopic         = "/indexer/ingest/mainnet"

	defaultPollInterval    = admin.Duration(24 * time.Hour)
	defaultPollRetryAfter  = admin.Duration(5 * time.Hour)
	defaultDeactivateAfter = admin.Duration(7 * 24 * time.Hour)
	defaultPollStopAfter   = 2 * defaultDeactivateAfter

	// DefaultSyncTimeout is the default of Ingest.HttpSyncTimeout.
	DefaultSyncTimeout = admin.Duration(10 * time.Second)
)

// Config holds the settings that matter for a migration, with the values that storetheindex or its assigner would use.
// The sections Assignment and Daemon exist only in an assigner's configuration. Bootstrap, Peering and Logging exist in
// both configurations, and all other sections only in an indexer's.
type Config struct {
	Addresses struct{ Admin, Finder, Ingest, P2PAddr string }
	Bootstrap struct {
		Peers        PeerList
		MinimumPeers int // if it is 0, Peers is ignored
	}
	Datastore struct{ Dir string }
	Discovery Discovery
	Indexer   struct {
		ValueStoreDir, ValueStoreType, DHStoreURL string
		FreezeAtPercent                           float64
		PebbleDisableWAL                          bool
		// DisableWAL is the name of PebbleDisableWAL in older releases of storetheindex. If VSNoNewMH is set, those
		// releases wrote new multihashes only to a dhstore, a separate store with hashed keys.
		DisableWAL, VSNoNewMH bool
	}
	Ingest struct {
		AdvertisementMirror Mirror
		HTTPSyncTimeout     admin.Duration `json:"HttpSyncTimeout"`
		PubSubTopic         string
	}
	Logging struct{ Level string }
	Peering struct{ Peers []string }

	Assignment Assignment
	Daemon     struct{ HTTPAddr, P2PAddr string }
}

// PeerList is a list of multiaddrs that distinguishes an absent setting from an empty one.
type PeerList struct {
	Addrs []string
	Given bool
}

// UnmarshalJSON reads an array or null.
func (l *PeerList) UnmarshalJSON(b []byte) error {
	l.Given = true
	return json.Unmarshal(b, &l.Addrs)
}

// Discovery configures which publishers an indexer accepts and how it polls them.
type Discovery struct {
	FilterIPs   bool
	UseAssigner bool // accept only assigned publishers; Policy still applies
	Policy      Policy

	PollInterval, PollRetryAfter, PollStopAfter, DeactivateAfter admin.Duration
	PollOverrides                                                []PollOverride
}

// PollOverride holds the polling times of one provider.
type PollOverride struct {
	ProviderID                                       peer.ID
	Interval, RetryAfter, StopAfter, DeactivateAfter admin.Duration
}

// PeerSet is a set of peers. If Allow is true, it contains all peers except those in Except. Otherwise it contains
// only those in Except.
type PeerSet struct {
	Allow  bool
	Except []peer.ID
}

// Contains reports whether id is in the set.
func (s PeerSet) Contains(id peer.ID) bool { return s.Allow != slices.Contains(s.Except, id) }

// Policy is the Discovery.Policy section of the configuration.
type Policy struct {
	PeerSet // the peers that are accepted as publishers and providers
	// Publish and PublishExcept form the set of peers that may publish for other providers.
	Publish       bool
	PublishExcept []peer.ID
	// PublishersForProvider overrides Publish and PublishExcept for individual providers.
	PublishersForProvider []struct {
		Provider peer.ID
		PeerSet
	}
}

// Rules returns the Signpost policy with the same meaning.
func (p Policy) Rules() admin.Policy {
	rules := admin.Policy{Allow: p.Allow, AllowExcept: p.Except, Publish: p.Publish, PublishExcept: p.PublishExcept}
	position := make(map[peer.ID]int)
	for _, entry := range p.PublishersForProvider {
		list := admin.PublisherList{Provider: entry.Provider, Publishers: entry.Except}
		if entry.Allow {
			list = admin.PublisherList{Provider: entry.Provider, Anyone: true, Except: entry.Except}
		}
		if n, repeated := position[entry.Provider]; repeated { // storetheindex uses the last entry.
			rules.Publishers[n] = list
			continue
		}
		position[entry.Provider] = len(rules.Publishers)
		rules.Publishers = append(rules.Publishers, list)
	}
	return rules
}

// Mirror is the Ingest.AdvertisementMirror section of the configuration.
type Mirror struct {
	Read, Write        bool
	Retrieval, Storage FileStore
	// Releases after v0.12.1 have the following fields instead of the ones above.
	MainMode string
	Main     FileStore
	External FileStores
	// Some development versions use these names for MainMode and Main.
	LocalMode string
	Local     FileStore
}

// FileStore is the location of a mirror. Type selects the field that applies.
type FileStore struct {
	Type  string
	Local struct{ BasePath string }
	HTTP  struct{ BaseURL string }
	S3    struct{ BucketName, Endpoint, Region, AccessKey string }
}

// FileStores is a list of mirrors.
type FileStores []FileStore

// UnmarshalJSON reads an array or a single object.
func (s *FileStores) UnmarshalJSON(b []byte) error {
	if bytes.HasPrefix(b, []byte("{")) {
		*s = make(FileStores, 1)
		return json.Unmarshal(b, &(*s)[0])
	}
	return json.Unmarshal(b, (*[]FileStore)(s))
}

// Assignment holds the assigner's own settings.
type Assignment struct {
	ForwardAnnounceURLs []string
	IndexerPool         []struct {
		AdminURL, FindURL, IngestURL string
		PresetPeers                  []peer.ID
	}
	Policy                         PeerSet
	PubSubTopic                    string
	PresetReplication, Replication int
	ResendHTTP                     bool `json:"ResendHttp"`
	ResendPubsub                   bool
}

// ParseConfig reads a configuration the way storetheindex does. Keys are case-insensitive. An absent setting gets its
// default, and so do most settings with a zero value. For some settings, these two defaults differ.
func ParseConfig(text []byte) (*Config, error) {
	c := new(Config)
	c.Bootstrap.MinimumPeers = 4
	c.Discovery.Policy.Allow = true
	c.Discovery.Policy.Publish = true
	c.Discovery.DeactivateAfter = defaultDeactivateAfter
	c.Indexer.ValueStoreType = "pebble"
	c.Assignment.Policy.Allow = true
	c.Assignment.ResendHTTP = true
	if err := json.Unmarshal(text, c); err != nil {
		return nil, err
	}
	c.replaceZeroValues()
	c.Discovery.resolvePolling()
	return c, nil
}

func (c *Config) replaceZeroValues() {
	setDefault(&c.Addresses.Admin, "/ip4/127.0.0.1/tcp/3002")
	setDefault(&c.Addresses.Finder, "/ip4/0.0.0.0/tcp/3000")
	setDefault(&c.Addresses.Ingest, "/ip4/0.0.0.0/tcp/3001")
	setDefault(&c.Addresses.P2PAddr, "/ip4/0.0.0.0/tcp/3003")
	setDefault(&c.Datastore.Dir, defaultDatastoreDir)
	setDefault(&c.Indexer.ValueStoreDir, defaultValueStoreDir)
	setDefault(&c.Indexer.FreezeAtPercent, 95)
	setDefault(&c.Ingest.HTTPSyncTimeout, DefaultSyncTimeout)
	setDefault(&c.Ingest.PubSubTopic, defaultTopic)
	setDefault(&c.Logging.Level, "info")
	if kind := &c.Indexer.ValueStoreType; *kind == "" || *kind == "none" {
		*kind = "pebble"
		if c.Indexer.DHStoreURL != "" {
			*kind = "dhstore"
		}
	}

	setDefault(&c.Daemon.HTTPAddr, "/ip4/0.0.0.0/tcp/3001")
	setDefault(&c.Daemon.P2PAddr, "/ip4/0.0.0.0/tcp/3003")
	setDefault(&c.Assignment.PubSubTopic, defaultTopic)
	c.Assignment.Replication = max(c.Assignment.Replication, 1)
	c.Assignment.PresetReplication = max(c.Assignment.PresetReplication, 1)
}

// resolvePolling replaces the configured polling times with the times that storetheindex actually uses:
//   - Zero selects a default, and never disables a feature.
//   - PollStopAfter is at least DeactivateAfter.
//   - Retries are at least a minute apart.
//   - A negative time means "immediately", so it becomes the shortest time that Signpost accepts.
func (d *Discovery) resolvePolling() {
	const (
		shortest      = admin.Duration(time.Second)
		shortestRetry = admin.Duration(time.Minute)
	)
	d.PollInterval = max(cmp.Or(d.PollInterval, defaultPollInterval), shortest)
	d.PollRetryAfter = max(cmp.Or(d.PollRetryAfter, defaultPollRetryAfter), shortestRetry)
	d.DeactivateAfter = max(cmp.Or(d.DeactivateAfter, defaultPollStopAfter), shortest)
	d.PollStopAfter = max(cmp.Or(d.PollStopAfter, defaultPollStopAfter), d.DeactivateAfter)
	for i := range d.PollOverrides {
		o := &d.PollOverrides[i]
		o.Interval = max(cmp.Or(o.Interval, d.PollInterval), shortest)
		o.RetryAfter = max(cmp.Or(o.RetryAfter, d.PollRetryAfter), shortestRetry)
		o.DeactivateAfter = max(cmp.Or(o.DeactivateAfter, d.DeactivateAfter), shortest)
		o.StopAfter = max(cmp.Or(o.StopAfter, d.PollStopAfter), o.DeactivateAfter)
	}
}

func setDefault[T comparable](setting *T, value T) { *setting = cmp.Or(*setting, value) }
