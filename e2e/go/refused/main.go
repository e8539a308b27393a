// Command refused moves a client with many watches to a server that has no room for them, and then back.
//
// The arguments are the addresses of a server with room and of a full one. A watched node changes while the client is
// away. The command prints how often the client connected to the full server, and fails if it never gets the event.
package main

import (
	"fmt"
	"log"
	"net"
	"os"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
)

const (
	watches = 5000
	refusal = 5 * time.Second
	timeout = 30 * time.Second
)

// route decides where the client connects. No connection is made while it is locked.
type route struct {
	sync.Mutex
	target   string
	attempts int
	last     net.Conn
}

func (r *route) dial(network, _ string, limit time.Duration) (conn net.Conn, err error) {
	r.Lock()
	defer r.Unlock()
	r.attempts++
	r.last, err = net.DialTimeout(network, r.target, limit)
	return r.last, err
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	roomy, full := os.Args[1], os.Args[2]
	way := &route{target: roomy}
	// With one address, the library would pause between its attempts.
	client, _, err := zk.Connect([]string{roomy, full}, timeout, zk.WithDialer(way.dial))
	check(err)
	writer, _, err := zk.Connect([]string{roomy}, timeout)
	check(err)
	_, err = client.Create("/changed", nil, 0, zk.WorldACL(zk.PermAll))
	check(err)
	_, _, changed, err := client.GetW("/changed")
	check(err)
	for number := range watches {
		_, _, _, err = client.ExistsW(fmt.Sprintf("/%05d", number))
		check(err)
	}

	way.Lock()
	check(way.last.Close())
	_, err = writer.Set("/changed", []byte("new"), -1)
	check(err)
	// The library sends this request before its watches, and takes the zxid of the reply.
	answered := make(chan struct{})
	go func() {
		_, _, err := client.Exists("/")
		for err != nil {
			_, _, err = client.Exists("/")
		}
		close(answered)
	}()
	time.Sleep(100 * time.Millisecond)
	way.target, way.attempts = full, 0
	way.Unlock()
	<-answered
	time.Sleep(refusal)

	way.Lock()
	way.target = roomy
	fmt.Println("attempts:", way.attempts)
	way.Unlock()
	select {
	case event := <-changed:
		fmt.Println(event.Type)
	case <-time.After(timeout):
		log.Fatal("the change was not reported")
	}
}
