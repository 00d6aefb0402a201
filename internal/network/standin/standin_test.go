package standin

import (
	"io"
	"net"
	"net/http"
	"testing"
)

func TestEveryRequestIsAnsweredAcrossTheTakeover(t *testing.T) {
	tcp, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	port := &Listener{TCPListener: tcp}
	serve := func(ln net.Listener, name string) *http.Server {
		srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, name) })}
		go func() { _ = srv.Serve(ln) }()
		t.Cleanup(func() { _ = srv.Close() })
		return srv
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	wantAnswer := func(want string) {
		t.Helper()
		resp, err := client.Get("http://" + port.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if got, err := io.ReadAll(resp.Body); string(got) != want {
			t.Fatalf("got %q, %v, want %q", got, err, want)
		}
	}
	temporary := serve(port.StandIn(), "stand-in")
	wantAnswer("stand-in")
	port.TakeOver()
	serve(port, "server")
	for range 10 {
		wantAnswer("server")
	}
	if err := temporary.Close(); err != nil {
		t.Fatal(err)
	}
	wantAnswer("server")
}
