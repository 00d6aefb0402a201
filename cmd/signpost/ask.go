package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/clients"
	"github.com/signpost-index/signpost/internal/text"
)

const (
	defaultAdminURL      = "http://127.0.0.1:3002"
	defaultAssignerAdmin = "http://localhost:3004"

	// forIndexer and forPool start the description of a command that calls an indexer or an assigner. The command
	// appends its example.
	forIndexer = "For operators of an indexer. Example:\n  signpost "
	forPool    = "For operators of a pool. Example:\n  signpost pool "
)

func tokenFlag() cli.Flag {
	return stringFlag(flagAdminToken, "", "`FILE` with the token for the admin API")
}

// asking returns an action that connects to the server at --admin and calls ask. role names the kind of server in error
// messages.
func asking[C any](
	role string, connect func(url string, hc *http.Client, token string) (C, error), ask func(*cli.Context, C) error,
) cli.ActionFunc {
	return func(c *cli.Context) error {
		client, err := connected(c, connect)
		if err != nil {
			return err
		}
		return asked(c, role, ask(c, client))
	}
}

func askIndexer(ask func(*cli.Context, *admin.Client) error) cli.ActionFunc {
	return asking("indexer", admin.NewClient, ask)
}

func askAssigner(ask func(*cli.Context, *assigner.Client) error) cli.ActionFunc {
	return asking("assigner", assigner.NewClient, func(c *cli.Context, client *assigner.Client) error {
		c.App.Metadata[metaNames] = sync.OnceValue(func() map[string]string {
			names, _ := poolNames(c.Context, client) // on error, IDs are shown instead
			return names
		})
		return ask(c, client)
	})
}

// poolNames returns the display names of a pool's peers, keyed by ID: host and port for indexers, and the names that
// operators have given to publishers.
func poolNames(ctx context.Context, client *assigner.Client) (names map[string]string, err error) {
	names = make(map[string]string)
	pool, err := client.Pool(ctx)
	for _, m := range pool.Members {
		names[m.ID.String()] = text.Host(m.Admin)
	}
	requests, _ := client.Intents(ctx) // on error, publishers remain unnamed
	for _, n := range requests.Intents.Names {
		names[n.Publisher.String()] = api.PlainText(n.Name, 0)
	}
	return names, err
}

// tellIndexer is like askIndexer, for a command that changes something. It prints the description that do returns.
func tellIndexer(do func(*cli.Context, *admin.Client) (said string, err error)) cli.ActionFunc {
	return askIndexer(func(c *cli.Context, client *admin.Client) error {
		said, err := do(c, client)
		if err != nil {
			return err
		}
		return tell(c, assigner.Done{Text: said})
	})
}

// connected returns a client of the server that --admin names.
func connected[C any](c *cli.Context, connect func(url string, hc *http.Client, token string) (C, error)) (client C, err error) {
	token, err := readToken(c.String(flagAdminToken))
	if err != nil {
		return client, err
	}
	if client, err = connect(c.String(flagAdmin), askingClient(c), token); err != nil {
		return client, misused("--%s: %v", flagAdmin, err)
	}
	return client, nil
}

// readToken reads a token file. It returns "" if file is empty.
func readToken(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	token, err := admin.ReadTokenFile(file)
	if err != nil {
		return "", misused("--%s: %v", flagAdminToken, err)
	}
	return token, nil
}

// asked adds a hint to err if no server responds at --admin, or if it is the wrong kind of server.
func asked(c *cli.Context, role string, err error) error {
	var status *api.StatusError
	elsewhere := errors.As(err, &status) && status.Status == http.StatusNotFound &&
		slices.Contains([]string{"404 page not found", "Not Found"}, status.Body)
	if elsewhere || errors.Is(err, admin.ErrUnavailable) && status == nil {
		return fmt.Errorf("ask %s: %w; is an %s running with its --%s at --%s?", c.String(flagAdmin), err, role, flagListenAdmin, flagAdmin)
	}
	return err
}

// show prints a result to stdout, formatted by text or, with --json, as JSON.
func show(c *cli.Context, answer any, text func(screen.Layout) string) error {
	if c.Bool(flagJSON) {
		return json.NewEncoder(c.App.Writer).Encode(answer)
	}
	s := layoutFor(c, c.App.Writer)
	_, err := fmt.Fprint(c.App.Writer, s.Lines(text(s)))
	return err
}

// tell reports what a command has done. It prints text to stderr or, with --json, JSON to stdout.
func tell(c *cli.Context, d assigner.Done) error {
	if c.Bool(flagJSON) {
		return show(c, d, nil)
	}
	text := api.PlainText(d.Text, 0)
	if d.DryRun {
		text = "would be done: " + text
	}
	if d.Note != "" {
		text += " (" + api.PlainText(d.Note, 0) + ")"
	}
	fmt.Fprintln(c.App.ErrWriter, layoutFor(c, c.App.ErrWriter).Lines(text))
	return nil
}

// nodeCommand returns a command that calls an indexer. example is appended to forIndexer.
func nodeCommand(name, usage, args, example string, ask cli.ActionFunc, flags ...cli.Flag) *cli.Command {
	flags = append([]cli.Flag{stringFlag(flagAdmin, defaultAdminURL, "admin `URL` of the indexer"), tokenFlag()}, flags...)
	return &cli.Command{Name: name, Usage: usage, ArgsUsage: args, Description: forIndexer + example, Flags: flags, Action: ask}
}

// showing returns a function that calls get and prints the result with show.
func showing[C, A any](get func(C, context.Context) (A, error), text func(screen.Layout, A) string) func(*cli.Context, C) error {
	return func(c *cli.Context, client C) error {
		answer, err := get(client, c.Context)
		if err != nil {
			return err
		}
		return show(c, answer, func(s screen.Layout) string { return text(s, answer) })
	}
}

// silentFor is how long a command waits for a response before it prints which server it is waiting for.
const silentFor = 3 * time.Second

// askingClient returns an HTTP client for commands that call the daemons of a pool.
func askingClient(c *cli.Context) *http.Client { return patient(c, api.NewHTTPClient()) }

// outsideClient is like askingClient, for commands that may call any server.
func outsideClient(c *cli.Context) *http.Client { return patient(c, clients.Outside()) }

// patient modifies hc to print a notice to stderr the first time that a server is slow to respond.
func patient(c *cli.Context, hc *http.Client) *http.Client {
	hc.Transport = &askingTransport{RoundTripper: hc.Transport, to: c.App.ErrWriter}
	return hc
}

type askingTransport struct {
	http.RoundTripper
	to   io.Writer
	once sync.Once
}

func (t *askingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	timer := time.AfterFunc(silentFor, func() {
		t.once.Do(func() {
			fmt.Fprintf(t.to, "waiting for %s://%s, which has not answered for %v\n", r.URL.Scheme, r.URL.Host, silentFor)
		})
	})
	defer timer.Stop()
	return t.RoundTripper.RoundTrip(r)
}

// shortID matches an abbreviated peer ID as shown in tables, such as 12D3…aB3xY9.
var shortID = regexp.MustCompile(`^([0-9A-Za-z]+)(?:…|\.\.\.)([0-9A-Za-z]+)$`)

// wholeID expands an abbreviated peer ID, and returns any other argument unchanged. known returns the candidates, and
// is called only for an abbreviated ID.
func wholeID(arg string, known func() ([]peer.ID, error)) (string, error) {
	ends := shortID.FindStringSubmatch(arg)
	if ends == nil {
		return arg, nil
	}
	peers, err := known()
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
		return "", misused("%q: no known peer has this short ID; give the full ID, which tables show with --%s", arg, flagWide)
	case 1:
		return found[0], nil
	}
	return "", misused("%q: %d peers have this short ID; give the full ID: %s", arg, len(found), strings.Join(found, " or "))
}

// wholeIDs applies wholeID to each argument. It calls known at most once.
func wholeIDs(args []string, known func() ([]peer.ID, error)) (whole []string, err error) {
	known = sync.OnceValues(known)
	for _, arg := range args {
		id, err := wholeID(arg, known)
		if err != nil {
			return nil, err
		}
		whole = append(whole, id)
	}
	return whole, nil
}

// peerOf parses a full or abbreviated peer ID.
func peerOf(given string, known func() ([]peer.ID, error)) (peer.ID, error) {
	given, err := wholeID(given, known)
	if err != nil {
		return "", err
	}
	id, err := peer.Decode(given)
	if err != nil {
		return "", misused("%q: give a peer ID, such as 12D3KooW...", given)
	}
	return id, nil
}

// poolPeers returns a function that lists a pool's indexers and publishers, and the peers in its intents.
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
	given, err := wholeID(given, poolPeers(c.Context, client))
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
		return "", misused("%q: give a peer ID, such as 12D3KooW..., or a name that signpost pool list shows", given)
	case 1:
		return peer.Decode(found[0])
	}
	return "", misused("%q: %d peers have this name; give the ID: %s", given, len(found), strings.Join(found, " or "))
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

// peersIn returns all peer IDs that appear in the JSON encoding of answers. It passes err through.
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
