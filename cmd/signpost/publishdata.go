package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/internal/base/text"
)

// indexFiles matches the files that show that a directory belongs to signpost serve, indexer, assigner or dev.
var indexFiles = []string{
	"store", "index-secret", "join-token", "members.json", "must-join", "assigner", "indexer-[0-9]*",
	"journal", "intents", "intents.txt", "*.versions", "*.states",
}

// checkPublisherDir refuses the data directory of an index, whose identity.key would sign the advertisements. That happens easily if
// SIGNPOST_DATA is set for the index. If the directory already has a chain, it only warns, because no other key can continue that chain.
func checkPublisherDir(c *cli.Context) error {
	dir := c.String(flagData)
	entries, _ := os.ReadDir(dir) // opening the publisher reports the error
	n := slices.IndexFunc(entries, func(entry os.DirEntry) bool {
		return slices.ContainsFunc(indexFiles, func(pattern string) bool {
			matches, _ := filepath.Match(pattern, entry.Name())
			return matches
		})
	})
	if n < 0 {
		return nil
	}
	if chain, _ := os.ReadDir(filepath.Join(dir, "chain")); len(chain) > 0 {
		fmt.Fprintf(c.App.ErrWriter, "warning: --%s %s also has the files of an index; the publisher should have its own directory\n",
			flagData, text.Name(dir))
		return nil
	}
	return misused("--%s %s: this directory belongs to an index, because it contains %s; give the publisher its own directory, "+
		"and name the index with --%s and --%s", flagData, text.Name(dir), text.Name(entries[n].Name()), flagAnnounce, flagFind)
}
