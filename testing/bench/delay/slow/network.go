package main

import (
	"bytes"
	"log"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// The offsets of the addresses in an IPv4 header.
const sourceAt, destinationAt, headerBytes = 12, 16, 20

// mirror gives this machine the address near, and makes far a second way to it, on which each packet takes delay.
//
// Packets to far return with their addresses swapped, which keeps all checksums valid. Many kernels lack netem.
func mirror(near, far string, delay time.Duration) {
	device, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	must("open /dev/net/tun", err)
	request, err := unix.NewIfreq("slow")
	must("name the network device", err)
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	must("create the network device", unix.IoctlIfreq(device, unix.TUNSETIFF, request))
	// Large packets replace the segmentation offload of a real network card.
	for _, line := range []string{"link set lo up", "addr add " + near + " peer " + far + " dev slow", "link set slow mtu 65000 up"} {
		if run(strings.Fields("ip "+line)...) != 0 {
			log.Fatalf("cannot set up the network: ip %s failed", line)
		}
	}
	buffer := make([]byte, 1<<16)
	receive := func() ([]byte, bool) {
		length, err := unix.Read(device, buffer)
		if err != nil || length < headerBytes || buffer[0]>>4 != 4 {
			return nil, false
		}
		packet := bytes.Clone(buffer[:length])
		copy(packet[sourceAt:], buffer[destinationAt:headerBytes])
		copy(packet[destinationAt:], buffer[sourceAt:destinationAt])
		return packet, true
	}
	go hold(device, delay, receive, func(packet []byte) {
		_, err := unix.Write(device, packet)
		must("deliver a packet", err)
	})
}
