package harness

import (
	"bytes"
	"os"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// longLinkMTU is the size of a jumbo frame. The link forwards packets in user space, so with smaller packets the CPU would limit its
	// throughput.
	longLinkMTU = 9000
	// longLinkQueue is the number of packets that can be in flight in each direction.
	longLinkQueue = 8192
)

// AddLongLink connects two machines with a link that delays every IP packet by half of roundTrip, so that TCP behaves as it does over a
// long distance. It does not need the kernel's network emulator (netem). Afterwards the two machines reach each other only through that
// link, at their usual addresses.
func (m *NetMachine) AddLongLink(peer *NetMachine, roundTrip time.Duration) {
	m.Net.T.Helper()
	near, far := m.openTunnel(peer), peer.openTunnel(m)
	var wg sync.WaitGroup
	wg.Go(func() { delayPackets(near, far, roundTrip/2) })
	wg.Go(func() { delayPackets(far, near, roundTrip/2) })
	m.Net.T.Cleanup(func() {
		_ = near.Close()
		_ = far.Close()
		wg.Wait()
	})
}

// openTunnel creates a TUN device in the machine's namespace, and routes the packets for peer through it.
func (m *NetMachine) openTunnel(peer *NetMachine) *os.File {
	t := m.Net.T
	t.Helper()
	const device = "long0"
	request, err := unix.NewIfreq(device)
	if err != nil {
		t.Fatal(err)
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	leave, err := m.Enter()
	if err != nil {
		t.Fatal(err)
	}
	defer leave()
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err == nil {
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	leave()
	if err != nil {
		t.Fatalf("create a TUN device: %v", err)
	}
	m.Run("ip", "link", "set", device, "mtu", strconv.Itoa(longLinkMTU), "txqueuelen", strconv.Itoa(longLinkQueue), "up")
	m.Run("ip", "route", "add", peer.Addr, "dev", device, "src", m.Addr)
	return os.NewFile(uintptr(fd), device)
}

// delayPackets reads packets from the first file, and writes each to the second after the delay. It returns when the first is closed.
func delayPackets(from, to *os.File, delay time.Duration) {
	type packet struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan packet, longLinkQueue)
	go func() {
		defer close(inFlight)
		buf := make([]byte, longLinkMTU)
		for {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			inFlight <- packet{bytes.Clone(buf[:n]), time.Now().Add(delay)}
		}
	}()
	for p := range inFlight {
		time.Sleep(time.Until(p.due))
		_, _ = to.Write(p.data) // TCP retransmits a lost packet
	}
}
