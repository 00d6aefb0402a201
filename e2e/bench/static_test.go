package bench

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// staticEnv is the environment variable that makes this test binary run as a static server, which has two fixed responses.
const staticEnv = "SIGNPOST_E2E_STATIC"

// staticMiss is the path prefix for which a static server returns its miss response. All other paths get the hit response.
const staticMiss = "/none/"

// staticAnswers holds the two responses of a static server.
type staticAnswers struct{ Hit, Miss staticAnswer }

type staticAnswer struct {
	Status int
	Header http.Header
	Body   []byte
}

// asStatic converts a response so that a static server can replay it. It omits the headers that net/http adds automatically.
func asStatic(a harness.Answer) staticAnswer {
	h := a.Header.Clone()
	h.Del("Date")
	h.Del("Content-Length")
	return staticAnswer{a.Status, h, a.Body}
}

// startStatic starts a process with a minimal HTTP handler, which shows the best performance that a net/http server can reach. It
// returns the server's address and process ID. The process is stopped when the test ends.
func startStatic(t *testing.T, answers staticAnswers) (addr string, pid int) {
	t.Helper()
	cmd, in, out := startSelf(t, staticEnv)
	t.Cleanup(func() {
		in.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("static server: %v", err)
		}
	})
	if err := json.NewEncoder(in).Encode(answers); err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatalf("static server said %q: %v", line, err)
	}
	return strings.TrimSpace(line), cmd.Process.Pid
}

// startSelf starts this test binary with the given environment variable set, which makes it run as a helper process instead of running
// tests. It returns the command, and the process's stdin and stdout.
func startSelf(t *testing.T, variable string) (*exec.Cmd, io.WriteCloser, io.Reader) {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), variable+"=1")
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return cmd, in, out
}

// serveStatic is the main function of a static server. It returns when stdin is closed.
func serveStatic() int {
	var answers staticAnswers
	in := json.NewDecoder(os.Stdin)
	if err := in.Decode(&answers); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}
	ln, err := net.Listen("tcp", harness.AnyPort)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a := &answers.Hit
		if strings.HasPrefix(r.URL.Path, staticMiss) {
			a = &answers.Miss
		}
		h := w.Header()
		for name, values := range a.Header {
			h[name] = values
		}
		w.WriteHeader(a.Status)
		_, _ = w.Write(a.Body) // fails only if the client has disconnected
	})}
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = srv.Serve(ln) // returns when the server is closed
	}()
	fmt.Println(ln.Addr())
	_, _ = io.Copy(io.Discard, os.Stdin)
	srv.Close()
	<-served
	return 0
}
