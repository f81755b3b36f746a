// This file starts, inspects and stops the servers of a row.

package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"midge/bench/launcher"
)

// A rig is the servers and connections of one row on one executable.
type rig struct {
	side       int    // It is 0 for the first executable and 1 for the second.
	reuseKey   string // Rows with the same key can share servers. It is empty without JetStream.
	total      int    // This is the number of steps in all rounds.
	meta       int    // This is the index of the meta leader in servers.
	servers    launcher.Cluster
	conns      []*nats.Conn
	nc         *nats.Conn
	js         jetstream.JetStream
	login      []nats.Option // A bystander connects with these options.
	bystanders int           // This many bystanders are connected now, which monitoring counts.
	commandCPU time.Duration
	cleanUps   []func() // They run after the servers have stopped.
}

// In a cluster, each role has its own server. Otherwise elections would decide how many servers an
// operation passes through.
type role int

const (
	metaLeader role = iota
	streamLeader
	clientServer
)

func (r *rig) serverWith(wanted role) *launcher.Server {
	return r.servers[(r.meta+int(wanted))%len(r.servers)]
}

// assignRoles finds the meta leader, and connects the client accordingly.
func (r *rig) assignRoles() {
	if len(r.servers) > 1 {
		until("the meta leader", func() bool {
			var jsz struct {
				Meta struct{ Leader string } `json:"meta_cluster"`
			}
			r.servers[0].Get("/jsz", &jsz)
			r.meta = slices.IndexFunc(r.servers, func(s *launcher.Server) bool { return s.Name == jsz.Meta.Leader })
			return r.meta >= 0
		})
	}
	r.nc = r.dial(r.serverWith(clientServer).Address)
	r.js = must(jetstream.New(r.nc, jetstream.WithDefaultTimeout(20*time.Second)))
}

// kept maps a reuseKey to servers that no row is using.
var kept sync.Map

// errLacksFeature ends a row on an executable without its feature. That is not a failure.
var errLacksFeature = errors.New("the server lacks the feature")

// midgeMajor is the executable's major version, or 0 if it is not Midge.
func (r *rig) midgeMajor() (major int) {
	_, version, _ := strings.Cut(string(must(exec.Command(flag.Arg(r.side), "-v").Output())), "(midge ")
	fmt.Sscanf(version, "%d.", &major)
	return major
}

// needs skips the row on nats-server, and on a Midge before this major version.
func (r *rig) needs(midgeMajor int) {
	if r.midgeMajor() < midgeMajor {
		panic(errLacksFeature)
	}
}

// launch starts servers, waits until they are healthy, and returns the address of the first.
func (r *rig) launch(size int, start func(i int, s *launcher.Server) error) string {
	r.servers = must(launcher.New(flag.Arg(r.side), size))
	for i, s := range r.servers {
		check(start(i, s))
	}
	for _, s := range r.servers {
		until("the start", s.IsHealthy)
	}
	return r.servers[0].Address
}

// start starts a server without JetStream for each configuration.
func (r *rig) start(configs ...string) string {
	return r.launch(len(configs), func(i int, s *launcher.Server) error { return s.Launch(configs[i]) })
}

// monitor returns the first server's or the meta leader's response to a monitoring request.
func (r *rig) monitor(path string) string { return string(must(r.serverWith(metaLeader).Read(path))) }

func (r *rig) startJetStream(size int, more string) {
	r.reuseKey = fmt.Sprint(r.side, size, more)
	if servers, found := kept.LoadAndDelete(r.reuseKey); found {
		r.servers = servers.(launcher.Cluster)
		r.assignRoles()
		return
	}
	r.launchJetStream(size, more, "")
}

// launchJetStream starts new servers with further settings for the jetstream block and the top
// level, and waits until they can create a stream.
func (r *rig) launchJetStream(size int, inBlock, atTop string) {
	r.launch(size, func(_ int, s *launcher.Server) error {
		return r.servers.Launch(s, *options[r.side]+"\n"+inBlock, atTop)
	})
	r.assignRoles()
	until("JetStream", func() bool {
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := r.js.CreateStream(short, config{Name: "READY", Replicas: size})
		return err == nil
	})
	check(r.js.DeleteStream(ctx, "READY"))
}

func (r *rig) dial(url string, with ...nats.Option) *nats.Conn {
	nc := must(nats.Connect(url, append(with, nats.NoReconnect(), nats.Timeout(10*time.Second))...))
	r.conns = append(r.conns, nc)
	return nc
}

// certificate returns a tls block, and the client option that trusts it.
func (r *rig) certificate() (string, nats.Option) {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	c := &x509.Certificate{NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0), IPAddresses: []net.IP{{127, 0, 0, 1}}}
	c.Subject.CommonName = "costs"
	save := func(kind string, der []byte) string {
		path := filepath.Join(scratch, fmt.Sprint(kind, r.side))
		check(os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
		return path
	}
	path := save("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)))
	return fmt.Sprintf("tls { cert_file: %q, key_file: %q }", path, save("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key)))), nats.RootCAs(path)
}

// keep empties JetStream servers for the next row, with -reuse.
func (r *rig) keep() {
	if *reuse && r.reuseKey != "" {
		var names []string
		for name := range r.js.StreamNames(ctx).Name() {
			names = append(names, name)
		}
		inParallel(len(names), 8, func(i int) { check(r.js.DeleteStream(ctx, names[i])) })
		kept.Store(r.reuseKey, r.servers)
		r.servers = nil
	}
}

func (r *rig) close() {
	for _, nc := range r.conns {
		nc.Close()
	}
	remove(r.servers)
	for _, cleanUp := range slices.Backward(r.cleanUps) {
		cleanUp()
	}
}

func remove(servers launcher.Cluster) {
	if *terminates {
		for _, s := range servers {
			s.Stop(syscall.SIGTERM)
		}
	}
	servers.Remove(false)
}

// words splits a file in /proc. It returns zeros for a thread that has exited.
func words(path string) []string {
	text, _ := os.ReadFile(path)
	return strings.Fields(string(text) + " 0 0")
}

func (r *rig) cpuNanos() float64 { return r.servers.CPUSeconds()*1e9 + float64(r.commandCPU) }

// command runs one of the executable's commands as a client, and returns its output. Its CPU time
// counts towards the row. Steps must not call it concurrently.
func (r *rig) command(words ...string) string {
	command := exec.Command(flag.Arg(r.side), words...)
	command.Env = append(os.Environ(), "NATS_URL="+r.serverWith(clientServer).Address)
	var messages strings.Builder
	command.Stderr = &messages
	output, err := command.Output()
	if err != nil {
		panic(fmt.Sprintf("%v: %v: %s%s", words, err, output, &messages))
	}
	r.commandCPU += command.ProcessState.UserTime() + command.ProcessState.SystemTime()
	return string(output)
}

// directory returns a new directory, which is deleted with the rig.
func (r *rig) directory() string {
	path := must(os.MkdirTemp(scratch, "row"))
	r.cleanUps = append(r.cleanUps, func() { os.RemoveAll(path) })
	return path
}

// compilers returns the CPU nanoseconds of each running JIT compiler thread.
func (r *rig) compilers() map[string]float64 {
	used := map[string]float64{}
	for _, s := range r.servers {
		for _, thread := range must(filepath.Glob(fmt.Sprintf("/proc/%d/task/*", s.Process.Pid))) {
			if name := words(thread + "/comm")[0]; strings.Contains(name, "JIT") || strings.Contains(name, "Wasm") {
				used[thread] = must(strconv.ParseFloat(words(thread + "/schedstat")[0], 64))
			}
		}
	}
	return used
}

func (r *rig) peakMiB() (sum float64) {
	for _, s := range r.servers {
		sum += float64(s.PeakMiB())
	}
	return
}
