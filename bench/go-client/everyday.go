// This file defines the rows of the everyday workload.

package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand"
	"os"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A row is one thing that applications do. `prepare` returns the step that each of `clients`
// connections repeats, waiting for its result.
type row struct {
	name    string
	clients int
	prepare func() func(js jetstream.JetStream, client, n int)
}

func randomBytes(size int) []byte { b := make([]byte, size); rand.Read(b); return b }

func publisher(name string, size, inFlight int) func() func(jetstream.JetStream, int, int) {
	return func() func(jetstream.JetStream, int, int) {
		stream(client(0), jetstream.StreamConfig{Name: name, Subjects: []string{name + ".>"}, MaxBytes: 256 << 20})
		body := randomBytes(size)
		return func(js jetstream.JetStream, c, n int) {
			if inFlight == 1 {
				must(js.Publish(ctx, fmt.Sprint(name, ".", n%1000), body, jetstream.WithMsgID(fmt.Sprint(c, "-", n))))
				return
			}
			for i := range inFlight {
				m := &nats.Msg{Subject: fmt.Sprint(name, ".", i), Data: body, Header: nats.Header{"traceparent": {fmt.Sprintf("00-%032x-%016x-01", n, i)}}}
				must(js.PublishMsgAsync(m, jetstream.WithMsgID(fmt.Sprint(c, "-", n, "-", i))))
			}
			<-js.PublishAsyncComplete()
		}
	}
}

func filledBucket(name string) {
	kv := must(client(0).CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: name, History: 5, Replicas: replicas}))
	for i := range 100 {
		must(kv.Put(ctx, fmt.Sprint("k", i), randomBytes(256)))
	}
}

// perClient opens something once for each connection.
func perClient[T any](open func(jetstream.JetStream) T) func(jetstream.JetStream) T {
	var opened sync.Map
	return func(js jetstream.JetStream) T {
		v, ok := opened.Load(js)
		if !ok {
			v = open(js)
			opened.Store(js, v)
		}
		return v.(T)
	}
}

func bucketOf(name string) func(jetstream.JetStream) jetstream.KeyValue {
	filledBucket(name)
	return perClient(func(js jetstream.JetStream) jetstream.KeyValue { return must(js.KeyValue(ctx, name)) })
}

var rows = []row{
	{"publish-1", 1, publisher("P1", 1024, 1)},
	{"publish-16", 16, publisher("P16", 1024, 1)},
	{"publish-256", 256, publisher("P256", 1024, 1)},
	{"batches-of-100", 4, publisher("B", 1024, 100)},
	{"batches-16KiB", 2, publisher("L", 16384, 32)},
	{"job", 8, func() func(jetstream.JetStream, int, int) { // publish, fetch, confirmed acknowledgement
		s := stream(client(0), jetstream.StreamConfig{Name: "J", Subjects: []string{"J.>"}, Retention: jetstream.WorkQueuePolicy})
		must(s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "w"}))
		consumer, body := perClient(func(js jetstream.JetStream) jetstream.Consumer { return must(js.Consumer(ctx, "J", "w")) }), randomBytes(1024)
		return func(js jetstream.JetStream, c, n int) {
			must(js.Publish(ctx, "J.new", body))
			must(0, must(consumer(js).Next()).DoubleAck(ctx))
		}
	}},
	{"kv-get", 1, func() func(jetstream.JetStream, int, int) {
		kv := bucketOf("g")
		return func(js jetstream.JetStream, c, n int) { must(kv(js).Get(ctx, fmt.Sprint("k", n%100))) }
	}},
	{"kv-update", 8, func() func(jetstream.JetStream, int, int) { // compare and set
		kv, body, revisions := bucketOf("u"), randomBytes(256), make([]uint64, 8)
		return func(js jetstream.JetStream, c, n int) {
			// nats-server with replicas sometimes rejects an update that follows its own acknowledgement at
			// once.
			for tries := 0; ; tries++ {
				revision, err := kv(js).Update(ctx, fmt.Sprint("own", c), body, revisions[c])
				if err == nil || tries == 100 {
					revisions[c] = must(revision, err)
					return
				}
			}
		}
	}},
	{"kv-watch", 4, func() func(jetstream.JetStream, int, int) { // a short-lived consumer that reads 100 keys
		kv := bucketOf("w")
		return func(js jetstream.JetStream, c, n int) {
			watcher, seen := must(kv(js).WatchAll(ctx)), 0
			for <-watcher.Updates() != nil {
				seen++
			}
			if watcher.Stop(); seen != 100 {
				fail("a watcher saw", seen, "of 100 keys")
			}
		}
	}},
	{"object-8MiB", 1, func() func(jetstream.JetStream, int, int) { // put and get
		store, body := must(client(0).CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "o", Replicas: replicas})), randomBytes(8<<20)
		return func(js jetstream.JetStream, c, n int) {
			patient, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			must(store.Put(patient, jetstream.ObjectMeta{Name: fmt.Sprint(n % 4)}, bytes.NewReader(body)))
			must(io.Copy(io.Discard, must(store.Get(patient, fmt.Sprint(n%4)))))
		}
	}},
	{"request-32", 32, func() func(jetstream.JetStream, int, int) {
		for i := range 4 {
			nc := client(i).Conn()
			must(nc.QueueSubscribe("svc", "q", func(m *nats.Msg) { m.Respond(m.Data) }))
			must(0, nc.Flush())
		}
		time.Sleep(200 * time.Millisecond)
		body := randomBytes(1024)
		return func(js jetstream.JetStream, c, n int) { must(js.Conn().Request("svc", body, time.Minute)) }
	}},
	{"fan-out", 1, func() func(jetstream.JetStream, int, int) { // a burst, until every subscriber has it
		const subscribers, burst = 20, 50
		var pending sync.WaitGroup
		for i := range subscribers {
			nc := client(i).Conn()
			must(nc.Subscribe("feed", func(*nats.Msg) { pending.Done() }))
			must(0, nc.Flush())
		}
		time.Sleep(200 * time.Millisecond)
		body := randomBytes(1024)
		return func(js jetstream.JetStream, c, n int) {
			pending.Add(subscribers * burst)
			for range burst {
				check(js.Conn().Publish("feed", body))
			}
			pending.Wait()
		}
	}},
}

// everyday runs each row on the same servers: `seconds` to warm up, then `seconds` measured.
// ROWS=a,b selects rows and their order. WARM_UP=3s sets another warm-up. Zero seconds only check
// that the rows work.
func everyday(seconds int) {
	stream(client(0), jetstream.StreamConfig{Name: "READY"})
	for _, r := range selectedRows() {
		step := r.prepare()
		span := max(time.Duration(seconds)*time.Second, 50*time.Millisecond)
		// Connecting under load would outlast the warm-up, and the CPU time would then miss part of the
		// measured span.
		clients := make([]jetstream.JetStream, r.clients)
		for c := range clients {
			clients[c] = client(c + nearLeader(r))
		}
		from := time.Now().Add(span)
		if warmUp := os.Getenv("WARM_UP"); warmUp != "" {
			from = time.Now().Add(must(time.ParseDuration(warmUp)))
		}
		var mu sync.Mutex
		var waits []float64
		var rate float64
		var group sync.WaitGroup
		for c, js := range clients {
			group.Add(1)
			go func() {
				defer group.Done()
				defer js.Conn().Close()
				// A step that crosses either end of the span counts with its whole duration, so that slow steps
				// are not undercounted.
				var own []float64
				var busy time.Duration
				for n := 0; len(own) == 0 || time.Now().Before(from.Add(span)); n++ {
					began := time.Now()
					step(js, c, n)
					if took := time.Since(began); began.Add(took).After(from) {
						own, busy = append(own, took.Seconds()*1e6), busy+took
					}
				}
				mu.Lock()
				defer mu.Unlock()
				waits, rate = append(waits, own...), rate+float64(len(own))/busy.Seconds()
			}()
		}
		time.Sleep(time.Until(from))
		cpu0, _ := usage()
		group.Wait()
		cpu, rss := usage()
		sort.Float64s(waits)
		n := len(waits)
		fmt.Printf("%s: rate %.1f /s, p50 %.0f us, p99 %.0f us, cpu %.1f us, rss %.0f MiB\n", r.name, rate, waits[n/2], waits[n*99/100], (cpu-cpu0)*1e6/float64(n), rss)
	}
}

func selectedRows() (selected []row) {
	if os.Getenv("ROWS") == "" {
		return rows
	}
	for name := range strings.SplitSeq(os.Getenv("ROWS"), ",") {
		at := slices.IndexFunc(rows, func(r row) bool { return r.name == name })
		if at < 0 {
			fail("unknown row", name)
		}
		selected = append(selected, rows[at])
	}
	return selected
}

// nearLeader connects a lone publisher to its stream's leader, so that the row does not depend on
// where the leader happens to be.
func nearLeader(r row) int {
	if r.name != "publish-1" || replicas == 1 {
		return 0
	}
	leader := must(client(0).Stream(ctx, "P1")).CachedInfo().Cluster.Leader
	return slices.IndexFunc(servers, func(s *server) bool { return s.Name == leader })
}
