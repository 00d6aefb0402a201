package assigner

import (
	"context"
	"net/http"
	neturl "net/url"
	"strconv"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/monitor"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

// maxResponseBytes limits the size of an assigner's response. Each assignment takes about 200 bytes.
const maxResponseBytes = 64 << 20

// Client calls an assigner's operator API. It is safe for concurrent use. Its errors match the sentinel errors of
// package admin, and an HTTP error response is also an *api.StatusError. Methods identify an indexer by its peer ID or
// admin URL.
type Client struct{ server *fetch.Server }

// NewClient returns a client for the admin listener at baseURL, for example "http://127.0.0.1:3004". If hc is nil, the
// client uses its own connection pool. If token is not empty, it is sent with each request.
func NewClient(baseURL string, hc *http.Client, token string) (*Client, error) {
	s, err := fetch.At(baseURL, hc, token)
	if err != nil {
		return nil, err
	}
	s.Refused, s.Silent = admin.ReadError, admin.ErrUnavailable
	return &Client{s}, nil
}

// String returns the base URL without its password.
func (c *Client) String() string { return c.server.String() }

// Pool returns the members of the pool.
func (c *Client) Pool(ctx context.Context) (monitor.PoolPage, error) {
	return get[monitor.PoolPage](ctx, c, PoolPath, nil)
}

// Assignments returns which indexers have which publishers.
func (c *Client) Assignments(ctx context.Context) ([]monitor.Placement, error) {
	return get[[]monitor.Placement](ctx, c, AssignmentsPath, nil)
}

// Intents returns the settings that operators have requested for the pool, such as drains and pins.
func (c *Client) Intents(ctx context.Context) (control.IntentsPage, error) {
	return get[control.IntentsPage](ctx, c, IntentsPath, nil)
}

// Events returns past events.
func (c *Client) Events(ctx context.Context, q events.Query) (control.EventPage, error) {
	values := neturl.Values{}
	setValue(values, "publisher", q.Publisher.String())
	setValue(values, "indexer", q.Indexer.String())
	if q.Since > 0 {
		values.Set("since", strconv.FormatUint(q.Since, 10))
	}
	if q.Limit > 0 {
		values.Set("limit", strconv.Itoa(q.Limit))
	}
	return get[control.EventPage](ctx, c, EventsPath, withFlag(values, "states", q.States))
}

// Plan returns what the assigner would do now.
func (c *Client) Plan(ctx context.Context) (control.PlanPage, error) {
	return get[control.PlanPage](ctx, c, control.PlanPath, nil)
}

// Advice returns an indexer that could be removed from the pool, and the cost of draining it.
func (c *Client) Advice(ctx context.Context) (plan.Advice, error) {
	return get[plan.Advice](ctx, c, control.AdvicePath, nil)
}

// SetExempt sets whether an indexer is exempt from the suggestions for removal that Advice returns.
func (c *Client) SetExempt(ctx context.Context, indexer string, exempt bool, w intents.Wish) (control.Done, error) {
	method := map[bool]string{true: http.MethodPut, false: http.MethodDelete}[exempt]
	return c.do(ctx, method, control.AdvicePath, w, neturl.Values{"indexer": {indexer}}, nil)
}

// Explain describes which indexers have a publisher, and why. It returns admin.ErrNotFound for an unknown publisher.
func (c *Client) Explain(ctx context.Context, publisher peer.ID) (control.Explanation, error) {
	return get[control.Explanation](ctx, c, control.ExplainPath, neturl.Values{"publisher": {publisher.String()}})
}

// Clean reports the surplus replicas that the pool is dropping. The pool drops them automatically, so dryRun changes nothing.
func (c *Client) Clean(ctx context.Context, dryRun bool, w intents.Wish) (control.Done, error) {
	return c.do(ctx, http.MethodPut, control.CleanPath, w, withFlag(neturl.Values{}, "dry-run", dryRun), nil)
}

// Add adds a member or a DNS name to the pool, given as a line in the pool file's format.
func (c *Client) Add(ctx context.Context, l admin.PoolLine, w intents.Wish) (control.Done, error) {
	return c.do(ctx, http.MethodPost, control.MembersPath, w, neturl.Values{}, fetch.Text(l.String()))
}

// Remove removes an indexer from the pool. Given a DNS name that an operator has added, it removes all members at that
// name. It returns admin.ErrRefused if the removal is unsafe. With dryRun, it only checks whether the removal would
// succeed.
func (c *Client) Remove(ctx context.Context, indexer string, dryRun bool, w intents.Wish) (control.Done, error) {
	return c.do(ctx, http.MethodDelete, control.MembersPath, w, withFlag(neturl.Values{"indexer": {indexer}}, "dry-run", dryRun), nil)
}

// RemoveAcceptingLoss is like Remove, but also removes a lost indexer, which gives up the content that only that indexer had. Remove
// returns admin.ErrRefused for such an indexer, so it is safe to retry.
func (c *Client) RemoveAcceptingLoss(ctx context.Context, indexer string, dryRun bool, w intents.Wish) (control.Done, error) {
	values := neturl.Values{"indexer": {indexer}, "accept-loss": {"true"}}
	return c.do(ctx, http.MethodDelete, control.MembersPath, w, withFlag(values, "dry-run", dryRun), nil)
}

// Discard makes an indexer drop its replica of a publisher, which the pool then copies again. It returns admin.ErrRefused unless other
// indexers have all of that replica. With dryRun, it only checks whether it would succeed.
func (c *Client) Discard(ctx context.Context, publisher peer.ID, indexer string, dryRun bool, w intents.Wish) (control.Done, error) {
	values := neturl.Values{"publisher": {publisher.String()}, "indexer": {indexer}}
	return c.do(ctx, http.MethodPut, control.DiscardPath, w, withFlag(values, "dry-run", dryRun), nil)
}

// Tasks returns the running tasks, and past upgrades and re-indexes.
func (c *Client) Tasks(ctx context.Context) (control.TasksPage, error) {
	return get[control.TasksPage](ctx, c, control.TasksPath, nil)
}

// Upgrade starts a rolling upgrade of the given indexers, or of all if the list is empty. It returns admin.ErrRefused
// if another upgrade or re-index is unfinished.
func (c *Client) Upgrade(ctx context.Context, s control.UpgradeSettings, indexers []string, w intents.Wish) (control.Done, error) {
	return c.do(ctx, http.MethodPost, control.TasksPath, w, neturl.Values{
		"max-down": {s.MaxDown}, "min-copies": {strconv.Itoa(s.MinCopies)}, "down-for": {s.DownFor.String()},
		"back-within": {s.BackWithin.String()}, "exec": {strconv.FormatBool(s.Exec)}, "indexer": {strings.Join(indexers, ",")},
	}, nil)
}

// Reindex starts a re-index of the given indexers. If the list is empty, it covers the indexers that report lost index
// entries. It returns admin.ErrRefused if another upgrade or re-index is unfinished.
func (c *Client) Reindex(ctx context.Context, s control.ReindexSettings, indexers []string, w intents.Wish) (control.Done, error) {
	return c.do(ctx, http.MethodPost, control.TasksPath, w, neturl.Values{
		"kind": {string(control.TaskReindex)}, "back-within": {s.BackWithin.String()}, "mark-whole": {strconv.FormatBool(s.MarkWhole)},
		"indexer": {strings.Join(indexers, ",")},
	}, nil)
}

// ChangeTask changes a task. The changes "pause", "resume" and "end" apply to the whole task. The changes "retry" and
// "skip" apply to the step of the given indexer, or to the current step if indexer is empty.
func (c *Client) ChangeTask(ctx context.Context, id, change, indexer string, w intents.Wish) (control.Done, error) {
	return c.do(ctx, http.MethodPut, control.TasksPath, w, neturl.Values{"id": {id}, "do": {change}, "indexer": {indexer}}, nil)
}

// Command reports the status of the command that restarts an indexer during an upgrade. Pass CommandBegun as the result
// before the command runs. If the command fails, pass CommandFailed, with the reason as the text. Command returns
// admin.ErrRefused if the indexer must not be restarted now.
func (c *Client) Command(ctx context.Context, id, indexer, result, text string) error {
	_, err := c.do(ctx, http.MethodPut, control.TasksPath, intents.Wish{}, neturl.Values{
		"id":      {id},
		"do":      {"command"},
		"indexer": {indexer},
		"result":  {result},
		"text":    {text},
	}, "")
	return err
}

// Drain starts moving an indexer's publishers to other indexers. Undrain cancels it.
func (c *Client) Drain(ctx context.Context, indexer string, w intents.Wish) (control.Done, error) {
	return c.do(ctx, http.MethodPut, control.DrainPath, w, neturl.Values{"indexer": {indexer}}, nil)
}

// Undrain ends a drain. Publishers that have moved stay where they are.
func (c *Client) Undrain(ctx context.Context, indexer string, w intents.Wish) (control.Done, error) {
	return c.do(ctx, http.MethodDelete, control.DrainPath, w, neturl.Values{"indexer": {indexer}}, nil)
}

// Freeze stops an indexer from ingesting new content.
func (c *Client) Freeze(ctx context.Context, indexer string, w intents.Wish) (control.Done, error) {
	return c.do(ctx, http.MethodPut, control.FreezePath, w, neturl.Values{"indexer": {indexer}}, nil)
}

// Unfreeze makes an indexer resume ingesting. It returns admin.ErrDiskFull if the indexer would immediately freeze
// again.
func (c *Client) Unfreeze(ctx context.Context, indexer string, w intents.Wish) (control.Done, error) {
	return c.do(ctx, http.MethodPut, control.UnfreezePath, w, neturl.Values{"indexer": {indexer}}, nil)
}

// SetReplication overrides the number of replicas for a publisher. A value of 0 restores the default.
func (c *Client) SetReplication(ctx context.Context, publisher peer.ID, copies int, w intents.Wish) (control.Done, error) {
	return c.do(ctx, http.MethodPut, control.ReplicationPath, w, neturl.Values{
		"publisher": {publisher.String()},
		"copies":    {strconv.Itoa(copies)},
	}, nil)
}

// Pin pins a publisher to indexers. An empty list unpins it.
func (c *Client) Pin(ctx context.Context, publisher peer.ID, indexers []string, w intents.Wish) (control.Done, error) {
	return c.do(ctx, http.MethodPut, control.PinPath, w, neturl.Values{
		"publisher": {publisher.String()},
		"indexer":   {strings.Join(indexers, ",")},
	}, nil)
}

// Move moves one replica of a publisher between two indexers, and pins the publisher to the resulting set of indexers.
func (c *Client) Move(ctx context.Context, publisher peer.ID, from, to string, w intents.Wish) (control.Done, error) {
	return c.do(ctx, http.MethodPut, control.PinPath, w, neturl.Values{
		"publisher": {publisher.String()},
		"from":      {from},
		"indexer":   {to},
	}, nil)
}

// SetAllowed allows or denies a publisher. An empty publisher sets the policy for all publishers and clears the
// exceptions.
func (c *Client) SetAllowed(ctx context.Context, publisher peer.ID, allowed bool, w intents.Wish) (control.Done, error) {
	who := control.AllPublishers
	if publisher != "" {
		who = publisher.String()
	}
	return c.do(ctx, http.MethodPut, control.PolicyPath, w,
		neturl.Values{map[bool]string{true: "allow", false: "deny"}[allowed]: {who}}, nil)
}

// ChangeProvider changes the pool's policy for a provider. The action is one of these:
//
//   - "block" stops ingesting the provider's content, and omits it from lookup results.
//   - "delete" blocks the provider, and deletes its content.
//   - "evict" is like "delete", but does not apply to the results of a fallback index.
//   - "allow" lifts the pool's block, and those of single indexers.
//   - "delegate" lets only the given publishers publish for the provider, apart from itself. The other actions take no publishers.
//   - "undelegate" restores the default rule for who may publish for the provider.
func (c *Client) ChangeProvider(
	ctx context.Context, provider peer.ID, action string, publishers []peer.ID, w intents.Wish,
) (control.Done, error) {
	values := neturl.Values{"provider": {provider.String()}, "action": {action}}
	setValue(values, "publishers", intents.PeerList(publishers))
	return c.do(ctx, http.MethodPut, control.ProviderPath, w, values, nil)
}

// SetName sets a publisher's display name. An empty name deletes it.
func (c *Client) SetName(ctx context.Context, publisher peer.ID, name string, w intents.Wish) (control.Done, error) {
	return c.do(ctx, http.MethodPut, control.NamePath, w, neturl.Values{"publisher": {publisher.String()}, "name": {name}}, nil)
}

// SetRebalance sets whether the assigner moves publishers to balance load.
func (c *Client) SetRebalance(ctx context.Context, on bool, w intents.Wish) (control.Done, error) {
	return c.do(ctx, http.MethodPut, control.RebalancePath, w, neturl.Values{"on": {strconv.FormatBool(on)}}, nil)
}

// Confirm approves and executes a proposal. If override is true, callers may confirm their own proposal, but must set
// w.Reason.
func (c *Client) Confirm(ctx context.Context, proposal string, override bool, w intents.Wish) (control.Done, error) {
	return c.do(ctx, http.MethodPut, control.ProposalsPath, w, withFlag(neturl.Values{"id": {proposal}}, "override", override), nil)
}

// Withdraw deletes a proposal without executing it.
func (c *Client) Withdraw(ctx context.Context, proposal string, w intents.Wish) (control.Done, error) {
	return c.do(ctx, http.MethodDelete, control.ProposalsPath, w, neturl.Values{"id": {proposal}}, nil)
}

func get[T any](ctx context.Context, c *Client, path string, values neturl.Values) (answer T, err error) {
	_, err = c.server.Do(ctx, fetch.Ask{Path: path, Query: values, Limit: maxResponseBytes}, &answer)
	return answer, err
}

func (c *Client) do(ctx context.Context, method, path string, w intents.Wish, values neturl.Values, body any) (d control.Done, err error) {
	setValue(values, "by", w.By)
	setValue(values, "reason", w.Reason)
	_, err = c.server.Do(ctx, fetch.Ask{Method: method, Path: path, Query: values, Body: body, Limit: maxResponseBytes}, &d)
	return d, err
}

// withFlag adds key=true to values if the flag is on.
func withFlag(values neturl.Values, key string, on bool) neturl.Values {
	if on {
		values.Set(key, "true")
	}
	return values
}

func setValue(values neturl.Values, key, value string) {
	if value != "" {
		values.Set(key, value)
	}
}
