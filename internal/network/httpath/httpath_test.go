package httpath

import (
	"testing"

	"github.com/multiformats/go-multiaddr"
)

func TestAddressesWithHTTPathAreRead(t *testing.T) {
	const text = "/dns/pub.example.com/https/httpath/a%2Fb"
	a, err := multiaddr.NewMultiaddr(text)
	if err != nil {
		t.Fatal(err)
	}
	again, err := multiaddr.NewMultiaddrBytes(a.Bytes())
	if err != nil || again.String() != text {
		t.Errorf("got %s, %v", again, err)
	}
	value := append(multiaddr.CodeToVarint(Code), 3, 'a', '/', 'b')
	if a, err := multiaddr.NewMultiaddrBytes(value); err == nil {
		t.Errorf("an unescaped slash is accepted: %s", a)
	}
}
