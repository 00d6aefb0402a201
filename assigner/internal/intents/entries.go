package intents

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
)

// This file converts between Requests and the entries that assigners replicate. Each line of the intents file is one
// entry. Its key names the subject, such as "drain 12D3KooW...", and its value is the line.
//
// Each entry has a version number, called its stamp. If two entries conflict, the higher stamp wins. The range of a
// stamp depends on where the entry came from, so that the more reliable source always wins:
//
//	below stampOfFile   inferred from a pool map; the stamp is the map's version
//	from stampOfFile    found in an intents file, at an unknown time
//	from stampOfClock   a command; the stamp is the time in microseconds, or one more than the stamp that it replaces
const (
	stampOfFile  = 1e14
	stampOfClock = 2e14
)

// kinds lists the keywords of the intents file, in the order in which their entries are applied. "add" is applied after
// "remove". A member therefore stays in the pool if one assigner added it while the other assigner removed it.
var kinds = []string{"remove", "add", "drain", "replication", "pin", "name", "policy", "except", "rebalance", "exempt", "proposal"}

// allowedSuffix marks an "except" entry that allows a publisher. An exception allows its publisher under "policy deny",
// but denies the publisher under the default policy. The suffix records which policy was in effect when the exception
// was made. The exception is ignored under the other policy, so a concurrent policy change cannot invert its meaning.
const allowedSuffix = " (allowed)"

// values returns the operator settings as the key-value pairs that assigners replicate.
func (in Requests) values() map[string]string {
	values := make(map[string]string)
	for line := range strings.Lines(string(in.text())) {
		line = strings.TrimSpace(line)
		words := strings.SplitN(line, " ", 3)
		switch words[0] {
		case "#", "add":
		case "policy", "rebalance":
			values[words[0]] = line
		case "except":
			values[line] = line
			if in.Policy.Deny {
				values[line] += allowedSuffix
			}
		default:
			values[words[0]+" "+words[1]] = line
		}
	}
	for _, l := range in.Added {
		values[addKey(l)] = "add " + l.String()
	}
	return values
}

func addKey(l admin.PoolLine) string { return "add " + cmp.Or(l.Admin, l.Name()) }

// requestsOf decodes the replicated entries into operator settings. It skips entries that this version cannot apply;
// they stay in the Set.
//
// An entry that adds a member may name a token file, and the assigner sends that token to the member's address. Any
// indexer can forge entries, and could use one to obtain a token. The token file is therefore kept only in two cases:
//
//   - The trusted list contains the same member line.
//   - The entry has a valid MAC, which only someone who knows the token can compute (see Store.proof).
func (s *Store) requestsOf(entries poolstate.Set, trusted []admin.PoolLine) Requests {
	byKind := make(map[string][]string)
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		if entries[key].Value != "" {
			kind, _, _ := strings.Cut(key, " ")
			byKind[kind] = append(byKind[kind], key)
		}
	}
	var in Requests
	for _, kind := range kinds {
		keys := byKind[kind]
		if kind == "add" || kind == "proposal" {
			slices.SortStableFunc(keys, func(a, b string) int { return cmp.Compare(entries[a].Stamp, entries[b].Stamp) })
		}
		for _, key := range keys {
			e := entries[key]
			rest, ok := strings.CutPrefix(e.Value, kind+" ")
			if !ok || len(e.Value) > MaxLine {
				continue
			}
			switch kind {
			case "add":
				if l, ok := s.parseAddedMember(rest, e.Proof, trusted); ok && addKey(l) == key {
					_ = in.Add(l)
				}
			case "except":
				if id, allowed := strings.CutSuffix(rest, allowedSuffix); allowed == in.Policy.Deny {
					_ = in.read(kind, id)
				}
			default:
				// Ignore an entry whose key does not match its value. Commands derive the key from the value, so no
				// command could delete such an entry.
				if e.Value == key || strings.HasPrefix(e.Value, key+" ") {
					_ = in.read(kind, rest)
				}
			}
		}
	}
	return in
}

// parseAddedMember parses text, which describes an added member in the pool file's format. The result keeps its token
// file only if the member is in the trusted list, or if proof is a valid MAC of the member's line.
func (s *Store) parseAddedMember(text, proof string, trusted []admin.PoolLine) (admin.PoolLine, bool) {
	l, err := admin.ParsePoolLine(text)
	if err != nil || s.cfg.CheckMember != nil && s.cfg.CheckMember(l) != nil {
		return l, false
	}
	if l.TokenFile == "" || slices.ContainsFunc(trusted, func(t admin.PoolLine) bool { return t.String() == l.String() }) {
		return l, true
	}
	if proof == "" || !hmac.Equal([]byte(proof), []byte(s.proof(l))) {
		l.TokenFile = ""
	}
	return l, true
}

// proof returns an HMAC of the member's line in the pool file format, with the member's token as the key. It returns ""
// if there is no readable token.
func (s *Store) proof(l admin.PoolLine) string {
	if l.TokenFile == "" || s.cfg.ReadToken == nil {
		return ""
	}
	token, err := s.cfg.ReadToken(l.TokenFile)
	if err != nil {
		return ""
	}
	mac := hmac.New(sha256.New, []byte(token))
	mac.Write([]byte("signpost add " + l.String()))
	return hex.EncodeToString(mac.Sum(nil))
}

// diff compares two versions of the values, and returns an entry for each key whose value differs. The stamp (version
// number) of each entry is at least minStamp, and is greater than the stamp of the same key in base.
func diff(base poolstate.Set, before, after map[string]string, minStamp uint64) poolstate.Set {
	changes := make(poolstate.Set)
	for _, values := range []map[string]string{before, after} {
		for key := range values {
			if before[key] != after[key] {
				changes[key] = poolstate.Entry{Stamp: max(minStamp, base[key].Stamp+1), Value: after[key]}
			}
		}
	}
	return changes
}

// changesOf compares two versions of the operator settings, and returns a replicated entry for each difference. If the
// token of an added member has been rotated, it also returns that member's entry with a new MAC.
func (s *Store) changesOf(base poolstate.Set, before, after Requests, minStamp uint64) poolstate.Set {
	old, values := before.values(), after.values()
	if before.Policy.Deny != after.Policy.Deny {
		maps.Copy(old, base.Values("except ")) // also replace the exceptions that were ignored under the old policy
	}
	changes := diff(base, old, values, minStamp)
	for _, l := range after.Added {
		key, proof := addKey(l), s.proof(l)
		if e, changed := changes[key]; changed {
			e.Proof = proof
			changes[key] = e
		} else if proof != "" && proof != base[key].Proof {
			changes[key] = poolstate.Entry{Stamp: base[key].Stamp + 1, Value: values[key], Proof: proof}
		}
	}
	return changes
}

// clockStamp returns the lowest version number (stamp) for a change that an operator makes now.
func clockStamp() uint64 { return uint64(max(time.Now().UnixMicro(), stampOfClock)) }
