package configconv

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/internal/base/advice"
)

// This file reports the settings of storetheindex and its assigner that config import does not convert. The lists
// convertedSettings and reportedSettings name each setting by its path in the JSON file. The name of a section stands
// for everything in it. TestConfigImportDocsListEverySetting checks doc/reference/storetheindex.md against both lists.

// convertedSettings lists the storetheindex settings that convert.go converts. That file also reports any value
// that it cannot convert.
var convertedSettings = []string{
	"Addresses.Admin", "Addresses.Finder", "Addresses.Ingest", "Addresses.P2PAddr",
	"Bootstrap.Peers", "Bootstrap.MinimumPeers", "Peering.Peers",
	"Discovery.PollInterval", "Discovery.PollRetryAfter", "Discovery.DeactivateAfter", "Discovery.PollStopAfter",
	"Discovery.UseAssigner", "Discovery.FilterIPs", "Discovery.Policy",
	"Indexer.FreezeAtPercent", "Ingest.HttpSyncTimeout", "Ingest.PubSubTopic", "Ingest.AdvertisementMirror", "Logging.Level",
	"Daemon.HTTPAddr", "Daemon.P2PAddr",
	"Assignment.IndexerPool", "Assignment.Replication", "Assignment.PresetReplication", "Assignment.Policy", "Assignment.PubSubTopic",
	"Assignment.ForwardAnnounceURLs", "Assignment.ResendPubsub", "Assignment.ResendHttp",
}

// mirrorSettings lists the keys of Ingest.AdvertisementMirror that the conversion handles. Other keys are reported to
// the operator. Compress needs no conversion, because Signpost reads both compressed and uncompressed files.
var mirrorSettings = []string{"Read", "Write", "Compress", "Retrieval", "Storage", "MainMode", "Main", "LocalMode", "Local", "External"}

// reportedSettings lists the storetheindex settings that have no equivalent in Signpost. Each is reported to the
// operator with its advice, unless its value is empty.
var reportedSettings = []struct {
	names  []string
	advice string
}{
	{[]string{"Identity"}, "Signpost creates its own identity; update gossip peers that name the old peer ID"},
	{
		[]string{"Datastore", "Indexer.ValueStoreDir", "Indexer.ValueStoreType"},
		"Signpost has its own directory, given by the data setting; signpost import fills it",
	},
	{[]string{"Addresses.CarMirror"}, "Signpost serves only a mirror that it writes itself; set mirror and listen-mirror"},
	{[]string{"Addresses.ReverseIndexer", "ReverseIndexer"}, "Signpost has no reverse index"},
	{[]string{"Addresses.NoResourceManager", "Daemon.NoResourceManager"}, "libp2p's resource limits are not configurable"},
	{[]string{"Discovery.IgnoreBadAdsTime"}, "a bad advertisement does not block its publisher"},
	{
		[]string{"Discovery.PollOverrides"},
		"signpost import carries over Interval and RetryAfter; you can also set them with PUT /signpost/v1/publishers/PEERID; " +
			"deactivate-after and remove-after apply to all providers",
	},
	{
		[]string{"Discovery.UnassignedPublishers", "Discovery.RemoveOldAssignments"},
		"the assigner asks each indexer which publishers it has",
	},
	{
		[]string{"Finder.ApiReadTimeout", "Finder.ApiWriteTimeout", "Finder.MaxConnections"},
		"the read and write timeouts are fixed at 30s, and the limit is 8,000 connections",
	},
	{[]string{"Finder.Webpage"}, "the find port has its own search page"},
	{[]string{"Indexer.CacheSize", "Indexer.PebbleBlockCacheSize"}, "store-memory sets all memory of the store, including caches"},
	{
		[]string{"Indexer.PebbleDisableWAL", "Indexer.PebbleFormatMajorVersion"},
		"Signpost has its own store format and always uses a write-ahead log",
	},
	{[]string{"Indexer.ConfigCheckInterval"}, "Signpost reloads its settings on SIGHUP"},
	{
		[]string{"Indexer.ShutdownTimeout"},
		"after SIGTERM, Signpost keeps serving for the time set in drain-for, and then gives requests 5s to finish",
	},
	{[]string{"Indexer.UnfreezeOnStart"}, "run " + advice.Unfreeze.With().String() + ", which needs no restart"},
	{
		[]string{"Indexer.DHStoreURL", "Indexer.DHStoreClusterURLs", "Indexer.DHBatchSize", "Indexer.DHStoreHttpClientTimeout"},
		"Signpost has no double-hashed lookups",
	},
	{
		[]string{"Indexer.RelayX"},
		"Signpost always stores its index locally; with listen-relay, it can also act as the value store of a storetheindex daemon",
	},
	{
		[]string{"Ingest.AdvertisementDepthLimit", "Ingest.EntriesDepthLimit", "Ingest.FirstSyncDepth"},
		"Signpost ingests whole chains; publisher-ads and publisher-bytes limit how much is ingested from each publisher per hour",
	},
	{
		[]string{"Ingest.IngestWorkerCount", "Ingest.MaxAsyncConcurrency", "Ingest.SyncSegmentDepthLimit"},
		"concurrency is determined by ingest-memory and the number of CPUs",
	},
	{
		[]string{
			"Ingest.HttpSyncRetryMax", "Ingest.HttpSyncRetryWaitMin", "Ingest.HttpSyncRetryWaitMax",
			"Ingest.SyncTimeout", "Ingest.Skip500EntriesError",
		},
		"Signpost retries failed entries for 6h while it continues with other advertisements",
	},
	{[]string{"Ingest.MinimumKeyLength"}, "Signpost also indexes multihashes with short digests"},
	{[]string{"Ingest.OverwriteMirrorOnResync"}, "Signpost does not write to the mirror of storetheindex"},
	{[]string{"Ingest.ResendDirectAnnounce"}, "only an assigner republishes announces, with forward-gossip"},
	{[]string{"Logging.Loggers"}, "log-level applies to all components"},
	{[]string{"Assignment.FilterIPs"}, "the assigner forwards all addresses; Signpost's indexers filter them unless allow-private is set"},
	{
		[]string{"Assignment.PollInterval"},
		"Signpost's assigner polls its indexers every " + cliflag.DefaultAssignerPoll.String() +
			", because drains depend on these polls; set poll-interval to change the interval",
	},
}

const unknownAdvice = "neither Signpost nor storetheindex v0.12.1 has such a setting"

// unconvertedNotes returns notes about the settings in a configuration that are not converted. Settings with the same
// advice share one note.
func unconvertedNotes(config map[string]any) (notes []string) {
	byAdvice := make(map[string][]string)
	var walk func(prefix string, section map[string]any)
	walk = func(prefix string, section map[string]any) {
		for _, key := range slices.Sorted(maps.Keys(section)) {
			path := prefix + key
			value := section[key]
			subsection, isSection := value.(map[string]any)
			advice := adviceFor(path)
			switch {
			case isEmpty(value), strings.EqualFold(path, "Version"):
			case strings.EqualFold(path, "Ingest.AdvertisementMirror"):
				maps.DeleteFunc(subsection, func(key string, _ any) bool { return containsFold(mirrorSettings, key) })
				walk(path+".", subsection)
			case containsFold(convertedSettings, path):
			case advice == unknownAdvice && isSection && isKnownSection(path):
				walk(path+".", subsection)
			default:
				byAdvice[advice] = append(byAdvice[advice], path)
			}
		}
	}
	walk("", config)
	for advice, paths := range byAdvice {
		notes = append(notes, strings.Join(paths, ", ")+": "+advice)
	}
	return notes
}

func adviceFor(path string) string {
	for _, group := range reportedSettings {
		if containsFold(group.names, path) {
			return group.advice
		}
	}
	return unknownAdvice
}

// SettingNames returns the paths of the storetheindex settings that are converted, and of those that are only reported.
func SettingNames() (converted, reported []string) {
	for _, group := range reportedSettings {
		reported = append(reported, group.names...)
	}
	return slices.Clone(convertedSettings), reported
}

// isKnownSection reports whether name is a top-level section in the configuration of storetheindex or of its assigner.
func isKnownSection(name string) bool {
	return slices.ContainsFunc(slices.Concat(SettingNames()), func(path string) bool {
		section, _, _ := strings.Cut(path, ".")
		return strings.EqualFold(section, name)
	})
}

// containsFold compares names without regard to case, as storetheindex's JSON decoder does.
func containsFold(names []string, name string) bool {
	return slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, name) })
}

// isEmpty reports whether a JSON value is null, a zero value, an empty array, or an object whose members are all empty.
func isEmpty(value any) bool {
	switch v := value.(type) {
	case nil:
		return true
	case []any:
		return len(v) == 0
	case map[string]any:
		for _, member := range v {
			if !isEmpty(member) {
				return false
			}
		}
		return true
	}
	return value == "0s" || reflect.ValueOf(value).IsZero()
}
