package indexer

import (
	"errors"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/ipnisync/streams"
)

// openClient returns the client that fetches from publishers, and a function that closes it.
func openClient(cfg Config) (*ipnihttp.Client, func() error, error) {
	if !cfg.AllowPrivate || !cfg.ExplicitPrivateOnly {
		return openClientWith(cfg, cfg.AllowPrivate, nil)
	}
	local, closeLocal, err := openClientWith(cfg, true, nil)
	if err != nil {
		return nil, nil, err
	}
	public, closePublic, err := openClientWith(cfg, false, local)
	if err != nil {
		return nil, nil, errors.Join(err, closeLocal())
	}
	return public, func() error { return errors.Join(closePublic(), closeLocal()) }, nil
}

func openClientWith(cfg Config, allowPrivate bool, local *ipnihttp.Client) (_ *ipnihttp.Client, closeClient func() error, err error) {
	var overP2P *ipnihttp.Streams
	if cfg.host.Simulated == nil { // a libp2p host needs a real network
		if overP2P, err = streams.Open(allowPrivate); err != nil {
			return nil, nil, err
		}
	}
	client := ipnihttp.NewClient(ipnihttp.ClientConfig{
		AllowPrivate: allowPrivate, Local: local,
		RateBytes: cfg.PublisherRate, MaxTimeout: cfg.FetchTimeout, Streams: overP2P, Roots: cfg.Roots,
	})
	return client, func() error {
		client.Close()
		if overP2P == nil {
			return nil
		}
		return overP2P.Close()
	}, nil
}
