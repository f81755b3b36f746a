// This program starts one or three servers and runs a workload against them with the official Go client. bench/everyday.ts builds
// and runs it. CPU time, memory and disk space are the totals of all servers. JETSTREAM adds settings to the jetstream block.
// Under bench/volumes/with-volumes, each server stores on its own simulated device.
package main

import (
	"context"
	"fmt"
	"math/rand"
	"net"
	"net/http"
	"os"
	"os/exec"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

type server struct {
	name, conf, store string
	port, http        int
	cmd               *exec.Cmd
}

var (
	binary, directory string
	servers           []*server
	replicas          int
	ctx               = context.Background()
)

func fail(what ...any) { fmt.Println(append([]any{"FAILED:"}, what...)...); cleanUp(); os.Exit(1) }
func must[T any](v T, err error) T {
	if err != nil {
		fail(err)
	}
	return v
}
func cleanUp() {
	for _, s := range servers {
		s.kill()
		os.RemoveAll(s.store)
	}
	os.RemoveAll(directory)
}

var usedPorts = map[int]bool{}

// freePort never returns a port twice, although the kernel may offer it again before its server has started.
func freePort() int {
	for {
		l := must(net.Listen("tcp", "127.0.0.1:0"))
		port := l.Addr().(*net.TCPAddr).Port
		l.Close()
		if !usedPorts[port] {
			usedPorts[port] = true
			return port
		}
	}
}
func (s *server) start() {
	s.cmd = exec.Command(binary, "-c", s.conf)
	s.cmd.Stderr = must(os.OpenFile(s.conf+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600))
	must(0, s.cmd.Start())
}
func (s *server) kill() { s.cmd.Process.Kill(); s.cmd.Wait() }
func (s *server) healthy() bool {
	r, err := (&http.Client{Timeout: 5 * time.Second}).Get(fmt.Sprintf("http://127.0.0.1:%d/healthz", s.http))
	if err != nil {
		return false
	}
	r.Body.Close()
	return r.StatusCode == 200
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
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.cmd.Process.Pid))
		f := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
		if len(f) > 21 {
			n := func(i int) float64 { v, _ := strconv.ParseFloat(f[i], 64); return v }
			cpu, rss = cpu+(n(11)+n(12))/100, rss+n(21)/256
		}
	}
	return
}
func diskMiB() string {
	du := exec.Command("du", "-smc")
	for _, s := range servers {
		du.Args = append(du.Args, s.store)
	}
	out, _ := du.Output()
	fields := strings.Fields("? total " + string(out))
	return fields[len(fields)-2]
}
func boot() {
	directory = must(os.MkdirTemp("", "midge-bench-"))
	var routePorts []int
	var routes []string
	for range replicas {
		routePorts = append(routePorts, freePort())
		routes = append(routes, fmt.Sprintf("nats://127.0.0.1:%d", routePorts[len(routePorts)-1]))
	}
	for i := range replicas {
		s := &server{name: fmt.Sprint("n", i), port: freePort(), http: freePort()}
		s.conf, s.store = directory+"/"+s.name+".conf", directory+"/"+s.name
		if volumes := os.Getenv("VOLUMES"); volumes != "" {
			s.store = must(os.MkdirTemp(volumes+"/"+s.name, "store"))
		}
		text := fmt.Sprintf("server_name: %s\nlisten: 127.0.0.1:%d\nhttp: 127.0.0.1:%d\njetstream { store_dir: %q, %s }\n", s.name, s.port, s.http, s.store, os.Getenv("JETSTREAM"))
		if replicas > 1 {
			text += fmt.Sprintf("cluster { name: c, listen: 127.0.0.1:%d, routes: [%s] }\n", routePorts[i], strings.Join(routes, ", "))
		}
		must(0, os.WriteFile(s.conf, []byte(text), 0o600))
		s.start()
		servers = append(servers, s)
	}
	for _, s := range servers {
		until("the start", time.Minute, s.healthy)
	}
}
func client(i int) jetstream.JetStream {
	nc := must(nats.Connect(fmt.Sprint("127.0.0.1:", servers[i%replicas].port), nats.MaxReconnects(-1), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}), nats.ReconnectWait(50*time.Millisecond)))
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

// services: 100 connections each publish and wait, to 50 work queues, each with two workers that acknowledge.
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

// bucket writes thousands of keys, overwrites them, lists them, and restarts the servers after kill -9.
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
		s.kill()
	}
	for _, s := range servers {
		s.start()
	}
	back := timed(func() {
		for _, s := range servers {
			until("the restart", 10*time.Minute, s.healthy)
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
	binary, replicas = os.Args[1], must(strconv.Atoi(os.Args[3]))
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
	boot()
	workload.run(workload.size)
	cleanUp()
}
