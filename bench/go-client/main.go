// This program starts one or three servers and runs a workload against them with the official Go
// client. bench/workloads/everyday.ts builds and runs it. CPU time, memory and disk space are the
// totals of all servers. bench/launcher and transport.go list the environment variables.
package main

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"os/signal"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"midge/bench/launcher"
)

type server = launcher.Server

var (
	servers   launcher.Cluster
	endpoints []endpoint
	replicas  int
	ctx       = context.Background()
)

// failing is never unlocked, so that clients which fail while the servers stop do not interrupt the
// cleanup.
var failing sync.Mutex

func fail(what ...any) {
	failing.Lock()
	fmt.Println(append([]any{"FAILED:"}, what...)...)
	servers.Remove(false)
	os.Exit(1)
}
func check(err error) { must(0, err) }
func must[T any](v T, err error) T {
	if err != nil {
		fail(err)
	}
	return v
}
func until(what string, limit time.Duration, holds func() bool) time.Duration {
	began := time.Now()
	for !holds() {
		if time.Since(began) > limit {
			fail("gave up waiting for", what)
		}
		time.Sleep(50 * time.Millisecond)
	}
	return time.Since(began)
}

// usage returns CPU seconds and resident MiB of all servers.
func usage() (cpu, rss float64) {
	for _, s := range servers {
		rss += float64(s.StatusMiB("VmRSS"))
	}
	return servers.CPUSeconds(), rss
}
func diskMiB() string {
	du := exec.Command("du", "-smc")
	for _, s := range servers {
		du.Args = append(du.Args, s.Store)
	}
	out, _ := du.Output()
	fields := strings.Fields("? total " + string(out))
	return fields[len(fields)-2]
}
func boot(binary string) {
	servers = must(launcher.New(binary, replicas))
	for _, s := range servers {
		opened, settings := openEndpoint(s)
		endpoints = append(endpoints, opened)
		check(servers.Launch(s, "", settings))
	}
	for _, s := range servers {
		until("the start", time.Minute, s.IsHealthy)
	}
	awaitRoutes()
}

// awaitRoutes waits until requests pass between all servers. nats-server is healthy as soon as it
// reaches the meta leader.
func awaitRoutes() {
	var earlier []*nats.Conn
	for i, s := range servers {
		nc, subject := client(i).Conn(), "ready."+s.Name
		defer nc.Close()
		must(nc.Subscribe(subject, func(m *nats.Msg) { m.Respond(nil) }))
		for _, other := range earlier {
			until("a route", time.Minute, func() bool { _, err := other.Request(subject, nil, 100*time.Millisecond); return err == nil })
		}
		earlier = append(earlier, nc)
	}
}
func client(i int) jetstream.JetStream {
	to := endpoints[i%replicas]
	options := []nats.Option{nats.MaxReconnects(-1), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}), nats.ReconnectWait(50 * time.Millisecond)}
	nc := must(nats.Connect(to.url, append(options, to.options...)...))
	return must(jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(1024), jetstream.WithDefaultTimeout(time.Minute)))
}
func stream(js jetstream.JetStream, config jetstream.StreamConfig) (s jetstream.Stream) {
	config.Replicas = replicas
	until("a stream", time.Minute, func() bool {
		short, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		var err error
		s, err = js.CreateStream(short, config)
		return err == nil
	})
	return
}
func fill(js jetstream.JetStream, count int, body []byte, subject func(int) string) {
	for i := range count {
		must(js.PublishAsync(subject(i), body, jetstream.WithStallWait(time.Minute)))
	}
	select {
	case <-js.PublishAsyncComplete():
	case <-time.After(time.Minute):
		fail("publishes were not acknowledged")
	}
}

// services: 100 connections each publish and wait, to 50 work queues, each with two workers that
// acknowledge.
func services(seconds int) {
	var mu sync.Mutex
	var waits []float64
	var done atomic.Int64
	for i := range 50 {
		s := stream(client(0), jetstream.StreamConfig{Name: fmt.Sprint("Q", i), Subjects: []string{fmt.Sprint("q", i, ".>")}, Retention: jetstream.WorkQueuePolicy})
		must(s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "w"}))
		for w := range 2 {
			c := must(client(i+w).Consumer(ctx, fmt.Sprint("Q", i), "w"))
			must(c.Consume(func(m jetstream.Msg) { m.Ack(); done.Add(1) }))
		}
	}
	var group sync.WaitGroup
	var errors atomic.Int64
	cpu0, _ := usage()
	end := time.Now().Add(time.Duration(seconds) * time.Second)
	for p := range 100 {
		js := client(p)
		group.Add(1)
		go func() {
			defer group.Done()
			body := make([]byte, 512)
			for n := 0; time.Now().Before(end); n++ {
				began := time.Now()
				if _, err := js.Publish(ctx, fmt.Sprint("q", rand.Intn(50), ".", rand.Intn(100000)), body, jetstream.WithMsgID(fmt.Sprint(p, "-", n))); err != nil {
					errors.Add(1)
					continue
				}
				mu.Lock()
				waits = append(waits, time.Since(began).Seconds()*1000)
				mu.Unlock()
			}
		}()
	}
	group.Wait()
	until("the workers", time.Minute, func() bool { return int(done.Load()) >= len(waits) })
	cpu, rss := usage()
	sort.Float64s(waits)
	n := len(waits)
	fmt.Printf("services: rate %d /s, p50 %.1f ms, p99 %.1f ms, max %.0f ms, cpu %.0f us, rss %.0f MiB, disk %s MiB, errors %d, repeated %d\n",
		n/seconds, waits[n/2], waits[n*99/100], waits[n-1], (cpu-cpu0)*1e6/float64(n), rss, diskMiB(), errors.Load(), int(done.Load())-n)
}

// bucket writes thousands of keys, overwrites them, lists them, and restarts the servers after kill
// -9.
func bucket(thousands int) {
	js, keys := client(0), thousands*1000
	stream(js, jetstream.StreamConfig{Name: "READY"})
	kv := must(js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "b", Replicas: replicas}))
	body := make([]byte, 128)
	key := func(i int) string { return fmt.Sprintf("$KV.b.user.%08x.profile", uint32(i)*2654435761) }
	timed := func(work func()) float64 { began := time.Now(); work(); return time.Since(began).Seconds() }
	first := timed(func() { fill(js, keys, body, key) })
	again := timed(func() { fill(js, keys, body, func(int) string { return key(rand.Intn(keys)) }) })
	cpu, rss := usage()
	seen := 0
	listed := timed(func() {
		for range must(kv.ListKeys(ctx)).Keys() {
			seen++
		}
	})
	for _, s := range servers {
		check(s.Stop(syscall.SIGKILL))
	}
	for _, s := range servers {
		check(s.Start())
	}
	back := timed(func() {
		for _, s := range servers {
			until("the restart", 10*time.Minute, s.IsHealthy)
		}
	})
	fmt.Printf("bucket: written in %.1f s, again in %.1f s, cpu %.1f us, rss %.0f MiB, %d of %d keys listed in %.1f s, restart %.1f s, disk %s MiB\n",
		first, again, cpu*1e6/float64(2*keys), rss, seen, keys, listed, back, diskMiB())
}

func main() {
	if len(os.Args) < 4 {
		fmt.Println("usage: go run . SERVER everyday|paced|services|bucket|disk|cold REPLICAS [SIZE]")
		os.Exit(2)
	}
	replicas = must(strconv.Atoi(os.Args[3]))
	workload, isKnown := map[string]struct {
		run  func(int)
		size int
	}{"services": {services, 20}, "bucket": {bucket, 200}, "everyday": {everyday, 3}, "paced": {paced, 500}, "disk": {disk, 5}, "cold": {cold, 300}}[os.Args[2]]
	if !isKnown {
		fail("unknown workload", os.Args[2])
	}
	if len(os.Args) > 4 {
		workload.size = must(strconv.Atoi(os.Args[4]))
	}
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, syscall.SIGINT, syscall.SIGTERM)
	go func() { fail(<-interrupted) }()
	boot(os.Args[1])
	workload.run(workload.size)
	servers.Remove(false)
}
