// Command floor does the least that an indexer on net/http must do for an announce of one small advertisement: three
// requests, two signature checks and a log write. Its CPU time is the baseline of the live workload of command sidebyside.
//
// It indexes nothing, and acknowledges an announce without waiting for the disk. It uses only the standard library, so
// that changes to Signpost do not move the baseline. It accepts JSON announces of dag-json publishers on loopback.
package main

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/netip"
	"os"
	"time"
)

const (
	maxBodyBytes = 1 << 20
	syncEvery    = 500 * time.Millisecond
)

// floor handles announces. Verifying a signature takes the same time for any key, so it verifies one of its own.
type floor struct {
	scheme    string
	key       ed25519.PublicKey
	signature []byte
	log       *os.File
}

func main() {
	listen := flag.String("listen", "127.0.0.1:0", "`address` for announces")
	logFile := flag.String("log", "floor.wal", "`file` to which entries are written")
	scheme := flag.String("scheme", "http", "URL `scheme` of the publishers")
	flag.Parse()

	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		log.Fatal(err)
	}
	f := &floor{scheme: *scheme, key: public, signature: ed25519.Sign(private, nil)}
	f.log, err = os.Create(*logFile)
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		for range time.Tick(syncEvery) {
			if err := f.log.Sync(); err != nil {
				log.Fatal(err)
			}
		}
	}()
	log.Fatal(http.ListenAndServe(*listen, f))
}

func (f *floor) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := f.ingest(http.MaxBytesReader(w, r.Body, maxBodyBytes)); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// link is a CID in dag-json.
type link struct {
	CID string `json:"/"`
}

func (f *floor) ingest(announce io.Reader) error {
	publisher, err := readPublisher(announce)
	if err != nil {
		return err
	}
	base := f.scheme + "://" + publisher.String() + "/ipni/v1/ad/"
	var head struct{ Head link }
	if _, err := get(base+"head", &head); err != nil {
		return err
	}
	var ad struct{ Entries link }
	if _, err := get(base+head.Head.CID, &ad); err != nil {
		return err
	}
	for range 2 { // the head and the advertisement
		if !ed25519.Verify(f.key, nil, f.signature) {
			return errors.New("invalid signature")
		}
	}
	entries, err := get(base+ad.Entries.CID, &struct{}{})
	if err != nil {
		return err
	}
	_, err = f.log.Write(entries)
	return err
}

// readPublisher returns the first address of an announce. That address must start with /ip4/IP/tcp/PORT, which is
// encoded as a byte for each protocol, followed by its value.
func readPublisher(body io.Reader) (netip.AddrPort, error) {
	const ip4, tcp = 4, 6
	var announce struct{ Addrs [][]byte }
	if err := json.NewDecoder(body).Decode(&announce); err != nil {
		return netip.AddrPort{}, err
	}
	if len(announce.Addrs) > 0 {
		addr := announce.Addrs[0]
		if len(addr) >= 8 && addr[0] == ip4 && addr[1] == 127 && addr[5] == tcp {
			return netip.AddrPortFrom(netip.AddrFrom4([4]byte(addr[1:5])), binary.BigEndian.Uint16(addr[6:])), nil
		}
	}
	return netip.AddrPort{}, errors.New("the announce must start with an IPv4 loopback address")
}

// get fetches a block, hashes it, and decodes it into the given value.
func get(url string, into any) ([]byte, error) {
	resp, err := http.Get(url)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxBodyBytes))
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: status %d", url, resp.StatusCode)
	}
	_ = sha256.Sum256(body)
	return body, json.Unmarshal(body, into)
}
