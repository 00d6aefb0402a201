package membership

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/signpost-index/signpost/internal/network/host"
)

// refusingNetwork refuses all connections, and knows no names.
type refusingNetwork struct{ host.Network }

func (refusingNetwork) Dialer(time.Duration) host.DialFunc {
	return func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
}

func (refusingNetwork) LookupNetIP(_ context.Context, _, name string) ([]netip.Addr, error) {
	ip, err := netip.ParseAddr(name)
	if err != nil {
		return nil, err
	}
	return []netip.Addr{ip}, nil
}

// firstLine is a log that keeps its first line, and then calls a function.
type firstLine struct {
	text string
	then func()
}

func (l *firstLine) Write(line []byte) (int, error) {
	if l.text == "" {
		l.text = string(line)
		l.then()
	}
	return len(line), nil
}

func TestPoolPortOnLoopbackIsBlamedBeforeThePeer(t *testing.T) {
	for _, tc := range []struct {
		peer, advertise string
		blamed          bool
	}{
		{"10.0.0.2:3002", "", true},
		{"second.invalid:3002", "", true},
		{"127.0.0.1:3002", "", false},
		{"10.0.0.2:3002", "10.0.0.1", false},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		log := &firstLine{then: cancel}
		cfg := testConfig(t)
		cfg.Host.Simulated, cfg.Log = refusingNetwork{host.Host{}.Network()}, slog.New(slog.NewTextHandler(log, nil))
		cfg.Join, cfg.Advertise, cfg.TokenFile = []string{tc.peer}, tc.advertise, filepath.Join(t.TempDir(), "token")
		if err := CreateToken(cfg.TokenFile); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(ctx, cfg); err == nil {
			t.Fatalf("%+v: the machine has joined a pool that it cannot reach", tc)
		}
		if !strings.Contains(log.text, tc.peer) || strings.Contains(log.text, "listens only on the loopback address") != tc.blamed {
			t.Errorf("%+v: the log has %q", tc, log.text)
		}
	}
}
