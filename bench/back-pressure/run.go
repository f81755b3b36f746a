// Runs one cell on fresh servers, and measures the loss and the delay of healthy receivers.

package main

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"midge/bench/launcher"
)

const (
	blockBytes = 64_000
	// Publishers stop early after this time, so longer delays are understated.
	maxPublishTime = 40 * time.Second
	// A run ends when its receivers have been silent for this long.
	quietTime = 3 * time.Second
	// A progress message or an acknowledged message follows each so many blocks.
	blocksPerMark = 64
	// A subscriber pauses after this many bytes.
	pauseAfterBytes = 20 * megabyte
)

type result struct {
	LostPercent float64
	// The longest delay of a healthy receiver in seconds, or 0 if there is none.
	Delay float64
}

type run struct {
	cell
	hub, edge string
	// The server of the publishers.
	origin    string
	hasBegun  atomic.Bool
	began     time.Time
	published chan struct{}
	lock      sync.Mutex
	delay     time.Duration
	cleanups  []func()
}

func (r *run) closeLater(c io.Closer) { r.cleanups = append(r.cleanups, func() { c.Close() }) }

func (r *run) isPublished() bool {
	select {
	case <-r.published:
		return true
	default:
		return false
	}
}

// dueAt returns when the schedule has published so many bytes.
func (r *run) dueAt(bytes float64) time.Time {
	if r.rate == 0 {
		return r.began
	}
	return r.began.Add(seconds(bytes / r.rate))
}

func (r *run) noteDelay(due time.Time) {
	r.lock.Lock()
	defer r.lock.Unlock()
	r.delay = max(r.delay, time.Since(due))
}

func (r *run) startServer(binary, settings string) string {
	cluster := must(launcher.New(binary, 1))
	server := cluster[0]
	r.cleanups = append(r.cleanups, func() { cluster.Remove(false) })
	if r.has("stream") || r.has("worker") {
		settings += fmt.Sprintf("\njetstream { store_dir: %q }", server.Store)
	}
	check(server.Launch(settings))
	await("the server", server.IsHealthy)
	return server.Address
}

func await(what string, isReady func() bool) {
	for until := time.Now().Add(30 * time.Second); !isReady(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(until) {
			panic(what + " is not ready")
		}
	}
}

func (r *run) client(address string) *nats.Conn {
	conn := must(nats.Connect(address, nats.NoReconnect()))
	r.cleanups = append(r.cleanups, conn.Close)
	return conn
}

func (r *run) startServers(binary string) {
	settings := ""
	if r.limit != "" {
		settings = "max_pending: " + r.limit
	}
	if r.link == "" {
		r.hub = r.startServer(binary, settings)
		r.edge, r.origin = r.hub, r.hub
		return
	}
	address, route := launcher.FreeAddress(), launcher.FreeAddress()
	hub := fmt.Sprintf("%s\nleafnodes { listen: %q, compression: off, no_advertise: true }", settings, address)
	if r.source == "route" {
		hub += fmt.Sprintf("\ncluster { name: c, listen: %q }", route)
	}
	r.hub = r.startServer(binary, hub)
	switch r.source {
	case "route":
		cluster := fmt.Sprintf(`cluster { name: c, listen: %q, routes: ["nats://%s"] }`, launcher.FreeAddress(), route)
		r.origin = r.startServer(binary, fmt.Sprintf("server_name: origin\n%s\n%s", settings, cluster))
	case "leaf":
		r.origin = r.startServer(binary, fmt.Sprintf(`server_name: origin, leafnodes { remotes: [{ url: "nats://%s", compression: off }] }`, address))
	default:
		r.origin = r.hub
	}
	remote := fmt.Sprintf(`{ url: "nats://%s", compression: off }`, r.line(address, r.reads[0]))
	r.edge = r.startServer(binary, fmt.Sprintf("server_name: edge\nmax_pending: 512MB\nleafnodes { remotes: [%s] }", remote))
}

func (r *run) subject(index int) string {
	if r.spread == "subjects" {
		return fmt.Sprint("rows.", index%len(r.reads))
	}
	return "rows.0"
}

func (r *run) startSubscribers() (peers []*peer) {
	for index, rate := range r.reads {
		subject := r.subject(index)
		if r.spread == "queue" {
			subject += " workers"
		}
		if r.link != "" {
			rate = unlimited
		}
		p := r.connect(r.edge, fmt.Sprintf("SUB %s 1\r\nSUB inbox 2\r\n", subject))
		pause := sync.OnceFunc(func() { time.Sleep(seconds(r.pauseSeconds)) })
		go r.countAt(p, rate, func(before int64) {
			if int(before)*r.size >= pauseAfterBytes {
				pause()
			}
		})
		peers = append(peers, p)
	}
	if r.link != "" {
		// Interest crosses the link in order, so this follows the subscriptions above.
		must(r.client(r.edge).Subscribe("linked", func(m *nats.Msg) { m.Respond(nil) }))
		asker := r.client(r.origin)
		await("the link", func() bool { _, err := asker.Request("linked", nil, time.Second); return err == nil })
	}
	return peers
}

// witness starts a healthy subscriber whose messages are due after each `bytes` of the schedule.
func (r *run) witness(subject string, bytes float64) {
	p := r.connect(r.hub, fmt.Sprintf("SUB %s 1\r\n", subject))
	go r.countAt(p, unlimited, func(before int64) { r.noteDelay(r.dueAt(float64(before) * bytes)) })
}

// startCompany returns what a healthy client does repeatedly, or nil. The slow subscriber uses the
// same service or consumer.
func (r *run) startCompany(slow *peer) func() {
	if r.has("progress") {
		r.witness("progress", blocksPerMark*blockBytes)
	}
	if r.has("stream") {
		js := must(r.client(r.hub).JetStream())
		must(js.AddStream(&nats.StreamConfig{Name: "ROWS", Subjects: []string{"rows.*"}, Storage: nats.MemoryStorage, MaxBytes: 8 << 20}))
		count := 0.0
		must(r.client(r.hub).Subscribe("stored", func(*nats.Msg) {
			r.noteDelay(r.dueAt(count * blocksPerMark * blockBytes))
			count++
		}))
	}
	if r.has("service") {
		service, healthy := r.client(r.hub), r.client(r.origin)
		must(service.Subscribe("lookup", func(m *nats.Msg) { m.Respond([]byte("ok")) }))
		check(service.Flush())
		r.quietTap()
		return func() {
			slow.send(strings.Repeat("PUB lookup inbox 0\r\n\r\n", 2))
			time.Sleep(50 * time.Millisecond)
			defer r.noteDelay(time.Now())
			healthy.Request("lookup", nil, maxPublishTime)
		}
	}
	if r.has("worker") {
		js := must(r.client(r.hub).JetStream())
		must(js.AddStream(&nats.StreamConfig{Name: "JOBS", Subjects: []string{"jobs"}, Storage: nats.MemoryStorage}))
		healthy := must(js.PullSubscribe("jobs", "w", nats.AckWait(time.Hour)))
		next := "$JS.API.CONSUMER.MSG.NEXT.JOBS.w"
		if r.link != "" {
			// The API does not cross a link between two JetStream systems, so a hub client asks.
			slow = r.connect(r.hub, "")
		}
		r.quietTap()
		return func() {
			slow.send(fmt.Sprintf("PUB %s inbox 1\r\n1\r\n", next))
			js.Publish("jobs", nil)
			time.Sleep(50 * time.Millisecond)
			js.Publish("jobs", nil)
			defer r.noteDelay(time.Now())
			healthy.Fetch(1, nats.MaxWait(maxPublishTime))
		}
	}
	if r.has("tap") {
		r.witness("rows.*", float64(r.size))
	}
	return nil
}

// quietTap starts the cell's tap, if it has one, without measuring its delay.
func (r *run) quietTap() {
	if r.has("tap") {
		go r.countAt(r.connect(r.hub, "SUB rows.* 1\r\n"), unlimited, func(int64) {})
	}
}

// publish sends one publisher's share of the schedule, and returns the number of messages.
func (r *run) publish(p *peer) (sent int64) {
	payload := marker + strings.Repeat("x", r.size-1)
	each := max(1, blockBytes/r.size)
	var block []byte
	for index := range each {
		block = fmt.Appendf(block, "PUB %s %d\r\n%s\r\n", r.subject(index), r.size, payload)
	}
	step := float64(each * r.size * r.publishers)
	for index := 0; float64(index)*step < r.bytes && time.Since(r.began) < maxPublishTime; index++ {
		time.Sleep(time.Until(r.dueAt(float64(index) * step)))
		if index%blocksPerMark == 0 && r.has("progress") {
			p.send("PUB progress 1\r\n" + marker + "\r\n")
		}
		if index%blocksPerMark == 0 && r.has("stream") {
			p.send("PUB rows.mark stored 0\r\n\r\n")
		}
		must(p.Write(block))
		sent += int64(each)
	}
	p.roundTrip()
	return sent
}

func measure(binary string, c cell) result {
	r := &run{cell: c, published: make(chan struct{})}
	defer func() {
		for _, cleanup := range r.cleanups {
			cleanup()
		}
	}()
	r.startServers(binary)
	subscribers := r.startSubscribers()
	repeated := r.startCompany(subscribers[0])
	var publishers []*peer
	for range c.publishers {
		publishers = append(publishers, r.connect(r.origin, ""))
	}
	counts := make(chan int64)
	r.began = time.Now()
	r.hasBegun.Store(true)
	for _, p := range publishers {
		go func() { counts <- r.publish(p) }()
	}
	// The repeated action also meets the backlog that remains after the last publish.
	for repeated != nil && time.Since(r.began) < 12*time.Second {
		repeated()
		time.Sleep(200 * time.Millisecond)
	}
	var expected int64
	for range publishers {
		expected += <-counts
	}
	close(r.published)
	if c.spread == "" {
		expected *= int64(len(subscribers))
	}
	received := settle(subscribers, expected)
	r.lock.Lock()
	defer r.lock.Unlock()
	return result{100 * float64(expected-received) / float64(expected), r.delay.Seconds()}
}

// settle returns how many messages the subscribers have received in the end.
func settle(subscribers []*peer, expected int64) (received int64) {
	for changedAt := time.Now(); time.Since(changedAt) < quietTime; {
		time.Sleep(200 * time.Millisecond)
		sum, isOpen := int64(0), false
		for _, p := range subscribers {
			isOpen = isOpen || !p.isClosed.Load()
			sum += p.count.Load()
		}
		if sum == expected || !isOpen {
			return sum
		}
		if sum != received {
			received, changedAt = sum, time.Now()
		}
	}
	return received
}
