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
	{"MIRRORS AND RELAY", []string{flagMirror, flagMirrorPrune, flagMirrorFrom, flagListenMirror, flagListenRelay, flagRelayToken}},
	{"GOSSIP AND FORWARDING", []string{flagListenP2P, flagGossipPeer, flagTopic, flagForwardGossip, flagForwardAnnounce}},
	{"MONITORING", []string{flagLogLevel, flagMetrics, flagTraceEndpoint}},
}

// commonServeFlags are the flags in signpost serve --help. signpost help serve lists all of them.
var commonServeFlags = []string{
	flagData, flagFollow, flagFallback, flagFallbackMerge, flagDiskQuota, flagAllowPrivate,
	flagJoin, flagTokenFile, flagListen, flagListenPool, flagMetrics, "config",
}

const flagTemplate = "{{wrap .String 6}}"

// commandIntro returns the part of a command's help template that precedes the flags.
func commandIntro() string {
	intro, _, _ := strings.Cut(cli.CommandHelpTemplate, "{{if .VisibleFlagCategories}}")
	return intro
}

// shortenServeHelp selects the short help of signpost serve, unless the help command is about to show it.
func shortenServeHelp(c *cli.Context) error {
	if c.Args().First() == "serve" {
		c.App.Command("serve").CustomHelpTemplate = commandIntro() +
			sectionTemplate("COMMON OPTIONS", ".VisibleFlags", hasNameIn(commonServeFlags), flagTemplate) +
			"\n\nALL OPTIONS:\n   signpost help serve\n"
	}
	return nil
}

// groupHelp groups the commands of the application, and the flags of the commands that read a settings file.
func groupHelp(app *cli.App) *cli.App {
	app.Before = shortenServeHelp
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
		cmd.CustomHelpTemplate = commandIntro() + groupsTemplate(flagGroups, "OTHER OPTIONS", flags, ".VisibleFlags", flagTemplate) + "\n"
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
	var grouped []string
	for _, g := range groups {
		if slices.ContainsFunc(g.names, func(name string) bool { return slices.Contains(present, name) }) {
			b.WriteString(sectionTemplate(g.heading, list, hasNameIn(g.names), item))
		}
		grouped = append(grouped, g.names...)
	}
	b.WriteString(sectionTemplate(rest, list, "not ("+hasNameIn(grouped)+")", item))
	return b.String()
}

// sectionTemplate returns a template that prints a heading, and the items of a list that meet the condition.
func sectionTemplate(heading, list, condition, item string) string {
	return fmt.Sprintf("\n\n%s:{{range %s}}{{if %s}}\n   %s{{end}}{{end}}", heading, list, condition, item)
}

// hasNameIn returns a condition for sectionTemplate.
func hasNameIn(names []string) string {
	return `eq (index .Names 0) "` + strings.Join(names, `" "`) + `"`
}
