package main

import (
	"crypto/tls"
	"errors"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// This file lets commands call a pool with the credentials in the data directory of one of its members.

// metaMember is the key of the *memberAccess in an app's Metadata.
const metaMember = "member"

func memberFlag() cli.Flag {
	return stringFlag(flagData, "", "data `DIR` of signpost serve on this machine, which has the address and the credentials to use")
}

// memberAccess is what --data tells a command.
type memberAccess struct {
	*membership.Client
	called membership.Machine // the machine in --admin, or this one
	named  bool               // the operator has given --admin
}

// memberOf returns nil unless the command uses a member's data directory.
func memberOf(c *cli.Context) *memberAccess {
	member, _ := c.App.Metadata[metaMember].(*memberAccess)
	return member
}

// unnamedMember is like memberOf, but also returns nil if the operator has named a machine.
func unnamedMember(c *cli.Context) *memberAccess {
	if member := memberOf(c); member != nil && !member.named {
		return member
	}
	return nil
}

// memberTransport sends the requests for the pool ports with a member's credentials.
type memberTransport struct {
	member *memberAccess
	public http.RoundTripper // for this machine's public port
	other  http.RoundTripper
}

func (t memberTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	isHost := func(m membership.Machine) bool { return m.Address == r.URL.Host }
	switch {
	case isHost(t.member.called) || slices.ContainsFunc(t.member.Machines, isHost):
		return t.member.HTTP.Transport.RoundTrip(r)
	case r.URL.Scheme+"://"+r.URL.Host == t.member.PublicURL:
		return t.public.RoundTrip(r)
	}
	return t.other.RoundTrip(r)
}

// withMember modifies hc to reach the ports that --data implies, if the command has that flag.
func withMember(c *cli.Context, hc *http.Client) *http.Client {
	if member := memberOf(c); member != nil {
		// The certificate of the public port is not valid for the listener's local address. The connection does not leave the machine,
		// and carries only public requests.
		public := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
		hc.Transport = memberTransport{member: member, public: public, other: hc.Transport}
	}
	return hc
}

// poolClient returns an HTTP client for the daemons of a pool.
func poolClient(c *cli.Context) *http.Client { return withMember(c, api.NewHTTPClient()) }

// usePublicPort applies --data to a command that calls a public port. It makes this machine's port the default of the given flag.
func usePublicPort(c *cli.Context, flag string) error {
	dir := c.String(flagData)
	if dir == "" || c.IsSet(flag) {
		return nil
	}
	client, err := openMember(c, dir)
	switch {
	case err == nil && client.PublicURL != "":
		c.App.Metadata[metaMember] = &memberAccess{Client: client, called: client.Local}
		return c.Set(flag, client.PublicURL)
	case isFromEnvironment(c, flagData):
		return nil // the variable is meant for another command
	case err != nil:
		return err
	}
	return misused("--%s %s: this daemon is not signpost serve; give --%s URL", flagData, dir, flag)
}

// useMember applies --data to a command with the flag --admin. That flag then names the pool port of a member, by default of this
// machine. Commands about the whole pool reach an assigner through that port, and the others the member's indexer.
func useMember(c *cli.Context) error {
	dir, at := c.String(flagData), ""
	if c.IsSet(flagAdmin) {
		at = c.String(flagAdmin)
	}
	if dir == "" || strings.HasPrefix(at, "http://") {
		return nil
	}
	client, err := openMember(c, dir)
	if errors.Is(err, membership.ErrNoMember) && isFromEnvironment(c, flagData) {
		return nil // the variable is meant for a separate daemon
	} else if err != nil {
		return err
	}
	machine := client.Local
	if at != "" {
		if machine.Address, err = membership.ParseAddress(at); err != nil {
			return misused("--%s %q: with --%s, it names the pool port of a member; %w", flagAdmin, at, flagData, err)
		}
	}
	c.App.Metadata[metaMember] = &memberAccess{Client: client, called: machine, named: at != ""}
	service := membership.Admin
	switch name := c.Command.HelpName; {
	case strings.HasPrefix(name, "signpost pool "), name == "signpost health", name == "signpost status" && c.IsSet(flagState):
		service = membership.Pool
	case name == "signpost status" && at == "" && !c.Bool(flagWatch) && (client.PublicURL != "" || c.Args().Present()):
		// Each indexer has only some of the publishers, so the frontend knows more.
		if c.IsSet(flagFind) || client.PublicURL == "" {
			return nil
		}
		return c.Set(flagFind, client.PublicURL)
	}
	return c.Set(flagAdmin, machine.URL(service))
}

// isFromEnvironment reports whether a flag is absent from the command line.
func isFromEnvironment(c *cli.Context, flag string) bool {
	for _, arg := range argsAfter(c) {
		if name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "="); name == flag && strings.HasPrefix(arg, "-") {
			return false
		}
	}
	return true
}

// memberClient returns the client for the data directory in --data, which is required.
func memberClient(c *cli.Context) (*membership.Client, error) {
	dir := c.String(flagData)
	if dir == "" {
		return nil, misused("--%s is required: give the data directory of signpost serve on this machine", flagData)
	}
	return openMember(c, dir)
}

func rotateTokenCommand() *cli.Command {
	return &cli.Command{
		Name: "rotate-token", Usage: "replace the join token of a pool of signpost serve",
		Description: forPool + "rotate-token --data /var/lib/signpost\n\n" +
			"The old token stops working. Members with an indexer receive the new one automatically, and write\n" +
			"it to their file join-token. Separate frontends and assigners need a copy of that file.\n\n" +
			"A copy of a member's identity.key keeps working, and can get the new token. If one may have\n" +
			"leaked, remove that member first: doc/manual/security.md has the procedure.",
		Flags: []cli.Flag{memberFlag()},
		Action: func(c *cli.Context) error {
			client, err := memberClient(c)
			if err != nil {
				return err
			}
			result, err := client.RotateToken(c.Context)
			if err != nil {
				return err
			}
			return show(c, result, func(screen.Layout) string { return rotationText(c.String(flagData), result) })
		},
	}
}

func rotationText(dir string, r membership.Rotation) string {
	var t screen.Text
	t.Line("the new token is in %s", filepath.Join(dir, membership.TokenFile))
	t.Line("%s it from the pool: %s", text.Count(len(r.Accepted), "machine")+" can get", strings.Join(r.Accepted, ", "))
	if len(r.Unreached) > 0 {
		t.Line("these accept the old token until they reach another member: %s", strings.Join(r.Unreached, ", "))
	}
	if len(r.Separate) > 0 {
		t.Line("copy the file to the --%s of these assigners: %s", flagTokenFile, strings.Join(r.Separate, ", "))
	}
	t.Line("copy the file to the --%s of any separate frontends", flagTokenFile)
	t.Line("a copy of a member's identity.key still works, and can get the new token; if one may have leaked, " +
		"drain and remove that member, and run this command again (doc/manual/security.md)")
	return t.String()
}
