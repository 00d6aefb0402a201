package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// This file groups the commands and flags in --help. The categories of package cli are not used, because it sorts them and their
// flags alphabetically, whereas the ones that a new user needs should come first.

// helpGroup is a heading, and the names of the commands or flags below it.
type helpGroup struct {
	heading string
	names   []string
}

var commandGroups = []helpGroup{
	{"RUN AN INDEX", []string{"serve", "dev", "indexer", "assigner", "frontend"}},
	{"PUBLISH AND FIND CONTENT", []string{"publish", "find", "announce"}},
	{"INSPECT AN INDEX", []string{"status", "health", "compare"}},
	{"OPERATE AN INDEX", []string{"pool", "policy", "ad", "store", "freeze", "unfreeze"}},
	{"BACK UP, CHECK AND MIGRATE", []string{"snapshot", "restore", "check", "import"}},
}

var flagGroups = []helpGroup{
	{"MAIN OPTIONS", []string{
		flagData, flagFollow, flagFollowOnly, flagFallback, flagFallbackMerge,
		flagJoin, flagTokenFile, flagDiskQuota, flagAssignedOnly, flagAllowPrivate,
		flagPool, flagAssigner, flagReplication,
		flagIndexers, flagDemo, flagExit, flagAnnounce, flagFind, flagWait, flagWaitLimit, flagRemove, flagList,
	}},
	{"ADDRESSES", []string{
		flagListen, flagListenPool, flagAdvertise, flagListenFind, flagListenIngest, flagListenAnnounce, flagListenAdmin,
		flagAdvertiseURL, flagResolver, flagPublisherAddr, flagProviderAddr,
	}},
	{"CONTENT", []string{flagCIDs, flagAllowEmpty, flagMetadata, flagUpdateMetadata, flagHidden, flagCIDProfile, flagCodec}},
	{"POOL", []string{
		flagZone, flagIndexSecret, flagAwayFor, flagStandbyFor, flagGrace, flagMoves, flagIdentity, flagIntents, flagEvents, flagJournal,
	}},
	{"DISK AND MEMORY", []string{flagFreezeAt, flagDiskReserve, flagStoreMemory, flagIngestMemory, flagScrubInterval}},
	{"LOOKUPS", []string{
		flagCacheFor, flagHitMaxAge, flagMissMaxAge, flagDenylist, flagClientRate, flagTrustedProxies, flagDrainFor,
		flagNoFilter, flagFilterMemory, flagFilterDir, flagFrontends, flagFallbackRate,
	}},
	{"POLLING AND PUBLISHERS", []string{
		flagAnyPublisher, flagPublisherRate, flagPublisherAds, flagPublisherByte, flagFetchTimeout, flagFollowInterval,
		flagPollInterval, flagPollRetry, flagDeactivateAfter, flagRemoveAfter,
	}},
	{"SECURITY", []string{
		flagTLSCert, flagTLSKey, flagTLSRoots, flagAdminToken, flagClientCA, flagAuditLog, flagInsecureAdmin, flagSecondApproval,
	}},
	{"MIRRORS AND RELAY", []string{flagMirror, flagMirrorFrom, flagListenMirror, flagListenRelay, flagRelayToken}},
	{"GOSSIP AND FORWARDING", []string{flagListenP2P, flagGossipPeer, flagTopic, flagForwardGossip, flagForwardAnnounce}},
	{"MONITORING", []string{flagLogLevel, flagMetrics, flagTraceEndpoint}},
}

// groupHelp groups the commands of the application, and the flags of the commands that read a settings file.
func groupHelp(app *cli.App) *cli.App {
	var commands []string
	for _, cmd := range app.Commands {
		commands = append(commands, cmd.Name)
		if _, configurable := roles().Named(cmd.Name); !configurable {
			continue
		}
		var flags []string
		for _, f := range cmd.Flags {
			flags = append(flags, f.Names()[0])
		}
		before, _, _ := strings.Cut(cli.CommandHelpTemplate, "{{if .VisibleFlagCategories}}")
		cmd.CustomHelpTemplate = before +
			groupsTemplate(flagGroups, "OTHER OPTIONS", flags, ".VisibleFlags", "{{wrap .String 6}}") + "\n"
	}
	before, _, _ := strings.Cut(cli.AppHelpTemplate, "{{if .VisibleCommands}}")
	const command = `{{printf "%-12s" (join .Names ", ")}}{{wrap .Usage 15}}`
	app.CustomAppHelpTemplate = before + groupsTemplate(commandGroups, "OTHER COMMANDS", commands, ".VisibleCommands", command) +
		"\n\nGLOBAL OPTIONS:{{template \"visibleFlagTemplate\" .}}\n"
	return app
}

// groupsTemplate returns a template that prints the items of a list in groups, each with the template item. It omits the groups
// that have none of the present names. A last group, with the heading rest, has all other items.
func groupsTemplate(groups []helpGroup, rest string, present []string, list, item string) string {
	var b strings.Builder
	section := func(heading, condition string) {
		fmt.Fprintf(&b, "\n\n%s:{{range %s}}{{if %s}}\n   %s{{end}}{{end}}", heading, list, condition, item)
	}
	isOneOf := func(names []string) string { return `eq (index .Names 0) "` + strings.Join(names, `" "`) + `"` }
	var grouped []string
	for _, g := range groups {
		if slices.ContainsFunc(g.names, func(name string) bool { return slices.Contains(present, name) }) {
			section(g.heading, isOneOf(g.names))
		}
		grouped = append(grouped, g.names...)
	}
	section(rest, "not ("+isOneOf(grouped)+")")
	return b.String()
}
