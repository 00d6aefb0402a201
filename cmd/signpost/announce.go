package main

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/cmd/signpost/internal/publisher"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/ipnisync/streams"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
)

const (
	flagPublisher = "publisher"
	flagAddr      = "addr"
	flagHead      = "head"
	flagProbe     = "probe"
)

func announceCommand() *cli.Command {
	return &cli.Command{
		Name:  "announce",
		Usage: "announce a publisher's head to an assigner or indexer",
		Description: "For storage providers. Example:\n" +
			"  signpost announce --publisher 12D3KooW... --addr https://pub.example.com --to http://INDEX:3000 --probe\n\n" +
			"With --probe the exit code is 1 if indexers cannot fetch the chain. doc/reference/wire.md\n" +
			"lists the possible results of --probe and their remedies.",
		Flags: []cli.Flag{
			stringFlag(flagPublisher, "", "`PEERID` of the publisher (required)"),
			settings.ListFlag(flagAddr, "`ADDR` (multiaddr or URL) from which indexers fetch the chain; repeatable (required)"),
			stringFlag(flagHead, "", "`CID` of the advertisement to announce (default: the publisher's head)"),
			settings.ListFlag(flagTo, "`URL` of an assigner or indexer to announce to; repeatable (default: "+defaultAnnounceURL+")"),
			memberFlag(),
			boolFlag(flagProbe, "make the receiver test the publisher immediately, and print any problems"),
			boolFlag(flagJSON, "print JSON, and send the announce as JSON instead of CBOR"),
		},
		Action: runAnnounce,
	}
}

func runAnnounce(c *cli.Context) error {
	info, err := publisherFlags(c)
	if err != nil {
		return err
	}
	if err := usePublicPort(c, flagTo); err != nil {
		return err
	}
	client, done, err := publisherClient()
	if err != nil {
		return err
	}
	defer done()
	head, err := announcedHead(c, client, info)
	if err != nil && c.Bool(flagProbe) { // a probe explains the failure in more detail
		err = cmp.Or(printVerdict(c, "this machine (nothing was announced)", new(client.Probe(c.Context, info))), err)
	}
	if err != nil {
		return err
	}
	urls := settings.ListOf(c, flagTo)
	if len(urls) == 0 {
		urls = []string{defaultAnnounceURL}
	}
	if c.Bool(flagProbe) {
		return announceAndProbe(c, client, message.Announce{Head: head, Publisher: info}, urls)
	}
	sender := message.NewSender(withMember(c, httpclients.Outside()))
	send := sender.Send
	if c.Bool(flagJSON) {
		send = sender.SendJSON
	}
	say := publisher.NewReporter(c.App.Writer, c.App.ErrWriter, c.Bool(flagJSON))
	var errs []error
	for _, u := range urls {
		if err := send(c.Context, u, message.Announce{Head: head, Publisher: info}); err != nil {
			errs = append(errs, publisher.ExplainAnnounceError(u, err))
			continue
		}
		say.Announced(head, u)
	}
	return errors.Join(errs...)
}

// publisherFlags parses --publisher and --addr.
func publisherFlags(c *cli.Context) (info peer.AddrInfo, err error) {
	if info.ID, err = peer.Decode(c.String(flagPublisher)); err != nil {
		return info, misused("--%s %q: give the publisher's peer ID, such as 12D3KooW...", flagPublisher, c.String(flagPublisher))
	}
	if info.Addrs, err = ownAddrFlag(c, flagAddr, info.ID); err == nil && len(info.Addrs) == 0 {
		err = misused("--%s is required: give the address at which the publisher serves its chain", flagAddr)
	}
	return info, err
}

// announcedHead returns --head or, if that is not set, fetches the publisher's signed head.
func announcedHead(c *cli.Context, client *ipnihttp.Client, info peer.AddrInfo) (cid.Cid, error) {
	if text := c.String(flagHead); text != "" {
		if head, err := cid.Decode(text); err == nil {
			return head, nil // any codec is accepted; the receiver validates it
		}
		head, err := parseAd(text)
		if err != nil {
			return cid.Undef, misused("--%s: %w", flagHead, err)
		}
		return head, nil
	}
	pub, err := client.Publisher(info)
	if err != nil {
		return cid.Undef, misused("--%s: %w", flagAddr, err)
	}
	head, err := pub.Head(c.Context)
	if err != nil {
		return cid.Undef, fmt.Errorf("ask the publisher for its head: %w", err)
	}
	return head.Head, nil
}

// publisherClient returns a client that can fetch from any address, including private ones. The returned function
// closes the client.
func publisherClient() (client *ipnihttp.Client, done func(), err error) {
	streams, err := streams.Open(true)
	if err != nil {
		return nil, nil, err
	}
	client = ipnihttp.NewClient(ipnihttp.ClientConfig{AllowPrivate: true, Streams: streams})
	return client, func() {
		client.Close()
		_ = streams.Close()
	}, nil
}

var errProbe = errors.New("indexers cannot fetch this publisher's chain")

// announceAndProbe sends an announce to each URL and prints the receiver's probe result. If a receiver does not support
// probes, it probes the publisher locally.
func announceAndProbe(c *cli.Context, client *ipnihttp.Client, a message.Announce, urls []string) (bad error) {
	sender := message.NewSender(withMember(c, httpclients.Outside()))
	for _, from := range urls {
		v, err := publisher.SendProbe(c.Context, sender, from, a)
		if err != nil {
			return err
		}
		if v == nil {
			from, v = "this machine, because "+from+" does not support probes", new(client.Probe(c.Context, a.Publisher))
		}
		bad = cmp.Or(printVerdict(c, from, v), bad)
	}
	return bad
}

// probeResult is the outcome of a probe, and the machine that ran it: a receiver of the announce, or this machine.
type probeResult struct {
	From string
	*ipnihttp.Verdict
}

// printVerdict prints a probe result, and returns errProbe if the probe failed.
func printVerdict(c *cli.Context, from string, v *ipnihttp.Verdict) error {
	err := show(c, probeResult{from, v}, func(screen.Layout) string {
		text := fmt.Sprintf("seen from %s: %s\n", from, api.PlainText(v.Summary, 0))
		for _, a := range v.Addresses {
			mark := "bad"
			if a.OK {
				mark = "ok"
			}
			text += fmt.Sprintf("  %-3s  %s: %s\n", mark, api.PlainText(a.Address, 0), api.PlainText(a.Text, 0))
		}
		return text
	})
	if err == nil && !v.OK {
		return errProbe
	}
	return err
}
