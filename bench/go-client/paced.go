// This file defines the steady-rate workload.

package main

import (
	encoding "encoding/binary"
	"fmt"
	"sort"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// paced measures servers far from saturation. `rate` messages a second go into a stream that is at
// its size limit and on to a worker, on a schedule that does not wait for replies, so a pause
// delays every message that is sent during it. Core messages go alongside.
func paced(rate int) {
	const warmUp, span = 10 * time.Second, 15 * time.Second
	s := stream(client(0), jetstream.StreamConfig{Name: "E", Subjects: []string{"e.>"}, MaxBytes: 8 << 20})
	must(s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "w"}))
	var mu sync.Mutex
	var stored, core []float64
	began := time.Now()
	arrived := func(waits *[]float64, data []byte) {
		if sent := time.Duration(encoding.BigEndian.Uint64(data)); sent > warmUp {
			mu.Lock()
			*waits = append(*waits, float64((time.Since(began) - sent).Microseconds()))
			mu.Unlock()
		}
	}
	must(must(client(1).Consumer(ctx, "E", "w")).Consume(func(m jetstream.Msg) { arrived(&stored, m.Data()); m.Ack() }))
	must(client(1).Conn().Subscribe("live", func(m *nats.Msg) { arrived(&core, m.Data) }))
	publishers, live := []jetstream.JetStream{client(0), client(1), client(2)}, client(0).Conn()
	var cpu0 float64
	measured := 0
	for n := 0; time.Since(began) < warmUp+span; n++ {
		time.Sleep(time.Until(began.Add(time.Duration(n) * time.Second / time.Duration(rate))))
		body, now := make([]byte, 1024), time.Since(began)
		encoding.BigEndian.PutUint64(body, uint64(now))
		must(publishers[n%3].PublishAsync(fmt.Sprint("e.", n%1000), body, jetstream.WithMsgID(fmt.Sprint(n))))
		if n%5 == 0 {
			must(0, live.Publish("live", body))
		}
		if now > warmUp {
			if measured++; measured == 1 {
				cpu0, _ = usage()
			}
		}
	}
	until("the worker", time.Minute, func() bool { mu.Lock(); defer mu.Unlock(); return len(stored) >= measured })
	cpu, rss := usage()
	percentiles := func(waits []float64) string {
		sort.Float64s(waits)
		n := len(waits)
		return fmt.Sprintf("p50 %.0f us, p99 %.0f us, p999 %.0f us", waits[n/2], waits[n*99/100], waits[n*999/1000])
	}
	mu.Lock()
	fmt.Printf("paced: %s, cpu %.1f us, rss %.0f MiB\npaced-core: %s\n", percentiles(stored), (cpu-cpu0)*1e6/float64(measured), rss, percentiles(core))
}
