package main

import (
	"net"
	"os"
	"time"
)

const (
	notifyTimeout = time.Second
	// joinPatience is how long systemctl start waits for a machine that is itself waiting for the other machines of a new pool. They
	// may be started only after the command has returned.
	joinPatience = 10 * time.Second
)

// notifySystemd ends the start of a service with Type=notify; see sd_notify(3). It does nothing for other processes, and may be called
// repeatedly.
func (s *service) notifySystemd() {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return
	}
	if err := sendDatagram(socket, "READY=1"); err != nil {
		s.log.Warn("cannot tell systemd that the service is ready", "err", err)
	}
}

func sendDatagram(socket, message string) error {
	conn, err := net.DialTimeout("unixgram", socket, notifyTimeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(notifyTimeout)); err != nil {
		return err
	}
	_, err = conn.Write([]byte(message))
	return err
}
