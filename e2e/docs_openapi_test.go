package e2e

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/google/go-cmp/cmp"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// exampleAddr is the address of the provider and publisher in the examples of the OpenAPI document.
const exampleAddr = "/ip4/203.0.113.7/tcp/3104/http"

// exampleTime matches the timestamps, which differ between an example and the real response.
var exampleTime = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)`)

// TestOpenAPIExamplesAreReal sends the example requests of the OpenAPI document to an index, and compares its responses with the example
// responses. Every lookup route must have them.
func TestOpenAPIExamplesAreReal(t *testing.T) {
	t.Parallel()
	index := harness.StartServed(t, harness.WorkDir(t), "index", "--allow-private")
	served, err := harness.Get(index.HTTP+"/openapi.json", harness.AsJSON)
	if err != nil {
		t.Fatal(err)
	}
	doc, err := openapi3.NewLoader().LoadFromData(served.Body)
	if err != nil {
		t.Fatal(err)
	}

	chain := harness.NewChain(t, "example")
	block, err := multihash.Sum([]byte("hello world"), multihash.SHA2_256, -1)
	if err != nil {
		t.Fatal(err)
	}
	ad := chain.Ad("greetings", chain.Entries([]multihash.Multihash{block}, 1)[0])
	ad.Addresses, ad.Metadata = []string{exampleAddr}, []byte{0xa0, 0x12, 0x00}
	chain.Push(ad)
	client := exampleClient{base: index.HTTP, publisher: chain}

	harness.Eventually(t, "the example announce is accepted", func() error {
		_, err := client.send(http.MethodPut, "/announce", doc.Paths.Value("/announce").Put, http.StatusNoContent)
		return err
	})
	// The other JSON routes of the port describe the index or its recent work, not the content.
	needNone := []string{
		"/health", "/stats", "/openapi.json", "/metering/providers", "/metering/providers/{provider}", "/sync/status/{publisher}",
	}
	for path, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			ok := op.Responses.Status(http.StatusOK)
			if ok == nil || ok.Value.Content[harness.AsJSON] == nil {
				continue
			}
			want := ok.Value.Content[harness.AsJSON].Example
			isLookup := slices.Contains(op.Tags, "find") || slices.Contains(op.Tags, "routing")
			if want != nil {
				harness.Eventually(t, method+" "+path+" responds as in its example", func() error { return client.check(method, path, op, want) })
			} else if isLookup && !strings.HasPrefix(path, "/signpost/") && !slices.Contains(needNone, path) {
				t.Errorf("%s %s has no example", method, path)
			}
		}
	}
}

// exampleClient sends example requests. On the wire, the publisher has an address on loopback instead of exampleAddr.
type exampleClient struct {
	base      string
	publisher *harness.Chain
}

// announced returns an address of the publisher in the form that it has in an announce.
func (c exampleClient) announced(addr string) []byte {
	binary := multiaddr.StringCast(addr + "/p2p/" + c.publisher.ID.String()).Bytes()
	return base64.StdEncoding.AppendEncode(nil, binary)
}

// send sends the example request of an operation, and returns the body of a response with the wanted status.
func (c exampleClient) send(method, path string, op *openapi3.Operation, wantStatus int) ([]byte, error) {
	for _, p := range op.Parameters {
		path = strings.ReplaceAll(path, "{"+p.Value.Name+"}", fmt.Sprint(p.Value.Example))
	}
	var body []byte
	if op.RequestBody != nil {
		encoded, err := json.Marshal(op.RequestBody.Value.Content[harness.AsJSON].Example)
		if err != nil {
			return nil, err
		}
		body = bytes.ReplaceAll(encoded, c.announced(exampleAddr), c.announced(c.publisher.Addr.String()))
	}
	req, err := http.NewRequest(method, c.base+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", harness.AsJSON)
	req.Header.Set("Content-Type", harness.AsJSON)
	resp, err := harness.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.Status != wantStatus {
		return nil, fmt.Errorf("got status %d and %q, want %d", resp.Status, resp.Body, wantStatus)
	}
	return bytes.ReplaceAll(resp.Body, []byte(c.publisher.Addr.String()), []byte(exampleAddr)), nil
}

// check compares the response to the example request of an operation with the example response.
func (c exampleClient) check(method, path string, op *openapi3.Operation, example any) error {
	body, err := c.send(method, path, op, http.StatusOK)
	if err != nil {
		return err
	}
	encoded, err := json.Marshal(example)
	if err != nil {
		return err
	}
	var got, want any
	for value, text := range map[*any][]byte{&got: body, &want: encoded} {
		if err := json.Unmarshal(exampleTime.ReplaceAll(text, []byte("time")), value); err != nil {
			return err
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		return fmt.Errorf("got %s, which differs from the example:\n%s", body, diff)
	}
	return nil
}
