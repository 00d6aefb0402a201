package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/cmd/signpost/internal/owner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/network/localuser"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

func pageCommand() *cli.Command {
	return &cli.Command{
		Name: "page", Usage: "serve the pool page of a pool of signpost serve to a browser on this machine",
		Description: forPool + "page --data /var/lib/signpost\n\n" +
			"Open the printed URL in a browser. From another machine, first open a tunnel, as with\n" +
			"ssh -L 3004:127.0.0.1:3004 MACHINE. The URL contains a secret that is valid until you stop the\n" +
			"command. Root and the owner of --data can leave it out; other users are refused without it.",
		Flags: []cli.Flag{
			memberFlag(),
			// This flag has no environment variable, because SIGNPOST_LISTEN is meant for the daemon.
			&cli.StringFlag{Name: flagListen, Value: "127.0.0.1:" + preferredAdmin, Usage: "loopback `ADDR` to listen on"},
		},
		Action: runPage,
	}
}

func runPage(c *cli.Context) error {
	client, err := memberClient(c)
	if err = cmp.Or(err, checkListen(c, flagListen)); err != nil {
		return err
	}
	if admin.CheckListen(c.String(flagListen), false, false) != nil {
		return misused("--%s %s: the page is not encrypted, so give a loopback address, and use a tunnel",
			flagListen, c.String(flagListen))
	}
	ln, err := net.Listen("tcp", c.String(flagListen))
	if err != nil {
		return fmt.Errorf("--%s: %w; choose another port, or port 0 for any free one", flagListen, err)
	}
	defer ln.Close()
	dataDir := url.QueryEscape(absolute(c.String(flagData)))
	proxy := &httputil.ReverseProxy{
		Transport: client.HTTP.Transport,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "https", Host: client.Local.Address, Path: string(membership.Pool)})
			r.Out.Header.Set(advice.DataDirHeader, dataDir)
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			if !errors.Is(err, context.Canceled) {
				api.Error(w, http.StatusBadGateway, "signpost serve does not respond on this machine: "+err.Error())
			}
		},
	}
	secret := rand.Text()
	page := struct{ Page string }{baseURL(ln) + "/" + secret + "/"}
	err = show(c, page, func(screen.Layout) string { return "the pool page is at " + page.Page + " until you press Ctrl-C\n" })
	if err != nil {
		return err
	}
	owners := localuser.Owners(owner.Of(c.String(flagData)))
	return api.Serve(c.Context, ln, api.GuardLocal(ownersOrSecret(proxy, owners, secret)), nil)
}

// ownersOrSecret wraps h so that it serves the owners of the data, and anyone whose path starts with the secret. The secret is not
// kept in a cookie, because a browser would send that to the loopback ports of other users too.
func ownersOrSecret(h http.Handler, owners *localuser.Users, secret string) http.Handler {
	withSecret := http.StripPrefix("/"+secret, h)
	withoutSecret := owners.Guard(h, "open the URL that signpost pool page has printed")
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		first, _, isBelow := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
		if isBelow && subtle.ConstantTimeCompare([]byte(first), []byte(secret)) == 1 {
			withSecret.ServeHTTP(w, r)
			return
		}
		withoutSecret.ServeHTTP(w, r)
	})
}
