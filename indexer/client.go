package indexer

import (
	"errors"

	"github.com/signpost-index/signpost/ingest/ipnisync"
)

// openClient returns the client that fetches from publishers, and a function that closes it.
func openClient(cfg Config) (*ipnisync.Client, func() error, error) {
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

func openClientWith(cfg Config, allowPrivate bool, local *ipnisync.Client) (_ *ipnisync.Client, closeClient func() error, err error) {
	var streams *ipnisync.Streams
	if cfg.host.Simulated == nil { // a libp2p host needs a real network
		if streams, err = ipnisync.OpenStreams(allowPrivate); err != nil {
			return nil, nil, err
		}
	}
	client := ipnisync.NewClient(ipnisync.ClientConfig{
		AllowPrivate: allowPrivate, Local: local,
		RateBytes: cfg.PublisherRate, MaxTimeout: cfg.FetchTimeout, Streams: streams, Roots: cfg.Roots,
	})
	return client, func() error {
		client.Close()
		if streams == nil {
			return nil
		}
		return streams.Close()
	}, nil
}
