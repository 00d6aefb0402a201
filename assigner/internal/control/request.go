package control

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// request is an operator's HTTP request, together with the event that will record it.
type request struct {
	*http.Request
	ctl            *Controller
	event          events.Event
	changesIntents bool // the command changes operator settings or tasks, which must then be replicated
	// approval is set only while an approved proposal is being executed. It names both operators.
	approval *intents.Wish
	// err is the first error from parsing the request's parameters. Handlers must check it before they act.
	err error
	// suggested lists the commands that the result may contain.
	suggested advice.Commands
}

// suggest is like advice.Textf, but returns only the words, which are meant for the result of the request. It records the commands.
func (r *request) suggest(format string, args ...any) string {
	words, commands := advice.Textf(format, args...).Unpack()
	r.suggested = r.suggested.And(commands)
	return words
}

// invalid records an invalid parameter in r.err.
func (r *request) invalid(format string, args ...any) {
	r.err = cmp.Or(r.err, fmt.Errorf("%w: %w", admin.ErrBadRequest, fmt.Errorf(format, args...)))
}

func (r *request) value(key string) string { return r.URL.Query().Get(key) }

// origin returns who made the request, when and why. An authenticated caller's name takes precedence over the "by"
// parameter.
func (r *request) origin() intents.Wish {
	if r.approval != nil {
		return *r.approval
	}
	return intents.Plain(intents.Wish{Since: time.Now(), By: cmp.Or(admin.NameOf(r.Request), r.value("by")), Reason: r.value("reason")})
}

// peer parses text as a peer ID. If that fails, it sets r.err to an error that starts with errPrefix.
func (r *request) peer(errPrefix, text string) peer.ID {
	id, err := intents.DecodePeer(text)
	if err != nil {
		r.invalid("%s%w", errPrefix, err)
	}
	return id
}

// publisher parses the "publisher" parameter and records it in the event.
func (r *request) publisher() peer.ID {
	r.event.Publisher = r.peer("publisher: ", r.value("publisher"))
	return r.event.Publisher
}

// indexer returns the member named by the "indexer" parameter and records it in the event.
func (r *request) indexer() pool.Seen {
	m := r.member(r.value("indexer"))
	r.event.Indexer = m.ID()
	return m
}

// boolParam parses a boolean parameter. An optional parameter defaults to false.
func (r *request) boolParam(key string, optional bool) bool {
	text := r.value(key)
	yes, err := strconv.ParseBool(text)
	if err != nil && (text != "" || !optional) {
		r.invalid("%s=%q: want true or false", key, text)
	}
	return yes
}

// anyMember returns the member with the given peer ID or admin URL. If there is none, it sets r.err.
func (r *request) anyMember(indexer string) pool.Seen {
	if indexer == "" {
		r.invalid("missing indexer: specify its peer ID or admin URL")
	}
	id, _ := intents.DecodePeer(indexer) // the ID stays empty if the argument is a URL
	m, ok := r.ctl.Pool.Registry.Find(adminURL(indexer), id)
	if !ok {
		r.err = cmp.Or(r.err, advice.Errorf("%w: no indexer %.200q in the pool: use a peer ID or admin URL from %s",
			admin.ErrNotFound, indexer, advice.PoolList.With()))
	}
	return m
}

// adminURL normalizes a URL that an operator has typed.
func adminURL(text string) string { return strings.TrimRight(userinput.URL(text), "/") }

// member is like anyMember, but also requires that the member's peer ID is known.
func (r *request) member(indexer string) pool.Seen {
	// The indexer at a URL may have a new identity since the last poll. A command for the old identity would have no effect.
	r.ctl.Pool.Poller.PollNow(r.Context(), adminURL(indexer))
	m := r.anyMember(indexer)
	if m.ID() == "" {
		r.err = cmp.Or(r.err, fmt.Errorf("%w: the indexer at %s has never responded, so its peer ID is unknown: "+
			"try again when it is up", admin.ErrUnavailable, m.Admin))
	}
	return m
}

// indexers parses the "indexer" parameter as a comma-separated list of members.
func (r *request) indexers() (ids []peer.ID) {
	if r.value("indexer") == "" {
		return nil
	}
	for text := range strings.SplitSeq(r.value("indexer"), ",") {
		if len(ids) == intents.MaxPinned {
			r.invalid("want at most %d indexers", intents.MaxPinned)
			return nil
		}
		ids = append(ids, r.member(text).ID())
	}
	return ids
}
