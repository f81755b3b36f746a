// Implements raw clients that count messages at a limited speed, and a line of limited speed.

package main

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"time"
)

// marker is the first byte of each counted payload, and occurs nowhere else.
const marker = "\x01"

type peer struct {
	net.Conn
	input    *bufio.Reader
	count    atomic.Int64
	isClosed atomic.Bool
}

func (r *run) connect(address, subscriptions string) *peer {
	conn := must(net.Dial("tcp", address))
	r.closeLater(conn)
	p := &peer{Conn: conn, input: bufio.NewReader(conn)}
	p.send("CONNECT {\"verbose\":false}\r\n" + subscriptions)
	p.roundTrip()
	return p
}

// send ignores errors, because the server may disconnect any client.
func (p *peer) send(text string) { io.WriteString(p, text) }

func (p *peer) roundTrip() {
	p.send("PING\r\n")
	for !strings.HasPrefix(must(p.input.ReadString('\n')), "PONG") {
	}
}

// readAt passes the input to `use` at `rate` bytes per second, and at full speed once the run has
// published everything. With a rate of 0 it reads nothing from the first publish to the last.
func (r *run) readAt(input io.Reader, rate float64, use func([]byte)) {
	buffer := make([]byte, int(max(4096, min(rate/200, 256*1024))))
	for due := time.Now(); ; {
		if rate == 0 && r.hasBegun.Load() {
			<-r.published
		}
		n, err := input.Read(buffer)
		use(buffer[:n])
		if err != nil {
			return
		}
		if floor := time.Now().Add(-50 * time.Millisecond); due.Before(floor) {
			due = floor
		}
		if rate > 0 && !r.isPublished() {
			due = due.Add(seconds(float64(n) / rate))
			time.Sleep(time.Until(due))
		}
	}
}

// countAt counts messages, and calls `onCount` with the count before each read that had some.
func (r *run) countAt(p *peer, rate float64, onCount func(before int64)) {
	r.readAt(p.input, rate, func(part []byte) {
		if n := int64(bytes.Count(part, []byte(marker))); n > 0 {
			onCount(p.count.Add(n) - n)
		}
	})
	p.isClosed.Store(true)
}

// line returns an address that leads to `target` once, with `rate` bytes per second on the way
// back.
func (r *run) line(target string, rate float64) string {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	r.closeLater(listener)
	go func() {
		near, err := listener.Accept()
		if err != nil {
			return
		}
		defer near.Close()
		far, err := net.Dial("tcp", target)
		if err != nil {
			return
		}
		defer far.Close()
		far.(*net.TCPConn).SetReadBuffer(256 * 1024)
		go io.Copy(far, near)
		r.readAt(far, rate, func(part []byte) { near.Write(part) })
	}()
	return listener.Addr().String()
}

func seconds(count float64) time.Duration { return time.Duration(count * float64(time.Second)) }
