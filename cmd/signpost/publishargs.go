package main

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/cmd/signpost/internal/publisher"
	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/internal/base/text"
)

// Every argument of signpost publish that no flag consumes is a PATH, and is published. Publishing cannot be undone
// completely, so a command line is rejected if an argument was probably meant for the flag before it.

// checkPublishArgs checks the command line of signpost publish, and ignores other commands. It needs the arguments in
// their original order, so it must run before flagsFirst reorders them.
func checkPublishArgs(app *cli.App, args []string) error {
	if len(args) < 2 || args[1] != "publish" {
		return nil
	}
	flags := app.Command("publish").Flags
	lookup := func(arg string) cli.Flag {
		name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		n := slices.IndexFunc(flags, func(f cli.Flag) bool { return slices.Contains(f.Names(), name) })
		if n < 0 || !isFlag(arg) {
			return nil
		}
		return flags[n]
	}
	given, paths := make(map[string]bool), 0
	for rest := args[2:]; len(rest) > 0 && rest[0] != "--"; {
		arg, flag := rest[0], lookup(rest[0])
		rest = rest[1:]
		if flag == nil && isFlag(arg) {
			return nil // the parser reports an unknown flag, or prints the help
		}
		if flag == nil {
			paths++
			continue
		}
		name := flag.Names()[0]
		_, isBool := flag.(*cli.BoolFlag)
		_, value, hasValue := strings.Cut(arg, "=")
		switch {
		case isBool || hasValue:
		case len(rest) == 0 && name == flagRemove && paths == 1: // "PATH --remove" is valid, and removes PATH
		case len(rest) == 0 || rest[0] == "--" || lookup(rest[0]) != nil:
			return misused("--%s needs a value directly after it", name)
		default:
			value, rest = rest[0], rest[1:]
		}
		if given[name] && name == flagCIDs {
			return misused("--%s takes one list; nothing was changed. Run the command once for each list", name)
		}
		given[name] = true
		if len(rest) > 0 && !isFlag(rest[0]) {
			if err := checkArgAfterFlag(name, isBool, value, rest[0]); err != nil {
				return err
			}
		}
	}
	return nil
}

func isFlag(arg string) bool { return len(arg) > 1 && arg[0] == '-' }

// checkArgAfterFlag checks an argument that directly follows a flag and the flag's value. It returns an error if the
// user may have meant the argument as another value for that flag.
func checkArgAfterFlag(flag string, isBool bool, value, arg string) error {
	if flag == flagRemove {
		return misused("%q follows --remove, which takes one value; nothing was changed. To withdraw several paths, repeat --remove, "+
			"put commas between them, or name their directory. To publish %[1]q, put it before --remove", arg)
	}
	if flag == flagCIDs {
		return misused("%q follows --cids, which takes one list; nothing was changed. Run the command once for each list. "+
			"To publish %[1]q as a file, put it before --cids", arg)
	}
	if _, err := os.Lstat(arg); err == nil {
		return nil
	}
	truth, notBool := strconv.ParseBool(arg)
	_, notDuration := time.ParseDuration(arg)
	switch {
	case isBool && notBool == nil:
		return misused("%q is not a file, and --%s takes no separate value: write --%[2]s=%t", arg, flag, truth)
	case flag == flagWait && notDuration == nil:
		return misused("%q is not a file, and --%s takes no value: write --%[2]s --%s %[1]s", arg, flag, flagWaitLimit)
	case isListItem(flag, arg):
		return misused("%q is not a file; to give it to --%s, write --%[2]s %s", arg, flag, shellList(strings.TrimSuffix(value, ","), arg))
	}
	return nil
}

// shellList returns a shell word for a comma-separated list.
func shellList(first, second string) string {
	var words []string
	for item := range strings.SplitSeq(first+","+second, ",") {
		words = append(words, text.Shell(item))
	}
	return strings.Join(words, ",")
}

// isListItem reports whether flag takes a comma-separated list in which arg could be an item.
func isListItem(flag, arg string) bool {
	switch flag {
	case flagMetadata, flagUpdateMetadata:
		_, err := metadata.ParseNames(arg)
		return err == nil
	case flagAnnounce, flagFind, flagPublisherAddr, flagProviderAddr, flagGossipPeer:
		// Accept only an address with a leading slash or a colon. A bare host name could just as well be a mistyped
		// file name.
		_, err := publisher.ParseAddr(arg)
		return err == nil && (strings.HasPrefix(arg, "/") || strings.Contains(arg, ":"))
	}
	return false
}
