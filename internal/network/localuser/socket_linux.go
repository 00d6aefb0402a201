package localuser

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/netip"

	"golang.org/x/sys/unix"
)

// These types mirror inet_diag_sockid, inet_diag_req_v2 and inet_diag_msg of linux/inet_diag.h. Ports are in network byte order.
type (
	socketID struct {
		SourcePort, DestinationPort [2]byte
		Source, Destination         [16]byte
		Interface                   uint32
		Cookie                      uint64
	}
	diagRequest struct {
		Header                   unix.NlMsghdr
		Family, Protocol, Ext, _ uint8
		States                   uint32
		ID                       socketID
	}
	diagResponse struct {
		Header                         unix.NlMsghdr
		Family, State, Timer, Retries  uint8
		ID                             socketID
		Expires, ReadQueue, WriteQueue uint32
		User, Inode                    uint32
	}
)

// socketOwner returns the ID of the user who has created the socket that is connected from one address to another. It costs the kernel
// one lookup in a hash table.
func socketOwner(_ context.Context, from, to netip.AddrPort) (int, error) {
	request := diagRequest{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, States: math.MaxUint32}
	request.Header = unix.NlMsghdr{Len: uint32(binary.Size(request)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	if from.Addr().Is4() {
		request.Family = unix.AF_INET
	}
	id := &request.ID
	binary.BigEndian.PutUint16(id.SourcePort[:], from.Port())
	binary.BigEndian.PutUint16(id.DestinationPort[:], to.Port())
	copy(id.Source[:], from.Addr().AsSlice())
	copy(id.Destination[:], to.Addr().AsSlice())
	id.Cookie = math.MaxUint64 // INET_DIAG_NOCOOKIE

	socket, err := askKernel(request)
	if err != nil {
		return 0, fmt.Errorf("sock_diag: %w", err)
	}
	// Without a match, the kernel returns any listener on the source port. A socket that its process has closed has no inode, and may
	// be reported as root's. A client could otherwise send a request and close its socket before the check.
	if socket.ID.DestinationPort != id.DestinationPort || socket.Inode == 0 {
		return 0, errNoSocket
	}
	return int(socket.User), nil
}

func askKernel(request diagRequest) (response diagResponse, err error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return response, err
	}
	defer unix.Close(fd)
	kernel := &unix.SockaddrNetlink{Family: unix.AF_NETLINK}
	encoded, _ := binary.Append(nil, binary.NativeEndian, request) // the type has a fixed size
	if err := unix.Sendto(fd, encoded, 0, kernel); err != nil {
		return response, err
	}
	// The kernel has queued the response when Sendto returns. Only privileged processes can send to this socket.
	buf := make([]byte, 1024)
	n, _, err := unix.Recvfrom(fd, buf, unix.MSG_DONTWAIT)
	if err != nil {
		return response, err
	}
	var failure struct {
		Header unix.NlMsghdr
		Errno  int32 // negative
	}
	if _, err := binary.Decode(buf[:n], binary.NativeEndian, &failure); err == nil && failure.Header.Type == unix.NLMSG_ERROR {
		return response, unix.Errno(-failure.Errno)
	}
	if _, err := binary.Decode(buf[:n], binary.NativeEndian, &response); err != nil || response.Header.Type != unix.SOCK_DIAG_BY_FAMILY {
		return response, errors.New("unexpected response")
	}
	return response, nil
}
