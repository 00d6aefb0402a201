package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
)

// shortID matches an abbreviated peer ID as shown in tables, such as 12D3…aB3xY9.
var shortID = regexp.MustCompile(`^([0-9A-Za-z]+)(?:…|\.\.\.)([0-9A-Za-z]+)$`)

// expandID expands an abbreviated peer ID to the matching ID from knownPeers. Any other argument is returned unchanged,
// without a call of knownPeers.
func expandID(arg string, knownPeers func() ([]peer.ID, error)) (string, error) {
	ends := shortID.FindStringSubmatch(arg)
	if ends == nil {
		return arg, nil
	}
	peers, err := knownPeers()
	if err != nil {
		return "", err
	}
	var found []string
	for _, id := range peers {
		if s := id.String(); strings.HasPrefix(s, ends[1]) && strings.HasSuffix(s, ends[2]) && !slices.Contains(found, s) {
			found = append(found, s)
		}
	}
	switch len(found) {
	case 0:
		err := misused("%q: no known peer has this short ID; give the full ID, which tables show with --%s", arg, flagWide)
		return "", explainedError{err}
	case 1:
		return found[0], nil
	}
	choices := strings.Join(found, " or ")
	return "", explainedError{misused("%q: %d peers have this short ID; give the full ID: %s", arg, len(found), choices)}
}

// abbreviation matches a peer ID or a CID as text.Short prints it.
var abbreviation = regexp.MustCompile(`\b(?:12D3|16Ui|Qm\w\w|baf[yk]|bagu)(?:…|\.\.\.)[0-9A-Za-z]{6}\b`)

// explainAbbreviation tells the user how to get the full form of an abbreviated argument, if that may be the cause of err.
func explainAbbreviation(err error, args []string) error {
	short := abbreviation.FindString(strings.Join(args, " "))
	if err == nil || short == "" || isExplained(err) {
		return err
	}
	if !isMisuse(err) && !strings.Contains(err.Error(), short) {
		return err
	}
	return fmt.Errorf("%w; %s is abbreviated: give the full form, which tables show with --%s or --%s", err, short, flagWide, flagJSON)
}

// expandIDs applies expandID to each argument. It calls knownPeers at most once.
func expandIDs(args []string, knownPeers func() ([]peer.ID, error)) (expanded []string, err error) {
	knownPeers = sync.OnceValues(knownPeers)
	for _, arg := range args {
		id, err := expandID(arg, knownPeers)
		if err != nil {
			return nil, err
		}
		expanded = append(expanded, id)
	}
	return expanded, nil
}

// peerOf parses a full or abbreviated peer ID.
func peerOf(given string, known func() ([]peer.ID, error)) (peer.ID, error) {
	given, err := expandID(given, known)
	if err != nil {
		return "", err
	}
	id, err := peer.Decode(given)
	if err != nil {
		return "", misused("%q: give a peer ID, such as 12D3KooW...", given)
	}
	return id, nil
}

// poolPeers returns a function that lists a pool's indexers and publishers, and the peers that are named in operators'
// requests (intents).
func poolPeers(ctx context.Context, client *assigner.Client) func() ([]peer.ID, error) {
	return func() ([]peer.ID, error) {
		pool, err := client.Pool(ctx)
		if err != nil {
			return nil, err
		}
		placed, err := client.Assignments(ctx)
		if err != nil {
			return nil, err
		}
		wishes, err := client.Intents(ctx)
		return peersIn(err, pool, placed, wishes)
	}
}

// poolPeer resolves a full or abbreviated peer ID, a display name, or an indexer's admin URL to a peer ID.
func poolPeer(c *cli.Context, client *assigner.Client, given string) (peer.ID, error) {
	given, err := expandID(given, poolPeers(c.Context, client))
	if err != nil {
		return "", err
	}
	if id, err := peer.Decode(given); err == nil {
		return id, nil
	}
	var names map[string]string
	if given != "" {
		if names, err = poolNames(c.Context, client); err != nil {
			return "", err
		}
	}
	var found []string
	for id, name := range names {
		if id != "" && (name == given || name == text.Host(given)) {
			found = append(found, id)
		}
	}
	switch len(found) {
	case 0:
		return "", misused("%w", advice.Errorf("%q: give a peer ID, such as 12D3KooW..., or a name that %s shows",
			given, advice.PoolList.With()))
	case 1:
		return peer.Decode(found[0])
	}
	return "", explainedError{misused("%q: %d peers have this name; give the ID: %s", given, len(found), strings.Join(found, " or "))}
}

// nodePeers returns a function that lists an indexer's publishers and the peers in its policy.
func nodePeers(ctx context.Context, client *admin.Client) func() ([]peer.ID, error) {
	return func() ([]peer.ID, error) {
		publishers, err := client.Publishers(ctx)
		if err != nil {
			return nil, err
		}
		policy, err := client.Policy(ctx)
		return peersIn(err, publishers, policy)
	}
}

// peersIn returns all peer IDs that appear in the JSON encoding of the given responses. It also returns the given
// error, for the caller's convenience.
func peersIn(err error, answers ...any) (ids []peer.ID, _ error) {
	b, jsonErr := json.Marshal(answers)
	text.ReplaceIDs(string(b), func(found string) string {
		if id, err := peer.Decode(found); err == nil {
			ids = append(ids, id)
		}
		return ""
	})
	return ids, errors.Join(err, jsonErr)
}
