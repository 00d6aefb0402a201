// Package statelist implements the API that lists publishers by state, which indexers and assigners serve to operators. It
// also adds what only an assigner knows about a publisher to the publisher's sync status.
package statelist

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// Path is the path of the list at an admin listener.
const Path = "/signpost/v1/states"

// All is the filter that matches every state.
const All = "all"

// Entry is the status of a publisher, or of a provider whose record names no publisher.
type Entry struct {
	ID       peer.ID
	Standing judge.Judgement
}

// Filters returns the valid filters, separated by commas.
func Filters() string {
	names := []string{All}
	for _, s := range judge.States() {
		names = append(names, string(s))
	}
	return strings.Join(names, ", ")
}

// CheckFilter returns an error unless filter is All or a state.
func CheckFilter(filter string) error {
	if filter != All && judge.State(filter).Need() < 0 {
		return fmt.Errorf("unknown state: want one of %s", Filters())
	}
	return nil
}

// matches reports whether a filter selects a publisher. The filter "unreachable" also selects unresponsive publishers
// that are in another state because of their content.
func matches(filter string, j judge.Judgement) bool {
	return filter == All || judge.State(filter) == j.State || judge.State(filter) == judge.Unreachable && j.Unreachable
}

// Source returns the known peers, possibly with duplicates, and a function that judges any peer. The function is used for
// only one request.
type Source func() (known []peer.ID, status func(peer.ID) (judge.Judgement, error), err error)

// ServeHTTP responds with the entries that the parameters state and publisher select, the most urgent first.
func (source Source) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !api.Method(w, r, http.MethodGet) {
		return
	}
	filter := cmp.Or(r.URL.Query().Get("state"), All)
	err := CheckFilter(filter)
	var only peer.ID
	if text := r.URL.Query().Get("publisher"); text != "" && err == nil {
		only, err = userinput.PeerID(text)
	}
	if err != nil {
		api.Error(w, http.StatusBadRequest, err.Error())
		return
	}
	entries, err := source.list(filter, only)
	if err != nil {
		api.Error(w, http.StatusInternalServerError, err.Error())
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	api.JSON(w, http.StatusOK, entries)
}

func (source Source) list(filter string, only peer.ID) ([]Entry, error) {
	known, status, err := source()
	if err != nil {
		return nil, err
	}
	known = slices.DeleteFunc(known, func(id peer.ID) bool { return only != "" && id != only })
	slices.Sort(known)
	entries := []Entry{}
	for _, id := range slices.Compact(known) {
		j, err := status(id)
		if err != nil {
			return nil, err
		}
		if matches(filter, j) {
			entries = append(entries, Entry{id, j})
		}
	}
	slices.SortStableFunc(entries, func(a, b Entry) int { return cmp.Compare(b.Standing.State.Need(), a.Standing.State.Need()) })
	return entries, nil
}
