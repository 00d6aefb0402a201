package main

import (
	"net"
	"path/filepath"
	"testing"
	"time"
)

// The units of these daemons have Type=notify, so systemctl start would never return without the notification.
func TestNotify(t *testing.T) {
	for command, flags := range map[string][]string{
		"serve":   {"--listen", "127.0.0.1:0", "--listen-pool", "127.0.0.1:0"},
		"indexer": {"--listen-find", "127.0.0.1:0", "--listen-ingest", "127.0.0.1:0", "--listen-admin", "127.0.0.1:0"},
	} {
		t.Run(command, func(t *testing.T) {
			socket := filepath.Join(t.TempDir(), "notify")
			conn, err := net.ListenPacket("unixgram", socket)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			t.Setenv("NOTIFY_SOCKET", socket)
			args := []string{command, "--data", t.TempDir(), "--listen-p2p", "none", "--store-memory", "64MiB", "--ingest-memory", "32MiB"}
			startApp(t, append(args, flags...)...)
			if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
				t.Fatal(err)
			}
			message := make([]byte, 64)
			n, _, err := conn.ReadFrom(message)
			if got := string(message[:n]); err != nil || got != "READY=1" {
				t.Errorf("got the notification %q, %v; want READY=1", got, err)
			}
		})
	}
}
