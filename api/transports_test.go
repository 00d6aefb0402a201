package api

import (
	"bufio"
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/internal/network/fastpath"
)

// memoryListener accepts in-memory connections, each of which comes from the address that was passed to dial.
type memoryListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

type connFrom struct {
	net.Conn
	client string
}

func (c connFrom) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.client)} }

func (l *memoryListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *memoryListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (*memoryListener) Addr() net.Addr { return &net.TCPAddr{} }

func (l *memoryListener) dial(t *testing.T, client string) net.Conn {
	near, far := net.Pipe()
	context.AfterFunc(t.Context(), func() { _ = near.Close() })
	l.conns <- connFrom{far, client}
	return near
}

// openTestTLS returns a TLS with a self-signed certificate.
func openTestTLS(t *testing.T) *TLS {
	issuer := httptest.NewTLSServer(nil)
	issuer.Close()
	pair := issuer.TLS.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "both.pem")
	both := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]})
	both = append(both, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := os.WriteFile(file, both, 0o600); err != nil {
		t.Fatal(err)
	}
	secure, err := OpenTLS(TLSConfig{Cert: file, Key: file})
	if err != nil {
		t.Fatal(err)
	}
	return secure
}

// withSecureServer runs test in a synctest bubble, against a lookup port with TLS. Requests for /cid/wait last until they are aborted.
func withSecureServer(t *testing.T, capacity int, test func(*testing.T, *memoryListener)) {
	secure := openTestTLS(t)
	synctest.Test(t, func(t *testing.T) {
		ln := &memoryListener{conns: make(chan net.Conn), closed: make(chan struct{})}
		h := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/cid/wait" {
				<-r.Context().Done()
				return
			}
			_, _ = io.WriteString(w, r.Proto)
		})
		stopped := make(chan error)
		go func() {
			stopped <- serve(t.Context(), nil, secure.Listen(ln, false), fastpath.Handler{Handler: h}, nil, capacity)
		}()
		t.Cleanup(func() { <-stopped })
		test(t, ln)
	})
}

func expectProtocol(t *testing.T, responses *bufio.Reader, want string) {
	t.Helper()
	resp, err := http.ReadResponse(responses, nil)
	if err != nil {
		t.Fatalf("got no response: %v", err)
	}
	if got, _ := io.ReadAll(resp.Body); string(got) != want {
		t.Errorf("got the body %q, want %q", got, want)
	}
}

func TestHTTP10OverTLS(t *testing.T) {
	withSecureServer(t, maxConns, func(t *testing.T, ln *memoryListener) {
		conn := tls.Client(ln.dial(t, "192.0.2.1"), &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"http/1.0"}})
		fmt.Fprint(conn, "GET /cid/a HTTP/1.0\r\n\r\n")
		expectProtocol(t, bufio.NewReader(conn), "HTTP/1.0")
	})
}

func TestIdleConnectionOutlastsThoseOfProxies(t *testing.T) {
	const cloudflareIdleTimeout = 900 * time.Second
	for _, path := range []string{"/cid/a", "/other"} {
		withSecureServer(t, maxConns, func(t *testing.T, ln *memoryListener) {
			conn := tls.Client(ln.dial(t, "192.0.2.1"), &tls.Config{InsecureSkipVerify: true})
			responses := bufio.NewReader(conn)
			for range 2 {
				fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: index\r\n\r\n", path)
				expectProtocol(t, responses, "HTTP/1.1")
				time.Sleep(cloudflareIdleTimeout + 10*time.Second)
			}
			if _, err := responses.ReadByte(); err != io.EOF {
				t.Errorf("%s: got %v from a connection that stays idle, want EOF", path, err)
			}
		})
	}
}

func expandLabel(secret []byte, label string, size int) []byte {
	label = "tls13 " + label
	info := append(append([]byte{0, byte(size), byte(len(label))}, label...), 0)
	key, _ := hkdf.Expand(sha256.New, secret, string(info), size)
	return key
}

// sealRecord returns a TLS 1.3 record, for the cipher suite TLS_AES_128_GCM_SHA256.
func sealRecord(secret []byte, sequence, contentType byte, content string) []byte {
	block, _ := aes.NewCipher(expandLabel(secret, "key", 16))
	aead, _ := cipher.NewGCM(block)
	nonce := expandLabel(secret, "iv", aead.NonceSize())
	nonce[len(nonce)-1] ^= sequence
	header := []byte{23, 3, 3, 0, byte(len(content) + 1 + aead.Overhead())}
	return aead.Seal(bytes.Clone(header), nonce, append([]byte(content), contentType), header)
}

// crypto/tls never starts a key update, so this test encrypts the client's records itself.
func TestKeyUpdateOnAnIdleConnection(t *testing.T) {
	const (
		handshake, applicationData = 22, 23
		updateBothKeys             = "\x18\x00\x00\x01\x01"
		request                    = "GET /cid/a HTTP/1.1\r\nHost: index\r\n\r\n"
	)
	withSecureServer(t, maxConns, func(t *testing.T, ln *memoryListener) {
		var keyLog bytes.Buffer
		socket := ln.dial(t, "192.0.2.1")
		conn := tls.Client(socket, &tls.Config{InsecureSkipVerify: true, KeyLogWriter: &keyLog})
		responses := bufio.NewReader(conn)
		fmt.Fprint(conn, request)
		expectProtocol(t, responses, "HTTP/1.1")
		if conn.ConnectionState().CipherSuite != tls.TLS_AES_128_GCM_SHA256 {
			t.Skip("this CPU has no AES instructions")
		}
		secret, _ := hex.DecodeString(regexp.MustCompile(`CLIENT_TRAFFIC_SECRET_0 \w+ (\w+)`).FindStringSubmatch(keyLog.String())[1])

		time.Sleep(3 * WriteTimeout)
		go func() {
			_, _ = socket.Write(sealRecord(secret, 1, handshake, updateBothKeys))
			_, _ = socket.Write(sealRecord(expandLabel(secret, "traffic upd", sha256.Size), 0, applicationData, request))
		}()
		expectProtocol(t, responses, "HTTP/1.1")
	})
}

func TestHTTP2ClientsShareTheLimitOnRequests(t *testing.T) {
	const capacity = 16
	withSecureServer(t, capacity, func(t *testing.T, ln *memoryListener) {
		newClient := func(addr string) func(path string) string {
			client := &http.Client{Transport: &http.Transport{
				DialContext:       func(context.Context, string, string) (net.Conn, error) { return ln.dial(t, addr), nil },
				TLSClientConfig:   &tls.Config{InsecureSkipVerify: true},
				ForceAttemptHTTP2: true,
			}}
			return func(path string) string {
				r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://index"+path, nil)
				resp, err := client.Do(r)
				if err != nil {
					return "aborted"
				}
				defer resp.Body.Close()
				return resp.Proto + " " + resp.Status
			}
		}
		expect := func(what, got, want string) {
			t.Helper()
			if got != want {
				t.Fatalf("%s: got %q, want %q", what, got, want)
			}
		}
		greedy, other := newClient("192.0.2.1"), newClient("192.0.2.2")
		ended := make(chan string, capacity)
		for range capacity {
			expect("a lookup beside waiting ones", greedy("/cid/a"), "HTTP/2.0 200 OK")
			go func() { ended <- greedy("/cid/wait") }()
			synctest.Wait()
		}
		expect("a lookup beyond the limit", greedy("/cid/a"), "HTTP/2.0 503 Service Unavailable")
		expect("a lookup of another client", other("/cid/a"), "HTTP/2.0 200 OK")
		expect("the lookup that has made room", <-ended, "aborted")
	})
}
