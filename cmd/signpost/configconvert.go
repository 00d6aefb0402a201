package main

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
	"github.com/signpost-index/signpost/cmd/signpost/internal/storetheindex"
	"github.com/signpost-index/signpost/internal/text"
)

// This file converts the settings of storetheindex and its assigner that have a counterpart in Signpost. It works with
// effective values, so defaults are converted too.
//
// Settings that would make Signpost less secure are reported to the operator instead of being converted. These are the
// settings that allow private addresses, publishing for other providers, or remote access to the admin port.

const importedPoolFile = "pool.txt"

// conversion collects the result of converting one configuration file: Signpost's settings, the contents of the pool
// file, and messages for the operator.
type conversion struct {
	from     *storetheindex.Config
	role     string
	settings map[string]any // by flag name; lists are []string
	pool     []string       // lines of the pool file
	notes    []string       // settings that could not be converted
	todos    []string       // what the operator must do before using the settings
}

func (conv *conversion) note(subject, format string, args ...any) {
	conv.notes = append(conv.notes, subject+": "+fmt.Sprintf(format, args...))
}

func (conv *conversion) todo(subject, format string, args ...any) {
	conv.todos = append(conv.todos, subject+": "+fmt.Sprintf(format, args...))
}

func (conv *conversion) convertIndexer() {
	conv.role = "indexer"
	cfg := conv.from
	conv.settings[flagData] = "signpost-data"
	conv.settings[flagTopic] = cfg.Ingest.PubSubTopic
	conv.listen(flagListenFind, "Addresses.Finder", cfg.Addresses.Finder)
	conv.listen(flagListenIngest, "Addresses.Ingest", cfg.Addresses.Ingest)
	conv.listen(flagListenAdmin, "Addresses.Admin", cfg.Addresses.Admin)
	conv.restrictAdmin()
	conv.gossip("Addresses.P2PAddr", cfg.Addresses.P2PAddr)
	if cfg.Addresses.P2PAddr == none {
		conv.note("Addresses.P2PAddr", "with libp2p disabled, storetheindex did not ingest at all; Signpost still ingests, "+
			"and only turns gossip off")
	}
	conv.logLevel()

	for _, s := range pollSettings(cfg.Discovery) {
		conv.settings[s.flag] = s.value.String()
	}
	if cfg.Discovery.UseAssigner {
		conv.settings[flagAssignedOnly] = true
	}
	if !cfg.Discovery.FilterIPs {
		conv.note("Discovery.FilterIPs",
			"this setting is false, but Signpost ignores private and loopback addresses unless you set %s", flagAllowPrivate)
	}
	conv.indexerPolicy()

	freezeAt := cfg.Indexer.FreezeAtPercent
	if freezeAt < 0 || freezeAt > 100 { // storetheindex never freezes with such a value
		freezeAt = -1
	}
	conv.settings[flagFreezeAt] = freezeAt
	conv.fetchTimeout()
	conv.mirror()
}

// listen converts a listen address such as /ip4/0.0.0.0/tcp/3000 to :3000.
func (conv *conversion) listen(flag, setting, addr string) {
	if addr == none {
		conv.settings[flag] = none
		return
	}
	parts, err := multiaddr.NewMultiaddr(addr)
	if err != nil || len(parts) < 2 || parts[1].Code() != multiaddr.P_TCP && parts[1].Code() != multiaddr.P_UDP {
		conv.todo(setting, "%q is not a multiaddr with a host and a port; set %s, or its default applies", addr, flag)
		return
	}
	host := parts[0].Value()
	if host == "0.0.0.0" {
		host = ""
	}
	conv.settings[flag] = net.JoinHostPort(host, parts[1].Value())
	if parts[1].Code() == multiaddr.P_UDP || flag == flagListenP2P && len(parts) > 2 {
		conv.note(setting, "Signpost listens with plain TCP instead of %s", addr)
	}
}

// restrictAdmin moves the admin listener to loopback if other machines could reach it. The converted settings have no
// admin token, so the listener would otherwise be unprotected.
func (conv *conversion) restrictAdmin() {
	addr, _ := conv.settings[flagListenAdmin].(string)
	_, port, err := net.SplitHostPort(addr)
	if err != nil || admin.CheckListen(addr, false, false) == nil {
		return
	}
	conv.settings[flagListenAdmin] = net.JoinHostPort("127.0.0.1", port)
	conv.todo("Addresses.Admin", "the admin API now listens on loopback only. If an assigner or other machines must reach it, "+
		"set %s to %q and add %s. Use \"%s: true\" instead of a token if a caller cannot send one, as with storetheindex's assigner",
		flagListenAdmin, addr, flagAdminToken, flagInsecureAdmin)
}

// gossip converts the libp2p listen address and the gossip peers. If libp2p has no listener, the peers are omitted too,
// because storetheindex does not dial them in that case.
func (conv *conversion) gossip(setting, addr string) {
	conv.listen(flagListenP2P, setting, addr)
	if addr == none {
		return
	}
	var peers []string
	if bootstrap := conv.from.Bootstrap; bootstrap.MinimumPeers != 0 {
		peers = bootstrap.Peers.Addrs
		if !bootstrap.Peers.Given {
			conv.note("Bootstrap.Peers",
				"this setting is absent, so storetheindex used its built-in peers; "+
					"Signpost has no built-in peers, so set %s", flagGossipPeer)
		}
	}
	peers = withoutRepeats(slices.Concat(peers, conv.from.Peering.Peers))
	if len(peers) > 0 {
		conv.settings[flagGossipPeer] = peers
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

func (conv *conversion) logLevel() {
	level := strings.ToLower(conv.from.Logging.Level)
	switch level {
	case "warning":
		level = "warn"
	case "dpanic", "panic", "fatal":
		conv.note("Logging.Level", "Signpost has no log level above error")
		level = "error"
	}
	conv.settings[flagLogLevel] = level
}

// indexerPolicy tells the operator how to carry over the indexer's policy. The policy cannot be converted to a setting,
// because Signpost keeps it in the store.
func (conv *conversion) indexerPolicy() {
	policy := conv.from.Discovery.Policy
	rules := storedRules(policy)
	if policy.Publish && !rules.Publish {
		conv.note("Discovery.Policy.Publish",
			"storetheindex let any publisher publish for other providers; set %s if you need that", flagAnyPublisher)
	}
	if isDefaultPolicy(rules) {
		return
	}
	encoded, _ := json.Marshal(rules) // Peer IDs always marshal.
	conv.todo("Discovery.Policy", "signpost import carries the policy over. On an indexer that starts empty, "+
		"send PUT /signpost/v1/policy to the admin port before any announces arrive, with the body %s", encoded)
}

// fetchTimeout converts storetheindex's HTTP sync timeout, unless it has the default value of 10 s. Signpost's setting
// is the upper limit of a timeout that grows with each retry. With a limit of 10 s, slow publishers would never be
// indexed.
func (conv *conversion) fetchTimeout() {
	timeout := conv.from.Ingest.HTTPSyncTimeout
	if timeout == storetheindex.DefaultSyncTimeout || timeout < 0 {
		conv.note("Ingest.HttpSyncTimeout", "instead of a fixed timeout of %s, Signpost waits longer with each retry, "+
			"up to the %s setting", timeout, flagFetchTimeout)
		return
	}
	conv.settings[flagFetchTimeout] = max(time.Duration(timeout), time.Second).String()
}

// mirror converts Ingest.AdvertisementMirror to --mirror-from, so that Signpost reads a mirror that storetheindex reads
// or writes. It never sets --mirror, because two daemons that write to one location would overwrite each other's head
// files.
func (conv *conversion) mirror() {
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
	if m.LocalMode != "" && m.LocalMode != none {
		stores = append(stores, m.Local)
	}
	if m.Write {
		stores = append(stores, m.Storage)
	}
	stores = slices.DeleteFunc(stores, func(s storetheindex.FileStore) bool { return s.Type == "" || s.Type == none })
	var urls []string
	for _, s := range stores {
		u := mirrorURL(s)
		if u == "" {
			conv.note(setting, "a store of type %q is unknown or has no location", s.Type)
			continue
		}
		if len(urls) == 0 && s.Type == "s3" && s.S3.AccessKey != "" {
			conv.todo(setting, "give the keys of the bucket as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
		}
		urls = append(urls, u)
	}
	urls = withoutRepeats(urls)
	if len(urls) == 0 {
		return
	}
	conv.settings[flagMirrorFrom] = urls[0]
	if len(urls) > 1 {
		conv.note(setting, "Signpost reads only one mirror: %s, not %s", urls[0], strings.Join(urls[1:], " or "))
	}
	if m.Write || strings.HasSuffix(m.MainMode, "write") || strings.HasSuffix(m.LocalMode, "write") {
		conv.note(setting,
			"Signpost does not write to the mirror of storetheindex; to write one, set %s to another directory or bucket", flagMirror)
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

func (conv *conversion) convertAssigner() {
	conv.role = "assigner"
	cfg := conv.from
	conv.settings[flagTopic] = cfg.Assignment.PubSubTopic
	conv.settings[flagIntents] = "intents.txt" // without this file, each restart would lose the policy
	conv.listen(flagListen, "Daemon.HTTPAddr", cfg.Daemon.HTTPAddr)
	if cfg.Daemon.HTTPAddr == none {
		conv.settings[flagListen] = "127.0.0.1:3001"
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
func (conv *conversion) poolLines() {
	conv.settings[flagPool] = importedPoolFile
	for n, ix := range conv.from.Assignment.IndexerPool {
		line := fmt.Sprintf("find=%s ingest=%s admin=%s", ix.FindURL, ix.IngestURL, ix.AdminURL)
		if len(ix.PresetPeers) > 0 {
			line += " preset=" + strings.Join(text.All(ix.PresetPeers), ",")
		}
		parsed, err := admin.ParsePoolLine(line)
		if err != nil {
			conv.todo(fmt.Sprintf("Assignment.IndexerPool[%d]", n), "add this indexer to %s yourself: %v", importedPoolFile, err)
			continue
		}
		conv.pool = append(conv.pool, parsed.String())
	}
	conv.todo("Assignment.IndexerPool", "save the output as signpost.yaml, then create the pool file from it: "+
		"sed -n 's/^%s//p' signpost.yaml > %s", poolLinePrefix, importedPoolFile)
	if _, err := admin.ParsePoolLines(strings.NewReader(strings.Join(conv.pool, "\n"))); err != nil {
		conv.todo(importedPoolFile, "%v", err)
	}
}

func (conv *conversion) replication() {
	a := conv.from.Assignment
	replication := a.Replication
	if size := len(a.IndexerPool); size > 0 && replication > size {
		conv.note("Assignment.Replication", "storetheindex limits replication to the size of the pool, "+
			"so the converted value is %d instead of %d", size, replication)
		replication = size
	}
	conv.settings[flagReplication] = replication
	hasPresets := false
	for _, ix := range a.IndexerPool {
		hasPresets = hasPresets || len(ix.PresetPeers) > 0
	}
	if hasPresets && a.PresetReplication != replication {
		conv.note("Assignment.PresetReplication", "%s applies to preset publishers too; "+
			"run signpost pool replication PEERID %d for each of them", flagReplication, a.PresetReplication)
	}
}

func (conv *conversion) forwarding() {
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
		conv.settings[flagForwardAnnounce] = urls
	}
	if a.ResendPubsub && conv.from.Daemon.P2PAddr != none { // ResendPubsub has no effect without libp2p
		conv.settings[flagForwardGossip] = true
	}
	if !a.ResendHTTP {
		conv.note("Assignment.ResendHttp", "this setting is false, but Signpost's assigner always forwards announces to its "+
			"indexers over HTTP")
	}
}

// assignerPolicy tells the operator which signpost pool commands recreate the assigner's policy. The policy cannot be
// converted to a setting, because Signpost keeps it in the file of operator requests (--intents).
func (conv *conversion) assignerPolicy() {
	policy := conv.from.Assignment.Policy
	var commands []string
	exception := "signpost pool deny "
	if !policy.Allow {
		commands = append(commands, "signpost pool deny all")
		exception = "signpost pool allow "
	}
	for _, id := range policy.Except {
		commands = append(commands, exception+id.String())
	}
	if len(commands) > 0 {
		conv.todo("Assignment.Policy", "start the assigner, and before any announces arrive run: %s", strings.Join(commands, "; "))
	}
}
