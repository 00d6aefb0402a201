package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
)

const (
	defaultAdminURL      = "http://127.0.0.1:3002"
	defaultAssignerAdmin = "http://localhost:3004"

	// forIndexer and forPool are the first words of the help text of commands that call an indexer or an assigner. Each
	// command appends its own example.
	forIndexer = "For operators of an indexer. Example:\n  signpost "
	forPool    = "For operators of a pool. Example:\n  signpost pool "
)

func tokenFlag() cli.Flag {
	return stringFlag(flagAdminToken, "", "`FILE` with the token for the admin API")
}

// clientAction returns a command action that connects to the server at --admin and calls action with the client.
// serverKind is "indexer" or "assigner", for use in error messages.
func clientAction[C any](
	serverKind string, connect func(url string, hc *http.Client, token string) (C, error), action func(*cli.Context, C) error,
) cli.ActionFunc {
	return func(c *cli.Context) error {
		client, err := adminClient(c, connect)
		if err != nil {
			return err
		}
		return explainAdminError(c, serverKind, action(c, client))
	}
}

func askIndexer(ask func(*cli.Context, *admin.Client) error) cli.ActionFunc {
	return clientAction("indexer", admin.NewClient, ask)
}

func askAssigner(ask func(*cli.Context, *assigner.Client) error) cli.ActionFunc {
	return clientAction("assigner", assigner.NewClient, func(c *cli.Context, client *assigner.Client) error {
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
		names[m.ID.String()] = cmp.Or(text.Host(addressOf(m.Admin)), m.ID.String()) // pool remove needs the whole ID
	}
	requests, _ := client.Intents(ctx) // on error, publishers remain unnamed
	for _, n := range requests.Intents.Names {
		names[n.Publisher.String()] = api.PlainText(n.Name, 0)
	}
	return names, err
}

// tellIndexer is like askIndexer, but for a command that changes something. It calls change, and prints the description
// that change returns.
func tellIndexer(change func(*cli.Context, *admin.Client) (description string, err error)) cli.ActionFunc {
	return askIndexer(func(c *cli.Context, client *admin.Client) error {
		said, err := change(c, client)
		if err != nil {
			return err
		}
		return printDone(c, assigner.Done{Text: said})
	})
}

// adminClient returns a client of the server that --admin names.
func adminClient[C any](c *cli.Context, connect func(url string, hc *http.Client, token string) (C, error)) (client C, err error) {
	token, err := readToken(c.String(flagAdminToken))
	if err != nil {
		return client, err
	}
	if client, err = connect(c.String(flagAdmin), askingClient(c), token); err != nil {
		return client, misused("--%s: %w", flagAdmin, err)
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
		return "", misused("--%s: %w", flagAdminToken, err)
	}
	return token, nil
}

// explainAdminError adds a hint to the error of an admin request if no server responds at --admin, or if the server is
// of the wrong kind.
func explainAdminError(c *cli.Context, role string, err error) error {
	var status *api.StatusError
	elsewhere := errors.As(err, &status) && status.Status == http.StatusNotFound && status.Kind == ""
	if elsewhere || errors.Is(err, admin.ErrUnavailable) && status == nil {
		if _, isMember := c.App.Metadata[metaMember]; isMember {
			return fmt.Errorf("ask %s: %w; is signpost serve running on that machine?", text.Host(c.String(flagAdmin)), err)
		}
		return explainedError{fmt.Errorf("ask %s: %w; is an %s running, "+
			"and does its --%s match --%s? For signpost serve, give --%s DIR instead",
			c.String(flagAdmin), err, role, flagListenAdmin, flagAdmin, flagData)}
	}
	return err
}

// explainedError marks an error that names its remedy, so that no general hint is added to it.
type explainedError struct{ error }

func (e explainedError) Unwrap() error { return e.error }

func isExplained(err error) bool { return errors.As(err, new(explainedError)) }

// isMisuse reports whether err is a usage error with a message.
func isMisuse(err error) bool {
	exit, ok := errors.AsType[cli.ExitCoder](err)
	return ok && exit.ExitCode() == exitMisused && err.Error() != ""
}

// show prints a result to stdout: as JSON if --json is set, and otherwise as the text that format returns.
func show(c *cli.Context, answer any, format func(screen.Layout) string) error {
	if c.Bool(flagJSON) {
		return screen.JSON(c.App.Writer).Encode(answer)
	}
	s := layoutFor(c, c.App.Writer)
	_, err := fmt.Fprint(c.App.Writer, s.Lines(format(s)))
	return err
}

// printedDone is an assigner.Done whose commands are completed.
type printedDone struct {
	Text     string
	DryRun   bool   `json:",omitzero"`
	Note     string `json:",omitempty"`
	Proposal string `json:",omitempty"`
}

// printDone reports what a command has done. It prints text to stderr or, with --json, JSON to stdout.
func printDone(c *cli.Context, done assigner.Done) error {
	d := printedDone{suggest(c, done.Commands.In(done.Text)), done.DryRun, suggest(c, done.Commands.In(done.Note)), done.Proposal}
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

// nodeCommand returns a command that calls an indexer's admin API. The command's help text is forIndexer followed by
// the given example.
func nodeCommand(name, usage, args, example string, ask cli.ActionFunc, flags ...cli.Flag) *cli.Command {
	flags = append([]cli.Flag{stringFlag(flagAdmin, defaultAdminURL, "admin `URL` of the indexer"), tokenFlag()}, flags...)
	return &cli.Command{Name: name, Usage: usage, ArgsUsage: args, Description: forIndexer + example, Flags: flags, Action: ask}
}

// showAction returns a command action that calls query and prints the result. The output is JSON if --json is set, and
// otherwise the text that format returns.
func showAction[C, A any](query func(C, context.Context) (A, error), format func(screen.Layout, A) string) func(*cli.Context, C) error {
	return func(c *cli.Context, client C) error {
		answer, err := query(client, c.Context)
		if err != nil {
			return err
		}
		return show(c, answer, func(s screen.Layout) string { return format(s, answer) })
	}
}

// slowNoticeDelay is how long a command waits for a response before it prints which server it is waiting for.
const slowNoticeDelay = 3 * time.Second

// askingClient returns an HTTP client for commands that call the daemons of a pool.
func askingClient(c *cli.Context) *http.Client { return withSlowNotice(c, poolClient(c)) }

// outsideClient is like askingClient, but for commands that may call servers outside the pool.
func outsideClient(c *cli.Context) *http.Client {
	return withSlowNotice(c, withMember(c, httpclients.Outside()))
}

// withSlowNotice modifies hc to print a notice to stderr the first time that a server is slow to respond.
func withSlowNotice(c *cli.Context, hc *http.Client) *http.Client {
	hc.Transport = &askingTransport{RoundTripper: hc.Transport, to: c.App.ErrWriter}
	return hc
}

type askingTransport struct {
	http.RoundTripper
	to   io.Writer
	once sync.Once
}

func (t *askingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	timer := time.AfterFunc(slowNoticeDelay, func() {
		t.once.Do(func() {
			fmt.Fprintf(t.to, "waiting for %s://%s, which has not answered for %v\n", r.URL.Scheme, r.URL.Host, slowNoticeDelay)
		})
	})
	defer timer.Stop()
	return t.RoundTripper.RoundTrip(r)
}
