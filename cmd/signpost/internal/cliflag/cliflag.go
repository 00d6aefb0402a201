// Package cliflag holds the flag names and values that package main shares with the packages that implement its commands.
// Those packages use them in messages and in converted settings. Package main defines the flags.
package cliflag

import "time"

// None is the value that disables a listener, or empties a list of URLs.
const None = "none"

// DefaultAssignerPoll is the default of the assigner's --poll-interval.
const DefaultAssignerPoll = 2 * time.Second

// Names of flags.
const (
	AdminToken      = "admin-token-file"
	AllowEmpty      = "allow-empty"
	AllowPrivate    = "allow-private"
	AnyPublisher    = "any-publisher"
	AssignedOnly    = "assigned-only"
	CIDs            = "cids"
	Data            = "data"
	DeactivateAfter = "deactivate-after"
	FetchTimeout    = "fetch-timeout"
	Find            = "find"
	ForwardAnnounce = "forward-announce"
	ForwardGossip   = "forward-gossip"
	FreezeAt        = "freeze-at"
	GossipPeer      = "gossip-peer"
	IndexSecret     = "index-secret"
	InsecureAdmin   = "insecure-admin"
	Intents         = "intents"
	Listen          = "listen"
	ListenAdmin     = "listen-admin"
	ListenFind      = "listen-find"
	ListenIngest    = "listen-ingest"
	ListenP2P       = "listen-p2p"
	LogLevel        = "log-level"
	Manifest        = "manifest"
	Mirror          = "mirror"
	MirrorFrom      = "mirror-from"
	Part            = "part"
	PollInterval    = "poll-interval"
	PollRetry       = "poll-retry"
	Pool            = "pool"
	ProviderAddr    = "provider-addr"
	PublisherAddr   = "publisher-addr"
	Remove          = "remove"
	RemoveAfter     = "remove-after"
	Replication     = "replication"
	TLSRoots        = "tls-ca"
	Topic           = "topic"
	UpdateMetadata  = "update-metadata"
	Wait            = "wait"
	WaitLimit       = "wait-limit"
)
