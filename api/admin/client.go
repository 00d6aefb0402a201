package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

// maxAnswer limits the size of a response. The list of assignments needs about 150 bytes per publisher.
const maxAnswer = 64 << 20

// Client is an HTTP client for the admin API of a Signpost or storetheindex indexer. It implements all interfaces of
// this package, which document its methods, and is safe for concurrent use. Its errors match the sentinels of this
// package. The error for an unsuccessful response also wraps an *api.StatusError.
type Client struct {
	server *fetch.Server
	// These fields hold the pages of reports whose transfer was interrupted.
	unfinishedRoles    atomic.Pointer[joinedPages[PublisherRole]]
	unfinishedCoverage atomic.Pointer[joinedPages[CoveredPublisher]]
}

var _ interface {
	DeltaReporter
	Indexer
	IngestOperator
	Node
	Operator
	PoolMapPatcher
	Registry
	RoleKeeper
	Snapshotter
} = (*Client)(nil)

// NewClient returns a client for the admin API at baseURL, for example "http://127.0.0.1:3002". If hc is nil, the
// client uses its own connection pool. The token is sent unless it is empty.
func NewClient(baseURL string, hc *http.Client, token string) (*Client, error) {
	s, err := fetch.At(baseURL, hc, token)
	if err != nil {
		return nil, err
	}
	s.Refused, s.Silent = ReadError, ErrUnavailable
	return &Client{server: s}, nil
}

// CloseIdleConnections closes idle connections. The client remains usable.
func (c *Client) CloseIdleConnections() { c.server.HTTP.CloseIdleConnections() }

// String returns the base URL without its password.
func (c *Client) String() string { return c.server.String() }

// getJSON sends a GET request and decodes the response.
func getJSON[T any](ctx context.Context, c *Client, path string) (answer T, err error) {
	err = c.call(ctx, http.MethodGet, path, nil, nil, &answer)
	return answer, err
}

// sendCommand sends a request that expects no response body. body may be nil.
func (c *Client) sendCommand(ctx context.Context, method, path string, body any) error {
	return c.call(ctx, method, path, nil, body, nil)
}

func (c *Client) call(ctx context.Context, method, path string, query url.Values, body, answer any) error {
	_, err := c.server.Do(ctx, fetch.Ask{Method: method, Path: path, Query: query, Body: body, Limit: maxAnswer}, answer)
	return err
}

func (c *Client) Status(ctx context.Context) (Status, error) {
	return getJSON[Status](ctx, c, "status")
}
func (c *Client) Assigned(ctx context.Context) ([]Assignment, error) {
	return getJSON[[]Assignment](ctx, c, "ingest/assigned")
}
func (c *Client) Preferred(ctx context.Context) ([]peer.ID, error) {
	return getJSON[[]peer.ID](ctx, c, "ingest/preferred")
}
func (c *Client) Syncs(ctx context.Context) ([]peer.ID, error) {
	return getJSON[[]peer.ID](ctx, c, "ingest/sync/")
}
func (c *Client) Freeze(ctx context.Context) error {
	return c.sendCommand(ctx, http.MethodPut, "freeze", nil)
}

func (c *Client) Assign(ctx context.Context, publisher peer.ID) error {
	return c.sendCommand(ctx, http.MethodPost, "ingest/assign/"+publisher.String(), nil)
}

func (c *Client) Unassign(ctx context.Context, publisher peer.ID) error {
	return c.sendCommand(ctx, http.MethodPut, "ingest/unassign/"+publisher.String(), nil)
}

func (c *Client) Handoff(ctx context.Context, publisher peer.ID, h Handoff) error {
	return c.sendCommand(ctx, http.MethodPost, "ingest/handoff/"+publisher.String(), h)
}

func (c *Client) Sync(ctx context.Context, publisher peer.ID, o SyncOptions) error {
	query := url.Values{}
	if o.Depth != 0 {
		query.Set("depth", strconv.Itoa(o.Depth))
	}
	if o.Resync {
		query.Set("resync", "true")
	}
	if o.Ad.Defined() {
		query.Set("adcid", o.Ad.String())
	}
	var body any
	if len(o.Addr) > 0 {
		body = o.Addr.String()
	}
	return c.call(ctx, http.MethodPost, "ingest/sync/"+publisher.String(), query, body, nil)
}

func (c *Client) Node(ctx context.Context) (NodeStatus, error) {
	return getJSON[NodeStatus](ctx, c, NodePath)
}
func (c *Client) Unfreeze(ctx context.Context) error {
	return c.sendCommand(ctx, http.MethodPut, unfreezePath, nil)
}

func (c *Client) Hold(ctx context.Context, d time.Duration, reason string) error {
	return c.call(ctx, http.MethodPut, holdPath, url.Values{
		"seconds": {strconv.FormatFloat(d.Seconds(), 'f', -1, 64)},
		"reason":  {reason},
	}, nil, nil)
}

func (c *Client) Progress(ctx context.Context, publisher peer.ID) (Progress, error) {
	return getJSON[Progress](ctx, c, progressPath+publisher.String())
}

func (c *Client) Requeue(ctx context.Context, ad cid.Cid) error {
	return c.sendCommand(ctx, http.MethodPost, adsPath+ad.String()+"/requeue", nil)
}

func (c *Client) Skip(ctx context.Context, publisher peer.ID, ad cid.Cid, reason string) error {
	return c.call(ctx, http.MethodPost, adsPath+ad.String()+"/skip",
		url.Values{"publisher": {publisher.String()}, "reason": {reason}}, nil, nil)
}

func (c *Client) Policy(ctx context.Context) (Policy, error) {
	return getJSON[Policy](ctx, c, PolicyPath)
}
func (c *Client) SetPolicy(ctx context.Context, p Policy) error {
	return c.sendCommand(ctx, http.MethodPut, PolicyPath, p)
}
func (c *Client) Publishers(ctx context.Context) ([]Publisher, error) {
	return getJSON[[]Publisher](ctx, c, PublishersPath)
}

func (c *Client) Allow(ctx context.Context, id peer.ID) error {
	return c.sendCommand(ctx, http.MethodPut, "ingest/allow/"+id.String(), nil)
}

func (c *Client) Block(ctx context.Context, id peer.ID) error {
	return c.sendCommand(ctx, http.MethodPut, "ingest/block/"+id.String(), nil)
}

func (c *Client) Publisher(ctx context.Context, id peer.ID) (Publisher, error) {
	return getJSON[Publisher](ctx, c, PublishersPath+"/"+id.String())
}

func (c *Client) SetPolling(ctx context.Context, id peer.ID, p Polling) error {
	return c.sendCommand(ctx, http.MethodPut, PublishersPath+"/"+id.String(), p)
}

func (c *Client) MarkAdProcessed(ctx context.Context, provider peer.ID, ad cid.Cid) error {
	return c.call(ctx, http.MethodPut, "markadprocessed/"+provider.String(), url.Values{"cid": {ad.String()}}, nil, nil)
}

func (c *Client) ImportProviders(ctx context.Context, baseURL string) error {
	return c.sendCommand(ctx, http.MethodPost, "importproviders", importRequest{[]byte(baseURL)})
}

func (c *Client) Telemetry(ctx context.Context) (map[peer.ID]Telemetry, error) {
	wire, err := getJSON[map[string]Telemetry](ctx, c, "telemetry/providers")
	if err != nil {
		return nil, err
	}
	out := make(map[peer.ID]Telemetry, len(wire))
	for text, t := range wire {
		id, err := userinput.PeerID(text)
		if err != nil {
			return nil, fmt.Errorf("telemetry of %q: %w", text, err)
		}
		out[id] = t
	}
	return out, nil
}

func (c *Client) Store(ctx context.Context) (StoreStatus, error) {
	return getJSON[StoreStatus](ctx, c, StorePath)
}

func (c *Client) StartJob(ctx context.Context, kind JobKind) error {
	return c.sendCommand(ctx, http.MethodPost, StoreJobPath+string(kind), nil)
}

func (c *Client) Reindex(ctx context.Context) (done Reindexed, err error) {
	err = c.call(ctx, http.MethodPost, reindexPath, nil, nil, &done)
	return done, err
}

func (c *Client) MarkWhole(ctx context.Context, force bool) error {
	return c.call(ctx, http.MethodPost, markWholePath, url.Values{"force": {strconv.FormatBool(force)}}, nil, nil)
}

func (c *Client) RemoveProvider(ctx context.Context, provider peer.ID) error {
	return c.sendCommand(ctx, http.MethodDelete, removeProvider+provider.String(), nil)
}

func (c *Client) BeginSnapshot(ctx context.Context) (point Checkpoint, err error) {
	err = c.call(ctx, http.MethodPost, SnapshotPath, nil, nil, &point)
	return point, err
}

func (c *Client) RenewSnapshot(ctx context.Context, id string) error {
	return c.sendCommand(ctx, http.MethodPut, SnapshotPath+"/"+id, nil)
}

func (c *Client) EndSnapshot(ctx context.Context, id string) error {
	return c.sendCommand(ctx, http.MethodDelete, SnapshotPath+"/"+id, nil)
}

// notFoundAsUnsupported converts the 404 that a storetheindex indexer returns for an unknown path to ErrNotSupported.
func notFoundAsUnsupported(err error) error {
	if remote, ok := errors.AsType[*remoteError](err); ok && remote.status.Status == http.StatusNotFound && remote.status.Kind == "" {
		return &remoteError{kind: ErrNotSupported, status: remote.status}
	}
	return err
}

// askBatch sends a batch of requests. It fails unless the response has an outcome for each.
func askBatch[T any](ctx context.Context, c *Client, path string, batch []T) (out []Outcome, err error) {
	err = notFoundAsUnsupported(c.call(ctx, http.MethodPost, path, nil, batch, &out))
	if err == nil && len(out) != len(batch) {
		err = fmt.Errorf("%w: the response has results for %d publishers, want %d", ErrUnavailable, len(out), len(batch))
	}
	return out, err
}

// Roles implements [RoleKeeper].
//
// This is an implementation detail of Signpost.
func (c *Client) Roles(ctx context.Context, version string) (*Roles, error) {
	var roles *Roles
	err := notFoundAsUnsupported(c.call(ctx, http.MethodGet, RolesPath, url.Values{"version": {version}}, nil, &roles))
	return roles, err
}

// RolesSince implements [DeltaReporter].
//
// This is an implementation detail of Signpost.
func (c *Client) RolesSince(ctx context.Context, cursor string) (Roles, error) {
	return rolesReport.get(ctx, c, cursor, &c.unfinishedRoles)
}

// CoverageSince implements [DeltaReporter].
//
// This is an implementation detail of Signpost.
func (c *Client) CoverageSince(ctx context.Context, cursor string) (Coverage, error) {
	return coverageReport.get(ctx, c, cursor, &c.unfinishedCoverage)
}

// Open implements [RoleKeeper].
//
// This is an implementation detail of Signpost.
func (c *Client) Open(ctx context.Context, publishers []peer.ID) ([]Outcome, error) {
	return askBatch(ctx, c, openPath, publishers)
}

// SetOrders implements [RoleKeeper].
//
// This is an implementation detail of Signpost.
func (c *Client) SetOrders(ctx context.Context, orders []roleops.Order) error {
	return notFoundAsUnsupported(c.sendCommand(ctx, http.MethodPut, roleops.OrdersPath, emptyIfNil(orders)))
}

// AnnounceRelease implements [RoleKeeper].
//
// This is an implementation detail of Signpost.
func (c *Client) AnnounceRelease(ctx context.Context, publishers []peer.ID) ([]Outcome, error) {
	return askBatch(ctx, c, roleops.ReleasingPath, publishers)
}

// Release implements [RoleKeeper].
//
// This is an implementation detail of Signpost.
func (c *Client) Release(ctx context.Context, publishers []peer.ID) ([]Outcome, error) {
	return askBatch(ctx, c, releasePath, publishers)
}

// Forget implements [RoleKeeper].
//
// This is an implementation detail of Signpost.
func (c *Client) Forget(ctx context.Context, requests []roleops.Forget) ([]Outcome, error) {
	return askBatch(ctx, c, roleops.ForgetPath, requests)
}

// UseOwnShare implements [RoleKeeper].
//
// This is an implementation detail of Signpost.
func (c *Client) UseOwnShare(ctx context.Context, own []peer.ID) (closed []Outcome, err error) {
	err = c.call(ctx, http.MethodPost, roleops.OwnSharePath, nil, own, &closed)
	return closed, notFoundAsUnsupported(err)
}

// Coverage implements [RoleKeeper].
//
// This is an implementation detail of Signpost.
func (c *Client) Coverage(ctx context.Context) (Coverage, error) {
	return c.CoverageSince(ctx, "")
}

// PoolMap implements [RoleKeeper].
//
// This is an implementation detail of Signpost.
func (c *Client) PoolMap(ctx context.Context) (PoolMap, error) {
	answer, err := getJSON[PoolMap](ctx, c, PoolMapPath)
	return answer, notFoundAsUnsupported(err)
}

// SetPoolMap implements [RoleKeeper].
//
// This is an implementation detail of Signpost.
func (c *Client) SetPoolMap(ctx context.Context, m PoolMap) error {
	return notFoundAsUnsupported(c.sendCommand(ctx, http.MethodPut, PoolMapPath, m))
}

// PatchPoolMap implements [PoolMapPatcher].
//
// This is an implementation detail of Signpost.
func (c *Client) PatchPoolMap(ctx context.Context, base uint64, patch PoolMap) error {
	query := url.Values{"base": {strconv.FormatUint(base, 10)}}
	return notFoundAsUnsupported(c.call(ctx, http.MethodPut, poolMapPatchPath, query, patch, nil))
}
