// Package configconv implements signpost config import.
//
// It converts the settings of storetheindex and its assigner that have a counterpart in Signpost. It works with
// effective values, so defaults are converted too.
//
// Settings that would make Signpost less secure are reported to the operator instead of being converted. These are the
// settings that allow private addresses, publishing for other providers, or remote access to the admin port.
package configconv

import (
	"encoding/json"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/storetheindex"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
)

const importedPoolFile = "pool.txt"

// PoolLinePrefix is the prefix with which config import prints each line of the pool file. It turns the line into a
// YAML comment.
const PoolLinePrefix = "# " + importedPoolFile + ": "

// Conversion collects the result of converting one configuration file: Signpost's settings, the contents of the pool
// file, and messages for the operator.
type Conversion struct {
	from     *storetheindex.Config
	Role     string         // indexer or assigner
	Settings map[string]any // by flag name; lists are []string
	Pool     []string       // lines of the pool file
	Notes    []string       // settings that could not be converted
	ToDo     []string       // what the operator must do before using the settings
}

func (conv *Conversion) note(subject, format string, args ...any) {
	conv.Notes = append(conv.Notes, subject+": "+fmt.Sprintf(format, args...))
}

// AddToDo adds a task for the operator.
func (conv *Conversion) AddToDo(subject, format string, args ...any) {
	conv.ToDo = append(conv.ToDo, subject+": "+fmt.Sprintf(format, args...))
}

func (conv *Conversion) convertIndexer() {
	conv.Role = "indexer"
	cfg := conv.from
	conv.Settings[cliflag.Data] = "signpost-data"
	conv.Settings[cliflag.Topic] = cfg.Ingest.PubSubTopic
	conv.listen(cliflag.ListenFind, "Addresses.Finder", cfg.Addresses.Finder)
	conv.listen(cliflag.ListenIngest, "Addresses.Ingest", cfg.Addresses.Ingest)
	conv.listen(cliflag.ListenAdmin, "Addresses.Admin", cfg.Addresses.Admin)
	conv.restrictAdmin()
	conv.gossip("Addresses.P2PAddr", cfg.Addresses.P2PAddr)
	if cfg.Addresses.P2PAddr == cliflag.None {
		conv.note("Addresses.P2PAddr", "with libp2p disabled, storetheindex did not ingest at all; Signpost still ingests, "+
			"and only turns gossip off")
	}
	conv.logLevel()

	for _, s := range PollSettings(cfg.Discovery) {
		conv.Settings[s.Flag] = s.Value.String()
	}
	if cfg.Discovery.UseAssigner {
		conv.Settings[cliflag.AssignedOnly] = true
	}
	if !cfg.Discovery.FilterIPs {
		conv.note("Discovery.FilterIPs",
			"this setting is false, but Signpost ignores private and loopback addresses unless you set %s", cliflag.AllowPrivate)
	}
	conv.indexerPolicy()

	freezeAt := cfg.Indexer.FreezeAtPercent
	if freezeAt < 0 || freezeAt > 100 { // storetheindex never freezes with such a value
		freezeAt = -1
	}
	conv.Settings[cliflag.FreezeAt] = freezeAt
	conv.fetchTimeout()
	conv.mirror()
}

// listen converts a listen address such as /ip4/0.0.0.0/tcp/3000 to :3000.
func (conv *Conversion) listen(flag, setting, addr string) {
	if addr == cliflag.None {
		conv.Settings[flag] = cliflag.None
		return
	}
	parts, err := multiaddr.NewMultiaddr(addr)
	if err != nil || len(parts) < 2 || parts[1].Code() != multiaddr.P_TCP && parts[1].Code() != multiaddr.P_UDP {
		conv.AddToDo(setting, "%q is not a multiaddr with a host and a port; set %s, or its default applies", addr, flag)
		return
	}
	host := parts[0].Value()
	if host == "0.0.0.0" {
		host = ""
	}
	conv.Settings[flag] = net.JoinHostPort(host, parts[1].Value())
	if parts[1].Code() == multiaddr.P_UDP || flag == cliflag.ListenP2P && len(parts) > 2 {
		conv.note(setting, "Signpost listens with plain TCP instead of %s", addr)
	}
}

// restrictAdmin moves the admin listener to loopback if other machines could reach it. The converted settings have no
// admin token, so the listener would otherwise be unprotected.
func (conv *Conversion) restrictAdmin() {
	addr, _ := conv.Settings[cliflag.ListenAdmin].(string)
	_, port, err := net.SplitHostPort(addr)
	if err != nil || admin.CheckListen(addr, false, false) == nil {
		return
	}
	conv.Settings[cliflag.ListenAdmin] = net.JoinHostPort("127.0.0.1", port)
	conv.AddToDo("Addresses.Admin", "the admin API now listens on loopback only. If an assigner or other machines must reach it, "+
		"set %s to %q and add %s. Use \"%s: true\" instead of a token if a caller cannot send one, as with storetheindex's assigner",
		cliflag.ListenAdmin, addr, cliflag.AdminToken, cliflag.InsecureAdmin)
}

// gossip converts the libp2p listen address and the gossip peers. If libp2p has no listener, the peers are omitted too,
// because storetheindex does not dial them in that case.
func (conv *Conversion) gossip(setting, addr string) {
	conv.listen(cliflag.ListenP2P, setting, addr)
	if addr == cliflag.None {
		return
	}
	var peers []string
	if bootstrap := conv.from.Bootstrap; bootstrap.MinimumPeers != 0 {
		peers = bootstrap.Peers.Addrs
		if !bootstrap.Peers.Given {
			conv.note("Bootstrap.Peers",
				"this setting is absent, so storetheindex used its built-in peers; "+
					"Signpost has no built-in peers, so set %s", cliflag.GossipPeer)
		}
	}
	peers = withoutRepeats(slices.Concat(peers, conv.from.Peering.Peers))
	if len(peers) > 0 {
		conv.Settings[cliflag.GossipPeer] = peers
	}
}

func withoutRepeats(list []string) (unique []string) {
	seen := make(map[string]bool)
	for _, s := range list {
		if !seen[s] {
			seen[s] = true
			unique = append(unique, s)
		}
	}
	return unique
}

func (conv *Conversion) logLevel() {
	level := strings.ToLower(conv.from.Logging.Level)
	switch level {
	case "warning":
		level = "warn"
	case "dpanic", "panic", "fatal":
		conv.note("Logging.Level", "Signpost has no log level above error")
		level = "error"
	}
	conv.Settings[cliflag.LogLevel] = level
}

// indexerPolicy tells the operator how to carry over the indexer's policy. The policy cannot be converted to a setting,
// because Signpost keeps it in the store.
func (conv *Conversion) indexerPolicy() {
	policy := conv.from.Discovery.Policy
	rules := StoredRules(policy)
	if policy.Publish && !rules.Publish {
		conv.note("Discovery.Policy.Publish",
			"storetheindex let any publisher publish for other providers; set %s if you need that", cliflag.AnyPublisher)
	}
	if IsDefaultPolicy(rules) {
		return
	}
	encoded, _ := json.Marshal(rules) // Peer IDs always marshal.
	conv.AddToDo("Discovery.Policy", "signpost import carries the policy over. On an indexer that starts empty, "+
		"send PUT /signpost/v1/policy to the admin port before any announces arrive, with the body %s", encoded)
}

// fetchTimeout converts storetheindex's HTTP sync timeout, unless it has the default value of 10 s. Signpost's setting
// is the upper limit of a timeout that grows with each retry. With a limit of 10 s, slow publishers would never be
// indexed.
func (conv *Conversion) fetchTimeout() {
	timeout := conv.from.Ingest.HTTPSyncTimeout
	if timeout == storetheindex.DefaultSyncTimeout || timeout < 0 {
		conv.note("Ingest.HttpSyncTimeout", "instead of a fixed timeout of %s, Signpost waits longer with each retry, "+
			"up to the %s setting", timeout, cliflag.FetchTimeout)
		return
	}
	conv.Settings[cliflag.FetchTimeout] = max(time.Duration(timeout), time.Second).String()
}

// mirror converts Ingest.AdvertisementMirror to --mirror-from, so that Signpost reads a mirror that storetheindex reads
// or writes. It never sets --mirror, because two daemons that write to one location would overwrite each other's head
// files.
func (conv *Conversion) mirror() {
	const setting = "Ingest.AdvertisementMirror"
	m := conv.from.Ingest.AdvertisementMirror
	stores := slices.Clone(m.External) // in order of preference
	if strings.HasPrefix(m.MainMode, "read") {
		stores = slices.Insert(stores, 0, m.Main)
	} else if m.MainMode == "write" {
		stores = append(stores, m.Main)
	}
	if m.Read {
		stores = append(stores, m.Retrieval)
	}
	if m.LocalMode != "" && m.LocalMode != cliflag.None {
		stores = append(stores, m.Local)
	}
	if m.Write {
		stores = append(stores, m.Storage)
	}
	stores = slices.DeleteFunc(stores, func(s storetheindex.FileStore) bool { return s.Type == "" || s.Type == cliflag.None })
	var urls []string
	for _, s := range stores {
		u := mirrorURL(s)
		if u == "" {
			conv.note(setting, "a store of type %q is unknown or has no location", s.Type)
			continue
		}
		if len(urls) == 0 && s.Type == "s3" && s.S3.AccessKey != "" {
			conv.AddToDo(setting, "give the keys of the bucket as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
		}
		urls = append(urls, u)
	}
	urls = withoutRepeats(urls)
	if len(urls) == 0 {
		return
	}
	conv.Settings[cliflag.MirrorFrom] = urls[0]
	if len(urls) > 1 {
		conv.note(setting, "Signpost reads only one mirror: %s, not %s", urls[0], strings.Join(urls[1:], " or "))
	}
	if m.Write || strings.HasSuffix(m.MainMode, "write") || strings.HasSuffix(m.LocalMode, "write") {
		conv.note(setting,
			"Signpost does not write to the mirror of storetheindex; to write one, set %s to another directory or bucket", cliflag.Mirror)
	}
}

// mirrorURL returns the value of --mirror-from for a storetheindex file store, or "" if the store has no usable
// location.
func mirrorURL(s storetheindex.FileStore) string {
	switch {
	case s.Type == "local":
		return s.Local.BasePath
	case s.Type == "http":
		return s.HTTP.BaseURL
	case s.Type == "s3" && s.S3.BucketName != "":
		query := url.Values{}
		if s.S3.Endpoint != "" {
			query.Set("endpoint", s.S3.Endpoint)
		}
		if s.S3.Region != "" {
			query.Set("region", s.S3.Region)
		}
		return (&url.URL{Scheme: "s3", Host: s.S3.BucketName, RawQuery: query.Encode()}).String()
	}
	return ""
}

func (conv *Conversion) convertAssigner() {
	conv.Role = "assigner"
	cfg := conv.from
	conv.Settings[cliflag.Topic] = cfg.Assignment.PubSubTopic
	conv.Settings[cliflag.Intents] = "intents.txt" // without this file, each restart would lose the policy
	conv.listen(cliflag.Listen, "Daemon.HTTPAddr", cfg.Daemon.HTTPAddr)
	if cfg.Daemon.HTTPAddr == cliflag.None {
		conv.Settings[cliflag.Listen] = "127.0.0.1:3001"
		conv.note("Daemon.HTTPAddr", "Signpost's assigner always has an HTTP listener, so it listens on loopback")
	}
	conv.gossip("Daemon.P2PAddr", cfg.Daemon.P2PAddr)
	conv.logLevel()
	conv.poolLines()
	conv.replication()
	conv.forwarding()
	conv.assignerPolicy()
}

// poolLines converts the assigner's indexers to lines of a pool file.
func (conv *Conversion) poolLines() {
	conv.Settings[cliflag.Pool] = importedPoolFile
	for n, ix := range conv.from.Assignment.IndexerPool {
		line := fmt.Sprintf("find=%s ingest=%s admin=%s", ix.FindURL, ix.IngestURL, ix.AdminURL)
		if len(ix.PresetPeers) > 0 {
			line += " preset=" + strings.Join(text.All(ix.PresetPeers), ",")
		}
		parsed, err := admin.ParsePoolLine(line)
		if err != nil {
			conv.AddToDo(fmt.Sprintf("Assignment.IndexerPool[%d]", n), "add this indexer to %s yourself: %v", importedPoolFile, err)
			continue
		}
		conv.Pool = append(conv.Pool, parsed.String())
	}
	conv.AddToDo("Assignment.IndexerPool", "save the output as signpost.yaml, then create the pool file from it: "+
		"sed -n 's/^%s//p' signpost.yaml > %s", PoolLinePrefix, importedPoolFile)
	if _, err := admin.ParsePoolLines(strings.NewReader(strings.Join(conv.Pool, "\n"))); err != nil {
		conv.AddToDo(importedPoolFile, "%v", err)
	}
}

func (conv *Conversion) replication() {
	a := conv.from.Assignment
	replication := a.Replication
	if size := len(a.IndexerPool); size > 0 && replication > size {
		conv.note("Assignment.Replication", "storetheindex limits replication to the size of the pool, "+
			"so the converted value is %d instead of %d", size, replication)
		replication = size
	}
	conv.Settings[cliflag.Replication] = replication
	hasPresets := false
	for _, ix := range a.IndexerPool {
		hasPresets = hasPresets || len(ix.PresetPeers) > 0
	}
	if hasPresets && a.PresetReplication != replication {
		conv.note("Assignment.PresetReplication", "%s applies to preset publishers too; "+
			"run %s for each of them", cliflag.Replication, advice.PoolReplication.With("PEERID", a.PresetReplication).String())
	}
}

func (conv *Conversion) forwarding() {
	a := conv.from.Assignment
	var urls []string
	for _, u := range withoutRepeats(a.ForwardAnnounceURLs) {
		if _, err := api.ParseBaseURL(u); err != nil {
			conv.note("Assignment.ForwardAnnounceURLs", "%v", err)
			continue
		}
		urls = append(urls, u)
	}
	if len(urls) > 0 {
		conv.Settings[cliflag.ForwardAnnounce] = urls
	}
	if a.ResendPubsub && conv.from.Daemon.P2PAddr != cliflag.None { // ResendPubsub has no effect without libp2p
		conv.Settings[cliflag.ForwardGossip] = true
	}
	if !a.ResendHTTP {
		conv.note("Assignment.ResendHttp", "this setting is false, but Signpost's assigner always forwards announces to its "+
			"indexers over HTTP")
	}
}

// assignerPolicy tells the operator which signpost pool commands recreate the assigner's policy. The policy cannot be
// converted to a setting, because Signpost keeps it in the file of operator requests (--intents).
func (conv *Conversion) assignerPolicy() {
	policy := conv.from.Assignment.Policy
	var commands []string
	exception := advice.PoolDeny
	if !policy.Allow {
		commands = append(commands, advice.PoolDenyAll.With().String())
		exception = advice.PoolAllow
	}
	for _, id := range policy.Except {
		commands = append(commands, exception.With(id).String())
	}
	if len(commands) > 0 {
		conv.AddToDo("Assignment.Policy", "start the assigner, and before any announces arrive run: %s", strings.Join(commands, "; "))
	}
}
