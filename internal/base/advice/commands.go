package advice

import (
	"fmt"
	"slices"
	"strings"
)

// The catalog of suggested commands. A word with capital letters is a parameter.
var (
	Health = define(anyDaemon, "health")
	States = define(anyDaemon, "status --state all")

	StoreRemoveUnfollowed = define(anyDaemon, "store remove-unfollowed")

	PolicyAllow        = define(assigner, "policy allow PROVIDER")
	PoolAbandon        = define(assigner, "pool remove INDEXER --accept-loss")
	PoolAdd            = define(assigner, "pool add find=URL ingest=URL admin=URL")
	PoolAddWithToken   = define(assigner, "pool add find=URL ingest=URL admin=URL token-file=FILE")
	PoolAllow          = define(assigner, "pool allow PUBLISHER")
	PoolConfirm        = define(assigner, "pool confirm REQUEST")
	PoolDeny           = define(assigner, "pool deny PUBLISHER")
	PoolDenyAll        = define(assigner, "pool deny all")
	PoolDrain          = define(assigner, "pool drain INDEXER")
	PoolExplain        = define(assigner, "pool explain PUBLISHER")
	PoolList           = define(assigner, "pool list")
	PoolPin            = define(assigner, "pool assign PUBLISHER INDEXER")
	PoolReindex        = define(assigner, "pool reindex")
	PoolReindexResume  = define(assigner, "pool reindex --resume")
	PoolRemove         = define(assigner, "pool remove INDEXER")
	PoolRemoveProvider = define(assigner, "store remove-provider PROVIDER --whole-pool")
	PoolReplication    = define(assigner, "pool replication PUBLISHER COPIES")
	PoolUndrain        = define(assigner, "pool undrain INDEXER")
	PoolUnfreeze       = define(assigner, "pool unfreeze INDEXER")
	PoolUnpin          = define(assigner, "pool assign PUBLISHER")
	PoolUpgradeExec    = define(assigner, "pool upgrade --resume --exec COMMAND")
	PoolUpgradeResume  = define(assigner, "pool upgrade --resume")
	TaskEnd            = define(assigner, "pool tasks end TASK")
	TaskResume         = define(assigner, "pool tasks resume TASK")
	TaskRetry          = define(assigner, "pool tasks retry TASK")
	TaskSkip           = define(assigner, "pool tasks skip TASK --reason TEXT")

	PolicyPublish       = define(indexer, "policy publish PROVIDER PUBLISHER")
	PolicyShow          = define(indexer, "policy show")
	StoreCheck          = define(indexer, "store check")
	StoreCompact        = define(indexer, "store compact")
	StoreForceWhole     = define(indexer, "store mark-whole --force")
	StoreMarkWhole      = define(indexer, "store mark-whole")
	StoreReindex        = define(indexer, "store reindex")
	StoreRemoveProvider = define(indexer, "store remove-provider PROVIDER")
	StoreRepair         = define(indexer, "store repair")
	StoreStatus         = define(indexer, "store status")
	Unfreeze            = define(indexer, "unfreeze")

	AdResync        = define(owners, "ad resync PUBLISHER")
	AdSkip          = define(owners, "ad skip --publisher PUBLISHER CID")
	PublisherStatus = define(owners, "status --publisher PUBLISHER")

	Join                 = define(noDaemon, "serve --data NEW_DIR --join MEMBER --token-file join-token")
	JoinWithQuota        = define(noDaemon, "serve --data NEW_DIR --join MEMBER --token-file join-token --disk-quota SIZE")
	Quarantine           = define(noDaemon, "check DIR --quarantine")
	QuarantineWithSecret = define(noDaemon, "check DIR --quarantine --index-secret FILE")
	RotateToken          = define(noDaemon, "pool rotate-token --data DIR")
)

// target is the daemon that a command must be told how to reach.
type target int

const (
	noDaemon  target = iota // the command's own arguments are enough
	anyDaemon               // preferably an assigner
	assigner
	indexer
	owners // an indexer that has the publisher; with --data, the command finds it
)

// prefix starts every command.
const prefix = "signpost "

// Command is an entry of the catalog.
type Command struct {
	target target
	syntax string
}

// catalog does not change after the package is initialized.
var catalog []Command

func define(t target, syntax string) Command {
	c := Command{t, syntax}
	catalog = append(catalog, c)
	return c
}

// Catalog returns all commands that Signpost can suggest.
func Catalog() []Command { return slices.Clone(catalog) }

// With returns a message that consists of the command, with the arguments in place of its first parameters. Further parameters remain
// as placeholders for the operator.
func (c Command) With(args ...any) Text {
	made := call{command: c}
	for _, arg := range args {
		made.args = append(made.args, fmt.Sprint(arg))
	}
	return Text{made.String(), encode(made)}
}

func isParameter(word string) bool { return word != strings.ToLower(word) }
