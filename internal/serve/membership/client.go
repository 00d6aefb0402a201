package membership

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/network/host"
)

// ErrNoMember means that a data directory does not belong to a machine that has created or joined a pool.
var ErrNoMember = errors.New("it is not the data directory of signpost serve, or of a daemon that has joined a pool")

// Client calls the pool with the credentials in a member's data directory. It changes no file.
type Client struct {
	HTTP *http.Client
	// Local has the address at which this machine reaches its own pool port.
	Local Machine
	// PublicURL is where this machine serves lookups. It may be empty.
	PublicURL string
	// Machines lists the members when the client was created, and Assigners those of them that ran an assigner.
	Machines, Assigners []Machine
}

// NewClient returns a Client for a data directory.
func NewClient(dir string) (*Client, error) { return NewClientOn(host.Host{}, dir) }

// NewClientOn is like NewClient, on the given host.
func NewClientOn(h host.Host, dir string) (*Client, error) {
	saved, d, err := readState(dir)
	if err != nil {
		return nil, err
	}
	if d == nil {
		return nil, ErrNoMember
	}
	key, _, err := readIdentity(dir)
	if err != nil {
		return nil, err
	}
	c, err := newCredentials(key, func() *Directory { return d })
	if err != nil {
		return nil, err
	}
	id, err := peer.IDFromPrivateKey(key)
	if err != nil {
		return nil, err
	}
	// A command can run for long, so each connection uses the members and the token that the daemon has saved by then.
	h.DialPool = func(ctx context.Context, network, addr string) (net.Conn, error) {
		_, current, err := readState(dir)
		if current == nil || err != nil {
			current = d
		}
		return (&credentials{key: c.key, directory: func() *Directory { return current }}).dial(ctx, h, network, addr)
	}
	return &Client{
		HTTP: httpclients.Member(h), Local: Machine{ID: id, Address: saved.Pool}, PublicURL: saved.Public,
		Machines: d.Machines, Assigners: d.AssignerMachines(),
	}, nil
}

// RotateToken replaces the pool's join token.
func (c *Client) RotateToken(ctx context.Context) (result Rotation, err error) {
	if err := post(ctx, c.HTTP, c.Local.Address, rotatePath, nil, &result); err != nil {
		return result, fmt.Errorf("replace the join token at %s: %w", c.Local.Address, err)
	}
	return result, nil
}
